//! `cargo xtask release`: the steps of `.github/workflows/release.yml` beside `cargo xtask package`. None of them publishes.

mod chapter;
mod checksums;
mod clients;
mod tag;
#[cfg(test)]
mod toolchains;

use std::path::PathBuf;

use anyhow::Result;

pub(crate) use self::chapter::try_packed;
pub(crate) use self::clients::pack_and_test as clients;
use crate::build::Build;

/// `cargo xtask release`
#[derive(clap::Subcommand)]
pub(crate) enum Step {
    /// Checks that a tag names the version of the workspace, of the clients and of a finished section in CHANGELOG.md
    Tag {
        /// Such as v1.2.3
        name: String,
    },
    /// Runs the guide's first chapter on archives and Debian packages. On Linux it uses the oldest promised glibc, and needs micromamba
    Try {
        /// What `cargo xtask package` has made on this kind of machine
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Builds the image from an archive, runs the guide's first chapter on it, and saves it in target/package. Needs Docker
    Image {
        /// The archive for this kind of machine
        archive: PathBuf,
    },
    /// Packs the clients for npm and for Python into target/package, installs them from there, and calls a node
    Clients {
        /// The directory with the hostd and hostctl to use
        #[arg(long, value_name = "DIR")]
        binaries: PathBuf,
    },
    /// Checks that a directory has exactly the files of a release, and writes SHA256SUMS there
    Checksums {
        /// The directory with the files of all jobs
        directory: PathBuf,
    },
}

/// Runs one step.
pub(crate) fn run(step: &Step) -> Result<()> {
    match step {
        Step::Tag { name } => tag::check(name),
        Step::Try { files } => try_packed(files, Build::Incremental),
        Step::Image { archive } => chapter::image(archive, Build::Incremental),
        Step::Clients { binaries } => clients(binaries),
        Step::Checksums { directory } => checksums::write(directory),
    }
}
