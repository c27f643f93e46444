//! Small answers wait until the other connections that are ready have run their requests.
//!
//! The clock is paused, so that no connection uses up its time slice.

use std::os::fd::AsFd;

use hostd_gateway::Limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::paused_clock;
use crate::support::World;
use crate::support::socket::{Socket, call};

const HTTP: &str =
    "POST /v1/call/any/answered HTTP/1.1\r\nHost: any\r\nAuthorization: Bearer right\r\n\r\n";

/// Lets the command `answered` see what this client has received.
fn observe(world: &World, client: &TcpStream) {
    let copy = client.as_fd().try_clone_to_owned().unwrap();
    world.service.observed.lock().unwrap().push(copy.into());
}

/// The node sends a small answer in one piece.
async fn answer(client: &mut TcpStream) -> String {
    let mut bytes = Vec::with_capacity(1 << 10);
    client.read_buf(&mut bytes).await.unwrap();
    String::from_utf8(bytes).unwrap()
}

async fn connect(world: &World, first_request: &str) -> TcpStream {
    let mut client = TcpStream::connect(world.address).await.unwrap();
    client.write_all(first_request.as_bytes()).await.unwrap();
    answer(&mut client).await;
    client
}

// Elsewhere, bytes on loopback may arrive after the write has returned.
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
#[tokio::test]
async fn requests_that_arrive_together_all_run_before_one_is_answered() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    for (login, request, expected) in [
        ("AUTH right\r\n", "answered\r\n", ":0\r\n"),
        (HTTP, HTTP, "\r\n\r\n0"),
    ] {
        let mut clients = [connect(&world, login).await, connect(&world, login).await];
        // The node shares the test's thread, and these writes do not yield.
        for client in &mut clients {
            observe(&world, client);
            client.write_all(request.as_bytes()).await.unwrap();
        }
        for client in &mut clients {
            let answer = answer(client).await;
            assert!(answer.ends_with(expected), "{answer}");
        }
    }

    let greeted = || Socket::greeted(world.address, Some("right"));
    let mut sockets = [greeted().await, greeted().await];
    for socket in &mut sockets {
        observe(&world, socket.stream.get_ref());
        socket.send(call(1, "answered", "")).await;
    }
    for socket in &mut sockets {
        assert_eq!(socket.answer().await["result"], 0);
    }
}

#[tokio::test]
async fn a_client_that_is_revoked_while_its_answer_waits_still_gets_it() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    let mut client = connect(&world, "AUTH right\r\n").await;
    client.write_all(b"revoke\r\n").await.unwrap();
    assert_eq!(answer(&mut client).await, "+OK\r\n");
}

#[tokio::test]
async fn a_client_that_closes_its_side_after_its_request_is_answered() {
    paused_clock::start();
    let world = World::new(Limits::default()).await;
    for (request, expected) in [
        ("AUTH right\r\nanswered\r\n", ":0\r\n"),
        (HTTP, "\r\n\r\n0"),
    ] {
        let mut client = TcpStream::connect(world.address).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with(expected), "{request}: {answer}");
    }
}
