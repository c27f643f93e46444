//! Connections of the Redis protocol: passwords, TLS, redirects, MONITOR, and clients that take too much.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::shares::{PLACES, start_with_few_files};
use crate::support::{Resp, command, http, story, story_with};

/// Starts node 1 again with more flags.
fn with_flags(cluster: &mut Cluster, flags: &[&str]) -> Result<()> {
    let mut launch = cluster.node(1)?.launch.clone();
    cluster.node(1)?.stop(WAIT_TIMEOUT)?;
    launch.flags = flags.iter().map(ToString::to_string).collect();
    cluster.start(launch)?;
    Ok(())
}

#[test]
fn many_protocols_on_one_port() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let silent: Vec<TcpStream> = (0..50)
            .map(|_| TcpStream::connect(&address))
            .collect::<Result<_, _>>()?;
        // The first bytes of several protocols, and of a TLS handshake.
        for (mut stream, begun) in silent.iter().zip([&b"GE"[..], b"*", &[0x16, 3], b"PRI "]) {
            stream.write_all(begun)?;
        }
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["PING"])? == "+PONG");
        ensure!(client.ask(&["set", "k", "v"])? == "+OK");
        ensure!(cluster.hostctl().call(&["get", "k"])? == "v", "QUIC");
        let mut inline = Resp::to(cluster, 1)?;
        inline.send("GET k\r\n")?;
        ensure!(inline.answer()? == "\"v\"");
        Ok(())
    });
}

#[test]
fn wrong_requests_and_slow_monitors_disturb_no_client() {
    story(1, |cluster| {
        let mut watched = Resp::to(cluster, 1)?;
        let mut quitter = Resp::to(cluster, 1)?;
        quitter.send("QUIT\r\nPING\r\n")?;
        ensure!(quitter.answer()? == "+OK");
        ensure!(quitter.is_ended()?, "a connection goes on after QUIT");

        for (garbage, reason) in [
            ("*1\r\n$1073741824\r\n", "invalid bulk length"),
            (&"*1\r\n".repeat(100_000), "expected '$', got '*'"),
            ("*100000000\r\n", "invalid multibulk length"),
            ("\0\0\0\r\n*9\r\nrubbish\r\n", "unknown command"),
        ] {
            let mut client = Resp::to(cluster, 1)?;
            // The node may refuse it before everything is written.
            let _ = client.send(garbage);
            let answer = client.answer()?;
            ensure!(answer.contains(reason), "{answer}");
            while !client.is_ended()? {
                client.answer()?;
            }
        }

        // A monitor that does not read its output, and clients that do not read their answers.
        let mut monitor = Resp::to(cluster, 1)?;
        ensure!(monitor.ask(&["MONITOR"])? == "+OK");
        let value = "x".repeat(1_000);
        let mut deaf = TcpStream::connect(cluster.address(1)?)?;
        deaf.set_write_timeout(Some(Duration::from_millis(500)))?;
        ensure!(watched.ask(&["set", "large", &"y".repeat(1 << 20)])? == "+OK");
        let wish = command(&["get", "large"]).repeat(1_000);
        if let Err(error) = deaf.write_all(&wish) {
            ensure!(
                matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
                "{error}"
            );
        }
        let before = cluster.node(1)?.peak_memory_kib()?;
        let echoes = command(&["ECHO", &value]).repeat(100);
        for _ in 0..1_000 {
            watched.send(&echoes)?;
            for answer in watched.answers(100)? {
                ensure!(answer.len() == value.len() + 2, "{answer}");
            }
        }
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        ensure!(grown < 200 << 10, "{grown} KiB more");
        wait_for(
            "the monitor that does not read is cut",
            WAIT_TIMEOUT,
            || {
                let log = cluster.node(1).map(|node| node.log_since_start());
                log.is_ok_and(|log| log.contains("it reads the output of MONITOR too slowly"))
            },
        )?;
        ensure!(watched.ask(&["PING"])? == "+PONG");
        Ok(())
    });
}

#[test]
fn monitor_shows_commands_and_no_passwords() {
    story(1, |cluster| {
        with_flags(cluster, &["--auth", "open sesame"])?;
        let login = ["AUTH", "open sesame"];
        let mut monitor = Resp::to(cluster, 1)?;
        ensure!(monitor.ask(&login)? == "+OK");
        ensure!(monitor.ask(&["MONITOR"])? == "+OK");
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&login)? == "+OK");
        client.ask(&[
            "HELLO",
            "3",
            "AUTH",
            "default",
            "open sesame",
            "SETNAME",
            "me",
        ])?;
        client.ask(&["set", "k\n", "v"])?;
        let hello = monitor.answer()?;
        ensure!(
            hello.contains("\"HELLO\" \"3\" \"AUTH\" \"(redacted)\""),
            "{hello}"
        );
        ensure!(!hello.contains("sesame"), "{hello}");
        let set = monitor.answer()?;
        ensure!(set.ends_with("] \"set\" \"k\\n\" \"v\""), "{set}");
        // No plugin has this command yet, so all of its arguments may be secret.
        client.ask(&["store", "/db/password", "hush"])?;
        let unknown = monitor.answer()?;
        ensure!(!unknown.contains("hush"), "{unknown}");

        // Once there are access rules, only administrators may see the calls of others. So other monitors end.
        let hostctl = cluster.hostctl();
        hostctl.ok(["policy", "allow", "admin", "admin"])?;
        hostctl.ok(["policy", "allow", "default", "write", "/"])?;
        wait_for("the monitor is cut", WAIT_TIMEOUT, || {
            let _ = client.ask(&["set", "k", "hush"]);
            monitor.is_ended().unwrap_or(true)
        })?;
        Ok(())
    });
}

#[test]
fn a_call_that_no_rule_allows_is_answered_noperm() {
    story(1, |cluster| {
        let hostctl = cluster.hostctl();
        hostctl.ok(["policy", "allow", "default", "read", "/public"])?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["get", "/public/x"])? == "nil");
        ensure!(
            client
                .ask(&["AUTH", "default", "x"])?
                .starts_with("-WRONGPASS ")
        );
        for words in [
            &["set", "/public/x", "1"][..],
            &["get", "/private"],
            &["dbsize"],
            &["RAFT", "SNAPSHOT", "NOW"],
        ] {
            let told = client.ask(words)?;
            ensure!(told.starts_with("-NOPERM "), "{words:?}: {told}");
        }
        // Sent together with other commands, which are still executed.
        client.send(
            [
                command(&["set", "/public/y", "1"]),
                command(&["get", "/public/y"]),
            ]
            .concat(),
        )?;
        let told = client.answers(2)?;
        ensure!(
            told[0].starts_with("-NOPERM ") && told[1] == "nil",
            "{told:?}"
        );
        Ok(())
    });
}

#[test]
fn a_removed_user_is_logged_out() {
    story(1, |cluster| {
        let hostctl = cluster.hostctl();
        let secret = hostctl.ok(["user", "add", "alice"])?;
        hostctl.ok(["policy", "allow", "alice", "write", "/"])?;
        let mut alice = Resp::to(cluster, 1)?;
        ensure!(alice.ask(&["AUTH", "alice", &secret])? == "+OK");
        ensure!(alice.ask(&["set", "/k", "1"])? == "+OK");
        hostctl.ok(["user", "remove", "alice"])?;
        alice.send(command(&["get", "/k"]))?;
        ensure!(alice.is_ended()?, "she is still answered");
        Ok(())
    });
}

#[test]
fn password() {
    story(1, |cluster| {
        // A secret that was made with `echo` ends with a line break.
        with_flags(cluster, &["--auth", "right\n"])?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["PING"])? == "-NOAUTH Authentication required.");
        ensure!(client.ask(&["get", "k"])? == "-NOAUTH Authentication required.");
        ensure!(client.ask(&["HELLO", "3"])?.starts_with("-NOAUTH"));
        ensure!(client.ask(&["AUTH", "wrong"])?.starts_with("-WRONGPASS"));
        ensure!(
            client
                .ask(&["AUTH", "somebody", "right"])?
                .starts_with("-WRONGPASS")
        );
        ensure!(client.ask(&["AUTH", "right"])? == "+OK");
        ensure!(client.ask(&["AUTH", "right\n"])? == "+OK");
        ensure!(client.ask(&["PING"])? == "+PONG");
        ensure!(client.ask(&["RESET"])? == "+RESET");
        ensure!(client.ask(&["PING"])?.starts_with("-NOAUTH"));
        let hello = client.ask(&["HELLO", "3", "AUTH", "default", "right"])?;
        ensure!(
            hello.starts_with('{') && hello.contains("\"proto\"=:3"),
            "{hello}"
        );
        // A client that guesses passwords has only a few attempts, and may not send much.
        let mut guesser = Resp::to(cluster, 1)?;
        let tries = (0..20)
            .map(|_| command(&["AUTH", "guess"]))
            .collect::<Vec<_>>();
        guesser.send(tries.concat())?;
        let mut refused = 0;
        while !guesser.is_ended()? {
            ensure!(guesser.answer()?.starts_with("-WRONGPASS"));
            refused += 1;
        }
        ensure!(refused == 10, "{refused} tries");
        let mut greedy = Resp::to(cluster, 1)?;
        greedy.send("*1000\r\n")?;
        ensure!(
            greedy
                .answer()?
                .contains("unauthenticated multibulk length")
        );
        ensure!(greedy.is_ended()?);
        Ok(())
    });
}

#[test]
fn plaintext_is_refused_where_tls_is_required() {
    story(1, |cluster| {
        with_flags(cluster, &["--require", "tls"])?;
        let mut client = Resp::to(cluster, 1)?;
        client.send("PING\r\n")?;
        let answer = client.answer()?;
        ensure!(
            answer.starts_with("-ERR this port requires TLS"),
            "{answer}"
        );
        ensure!(client.is_ended()?);
        ensure!(
            cluster.hostctl().call(&["ticket"])? == "1",
            "QUIC has TLS anyway"
        );
        Ok(())
    });
}

#[test]
fn redirect() {
    story(3, |cluster| {
        let leader = cluster.wait_leader()?;
        let others: Vec<u64> = cluster
            .ids()
            .into_iter()
            .filter(|id| *id != leader)
            .collect();
        for (id, flag) in others.iter().zip(["--redirect", "--try-errors"]) {
            let mut launch = cluster.node(*id)?.launch.clone();
            cluster.node(*id)?.stop(WAIT_TIMEOUT)?;
            launch.flags = vec![flag.into()];
            cluster.start(launch)?;
        }
        cluster.wait_voters(3)?;
        let address = cluster.address(leader)?;
        let mut moved = Resp::to(cluster, others[0])?;
        let mut tried = Resp::to(cluster, others[1])?;
        let hostctl = cluster.hostctl();
        wait_for("both know the leader", WAIT_TIMEOUT, || {
            // On a busy machine there may have been an election.
            if cluster.wait_leader().ok() != Some(leader) {
                let _ = hostctl.run(["member", "transfer", &leader.to_string()]);
                return false;
            }
            moved
                .ask(&["set", "k", "v"])
                .is_ok_and(|answer| answer == format!("-MOVED 0 {address}"))
                && tried
                    .ask(&["get", "k"])
                    .is_ok_and(|answer| answer == format!("-TRY {address}"))
        })?;
        ensure!(moved.ask(&["PING"])? == "+PONG");
        let slots = moved.ask(&["CLUSTER", "SLOTS"])?;
        let (_, port) = address.rsplit_once(':').unwrap_or_default();
        ensure!(
            slots.starts_with(&format!("[[:0 :16383 [\"127.0.0.1\" :{port} ")),
            "{slots}"
        );
        ensure!(Resp::connect(&address)?.ask(&["set", "k", "v"])? == "+OK");
        // Without a majority there is no leader to redirect to.
        cluster.node(leader)?.kill()?;
        cluster.node(others[1])?.kill()?;
        wait_for("it knows no leader", WAIT_TIMEOUT, || {
            moved
                .ask(&["set", "k", "v"])
                .is_ok_and(|answer| answer.starts_with("-CLUSTERDOWN"))
        })?;
        Ok(())
    });
}

/// Both plugins have APPEND.
#[test]
fn an_operator_chooses_the_plugin_that_names_alone_mean() {
    const SEVERAL: &str = "-ERR several plugins have 'append'; say kv.append or log.append, or choose the plugin for all \
                           Redis clients with `hostd --redis-plugin NAME`";
    story_with(&["kv", "log"], 1, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["append", "k", "v"])? == SEVERAL);
        client.send("MULTI\r\nappend k v\r\nEXEC\r\n")?;
        let answers = client.answers(3)?;
        ensure!(answers[1] == SEVERAL, "{answers:?}");
        ensure!(answers[2].starts_with("-EXECABORT"), "{answers:?}");

        with_flags(cluster, &["--redis-plugin", "kv"])?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["APPEND", "k", "value"])? == ":5");
        client.send("MULTI\r\nAPPEND k s\r\nGET k\r\nEXEC\r\n")?;
        ensure!(client.answers(4)?[3] == "[:6 \"values\"]");
        ensure!(client.ask(&["log.append", "k", "record"])? == ":0");
        ensure!(client.ask(&["COMMAND", "GETKEYS", "append", "k", "v"])? == "[\"k\"]");
        let known = client.ask(&["COMMAND", "INFO", "append", "log.append", "kv.append"])?;
        ensure!(
            known.starts_with("[[\"append\" ") && known.ends_with("] nil]"),
            "{known}"
        );
        // Only log has this command.
        ensure!(client.ask(&["APPENDAT", "k", "1", "another"])? == ":1");
        // Nothing changes for other protocols.
        let other = cluster.hostctl().run(["call", "append", "k", "v"])?;
        other.refused(3, "unknown_command")?;

        with_flags(cluster, &["--redis-plugin", "log"])?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["APPEND", "k", "third"])? == ":2");
        ensure!(client.ask(&["GET", "k"])? == "\"values\"");
        Ok(())
    });
}

/// Fields that libraries and dashboards read.
#[test]
fn info_has_the_fields_that_libraries_read() {
    story(3, |cluster| {
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["MSET", "a", "1", "b", "2"])? == "+OK");
        ensure!(
            client.ask(&["WAIT", "2", "100"])? == ":1",
            "one of the other two has it"
        );
        // This node has applied the write then.
        ensure!(client.ask(&["GET", "b"])? == "\"2\"");
        let info = client.ask(&["INFO"])?;
        let address = cluster.address(1)?;
        let (_, port) = address.rsplit_once(':').unwrap_or_default();
        for line in [
            "redis_mode:standalone",
            &format!("tcp_port:{port}"),
            "blocked_clients:0",
            "maxmemory_policy:noeviction",
            "total_connections_received:1",
            "total_commands_processed:4",
            "role:master",
            "cluster_enabled:1",
            "total_net_output_bytes:16",
            "aof_last_write_status:ok",
            "db0:keys=2,expires=0,avg_ttl=0",
        ] {
            let line = format!("\\r\\n{line}\\r\\n");
            ensure!(info.contains(&line), "{line} is missing in {info}");
        }
        for name in [
            "process_id",
            "uptime_in_seconds",
            "used_memory",
            "master_replid",
        ] {
            let begins = format!("\\r\\n{name}:");
            ensure!(info.contains(&begins), "{name} is missing in {info}");
        }
        ensure!(client.ask(&["EXPIRE", "a", "3600"])? == ":1");
        ensure!(client.ask(&["EXISTS", "a"])? == ":1");
        let calls = client.ask(&["INFO", "commandstats"])?;
        ensure!(calls.contains("\\ncmdstat_mset:calls=1,usec="), "{calls}");
        ensure!(client.ask(&["CONFIG", "RESETSTAT"])? == "+OK");
        ensure!(!client.ask(&["INFO", "all"])?.contains("cmdstat_mset"));
        let part = client.ask(&["INFO", "Keyspace"])?;
        ensure!(
            part == "\"# Keyspace\\r\\ndb0:keys=2,expires=1,avg_ttl=0\\r\\n\"",
            "{part}"
        );
        Ok(())
    });
}

/// Many connections that send incomplete or wrong requests, and read nothing.
#[test]
fn hostile_clients_use_bounded_memory_and_delay_no_others() {
    // More connections than a node accepts.
    const CONNECTIONS: usize = 10_000;
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let mut client = Resp::to(cluster, 1)?;
        ensure!(client.ask(&["set", "k", "v"])? == "+OK");
        let before = cluster.node(1)?.peak_memory_kib()?;
        let half = |announced: usize, bytes: usize| {
            let mut frame = format!("*3\r\n$3\r\nset\r\n$1\r\nk\r\n${announced}\r\n").into_bytes();
            frame.resize(frame.len() + bytes, b'x');
            frame
        };
        let frames = [
            half(16_000_000, 1 << 20),
            half(1_073_741_824, 1 << 16),
            "*1\r\n".repeat(100_000).into_bytes(),
            [&[0x16, 3, 1, 0xff, 0xff][..], &vec![0xff; 50_000]].concat(),
            b"\"".repeat(60_000),
            command(&["get", "k"]).repeat(2_000),
            b"*65536\r\n"
                .iter()
                .copied()
                .chain(*b"$0\r\n\r\n")
                .collect(),
            Vec::new(),
        ];
        let mut hostile = Vec::new();
        for number in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(&address)?;
            stream.set_nonblocking(true)?;
            // The second half sends nothing, and uses all connections that are left.
            if number < CONNECTIONS / 2 {
                // Writes as much as the node accepts. The answers are not read.
                let _ = stream.write(&frames[number % frames.len()]);
            }
            hostile.push(stream);
            if number % 50 == 0 {
                ensure!(
                    client.ask(&["get", "k"])? == "\"v\"",
                    "others are not served"
                );
            }
        }
        for number in 0..200 {
            ensure!(client.ask(&["set", "n", &number.to_string()])? == "+OK");
        }
        // Operators use another protocol, and new clients replace silent ones.
        ensure!(cluster.hostctl().call(&["get", "n"])? == "199");
        wait_for("others get in", WAIT_TIMEOUT, || {
            let answer = Resp::to(cluster, 1).and_then(|mut new| new.ask(&["PING"]));
            answer.is_ok_and(|answer| answer == "+PONG")
        })?;
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        // The limit for unfinished requests, and the same again for buffers.
        ensure!(grown < 512 << 10, "{grown} KiB more");
        drop(hostile);
        ensure!(client.ask(&["get", "n"])? == "\"199\"");
        Ok(())
    });
}

/// More connections than a node accepts. All of them send requests.
#[test]
fn a_client_with_many_requests_does_not_block_others() {
    const CONNECTIONS: usize = 2 * PLACES;
    story(0, |cluster| {
        let address = start_with_few_files(cluster)?;
        let ping = |stream: &mut TcpStream| {
            let mut answer = [0; 7];
            stream.write_all(b"PING\r\n")?;
            stream.read_exact(&mut answer)
        };
        let mut talkers = Vec::new();
        for _ in 0..CONNECTIONS {
            let mut stream = TcpStream::connect(&address)?;
            ping(&mut stream)?;
            talkers.push(stream);
        }
        let mut watcher = Resp::to(cluster, 1)?;
        ensure!(
            watcher
                .ask(&["SUBSCRIBE", "news"])?
                .starts_with("[\"subscribe\"")
        );
        let mut events = http::dial(&address)?;
        events.write_all(b"GET /v1/watch/kv HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        for _ in 0..50 {
            // Some have lost their connections to other clients.
            let left = talkers.iter_mut().rev().take(500);
            ensure!(left.filter_map(|stream| ping(stream).ok()).count() > 450);
            ensure!(Resp::to(cluster, 1)?.ask(&["PING"])? == "+PONG");
            ensure!(http::get(&address, "/livez")?.status == 200);
        }
        ensure!(Resp::to(cluster, 1)?.ask(&["PUBLISH", "news", "x"])? == ":1");
        ensure!(watcher.answer()? == "[\"message\" \"news\" \"x\"]");
        ensure!(Resp::to(cluster, 1)?.ask(&["SET", "told-over-http", "x"])? == "+OK");
        let mut told = String::new();
        while !told.contains("told-over-http") {
            let mut piece = [0; 4096];
            let count = events.read(&mut piece)?;
            ensure!(count > 0, "the watch has ended: {told}");
            told.push_str(&String::from_utf8_lossy(&piece[..count]));
        }
        Ok(())
    });
}
