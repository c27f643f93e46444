//! A shell that runs the commands of a page.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::{Artifacts, Signal, WAIT_TIMEOUT, target_directory};

use super::script::{changed, matches};

/// The beginnings of commands that are repeated until their output is that of the page. They only show a state, except
/// for a restore, which changes nothing while the archive lacks its moment.
const LOOKS: [&str; 6] = [
    "hostctl backup restore ",
    "hostctl backup status",
    "hostctl data ",
    "hostctl member list",
    "hostctl status",
    "cat ",
];

/// The longest time without output. The first plugin has to compile the SDK.
const SILENCE: Duration = Duration::from_mins(5);

/// Printed after each command, to know where its output ends.
const MARK: &str = "end-of-the-output";

/// A shell. Dropping it kills what it has started.
pub(super) struct Shell {
    process: Child,
    input: ChildStdin,
    output: Receiver<String>,
    /// The output of commands in the background, and how much of it was compared.
    background: PathBuf,
    compared: usize,
}

impl Shell {
    /// Starts a shell in a directory. hostd and hostctl use this address by default.
    pub(super) fn start(place: &Path, first_address: &str) -> Result<Self> {
        std::fs::write(place.join(".curlrc"), "silent\nshow-error\n")?;
        let background = place.join(".background");
        std::fs::write(&background, "")?;
        let mut shell = Command::new("bash");
        // Settings in the environment of this process must not change the result.
        for (variable, _) in std::env::vars_os() {
            let name = variable.to_string_lossy();
            if name.starts_with("HOSTD_") || name.starts_with("HOSTCTL_") {
                shell.env_remove(variable);
            }
        }
        let mut process = shell
            .current_dir(place)
            .env("PATH", Artifacts::locate()?.search_path())
            .env("HOSTD_LISTEN", first_address)
            .env("HOSTCTL_SERVER", first_address)
            // Pages do not show the log.
            .env("HOSTD_LOG_LEVEL", "error")
            // redis-cli and curl print the same as in a terminal.
            .env("FAKETTY", "1")
            .env("CURL_HOME", place)
            // Vite uses colours if `CI` is set, also in a pipe.
            .env("NO_COLOR", "1")
            // The directory where the checkout's plugins were compiled, so their dependencies are there already.
            .env("CARGO_TARGET_DIR", target_directory().canonicalize()?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // The shell prints messages about commands in the background here.
            .stderr(Stdio::null())
            .spawn()
            .context("bash does not start")?;
        let input = process.stdin.take().context("it is piped")?;
        let lines = BufReader::new(process.stdout.take().context("it is piped")?).split(b'\n');
        let (sender, output) = channel();
        std::thread::spawn(move || {
            for line in lines.map_while(Result::ok) {
                if sender.send(String::from_utf8_lossy(&line).into()).is_err() {
                    break;
                }
            }
        });
        let mut shell = Self {
            process,
            input,
            output,
            background,
            compared: 0,
        };
        // The input ends with this process, even if it is killed.
        shell.run("trap 'kill $(jobs -p)' EXIT")?;
        Ok(shell)
    }

    /// Runs a command to its end, and returns what it printed.
    fn run(&mut self, command: &str) -> Result<Vec<String>> {
        write!(
            self.input,
            "{{ {command}\n}} 2>&1 </dev/null\nprintf '\\n%s\\n' {MARK}\n"
        )?;
        let mut printed = Vec::new();
        loop {
            let line = self.output.recv_timeout(SILENCE);
            let line = line.with_context(|| format!("no end after {printed:#?}"))?;
            if line == MARK {
                break;
            }
            // The shell's message about a node that the page kills.
            let is_kill = line.starts_with("bash: ") && line.contains(" Killed ");
            // Whether there are lines of progress depends on the speed of the machine.
            if !is_kill && !line.starts_with("waiting: ") {
                printed.push(line);
            }
        }
        // The line break in front of the mark.
        if printed.last().is_some_and(String::is_empty) {
            printed.pop();
        }
        Ok(printed)
    }

    /// Runs a command of a page, and waits for the output that the page shows.
    pub(super) fn type_in(&mut self, command: &str, shown: &[String]) -> Result<()> {
        let (shown, stops) = match shown {
            [shown @ .., last] if last == "^C" => (shown, true),
            shown => (shown, false),
        };
        let stays = command.strip_suffix(" &").or(stops.then_some(command));
        let mut printed = match stays {
            Some(command) => {
                let file = self.background.display();
                // At the beginning, so that redirections on the page have precedence.
                self.run(&format!(">>{file} 2>&1 {command} &"))?
            }
            None => self.run(command)?,
        };
        let begun = Instant::now();
        loop {
            let background = std::fs::read(&self.background)?;
            let news = String::from_utf8_lossy(&background[self.compared..]);
            let news = news.lines().map(str::to_owned);
            let all: Vec<_> = printed.iter().cloned().chain(news).collect();
            if matches(shown, &all) {
                self.compared = background.len();
                break;
            }
            if begun.elapsed() > WAIT_TIMEOUT {
                bail!(
                    "{command}\n\nThe page shows\n{}\n\nbut the command prints\n{}",
                    shown.join("\n"),
                    all.join("\n")
                );
            }
            std::thread::sleep(Duration::from_millis(20));
            if LOOKS.iter().any(|look| command.starts_with(look)) {
                printed = self.run(command)?;
            }
        }
        if stops {
            self.run("kill $!; wait $!")?;
            self.compared = std::fs::read(&self.background)?.len();
        }
        Ok(())
    }

    /// Applies a diff to a file.
    pub(super) fn change(&mut self, file: &str, diff: &[String]) -> Result<()> {
        match changed(self.run(&format!("cat {file}"))?, diff) {
            Ok(lines) => self.write(file, &lines),
            Err(old) => bail!("{file} does not have these lines exactly once:\n{old}"),
        }
    }

    /// Writes a file, or adds to it: indented text is inserted before the last line.
    pub(super) fn write(&mut self, file: &str, text: &[String]) -> Result<()> {
        let text = text.join("\n");
        let command = if text.starts_with(' ') {
            format!(
                "last=$(tail -n 1 {file}); sed -i '$d' {file}; cat >>{file} <<'{MARK}.'\n\n{text}\n{MARK}.\necho \"$last\" >>{file}"
            )
        } else {
            format!("cat >{file} <<'{MARK}.'\n{text}\n{MARK}.")
        };
        let printed = self.run(&command)?;
        ensure!(printed.is_empty(), "{}", printed.join("\n"));
        Ok(())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        let id = self.process.id();
        let children = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children"));
        // An error cannot be reported to anyone here.
        let _ = self.process.kill();
        let _ = self.process.wait();
        for child in children.unwrap_or_default().split_whitespace() {
            let _ = child.parse().map(|child| Signal::Kill.send(child));
        }
    }
}
