//! A real Redis as the source, and a way to compare its keys with kv's.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::RedisServer;

use crate::support::{Resp, command};

/// A running redis-server. Dropping it kills it.
pub(super) struct Redis {
    pub(super) address: SocketAddr,
    _server: RedisServer,
}

impl Redis {
    pub(super) fn start(options: &[&str]) -> Result<Self> {
        let server = RedisServer::start(options)?;
        Ok(Self {
            address: server.address,
            _server: server,
        })
    }

    pub(super) fn url(&self) -> String {
        format!("redis://{}", self.address)
    }

    pub(super) fn connect(&self) -> Result<Resp> {
        Resp::connect(&self.address.to_string())
    }
}

/// Sends a command that must succeed, and returns its answer.
pub(super) fn ask(server: &mut Resp, words: &[&[u8]]) -> Result<String> {
    server.send(command(words))?;
    let answer = server.answer()?;
    ensure!(
        !answer.starts_with('-'),
        "{}: {answer}",
        words[0].escape_ascii()
    );
    Ok(answer)
}

/// Sends commands, one on each line, whose words have no spaces.
pub(super) fn run(server: &mut Resp, lines: &str) -> Result<()> {
    for line in lines.lines().filter(|line| !line.trim().is_empty()) {
        let words: Vec<_> = line.split_whitespace().map(str::as_bytes).collect();
        ask(server, &words).with_context(|| line.to_owned())?;
    }
    Ok(())
}

/// The items of an answer that is an array.
fn items(server: &mut Resp) -> Result<Vec<String>> {
    let line = server.line()?;
    let count = line.strip_prefix('*').with_context(|| line.clone())?;
    server.answers(count.parse()?)
}

/// The rows of an answer that is an array of arrays.
fn rows(server: &mut Resp, words: &[&[u8]]) -> Result<Vec<Vec<String>>> {
    server.send(command(words))?;
    let line = server.line()?;
    let count: usize = line
        .strip_prefix('*')
        .with_context(|| line.clone())?
        .parse()?;
    (0..count).map(|_| items(server)).collect()
}

/// The elements of an answer, each of `width` items, sorted.
fn sorted(server: &mut Resp, words: &[&[u8]], width: usize) -> Result<Vec<String>> {
    server.send(command(words))?;
    let mut elements: Vec<_> = items(server)?
        .chunks(width)
        .map(|it| it.join(" "))
        .collect();
    elements.sort();
    Ok(elements)
}

/// Everything that a key has, but for its deadline.
fn content(server: &mut Resp, key: &[u8]) -> Result<Vec<String>> {
    let kind = ask(server, &[b"TYPE", key])?;
    let mut content = match kind.trim_matches(['+', '"']) {
        "string" => vec![ask(server, &[b"GET", key])?],
        "list" => vec![ask(server, &[b"LRANGE", key, b"0", b"-1"])?],
        "zset" => vec![ask(server, &[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"])?],
        "hash" => sorted(server, &[b"HGETALL", key], 2)?,
        "set" => sorted(server, &[b"SMEMBERS", key], 1)?,
        "stream" => stream(server, key)?,
        _ => Vec::new(),
    };
    content.push(kind);
    Ok(content)
}

/// Entries, counters, groups, consumers and pending entries, without times and without how Redis stores them.
fn stream(server: &mut Resp, key: &[u8]) -> Result<Vec<String>> {
    let mut content = sorted(server, &[b"XINFO", b"STREAM", key], 2)?;
    content.retain(|field| !field.contains("radix-tree"));
    content.push(ask(server, &[b"XRANGE", key, b"-", b"+"])?);
    for group in rows(server, &[b"XINFO", b"GROUPS", key])? {
        let name = group[1].trim_matches('"').as_bytes();
        for consumer in rows(server, &[b"XINFO", b"CONSUMERS", key, name])? {
            content.push(consumer[..4].join(" "));
        }
        for mut pending in rows(server, &[b"XPENDING", key, name, b"-", b"+", b"5000"])? {
            let idle_minutes = pending[2][1..].parse::<u64>()? / 60_000;
            pending[2] = format!("idle for {} hours", idle_minutes / 60);
            content.push(pending.join(" "));
        }
        content.push(group.join(" "));
    }
    Ok(content)
}

/// Checks that a key is the same in Redis and in kv.
pub(super) fn compare(redis: &mut Resp, kv: &mut Resp, key: &[u8]) -> Result<()> {
    let name = key.escape_ascii();
    let (expected, found) = (content(redis, key)?, content(kv, key)?);
    ensure!(expected != ["+none"], "Redis has no key {name}");
    if let Some((expected, found)) = expected.iter().zip(&found).find(|(a, b)| a != b) {
        anyhow::bail!("{name} has {found:.300} instead of {expected:.300}");
    }
    ensure!(expected.len() == found.len(), "{name} has another size");
    let deadline =
        |server| -> Result<i64> { Ok(ask(server, &[b"PEXPIRETIME", key])?[1..].parse()?) };
    let (expected, found) = (deadline(redis)?, deadline(kv)?);
    // A deadline is later by as long as its write took.
    ensure!(
        (expected == -1) == (found == -1) && expected.abs_diff(found) < 60_000,
        "{name} has the deadline {found} instead of {expected}"
    );
    Ok(())
}
