//! The Redis protocol: limits, and commands that depend on earlier ones.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::support::World;

/// Commands as clients send them, one after another.
fn commands(commands: &[&[&str]]) -> String {
    let mut encoded = String::new();
    for words in commands {
        write!(encoded, "*{}\r\n", words.len()).unwrap();
        for word in *words {
            write!(encoded, "${}\r\n{word}\r\n", word.len()).unwrap();
        }
    }
    encoded
}

/// Sends everything at once and returns all answers.
async fn answers(world: &World, sent: String) -> String {
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(sent.as_bytes()).await.unwrap();
    let mut answers = Vec::new();
    stream.read_to_end(&mut answers).await.unwrap();
    String::from_utf8(answers).unwrap()
}

#[tokio::test]
async fn a_node_that_closes_ends_open_connections() {
    let world = World::new(Limits::default()).await;
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(b"AUTH right\r\n").await.unwrap();
    stream.read_exact(&mut [0; 5]).await.unwrap();

    world.service.closed.store(true, Ordering::Relaxed);
    stream.write_all(b"PING\r\n").await.unwrap();
    let read = stream.read(&mut [0; 16]).await;
    assert!(matches!(read, Ok(0) | Err(_)), "it was answered");
}

#[tokio::test]
async fn a_connection_that_exceeds_every_time_slice_answers_and_then_rests() {
    const EXPECTED: &[u8] = b"+PONG\r\n$1\r\n\x07\r\n+PONG\r\n";
    let world = World::new(Limits::default()).await;
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(b"AUTH right\r\n").await.unwrap();
    stream.read_exact(&mut [0; 5]).await.unwrap();

    world.service.slow.store(true, Ordering::Relaxed);
    let sent = commands(&[&["PING"], &["big", "1"], &["PING"]]);
    stream.write_all(sent.as_bytes()).await.unwrap();
    let mut replies = [0; EXPECTED.len()];
    let read = timeout(Duration::from_mins(1), stream.read_exact(&mut replies));
    read.await.expect("it makes progress").unwrap();
    assert_eq!(replies, EXPECTED);

    // Each poll verifies the caller.
    world.service.verified.store(0, Ordering::Relaxed);
    tokio::time::sleep(Duration::from_millis(200)).await;
    let polls = world.service.verified.load(Ordering::Relaxed);
    assert!(polls < 10, "an idle connection was polled {polls} times");
}

#[tokio::test]
async fn only_a_client_that_has_logged_in_may_send_large_commands() {
    const REFUSED: &str = "-NOAUTH Authentication required.\r\n";
    let world = World::new(Limits::default()).await;
    let large = "x".repeat(100_000);
    let echo: &[&str] = &["ECHO", &large];
    let quit: &[&str] = &["QUIT"];

    let known = answers(&world, commands(&[&["AUTH", "right"], echo, quit])).await;
    assert_eq!(known, format!("+OK\r\n$100000\r\n{large}\r\n+OK\r\n"));

    // A command in front changes nothing.
    let unknown = answers(&world, commands(&[&["PING"], echo, quit])).await;
    let closed = unknown.strip_prefix(REFUSED);
    let closed = closed.expect("PING is refused first");
    assert!(closed.starts_with("-ERR Protocol error"), "{closed}");
}

#[tokio::test]
async fn a_client_learns_that_its_command_ran_although_there_is_no_memory_for_the_reply() {
    let world = World::new(Limits {
        memory_bytes_max: 1 << 20,
        ..Limits::default()
    })
    .await;
    let sent = commands(&[
        &["AUTH", "right"],
        &["big", "4000000"],
        &["big", "3"],
        &["QUIT"],
    ]);
    let answers = answers(&world, sent).await;
    let expected = "+OK\r\n-ERR timeout the command has run, but the node has no memory";
    assert!(answers.starts_with(expected), "{}", &answers[..200]);
    assert!(answers.ends_with("\r\n$3\r\n\u{7}\u{7}\u{7}\r\n+OK\r\n"));
}

/// Many client libraries ignore the error of SELECT and go on with FLUSHDB.
#[tokio::test]
async fn after_a_refused_select_nothing_runs_before_select_0() {
    let world = World::new(Limits::default()).await;
    for refused in [&["SELECT", "1"][..], &["SELECT", "x"], &["SELECT"]] {
        let sent = commands(&[
            &["AUTH", "right"],
            refused,
            &["big", "3"],
            &["MULTI"],
            &["WATCH", "k"],
            &["PING"],
            &["HELLO"],
            &["SELECT", "0"],
            &["big", "1"],
            &["QUIT"],
        ]);
        let answers = answers(&world, sent).await;
        let begins: Vec<_> = answers
            .split("\r\n")
            .filter(|line| line.starts_with(['+', '-', '*']))
            .map(|line| line.chars().take(17).collect::<String>())
            .collect();
        let [ok, error, big, multi, watch, rest @ ..] = begins.as_slice() else {
            panic!("{answers}");
        };
        assert!(ok == "+OK" && error.starts_with("-ERR "), "{answers}");
        assert_eq!(big, "-ERR 'big' was no", "{answers}");
        assert_eq!(multi, "-ERR 'MULTI' was ", "{answers}");
        assert_eq!(watch, "-ERR 'WATCH' was ", "{answers}");
        assert_eq!(rest, ["+PONG", "*14", "*0", "+OK", "+OK"], "{answers}");
        assert!(answers.ends_with("\r\n$1\r\n\u{7}\r\n+OK\r\n"), "{answers}");
    }
    // RESET also returns to database 0.
    let sent = commands(&[
        &["AUTH", "right"],
        &["SELECT", "1"],
        &["RESET"],
        &["AUTH", "right"],
        &["big", "1"],
        &["QUIT"],
    ]);
    let answers = answers(&world, sent).await;
    let expected = "\r\n+RESET\r\n+OK\r\n$1\r\n\u{7}\r\n+OK\r\n";
    assert!(answers.ends_with(expected), "{answers}");
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn after_a_refused_watch_the_next_exec_does_not_run() {
    let world = World::new(Limits::default()).await;
    let long = "k".repeat(2 << 20);
    let exec: [&[&str]; 3] = [&["MULTI"], &["PING"], &["EXEC"]];
    for refused in [&["WATCH", "k"][..], &["WATCH"], &["WATCH", &long]] {
        let mut sent = vec![&["AUTH", "right"][..], refused];
        sent.extend(exec);
        // The next one has no keys to watch. The test service has no transactions and says so.
        sent.extend(exec);
        sent.push(&["QUIT"]);
        let answers = answers(&world, commands(&sent)).await;
        let (_, answers) = answers.split_once("-ERR ").expect("WATCH is refused");
        let (_, answers) = answers.split_once("\r\n").unwrap();
        let expected =
            "+OK\r\n+QUEUED\r\n-EXECABORT Transaction discarded because of previous errors";
        assert!(answers.starts_with(expected), "{answers}");
        let expected =
            "+OK\r\n+QUEUED\r\n-ERR unsupported this node runs no transactions\r\n+OK\r\n";
        assert!(answers.ends_with(expected), "{answers}");
    }
}

/// Many libraries do so. The answers are larger than what the operating system buffers.
#[tokio::test]
async fn a_client_may_send_a_whole_pipeline_before_it_reads() {
    const COUNT: usize = 50_000;
    let world = World::new(Limits::default()).await;
    let text = "x".repeat(500);
    let echo = commands(&[&["ECHO", &text]]);
    let sent = commands(&[&["AUTH", "right"]]) + &echo.repeat(COUNT) + &commands(&[&["QUIT"]]);
    let answers = timeout(Duration::from_mins(1), answers(&world, sent));
    let answers = answers.await.expect("it is stuck");
    let each = format!("$500\r\n{text}\r\n");
    assert_eq!(answers.len(), 10 + COUNT * each.len());
    assert!(answers.ends_with(&(each + "+OK\r\n")));
}
