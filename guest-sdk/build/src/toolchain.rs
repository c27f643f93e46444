//! Makes sure that the active Rust toolchain compiles to WebAssembly.

use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::TARGET;
use crate::environment::{self, clean_command};

/// How long `rustup target add` may take. The download is about 20 MB. Without a network, rustup
/// would try for much longer.
const RUSTUP_TIME_MAX: Duration = Duration::from_mins(1);

/// Adds [`TARGET`] to the toolchain of the crate in `directory`, if that lacks it. `cargo +NAME` and the user's
/// `RUSTUP_TOOLCHAIN` come first, then the crate's `rust-toolchain.toml`, then the toolchain of an outer cargo.
///
/// # Errors
/// `rustup target add` fails, or takes more than a minute. The error names the command to run.
pub fn ensure_target(directory: impl AsRef<Path>) -> Result<()> {
    let directory = directory.as_ref();
    if target_is_installed(directory) {
        return Ok(());
    }
    add_rustup_target(directory).map_err(|reason| missing(&reason))
}

fn missing(reason: &str) -> anyhow::Error {
    let first = if is_on_path("rustup") {
        ""
    } else {
        "install Rust from https://rustup.rs, then "
    };
    let option = environment::named_toolchain().map(|name| format!(" --toolchain {name}"));
    anyhow!(
        "no Rust toolchain here compiles to WebAssembly ({reason})\n{first}run:  rustup target add {TARGET}{}",
        option.unwrap_or_default()
    )
}

/// Whether the active compiler has a standard library for the target.
fn target_is_installed(directory: &Path) -> bool {
    let output = clean_command("rustc", directory)
        .args(["--print", "sysroot"])
        .stderr(Stdio::null())
        .output();
    let Ok(output) = output else { return false };
    let Ok(sysroot) = String::from_utf8(output.stdout) else {
        return false;
    };
    output.status.success()
        && is_on_path("cargo")
        && Path::new(sysroot.trim())
            .join("lib/rustlib")
            .join(TARGET)
            .join("lib")
            .is_dir()
}

/// Runs `rustup target add`. The error is a reason, in a few words.
fn add_rustup_target(directory: &Path) -> Result<(), String> {
    if !is_on_path("rustup") {
        return Err("rustup is not installed".into());
    }
    let mut child = clean_command("rustup", directory)
        .args(["target", "add", TARGET])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("rustup does not start: {error}"))?;
    // Reads the output on another thread, so that neither a full pipe nor a silent rustup can block
    // this one.
    let mut stderr = child.stderr.take().expect("stderr is piped");
    let reader = std::thread::spawn(move || {
        let mut text = Vec::new();
        stderr.read_to_end(&mut text).map(|_| text)
    });
    let deadline = Instant::now() + RUSTUP_TIME_MAX;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(50));
            }
            Ok(None) => {
                // It may have ended in this moment.
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!(
                    "`rustup target add {TARGET}` did not finish within {} s",
                    RUSTUP_TIME_MAX.as_secs()
                ));
            }
            Err(error) => return Err(format!("cannot wait for rustup: {error}")),
        }
    };
    if status.success() && target_is_installed(directory) {
        return Ok(());
    }
    let text = reader.join().ok().and_then(Result::ok).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let last = text.lines().rfind(|line| line.contains("error:"));
    Err(format!(
        "`rustup target add {TARGET}` failed: {}",
        last.unwrap_or("no reason given").trim()
    ))
}

fn is_on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}
