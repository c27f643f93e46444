//! The process of a test program, with its workers.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};

/// How many lines of the output and of the errors a report has.
const TAIL_LINES: usize = 40;

/// A running program. Dropping it kills it and its workers.
pub(crate) struct Program {
    child: Child,
    lines: Receiver<String>,
    output: Vec<String>,
    errors: PathBuf,
    ended: bool,
}

impl Program {
    /// Starts it. Its standard error goes to a file in `directory`.
    pub(crate) fn start(command: &mut Command, directory: &Path) -> Result<Self> {
        let errors = directory.join("program.log");
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(&errors)?)
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot run {command:?}"))?;
        let output = BufReader::new(child.stdout.take().context("the output is a pipe")?);
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = output.lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        Ok(Self {
            child,
            lines,
            output: Vec::new(),
            errors,
            ended: false,
        })
    }

    /// Asks for an attempt.
    pub(crate) fn ask(&mut self, number: usize) -> Result<()> {
        let input = self.child.stdin.as_mut().context("the input is closed")?;
        writeln!(input, "{number}").context("the program has ended too early")
    }

    /// Asks it to end.
    pub(crate) fn close_input(&mut self) {
        self.child.stdin = None;
    }

    /// The next line of the output, or `None` once the program and its workers have ended without an error.
    pub(crate) fn line(&mut self, deadline: Instant) -> Result<Option<&str>> {
        let patience = deadline.saturating_duration_since(Instant::now());
        match self.lines.recv_timeout(patience) {
            Ok(line) => {
                self.output.push(line);
                Ok(self.output.last().map(String::as_str))
            }
            Err(RecvTimeoutError::Timeout) => bail!("the program does not go on"),
            Err(RecvTimeoutError::Disconnected) => {
                let status = self.child.wait()?;
                self.ended = true;
                ensure!(status.success(), "the program has failed ({status})");
                Ok(None)
            }
        }
    }

    /// The last lines that it has written, for a failure's report.
    pub(crate) fn tails(&self) -> String {
        let tail = |text: &str| {
            let lines: Vec<_> = text.lines().collect();
            lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
        };
        format!(
            "--- output ---\n{}\n--- errors ---\n{}\n",
            tail(&self.output.join("\n")),
            tail(&std::fs::read_to_string(&self.errors).unwrap_or_default())
        )
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The group has the program's id, which no other process can get before `wait`.
        if !self.ended {
            let kill = format!("kill -s KILL -- -{}", self.child.id());
            let _ = Command::new("sh").args(["-c", &kill]).status();
            let _ = self.child.wait();
        }
    }
}
