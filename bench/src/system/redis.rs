//! One Redis server that syncs every write.
//!
//! Snapshots and rewrites of the append-only file are off, so Redis does less in the background than by default.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Process, free_address};
use tokio::time::{Instant, sleep};

use super::key;
use super::resp::{Connection, RespReply};
use crate::tool;

/// A server that takes longer to load its file counts as broken.
const START_WITHIN: Duration = Duration::from_mins(5);

/// A running Redis server.
#[derive(Debug)]
pub(crate) struct Redis {
    server: Process,
    /// Where it listens.
    pub(crate) address: SocketAddr,
    version: String,
}

impl Redis {
    /// The name in the tables.
    pub(crate) const NAME: &str = "Redis";

    /// Finds Redis, or says what to install, and starts a server in `dir`.
    pub(crate) async fn start(dir: &Path) -> Result<Self> {
        let program = tool::find("redis-server", &["/usr/bin/redis-server"]).context(
            "redis-server is missing: `apt-get install --no-install-recommends redis-server` \
             installs it",
        )?;
        let address = free_address()?;
        let mut redis = Self {
            version: tool::version(&program).await?,
            server: spawn(&program, dir, address)?,
            address,
        };
        redis.wait_ready().await?;
        Ok(redis)
    }

    /// Its version and settings, for the report.
    pub(crate) fn note(&self) -> String {
        format!(
            "{}: appendfsync always, without snapshots and rewrites of its log.",
            self.version
        )
    }

    /// The server's process id.
    pub(crate) fn pids(&self) -> Vec<u32> {
        vec![self.server.pid()]
    }

    /// Waits until the server answers GET, which it refuses while it loads.
    async fn wait_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + START_WITHIN;
        while !self.is_ready().await {
            self.server.check_running()?;
            ensure!(
                Instant::now() < deadline,
                "redis-server on {} is not ready within {START_WITHIN:?}",
                self.address
            );
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    async fn is_ready(&self) -> bool {
        let Ok(mut connection) = Connection::open(self.address).await else {
            return false;
        };
        let answer = connection.ask(&[b"GET", key(0).as_bytes()]).await;
        matches!(answer, Ok(RespReply::Value(_)))
    }
}

fn spawn(program: &Path, dir: &Path, address: SocketAddr) -> Result<Process> {
    let mut command = Command::new(program);
    command
        .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
        .args(["--appendonly", "yes", "--appendfsync", "always"])
        .args(["--save", "", "--auto-aof-rewrite-percentage", "0"])
        .arg("--dir")
        .arg(dir);
    Process::start("redis", &mut command, dir)
}
