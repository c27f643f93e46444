//! A Redis and a node with kv, which get the same commands.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, RedisServer};

use crate::agreement::{Difference, first_difference};
use crate::resp::{Command, Connection, Reply};

/// The databases that the table uses.
const DATABASES: [&str; 2] = ["SELECT 0", "SELECT 1"];

pub(crate) struct Servers {
    redis: RedisServer,
    node: SocketAddr,
    cluster: Cluster,
    /// Changes what kv is sent, to plant a difference.
    pub(crate) planted: fn(&mut Command),
}

impl Servers {
    pub(crate) fn start() -> Result<Self> {
        let mut cluster = Cluster::empty(&["kv"])?;
        let mut launch = cluster.launch(1)?;
        if let Some(file) = std::env::var_os("HOSTD_DIFFERENTIAL_KV") {
            launch.plugins = vec![file.into()];
        }
        launch.flags.push("--no-sync".into());
        let node = launch.listen;
        cluster.start(launch)?;
        Ok(Self {
            // Redis looks for blocked clients whose time is over only so many times in a second.
            redis: RedisServer::start(&["--hz", "500"])?,
            node,
            cluster,
            planted: |_| {},
        })
    }

    pub(crate) fn ask_redis(&self, line: &str) -> Result<Reply> {
        let replies = Connection::open(self.redis.address)?.ask(&[Command::of(line)]);
        Ok(replies?.remove(0))
    }

    pub(crate) fn ask_kv(&self, line: &str) -> Result<Reply> {
        let replies = Connection::open(self.node)?.ask(&[Command::of(line)]);
        Ok(replies?.remove(0))
    }

    /// Runs the commands on empty servers, with this version of RESP.
    pub(crate) fn compare(&self, resp: u64, commands: &[Command]) -> Result<Option<Difference>> {
        let hello = format!("HELLO {resp}");
        let reset = ["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH", &hello].map(Command::of);
        let run = |address, commands: &[Command]| {
            let mut connection = Connection::open(address)?;
            for reply in connection.ask(&reset)? {
                ensure!(!reply.is_error(), "cannot begin: {reply}");
            }
            connection.ask(commands)
        };
        let mut planted = commands.to_vec();
        planted.iter_mut().for_each(self.planted);
        let redis = run(self.redis.address, commands).context("Redis fails")?;
        let kv = run(self.node, &planted).with_context(|| self.cluster.tails(20))?;
        Ok(first_difference(commands, redis, kv))
    }

    /// Commands that read everything that Redis has after these commands, and show if kv has more.
    pub(crate) fn reads_after(&self, commands: &[Command]) -> Result<Vec<Command>> {
        let mut redis = Connection::open(self.redis.address)?;
        redis.ask(&["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH"].map(Command::of))?;
        redis.ask(commands).context("Redis fails")?;
        let mut reads = Vec::new();
        for select in DATABASES {
            let listing = [select, "DBSIZE", "KEYS *"].map(Command::of);
            let mut keys = redis.ask(&listing)?[2].items().to_vec();
            keys.sort();
            reads.extend(listing);
            for key in keys {
                let with_key = |line: &str| {
                    let mut command = Command::of(line);
                    let at = command.words.iter().position(|word| word == b"key");
                    command.words[at.unwrap_or(1)] = key.bytes().to_vec();
                    command
                };
                let read: &[_] = match redis.ask(&[with_key("TYPE key")])?[0].bytes() {
                    b"string" => &["STRLEN key", "GET key"],
                    b"list" => &["LLEN key", "LRANGE key 0 -1"],
                    b"hash" => &["HLEN key", "HGETALL key"],
                    b"set" => &["SCARD key", "SMEMBERS key"],
                    b"zset" => &["ZCARD key", "ZRANGE key 0 -1 WITHSCORES"],
                    _ => &["XINFO STREAM key FULL COUNT 0"],
                };
                let lines = read.iter().chain(&["PEXPIRETIME key"]);
                reads.extend(lines.map(|line| with_key(line)));
            }
        }
        Ok(reads)
    }
}
