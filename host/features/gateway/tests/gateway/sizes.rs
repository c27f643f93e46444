//! Requests that are too large: the error has their size and the limit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hostd_gateway::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::{World, call};

async fn world() -> World {
    World::new(Limits {
        request_bytes_max: 100_000,
        ..Limits::default()
    })
    .await
}

/// Sends everything at once and returns all answers.
async fn answers(world: &World, sent: &str) -> String {
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    stream.write_all(sent.as_bytes()).await.unwrap();
    let mut answers = String::new();
    stream.read_to_string(&mut answers).await.unwrap();
    answers
}

#[tokio::test]
async fn a_large_request_over_quic_is_told_its_limit() {
    let world = world().await;
    let mut client = world.client().await;
    client.ask(&[(1, call("echo", &vec![0; 150_000]))]).await;
    let (_, answer) = client.answer().await.unwrap();
    let error = answer.unwrap_err();
    assert_eq!(error.code(), "too_large");
    let message = error.message();
    assert!(message.starts_with("the request has 1500"), "{message}");
    assert!(message.ends_with("; the limit is 100000"), "{message}");
}

#[tokio::test]
async fn a_small_request_with_a_huge_list_is_refused_before_the_service_sees_it() {
    let world = World::new(Limits::default()).await;
    let mut client = world.client().await;
    let upload = hostd_protocol::site::SiteChange::Upload(vec![Vec::new().into(); 1 << 20]);
    client
        .ask(&[(1, hostd_protocol::Request::Site(upload))])
        .await;
    let error = client.answer().await.unwrap().1.unwrap_err();
    assert!(
        error.message().starts_with("the lists of this request"),
        "{error}"
    );
    assert_eq!(world.service.handled.load(Ordering::Relaxed), 0);
    client.ask(&[(2, call("echo", b"next"))]).await;
    assert!(client.answer().await.unwrap().1.is_ok());
}

#[tokio::test]
async fn a_large_body_over_http_is_told_its_limit() {
    let world = world().await;
    // The answer comes before the body.
    let request = format!(
        "POST /v1/call/any/echo HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer right\r\nConnection: close\r\nContent-Length: \
         150000\r\n\r\n",
        world.address
    );
    let answer = answers(&world, &request).await;
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
    let message =
        "the body is too large; the limit is 100000 bytes, and this one has 150000 or more";
    assert!(answer.contains(message), "{answer}");
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    let head = [
        length[1], length[2], length[3], kind, flags, 0, 0, 0, stream,
    ];
    [&head[..], payload].concat()
}

/// The next frame: kind, flags and payload.
async fn next_frame(stream: &mut TcpStream) -> (u8, u8, Vec<u8>) {
    let mut head = [0; 9];
    stream.read_exact(&mut head).await.unwrap();
    let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
    let mut payload = vec![0; length as usize];
    stream.read_exact(&mut payload).await.unwrap();
    (head[3], head[4], payload)
}

/// Begins a POST over HTTP/2 with further header fields, encoded. Returns the answer's body, which comes before that of the
/// request.
async fn begin_http_2(world: &World, fields: &[u8]) -> (TcpStream, String) {
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    let path = b"/v1/call/any/echo";
    // By the static table (RFC 7541, appendix A): POST, http, :path, :authority and authorization.
    let block = [
        &[0x83, 0x86, 0x04, path.len() as u8][..],
        path,
        b"\x01\x03any\x0f\x08\x0cBearer right",
        fields,
    ]
    .concat();
    let mut request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    request.extend(frame(4, 0, 0, b""));
    request.extend(frame(1, 4, 1, &block));
    stream.write_all(&request).await.unwrap();
    let mut body = Vec::new();
    loop {
        let (kind, flags, payload) = next_frame(&mut stream).await;
        if kind == 0 {
            body.extend(payload);
        }
        if kind <= 1 && flags & 1 == 1 {
            return (stream, String::from_utf8(body).unwrap());
        }
    }
}

#[tokio::test]
async fn a_large_body_over_http_2_is_told_its_limit_and_the_client_may_finish() {
    let world = World::new(Limits {
        request_bytes_max: 10_000,
        ..Limits::default()
    })
    .await;
    let content_length = b"\x0f\x0d\x0520000";
    let (mut stream, answer) = begin_http_2(&world, content_length).await;
    let message = "the body is too large; the limit is 10000 bytes, and this one has 20000 or more";
    assert!(answer.contains(message), "{answer}");
    let half = [7; 10_000];
    let mut rest = frame(0, 0, 1, &half);
    rest.extend(frame(0, 1, 1, &half));
    rest.extend(frame(6, 0, 0, b"all sent"));
    stream.write_all(&rest).await.unwrap();
    loop {
        let (kind, flags, payload) = next_frame(&mut stream).await;
        assert_ne!(kind, 3, "the stream was reset");
        if kind == 6 && flags == 1 {
            assert_eq!(payload, b"all sent");
            break;
        }
    }
}

#[tokio::test]
async fn a_large_header_over_http_is_refused() {
    let world = world().await;
    let fields = "X-Field: value\r\n".repeat(100);
    let request = format!("GET /livez HTTP/1.1\r\nHost: any\r\n{fields}\r\n");
    let answer = answers(&world, &request).await;
    assert!(answer.starts_with("HTTP/1.1 431 "), "{answer}");
    // `accept-encoding: gzip, deflate`, which counts 60 bytes.
    let (_, answer) = begin_http_2(&world, &[0x90; 600]).await;
    let message = "the header fields are too large; the limit is 32768 bytes, and these have 36";
    assert!(answer.contains(message), "{answer}");
}

#[tokio::test]
async fn an_invalid_http_request_is_refused() {
    let world = world().await;
    let answer = answers(&world, "GET /livez HTTP/1.1\r\nno field\r\n\r\n").await;
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
}

#[tokio::test]
async fn a_large_command_over_the_redis_protocol_is_told_its_limit() {
    let world = world().await;
    let mut sent = "AUTH right\r\n".to_owned();
    let mut expected = vec!["+OK".to_owned()];
    let names = vec!["x"; 1_025].join(" ");
    let long = "x".repeat(300);
    for (command, refusal) in [
        // Each word counts 32 bytes more.
        (
            format!("*2\r\n$4\r\nECHO\r\n$150000\r\n{}", "x".repeat(150_000)),
            "the limit of a command is 100000 bytes, and this one has 150068",
        ),
        (
            format!("CLIENT SETNAME {long}"),
            "the limit of a name is 256 bytes, and this one has 300",
        ),
        (
            format!("*2\r\n$9\r\nSUBSCRIBE\r\n$80000\r\n{}", "x".repeat(80_000)),
            "the limit of a channel's name is 73728 bytes, and this one has 80000",
        ),
        (
            format!("COMMAND INFO {names}"),
            "the limit is 1024 names, and these are 1025; send none to get all commands",
        ),
        (
            format!("RAFT INFO {long}"),
            "the limit is 64 patterns of 256 bytes, and these are 1 of up to 300",
        ),
    ] {
        sent += &command;
        sent += "\r\n";
        expected.push(format!("-ERR too_large {refusal}"));
    }
    sent += "QUIT\r\n";
    expected.push("+OK".to_owned());
    let answers = answers(&world, &sent).await;
    assert_eq!(answers.lines().collect::<Vec<_>>(), expected);
}

/// Reads up to the head of the next answer, and returns whether its status is 200.
async fn is_next_answer_ok(stream: &mut TcpStream) -> bool {
    loop {
        if let (1, _, block) = next_frame(stream).await {
            return block[0] == 0x88;
        }
    }
}

#[tokio::test]
async fn requests_over_http_2_wait_for_an_unread_answer_and_run_one_by_one() {
    crate::paused_clock::start();
    let world = World::new(Limits {
        backlog_bytes_max: 10_000,
        ..Limits::default()
    })
    .await;
    let ask = |stream| {
        let path = b"/v1/call/any/big?arg=100000";
        let rest = b"\x01\x03any\x0f\x08\x0cBearer right";
        let block = [&[0x83, 0x86, 0x04, path.len() as u8][..], path, rest];
        frame(1, 5, stream, &block.concat())
    };
    let handled = async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        world.service.handled.load(Ordering::Relaxed)
    };
    let mut stream = TcpStream::connect(world.address).await.unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    // SETTINGS_INITIAL_WINDOW_SIZE is 0.
    let first = [preface, frame(4, 0, 0, &[0, 4, 0, 0, 0, 0]), ask(1)];
    stream.write_all(&first.concat()).await.unwrap();
    assert!(is_next_answer_ok(&mut stream).await);
    let later = [3, 5, 7].map(ask);
    stream.write_all(&later.concat()).await.unwrap();
    assert_eq!(handled().await, 1);

    let cancel = frame(3, 0, 1, &[0, 0, 0, 8]);
    stream.write_all(&cancel).await.unwrap();
    assert!(is_next_answer_ok(&mut stream).await);
    assert_eq!(handled().await, 2);

    let windows = [
        frame(4, 0, 0, &[0, 4, 1, 0, 0, 0]),
        frame(8, 0, 0, &[1, 0, 0, 0]),
    ];
    stream.write_all(&windows.concat()).await.unwrap();
    assert!(is_next_answer_ok(&mut stream).await);
    assert!(is_next_answer_ok(&mut stream).await);
}
