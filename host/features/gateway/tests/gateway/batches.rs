//! Writes that arrive together over QUIC are submitted together.

use std::sync::Arc;

use futures_util::stream::{self, Pending};
use hostd_gateway::{
    Authenticator, Caller, Catalogue, Gateway, Limits, Require, Service, Settings, Submission,
    Submitted,
};
use hostd_pki::Credentials;
use hostd_protocol::{
    Call, CallError, Consistency, Once, Rejection, Reply, Request, Response, Watch, WatchItem,
};
use hostd_quic::Profile;
use hostd_schema::{ResolvedCall, ResolvedCommand};
use serde_bytes::ByteBuf;

use crate::blocking::Lists;
use crate::support::{RawClient, open};

/// Replies to each call with its request id and the size of its batch.
#[derive(Clone)]
struct Batches;

impl Catalogue for Batches {
    fn resolve(&self, plugin: Option<&str>, name: &str) -> Result<ResolvedCommand, Rejection> {
        Lists::default().resolve(plugin, name)
    }
}

impl Authenticator for Batches {}

impl Service for Batches {
    type Watching = Pending<Result<WatchItem, CallError>>;

    async fn submit(&self, calls: &mut [ResolvedCall], _: Submission<'_>) -> Submitted {
        tokio::task::yield_now().await;
        let mut done = Submitted::with_capacity(calls.len());
        for call in &*calls {
            done.results.push(Ok(reply(&call.call, calls.len())));
        }
        done
    }

    async fn handle(&self, _: &Caller, _: Request) -> Result<Response, CallError> {
        Ok(Response::Done)
    }

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Self::Watching, CallError> {
        Ok(stream::pending())
    }
}

fn reply(call: &Call, batch_size: usize) -> Reply {
    Reply::Text(format!("{:?} among {batch_size}", call.once))
}

fn numbered(commands: &[&str]) -> Vec<Call> {
    let calls = commands.iter().zip(1..).map(|(command, sequence)| Call {
        plugin: None,
        command: (*command).to_owned(),
        arguments: vec![ByteBuf::from("k"), ByteBuf::from("1")],
        consistency: Consistency::Linearizable,
        once: Some(Once::Session {
            session: 1,
            sequence,
            acknowledged: 0,
        }),
        timeout_ms: 10_000,
    });
    calls.collect()
}

/// Sends the calls in one packet, and ends the stream. Each must run in a batch of its size in `sizes`.
async fn assert_batches(limits: Limits, calls: &[Call], sizes: &[usize]) {
    let (pki, cluster, listeners) = open(Require::Nothing).await;
    let address = listeners.quic.local_addr().unwrap();
    let settings = Settings::new(cluster, limits);
    let gateway = Gateway::serve(listeners, settings, Batches, Arc::new(|_, _| {}));
    let admin = Credentials::from_dir_client(pki.path(), "admin").unwrap();
    let config = hostd_quic::client_config(admin.client_config().unwrap(), Profile::Client);
    let endpoint = hostd_quic::bind("127.0.0.1:0".parse().unwrap(), None).unwrap();
    let connection = hostd_quic::connect(&endpoint, config, address).await;
    let mut client = RawClient::open(connection.unwrap()).await;
    // After this, no part of the handshake takes room in the packet.
    client.ask(&[(99, Request::Members)]).await;
    client.answers(1).await;

    let requests: Vec<_> = (0u64..)
        .zip(calls.iter().cloned().map(Request::Call))
        .collect();
    client.ask(&requests).await;
    client.send.finish().unwrap();
    for (id, answer) in client.answers(calls.len()).await {
        let (call, size) = (&calls[id as usize], sizes[id as usize]);
        match answer.unwrap() {
            Response::Blocks { .. } => assert_eq!(call.command, "blpop"),
            answer => assert_eq!(answer, Response::Reply(reply(call, size))),
        }
    }
    assert_eq!(client.answer().await, None);
    assert_eq!(gateway.load().requests(), 0);
}

#[tokio::test]
async fn only_numbered_writes_of_one_command_with_similar_timeouts_share_a_batch() {
    let commands = ["a", "b", "xrevrange", "blpop", "c", "d", "e", "f"];
    let mut calls = numbered(commands.map(|command| [command; 2]).as_flattened());
    calls[1].timeout_ms = 9_990;
    calls[9].timeout_ms = 1_000;
    calls[11].once = None;
    calls[13].once = Some(Once::Key("key".into()));
    calls[15].plugin = Some("kv@1".into());
    let mut sizes = [1; 16];
    sizes[..4].fill(2);
    assert_batches(Limits::default(), &calls, &sizes).await;
}

#[tokio::test]
async fn a_batch_is_limited_and_its_answers_wait_for_room() {
    let limits = Limits {
        backlog_bytes_max: 1,
        ..Limits::default()
    };
    let mut sizes = [16; 20];
    sizes[16..].fill(4);
    assert_batches(limits, &numbered(&["push"; 20]), &sizes).await;
}
