//! Finds and runs the program `go`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};

/// The minor version of the Go that builds plugins. The SDK uses private parts of the runtime, which any other version can
/// change without an error from the linker.
const MINOR: u32 = 27;

/// The newest tested release. A newer Go fetches it, and lets it run all commands.
const NEWEST_TESTED: &str = "go1.27.5";

/// A Go that can build plugins, for the module in a directory. Its go.mod can choose another toolchain.
pub(super) struct Go {
    directory: PathBuf,
    /// Whether a go.work in a parent directory is for other modules. Go would refuse to build with it.
    ignores_workspace: bool,
    /// Whether [`NEWEST_TESTED`] runs in place of an untested Go.
    is_replaced: bool,
}

impl Go {
    /// With `is_verbose`, says so if an untested Go is replaced.
    pub(super) fn find(directory: &Path, is_verbose: bool) -> Result<Self> {
        let mut go = Self {
            directory: directory.to_owned(),
            ignores_workspace: false,
            is_replaced: false,
        };
        // This comes first, because a go.work can choose the version.
        go.ignores_workspace = !go.is_main_module();
        let version = go.ask(&["env", "GOVERSION"])?;
        if !is_tested(&version)? {
            go.replace(is_verbose).with_context(|| {
                format!("hostd's SDK uses private parts of Go's runtime, and is not tested with {version}")
            })?;
        }
        Ok(go)
    }

    /// Switches to [`NEWEST_TESTED`], if the user's settings allow it: <https://go.dev/doc/toolchain>.
    fn replace(&mut self, is_verbose: bool) -> Result<()> {
        let setting = self.ask(&["env", "GOTOOLCHAIN"])?;
        ensure!(
            matches!(&*setting, "auto" | "local+auto"),
            "GOTOOLCHAIN={setting} keeps the build from choosing another Go; set GOTOOLCHAIN={NEWEST_TESTED}, or update hostd"
        );
        if is_verbose {
            eprintln!(
                "note: this Go is newer than hostd's SDK, so the build uses {NEWEST_TESTED}, which Go downloads once"
            );
        }
        self.is_replaced = true;
        if let Err(error) = self.ask(&["version"]) {
            bail!(
                "Go cannot fetch {NEWEST_TESTED}; check the network and GOPROXY, install Go 1.{MINOR} from https://go.dev/dl, \
                 or update hostd\n{error:#}"
            );
        }
        if let Err(error) = self.ask(&["list", "-m"]) {
            bail!(
                "{NEWEST_TESTED} refuses the module; if go.mod or go.work asks for a newer Go, write `go 1.{MINOR}` there, or \
                 update hostd\n{error:#}"
            );
        }
        Ok(())
    }

    fn ask(&self, arguments: &[&str]) -> Result<String> {
        let answer = Self::output(self.native().args(arguments))?;
        Ok(String::from_utf8_lossy(&answer).trim().to_owned())
    }

    fn is_main_module(&self) -> bool {
        let listed = self.ask(&["list", "-m", "-f", "{{.Dir}}"]);
        let own = self.directory.canonicalize().ok();
        (listed.unwrap_or_default().lines())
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
        if self.is_replaced {
            command.env("GOTOOLCHAIN", NEWEST_TESTED);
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
                bail!("there is no `go` in the PATH; install Go 1.{MINOR} from https://go.dev/dl")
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

/// Whether the SDK is tested with a version such as `go1.27.3`. One that is too old is an error.
fn is_tested(version: &str) -> Result<bool> {
    let minor = version.split_once("go1.").and_then(|(_, rest)| {
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse::<u32>().ok()
    });
    match minor {
        Some(minor) if minor < MINOR => {
            bail!("Go 1.{minor} cannot build plugins; install Go 1.{MINOR} from https://go.dev/dl")
        }
        _ => Ok(minor == Some(MINOR)),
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
        write("go.work", "go 1.27\nuse ./member\n");
        for (module, is_ignored) in [("member", false), ("member/an other", true)] {
            write(&format!("{module}/go.mod"), "module m\ngo 1.27\n");
            write(&format!("{module}/main.go"), "package main\n");
            let go = Go::find(&root.path().join(module), false).unwrap();
            assert_eq!(go.ignores_workspace, is_ignored);
            Go::output(&mut go.for_plugins("list")).unwrap();
        }
    }

    #[test]
    fn an_old_go_is_refused_and_a_newer_one_is_untested() {
        let error = is_tested("go1.26.4").unwrap_err();
        assert!(error.to_string().starts_with("Go 1.26 cannot"), "{error}");
        for tested in ["go1.27.0", "go1.27rc1", NEWEST_TESTED] {
            assert!(is_tested(tested).unwrap(), "{tested}");
        }
        for untested in ["go1.28.0", "devel go1.100-abc", "go2.0"] {
            assert!(!is_tested(untested).unwrap(), "{untested}");
        }
    }
}
