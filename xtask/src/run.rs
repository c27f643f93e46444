//! Running cargo and other programs, each printed so that one can run it again.

use std::{
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::{Signal, workspace_root};
use serde_json::Value;

/// A cargo command in the workspace's directory. With the `cargo` that runs this program.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(arguments).current_dir(workspace_root());
    // What `cargo run` sets for this program is not meant for another cargo: build scripts
    // would be run anew each time.
    for (name, _) in std::env::vars_os() {
        let is_of_this_package = name.to_str().is_some_and(|name| {
            name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
        });
        if is_of_this_package {
            command.env_remove(name);
        }
    }
    command
}

/// The command as one would type it.
pub(crate) fn as_typed(command: &Command) -> String {
    let variables = command.get_envs().filter_map(|(name, value)| {
        Some(format!("{}={}", name.to_str()?, quoted(value?.to_str()?)))
    });
    let program = std::path::Path::new(command.get_program())
        .file_name()
        .unwrap_or_default();
    let words = std::iter::once(program)
        .chain(command.get_args())
        .map(|word| quoted(&word.to_string_lossy()));
    variables.chain(words).collect::<Vec<_>>().join(" ")
}

/// The word as a shell takes it.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,+@".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Prints the command, runs it with its output shown, and fails when it fails.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    succeed(command, |child| Ok(child.wait()?))
}

/// Runs a command that must succeed, and returns what it has printed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let typed = as_typed(command);
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("`{typed}` does not start"))?;
    ensure!(output.status.success(), "`{typed}` failed");
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs a cargo command, and returns its messages about the files that it has built or found up to date.
pub(crate) fn artifacts(cargo: &mut Command) -> Result<Vec<Value>> {
    cargo.args(["--message-format", "json-render-diagnostics"]);
    eprintln!("$ {}", as_typed(cargo));
    let lines = output(cargo)?;
    let messages = lines
        .lines()
        .filter_map(|line| serde_json::from_str(line).ok());
    Ok(messages
        .filter(|message: &Value| message["reason"] == "compiler-artifact")
        .collect())
}

/// Like [`run`], with a time limit. A command that exceeds it hangs, and is killed with all
/// processes that it has started.
pub(crate) fn run_within(limit: Duration, command: &mut Command) -> Result<()> {
    succeed(command, |child| {
        let start = Instant::now();
        loop {
            if let Some(status) = child.try_wait()? {
                return Ok(status);
            }
            if start.elapsed() > limit {
                end(child);
                bail!(
                    "hung, and was ended after {} minutes; the last lines above say where",
                    limit.as_secs() / 60
                );
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    })
}

fn succeed(
    command: &mut Command,
    wait: impl FnOnce(&mut Child) -> Result<ExitStatus>,
) -> Result<()> {
    let typed = as_typed(command);
    eprintln!("$ {typed}");
    let mut child = command
        .spawn()
        .with_context(|| format!("{} does not start", command.get_program().to_string_lossy()))?;
    let status = wait(&mut child).with_context(|| format!("`{typed}`"))?;
    if !status.success() {
        bail!("`{typed}` failed: {status}");
    }
    Ok(())
}

/// Ends a process and those below it.
fn end(child: &mut Child) {
    let mut found = vec![child.id()];
    let mut looked_at = 0;
    while let Some(&parent) = found.get(looked_at) {
        looked_at += 1;
        // Each of its threads has children of its own.
        let threads = std::fs::read_dir(format!("/proc/{parent}/task"));
        for thread in threads.into_iter().flatten().flatten() {
            let children = std::fs::read_to_string(thread.path().join("children"));
            let children = children.unwrap_or_default();
            let ids = children.split_whitespace();
            found.extend(ids.filter_map(|id| id.parse::<u32>().ok()));
        }
    }
    for id in found {
        // It may have ended by itself.
        let _ = Signal::Kill.send(id);
    }
    let _ = child.wait();
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use cluster_tests::{WAIT_TIMEOUT, wait_for};

    use super::*;

    #[test]
    fn a_hanging_command_is_killed_with_its_children() {
        let mut shell = Command::new("sh");
        shell.args(["-c", "sleep 600 & echo $!; wait"]);
        let mut shell = shell.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let stat = format!("/proc/{}/stat", lines.next().unwrap().unwrap());
        end(&mut shell);
        let has_ended = || !std::fs::read_to_string(&stat).is_ok_and(|it| !it.contains(") Z "));
        wait_for("its child ends", WAIT_TIMEOUT, has_ended).unwrap();

        let error = run_within(Duration::ZERO, Command::new("sleep").arg("600")).unwrap_err();
        assert!(format!("{error:#}").contains("hung"), "{error:#}");
        assert!(run_within(Duration::from_mins(1), &mut Command::new("true")).is_ok());
        assert!(run_within(Duration::from_mins(1), &mut Command::new("false")).is_err());
    }

    #[test]
    fn a_command_is_shown_so_that_a_shell_takes_it() {
        let mut command = Command::new("/usr/bin/cargo");
        command
            .args(["doc", "--no-deps", "a b"])
            .env("RUSTDOCFLAGS", "-D warnings");
        assert_eq!(
            as_typed(&command),
            "RUSTDOCFLAGS='-D warnings' cargo doc --no-deps 'a b'"
        );
    }
}
