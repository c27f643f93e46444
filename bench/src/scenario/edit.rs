//! Measures how long an author waits in `hostd dev`, from saving a file to the first reply of the new version.
//!
//! The edit changes one word of a message in `bank`, and its length. The hostctl beside hostd makes the project.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Process, free_address};
use tokio::time::{Instant, sleep};

use crate::figures::Figures;
use crate::median::median;
use crate::options::Options;
use crate::report::Report;
use crate::system::hostd::Binaries;
use crate::system::resp::{Connection, RespReply};
use crate::usage::Usage;
use crate::{paths, tool};

/// Each language, with the file that is edited.
const LANGUAGES: [(&str, &str); 2] = [("TypeScript", "src/plugin.ts"), ("Go", "main.go")];

/// A part of the reply for an unknown account.
const MESSAGE: &str = "no account '";

/// The first build installs packages, or compiles Go's standard library.
const REPLY_WITHIN: Duration = Duration::from_mins(5);
const CALL_EVERY: Duration = Duration::from_millis(20);

/// After an activation, `hostd dev` lists the plugin's files.
const PAUSE: Duration = Duration::from_millis(1_500);

/// Makes a project for each language in `dir`, and edits it in each round.
pub(crate) async fn run(
    options: &Options,
    binaries: &Binaries,
    dir: &Path,
    report: &mut Report,
) -> Result<()> {
    let mut figures = Figures::new("hostd");
    for (name, file) in LANGUAGES {
        let language = name.to_lowercase();
        let mut project =
            Project::start(binaries, &paths::sub(dir, &language)?, &language, file).await?;
        for round in 0..options.rounds() {
            project.edit(round).await?;
        }
        figures.add(format!("{name}: wait, s"), median(project.seconds));
        figures.add(format!("{name}: CPU time, s"), median(project.cpu_seconds));
    }
    report.columns("An edit in hostd dev", &[figures]);
    Ok(())
}

/// A plugin in `hostd dev`, and the figures of its edits.
struct Project {
    dev: Process,
    address: SocketAddr,
    file: PathBuf,
    source: String,
    seconds: Vec<f64>,
    cpu_seconds: Vec<f64>,
}

impl Project {
    async fn start(binaries: &Binaries, dir: &Path, language: &str, file: &str) -> Result<Self> {
        let plugin = dir.join("bank");
        let mut new = tokio::process::Command::new(binaries.hostctl());
        tool::run(new.args(["plugin", "new", "--lang", language]).arg(&plugin)).await?;
        let example = format!("../guest-sdk/{language}/examples/bank/{file}");
        let source = fs::read_to_string(paths::bench().join(example))?;
        let file = plugin.join(file);
        fs::write(&file, &source)?;
        // The sample's access rules would refuse the calls.
        fs::write(
            plugin.join("app.toml"),
            "name = 'bank'\nplugins.bank.path = '.'\n",
        )?;

        let address = free_address()?;
        let mut dev = Command::new(&binaries.hostd);
        dev.args(["dev", "--listen", &address.to_string(), "--plugin"]);
        let mut project = Self {
            dev: Process::start("hostd-dev", dev.arg(plugin), dir)?,
            address,
            file,
            source,
            seconds: Vec::new(),
            cpu_seconds: Vec::new(),
        };
        project.wait_for(MESSAGE).await?;
        sleep(PAUSE).await;
        Ok(project)
    }

    async fn edit(&mut self, round: usize) -> Result<()> {
        // With the process id, Go's build cache does not know the text from an earlier run.
        let pid = self.dev.pid();
        let message = format!("no account{pid}{} '", "s".repeat(round));
        let (before, begun) = (Usage::of(&[pid])?, Instant::now());
        fs::write(&self.file, self.source.replace(MESSAGE, &message))?;
        self.wait_for(&message).await?;
        self.seconds.push(begun.elapsed().as_secs_f64());
        let used = Usage::of(&[pid])?.since(before);
        self.cpu_seconds.push(used.cpu_seconds);
        sleep(PAUSE).await;
        Ok(())
    }

    async fn wait_for(&mut self, message: &str) -> Result<()> {
        let deadline = Instant::now() + REPLY_WITHIN;
        loop {
            let reply = balance(self.address).await;
            if matches!(&reply, Ok(RespReply::Error(text)) if text.contains(message)) {
                return Ok(());
            }
            self.dev.check_running()?;
            ensure!(
                Instant::now() < deadline,
                "the new version does not run within {REPLY_WITHIN:?}; the last reply is {reply:?}"
            );
            sleep(CALL_EVERY).await;
        }
    }
}

async fn balance(address: SocketAddr) -> Result<RespReply> {
    let mut connection = Connection::open(address).await?;
    connection.ask(&[b"balance", b"nobody"]).await
}
