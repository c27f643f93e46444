//! Blocking commands, such as BLPOP, over all protocols.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};
use hostd_client::{CallOptions, Reply};

use crate::support::{Resp, connect, http, runtime, story, story_with};

/// Waits until so many clients of a node wait.
fn wait_blocked(cluster: &Cluster, id: u64, count: usize) -> Result<()> {
    let mut client = Resp::to(cluster, id)?;
    let expected = format!("blocked_clients:{count}\\r");
    let what = format!("{count} clients wait at node {id}");
    wait_for(&what, WAIT_TIMEOUT, || {
        let info = client.ask(&["INFO", "clients"]);
        info.is_ok_and(|info| info.contains(&expected))
    })?;
    Ok(())
}

/// A client that waits at a node, behind `count` others.
fn waiting(cluster: &Cluster, id: u64, count: usize, line: &str) -> Result<Resp> {
    let mut client = Resp::to(cluster, id)?;
    client.send(format!("{line}\r\n"))?;
    wait_blocked(cluster, id, count + 1)?;
    Ok(client)
}

fn next_is(client: &mut Resp, expected: &str) -> Result<()> {
    let answer = client.answer()?;
    ensure!(answer == expected, "{answer} came instead of {expected}");
    Ok(())
}

fn followers(cluster: &Cluster) -> Result<Vec<u64>> {
    let leader = cluster.wait_leader()?;
    let ids = cluster.ids().into_iter();
    Ok(ids.filter(|id| *id != leader).collect())
}

#[test]
fn waiting_clients_get_what_is_pushed_at_any_node_in_their_order() {
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let ids = cluster.ids();
        for at in &ids {
            let mut clients = Vec::new();
            for count in 0..3 {
                clients.push(waiting(cluster, *at, count, "BLPOP other jobs 0")?);
            }
            for (client, id) in clients.iter_mut().zip(&ids) {
                let element = format!("from {id}");
                ensure!(Resp::to(cluster, *id)?.ask(&["RPUSH", "jobs", &element])? == ":1");
                next_is(client, &format!("[\"jobs\" \"{element}\"]"))?;
            }
            wait_blocked(cluster, *at, 0)?;
            // All at once.
            let mut clients = Vec::new();
            for count in 0..3 {
                clients.push(waiting(cluster, *at, count, "BRPOP jobs 0")?);
            }
            let mut pusher = Resp::to(cluster, leader)?;
            ensure!(pusher.ask(&["RPUSH", "jobs", "d", "c", "b", "a"])? == ":4");
            for (client, element) in clients.iter_mut().zip(["a", "b", "c"]) {
                next_is(client, &format!("[\"jobs\" \"{element}\"]"))?;
            }
            ensure!(pusher.ask(&["LPOP", "jobs"])? == "\"d\"");
        }
        Ok(())
    });
}

#[test]
fn a_command_of_any_plugin_waits_if_its_plugin_declares_that() {
    story_with(&["queue"], 1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        for time in ["0s", "50ms"] {
            ensure!(client.ask(&["take", "mails", "1h", "WAIT", time])? == "nil");
        }
        let refused = client.ask(&["take", "mails", "1h", "WAIT", "soon"])?;
        ensure!(refused.contains("a duration"), "{refused}");
        // The first worker does not finish its job, so the timer gives it to the second one.
        let mut first = waiting(cluster, 1, 0, "take mails 100ms WAIT 1h")?;
        ensure!(client.ask(&["put", "other", "WAIT"])? == "+OK");
        ensure!(client.ask(&["put", "mails", "hello"])? == "+OK");
        next_is(&mut first, "[\"receipt\" :1 \"job\" \"hello\"]")?;
        client.send("take mails 1h WAIT 1h\r\n")?;
        next_is(&mut client, "[\"receipt\" :2 \"job\" \"hello\"]")?;

        let mut workers = Vec::new();
        for (count, time) in ["1h", "2h", "3h"].into_iter().enumerate() {
            workers.push(waiting(
                cluster,
                1,
                count,
                &format!("take mails 1h wait {time}"),
            )?);
        }
        client.send("MULTI\r\nput mails 3\r\nput mails 4\r\nput mails 5\r\nEXEC\r\n")?;
        for (worker, job) in workers.iter_mut().zip(3..) {
            next_is(worker, &format!("[\"receipt\" :{job} \"job\" \"{job}\"]"))?;
        }
        Ok(())
    });
}

#[test]
fn a_wait_ends_in_time_and_costs_nothing_meanwhile() {
    story(1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        let begun = Instant::now();
        client.send("BLPOP jobs 0.3\r\nPING\r\n")?;
        next_is(&mut client, "nil")?;
        let took = begun.elapsed();
        ensure!(took >= Duration::from_millis(300), "it took {took:?}");
        next_is(&mut client, "+PONG")?;
        // A transaction does not wait.
        client.send("MULTI\r\nBLPOP jobs 0\r\nRPUSH jobs a\r\nBLPOP jobs 0\r\nEXEC\r\n")?;
        let answers = client.answers(5)?;
        ensure!(answers[4] == "[nil :1 [\"jobs\" \"a\"]]", "{answers:?}");
        let negative = client.ask(&["BLPOP", "jobs", "-1"])?;
        ensure!(negative == "-ERR timeout is negative", "{negative}");

        let mut waiters = Vec::new();
        for count in 0..20 {
            waiters.push(waiting(cluster, 1, count, &format!("BLPOP jobs{count} 0"))?);
        }
        let mut applied = || -> Result<u64> {
            let info = client.ask(&["INFO", "replication"])?;
            let (_, rest) = info.split_once("raft_applied_index:").context("no index")?;
            let index = rest.split('\\').next().context("no end")?;
            Ok(index.parse()?)
        };
        let before = applied()?;
        thread::sleep(Duration::from_secs(2));
        // There may be a checkpoint.
        let more = applied()? - before;
        ensure!(more <= 1, "{more} entries were logged while clients wait");
        Ok(())
    });
}

#[test]
fn sorted_sets_and_streams_have_waiting_clients_too() {
    story(3, |cluster| {
        let at = cluster.follower()?;
        let mut writer = Resp::to(cluster, cluster.wait_leader()?)?;
        let mut client = waiting(cluster, at, 0, "BZPOPMIN scores 0")?;
        ensure!(writer.ask(&["ZADD", "scores", "2", "b", "1", "a"])? == ":2");
        next_is(&mut client, "[\"scores\" \"a\" \"1\"]")?;

        let mut add = |id: &str| writer.ask(&["XADD", "news", id, "f", "v"]);
        add("1-0")?;
        let group = Resp::to(cluster, at)?.ask(&["XGROUP", "CREATE", "news", "all", "$"])?;
        ensure!(group == "+OK", "{group}");
        let mut clients = Vec::new();
        for (count, line) in [
            "XREAD BLOCK 0 STREAMS news $",
            "XREAD BLOCK 0 STREAMS news $",
            "XREADGROUP GROUP all ada BLOCK 0 STREAMS news >",
            "XREADGROUP GROUP all bob BLOCK 0 STREAMS news >",
        ]
        .iter()
        .enumerate()
        {
            clients.push(waiting(cluster, at, count, line)?);
        }
        // Every reader gets the next entry, but only one consumer of the group.
        add("2-0")?;
        let entry = |id: &str| format!("[[\"news\" [[\"{id}\" [\"f\" \"v\"]]]]]");
        for client in &mut clients[..3] {
            next_is(client, &entry("2-0"))?;
        }
        add("3-0")?;
        next_is(&mut clients[3], &entry("3-0"))
    });
}

#[test]
fn a_client_that_is_gone_takes_nothing() {
    story(3, |cluster| {
        let at = cluster.follower()?;
        let gone = waiting(cluster, at, 0, "BLPOP jobs 0")?;
        let mut next = waiting(cluster, at, 1, "BLPOP jobs 0")?;
        drop(gone);
        wait_blocked(cluster, at, 1)?;
        let mut pusher = Resp::to(cluster, at)?;
        ensure!(pusher.ask(&["RPUSH", "jobs", "a", "b"])? == ":2");
        next_is(&mut next, "[\"jobs\" \"a\"]")?;
        ensure!(pusher.ask(&["LRANGE", "jobs", "0", "-1"])? == "[\"b\"]");
        Ok(())
    });
}

#[test]
fn a_wait_survives_the_leader_but_not_the_majority() {
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let others = followers(cluster)?;
        let mut client = waiting(cluster, others[0], 0, "BLPOP jobs 0")?;
        cluster.node(leader)?.kill()?;
        cluster
            .hostctl()
            .timeout("40s")
            .call(&["rpush", "jobs", "a"])?;
        next_is(&mut client, "[\"jobs\" \"a\"]")?;
        let mut client = waiting(cluster, others[0], 0, "BLPOP jobs 0")?;
        cluster.node(others[1])?.kill()?;
        let answer = client.answer()?;
        ensure!(answer.starts_with("-CLUSTERDOWN "), "{answer}");
        Ok(())
    });
}

#[test]
fn each_job_is_taken_once_while_the_leader_is_killed() {
    const JOBS: usize = 200;
    const WORKERS: usize = 6;
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let others = followers(cluster)?;
        let is_over = Arc::new(AtomicBool::new(false));
        let mut workers = Vec::new();
        for number in 0..WORKERS {
            let mut client = Resp::to(cluster, others[number % others.len()])?;
            let is_over = Arc::clone(&is_over);
            workers.push(thread::spawn(move || -> Result<Vec<String>> {
                let mut taken = Vec::new();
                loop {
                    let answer = client.ask(&["BLPOP", "jobs", "1"])?;
                    if let Some(job) = answer.strip_prefix("[\"jobs\" ") {
                        taken.push(job.trim_end_matches(']').replace('"', ""));
                    } else if answer == "nil" && is_over.load(Ordering::Relaxed) {
                        return Ok(taken);
                    } else {
                        // Clients repeat a command after CLUSTERDOWN.
                        let is_known = answer == "nil" || answer.starts_with("-CLUSTERDOWN ");
                        ensure!(is_known, "{answer}");
                    }
                }
            }));
        }
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            for number in 0..JOBS {
                if number == JOBS / 2 {
                    cluster.node(leader)?.kill()?;
                }
                client.call("rpush", ["jobs", &number.to_string()]).await?;
            }
            client.close().await;
            anyhow::Ok(())
        })?;
        is_over.store(true, Ordering::Relaxed);
        let mut taken = Vec::new();
        for worker in workers {
            let jobs = worker.join().ok().context("a worker panicked")??;
            ensure!(!jobs.is_empty(), "a worker got nothing");
            taken.extend(jobs);
        }
        let mut taken: Vec<usize> = taken
            .iter()
            .map(|job| Ok(job.parse()?))
            .collect::<Result<_>>()?;
        taken.sort_unstable();
        ensure!(taken.iter().copied().eq(0..JOBS), "{taken:?}");
        Ok(())
    });
}

#[test]
fn clients_of_quic_and_http_block_too() {
    story_with(&["queue"], 1, |cluster| {
        let (address, hostctl) = (cluster.address(1)?, cluster.hostctl());
        let begun = Instant::now();
        ensure!(
            hostctl
                .call(&["take", "mails", "1h", "WAIT", "300ms"])?
                .is_empty()
        );
        let typed = r#"{"queue":"mails","time":"1h","duration":"300ms"}"#;
        ensure!(http::call(&address, "queue/take", typed)?.text() == "null");
        ensure!(begun.elapsed() >= Duration::from_millis(600));

        thread::scope(|scope| {
            let first = scope.spawn(|| hostctl.call(&["take", "mails", "1h", "WAIT", "1h"]));
            wait_blocked(cluster, 1, 1)?;
            let mut producer = Resp::to(cluster, 1)?;
            ensure!(producer.ask(&["put", "mails", "a"])? == "+OK");
            let first = first.join().ok().context("panicked")??;
            ensure!(first == "receipt: 1\njob: a", "{first}");
            // These two have one identity, and so share a queue.
            let mut second = waiting(cluster, 1, 0, "take mails 1h WAIT 1h")?;
            let third =
                scope.spawn(|| http::call(&address, "queue/take", r#"["mails","1h","WAIT","1h"]"#));
            wait_blocked(cluster, 1, 2)?;
            for job in ["b", "c"] {
                ensure!(producer.ask(&["put", "mails", job])? == "+OK");
            }
            next_is(&mut second, "[\"receipt\" :2 \"job\" \"b\"]")?;
            let third = third.join().ok().context("panicked")??.json()?;
            ensure!(third["job"] == "c", "{third}");
            Ok(())
        })
    });
}

#[test]
fn a_blocking_request_with_an_idempotency_key_takes_one_element() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let pop = |key: &str, seconds: &str| {
            let path = format!("/v1/call/kv/blpop?arg=jobs&arg={seconds}");
            anyhow::Ok(http::ask(&address, "POST", &path, &[("Idempotency-Key", key)], b"")?.text())
        };
        let mut kv = Resp::to(cluster, 1)?;
        ensure!(pop("over", "0.05")? == "null");
        thread::scope(|scope| {
            // A retry arrives while the first request is still blocked.
            let copies = [(); 2].map(|()| scope.spawn(|| pop("twice", "0")));
            wait_blocked(cluster, 1, 2)?;
            let mut behind = waiting(cluster, 1, 2, "BLPOP jobs 0")?;
            ensure!(kv.ask(&["RPUSH", "jobs", "a", "b", "c"])? == ":3");
            for copy in copies {
                let reply = copy.join().ok().context("panicked")??;
                ensure!(reply == r#"["jobs","a"]"#, "{reply}");
            }
            next_is(&mut behind, r#"["jobs" "b"]"#)
        })?;
        ensure!(pop("over", "0.05")? == "null", "its outcome is kept");
        ensure!(kv.ask(&["LRANGE", "jobs", "0", "-1"])? == r#"["c"]"#);
        Ok(())
    });
}

#[test]
fn a_library_call_blocks_beyond_its_timeout_survives_its_node_and_can_be_cancelled() {
    story(3, |cluster| {
        let blocked_at = |cluster: &Cluster, count: &str| {
            let has = |id: &u64| {
                let info =
                    Resp::to(cluster, *id).and_then(|mut node| node.ask(&["INFO", "clients"]));
                info.is_ok_and(|info| info.contains(&format!("blocked_clients:{count}")))
            };
            cluster.ids().into_iter().filter(has).collect::<Vec<_>>()
        };
        let runtime = tokio::runtime::Runtime::new()?;
        let client = runtime.block_on(connect(cluster))?;
        let pop = |seconds: &'static str, timeout| {
            let client = client.clone();
            let options = CallOptions {
                timeout,
                ..CallOptions::default()
            };
            runtime
                .spawn(async move { client.call_with("blpop", ["jobs", seconds], &options).await })
        };
        let begun = Instant::now();
        ensure!(runtime.block_on(pop("4", Some(Duration::from_secs(3))))?? == Reply::Nil);
        ensure!(begun.elapsed() >= Duration::from_secs(4));

        let cancelled = pop("0", None);
        wait_for("the call blocks", WAIT_TIMEOUT, || {
            blocked_at(cluster, "1").len() == 1
        })?;
        cancelled.abort();
        wait_for("the call is cancelled", WAIT_TIMEOUT, || {
            blocked_at(cluster, "0").len() == 3
        })?;

        let survivor = pop("0", None);
        wait_for("the call blocks", WAIT_TIMEOUT, || {
            blocked_at(cluster, "1").len() == 1
        })?;
        let at = blocked_at(cluster, "1")[0];
        cluster.node(at)?.kill()?;
        let hostctl = cluster.hostctl().timeout("40s");
        hostctl.call(&["rpush", "jobs", "a", "b"])?;
        let expected = ["jobs", "a"].map(|word| Reply::Bytes(word.into()));
        ensure!(runtime.block_on(survivor)?? == Reply::Array(expected.into()));
        ensure!(hostctl.call(&["lrange", "jobs", "0", "-1"])? == "b");
        Ok(())
    });
}

#[test]
fn a_client_of_database_0_is_woken_when_databases_are_exchanged() {
    story(1, |cluster| {
        let mut blocked = waiting(cluster, 1, 0, "BLPOP jobs 0")?;
        let mut other = Resp::to(cluster, 1)?;
        other.send("SELECT 1\r\nRPUSH jobs a\r\nSWAPDB 0 1\r\n")?;
        next_is(&mut blocked, r#"["jobs" "a"]"#)
    });
}

#[test]
fn a_retry_gets_what_its_first_copy_has_taken_although_no_write_wakes_it() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let pop = || {
            let (path, key) = (
                "/v1/call/kv/blpop?arg=jobs&arg=0",
                ("Idempotency-Key", "same"),
            );
            anyhow::Ok(http::ask(&address, "POST", path, &[key], b"")?.text())
        };
        thread::scope(|scope| {
            let first = scope.spawn(pop);
            wait_blocked(cluster, 1, 1)?;
            // This client finds nothing, and so wakes nobody behind it.
            let _between = waiting(cluster, 1, 1, "BLPOP jobs 0")?;
            let copies = [first, scope.spawn(pop)];
            wait_blocked(cluster, 1, 3)?;
            ensure!(Resp::to(cluster, 1)?.ask(&["RPUSH", "jobs", "a"])? == ":1");
            for copy in copies {
                let reply = copy.join().ok().context("panicked")??;
                ensure!(reply == r#"["jobs","a"]"#, "{reply}");
            }
            Ok(())
        })
    });
}

#[test]
fn a_key_of_another_type_ends_only_some_waits() {
    story(1, |cluster| {
        let mut kv = Resp::to(cluster, 1)?;
        ensure!(kv.ask(&["XGROUP", "CREATE", "s", "g", "$", "MKSTREAM"])? == "+OK");
        let mut single = waiting(cluster, 1, 0, "BLPOP a 0")?;
        let mut several = waiting(cluster, 1, 1, "BLPOP b c 0")?;
        let mut group = waiting(cluster, 1, 2, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")?;
        ensure!(kv.ask(&["MSET", "a", "1", "b", "1", "s", "1"])? == "+OK");
        ensure!(several.answer()?.starts_with("-WRONGTYPE "));
        next_is(&mut group, "-UNBLOCKED the stream key no longer exists")?;
        ensure!(kv.ask(&["DEL", "a"])? == ":1" && kv.ask(&["RPUSH", "a", "x"])? == ":1");
        next_is(&mut single, r#"["a" "x"]"#)
    });
}

#[test]
fn hostctl_goes_on_at_a_node_that_it_was_not_told_of() {
    story(3, |cluster| {
        let (hostctl, at) = (cluster.hostctl(), cluster.follower()?);
        let only_one = cluster.hostctl_directly_at(at)?;
        thread::scope(|scope| {
            let blocked = scope.spawn(|| only_one.call(&["blpop", "jobs", "60"]));
            wait_blocked(cluster, at, 1)?;
            cluster.node(at)?.kill()?;
            hostctl.call(&["rpush", "jobs", "a"])?;
            let reply = blocked.join().ok().context("panicked")??;
            ensure!(reply == "jobs\na", "{reply}");
            Ok(())
        })
    });
}
