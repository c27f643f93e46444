//! Connections of the Redis protocol: who sees and closes them, and how their caches stay right.

use std::thread;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::support::{Resp, command, story};

const DROP_ALL: &str = "[\"invalidate\" nil]";

fn is(client: &mut Resp, line: &str, expected: &str) -> Result<()> {
    let answer = client.ask(&line.split(' ').collect::<Vec<_>>())?;
    ensure!(answer == expected, "{line}: {answer} instead of {expected}");
    Ok(())
}

fn next_is(client: &mut Resp, expected: &str) -> Result<()> {
    let told = client.answer()?;
    ensure!(told == expected, "{told} was told instead of {expected}");
    Ok(())
}

fn invalid(key: &str) -> String {
    format!("[\"invalidate\" [\"{key}\"]]")
}

fn id_of(client: &mut Resp) -> Result<String> {
    Ok(client.ask(&["CLIENT", "ID"])?[1..].to_owned())
}

/// Turns on RESP3, and tracking with these options.
fn track(mut client: Resp, options: &str) -> Result<Resp> {
    client.ask(&["HELLO", "3"])?;
    is(
        &mut client,
        format!("CLIENT TRACKING ON {options}").trim_end(),
        "+OK",
    )?;
    Ok(client)
}

/// Adds a user with a rule, and returns its secret.
fn user(cluster: &Cluster, name: &str, rule: &[&str]) -> Result<String> {
    let secret = cluster.hostctl().ok(["user", "add", name])?;
    cluster
        .hostctl()
        .ok([&["policy", "allow", name], rule].concat())?;
    Ok(secret.trim().to_owned())
}

fn logged_in(cluster: &Cluster, secret: &str) -> Result<Resp> {
    let mut client = Resp::to(cluster, 1)?;
    is(&mut client, &format!("AUTH {secret}"), "+OK")?;
    Ok(client)
}

#[test]
fn a_user_sees_and_closes_only_its_own_connections() {
    story(1, |cluster| {
        let ada = user(cluster, "ada", &["write", "/"])?;
        let eve = user(cluster, "eve", &["write", "/"])?;
        let root = user(cluster, "root", &["admin"])?;
        let [mut worker, mut ada, mut eve, mut root] = [
            logged_in(cluster, &ada)?,
            logged_in(cluster, &ada)?,
            logged_in(cluster, &eve)?,
            logged_in(cluster, &root)?,
        ];
        let id = id_of(&mut worker)?;
        is(&mut worker, "CLIENT SETNAME worker", "+OK")?;
        worker.send(command(&["BLPOP", "jobs", "0"]))?;
        wait_for("the worker is listed as waiting", WAIT_TIMEOUT, || {
            let line = ada.ask(&["CLIENT", "LIST", "ID", &id]).unwrap_or_default();
            let fields = [" name=worker ", " flags=b ", " cmd=blpop ", " user=ada "];
            fields.iter().all(|field| line.contains(field))
        })?;
        for (client, count) in [(&mut ada, 2), (&mut eve, 1), (&mut root, 4)] {
            let list = client.ask(&["CLIENT", "LIST"])?;
            ensure!(list.matches(" addr=").count() == count, "{list}");
        }
        is(&mut eve, &format!("CLIENT KILL ID {id}"), ":0")?;
        let redirected = eve.ask(&["CLIENT", "TRACKING", "ON", "REDIRECT", &id])?;
        ensure!(redirected.contains("does not exist"), "{redirected}");

        is(&mut ada, "CLIENT KILL USER ada", ":1")?;
        ensure!(worker.is_ended()?);
        is(&mut ada, "RPUSH jobs one", ":1")?;
        is(&mut ada, "LLEN jobs", ":1")?;
        is(&mut root, "CLIENT KILL USER eve", ":1")?;
        is(&mut ada, "CLIENT KILL TYPE normal SKIPME no", ":1")?;
        ensure!(eve.is_ended()? && ada.is_ended()?);
        is(&mut root, "PING", "+PONG")
    });
}

/// Changes are told in the order of the log. So if the next message is about a later change, there was none for an earlier one.
#[test]
fn a_cache_is_told_once_of_each_key_that_it_has_read() {
    story(1, |cluster| {
        let mut writer = Resp::to(cluster, 1)?;
        is(&mut writer, "HSET hash field 1", ":1")?;
        let mut cache = track(Resp::to(cluster, 1)?, "")?;
        is(&mut cache, "MGET a b", "[nil nil]")?;
        is(&mut cache, "HGET hash field", "\"1\"")?;
        is(&mut cache, "ZUNION 1 scores", "[]")?;
        for (write, answer, key) in [
            ("MSET unread 1 a 1", "+OK", "a"),
            ("MSET a 2 b 1", "+OK", "b"),
            ("HSET hash field 2", ":0", "hash"),
            ("ZADD scores 1 one", ":1", "scores"),
        ] {
            is(&mut writer, write, answer)?;
            next_is(&mut cache, &invalid(key))?;
        }

        is(&mut cache, "GET a", "\"2\"")?;
        is(&mut writer, "FLUSHALL", "+OK")?;
        let told = cache.answer()?;
        ensure!(told == invalid("a") || told == DROP_ALL, "{told}");

        let mut choosy = track(Resp::to(cluster, 1)?, "OPTIN")?;
        choosy
            .send("GET c\r\nCLIENT CACHING YES\r\nMULTI\r\nPTTL d\r\nGET e\r\nEXEC\r\nGET f\r\n")?;
        choosy.answers(7)?;
        is(&mut writer, "MSET c 1 f 1 e 1", "+OK")?;
        next_is(&mut choosy, &invalid("e"))?;

        let mut wary = track(Resp::to(cluster, 1)?, "OPTOUT")?;
        wary.send("CLIENT CACHING NO\r\nGET g\r\nGET h\r\n")?;
        wary.answers(3)?;
        is(&mut writer, "MSET g 1 h 1", "+OK")?;
        next_is(&mut wary, &invalid("h"))?;

        // RESP2 gets them on another connection.
        let (mut listener, mut old) = (Resp::to(cluster, 1)?, Resp::to(cluster, 1)?);
        let id = id_of(&mut listener)?;
        listener.ask(&["SUBSCRIBE", "__redis__:invalidate"])?;
        is(
            &mut old,
            &format!("CLIENT TRACKING ON REDIRECT {id} BCAST PREFIX user:"),
            "+OK",
        )?;
        is(&mut writer, "MSET other 1 user:1 1 user:2 2", "+OK")?;
        let message = "[\"message\" \"__redis__:invalidate\" [\"user:1\" \"user:2\"]]";
        next_is(&mut listener, message)?;
        is(&mut writer, "SET user:3 1 PX 1", "+OK")?;
        let message = "[\"message\" \"__redis__:invalidate\" [\"user:3\"]]";
        next_is(&mut listener, message)?;

        // Too many keys.
        for round in 0..2 {
            let keys = (0..50_001).map(|number| format!("{round}:{number}"));
            let words: Vec<String> = ["EXISTS".to_owned()].into_iter().chain(keys).collect();
            cache.send(command(&words))?;
            cache.answer()?;
        }
        next_is(&mut cache, DROP_ALL)?;
        drop((choosy, wary));
        wait_for("no key is tracked", WAIT_TIMEOUT, || {
            let info = writer.ask(&["INFO", "stats"]).unwrap_or_default();
            info.contains("tracking_total_keys:0")
        })?;
        Ok(())
    });
}

#[test]
fn a_cache_learns_nothing_of_keys_that_it_may_not_read() {
    story(1, |cluster| {
        let secret = user(cluster, "ada", &["read", "/app"])?;
        let mut cache = track(logged_in(cluster, &secret)?, "")?;
        ensure!(cache.ask(&["GET", "/secret"])?.starts_with("-NOPERM"));
        next_is(&mut cache, &invalid("/secret"))?;
        is(&mut cache, "GET /app/a", "nil")?;
        cluster
            .hostctl()
            .call(&["mset", "/secret", "1", "/app/a", "1"])?;
        next_is(&mut cache, &invalid("/app/a"))?;

        let mut all = logged_in(cluster, &secret)?;
        let refused = all.ask(&["CLIENT", "TRACKING", "ON", "BCAST"])?;
        ensure!(refused.starts_with("-NOPERM"), "{refused}");
        is(&mut all, "CLIENT GETREDIR", ":-1")?;
        let mut all = track(all, "BCAST PREFIX /app/")?;
        cluster
            .hostctl()
            .ok(["policy", "revoke", "ada", "read", "/app"])?;
        next_is(&mut all, DROP_ALL)?;
        ensure!(all.answer()?.starts_with("-NOPERM") && all.is_ended()?);
        Ok(())
    });
}

#[test]
fn a_cache_at_a_follower_ends_with_the_last_value_and_is_emptied_without_a_leader() {
    const LAST: &str = "\"last\"";
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let follower = leader % 3 + 1;
        let mut cache = track(Resp::to(cluster, follower)?, "")?;
        let mut writer = Resp::to(cluster, leader)?;
        let writing = thread::spawn(move || -> Result<()> {
            for _ in 0..100 {
                writer.ask(&["INCR", "n"])?;
            }
            while writer.ask(&["SET", "n", "last"])? != "+OK" {}
            Ok(())
        });
        // It reads again only when it is told to. If it missed an invalidation, it would wait forever.
        while cache.ask(&["GET", "n"])? != LAST {
            let told = cache.answer()?;
            ensure!(told == invalid("n") || told == DROP_ALL, "{told}");
        }
        writing.join().expect("the writer does not panic")?;

        cache.send(command(&["GET", "other"]))?;
        while cache.answer()? != "nil" {}
        for id in cluster.ids().into_iter().filter(|id| *id != follower) {
            cluster.node(id)?.kill()?;
        }
        while cache.answer()? != DROP_ALL {}
        Ok(())
    });
}
