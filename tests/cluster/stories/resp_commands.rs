//! Commands over the Redis protocol: order, errors and transactions.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::Cluster;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use crate::support::{Resp, command, story, story_with};

fn last_log(cluster: &Cluster) -> Result<u64> {
    let rows = cluster.status()?;
    rows.iter().map(|row| row.last_log).max().context("no row")
}

#[test]
fn write_read_unknown() {
    story(3, |cluster| {
        let mut client = Resp::to(cluster, cluster.follower()?)?;
        ensure!(client.ask(&["set", "k", "v"])? == "+OK");
        let before = last_log(cluster)?;
        for _ in 0..100 {
            ensure!(client.ask(&["GET", "k"])? == "\"v\"");
        }
        let after = last_log(cluster)?;
        // There may be a checkpoint in between, but no other entry.
        ensure!(after <= before + 1, "reads were logged: {before}, {after}");
        ensure!(client.ask(&["NOPE", "a"])? == "-ERR unknown command 'NOPE'");
        ensure!(client.ask(&["TiCKeT"])? == ":1");
        ensure!(client.ask(&["kv.get", "k"])? == "\"v\"");
        let answer = client.ask(&["get"])?;
        ensure!(
            answer.starts_with("-ERR wrong number of arguments"),
            "{answer}"
        );
        Ok(())
    });
}

/// A read sees the writes before it in the same packet, and none after it. The writes share a log entry.
#[test]
fn pipelining_read_your_writes() {
    const ROUNDS: u64 = 10;
    story(3, |cluster| {
        for id in cluster.ids() {
            let mut client = Resp::to(cluster, id)?;
            // A follower opens a session for its first write.
            ensure!(client.ask(&["SET", "k", "0"])? == "+OK");
            let before = last_log(cluster)?;
            for _ in 0..ROUNDS {
                client.send("SET k 1\r\nGET k\r\nSET k 2\r\nGET k\r\n")?;
                ensure!(client.answers(4)? == ["+OK", "\"1\"", "+OK", "\"2\""]);
            }
            let after = last_log(cluster)?;
            // There may be a checkpoint in between, but no other entry.
            ensure!(
                (before + ROUNDS..=before + ROUNDS + 1).contains(&after),
                "node {id}: {before}, {after}"
            );
        }
        Ok(())
    });
}

/// The expected values of one connection's keys.
#[derive(Default)]
struct Model(BTreeMap<u64, String>);

impl Model {
    /// A random command, and the expected answer.
    fn step(&mut self, random: &mut impl FnMut(u64) -> u64, id: u64) -> (Vec<u8>, String) {
        let number = random(3);
        let key = format!("model-{id}-{number}");
        let held = self.0.get(&number).cloned();
        match random(9) {
            0 | 1 => {
                let value = match random(4) {
                    0 => "word".into(),
                    _ => random(100).to_string(),
                };
                let sent = command(&["SET", &key, &value]);
                self.0.insert(number, value);
                (sent, "+OK".into())
            }
            2 | 3 => {
                let answer = match held.as_deref().unwrap_or("0").parse::<u64>() {
                    Ok(count) => {
                        self.0.insert(number, (count + 1).to_string());
                        format!(":{}", count + 1)
                    }
                    Err(_) => "-ERR value is not an integer or out of range".into(),
                };
                (command(&["INCR", &key]), answer)
            }
            4 => {
                let removed = self.0.remove(&number).iter().count();
                (command(&["DEL", &key]), format!(":{removed}"))
            }
            _ => {
                let answer = held.map_or("nil".into(), |value| format!("\"{value}\""));
                (command(&["GET", &key]), answer)
            }
        }
    }
}

/// Pipelines of alternating reads and writes, on all nodes at the same time.
#[test]
fn random_pipelines_answer_as_a_model_does() {
    const ROUNDS: usize = 40;
    story(3, |cluster| {
        let mut generator = SplitMix64::seed_from_u64(1);
        let mut random = move |below: u64| generator.next_u64() % below;
        let mut clients = Vec::new();
        for id in cluster.ids() {
            clients.push((id, Resp::to(cluster, id)?, Model::default()));
        }
        for round in 0..ROUNDS {
            let mut expected = Vec::new();
            for (id, client, model) in &mut clients {
                let steps = (0..=random(400)).map(|_| model.step(&mut random, *id));
                let (sent, answers): (Vec<_>, Vec<_>) = steps.unzip();
                client.send(sent.concat())?;
                expected.push(answers);
            }
            for ((id, client, _), expected) in clients.iter_mut().zip(expected) {
                for (place, expected) in expected.into_iter().enumerate() {
                    let answer = client.answer()?;
                    ensure!(
                        answer == expected,
                        "round {round}, node {id}, command {place}: {answer} instead of {expected}"
                    );
                }
            }
        }
        Ok(())
    });
}

/// The writes of a pipeline are logged in their order, also if the leader changes.
#[test]
fn writes_of_a_pipeline_keep_their_order_over_leader_changes() {
    const WRITES: usize = 400;
    const ROUNDS: usize = 30;
    story(3, |cluster| {
        let follower = cluster.follower()?;
        let mut clients = Vec::new();
        for id in cluster.ids() {
            clients.push((id, Resp::to(cluster, id)?));
        }
        for round in 0..ROUNDS {
            for (id, client) in &mut clients {
                let mut bytes = Vec::new();
                for write in 0..WRITES {
                    let piece = format!("{write},");
                    bytes.extend(command(&["append", &format!("list-{id}-{round}"), &piece]));
                }
                client.send(&bytes)?;
            }
            if round % 5 == 0 {
                // Refused if that node leads already.
                cluster
                    .hostctl()
                    .run(["member", "transfer", &follower.to_string()])?;
                cluster.hostctl().run(["member", "transfer"])?;
            }
            for (id, client) in &mut clients {
                let answers = client.answers(WRITES)?;
                let key = format!("list-{id}-{round}");
                let list = client.ask(&["get", &key])?;
                let list = list.trim_matches('"').trim_end_matches(',');
                let found: Vec<usize> = list
                    .split(',')
                    .map(|number| Ok(number.parse()?))
                    .collect::<Result<_>>()?;
                ensure!(
                    found.is_sorted_by(|one, other| one < other),
                    "{key} is not in order: {list}"
                );
                // Acknowledged writes exist. Others may exist.
                for (write, answer) in answers.iter().enumerate() {
                    let acknowledged = answer.starts_with(':');
                    ensure!(
                        !acknowledged || found.contains(&write),
                        "{key} lacks {write}"
                    );
                    ensure!(acknowledged || answer.starts_with('-'), "{answer}");
                }
            }
        }
        Ok(())
    });
}

#[test]
fn writes_work_through_each_node_and_fail_without_a_leader() {
    story(3, |cluster| {
        for id in cluster.ids() {
            let mut client = Resp::to(cluster, id)?;
            let key = format!("by-{id}");
            ensure!(client.ask(&["SET", &key, "1"])? == "+OK");
        }
        let last = cluster.follower()?;
        let mut client = Resp::to(cluster, last)?;
        for id in cluster.ids() {
            ensure!(client.ask(&["GET", &format!("by-{id}")])? == "\"1\"");
        }
        for id in cluster.ids() {
            if id != last {
                cluster.node(id)?.kill()?;
            }
        }
        for words in [&["SET", "k", "v"][..], &["GET", "by-1"], &["BARRIER"]] {
            let answer = client.ask(words)?;
            ensure!(
                answer.starts_with("-CLUSTERDOWN") || answer.starts_with("-ERR timeout"),
                "{words:?}: {answer}"
            );
        }
        Ok(())
    });
}

#[test]
fn typed_errors() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        client.ask(&["set", "word", "abc"])?;
        for (words, expected) in [
            (
                &["incr", "word"][..],
                "-ERR value is not an integer or out of range",
            ),
            (&["set", "k", "v", "NX", "XX"], "-ERR syntax error"),
            (&["get", "nothing"], "nil"),
            (&["rename", "nothing", "k"], "-ERR no such key"),
            (
                &["select", "16"],
                "-ERR DB index is out of range: the last one is 15; this connection accepts no other commands before a \
                 valid SELECT",
            ),
            (
                &["auth", "x"],
                "-ERR AUTH <password> called without any password configured for the default user. Are you sure your \
                 configuration is correct?",
            ),
        ] {
            let answer = client.ask(words)?;
            ensure!(answer == expected, "{words:?}: {answer}");
        }
        Ok(())
    });
}

/// Clients move 1 from one key to another in transactions, while the leader changes. Every reader sees the same sum.
/// They also count with WATCH, so that no number is written twice.
#[test]
fn transactions_are_whole_over_leader_changes() {
    const ROUNDS: usize = 12;
    const EACH: usize = 20;
    story(3, |cluster| {
        let mut clients = Vec::new();
        for id in cluster.ids() {
            clients.push(Resp::to(cluster, id)?);
        }
        let follower = cluster.follower()?;
        let (mut whole, mut counted) = (0, Vec::new());
        for round in 0..ROUNDS {
            for client in &mut clients {
                client.send("MULTI\r\nDECR give\r\nINCR take\r\nEXEC\r\n".repeat(EACH))?;
            }
            if round % 4 == 0 {
                // Refused if that node leads already.
                let leader = follower.to_string();
                cluster.hostctl().run(["member", "transfer", &leader])?;
                cluster.hostctl().run(["member", "transfer"])?;
            }
            for client in &mut clients {
                for answer in client.answers(4 * EACH)?.chunks(4).map(|four| &four[3]) {
                    let is_whole = answer.starts_with("[:-") && answer.matches(':').count() == 2;
                    ensure!(is_whole || answer.starts_with('-'), "{answer}");
                    whole += usize::from(is_whole);
                }
                let sum = client.ask(&["MGET", "give", "take"])?;
                let numbers = sum.trim_matches(['[', ']']).split(' ');
                let numbers: Vec<i64> = numbers
                    .filter_map(|number| number.trim_matches('"').parse().ok())
                    .collect();
                ensure!(
                    numbers.len() == 2 && numbers.iter().sum::<i64>() == 0,
                    "{sum}"
                );
            }
            let mut seen = Vec::new();
            for client in &mut clients {
                ensure!(client.ask(&["WATCH", "count"])? == "+OK");
                let number = client.ask(&["GET", "count"])?;
                seen.push(number.trim_matches('"').parse().unwrap_or(0) + 1);
            }
            for (client, next) in clients.iter_mut().zip(seen) {
                client.send(format!("MULTI\r\nSET count {next}\r\nEXEC\r\n"))?;
                match client.answers(3)?[2].as_str() {
                    "[+OK]" => counted.push(next),
                    answer => ensure!(answer == "nil", "{answer}"),
                }
            }
        }
        let expected: Vec<i64> = (1..=ROUNDS as i64).collect();
        ensure!(counted == expected, "{counted:?}");
        ensure!(
            whole > ROUNDS * EACH,
            "only {whole} transactions went through"
        );
        Ok(())
    });
}

/// A transaction goes on after an error, so a refused ZADD would lose the job.
#[test]
fn a_transaction_moves_a_long_job_from_a_list_to_a_sorted_set() {
    story_with(&["kv"], 1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        let job = "j".repeat(5_000);
        client.ask(&["RPUSH", "q", &job])?;
        for words in [
            &["MULTI"][..],
            &["LPOP", "q"],
            &["ZADD", "retry", "1", &job],
        ] {
            client.ask(words)?;
        }
        let replies = client.ask(&["EXEC"])?.replace(&job, "job");
        assert_eq!(replies, "[\"job\" :1]");
        let waiting = client.ask(&["ZRANGEBYSCORE", "retry", "-inf", "1"])?;
        assert_eq!(waiting.replace(&job, "job"), "[\"job\"]");
        Ok(())
    });
}

/// GETDEL removes the value, so its reply must arrive. The value is large, and a follower is asked.
#[test]
fn large_replies_arrive_whole_through_a_follower() {
    const VALUES: usize = 4;
    story(3, |cluster| {
        let mut client = Resp::to(cluster, cluster.follower()?)?;
        let value = vec![b'x'; 1_000_000];
        for number in 0..VALUES {
            let key = format!("large-{number}");
            client.send(command(&[b"SET", key.as_bytes(), &value]))?;
            ensure!(client.answer()? == "+OK");
        }
        let taken: Vec<_> = (0..VALUES)
            .map(|number| format!("GETDEL large-{number}\r\n"))
            .collect();
        client.send(taken.concat())?;
        for answer in client.answers(VALUES)? {
            ensure!(answer.len() == value.len() + 2, "{answer:.200}");
        }
        Ok(())
    });
}

#[test]
fn foo_is_not_foobar() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["mset", "foo", "1", "foobar", "2", "foo.bar", "3"])? == "+OK");
        ensure!(client.ask(&["del", "foo"])? == ":1");
        ensure!(client.ask(&["get", "foo"])? == "nil");
        ensure!(client.ask(&["mget", "foobar", "foo.bar"])? == "[\"2\" \"3\"]");
        ensure!(client.ask(&["del", "foo.bar"])? == ":1");
        ensure!(client.ask(&["keys", "*"])? == "[\"foobar\"]");
        Ok(())
    });
}

#[test]
fn group_commit() {
    const CLIENTS: usize = 256;
    const WRITES: usize = 10_000;
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            clients.push(Resp::to(cluster, leader)?);
        }
        let before = last_log(cluster)?;
        for round in 0..WRITES / CLIENTS {
            for (number, client) in clients.iter_mut().enumerate() {
                client.send(command(&["set", &format!("k{number}"), &round.to_string()]))?;
            }
            for client in &mut clients {
                ensure!(client.answer()? == "+OK");
            }
        }
        let entries = last_log(cluster)? - before;
        let writes = WRITES / CLIENTS * CLIENTS;
        ensure!(
            entries * 5 < writes as u64,
            "{writes} writes made {entries} entries"
        );
        Ok(())
    });
}
