//! SUBSCRIBE and PUBLISH over the Redis protocol.

use std::thread;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use serde_json::Value;

use crate::support::{Resp, command, story};

/// The leader and two other nodes.
fn roles(cluster: &Cluster) -> Result<(u64, [u64; 2])> {
    let leader = cluster.wait_leader()?;
    let others: Vec<u64> = cluster
        .ids()
        .into_iter()
        .filter(|id| *id != leader)
        .collect();
    Ok((leader, others.try_into().ok().context("three nodes")?))
}

/// A client that has subscribed to a channel, or with `psubscribe` to a pattern.
fn subscribed(cluster: &Cluster, id: u64, how: &str, name: &str) -> Result<Resp> {
    let mut client = Resp::to(cluster, id)?;
    let answer = client.ask(&[how, name])?;
    ensure!(answer == format!("[\"{how}\" \"{name}\" :1]"), "{answer}");
    Ok(client)
}

fn next_is(client: &mut Resp, expected: &str) -> Result<()> {
    let told = client.answer()?;
    ensure!(told == expected, "{told} was told instead of {expected}");
    Ok(())
}

/// Checks that there are no further messages: the next line is the answer to a command.
fn is_quiet(client: &mut Resp) -> Result<()> {
    let answer = client.ask(&["PING"])?;
    ensure!(answer == "[\"pong\" \"\"]" || answer == "+PONG", "{answer}");
    Ok(())
}

#[test]
fn subscribers_get_every_write_once_and_in_order() {
    const WRITES: usize = 300;
    story(3, |cluster| {
        let (leader, [one, other]) = roles(cluster)?;
        let channel = |key: &str| format!("__keyspace@0__:{key}");
        let mut events = subscribed(cluster, one, "psubscribe", "__keyevent@0__:*")?;
        let mut keys = Resp::to(cluster, one)?;
        // There are separate subscriptions, and their messages still come in one order.
        keys.send(command(&[
            "SUBSCRIBE",
            &channel("a"),
            &channel("b"),
            &channel("c"),
        ]))?;
        for (count, key) in ["a", "b", "c"].iter().enumerate() {
            let confirmed = format!("[\"subscribe\" \"{}\" :{}]", channel(key), count + 1);
            next_is(&mut keys, &confirmed)?;
        }
        let mut writers = [
            Resp::to(cluster, leader)?,
            Resp::to(cluster, one)?,
            Resp::to(cluster, other)?,
        ];
        // Each write is acknowledged before the next one, which goes to another node.
        let key = |number: usize| ["a", "b", "c"][(number * 7 / 3) % 3];
        for number in 0..WRITES {
            let writer = &mut writers[number % 3];
            ensure!(writer.ask(&["SET", key(number), &number.to_string()])? == "+OK");
            ensure!(writer.ask(&["SET", "unheard", "x"])? == "+OK");
        }
        for number in 0..WRITES {
            let key = key(number);
            next_is(
                &mut keys,
                &format!("[\"message\" \"{}\" \"set\"]", channel(key)),
            )?;
            for key in [key, "unheard"] {
                let told =
                    format!("[\"pmessage\" \"__keyevent@0__:*\" \"__keyevent@0__:set\" \"{key}\"]");
                next_is(&mut events, &told)?;
            }
        }
        // Pipelines too, and other events.
        let mut batch = Vec::new();
        for number in 0..WRITES {
            batch.extend(command(&["SET", key(number), "x"]));
        }
        batch.extend(command(&["DEL", "a", "b"]));
        batch.extend(command(&["SET", "c", "x", "PX", "1"]));
        writers[2].send(&batch)?;
        writers[2].answers(WRITES + 2)?;
        for number in 0..WRITES {
            let told = format!("[\"message\" \"{}\" \"set\"]", channel(key(number)));
            next_is(&mut keys, &told)?;
        }
        for (key, event) in [("a", "del"), ("b", "del"), ("c", "set"), ("c", "expired")] {
            let told = format!("[\"message\" \"{}\" \"{event}\"]", channel(key));
            next_is(&mut keys, &told)?;
        }
        is_quiet(&mut keys)
    });
}

#[test]
fn key_events_that_are_selected_at_one_node_are_sent_at_all() {
    story(3, |cluster| {
        let (leader, [one, other]) = roles(cluster)?;
        let channel = "__keyspace@0__:jobs";
        let mut subscriber = subscribed(cluster, one, "subscribe", channel)?;
        let mut writer = Resp::to(cluster, leader)?;
        let mut operator = Resp::to(cluster, other)?;
        let setting = "notify-keyspace-events";
        let rounds: [(&str, &[&str]); 5] = [
            ("", &["set", "del"]),
            ("AK", &["rpush", "lpop", "del"]),
            ("AE", &[]),
            ("gK", &["del"]),
            ("", &["set", "del"]),
        ];
        for (letters, events) in rounds {
            ensure!(operator.ask(&["CONFIG", "SET", setting, letters])? == "+OK");
            let shown = writer.ask(&["CONFIG", "GET", setting])?;
            let letters = if letters.is_empty() { "g$xKE" } else { letters };
            ensure!(shown == format!("[\"{setting}\" \"{letters}\"]"), "{shown}");
            ensure!(writer.ask(&["RPUSH", "jobs", "one"])? == ":1");
            ensure!(writer.ask(&["LPOP", "jobs"])? == "\"one\"");
            for event in events {
                let told = format!("[\"message\" \"{channel}\" \"{event}\"]");
                next_is(&mut subscriber, &told)?;
            }
        }
        let refused = operator.ask(&["CONFIG", "SET", setting, "KEw"])?;
        ensure!(
            refused.contains("- Invalid event class character"),
            "{refused}"
        );
        is_quiet(&mut subscriber)
    });
}

#[test]
fn a_message_published_at_one_node_arrives_at_all() {
    story(3, |cluster| {
        let (leader, [one, other]) = roles(cluster)?;
        let mut here = subscribed(cluster, one, "subscribe", "news")?;
        let mut there = subscribed(cluster, other, "subscribe", "news")?;
        let mut patterns = subscribed(cluster, one, "psubscribe", "n[a-e]w*")?;
        let mut both = subscribed(cluster, one, "subscribe", "news")?;
        ensure!(both.ask(&["PSUBSCRIBE", "n*"])? == "[\"psubscribe\" \"n*\" :2]");
        // PUBLISH counts each subscription on the asked node.
        for (id, count) in [(leader, 0), (one, 4), (other, 1)] {
            let mut publisher = Resp::to(cluster, id)?;
            let answer = publisher.ask(&["PUBLISH", "news", &format!("from {id}")])?;
            ensure!(answer == format!(":{count}"), "{answer} at node {id}");
            let message = format!("[\"message\" \"news\" \"from {id}\"]");
            for client in [&mut here, &mut there, &mut both] {
                next_is(client, &message)?;
            }
            let told =
                |pattern: &str| format!("[\"pmessage\" \"{pattern}\" \"news\" \"from {id}\"]");
            next_is(&mut both, &told("n*"))?;
            next_is(&mut patterns, &told("n[a-e]w*"))?;
        }
        let mut publisher = Resp::to(cluster, one)?;
        ensure!(
            publisher.ask(&["PUBLISH", "nobody", "hears"])? == ":1",
            "n*"
        );
        next_is(&mut both, "[\"pmessage\" \"n*\" \"nobody\" \"hears\"]")?;
        // In a pipeline with other commands. `kv.publish` answers as it does over other protocols.
        publisher.send(
            "PUBLISH news 1\r\nSET k v\r\nPUBLISH news 2\r\nGET k\r\nkv.publish news 3\r\n",
        )?;
        ensure!(publisher.answers(5)? == [":4", "+OK", ":4", "\"v\"", "+OK"]);
        for number in 1..=3 {
            next_is(&mut here, &format!("[\"message\" \"news\" \"{number}\"]"))?;
        }
        ensure!(cluster.hostctl().call(&["publish", "news", "over QUIC"])? == "OK");
        next_is(&mut here, "[\"message\" \"news\" \"over QUIC\"]")?;
        ensure!(
            publisher
                .ask(&["PUBLISH", "news"])?
                .starts_with("-ERR wrong number")
        );
        let binary = [&b"PUBLISH"[..], b"\xff", b"x"];
        publisher.send(command(&binary))?;
        next_is(&mut publisher, "-ERR the name of a channel must be UTF-8")?;
        drop(both);
        wait_for("closed connections are not counted", WAIT_TIMEOUT, || {
            let answer = publisher.ask(&["PUBLISH", "news", "x"]);
            answer.is_ok_and(|answer| answer == ":2")
        })?;
        Ok(())
    });
}

#[test]
fn subscribers_may_use_few_commands_in_resp2_and_all_in_resp3() {
    story(1, |cluster| {
        let mut publisher = Resp::to(cluster, 1)?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["UNSUBSCRIBE"])? == "[\"unsubscribe\" nil :0]");
        ensure!(client.ask(&["PUNSUBSCRIBE", "x*"])? == "[\"punsubscribe\" \"x*\" :0]");
        ensure!(client.ask(&["SUBSCRIBE"])?.starts_with("-ERR wrong number"));
        client.send("SUBSCRIBE a b\r\nSUBSCRIBE a\r\nPSUBSCRIBE c*\r\n")?;
        ensure!(
            client.answers(4)?
                == [
                    "[\"subscribe\" \"a\" :1]",
                    "[\"subscribe\" \"b\" :2]",
                    "[\"subscribe\" \"a\" :2]",
                    "[\"psubscribe\" \"c*\" :3]",
                ]
        );
        let refused = client.ask(&["GET", "k"])?;
        ensure!(
            refused
                == "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                    RESET are allowed in this context",
            "{refused}"
        );
        for other in [&["ECHO", "x"][..], &["HELLO", "3"], &["PUBLISH", "a", "x"]] {
            let refused = client.ask(other)?;
            ensure!(refused.contains("allowed in this context"), "{refused}");
        }
        ensure!(client.ask(&["PING"])? == "[\"pong\" \"\"]");
        ensure!(client.ask(&["PING", "hi"])? == "[\"pong\" \"hi\"]");
        client.send("UNSUBSCRIBE b\r\nUNSUBSCRIBE\r\nPUNSUBSCRIBE\r\n")?;
        ensure!(
            client.answers(3)?
                == [
                    "[\"unsubscribe\" \"b\" :2]",
                    "[\"unsubscribe\" \"a\" :1]",
                    "[\"punsubscribe\" \"c*\" :0]",
                ]
        );
        for channel in ["a", "b", "cc"] {
            ensure!(publisher.ask(&["PUBLISH", channel, "x"])? == ":0");
        }
        ensure!(client.ask(&["GET", "k"])? == "nil", "it is free again");
        ensure!(client.ask(&["SUBSCRIBE", "a"])? == "[\"subscribe\" \"a\" :1]");
        ensure!(client.ask(&["RESET"])? == "+RESET");
        ensure!(publisher.ask(&["PUBLISH", "a", "x"])? == ":0");
        is_quiet(&mut client)?;
        ensure!(client.ask(&["SUBSCRIBE", "a"])? == "[\"subscribe\" \"a\" :1]");
        ensure!(client.ask(&["QUIT"])? == "+OK");
        ensure!(client.is_ended()?);

        // In RESP3, messages have their own type, so answers can come between them.
        let mut client = Resp::to(cluster, 1)?;
        client.ask(&["HELLO", "3"])?;
        ensure!(client.ask(&["SUBSCRIBE", "a"])? == "[\"subscribe\" \"a\" :1]");
        for number in 0..100 {
            let number = number.to_string();
            ensure!(client.ask(&["SET", "k", &number])? == "+OK");
            ensure!(client.ask(&["GET", "k"])? == format!("\"{number}\""));
            ensure!(publisher.ask(&["PUBLISH", "a", &number])? == ":1");
            next_is(&mut client, &format!("[\"message\" \"a\" \"{number}\"]"))?;
        }
        // A client also gets its own messages, before or after the answer.
        client.send(command(&["PUBLISH", "a", "own"]))?;
        let mut both = client.answers(2)?;
        both.sort();
        ensure!(both == [":1", "[\"message\" \"a\" \"own\"]"], "{both:?}");
        let mut raw = Resp::to(cluster, 1)?;
        raw.ask(&["HELLO", "3"])?;
        raw.send("SUBSCRIBE a\r\n")?;
        ensure!(raw.line()? == ">3", "a confirmation is pushed");
        for _ in 0..5 {
            raw.line()?;
        }
        ensure!(publisher.ask(&["PUBLISH", "a", "x"])? == ":2");
        ensure!(raw.line()? == ">3", "a message is pushed");
        Ok(())
    });
}

#[test]
fn subscriptions_are_limited() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        let names: Vec<String> = (0..1_024).map(|number| format!("c{number}")).collect();
        let mut words = vec!["SUBSCRIBE".to_owned()];
        words.extend(names);
        client.send(command(&words))?;
        let confirmed = client.answers(1_024)?;
        ensure!(confirmed[1_023] == "[\"subscribe\" \"c1023\" :1024]");
        let refused = client.ask(&["SUBSCRIBE", "c1", "one more"])?;
        ensure!(
            refused
                == "-ERR too_large the limit of a connection is 1024 subscriptions, and these would be 1025",
            "{refused}"
        );
        ensure!(client.ask(&["SUBSCRIBE", "c1"])? == "[\"subscribe\" \"c1\" :1024]");
        let mut publisher = Resp::to(cluster, 1)?;
        for number in 0..200 {
            let channel = format!("c{}", number * 5);
            ensure!(publisher.ask(&["PUBLISH", &channel, "x"])? == ":1");
            next_is(&mut client, &format!("[\"message\" \"{channel}\" \"x\"]"))?;
        }
        Ok(())
    });
}

/// A subscriber that reads too slowly gets the reason before its connection is closed. One that never reads is
/// disconnected too. Neither uses much memory or delays others.
#[test]
fn slow_subscribers_are_disconnected_and_others_are_served() {
    // For a subscriber that does not read, this is more than half of the changes that are kept, and less than all.
    const MESSAGES: usize = 300;
    story(1, |cluster| {
        let mut late = subscribed(cluster, 1, "subscribe", "much")?;
        let mut deaf = subscribed(cluster, 1, "subscribe", "much")?;
        let mut reader = subscribed(cluster, 1, "subscribe", "much")?;
        let before = cluster.node(1)?.peak_memory_kib()?;
        let payload = "x".repeat(100_000);
        let mut publisher = Resp::to(cluster, 1)?;
        let told = thread::spawn(move || -> Result<usize> {
            let expected = format!("[\"message\" \"much\" \"{}\"]", "x".repeat(100_000));
            for number in 0..MESSAGES {
                ensure!(reader.answer()? == expected, "message {number}");
            }
            Ok(MESSAGES)
        });
        for _ in 0..MESSAGES {
            let answer = publisher.ask(&["PUBLISH", "much", &payload])?;
            ensure!(answer.starts_with(':'), "{answer}");
        }
        let told = told.join().ok().context("the reader panicked")??;
        ensure!(told == MESSAGES);
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        // Room for the changes that are kept and for the log's newest entries, but not for a queue for each subscriber.
        ensure!(grown < 150 << 10, "{grown} KiB more");
        let mut read = 0;
        let end = loop {
            let told = late.answer()?;
            if !told.starts_with('[') {
                break told;
            }
            read += 1;
        };
        ensure!(
            end.starts_with("-BUSY changes come faster than this watcher reads them"),
            "{end}"
        );
        ensure!(read > 0 && read < MESSAGES, "{read} messages came");
        ensure!(late.is_ended()?);
        wait_for(
            "a subscriber that never reads is disconnected",
            3 * WAIT_TIMEOUT,
            || {
                publisher
                    .ask(&["PUBLISH", "much", "x"])
                    .is_ok_and(|answer| answer == ":0")
            },
        )?;
        let log = cluster.node(1)?.log_since_start();
        for reason in [
            "disconnected because a subscription has ended",
            "it reads its answers too slowly",
        ] {
            ensure!(log.contains(reason), "not logged: {reason}");
        }
        while deaf.answer().is_ok() {}
        Ok(())
    });
}

#[test]
fn a_subscription_needs_a_rule() {
    story(3, |cluster| {
        let (_, [one, _]) = roles(cluster)?;
        let hostctl = cluster.hostctl();
        let secret = hostctl.ok(["user", "add", "alice"])?;
        let rule = ["alice", "read", "/app"];
        hostctl.ok(["policy", "allow", rule[0], rule[1], rule[2]])?;
        let mut client = Resp::to(cluster, one)?;
        wait_for("alice is known here", WAIT_TIMEOUT, || {
            client
                .ask(&["AUTH", "alice", secret.trim()])
                .is_ok_and(|answer| answer == "+OK")
        })?;
        for (how, name) in [
            ("SUBSCRIBE", "/other"),
            ("SUBSCRIBE", "__keyspace@0__:/apple"),
            ("SUBSCRIBE", "__keyevent@0__:set"),
            ("PSUBSCRIBE", "*"),
        ] {
            let refused = client.ask(&[how, name])?;
            ensure!(
                refused.starts_with("-NOPERM 'alice' may not watch"),
                "{refused}"
            );
        }
        // Either all subscriptions of a command are accepted, or none.
        ensure!(
            client
                .ask(&["SUBSCRIBE", "/app/news", "/other"])?
                .starts_with("-NOPERM")
        );
        ensure!(client.ask(&["UNSUBSCRIBE"])? == "[\"unsubscribe\" nil :0]");
        let channel = "__keyspace@0__:/app/k";
        let confirmed = client.ask(&["SUBSCRIBE", channel])?;
        ensure!(
            confirmed == format!("[\"subscribe\" \"{channel}\" :1]"),
            "{confirmed}"
        );
        ensure!(client.ask(&["PSUBSCRIBE", "/app/*"])?.ends_with(":2]"));
        hostctl.call(&["set", "/app/k", "v"])?;
        next_is(&mut client, &format!("[\"message\" \"{channel}\" \"set\"]"))?;
        // The rule for a key is enough for its named events.
        hostctl.call(&["setkeyevents", "KA"])?;
        hostctl.call(&["append", "/app/k", "v"])?;
        next_is(
            &mut client,
            &format!("[\"message\" \"{channel}\" \"append\"]"),
        )?;
        hostctl.call(&["publish", "/app/news", "x"])?;
        next_is(&mut client, "[\"pmessage\" \"/app/*\" \"/app/news\" \"x\"]")?;
        // This user may subscribe, but not publish.
        let mut speaker = Resp::to(cluster, one)?;
        ensure!(speaker.ask(&["AUTH", "alice", secret.trim()])? == "+OK");
        let refused = speaker.ask(&["CONFIG", "SET", "notify-keyspace-events", "E"])?;
        ensure!(refused.starts_with("-NOPERM"), "{refused}");
        ensure!(
            speaker
                .ask(&["PUBLISH", "/app/news", "x"])?
                .starts_with("-NOPERM")
        );
        hostctl.ok(["policy", "revoke", rule[0], rule[1], rule[2]])?;
        let end = client.answer()?;
        ensure!(end.starts_with("-NOPERM 'alice' may not watch"), "{end}");
        ensure!(client.is_ended()?, "its connection goes on");
        Ok(())
    });
}

#[test]
fn publish_needs_a_plugin_with_this_command() {
    story(1, |cluster| {
        cluster.hostctl().ok(["plugin", "remove", "kv"])?;
        let mut client = Resp::to(cluster, 1)?;
        let refused = client.ask(&["PUBLISH", "news", "x"])?;
        ensure!(
            refused
                == "-ERR unknown command 'PUBLISH': no plugin has it; install one that does, such as kv",
            "{refused}"
        );
        ensure!(client.ask(&["SUBSCRIBE", "news"])? == "[\"subscribe\" \"news\" :1]");
        Ok(())
    });
}

/// The next event of a watch, without messages about progress.
fn next_event(client: &mut Resp) -> Result<Value> {
    loop {
        let told = client.answer()?.replace("\\\"", "\"");
        let (_, event) = told.split_once("\"{").with_context(|| told.clone())?;
        let event = event.strip_suffix("\"]").with_context(|| told.clone())?;
        let event: Value = serde_json::from_str(&format!("{{{event}"))?;
        if event["event"] != "watching" && event["event"] != "progress" {
            return Ok(event);
        }
    }
}

#[test]
fn a_watch_continues_after_the_last_id_at_any_node() {
    const WRITES: usize = 100;
    let watch = |cluster: &Cluster, id, start: &str| {
        let address = format!("/v1/watch/kv?prefix=n/{start}");
        subscribed(cluster, id, "subscribe", &address)
    };
    let told = |client: &mut Resp, number: usize| -> Result<String> {
        let event = next_event(client)?;
        let changes = &event["data"]["changes"];
        let expected = [format!("n/{number}"), format!("m/{number}")];
        ensure!(changes[0]["key"] == expected[0], "{event}");
        ensure!(
            changes[0]["value"] == "v" && changes[1].is_null(),
            "{event}"
        );
        Ok(event["id"].as_str().context("no id")?.to_owned())
    };
    story(3, |cluster| {
        let (leader, [one, other]) = roles(cluster)?;
        let mut client = watch(cluster, leader, "")?;
        let hostctl = cluster.hostctl();
        let set = |number: usize| {
            let [key, unheard] = [format!("n/{number}"), format!("m/{number}")];
            hostctl.call(&["mset", &key, "v", &unheard, "v"])
        };
        let mut last = String::new();
        for number in 0..WRITES / 2 {
            set(number)?;
            last = told(&mut client, number)?;
        }
        cluster.node(leader)?.kill()?;
        for number in WRITES / 2..WRITES {
            set(number)?;
        }
        for (id, start, first) in [
            (one, format!("&after={last}"), WRITES / 2),
            (other, format!("&from={last}"), WRITES / 2 - 1),
            (other, "&from=1".to_owned(), 0),
        ] {
            let mut client = watch(cluster, id, &start)?;
            for number in first..WRITES {
                told(&mut client, number)?;
            }
            is_quiet(&mut client)?;
        }
        Ok(())
    });
}

#[test]
fn a_watch_begins_with_the_present_if_older_changes_are_gone() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--watch-history".into(), "64KiB".into()];
        cluster.start(launch)?;
        let mut writer = Resp::to(cluster, 1)?;
        for number in 0..40 {
            let key = format!("key/{}", number % 4);
            ensure!(writer.ask(&["SET", &key, &"x".repeat(10_000)])? == "+OK");
        }
        let mut client = Resp::to(cluster, 1)?;
        let refused = client.ask(&["SUBSCRIBE", "/v1/watch/kv?from=1"])?;
        ensure!(refused.starts_with("-ERR compacted first="), "{refused}");
        let address = "/v1/watch/kv?prefix=key/&present=true";
        ensure!(client.ask(&["SUBSCRIBE", address])?.ends_with(":1]"));
        let mut keys = Vec::new();
        loop {
            let event = next_event(&mut client)?;
            if event["event"] == "synced" {
                break;
            }
            let present = event["data"]["keys"].as_array().context("no keys")?;
            keys.extend(present.iter().map(|key| key["key"].clone()));
        }
        ensure!(keys == ["key/0", "key/1", "key/2", "key/3"], "{keys:?}");
        ensure!(writer.ask(&["DEL", "key/2"])? == ":1");
        let event = next_event(&mut client)?;
        let change = &event["data"]["changes"][0];
        ensure!(
            change["type"] == "delete" && change["key"] == "key/2",
            "{event}"
        );
        let wrong = "/v1/watch/kv?prefx=a";
        let refused = client.ask(&["SUBSCRIBE", wrong])?;
        ensure!(refused.contains("unknown parameter 'prefx'"), "{refused}");
        Ok(())
    });
}
