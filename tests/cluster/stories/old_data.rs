//! Data directories of older versions can be opened, and no data is missing.

use std::fs::File;
use std::path::Path;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use ruzstd::decoding::StreamingDecoder;

use crate::support::{Resp, story_with};

/// Starts three nodes on the data that a commit wrote until its nodes were killed under load. Their certificates end in
/// December 2028. The members know each other by their ports, which follow `port`.
fn start_on_data_of(cluster: &mut Cluster, commit: &str, port: u16) -> Result<()> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("stories/data");
    let archive = File::open(data.join(format!("{commit}.tar.zst")))?;
    tar::Archive::new(StreamingDecoder::new(archive)?).unpack(cluster.directory())?;
    for id in 1..=3 {
        let mut launch = cluster.launch(id)?;
        launch.listen = ([127, 0, 0, 1], port + id as u16).into();
        cluster.spawn(launch)?;
    }
    cluster.wait_voters(3)?;
    Ok(())
}

/// Installs today's kv, which may have to wait until the cluster version has changed by itself.
fn upgrade_kv(cluster: &Cluster) -> Result<()> {
    let kv = cluster.artifacts.plugin("kv")?.display().to_string();
    let hostctl = cluster.hostctl().timeout("2m");
    wait_for("kv is upgraded", WAIT_TIMEOUT, || {
        hostctl.ok(["plugin", "upgrade", &kv]).is_ok()
    })?;
    Ok(())
}

#[test]
fn data_and_idempotency_keys_of_af22b3f_are_still_valid() {
    story_with(&[], 0, |cluster| {
        start_on_data_of(cluster, "af22b3f", 28_000)?;
        let hostctl = cluster.hostctl();
        for key in [1, 200, 400] {
            let value = hostctl.call(&["get", &format!("key:{key}")])?;
            ensure!(value == format!("value-{key}"), "key:{key} is {value}");
        }
        for (call, expected) in [
            (&["get", "session:1"][..], "alive"),
            (&["pexpiretime", "session:1"], "4102444800000"),
            (&["--key", "once-2", "incr", "counter"], "2"),
            (&["get", "counter"], "2"),
            (&["fetch", "/app/db"], "password 2"),
            (&["fetch", "/app/db", "VERSION", "1"], "password 1"),
            (&["log.read", "orders", "0"], "one\ntwo\nthree"),
        ] {
            let reply = hostctl.call(call)?;
            ensure!(reply == expected, "{call:?} answers {reply:?}");
        }
        let ticket: u64 = hostctl.call(&["ticket"])?.parse()?;
        ensure!(ticket > 20, "ticket {ticket} was given out before");
        // Today's kv uses the old keys as those of any database.
        upgrade_kv(cluster)?;
        hostctl.call(&["swapdb", "0", "7"])?;
        for (call, expected) in [
            (&["kv@7.get", "key:200"][..], "value-200"),
            (&["kv@7.pexpiretime", "session:1"], "4102444800000"),
            (&["dbsize"], "0"),
        ] {
            let reply = hostctl.call(call)?;
            ensure!(reply == expected, "{call:?} answers {reply:?}");
        }
        cluster.compare_digests()?;
        Ok(())
    });
}

/// Calls and their replies on the data of 831100d. `bank` is a plugin made with that commit's SDK.
const VALUES_OF_831100D: &[(&str, &str)] = &[
    ("pexpiretime session:1", "4102444800000"),
    ("kv@3.get other", "three"),
    ("hlen big", "300"),
    ("hget big f77", "77"),
    ("hkeys small", "b\na"),
    ("zcard board", "299"),
    ("zrank board m150", "148"),
    ("llen jobs", "299"),
    ("lindex jobs 0", "j2"),
    ("scard tags", "300"),
    ("xlen events", "2"),
    ("pfcount seen", "3"),
    ("getbit bits 100000", "1"),
    ("zcard cities", "1"),
    (
        "evalsha d3c21d0c2b9ca22f82737626a27bcaf5d288f99f 1 key:1",
        "value-1",
    ),
    ("fcall answer 0", "42"),
    ("balance ada", "-12"),
    ("balance bob", "12"),
    ("fetch /app/db", "password 2"),
    ("fetch /app/db VERSION 1", "password 1"),
    ("log.read orders 0", "one\ntwo\nthree"),
    ("orset.values fruits", "context: 1\nvalues:\n  1: apple"),
];

fn check_values_of_831100d(cluster: &Cluster, kv: &mut Resp) -> Result<()> {
    let hostctl = cluster.hostctl().timeout("2m");
    for (call, expected) in VALUES_OF_831100D {
        let reply = hostctl.call(&call.split(' ').collect::<Vec<_>>())?;
        ensure!(reply == *expected, "{call} answers {reply:?}");
    }
    let ticket: u64 = hostctl.call(&["ticket"])?.parse()?;
    ensure!(ticket > 20, "ticket {ticket} was given out before");
    for key in 1..=400 {
        is(
            kv,
            &["GET", &format!("key:{key}")],
            &format!("\"value-{key}\""),
        )?;
    }
    // The released kv does not declare that it blocks, nor the types of its replies.
    let begun = std::time::Instant::now();
    is(kv, &["BLPOP", "nothing", "0.2"], "nil")?;
    ensure!(begun.elapsed().as_millis() >= 200, "BLPOP has not blocked");
    is(kv, &["TYPE", "jobs"], "+list")?;
    let pending = r#"[:1 "1-1" "1-1" [["w1" "1"]]]"#;
    is(kv, &["XPENDING", "events", "workers"], pending)
}

fn is(kv: &mut Resp, words: &[&str], expected: &str) -> Result<()> {
    let reply = kv.ask(words)?;
    ensure!(reply == expected, "{:.60}: {reply:.200}", words.join(" "));
    Ok(())
}

/// Long members and names as the kv of 831100d stores them: whole in keys, or under their digests.
struct LongElements {
    members: Vec<String>,
    name: String,
    /// More than one piece of today's kv.
    huge: String,
}

impl LongElements {
    fn write(kv: &mut Resp) -> Result<Self> {
        // They fill their keys and differ in their last bytes, so nothing fits between them.
        let members: Vec<_> = (0..150).map(|n| format!("{n:x>4077}")).collect();
        for member in &members {
            is(kv, &["ZADD", "ties", "0", member], ":1")?;
        }
        let (name, huge) = ("n".repeat(2_000), "h".repeat(300_000));
        is(kv, &["SADD", "long set", &name, &huge], ":2")?;
        is(kv, &["HSET", "long hash", &huge, "old"], ":1")?;
        kv.ask(&["XADD", "long stream", "1-0", "f", "v"])?;
        is(kv, &["XGROUP", "CREATE", "long stream", &name, "0"], "+OK")?;
        kv.ask(&[
            "XREADGROUP",
            "GROUP",
            &name,
            &name,
            "STREAMS",
            "long stream",
            ">",
        ])?;
        Ok(Self {
            members,
            name,
            huge,
        })
    }

    /// Finds them, and mixes them with new ones.
    fn check(mut self, kv: &mut Resp) -> Result<()> {
        let (name, huge) = (&self.name, &self.huge);
        is(kv, &["SADD", "long set", name, huge], ":0")?;
        is(kv, &["SREM", "long set", name], ":1")?;
        is(kv, &["SMEMBERS", "long set"], &format!("[\"{huge}\"]"))?;
        is(kv, &["HGET", "long hash", huge], "\"old\"")?;
        is(
            kv,
            &["XGROUP", "CREATECONSUMER", "long stream", name, name],
            ":0",
        )?;
        let pending = |consumer| format!(r#"[:1 "1-0" "1-0" [["{consumer}" "1"]]]"#);
        is(kv, &["XPENDING", "long stream", name], &pending(name))?;
        kv.ask(&["XCLAIM", "long stream", name, huge, "0", "1-0"])?;
        is(kv, &["XPENDING", "long stream", name], &pending(huge))?;

        is(kv, &["ZREM", "ties", &self.members.remove(70)], ":1")?;
        for index in (0..149).step_by(7) {
            let old = self.members[index].clone();
            let new = format!("{old} and more");
            is(kv, &["ZADD", "ties", "0", &new, "0", &old], ":1")?;
            self.members.push(new);
        }
        self.members.sort();
        for (rank, member) in self.members.iter().enumerate() {
            is(kv, &["ZRANK", "ties", member], &format!(":{rank}"))?;
        }
        let all = format!("[\"{}\"]", self.members.join("\" \""));
        is(kv, &["ZRANGE", "ties", "0", "-1"], &all)?;
        kv.ask(&["ZREMRANGEBYRANK", "ties", "1", "-1"])?;
        let size = kv.ask(&["MEMORY", "USAGE", "ties", "SAMPLES", "0"])?;
        ensure!(size[1..].parse::<u64>()? < 15_000, "{size} bytes are left");
        Ok(())
    }
}

#[test]
fn data_of_831100d_is_whole_before_and_after_an_upgrade_of_kv() {
    story_with(&[], 0, |cluster| {
        start_on_data_of(cluster, "831100d", 28_010)?;
        let mut kv = Resp::to(cluster, 1)?;
        check_values_of_831100d(cluster, &mut kv)?;
        let long = LongElements::write(&mut kv)?;
        upgrade_kv(cluster)?;
        let mut kv = Resp::to(cluster, 1)?;
        check_values_of_831100d(cluster, &mut kv)?;
        long.check(&mut kv)?;
        // The old kv would take labels for parts of members.
        let rollback = cluster.hostctl().run(["plugin", "rollback", "kv"])?;
        ensure!(rollback.stderr.contains("state_version"), "{rollback:?}");
        cluster.compare_digests()?;
        Ok(())
    });
}
