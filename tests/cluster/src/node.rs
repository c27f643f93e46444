//! One hostd process.

use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use crate::{Process, Signal, free_address, process, wait_for_value};

/// How to start a node: the flags of `hostd`.
#[derive(Clone, Debug)]
pub struct Launch {
    /// `--node-id`
    pub id: u64,
    /// `--listen`
    pub listen: SocketAddr,
    /// `--advertise`
    pub advertise: Option<String>,
    /// `--data`
    pub data: PathBuf,
    /// `--join`, repeated
    pub join: Vec<String>,
    /// `--bootstrap-expect`
    pub bootstrap_expect: Option<usize>,
    /// `--plugin`, repeated
    pub plugins: Vec<PathBuf>,
    /// Any further flags.
    pub flags: Vec<String>,
    /// Words before the command, such as `ip netns exec NAME`.
    pub through: Vec<String>,
    /// Whether the node shares compiled plugins with all tests, and gets no `HOSTD_*` or proxy variables of this process. The
    /// benchmark switches this off, to measure a node as a user starts it.
    pub is_test: bool,
}

impl Launch {
    /// A node without plugins on a free port, which bootstraps a cluster.
    pub fn new(id: u64, data: PathBuf) -> Result<Self> {
        Ok(Self {
            id,
            listen: free_address()?,
            advertise: None,
            data,
            join: Vec::new(),
            bootstrap_expect: None,
            plugins: Vec::new(),
            flags: Vec::new(),
            through: Vec::new(),
            is_test: true,
        })
    }

    /// The address that others dial.
    pub fn address(&self) -> String {
        self.advertise
            .clone()
            .unwrap_or_else(|| self.listen.to_string())
    }

    /// The node's own directory, where its databases are.
    pub fn directory(&self) -> PathBuf {
        self.data.join(format!("node-{}", self.id))
    }

    /// The command line.
    pub fn command(&self, hostd: &Path) -> Command {
        let mut command = match self.through.split_first() {
            Some((first, rest)) => {
                let mut command = Command::new(first);
                command.args(rest).arg(hostd);
                command
            }
            None => Command::new(hostd),
        };
        command.args([
            "--node-id",
            &self.id.to_string(),
            "--listen",
            &self.listen.to_string(),
        ]);
        command.arg("--data").arg(&self.data);
        if let Some(advertise) = &self.advertise {
            command.args(["--advertise", advertise]);
        }
        for member in &self.join {
            command.args(["--join", member]);
        }
        if let Some(expect) = self.bootstrap_expect {
            command.args(["--bootstrap-expect", &expect.to_string()]);
        }
        for plugin in &self.plugins {
            command.arg("--plugin").arg(plugin);
        }
        command.args(&self.flags);
        if self.is_test {
            // Tests bound a node's buffers by its resident memory, to which huge pages add whenever the kernel has some.
            command.env("MIMALLOC_ALLOW_THP", "0");
        }
        for (name, _) in std::env::vars_os() {
            let is_proxy =
                name.eq_ignore_ascii_case("HTTPS_PROXY") || name.eq_ignore_ascii_case("NO_PROXY");
            if self.is_test && (is_proxy || name.to_string_lossy().starts_with("HOSTD_")) {
                command.env_remove(name);
            }
        }
        command
    }
}

/// Lets the nodes of all tests share compiled plugins, in a directory beside the binary. Compiling would take most of
/// their time.
pub fn share_compiled(data: &Path, hostd: &Path) -> Result<()> {
    let shared = hostd.with_file_name("compiled");
    let own = data.join("compiled");
    std::fs::create_dir_all(data)?;
    let made = DirBuilder::new().mode(0o700).create(&shared);
    for made in [made, symlink(shared, own)] {
        match made {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}

/// A node, running or not. Dropping it kills it.
#[derive(Debug)]
pub struct Node {
    /// How it was started last.
    pub launch: Launch,
    hostd: PathBuf,
    output: PathBuf,
    log: PathBuf,
    /// Where in `log` the last start began.
    log_start: usize,
    process: Option<Process>,
}

impl Node {
    /// A node that does not run yet. Its output and its log go to files in `directory`.
    pub fn new(launch: Launch, hostd: &Path, directory: &Path) -> Self {
        let file = |kind: &str| directory.join(format!("node-{}.{kind}", launch.id));
        Self {
            hostd: hostd.to_owned(),
            output: file("out"),
            log: file("log"),
            log_start: 0,
            process: None,
            launch,
        }
    }

    /// Starts the process and returns at once.
    pub fn spawn(&mut self) -> Result<()> {
        if self.process.is_some() {
            bail!("node {} is already running", self.launch.id);
        }
        if self.launch.is_test {
            share_compiled(&self.launch.data, &self.hostd)?;
        }
        self.log_start = std::fs::metadata(&self.log).map_or(0, |file| file.len() as usize);
        let mut command = self.launch.command(&self.hostd);
        command.stdout(File::create(&self.output)?);
        let name = format!("node {}", self.launch.id);
        self.process = Some(Process::with_log(&name, &mut command, &self.log)?);
        Ok(())
    }

    /// Waits until it says that it is ready, and returns that line.
    pub fn wait_ready(&mut self, patience: Duration) -> Result<String> {
        let id = self.launch.id;
        let ready = wait_for_value(&format!("node {id} is ready"), patience, || {
            let ready = self.ready_line().map(Ok);
            ready.or_else(|| self.check_running().err().map(Err))
        });
        ready.with_context(|| format!("the log of node {id}:\n{}", self.tail(30)))?
    }

    /// Fails with its log if the process has ended by itself.
    pub fn check_running(&mut self) -> Result<()> {
        let id = self.launch.id;
        match self.exit_code() {
            Some(code) => bail!("node {id} ended with {code:?}:\n{}", self.log_since_start()),
            None => Ok(()),
        }
    }

    /// The line with which it says that it is ready.
    pub fn ready_line(&self) -> Option<String> {
        let text = std::fs::read_to_string(&self.output).unwrap_or_default();
        // Only whole lines: the file may be read while it is written.
        let whole = &text[..=text.rfind('\n')?];
        whole
            .lines()
            .find(|line| line.starts_with("ready "))
            .map(str::to_owned)
    }

    /// The process, while it runs.
    pub fn process(&self) -> Option<&Process> {
        self.process.as_ref()
    }

    /// The process id, while it runs.
    pub fn process_id(&self) -> Option<u32> {
        self.process().map(Process::pid)
    }

    /// The peak memory of the process, in KiB.
    pub fn peak_memory_kib(&self) -> Result<u64> {
        let process = self.process.as_ref().context("the node does not run")?;
        Ok(process.memory()?.peak_kib)
    }

    /// Whether it was started and has not been seen to end.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// `Some` if the process has ended by itself, with its exit code unless a signal ended it.
    pub fn exit_code(&mut self) -> Option<Option<i32>> {
        let status = self.process.as_mut()?.exit_status()?;
        self.process = None;
        Some(status.code())
    }

    /// Waits until the process has ended by itself, and returns its exit code.
    pub fn wait_exit(&mut self, patience: Duration) -> Result<Option<i32>> {
        let id = self.launch.id;
        wait_for_value(&format!("node {id} ends"), patience, || self.exit_code())
            .with_context(|| format!("the log of node {id}:\n{}", self.tail(30)))
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let id = self.launch.id;
        signal.send(
            self.process_id()
                .with_context(|| format!("node {id} does not run"))?,
        )
    }

    /// Kills it and waits until it is gone.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().as_mut().map_or(Ok(()), Process::kill)
    }

    /// Asks it to stop, and waits for exit code 0.
    pub fn stop(&mut self, patience: Duration) -> Result<()> {
        self.signal(Signal::Term)?;
        self.wait_stopped(patience)
    }

    /// Waits for exit code 0.
    pub fn wait_stopped(&mut self, patience: Duration) -> Result<()> {
        let code = self.wait_exit(patience)?;
        if code != Some(0) {
            bail!(
                "node {} ended with {code:?}:\n{}",
                self.launch.id,
                self.log_since_start()
            );
        }
        Ok(())
    }

    /// Lets the process continue after this program ends. Returns its id.
    pub fn detach(&mut self) -> Option<u32> {
        self.process.take().map(Process::detach)
    }

    /// What it has logged since it was started last.
    pub fn log_since_start(&self) -> String {
        let log = std::fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(log.get(self.log_start..).unwrap_or_default()).into_owned()
    }

    /// The file it logs to.
    pub fn log_file(&self) -> &Path {
        &self.log
    }

    /// The last lines of its log, over all starts.
    pub fn tail(&self, lines: usize) -> String {
        process::tail(&self.log, lines)
    }
}
