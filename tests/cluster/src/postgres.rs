//! A real PostgreSQL, to export to.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::{Process, Signal, WAIT_TIMEOUT, free_address, wait_for};

/// PostgreSQL does not run as root, so root starts it as this user.
const NOBODY: u32 = 65534;

/// Only the superuser `postgres` needs no password.
const ACCESS: &str =
    "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n";

const SETTINGS: &str = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\njit = off\n\
    shared_buffers = 16MB\ndynamic_shared_memory_type = mmap\ntimezone = 'UTC'\n";

/// A running server. Dropping it stops it.
#[derive(Debug)]
pub struct Postgres {
    /// Where it listens on 127.0.0.1.
    pub port: u16,
    process: Option<Process>,
    programs: PathBuf,
    directory: TempDir,
    user: Option<u32>,
}

impl Postgres {
    /// Starts an empty one, and waits until it answers.
    pub fn start() -> Result<Self> {
        // Debian has the server's programs outside of the search path.
        let find = "command -v initdb || ls -v /usr/lib/postgresql/*/bin/initdb | tail -n 1";
        let initdb = fs::canonicalize(output(Command::new("sh").args(["-c", find]))?)?;
        let directory = TempDir::new()?;
        let mut postgres = Self {
            port: free_address()?.port(),
            process: None,
            programs: initdb.parent().context("initdb has no directory")?.into(),
            user: (directory.path().metadata()?.uid() == 0).then_some(NOBODY),
            directory,
        };
        chown(postgres.directory.path(), postgres.user, postgres.user)?;
        output(postgres.command("initdb").args([
            "-Upostgres",
            "-EUTF8",
            "--no-locale",
            "--no-sync",
        ]))?;
        postgres.write("pg_hba.conf", ACCESS)?;
        postgres.write("postgresql.conf", SETTINGS)?;
        postgres.resume()?;
        Ok(postgres)
    }

    /// The URL for the superuser.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// Runs statements as the superuser. Returns the rows, with `|` between their values.
    pub fn sql(&self, statements: &str) -> Result<String> {
        output(self.psql().args(["-c", statements]))
    }

    /// `psql` for the superuser.
    pub fn psql(&self) -> Command {
        let mut psql = self.command("psql");
        psql.args(["-XAtq", &self.url()]);
        psql
    }

    /// Starts a PgBouncer for the superuser. Returns it with its URL, to which a test appends the name
    /// of a pool: `session`, `transaction` or `statement`.
    pub fn pooler(&self) -> Result<(Process, String)> {
        let (port, own) = (free_address()?.port(), self.port);
        let pools = ["session", "transaction", "statement"]
            .map(|mode| format!("{mode} = host=127.0.0.1 port={own} dbname=postgres user=postgres pool_mode={mode}\n"));
        let settings = format!(
            "[databases]\n{}[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n",
            pools.concat()
        );
        let program =
            output(Command::new("sh").args(["-c", "PATH=$PATH:/usr/sbin; command -v pgbouncer"]))?;
        let mut command = self.command(program);
        command.arg(self.write("pgbouncer.ini", &settings)?);
        let mut process = Process::start("pgbouncer", &mut command, self.directory.path())?;
        let url = format!("postgres://postgres@127.0.0.1:{port}/");
        wait_for("PgBouncer answers", WAIT_TIMEOUT, || {
            process.exit_status().is_some()
                || self.sql_at(&format!("{url}session"), "SELECT").is_ok()
        })?;
        process.check_running()?;
        Ok((process, url))
    }

    /// Runs statements at another URL, such as that of a pooler.
    pub fn sql_at(&self, url: &str, statements: &str) -> Result<String> {
        output(self.command("psql").args(["-XAtq", url, "-c", statements]))
    }

    /// Writes a file to its data directory, and returns the path.
    pub fn write(&self, name: &str, text: &str) -> Result<PathBuf> {
        let file = self.directory.path().join("data").join(name);
        fs::write(&file, text)?;
        fs::set_permissions(&file, fs::Permissions::from_mode(0o600))?;
        chown(&file, self.user, self.user)?;
        Ok(file)
    }

    /// Ends all connections, and waits until it is gone.
    pub fn stop(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            Signal::Int.send(process.pid())?;
            wait_for("PostgreSQL stops", WAIT_TIMEOUT, || {
                process.exit_status().is_some()
            })?;
        }
        Ok(())
    }

    /// Starts it with the data that it has.
    pub fn resume(&mut self) -> Result<()> {
        let mut command = self.command("postgres");
        command.args(["-p", &self.port.to_string()]);
        let mut process = Process::start("postgres", &mut command, self.directory.path())?;
        wait_for("PostgreSQL answers", WAIT_TIMEOUT, || {
            process.exit_status().is_some() || self.sql("SELECT").is_ok()
        })?;
        process.check_running()?;
        self.process = Some(process);
        Ok(())
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command
            .env_clear()
            .env("PGDATA", "data")
            .current_dir(&self.directory);
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // If that fails, the process is killed.
        let _ = self.stop();
    }
}

fn output(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?
        .trim_end_matches('\n')
        .into())
}
