//! Builds the standard plugins into optimised programs, because `cargo install` installs nothing but the programs.
//!
//! Builds with `opt-level = 0` are those of tests and editors. They find the plugins in `target/plugins`, and would otherwise be
//! compiled anew after each change of a plugin.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use hostd_plugin_build::Options;

/// The workspace, seen from this package.
const ROOT: &str = "../../..";

/// What all plugins are made of, besides their own sources.
const SHARED_SOURCES: [&str; 9] = [
    "Cargo.lock",
    "Cargo.toml",
    "guest-sdk/Cargo.toml",
    "guest-sdk/macros/Cargo.toml",
    "guest-sdk/macros/src",
    "guest-sdk/src",
    "host/support/glob",
    "plugins/kv/lua",
    "wit",
];

/// With this variable, the plugins are left out. It saves time for a program that only embeds the library.
const LEAVE_OUT: &str = "HOSTD_WITHOUT_PLUGINS";

fn main() -> Result<()> {
    println!("cargo::rerun-if-env-changed={LEAVE_OUT}");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").context("cargo sets OUT_DIR")?);
    // The programs work without these plugins, so a machine that cannot build them still gets the programs.
    let plugins = match build(&out) {
        Ok(list) => format!("Ok(&[{list}])"),
        Err(error) => format!("Err({:?})", format!("{error:#}")),
    };
    Ok(std::fs::write(out.join("plugins.rs"), plugins)?)
}

/// Returns the names and components as Rust code.
fn build(out: &Path) -> Result<String> {
    ensure!(std::env::var("OPT_LEVEL")? != "0", "it is not optimised");
    ensure!(
        std::env::var_os(LEAVE_OUT).is_none(),
        "it was built with {LEAVE_OUT}"
    );
    let entries = Path::new(ROOT).join("plugins").read_dir();
    let entries = entries.context("it was built without hostd's workspace")?;
    let mut crates: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    crates.retain(|directory| directory.join("src/lib.rs").is_file());
    crates.sort();
    let own = crates
        .iter()
        .flat_map(|it| [it.join("Cargo.toml"), it.join("src")]);
    for source in own.chain(SHARED_SOURCES.map(|it| Path::new(ROOT).join(it))) {
        println!("cargo::rerun-if-changed={}", source.display());
    }
    build_crates(&crates, out).inspect_err(|error| {
        for line in format!("the standard plugins are left out: {error:#}").lines() {
            println!("cargo::warning={line}");
        }
        // A file that does not exist makes the next build try again, for which the user may have installed a toolchain.
        println!("cargo::rerun-if-changed={}", out.join("missing").display());
    })
}

fn build_crates(crates: &[PathBuf], out: &Path) -> Result<String> {
    let options = Options {
        // The outer cargo has locked its own target directory, and the sources may be read-only.
        target_dir: Some(out.join("guest")),
        ..Options::default()
    };
    let mut list = String::new();
    for directory in crates {
        let plugin = hostd_plugin_build::build(directory.canonicalize()?, &options)?;
        let (name, file) = (&plugin.name, plugin.write(out)?.display().to_string());
        writeln!(list, "({name:?}, include_bytes!({file:?})),")?;
    }
    Ok(list)
}
