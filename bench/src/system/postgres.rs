//! PostgreSQL on loopback: alone, or with synchronous standbys.
//!
//! A commit is synced before it is answered, which is the default; with standbys, on one of them too.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Process, free_address};
use tokio::time::{Instant, sleep};

use super::pgbench;
use super::sql::Session;
use crate::load::Measured;
use crate::options::Timing;
use crate::{tool, usage};

/// A server that starts more slowly counts as broken.
const START_WITHIN: Duration = Duration::from_mins(1);

/// The user and group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// What differs from the defaults. The tables stay in memory, as in the other systems, and only time starts a checkpoint. A prepared
/// statement is planned once.
const SETTINGS: [&str; 8] = [
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "max_connections=300",
    "shared_buffers=1GB",
    "max_wal_size=4GB",
    "jit=off",
    "random_page_cost=1.1",
    "plan_cache_mode=force_generic_plan",
];

/// A running primary, and its standbys.
#[derive(Debug)]
pub(crate) struct Postgres {
    programs: Programs,
    dir: PathBuf,
    /// The primary first.
    servers: Vec<(Process, PathBuf)>,
    primary: SocketAddr,
    standbys: Vec<SocketAddr>,
    /// They override [`SETTINGS`].
    settings: Vec<String>,
    /// PostgreSQL's version.
    pub(crate) version: String,
}

impl Postgres {
    /// Starts PostgreSQL in `dir`, and fills it with the statements `sql`.
    pub(crate) async fn start(dir: &Path, sql: &str, standby: bool) -> Result<Self> {
        let mut postgres = Self::start_empty(dir, Vec::new()).await?;
        postgres.sql(sql).await?;
        postgres.sql("VACUUM (FREEZE, ANALYZE)").await?;
        postgres.add_standbys(standby.into()).await?;
        postgres.checkpoint().await?;
        Ok(postgres)
    }

    /// Finds PostgreSQL, or says what to install. Starts a primary without tables in `dir`.
    pub(crate) async fn start_empty(dir: &Path, settings: Vec<String>) -> Result<Self> {
        let programs = Programs::find()?;
        if let Some(user) = programs.user {
            chown(dir, Some(user), Some(user))?;
        }
        let mut postgres = Self {
            version: tool::version(&programs.dir.join("postgres")).await?,
            programs,
            dir: dir.to_owned(),
            servers: Vec::new(),
            primary: free_address()?,
            standbys: Vec::new(),
            settings,
        };
        let mut initdb = postgres.programs.command("initdb");
        initdb.args([
            "--username=postgres",
            "--auth=trust",
            "--no-locale",
            "--encoding=UTF8",
            "--no-sync",
        ]);
        initdb.arg(dir.join("primary"));
        let mut made = tool::run(&mut initdb.into()).await;
        if postgres.programs.user.is_some() {
            made = made.context("as the user nobody, who needs access to --dir");
        }
        made?;
        postgres.serve("primary", postgres.primary)?;
        postgres.wait_for("SELECT true").await?;
        Ok(postgres)
    }

    /// The servers' process ids, the primary's first. Their children do the work.
    pub(crate) fn pids(&self) -> Vec<u32> {
        let servers = self.servers.iter();
        servers.map(|(process, _)| process.pid()).collect()
    }

    /// The directory of its data and its logs.
    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Lets this many clients transfer between the accounts of `bank.sql`.
    pub(crate) async fn pgbench(
        &self,
        accounts: u64,
        clients: usize,
        timing: Timing,
    ) -> Result<Measured> {
        pgbench::run(self.client("pgbench"), &self.dir, accounts, clients, timing).await
    }

    /// Adds so many standbys. A commit waits for any one of them, which makes a majority of three servers.
    pub(crate) async fn add_standbys(&mut self, count: usize) -> Result<()> {
        if count == 0 {
            return Ok(());
        }
        for number in 1..=count {
            let (name, address) = (format!("standby{number}"), free_address()?);
            let mut copy = self.client("pg_basebackup");
            copy.args(["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]);
            copy.args(["--create-slot", "--slot", &name]);
            copy.arg("--pgdata").arg(self.dir.join(&name));
            tool::run(&mut copy.into()).await?;
            self.serve(&name, address)?;
            self.standbys.push(address);
        }
        self.sql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'")
            .await?;
        self.sql("SELECT pg_reload_conf()").await?;
        self.wait_for(&format!(
            "SELECT count(*) = {count} FROM pg_stat_replication WHERE sync_state = 'quorum'"
        ))
        .await
    }

    /// A connection to the primary.
    pub(crate) async fn session(&self) -> Result<Session> {
        Session::open(self.primary).await
    }

    /// Has every server write its changed pages.
    pub(crate) async fn checkpoint(&self) -> Result<()> {
        self.sql("CHECKPOINT").await?;
        let end = [self.sql("SELECT pg_current_wal_flush_lsn()").await?];
        let deadline = Instant::now() + Duration::from_mins(5);
        for address in &self.standbys {
            let mut standby = Session::open(*address).await?;
            while standby
                .query("SELECT pg_last_wal_replay_lsn() >= $1", &end)
                .await?
                != "t"
            {
                ensure!(Instant::now() < deadline, "a standby does not catch up");
                sleep(Duration::from_millis(100)).await;
            }
            standby.query("CHECKPOINT", &[]).await?;
        }
        Ok(())
    }

    /// Disk space of the primary's tables and indexes.
    pub(crate) fn state_bytes(&self) -> u64 {
        usage::disk_bytes(&self.dir.join("primary/base"), &[])
    }

    /// Starts a server on the data directory with this name.
    fn serve(&mut self, name: &str, address: SocketAddr) -> Result<()> {
        let data = self.dir.join(name);
        let mut command = self.programs.command("postgres");
        command.arg("-D").arg(&data);
        command.args(["-p", &address.port().to_string()]);
        command.args(SETTINGS.iter().flat_map(|setting| ["-c", setting]));
        command.args(self.settings.iter().flat_map(|setting| ["-c", setting]));
        let process = Process::start(&format!("postgres-{name}"), &mut command, &self.dir)?;
        self.servers.push((process, data));
        Ok(())
    }

    /// Waits until the primary answers a query with true.
    async fn wait_for(&mut self, query: &str) -> Result<()> {
        let deadline = Instant::now() + START_WITHIN;
        loop {
            let answer = self.sql(query).await;
            if matches!(answer.as_deref(), Ok("t")) {
                return Ok(());
            }
            for (process, _) in &mut self.servers {
                process.check_running()?;
            }
            ensure!(
                Instant::now() < deadline,
                "`{query}` is not true within {START_WITHIN:?}: {answer:?}"
            );
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Runs statements on the primary, and returns what they print.
    pub(crate) async fn sql(&self, sql: &str) -> Result<String> {
        let mut psql = self.client("psql");
        psql.args([
            "--no-psqlrc",
            "--no-align",
            "--tuples-only",
            "--command",
            sql,
        ]);
        Ok(tool::run(&mut psql.into()).await?.trim().to_owned())
    }

    /// A program that connects to the primary.
    fn client(&self, name: &str) -> Command {
        let mut command = self.programs.command(name);
        command.envs(self.variables());
        command
    }

    /// The environment variables that lead a client to the primary.
    pub(super) fn variables(&self) -> [(&str, String); 3] {
        [
            ("PGHOST", self.primary.ip().to_string()),
            ("PGPORT", self.primary.port().to_string()),
            ("PGUSER", "postgres".to_owned()),
        ]
    }
}

impl Drop for Postgres {
    /// SIGKILL alone would leave the server's children and its shared memory behind.
    fn drop(&mut self) {
        for (_, data) in &self.servers {
            let mut stop = self.programs.command("pg_ctl");
            // If this fails, the server still gets SIGKILL.
            let _ = stop
                .args(["stop", "-m", "immediate", "-D"])
                .arg(data)
                .output();
        }
    }
}

/// PostgreSQL's programs, and the user who runs them if this process is root's.
#[derive(Debug)]
struct Programs {
    dir: PathBuf,
    user: Option<u32>,
}

impl Programs {
    fn find() -> Result<Self> {
        // Debian keeps the server off the path, in a directory for each version.
        let debian = || {
            let versions = fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
            let servers = versions.map(|version| version.path().join("bin/postgres"));
            servers.filter(|server| server.is_file()).max()
        };
        let server = tool::find("postgres", &[]).or_else(debian).context(
            "PostgreSQL is missing: `apt-get install --no-install-recommends postgresql` installs \
             it (14 or later)",
        )?;
        let mut dir = server.canonicalize()?;
        dir.pop();
        let is_root = fs::metadata("/proc/self")?.uid() == 0;
        let user = is_root.then_some(NOBODY);
        Ok(Self { dir, user })
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.dir.join(name));
        // Variables such as PGSERVICE and PGHOSTADDR would send a client to the user's own database.
        command.env_clear().current_dir("/");
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }
}
