//! A real Redis, to import from and to compare with.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};

use anyhow::Result;
use tempfile::TempDir;

use crate::{WAIT_TIMEOUT, free_address, minder, wait_for};

/// A running redis-server. Dropping it kills it.
#[derive(Debug)]
pub struct RedisServer {
    /// Where it listens.
    pub address: SocketAddr,
    process: Child,
    _directory: TempDir,
}

impl RedisServer {
    /// Starts an empty one with these options, and waits until it listens.
    pub fn start(options: &[&str]) -> Result<Self> {
        let (directory, address) = (TempDir::new()?, free_address()?);
        let process = Command::new("redis-server")
            .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
            .args(["--save", ""])
            .args(options)
            // `SORT … ALPHA` and Lua compare strings by the locale.
            .env("LC_ALL", "C")
            .current_dir(directory.path())
            .stdout(Stdio::null())
            .spawn()?;
        minder::mind(process.id());
        let redis = Self {
            address,
            process,
            _directory: directory,
        };
        wait_for("Redis listens", WAIT_TIMEOUT, || {
            TcpStream::connect(address).is_ok()
        })?;
        Ok(redis)
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        minder::release(self.process.id());
    }
}
