//! Builds the binaries of a release: optimised across crates, and for the load of a busy cluster.
//!
//! The compiler uses a profile that says how often each part of the code runs. So everything is built twice: first
//! with counters, and after a test load again with their values.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use cluster_tests::workspace_root;

use super::{load, mixed};
use crate::{plugins, run};

const PROFILE: &str = "dist";

/// Builds hostd and hostctl below a directory, and returns where they are.
pub(super) fn build(directory: &Path) -> Result<PathBuf> {
    let compiler = Compiler::ask()?;
    if std::env::consts::OS != "linux" {
        // The benchmark, which is a part of the load, reads `/proc`.
        return compiler.build(&directory.join("untuned"), "");
    }
    let merge = compiler.profile_merger()?;
    // The load needs it. Without Node.js, this fails now and not after the first build.
    plugins::build_named(&["conduit"])?;
    let counts = directory.join("counts");
    if counts.exists() {
        fs::remove_dir_all(&counts)?;
    }
    let counting = format!("-Cprofile-generate={}", shown(&counts)?);
    let untuned = compiler.build(&directory.join("counting"), &counting)?;
    load::run(&untuned)?;

    let profile = directory.join("hostd.profdata");
    let files = fs::read_dir(&counts).context("the load has left no counts")?;
    let files = files.map(|file| Ok(file?.path()));
    let files: Vec<PathBuf> = files.collect::<Result<_>>()?;
    let mut merge = Command::new(merge);
    run::run(merge.args(["merge", "-o"]).arg(&profile).args(files))?;
    let profile = format!("-Cprofile-use={}", shown(&profile)?);
    let tuned = compiler.build(&directory.join("tuned"), &profile)?;
    mixed::check([&tuned, &untuned])?;
    Ok(tuned)
}

fn shown(path: &Path) -> Result<&str> {
    let shown = path.to_str().context("the path is not UTF-8")?;
    if shown.contains(char::is_whitespace) {
        bail!(
            "{shown}: cargo takes no flags with white space; set CARGO_TARGET_DIR to another path"
        );
    }
    Ok(shown)
}

/// What `rustc -vV` says of itself.
struct Compiler {
    /// The platform that it runs on.
    host: String,
    /// The major version of its LLVM.
    llvm: String,
}

impl Compiler {
    fn ask() -> Result<Self> {
        let version = output(Command::new("rustc").arg("-vV"))?;
        let field = |name: &str| {
            let value = version.lines().find_map(|line| line.strip_prefix(name));
            value.with_context(|| format!("rustc -vV does not say its {name}"))
        };
        let llvm = field("LLVM version: ")?;
        Ok(Self {
            host: field("host: ")?.into(),
            llvm: llvm.split('.').next().unwrap_or(llvm).into(),
        })
    }

    /// Builds with these flags for all that becomes part of the binaries, and not for what only runs while building.
    fn build(&self, target_directory: &Path, flags: &str) -> Result<PathBuf> {
        let mut cargo = run::cargo(&["build", "--profile", PROFILE, "--target", &self.host]);
        cargo.args(["--locked", "-p", "hostd", "-p", "hostctl", "--bins"]);
        cargo.arg("--target-dir");
        cargo.arg(target_directory).env("RUSTFLAGS", flags);
        run::run(&mut cargo)?;
        Ok(target_directory.join(&self.host).join(PROFILE))
    }

    /// The program that puts counts together. Its version must be that of the compiler's LLVM.
    fn profile_merger(&self) -> Result<PathBuf> {
        let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]))?;
        let own = Path::new(sysroot.trim())
            .join("lib/rustlib")
            .join(&self.host);
        let own = own.join("bin/llvm-profdata");
        let named = PathBuf::from(format!("llvm-profdata-{}", self.llvm));
        let runs = |program: &PathBuf| output(Command::new(program).arg("--version")).is_ok();
        [own, named].into_iter().find(runs).with_context(|| {
            format!(
                "llvm-profdata {0} is missing: `rustup component add llvm-tools` or `apt install llvm-{0}` installs it",
                self.llvm
            )
        })
    }
}

fn output(command: &mut Command) -> Result<String> {
    let program = Path::new(command.get_program()).to_owned();
    let program = program.file_name().map(OsStr::to_string_lossy);
    let program = program.unwrap_or_default().into_owned();
    let output = command.current_dir(workspace_root()).output();
    let output = output.with_context(|| format!("{program} does not start"))?;
    if !output.status.success() {
        bail!(
            "{program}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
    }
    Ok(String::from_utf8(output.stdout)?)
}
