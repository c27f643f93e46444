//! Data directories of older versions can be opened, and no data is missing.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Clocks, Cluster, WAIT_TIMEOUT, wait_for, workspace_root};
use hostd_machine::Engine;
use hostd_protocol::cluster_version::VERSION_OLDEST_SERVED;

use crate::support::http::{ask, get};
use crate::support::{Resp, story_with};

const ARCHIVES: &str = "tests/cluster/stories/data";

/// The nodes' usual date, in Unix milliseconds. So today's date changes nothing, and the tests fail at once if something in an
/// archive expires.
const IN_2090: i64 = 3_800_000_000_000;

/// The words before a command that give it this date.
fn on_date(clocks: &Clocks, id: u64, date_ms: i64) -> Result<Vec<String>> {
    let words = clocks.through(id)?;
    let now_ms = i64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    clocks.set(id, date_ms - now_ms)?;
    Ok(words)
}

/// `None` if the nodes keep today's date: without libfaketime, and on other archives, whose certificates may end sooner.
fn fake_clocks(cluster: &Cluster) -> Option<Clocks> {
    Clocks::find(cluster.directory()).filter(|_| other_archives().is_none())
}

/// A directory with other archives of the same values: `COMMIT-data.tar.zst`, with the data directory `d`.
fn other_archives() -> Option<PathBuf> {
    std::env::var_os("HOSTD_TEST_OLD_DATA").map(PathBuf::from)
}

/// Unpacks a backup, and the data that a commit wrote until its three nodes were killed under load.
fn unpack(cluster: &Cluster, commit: &str) -> Result<()> {
    let extract = |file: PathBuf| -> Result<()> {
        let archive = File::open(&file).with_context(|| file.display().to_string())?;
        Ok(tar::Archive::new(zstd::Decoder::new(archive)?).unpack(cluster.directory())?)
    };
    if let Some(directory) = other_archives() {
        extract(directory.join(format!("{commit}-data.tar.zst")))?;
        return Ok(std::fs::rename(
            cluster.directory().join("d"),
            cluster.data(),
        )?);
    }
    extract(workspace_root().join(format!("{ARCHIVES}/{commit}.tar.zst")))?;
    check_no_build_paths(cluster.directory())
}

/// Fails if a file names a checkout or a user's directory. Paths of Rust's library are the same for all who have its toolchain.
fn check_no_build_paths(directory: &Path) -> Result<()> {
    let paths =
        r"/([[:alnum:]._-]+/guest-sdk|\.cargo|\.rustup|home|root|Users|tmp|target)/[[:graph:]]*";
    let mut grep = Command::new("grep");
    grep.env("LC_ALL", "C").args(["-raoE", "-m1", paths]);
    let output = grep.arg(directory).output()?;
    ensure!(
        output.status.code() == Some(1),
        "paths of a build: {output:?}"
    );
    Ok(())
}

#[test]
fn recordings_and_released_plugins_have_no_build_paths() -> Result<()> {
    let unpacked = tempfile::tempdir()?;
    for entry in workspace_root()
        .join("host/features/machine/tests/machine/recorded")
        .read_dir()?
    {
        let entry = entry?;
        if entry.path().extension().is_some_and(|it| it == "zst") {
            let mut log = zstd::Decoder::new(File::open(entry.path())?)?;
            let mut file = File::create(unpacked.path().join(entry.file_name()))?;
            std::io::copy(&mut log, &mut file)?;
        }
    }
    ensure!(unpacked.path().read_dir()?.count() > 0, "no recordings");
    check_no_build_paths(unpacked.path())?;
    check_no_build_paths(&workspace_root().join(ARCHIVES))
}

/// Starts the nodes on the unpacked data. They know each other by their ports, which follow `port`.
fn start(cluster: &mut Cluster, port: u16) -> Result<()> {
    start_on(cluster, port, IN_2090)
}

fn start_on(cluster: &mut Cluster, port: u16, date_ms: i64) -> Result<()> {
    for id in 1..=3 {
        spawn(cluster, id, port, date_ms)?;
    }
    cluster.wait_voters(3)?;
    Ok(())
}

fn spawn(cluster: &mut Cluster, id: u64, port: u16, date_ms: i64) -> Result<()> {
    let mut launch = cluster.launch(id)?;
    launch.listen = ([127, 0, 0, 1], port + id as u16).into();
    let secrets = cluster.directory().join("webhook-secrets");
    if secrets.exists() {
        launch
            .flags
            .push(format!("--webhook-secrets={}", secrets.display()));
    }
    let secret = cluster.directory().join("secret");
    if secret.exists() {
        let peers = [1, 2, 3].map(|id| format!("127.0.0.1:{}", port + id));
        launch.flags.extend([
            format!("--peers={}", peers.join(",")),
            format!("--cluster-secret=@{}", secret.display()),
            format!("--site-listen={}", port + 10 + id as u16),
        ]);
    }
    if let Some(clocks) = fake_clocks(cluster) {
        launch.through = on_date(&clocks, id, date_ms)?;
    }
    cluster.spawn(launch).map(drop)
}

/// Starts the nodes of af22b3f one by one. The first serves nothing alone, and two serve without the third.
fn start_one_by_one(cluster: &mut Cluster, port: u16) -> Result<()> {
    spawn(cluster, 1, port, IN_2090)?;
    let advice = "has cluster version 8, and serves once";
    let address = cluster.address(1)?;
    wait_for("the node says what it waits for", WAIT_TIMEOUT, || {
        get(&address, "/readyz").is_ok_and(|it| it.status == 503 && it.text().contains(advice))
    })?;
    let refused = Resp::to(cluster, 1)?.ask(&["GET", "key:1"])?;
    ensure!(refused.contains(advice), "{refused}");
    ensure!(cluster.node(1)?.log_since_start().contains(advice));
    let file = cluster.directory().join("alone.hostd");
    let hostctl = cluster.hostctl();
    hostctl.ok(["snapshot", "save", &file.display().to_string()])?;

    spawn(cluster, 2, port, IN_2090)?;
    cluster.node(1)?.wait_ready(WAIT_TIMEOUT)?;
    let status = cluster.hostctl().json(&["status"])?;
    ensure!(
        status[0]["engine"]["rules"] == VERSION_OLDEST_SERVED,
        "{status}"
    );
    ensure!(cluster.hostctl().call(&["get", "key:400"])? == "value-400");

    spawn(cluster, 3, port, IN_2090)?;
    cluster.wait_voters(3)?;
    wait_for_newest_version(cluster)
}

/// Starts a node from the unpacked backup. Call it before [`start`]: one node then compiles the plugins for all four.
fn restore(cluster: &Cluster) -> Result<Cluster> {
    let mut restored = Cluster::empty(&[])?;
    let mut launch = restored.launch(1)?;
    let backup = cluster.directory().join("backup.hostd");
    launch.flags = vec!["--restore".into(), backup.display().to_string()];
    if let Some(clocks) = fake_clocks(&restored) {
        launch.through = on_date(&clocks, 1, IN_2090)?;
        // The node makes new certificates, which are valid only from its date on.
        restored.through.clone_from(&launch.through);
    }
    restored.start(launch)?;
    Ok(restored)
}

/// The backups of af22b3f and 831100d were taken after 300 keys.
fn check_backup(cluster: &Cluster) -> Result<()> {
    let restored = restore(cluster)?;
    line_is(
        &mut Resp::to(&restored, 1)?,
        "MGET key:300 key:301",
        r#"["value-300" nil]"#,
    )
}

/// Installs today's kv.
fn upgrade_kv(cluster: &Cluster) -> Result<()> {
    wait_for_newest_version(cluster)?;
    let kv = cluster.artifacts.plugin("kv")?.display().to_string();
    let hostctl = cluster.hostctl().timeout("2m");
    hostctl.ok(["plugin", "upgrade", &kv]).map(drop)
}

#[test]
fn data_and_idempotency_keys_of_af22b3f_are_still_valid() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "af22b3f")?;
        check_backup(cluster)?;
        start_one_by_one(cluster, 28_000)?;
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

#[test]
fn one_node_of_af22b3f_is_recovered_into_a_new_cluster() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "af22b3f")?;
        let launch = cluster.launch(1)?;
        let mut recover = Command::new(&cluster.artifacts.hostd);
        recover.args(["recover-cluster", "--yes", "--node-id=1", "--data"]);
        let output = recover.arg(cluster.data()).output()?;
        ensure!(output.status.success(), "{output:?}");
        cluster.start(launch)?;
        wait_for_newest_version(cluster)?;
        line_is(&mut Resp::to(cluster, 1)?, "GET key:400", r#""value-400""#)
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
        is(kv, &["ZRANGE", "ties", "0", "-1"], &array(&self.members))?;
        kv.ask(&["ZREMRANGEBYRANK", "ties", "1", "-1"])?;
        let size = kv.ask(&["MEMORY", "USAGE", "ties", "SAMPLES", "0"])?;
        ensure!(size[1..].parse::<u64>()? < 15_000, "{size} bytes are left");
        Ok(())
    }
}

/// As [`is`], for a command whose words are separated by spaces.
fn line_is(kv: &mut Resp, line: &str, expected: &str) -> Result<()> {
    is(kv, &line.split(' ').collect::<Vec<_>>(), expected)
}

/// Strings as [`Resp`] shows an array of them.
fn array(items: &[String]) -> String {
    format!("[\"{}\"]", items.join("\" \""))
}

/// Values that today's kv stores in another way, or that it counts: a string of 3 MB, and collections of thousands.
struct LargeValues {
    text: String,
    elements: Vec<String>,
    /// The reply to `PFCOUNT`.
    estimate: String,
}

impl LargeValues {
    fn write(kv: &mut Resp) -> Result<Self> {
        let text: String = (100_000..600_000).map(|n: u32| n.to_string()).collect();
        is(kv, &["SET", "text", &text, "EXAT", "4102444800"], "+OK")?;
        line_is(kv, "SETBIT bitmap 8000000 1", ":0")?;
        let elements: Vec<_> = (0..3_000).map(|n| format!("e{n:04}")).collect();
        for (step, some) in elements.chunks(500).enumerate() {
            let all = some.join(" ");
            let pairs = some.iter().map(|name| format!("{} {name}", &name[1..]));
            let pairs = pairs.collect::<Vec<_>>().join(" ");
            let length = format!(":{}", 500 * (step + 1));
            line_is(kv, &format!("RPUSH list {all}"), &length)?;
            line_is(kv, &format!("SADD set {all}"), ":500")?;
            line_is(kv, &format!("PFADD estimate {all}"), ":1")?;
            line_is(kv, &format!("HSET hash {pairs}"), ":500")?;
            line_is(kv, &format!("ZADD ranking {pairs}"), ":500")?;
        }
        let estimate = kv.ask(&["PFCOUNT", "estimate"])?;
        Ok(Self {
            text,
            elements,
            estimate,
        })
    }

    fn check(&self, kv: &mut Resp) -> Result<()> {
        line_is(kv, "GET text", &format!("\"{}\"", self.text))?;
        line_is(kv, "EXPIRETIME text", ":4102444800")?;
        line_is(kv, "LRANGE list 0 -1", &array(&self.elements))?;
        line_is(kv, "ZRANGE ranking 0 -1", &array(&self.elements))?;
        line_is(kv, "SORT set ALPHA", &array(&self.elements))?;
        let fields: Vec<_> = self.elements.iter().map(|name| &name[1..]).collect();
        let all_fields = format!("HMGET hash {}", fields.join(" "));
        line_is(kv, &all_fields, &array(&self.elements))?;
        line_is(kv, "PFCOUNT estimate", &self.estimate)?;
        line_is(kv, "BITPOS bitmap 1", ":8000000")
    }

    fn change(mut self, kv: &mut Resp) -> Result<()> {
        line_is(kv, "SETRANGE text 1500000 changed", ":3000000")?;
        line_is(kv, "kv.APPEND text end", ":3000003")?;
        self.text.replace_range(1_500_000..1_500_007, "changed");
        line_is(kv, "GET text", &format!("\"{}end\"", self.text))?;

        let mut list = self.elements.clone();
        line_is(kv, "LINSERT list BEFORE e1500 inserted", ":3001")?;
        list.insert(1_500, "inserted".into());
        line_is(kv, "LREM list 0 e1000", ":1")?;
        list.remove(1_000);
        line_is(kv, "LSET list 2000 set", "+OK")?;
        list[2_000] = "set".into();
        line_is(kv, "LTRIM list 10 -11", "+OK")?;
        line_is(kv, "LRANGE list 0 -1", &array(&list[10..2_990]))?;

        line_is(kv, "ZADD ranking 2500.5 e0100", ":0")?;
        line_is(kv, "ZREMRANGEBYSCORE ranking 1000 1099", ":100")?;
        self.elements[100..=2_500].rotate_left(1);
        self.elements.drain(999..1_099);
        line_is(kv, "ZRANGE ranking 0 -1", &array(&self.elements))?;

        let changes = [
            ("EXPIRETIME text", ":4102444800"),
            ("SETBIT bitmap 4000000 1", ":0"),
            ("BITCOUNT bitmap", ":2"),
            ("LINDEX list 1489", "\"inserted\""),
            ("ZRANK ranking e0100", ":2400"),
            ("HINCRBY hash counted 5", ":5"),
            ("HDEL hash 1500", ":1"),
            ("HLEN hash", ":3000"),
            ("SMOVE set tags e1500", ":1"),
            ("SCARD set", ":2999"),
            ("PFADD estimate e1500", ":0"),
            ("XGROUP CREATE events others 0", "+OK"),
            ("XGROUP CREATECONSUMER events workers w2", ":1"),
            ("XCLAIM events workers w2 0 1-1 JUSTID", "[\"1-1\"]"),
        ];
        for (line, expected) in changes {
            line_is(kv, line, expected)?;
        }
        let counts = "return {redis.call('xinfo', 'stream', 'events')[16], \
                      redis.call('xinfo', 'groups', 'events')[2][4]}";
        is(kv, &["EVAL", counts, "0"], "[:2 :2]")?;
        line_is(kv, "DEL text bitmap list ranking hash set", ":6")
    }
}

/// A client at each node. They write in turns, also with a script and a function that the old kv has loaded.
struct Writers {
    clients: Vec<Resp>,
    sha1: String,
    /// What each round has written.
    written: Vec<String>,
}

impl Writers {
    /// The string that they append to begins with so many zeros, so that it is a large one.
    const ZEROS: usize = 200_000;

    fn begin(cluster: &Cluster) -> Result<Self> {
        let clients = (1..=3).map(|node| Resp::to(cluster, node));
        let mut clients = clients.collect::<Result<Vec<_>>>()?;
        let kv = &mut clients[0];
        let script = "return redis.call('rpush', KEYS[1], ARGV[1])";
        let sha1 = kv.ask(&["SCRIPT", "LOAD", script])?.replace('"', "");
        let library = "#!lua name=rounds\n\
            redis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)";
        is(kv, &["FUNCTION", "LOAD", library], "\"rounds\"")?;
        is(kv, &["SET", "appended", &"0".repeat(Self::ZEROS)], "+OK")?;
        Ok(Self {
            clients,
            sha1,
            written: Vec::new(),
        })
    }

    fn write(&mut self) -> Result<()> {
        let round = self.written.len() + 1;
        let (kv, word) = (&mut self.clients[round % 3], format!("{round:06}"));
        let (count, length) = (format!(":{round}"), format!(":{}", Self::ZEROS + 6 * round));
        is(kv, &["EVALSHA", &self.sha1, "1", "pushed", &word], &count)?;
        is(kv, &["FCALL", "count", "1", "counted"], &count)?;
        is(kv, &["kv.APPEND", "appended", &word], &length)?;
        is(kv, &["ZADD", "ranked", &word, &word], ":1")?;
        self.written.push(word);
        Ok(())
    }

    /// Writes before, during and after some work. No write may be refused.
    fn write_around(&mut self, work: impl FnOnce() -> Result<()> + Send) -> Result<()> {
        self.write()?;
        std::thread::scope(|scope| {
            let work = scope.spawn(work);
            while !work.is_finished() {
                self.write()?;
                // The nodes need the processors to compile the plugin.
                std::thread::sleep(Duration::from_millis(50));
            }
            work.join().unwrap()
        })?;
        (0..self.clients.len()).try_for_each(|_| self.write())
    }

    fn check(&self, kv: &mut Resp) -> Result<()> {
        line_is(kv, "LRANGE pushed 0 -1", &array(&self.written))?;
        line_is(kv, "ZRANGE ranked 0 -1", &array(&self.written))?;
        let appended = "0".repeat(Self::ZEROS) + &self.written.concat();
        line_is(kv, "GET appended", &format!("\"{appended}\""))
    }
}

#[test]
fn data_of_831100d_is_whole_before_and_after_an_upgrade_of_kv() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "831100d")?;
        check_backup(cluster)?;
        start(cluster, 28_010)?;
        let mut kv = Resp::to(cluster, 1)?;
        check_values_of_831100d(cluster, &mut kv)?;
        let long = LongElements::write(&mut kv)?;
        let large = LargeValues::write(&mut kv)?;
        large.check(&mut kv)?;
        let mut writers = Writers::begin(cluster)?;
        writers.write_around(|| upgrade_kv(cluster))?;
        writers.check(&mut kv)?;
        check_values_of_831100d(cluster, &mut kv)?;
        long.check(&mut kv)?;
        large.check(&mut kv)?;
        large.change(&mut kv)?;
        // The old kv would take labels for parts of members.
        let rollback = cluster.hostctl().run(["plugin", "rollback", "kv"])?;
        ensure!(rollback.stderr.contains("state_version"), "{rollback:?}");
        cluster.compare_digests()?;
        Ok(())
    });
}

/// Calls on the data of a8cfe39, with their replies on the nodes' directories and on the backup. `shop` is the box office;
/// `vgo` and `vts` are the templates in Go and TypeScript.
const VALUES_OF_A8CFE39: &[(&str, [&str; 2])] = &[
    ("bank.balance ada", ["88", "95"]),
    ("vgo.top", ["home 13 über 7", "über 7 home 3"]),
    ("vts.top", ["home 13 über 7", "über 7 home 3"]),
    ("vgo.visit home", ["14", "4"]),
    ("vts.visit home", ["14", "4"]),
    ("kv.strlen wide", ["300003"; 2]),
    ("kv.hstrlen long f", ["9000"; 2]),
    ("kv.zcard jobs", ["1"; 2]),
    ("kv.llen list", ["1999", "2000"]),
];

fn wait_for_newest_version(cluster: &Cluster) -> Result<()> {
    let hostctl = cluster.hostctl();
    wait_for("the cluster version rises", WAIT_TIMEOUT, || {
        let status = hostctl.json(&["status"]);
        status.is_ok_and(|rows| rows[0]["engine"]["rules"] == Engine::identity().rules)
    })?;
    Ok(())
}

fn check_values_of_a8cfe39(cluster: &Cluster, is_backup: bool) -> Result<()> {
    let hostctl = cluster.hostctl().timeout("2m");
    wait_for_newest_version(cluster)?;
    for (call, expected) in VALUES_OF_A8CFE39 {
        let reply = hostctl.call(&call.split(' ').collect::<Vec<_>>())?;
        let expected = expected[usize::from(is_backup)].split(' ');
        ensure!(
            reply.split_whitespace().eq(expected),
            "{call} answers {reply:?}"
        );
    }
    // A worker has the first job until 2036. Then a timer gives it back.
    let jobs = &["one", "two"][usize::from(fake_clocks(cluster).is_none())..];
    for (job, receipt) in jobs.iter().zip(2..) {
        let reply = hostctl.call(&["queue.take", "mails", "1h"])?;
        ensure!(
            reply == format!("receipt: {receipt}\njob: {job}"),
            "{reply}"
        );
    }
    let orders = hostctl.ok(["data", "shop", "orders"])?;
    ensure!(orders.matches("paying").count() == 2, "{orders}");
    let hold = hostctl.run(["call", "shop.hold", "eve", "14"])?;
    ensure!(hold.stderr.contains("taken"), "{hold:?}");
    // The outbox is paused. A request that got another idempotency key would be charged again.
    let requests = hostctl.json(&["outbox", "list"])?.to_string();
    ensure!(requests.contains("25-0-1-508a92a9f6c7aa21"), "{requests}");
    Ok(())
}

#[test]
fn data_and_backup_of_a8cfe39_are_whole() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "a8cfe39")?;
        check_values_of_a8cfe39(&restore(cluster)?, true)?;
        start(cluster, 28_020)?;
        check_values_of_a8cfe39(cluster, false)?;
        cluster.compare_digests()?;
        cluster.node(1)?.kill()?;
        cluster.restart(1)?;
        line_is(&mut Resp::to(cluster, 1)?, "STRLEN wide", ":300003")?;
        cluster.wait_voters(3)?;
        cluster.compare_digests()?;
        Ok(())
    });
}

#[test]
fn a_snapshot_of_a_stopped_node_of_a8cfe39_leaves_its_state_in_format_1() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "a8cfe39")?;
        let directory = cluster.data().join("node-1");
        let state = std::fs::read(directory.join("state.redb"))?;
        let engine = std::sync::Arc::new(Engine::new(hostd_machine::FEATURES)?.with_user_cache());
        let last = hostd_backup::Survivor::examine(&directory, 1, engine)?.last;
        let backup = cluster.directory().join("backup.hostd");
        std::fs::remove_file(&backup)?;
        let mut command = Command::new(&cluster.artifacts.hostd);
        command.args(["recover-entry", "--node-id=1", &format!("--before={last}")]);
        command.arg("--data").arg(cluster.data());
        let output = command.arg("--snapshot").arg(&backup).output()?;
        ensure!(output.status.success(), "{output:?}");
        ensure!(std::fs::read(directory.join("state.redb"))? == state);
        ensure!(std::fs::read(&backup)?.starts_with(b"HOSTDSNP\x02\0\0\0"));
        let restored = restore(cluster)?;
        line_is(&mut Resp::to(&restored, 1)?, "STRLEN wide", ":300003")
    });
}

/// Starts a node from the unpacked continuous backup, at the moment that these options name.
fn restore_archive(cluster: &Cluster, moment: &[&str]) -> Result<Cluster> {
    let mut restored = Cluster::empty(&[])?;
    let [archive, key] = ["archive", "backup-key.txt"]
        .map(|name| cluster.directory().join(name).display().to_string());
    let data = restored.data().display().to_string();
    let mut words = vec!["backup", "restore", &archive, "--data", &data];
    if Path::new(&key).exists() {
        words.extend(["--backup-identity", &key]);
    }
    cluster.hostctl().ok(words.iter().chain(moment))?;
    let launch = restored.launch(1)?;
    restored.start(launch)?;
    Ok(restored)
}

/// `tracker` is the example, and `vgo` the template in Go.
fn check_values_of_2ad8567(cluster: &Cluster) -> Result<()> {
    wait_for_newest_version(cluster)?;
    let hostctl = cluster.hostctl().timeout("2m");
    for (call, expected) in [
        ("bank.balance ada", "87"),
        ("bank.balance a8000", "3"),
        ("vgo.top", "home\n14\nüber\n7"),
        ("create-issue web Next", "4"),
    ] {
        let reply = hostctl.call(&call.split(' ').collect::<Vec<_>>())?;
        ensure!(reply == expected, "{call} answers {reply:?}");
    }
    let deleted = hostctl.run(["call", "bank.balance", "a7"])?;
    ensure!(deleted.stderr.contains("not_found"), "{deleted:?}");
    let sums = hostctl.ok(["sql", "SELECT count(*), sum(balance) FROM bank.accounts"])?;
    ensure!(
        sums.split_whitespace().skip(2).eq(["8001", "18099"]),
        "{sums}"
    );
    let found = hostctl.call(&["list-issues", "web", "true", "SEARCH", "zür"])?;
    ensure!(found.contains("Login fails in Zürich"), "{found}");
    let timers = hostctl.ok(["timer", "list", "--pending", "--schedules"])?;
    let parts = ["digest", "in Europe/Berlin", "T09:00:00+"];
    ensure!(parts.iter().all(|it| timers.contains(it)), "{timers}");
    Ok(())
}

#[test]
fn data_backup_and_archive_of_2ad8567_are_whole() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "2ad8567")?;
        let ada = |it: Cluster| it.hostctl().timeout("2m").call(&["bank.balance", "ada"]);
        assert_eq!(ada(restore(cluster)?)?, "95");
        assert_eq!(ada(restore_archive(cluster, &["--before", "66-0"])?)?, "88");
        check_values_of_2ad8567(&restore_archive(cluster, &[])?)?;
        start(cluster, 28_030)?;
        check_values_of_2ad8567(cluster)?;
        cluster.compare_digests()?;
        Ok(())
    });
}

/// `sales` has decimals, a reference, totals and a setting. `votes` is the template in TypeScript. The log after the last
/// checkpoint has a cascade, a call that grows its memory, and one that exhausts its fuel.
fn check_values_of_5e85c3a(cluster: &Cluster, is_backup: bool) -> Result<()> {
    wait_for_newest_version(cluster)?;
    let hostctl = cluster.hostctl().timeout("2m");
    let sums = "SELECT count(*), sum(total) FROM sales.orders";
    for (words, expected) in [
        (&["call", "revenue", "1"][..], ["19990.01", "19990.00"]),
        (&["sql", sums], ["2001 39980.01", "3000 59970.00"]),
        (&["call", "fee"], ["300", "300"]),
        (&["call", "grow", "0"], ["8000000", "0"]),
        (&["call", "top"], ["home 14 über 7", "über 7"]),
    ] {
        let reply = hostctl.ok(words)?;
        let headings = if words[0] == "sql" { 2 } else { 0 };
        let values = reply.split_whitespace().skip(headings);
        let expected = expected[usize::from(is_backup)].split(' ');
        ensure!(values.eq(expected), "{words:?} answers {reply:?}");
    }
    let orphan = hostctl.run(["call", "order", "9", "1", "1"])?;
    ensure!(orphan.stderr.contains("missing_reference"), "{orphan:?}");
    Ok(())
}

#[test]
fn data_backup_and_archive_of_5e85c3a_are_whole() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "5e85c3a")?;
        check_values_of_5e85c3a(&restore(cluster)?, true)?;
        check_values_of_5e85c3a(&restore_archive(cluster, &[])?, false)?;
        start(cluster, 28_040)?;
        check_values_of_5e85c3a(cluster, false)?;
        cluster.compare_digests()?;
        Ok(())
    });
}

/// `blog` is the template `web`. The last post and the account of Cy are only in the log after the snapshot.
fn check_values_of_4903b62(cluster: &Cluster, is_backup: bool) -> Result<()> {
    wait_for_newest_version(cluster)?;
    let hostctl = cluster.hostctl().timeout("2m");
    let posts = hostctl.json(&["sql", "SELECT text FROM blog.posts ORDER BY id DESC"])?;
    let posts = posts["rows"].as_array().context("no rows")?.iter();
    let texts: Vec<_> = posts.map(|post| &post["text"]).collect();
    let expected = &["after the snapshot", "zwölf", "first"][usize::from(is_backup)..];
    assert_eq!(texts, expected);
    let status_of_cy = if is_backup { 403 } else { 204 };
    for (email, password, status) in [
        ("ADA@example.com", "a long walk by the sea", 204),
        ("ADA@example.com", "another password", 403),
        (
            "cy@example.com",
            "only in the log, not before",
            status_of_cy,
        ),
    ] {
        let body = serde_json::json!({"email": email, "password": password}).to_string();
        let headers = [("Content-Type", "application/json")];
        let address = cluster.address(1)?;
        let answer = ask(
            &address,
            "POST",
            "/app/blog/log-in",
            &headers,
            body.as_bytes(),
        )?;
        ensure!(answer.status == status, "{body}: {}", answer.text());
    }
    Ok(())
}

/// `token` is Ada's login, and `ended-token` one that she has ended.
fn check_logins_of_4903b62(cluster: &Cluster) -> Result<()> {
    let me = |file: &str| {
        let token = std::fs::read_to_string(cluster.directory().join(file))?;
        let bearer = format!("Bearer {}", token.trim());
        let headers = [("Authorization", bearer.as_str())];
        ask(
            &cluster.address(1)?,
            "GET",
            "/v1/call/blog/me",
            &headers,
            b"",
        )
    };
    assert_eq!(me("ended-token")?.status, 401);
    if fake_clocks(cluster).is_some() {
        let answer = me("token")?.text();
        ensure!(answer.contains("Ada"), "{answer}");
    }
    Ok(())
}

#[test]
fn data_backup_and_archive_of_4903b62_are_whole() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "4903b62")?;
        check_values_of_4903b62(&restore(cluster)?, true)?;
        check_values_of_4903b62(&restore_archive(cluster, &[])?, false)?;
        // In January 2027, because the login expires a year later.
        start_on(cluster, 28_050, 1_801_000_000_000)?;
        check_values_of_4903b62(cluster, false)?;
        check_logins_of_4903b62(cluster)?;
        let page = get("127.0.0.1:28061", "/")?.text();
        ensure!(page.contains("<title>blog</title>"), "{page}");
        cluster.compare_digests()?;
        Ok(())
    });
}

/// `ledger` is a strict plugin in TypeScript with a declared query. Its second deploy ran a step that multiplies the balances
/// by 100.
fn check_values_of_2604518e(cluster: &Cluster, is_backup: bool) -> Result<()> {
    wait_for_newest_version(cluster)?;
    let hostctl = cluster.hostctl().timeout("2m");
    for (call, expected) in [
        ("worth ada", ["1500", "1200"]),
        ("ticket", ["4", "2"]),
        ("log.read orders 0", ["one\ntwo\nthree", "one\ntwo"]),
        ("secrets.fetch /app/db", ["password 2", "password 1"]),
    ] {
        let reply = hostctl.call(&call.split(' ').collect::<Vec<_>>())?;
        let expected = expected[usize::from(is_backup)];
        ensure!(reply == expected, "{call} answers {reply:?}");
    }
    Ok(())
}

#[test]
fn data_backup_and_archive_of_2604518e_are_whole() {
    story_with(&[], 0, |cluster| {
        unpack(cluster, "2604518e")?;
        check_values_of_2604518e(&restore(cluster)?, true)?;
        check_values_of_2604518e(&restore_archive(cluster, &[])?, false)?;
        // On the day of its last write, because idempotency keys expire.
        start_on(cluster, 28_070, 1_799_461_000_000)?;
        check_values_of_2604518e(cluster, false)?;
        let hostctl = cluster.hostctl().timeout("2m");
        if fake_clocks(cluster).is_some() {
            assert_eq!(hostctl.call(&["--key", "once-1", "ticket"])?, "2");
        }
        hostctl.ok(["rollback", "--yes"])?;
        wait_for("the step is taken back", WAIT_TIMEOUT, || {
            hostctl.call(&["worth", "ada"]).is_ok_and(|it| it == "15")
        })?;
        cluster.compare_digests()?;
        Ok(())
    });
}
