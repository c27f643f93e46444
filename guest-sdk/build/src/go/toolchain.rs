//! Finds and runs the program `go`.

use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

/// `go:wasmexport` came with Go 1.24. The SDK uses private parts of the runtime, which any later version can change
/// without an error from the linker.
const MINOR_VERSIONS: RangeInclusive<u32> = 24..=26;

const INSTALL: &str = "install Go 1.24, 1.25 or 1.26 from https://go.dev/dl";

/// A Go that can build plugins, for the module in a directory. Its go.mod can choose another toolchain.
pub(super) struct Go {
    directory: PathBuf,
    /// Whether a go.work in a parent directory is for other modules. Go would refuse to build with it.
    ignores_workspace: bool,
}

impl Go {
    pub(super) fn find(directory: &Path) -> Result<Self> {
        let mut go = Self {
            directory: directory.to_owned(),
            ignores_workspace: false,
        };
        let version = Self::output(go.native().arg("version"))?;
        check_version(&String::from_utf8_lossy(&version))?;
        go.ignores_workspace = !go.is_main_module();
        Ok(go)
    }

    fn is_main_module(&self) -> bool {
        let listed = Self::output(self.native().args(["list", "-m", "-f", "{{.Dir}}"]));
        let own = self.directory.canonicalize().ok();
        String::from_utf8_lossy(&listed.unwrap_or_default())
            .lines()
            .any(|module| Path::new(module).canonicalize().ok() == own)
    }

    /// A command for this machine, without the variables that would make a plugin's bytes depend on the shell.
    pub(super) fn native(&self) -> Command {
        let mut command = Command::new("go");
        command.current_dir(&self.directory).stdin(Stdio::null());
        for variable in ["GOOS", "GOARCH", "GOWASM", "GOEXPERIMENT", "GOFIPS140"] {
            command.env_remove(variable);
        }
        if self.ignores_workspace {
            command.env("GOWORK", "off");
        }
        command.env("CGO_ENABLED", "0");
        command
    }

    /// `go build` or `go list` for WebAssembly.
    pub(super) fn for_plugins(&self, subcommand: &str) -> Command {
        let mut command = self.native();
        command.env("GOOS", "wasip1").env("GOARCH", "wasm");
        command.args([subcommand, "-tags=hostd", "-trimpath", "-buildvcs=false"]);
        command
    }

    /// Runs a command, and returns its standard output. The error has its standard error.
    pub(super) fn output(command: &mut Command) -> Result<Vec<u8>> {
        let output = match command.output() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("there is no `go` in the PATH; {INSTALL}")
            }
            output => output.context("cannot run `go`")?,
        };
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            bail!("go says:\n{}", errors.trim_end());
        }
        Ok(output.stdout)
    }
}

/// Checks the output of `go version`.
fn check_version(line: &str) -> Result<()> {
    let minor = line.split_once("go1.").and_then(|(_, rest)| {
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse::<u32>().ok()
    });
    match minor {
        Some(minor) if MINOR_VERSIONS.contains(&minor) => Ok(()),
        Some(minor) if minor < *MINOR_VERSIONS.start() => {
            bail!("Go 1.{minor} cannot build plugins; {INSTALL}")
        }
        _ => bail!(
            "hostd's SDK is not tested with {}, and uses private parts of its runtime; set GOTOOLCHAIN=go1.{}.0, or \
             update hostd",
            line.trim().trim_start_matches("go version "),
            MINOR_VERSIONS.end()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workspace_counts_only_for_its_own_modules() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        write("go.work", "go 1.24\nuse ./member\n");
        for (module, is_ignored) in [("member", false), ("member/an other", true)] {
            write(&format!("{module}/go.mod"), "module m\ngo 1.24\n");
            write(&format!("{module}/main.go"), "package main\n");
            let go = Go::find(&root.path().join(module)).unwrap();
            assert_eq!(go.ignores_workspace, is_ignored);
            Go::output(&mut go.for_plugins("list")).unwrap();
        }
    }

    #[test]
    fn an_old_or_untested_go_is_refused_by_name() {
        let error = check_version("go version go1.23.4 linux/amd64").unwrap_err();
        assert!(error.to_string().starts_with("Go 1.23 cannot"), "{error}");
        let check = |version| check_version(&format!("go version {version} linux/amd64"));
        for tested in ["go1.24.0", "go1.26rc1"] {
            check(tested).unwrap();
        }
        for untested in ["go1.27.0", "devel go1.100-abc", "go2.0"] {
            let error = check(untested).unwrap_err().to_string();
            assert!(
                error.contains(&format!("not tested with {untested}")),
                "{error}"
            );
        }
    }
}
