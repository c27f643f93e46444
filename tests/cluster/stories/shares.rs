//! Limits for single clients, so that a node always serves the others.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, wait_for};

use crate::support::http::{self, get};
use crate::support::http2::{HEADERS, Http2, frame};
use crate::support::{Resp, command, story};

/// Checks that another client is served over every protocol.
fn others_are_served(cluster: &Cluster) -> Result<()> {
    let begun = Instant::now();
    let address = cluster.address(1)?;
    let mut resp = Resp::to(cluster, 1)?;
    ensure!(resp.ask(&["PING"])? == "+PONG");
    let written = resp.ask(&["SET", "others", "x"])?;
    ensure!(written == "+OK", "{written}");
    ensure!(resp.ask(&["GET", "others"])? == "\"x\"");
    operators_are_served(cluster)?;
    ensure!(get(&address, "/v1/call/kv/get?arg=others")?.status == 200);
    ensure!(cluster.hostctl().call(&["get", "others"])? == "x");
    let took = begun.elapsed();
    ensure!(took < WAIT_TIMEOUT, "they wait for {took:?}");
    Ok(())
}

/// Checks that health, status and metrics are answered.
fn operators_are_served(cluster: &Cluster) -> Result<()> {
    let address = cluster.address(1)?;
    for path in ["/livez", "/readyz", "/metrics", "/v1/status"] {
        let answer = get(&address, path)?;
        ensure!(answer.status == 200, "{path}: {answer:?}");
    }
    ensure!(cluster.status()?.len() == 1);
    Ok(())
}

#[test]
fn long_patterns_delay_no_other_client() {
    story(1, |cluster| {
        let mut subscriber = Resp::to(cluster, 1)?;
        let letters = "a".repeat(60_000);
        let pattern = format!("*{letters}b");
        let answer = subscriber.ask(&["PSUBSCRIBE", &pattern])?;
        ensure!(answer.starts_with("[\"psubscribe\""), "{}", &answer[..40]);
        for number in 0..100 {
            let pattern = format!("__keyspace@0__:*{}?{number}", &letters[..1_900]);
            subscriber.ask(&["PSUBSCRIBE", &pattern])?;
        }
        let slow = subscriber.ask(&["PSUBSCRIBE", &format!("*?{letters}*")])?;
        ensure!(slow.starts_with("-ERR too_large a pattern"), "{slow}");
        let mut publisher = Resp::to(cluster, 1)?;
        publisher.send(command(&["PUBLISH", &"a".repeat(500_000), "x"]))?;
        others_are_served(cluster)?;
        ensure!(publisher.answer()? == ":0");
        for _ in 0..20 {
            ensure!(publisher.ask(&["SET", &letters[..4_000], "x"])? == "+OK");
        }
        others_are_served(cluster)
    });
}

#[test]
fn long_names_of_channels_are_refused() {
    story(1, |cluster| {
        let before = cluster.node(1)?.peak_memory_kib()?;
        let mut client = Resp::to(cluster, 1)?;
        let long = client.ask(&["SUBSCRIBE", &"c".repeat(14 << 20)])?;
        ensure!(
            long.starts_with("-ERR too_large the limit of a channel's name"),
            "{long}"
        );
        // Almost as many and as long names as are allowed. Each is in memory only once.
        let names: Vec<String> = (0..1_000)
            .map(|id| format!("{id}{}", "c".repeat(70_000)))
            .collect();
        for names in names.chunks(100) {
            let words: Vec<&str> = ["SUBSCRIBE"]
                .into_iter()
                .chain(names.iter().map(String::as_str))
                .collect();
            client.send(command(&words))?;
            client.answers(names.len())?;
        }
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        ensure!(grown < 400 << 10, "{grown} KiB more");
        others_are_served(cluster)
    });
}

/// An HTTP/2 client decides how much of each answer it accepts.
#[test]
fn unread_answers_do_not_block_other_clients() {
    const VALUE_BYTES: usize = 2_000_000;
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let value = "v".repeat(VALUE_BYTES);
        ensure!(Resp::to(cluster, 1)?.ask(&["SET", "large", &value])? == "+OK");
        let before = cluster.node(1)?.peak_memory_kib()?;
        let mut unread = Vec::new();
        for _ in 0..60 {
            // SETTINGS_INITIAL_WINDOW_SIZE is 0.
            let mut client = Http2::open(&address, &[0, 4, 0, 0, 0, 0])?;
            for number in 0..32u32 {
                client.ask(number * 2 + 1, "/v1/call/kv/get?arg=large")?;
            }
            unread.push(client.stream);
            let mut client = TcpStream::connect(&address)?;
            client.write_all(&command(&["GET", "large"]).repeat(10))?;
            unread.push(client);
        }
        for _ in 0..20 {
            others_are_served(cluster)?;
        }
        // The 2,520 answers have 5 GB together.
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        ensure!(grown < 900 << 10, "{grown} KiB more");
        // There is room for a large answer again, because clients that do not read lose theirs.
        let mut reader = Resp::to(cluster, 1)?;
        wait_for("a large value is read", WAIT_TIMEOUT, || {
            reader
                .ask(&["GET", "large"])
                .is_ok_and(|answer| answer.len() > VALUE_BYTES)
        })?;
        Ok(())
    });
}

#[test]
fn unfinished_uploads_do_not_block_other_clients() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let head = format!(
            "POST /v1/call/kv/set?arg=k HTTP/1.1\r\nHost: {address}\r\n\
             Content-Type: application/octet-stream\r\nContent-Length: 4000001\r\n\r\n"
        );
        let body = vec![b'x'; 4_000_000];
        let mut uploads = Vec::new();
        for _ in 0..100 {
            let mut upload = TcpStream::connect(&address)?;
            upload.set_write_timeout(Some(Duration::from_secs(2)))?;
            upload.write_all(head.as_bytes())?;
            // The node may refuse some of them before everything is sent.
            let _ = upload.write_all(&body);
            uploads.push(upload);
        }
        for _ in 0..20 {
            others_are_served(cluster)?;
        }
        let mut first = uploads.swap_remove(0);
        first.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let mut answer = Vec::new();
        first.read_to_end(&mut answer)?;
        let answer = http::parse(&answer)?;
        ensure!([408, 429].contains(&answer.status), "{answer:?}");
        Ok(())
    });
}

/// The connections that [`start_with_few_files`] allows.
pub(crate) const PLACES: usize = 768;

/// Starts node 1 with the limit of open files that many systems have by default.
pub(crate) fn start_with_few_files(cluster: &mut Cluster) -> Result<String> {
    let mut launch = cluster.launch(1)?;
    let words = ["sh", "-c", "ulimit -n 1024 && exec \"$@\"", "sh"];
    launch.through = words.map(String::from).into();
    cluster.start(launch)?;
    cluster.wait_voters(1)?;
    cluster.address(1)
}

/// Busy connections use all places.
#[test]
fn a_node_without_free_connections_still_answers_status() {
    story(0, |cluster| {
        let address = start_with_few_files(cluster)?;
        let mut busy = Vec::new();
        for _ in 0..PLACES {
            let mut client = Resp::connect(&address)?;
            let answer = client.ask(&["SUBSCRIBE", "news"])?;
            ensure!(answer == "[\"subscribe\" \"news\" :1]", "{answer}");
            busy.push(client);
        }
        let refused = Resp::to(cluster, 1)?.ask(&["PING"])?;
        ensure!(refused == "-ERR max number of clients reached", "{refused}");
        for _ in 0..10 {
            operators_are_served(cluster)?;
        }
        let other = get(&address, "/v1/call/kv/get?arg=k")?;
        ensure!(other.status == 429, "{other:?}");
        // The existing connections still work.
        ensure!(cluster.hostctl().call(&["publish", "news", "x"])? == "OK");
        for client in &mut busy {
            ensure!(client.answer()? == "[\"message\" \"news\" \"x\"]");
        }
        drop(busy.pop());
        wait_for("there is a place again", WAIT_TIMEOUT, || {
            let answer = Resp::to(cluster, 1).and_then(|mut client| client.ask(&["PING"]));
            answer.is_ok_and(|answer| answer == "+PONG")
        })?;
        Ok(())
    });
}

/// Request headers that never end.
#[test]
fn endless_headers_use_no_memory() {
    story(1, |cluster| {
        let address = cluster.address(1)?;
        let before = cluster.node(1)?.peak_memory_kib()?;
        let mut clients = Vec::new();
        for _ in 0..200 {
            let mut client = Http2::open(&address, b"")?;
            for number in 0..32u32 {
                // A header field with a value of 8 KiB.
                let block = [&[0x00, 1, b'x', 0x7f, 0x81, 0x3f][..], &[b'y'; 8_192]].concat();
                if client
                    .stream
                    .write_all(&frame(HEADERS, 0, number * 2 + 1, &block))
                    .is_err()
                {
                    break;
                }
            }
            clients.push(client.stream);
        }
        others_are_served(cluster)?;
        let grown = cluster.node(1)?.peak_memory_kib()? - before;
        ensure!(grown < 200 << 10, "{grown} KiB more");
        Ok(())
    });
}
