//! Removes variables from a guest build's environment that an outer cargo has set for its own build.
//!
//! A build is often started from inside another cargo: a test, `cargo xtask`, a build script. That cargo describes its
//! own package, compiler and flags in the environment. Each of these variables would change the plugin's build, and
//! most of them without an error.
//!
//! `RUSTUP_TOOLCHAIN` stays, so the outer cargo's compiler also builds the plugin. Only a plugin's own toolchain file
//! overrides it, and only if the user has not asked for that compiler by name.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

/// `CARGO_…` variables that are the user's own settings for the network and for the place of crates.
const KEPT: [&str; 6] = [
    "CARGO_HOME",
    "CARGO_HTTP_",
    "CARGO_NET_",
    "CARGO_REGISTR",
    "CARGO_SOURCE_",
    "CARGO_TERM_",
];

/// Other variables that cargo sets for programs that it runs.
const REMOVED: [&str; 15] = [
    "DEBUG",
    "HOST",
    "LD",
    "MAKEFLAGS",
    "MFLAGS",
    "NUM_JOBS",
    "OPT_LEVEL",
    "OUT_DIR",
    "PROFILE",
    "RUSTC",
    "RUSTC_BOOTSTRAP",
    "RUSTDOC",
    "RUSTDOCFLAGS",
    "RUSTFLAGS",
    "TARGET",
];

/// rustup prefers this variable to a toolchain file, and sets it for each program that it starts.
const TOOLCHAIN: &str = "RUSTUP_TOOLCHAIN";

/// Whether a variable belongs to an outer build.
fn is_removed(name: &str) -> bool {
    if name == "CARGO" || name.starts_with("CARGO_") {
        return !KEPT.iter().any(|kept| name.starts_with(kept));
    }
    name.starts_with("RUSTC_") || name.starts_with("DEP_") || REMOVED.contains(&name)
}

/// The toolchain that the user has named, with `cargo +NAME` or in the variable.
pub(crate) fn named_toolchain() -> Option<String> {
    let is_named = match std::env::var("RUSTUP_TOOLCHAIN_SOURCE") {
        Ok(source) => matches!(&*source, "cli" | "env"),
        // Before version 1.29, rustup does not say why it has set the variable for an outer cargo.
        Err(_) => std::env::var_os("CARGO").is_none(),
    };
    let name = std::env::var(TOOLCHAIN).ok();
    name.filter(|name| is_named && !name.is_empty())
}

/// Whether rustup takes the toolchain for a directory from a file.
fn has_toolchain_file(directory: &Path) -> bool {
    let directory = directory.canonicalize().unwrap_or_default();
    (directory.ancestors())
        .flat_map(|above| ["rust-toolchain", "rust-toolchain.toml"].map(|name| above.join(name)))
        .any(|file| file.is_file())
}

/// A command that runs in `directory`, without the variables that an outer build has set.
pub(crate) fn clean_command(program: impl Into<OsString>, directory: &Path) -> Command {
    let mut command = Command::new(program.into());
    command.current_dir(directory);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(is_removed) {
            command.env_remove(name);
        }
    }
    if named_toolchain().is_none() && has_toolchain_file(directory) {
        command.env_remove(TOOLCHAIN);
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_an_outer_build_are_removed_and_the_users_stay() {
        for name in [
            "CARGO",
            "CARGO_MANIFEST_DIR",
            "CARGO_TARGET_DIR",
            "CARGO_ENCODED_RUSTFLAGS",
            "CARGO_PROFILE_RELEASE_LTO",
            "CARGO_BUILD_TARGET",
            "RUSTC",
            "RUSTC_WRAPPER",
            "RUSTC_WORKSPACE_WRAPPER",
            "RUSTFLAGS",
            "OUT_DIR",
        ] {
            assert!(is_removed(name), "{name}");
        }
        for name in [
            "PATH",
            "HOME",
            "CARGO_HOME",
            "CARGO_HTTP_PROXY",
            "CARGO_NET_OFFLINE",
            "CARGO_REGISTRIES_OURS_TOKEN",
            "RUSTUP_HOME",
            "RUSTUP_TOOLCHAIN",
            "RUST_BACKTRACE",
            "HTTPS_PROXY",
        ] {
            assert!(!is_removed(name), "{name}");
        }
    }
}
