//! SELECT: each database has its own keys, for every feature of the Redis protocol.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, story};

/// Sends lines, and compares their answers.
fn expect(client: &mut Resp, pairs: &[(&str, &str)]) -> Result<()> {
    for (line, expected) in pairs {
        client.send(format!("{line}\r\n"))?;
        let answer = client.answer()?;
        ensure!(
            answer.starts_with(expected),
            "{line}: {answer}, not {expected}"
        );
    }
    Ok(())
}

fn selecting(cluster: &Cluster, id: u64, database: &str) -> Result<Resp> {
    let mut client = Resp::to(cluster, id)?;
    ensure!(client.ask(&["SELECT", database])? == "+OK");
    Ok(client)
}

fn next_is(client: &mut Resp, expected: &str) -> Result<()> {
    let answer = client.answer()?;
    ensure!(answer == expected, "{answer} came instead of {expected}");
    Ok(())
}

#[test]
fn each_database_has_its_own_keys_on_every_node_and_after_a_restart() {
    story(3, |cluster| {
        // In one pipeline.
        let mut client = Resp::to(cluster, 2)?;
        client.send(
            "SET k zero\r\nSELECT 1\r\nGET k\r\nSET k one\r\nSELECT 2\r\nSET k two\r\nFLUSHDB\r\n",
        )?;
        let answers = client.answers(7)?.join(" ");
        ensure!(answers == "+OK +OK nil +OK +OK +OK +OK", "{answers}");
        // INFO shows the node's own state. A read makes this follower catch up.
        expect(&mut client, &[("DBSIZE", ":0")])?;
        let info = client.ask(&["INFO", "keyspace"])?;
        ensure!(
            info.contains("db0:keys=1,expires=0,avg_ttl=0\\r\\ndb1:keys=1,")
                && !info.contains("db2"),
            "{info}"
        );
        ensure!(client.ask(&["CLIENT", "INFO"])?.contains(" db=2 "));
        expect(
            &mut client,
            &[
                ("CONFIG GET databases", "[\"databases\" \"16\"]"),
                (
                    "TICKET",
                    "-ERR invalid: plugin 'ticket' has only database 0",
                ),
                ("ticket@0.TICKET", ":1"),
                ("kv.GET k", "nil"),
                // SELECT in a transaction holds only if the transaction runs.
                ("MULTI", "+OK"),
                ("SELECT 0", "+QUEUED"),
                ("DISCARD", "+OK"),
                ("MULTI", "+OK"),
                ("GET k", "+QUEUED"),
                ("SELECT 1", "+QUEUED"),
                ("GET k", "+QUEUED"),
                ("EXEC", "[nil +OK \"one\"]"),
                ("GET k", "\"one\""),
                ("SWAPDB 0 1", "+OK"),
                ("RESET", "+RESET"),
                ("GET k", "\"one\""),
            ],
        )?;
        cluster.compare_digests()?;
        cluster.node(1)?.kill()?;
        cluster.restart(1)?;
        cluster.wait_voters(3)?;
        for id in cluster.ids() {
            expect(&mut selecting(cluster, id, "1")?, &[("GET k", "\"zero\"")])?;
        }
        ensure!(cluster.hostctl().call(&["kv@1.get", "k"])? == "zero");
        Ok(())
    });
}

#[test]
fn watch_waiting_and_events_follow_the_database_of_their_key() {
    story(1, |cluster| {
        let [mut zero, mut one, mut watcher, mut waiter] =
            ["0", "1", "1", "1"].map(|database| selecting(cluster, 1, database).unwrap());
        for (writer, expected) in [(&mut zero, "[+PONG]"), (&mut one, "nil")] {
            expect(
                &mut watcher,
                &[("SELECT 1", "+OK"), ("WATCH k", "+OK"), ("SELECT 0", "+OK")],
            )?;
            expect(writer, &[("SET k v", "+OK")])?;
            expect(
                &mut watcher,
                &[("MULTI", "+OK"), ("PING", "+QUEUED"), ("EXEC", expected)],
            )?;
        }

        let mut subscriber = Resp::to(cluster, 1)?;
        subscriber.send("SUBSCRIBE __keyspace@1__:jobs news\r\n")?;
        subscriber.answers(2)?;
        let event = |name| format!("[\"message\" \"__keyspace@1__:jobs\" \"{name}\"]");
        waiter.send("BLPOP jobs 0\r\n")?;
        wait_for("the client waits", WAIT_TIMEOUT, || {
            let info = zero.ask(&["INFO", "clients"]);
            info.is_ok_and(|info| info.contains("blocked_clients:1"))
        })?;
        expect(
            &mut zero,
            &[
                ("RPUSH jobs a", ":1"),
                ("LLEN jobs", ":1"),
                ("SWAPDB 0 1", "+OK"),
            ],
        )?;
        next_is(&mut waiter, "[\"jobs\" \"a\"]")?;
        // The subscription outlasts the exchange, and channels belong to no database.
        next_is(&mut subscriber, &event("del"))?;
        expect(&mut one, &[("PUBLISH news hello", ":1")])?;
        next_is(&mut subscriber, "[\"message\" \"news\" \"hello\"]")?;
        expect(
            &mut one,
            &[("CONFIG SET notify-keyspace-events KEA", "+OK")],
        )?;
        expect(&mut zero, &[("RPUSH jobs b", ":1"), ("MOVE jobs 1", ":1")])?;
        expect(&mut one, &[("LPUSH jobs c", ":2")])?;
        next_is(&mut subscriber, &event("move_to"))?;
        next_is(&mut subscriber, &event("lpush"))?;

        // A cache learns of a write in its database, and that databases were exchanged.
        let (mut told, id) = subscriber_of_invalidations(cluster)?;
        expect(
            &mut one,
            &[(&format!("CLIENT TRACKING ON REDIRECT {id}"), "+OK")],
        )?;
        for (line, keys) in [("SET k new", "[\"k\"]"), ("SWAPDB 1 2", "nil")] {
            one.ask(&["GET", "k"])?;
            expect(&mut waiter, &[(line, "+OK")])?;
            next_is(
                &mut told,
                &format!("[\"message\" \"__redis__:invalidate\" {keys}]"),
            )?;
        }
        Ok(())
    });
}

#[test]
fn answers_too_large_for_one_call_are_put_together_from_one_state() {
    story(1, |cluster| {
        let limit = ["plugin", "limits", "-p", "kv", "reply_bytes_max=2KiB"];
        cluster.hostctl().timeout("1m").ok(limit)?;
        let mut client = selecting(cluster, 1, "4")?;
        let fill = "for n = 1000, 1999 do \
                    redis.call('set', 'a' .. n, 1) redis.call('sadd', 'set', n) redis.call('hset', 'hash', n, 'v' .. n) end";
        ensure!(client.ask(&["EVAL", fill, "0"])? == "nil");
        let numbers = |prefix| (1000..2000).map(move |number| format!("\"{prefix}{number}\""));
        for (line, mut expected) in [
            ("KEYS a*", numbers("a").collect::<Vec<_>>()),
            ("SMEMBERS set", numbers("").collect()),
            ("HKEYS hash", numbers("").collect()),
            ("HVALS hash", numbers("v").collect()),
            ("HGETALL hash", numbers("").chain(numbers("v")).collect()),
        ] {
            client.send(format!("{line}\r\nGET a1000\r\n"))?;
            let answer = client.answer()?;
            let mut items: Vec<_> = answer.trim_matches(['[', ']']).split(' ').collect();
            items.sort_unstable();
            expected.sort_unstable();
            ensure!(items == expected, "{line}: {answer:.200}");
            next_is(&mut client, "\"1\"")?;
        }
        let over_quic = cluster.hostctl().call(&["kv@4.smembers", "set"])?;
        ensure!(over_quic.lines().count() == 1000, "{over_quic:.200}");
        let address = cluster.address(1)?;
        let over_http =
            crate::support::http::get(&address, "/v1/call/kv@4/hgetall?arg=hash&read=stale")?
                .json()?;
        ensure!(
            over_http
                .as_object()
                .is_some_and(|hash| hash.len() == 1000 && hash["1999"] == "v1999"),
            "{over_http:.200}"
        );
        // An iteration on changing states would miss the keys that get new names meanwhile.
        let mut writer = selecting(cluster, 1, "4")?;
        std::thread::scope(|scope| {
            let renames = scope.spawn(move || {
                (1000..1300).try_for_each(|number| {
                    expect(
                        &mut writer,
                        &[(&format!("RENAME a{number} ab{number}"), "+OK")],
                    )
                })
            });
            while !renames.is_finished() {
                let count = client.ask(&["KEYS", "a*"])?.split(' ').count();
                ensure!(count == 1_000, "{count} keys");
            }
            renames.join().unwrap()
        })
    });
}

/// A connection that gets the messages for another one's cache, and its ID.
fn subscriber_of_invalidations(cluster: &Cluster) -> Result<(Resp, String)> {
    let mut client = Resp::to(cluster, 1)?;
    let id = client.ask(&["CLIENT", "ID"])?[1..].to_owned();
    client.ask(&["SUBSCRIBE", "__redis__:invalidate"])?;
    Ok((client, id))
}
