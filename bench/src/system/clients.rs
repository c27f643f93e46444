//! Writes through the client of each language: Rust's in this process, the others by the programs in `bench/clients`.
//!
//! A program gets a [`Plan`] with `warmup_ms` and `duration_ms` as JSON in its only argument, and the cluster in the variables of
//! `hostctl`. It prints [`Measured`] as JSON, or fails at the first error. All its callers share one client.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, bail, ensure};
use hostd_client::Client;
use serde::Serialize;
use tokio::process::Command;

use super::hostd::{Hostd, Via};
use super::resp::{self, Connection, RespReply};
use super::{Rows, key};
use crate::case::Language;
use crate::load::{self, Lane, Measured};
use crate::options::Timing;
use crate::{paths, tool};

/// A prime that scatters consecutive writes over all rows, as the random keys of other loads are.
const STRIDE: u64 = 7_919;

/// A load. Its writes are numbered from `first`. Write `n` sets the row `n * stride % keys` to `n`, padded with zeros, so
/// the rows show afterwards which writes have happened.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Plan {
    callers: usize,
    keys: u64,
    stride: u64,
    value_bytes: usize,
    first: u64,
}

impl Plan {
    /// A load whose numbers are above those of all earlier ones.
    pub(crate) fn new(callers: usize) -> Result<Self> {
        Ok(Self {
            callers,
            keys: Rows::USUAL.count,
            stride: STRIDE,
            value_bytes: Rows::USUAL.value_bytes,
            first: UNIX_EPOCH.elapsed()?.as_micros().try_into()?,
        })
    }

    fn key(&self, number: u64) -> String {
        key(number % self.keys * self.stride % self.keys)
    }

    /// Fails unless each row that the load has written holds the last of its `total` writes that went there.
    pub(crate) async fn verify(self, address: SocketAddr, total: u64) -> Result<()> {
        let rows = total.min(self.keys);
        let last = self.first + total - rows..self.first + total;
        let start = last.start;
        let add = move |connection: &mut Connection, row| {
            connection.add(&[b"GET", self.key(start + row).as_bytes()]);
        };
        // Only one number of this range belongs to each row.
        let is_last = move |reply: RespReply| {
            let number = reply.number().and_then(|number| number.try_into().ok());
            Ok(i64::from(number.is_some_and(|it| last.contains(&it))))
        };
        let found = resp::for_each(address, rows, 128, add, is_last).await?;
        ensure!(
            u64::try_from(found) == Ok(rows),
            "only {found} of the last {rows} acknowledged writes have happened"
        );
        Ok(())
    }
}

/// The load generator of one language.
#[derive(Debug)]
pub(crate) enum Generator {
    /// The Rust client, in this process.
    Own,
    /// A program, and the script that it runs if it is an interpreter.
    Program(PathBuf, Option<PathBuf>),
}

impl Generator {
    /// Builds it with the client of this checkout. Returns it with the version of its language.
    pub(crate) async fn build(language: Language) -> Result<(Self, Option<String>)> {
        let source = paths::bench().join("clients").join(language.id());
        let built = paths::target().join(format!("bench-client-{}", language.id()));
        let run = async |program: &Path, arguments: &[&str]| {
            tool::run(Command::new(program).args(arguments).current_dir(&source)).await
        };
        let find = |name| {
            let found = tool::find(name, &[]);
            found.with_context(|| format!("`{name}` is not on the PATH: install it"))
        };
        let output = built
            .to_str()
            .context("the target directory is not UTF-8")?;
        let (program, script, version) = match language {
            Language::Rust => return Ok((Self::Own, None)),
            Language::Lua => bail!("there is no client in Lua"),
            Language::Go => {
                let go = find("go")?;
                run(&go, &["build", "-o", output, "."]).await?;
                (built, None, run(&go, &["env", "GOVERSION"]).await?)
            }
            Language::Python => {
                let python = built.join("bin/python");
                if !built.join("bin/pip").exists() {
                    run(&find("python3")?, &["-m", "venv", output]).await?;
                }
                run(&python, &["-m", "pip", "install", "../../../client/python"]).await?;
                let version = tool::version(&python).await?;
                (python, Some("load.py"), version)
            }
            Language::TypeScript => {
                let (npm, node) = (find("npm")?, find("node")?);
                run(&npm, &["install", "--no-package-lock", "--no-audit"]).await?;
                run(&npm, &["run", "build"]).await?;
                let version = format!("Node.js {}", tool::version(&node).await?);
                (node, Some("dist/load.js"), version)
            }
        };
        let generator = Self::Program(program, script.map(|script| source.join(script)));
        Ok((generator, Some(version.trim().to_owned())))
    }

    /// Puts the cluster under load.
    pub(crate) async fn run(
        &self,
        hostd: &Hostd,
        leader: SocketAddr,
        plan: Plan,
        timing: Timing,
    ) -> Result<Measured> {
        let Self::Program(program, script) = self else {
            return run_own(hostd, plan, timing).await;
        };
        let mut argument = serde_json::to_value(plan)?;
        argument["warmup_ms"] = u64::try_from(timing.warmup.as_millis())?.into();
        argument["duration_ms"] = u64::try_from(timing.duration.as_millis())?.into();
        let mut command = Command::new(program);
        command
            .args(script)
            .arg(argument.to_string())
            .env("HOSTCTL_SERVER", leader.to_string())
            .env("HOSTCTL_PKI", hostd.pki())
            .env_remove("HOSTCTL_IDENTITY")
            .env_remove("HOSTCTL_SECRET");
        let printed = tool::run(&mut command).await?;
        serde_json::from_str(&printed).context("understand the load generator")
    }
}

async fn run_own(hostd: &Hostd, plan: Plan, timing: Timing) -> Result<Measured> {
    let client = hostd.clients(1, Via::Leader).await?.remove(0);
    let writer = Writer {
        client: client.clone(),
        plan,
        total: Arc::default(),
    };
    let measured = load::run(vec![writer.clone(); plan.callers], timing).await?;
    client.close().await;
    ensure!(measured.first_error.is_empty(), measured.first_error);
    let total = writer.total.load(Ordering::Relaxed);
    Ok(Measured { total, ..measured })
}

#[derive(Clone)]
struct Writer {
    client: Client,
    plan: Plan,
    total: Arc<AtomicU64>,
}

impl Lane for Writer {
    async fn once(&mut self) -> Result<()> {
        let number = self.plan.first + self.total.fetch_add(1, Ordering::Relaxed);
        let value = format!("{number:0width$}", width = self.plan.value_bytes);
        let arguments = [self.plan.key(number), value];
        self.client.call("set", arguments).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn plan() -> Plan {
        Plan {
            first: 70,
            ..Plan::new(1).unwrap()
        }
    }

    #[test]
    fn consecutive_writes_reach_every_row() {
        let plan = plan();
        let keys: HashSet<_> = (0..plan.keys).map(|number| plan.key(number)).collect();
        assert_eq!(keys.len() as u64, plan.keys);
    }

    #[tokio::test]
    async fn a_row_of_an_earlier_load_fails_the_check() {
        for (row, is_written) in [("$3\r\n070\r\n", true), ("$3\r\n069\r\n", false)] {
            let verified = plan().verify(resp::tests::saying(row).await, 1).await;
            assert_eq!(verified.is_ok(), is_written);
        }
    }
}
