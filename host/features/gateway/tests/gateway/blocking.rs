//! Blocking commands, with a service that has a few lists and streams in memory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Gateway, Limits, Require, Service, Settings,
};
use hostd_protocol::{
    Access, Argument, ArgumentKind, ArgumentType, Call, CallError, Change, ChangeEvent, Changed,
    CommandDescription, PluginDescription, Rejection, Reply, Request, Response, Revision, Watch,
    WatchItem,
};
use hostd_schema::{CommandSpec, ResolvedCommand, Schema};
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::paused_clock;
use crate::support::live::{end_user, token};
use crate::support::socket::Socket;
use crate::support::{eventually, open};

/// Commands: `push key element…`, `blpop key… timeout`, `brpoplpush source destination timeout`, `xread BLOCK ms STREAMS key
/// id`, and `xrevrange`, whose entries have their places in the list as IDs.
#[derive(Clone, Default)]
pub(crate) struct Lists(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    lists: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    /// Every change of a key, with whether the key exists after it.
    changes: Vec<(Vec<u8>, bool)>,
    changed: watch::Sender<()>,
    /// How many calls of blocking commands there were.
    attempts: usize,
    /// How long each of them takes.
    attempt_time: Duration,
}

impl State {
    fn run(&mut self, call: &Call) -> Reply {
        let arguments: Vec<Vec<u8>> = call.arguments.iter().map(|word| word.to_vec()).collect();
        let bytes = |bytes: &Vec<u8>| Reply::Bytes(bytes.clone());
        match call.command.to_ascii_lowercase().as_str() {
            "push" => {
                let list = self.lists.entry(arguments[0].clone()).or_default();
                list.extend_from_slice(&arguments[1..]);
                let length = list.len() as i64;
                self.note(&arguments[0], true);
                Reply::Integer(length)
            }
            "blpop" => {
                self.attempts += 1;
                let (_, keys) = arguments.split_last().unwrap();
                let Some(key) = keys.iter().find(|key| self.lists.contains_key(*key)) else {
                    return Reply::Nil;
                };
                Reply::Array(vec![bytes(key), Reply::Bytes(self.pop(key))])
            }
            "brpoplpush" => {
                self.attempts += 1;
                if !self.lists.contains_key(&arguments[0]) {
                    return Reply::Nil;
                }
                let element = self.pop(&arguments[0]);
                let list = self.lists.entry(arguments[1].clone()).or_default();
                list.push(element.clone());
                self.note(&arguments[1], true);
                Reply::Bytes(element)
            }
            "xread" => {
                self.attempts += 1;
                let after: usize = str::from_utf8(&arguments[4]).unwrap().parse().unwrap();
                let stream = self.lists.get(&arguments[3]);
                let entry = stream.and_then(|stream| stream.get(after));
                entry.map_or(Reply::Nil, bytes)
            }
            "xrevrange" => {
                let stream = self.lists.get(&arguments[0]);
                let newest = stream.map(|stream| stream.len().to_string());
                let entries = newest.map(|id| Reply::Array(vec![Reply::Text(id), Reply::Nil]));
                Reply::Array(entries.into_iter().collect())
            }
            other => panic!("unexpected command {other}"),
        }
    }

    fn pop(&mut self, key: &[u8]) -> Vec<u8> {
        let list = self.lists.get_mut(key).unwrap();
        let element = list.remove(0);
        let is_left = !list.is_empty();
        if !is_left {
            self.lists.remove(key);
        }
        self.note(key, is_left);
        element
    }

    fn note(&mut self, key: &[u8], exists: bool) {
        self.changes.push((key.to_vec(), exists));
        self.changed.send_replace(());
    }
}

impl Lists {
    fn state<T>(&self, look: impl FnOnce(&mut State) -> T) -> T {
        look(&mut self.0.lock().unwrap())
    }

    /// Waits until clients have called so many times.
    async fn attempts(&self, count: usize) {
        eventually(|| self.state(|state| state.attempts) >= count).await;
        assert_eq!(self.state(|state| state.attempts), count);
    }
}

impl Catalogue for Lists {
    fn resolve(&self, _: Option<&str>, name: &str) -> Result<ResolvedCommand, Rejection> {
        let argument = |(name, is_key): (&str, bool)| Argument {
            name: name.into(),
            kind: ArgumentKind::Required,
            value: ArgumentType::Bytes,
            is_key,
            secret: false,
        };
        let arguments: &[_] = match name {
            "BRPOPLPUSH" => &[("source", true), ("destination", true), ("timeout", false)],
            _ => &[],
        };
        let command = CommandDescription {
            name: name.to_ascii_lowercase(),
            access: if name.starts_with(['x', 'X']) {
                Access::Read
            } else {
                Access::Write
            },
            arguments: arguments.iter().copied().map(argument).collect(),
            summary: String::new(),
            details: String::new(),
            examples: Vec::new(),
        };
        // As a released build of kv, for which hostd has the declarations.
        let plugin = PluginDescription {
            name: "kv".into(),
            version: String::new(),
            summary: "Redis's lists".into(),
            state_version: 1,
            reads_state_versions: Vec::new(),
            migrates_state_versions: Vec::new(),
            migrates_by_key: false,
            commands: vec![command],
        };
        let schema = Arc::new(Schema::new(&plugin, None).unwrap());
        Ok(ResolvedCommand {
            spec: CommandSpec::all_of(&plugin, &schema).remove(0),
            database: 0,
            arguments_bytes_max: u64::MAX,
        })
    }
}

impl Authenticator for Lists {
    fn authenticate(&self, from: SocketAddr, _: Option<&str>, secret: &str) -> Option<Caller> {
        end_user(from, secret)
    }

    fn anonymous(&self) -> AnonymousAccess {
        AnonymousAccess {
            identity: Some("tester".into()),
            ..AnonymousAccess::default()
        }
    }
}

impl Service for Lists {
    type Watching = BoxStream<'static, Result<WatchItem, CallError>>;

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Self::Watching, CallError> {
        Ok(stream::pending().boxed())
    }

    async fn handle(&self, _: &Caller, request: Request) -> Result<Response, CallError> {
        let call = match request {
            Request::Call(call) => call,
            Request::Members => return Ok(Response::Members(Vec::new())),
            _ => panic!("unexpected request {request:?}"),
        };
        let attempt_time = self.state(|state| state.attempt_time);
        if call.command != "push" && !attempt_time.is_zero() {
            tokio::time::sleep(attempt_time).await;
        }
        Ok(Response::Reply(self.state(|state| state.run(&call))))
    }

    fn next_revision(&self) -> Revision {
        Revision::start_of(self.state(|state| state.changes.len() as u64))
    }

    fn changes(
        &self,
        _: hostd_protocol::Subject,
        from: Revision,
    ) -> Result<BoxStream<'static, Result<WatchItem, CallError>>, CallError> {
        let changed = self.state(|state| state.changed.subscribe());
        let begin = (self.clone(), changed, from.index);
        let next = |(lists, mut changed, index): (Self, watch::Receiver<()>, u64)| async move {
            let (key, exists) = loop {
                let found = lists.state(|state| state.changes.get(index as usize).cloned());
                match found {
                    Some(found) => break found,
                    None => changed.changed().await.ok()?,
                }
            };
            let key = key.into();
            let event = if exists {
                let value = None;
                ChangeEvent::Put { key, value }
            } else {
                let expired = false;
                ChangeEvent::Delete { key, expired }
            };
            let item = WatchItem::Changed(Changed {
                revision: Revision::start_of(index),
                changes: vec![Change {
                    plugin: "kv".into(),
                    event,
                }],
            });
            Some((Ok(item), (lists, changed, index + 1)))
        };
        Ok(stream::unfold(begin, next).boxed())
    }
}

struct World {
    lists: Lists,
    address: SocketAddr,
    gateway: Gateway,
    _pki: TempDir,
}

impl World {
    async fn new() -> Self {
        Self::holding(Limits::default().hold_timeout).await
    }

    async fn holding(hold_timeout: Duration) -> Self {
        let limits = Limits {
            hold_timeout,
            ..Limits::default()
        };
        let (pki, cluster, listeners) = open(Require::Nothing).await;
        let address = listeners.quic.local_addr().unwrap();
        let lists = Lists::default();
        let gateway = Gateway::serve(
            listeners,
            Settings::new(cluster, limits),
            lists.clone(),
            Arc::new(|_, _| {}),
        );
        Self {
            lists,
            address,
            gateway,
            _pki: pki,
        }
    }

    /// A client that has sent this.
    async fn client(&self, sent: &str) -> Client {
        let stream = TcpStream::connect(self.address).await.unwrap();
        let mut client = Client(BufReader::new(stream));
        client.send(sent).await;
        client
    }

    /// A client for each of these commands, blocked in this order. Their further attempts take this time.
    async fn blocked(&self, commands: &[&str], attempt_time: Duration) -> Vec<Client> {
        let mut clients = Vec::new();
        for command in commands {
            clients.push(self.client(command).await);
            self.lists.attempts(clients.len()).await;
        }
        self.lists.state(|state| state.attempt_time = attempt_time);
        clients
    }

    /// The lists that have elements, with their lengths.
    fn lengths(&self) -> Vec<String> {
        self.lists.state(|state| {
            let lists = state.lists.iter();
            let each = lists.map(|(key, list)| format!("{} {}", key.escape_ascii(), list.len()));
            each.collect()
        })
    }

    async fn push(&self, list: &str) {
        let mut client = self.client(&format!("push {list}")).await;
        assert!(client.line().await.starts_with(':'));
    }
}

struct Client(BufReader<TcpStream>);

impl Client {
    async fn send(&mut self, line: &str) {
        let line = format!("{line}\r\n");
        self.0.get_mut().write_all(line.as_bytes()).await.unwrap();
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).await.unwrap();
        line.trim_end().to_owned()
    }

    /// The element in the answer to BLPOP.
    async fn popped(&mut self) -> String {
        assert_eq!(self.line().await, "*2");
        for _ in 0..3 {
            self.line().await;
        }
        self.line().await
    }
}

#[tokio::test]
async fn clients_are_served_in_their_order_and_only_the_first_one_tries() {
    let world = World::new().await;
    let mut clients = Vec::new();
    for count in 1..=3 {
        clients.push(world.client("BLPOP jobs 0").await);
        world.lists.attempts(count).await;
    }
    world.push("jobs a").await;
    assert_eq!(clients[0].popped().await, "a");
    world.push("other x").await;
    world.lists.attempts(4).await;
    world.push("jobs b c").await;
    assert_eq!(clients[1].popped().await, "b");
    assert_eq!(clients[2].popped().await, "c");
    world.lists.attempts(6).await;
    assert_eq!(world.gateway.load().requests(), 0);
}

const SLOW: Duration = Duration::from_millis(10);
const FOREVER: Duration = Duration::from_hours(1);

#[tokio::test]
async fn a_push_is_answered_after_a_chain_of_clients_is_served() {
    let world = World::holding(FOREVER).await;
    let commands = [
        "BRPOPLPUSH a b 0",
        "BLPOP a 0",
        "BRPOPLPUSH b c 0",
        "BRPOPLPUSH c a 0",
    ];
    let _clients = world.blocked(&commands, SLOW).await;
    world.push("a x y").await;
    assert_eq!(world.lengths(), ["a 1"]);
    assert_eq!(world.lists.state(|state| state.attempts), 8);
}

#[tokio::test]
async fn a_push_over_http_and_a_blocking_move_are_held_too() {
    let world = World::holding(FOREVER).await;
    let _clients = world.blocked(&["BLPOP a 0", "BLPOP b 0"], SLOW).await;
    let post = "POST /v1/call/kv/push?arg=a&arg=x HTTP/1.0\r\n";
    assert!(world.client(post).await.line().await.contains(" 200 "));
    assert!(world.lengths().is_empty());
    world.push("c x").await;
    assert_eq!(world.client("BRPOPLPUSH c b 0").await.line().await, "$1");
    assert!(world.lengths().is_empty());
}

#[tokio::test]
async fn a_push_is_answered_although_an_attempt_never_ends() {
    let world = World::new().await;
    let _clients = world.blocked(&["BLPOP a 0"], FOREVER).await;
    world.push("a x").await;
    assert_eq!(world.lengths(), ["a 1"]);
}

#[tokio::test]
async fn a_client_that_is_gone_takes_nothing() {
    let world = World::new().await;
    let gone = world.client("BLPOP jobs 0").await;
    world.lists.attempts(1).await;
    let mut next = world.client("BLPOP jobs 0").await;
    world.lists.attempts(2).await;
    drop(gone);
    eventually(|| world.gateway.load().requests() == 1).await;
    world.push("jobs a").await;
    assert_eq!(next.popped().await, "a");
    world.lists.attempts(3).await;
}

#[tokio::test]
async fn a_wait_ends_in_time_and_later_commands_wait_for_it() {
    paused_clock::start();
    let world = World::new().await;
    let mut client = world
        .client("BLPOP jobs 0.05\r\nPING\r\nBLPOP jobs 0")
        .await;
    assert_eq!(client.line().await, "*-1");
    assert_eq!(client.line().await, "+PONG");
    world.lists.attempts(2).await;
    world.push("jobs a").await;
    assert_eq!(client.popped().await, "a");
}

#[tokio::test]
async fn the_newest_entry_is_that_of_the_beginning() {
    let world = World::new().await;
    world.push("news old").await;
    let mut clients = Vec::new();
    for count in 1..=2 {
        let client = world.client("XREAD BLOCK 0 STREAMS news $").await;
        clients.push(client);
        world.lists.attempts(count).await;
    }
    world.push("news one two").await;
    for client in &mut clients {
        assert_eq!(client.line().await, "$3");
        assert_eq!(client.line().await, "one");
    }
}

#[tokio::test]
async fn a_node_that_stops_answers_those_that_wait() {
    let world = World::new().await;
    let mut client = world.client("BLPOP jobs 0").await;
    world.lists.attempts(1).await;
    world.gateway.shutdown(Duration::from_mins(1)).await;
    assert!(client.line().await.starts_with("-UNBLOCKED "));
    assert_eq!(client.line().await, "");
}

#[tokio::test]
async fn a_client_can_unblock_another_one() {
    let world = World::new().await;
    let mut client = world
        .client("CLIENT ID\r\nBLPOP jobs 0\r\nBLPOP jobs 0")
        .await;
    let id = client.line().await.replace(':', "");
    world.lists.attempts(1).await;
    let mut other = world.client(&format!("CLIENT UNBLOCK {id}")).await;
    assert_eq!(other.line().await, ":1");
    assert_eq!(client.line().await, "*-1");
    world.lists.attempts(2).await;
    other.send(&format!("CLIENT UNBLOCK {id} ERROR")).await;
    assert_eq!(other.line().await, ":1");
    let unblocked = "-UNBLOCKED client unblocked via CLIENT UNBLOCK";
    assert_eq!(client.line().await, unblocked);
    for (asked, answer) in [
        (id.as_str(), ":0"),
        ("x", "-ERR value is not an integer or out of range"),
    ] {
        other.send(&format!("CLIENT UNBLOCK {asked}")).await;
        assert_eq!(other.line().await, answer);
    }
}

#[tokio::test]
async fn clients_of_http_and_resp_share_a_queue_and_one_that_is_gone_takes_nothing() {
    let world = World::new().await;
    let post = "POST /v1/call/kv/blpop?arg=jobs&arg=0 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
    let gone = world.client(post).await;
    world.lists.attempts(1).await;
    let mut http = world.client(post).await;
    world.lists.attempts(2).await;
    let mut resp = world.client("BLPOP jobs 0").await;
    world.lists.attempts(3).await;
    drop(gone);
    eventually(|| world.gateway.load().requests() == 2).await;
    world.push("jobs a b").await;
    let mut answer = String::new();
    http.0.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with(r#"["jobs","a"]"#), "{answer}");
    assert_eq!(resp.popped().await, "b");
}

#[tokio::test]
async fn a_client_that_closes_its_side_stops_waiting_but_gets_what_it_has_taken() {
    paused_clock::start();
    let post = "POST /v1/call/kv/blpop?arg=jobs&arg=0 HTTP/1.0\r\n";
    for request in [post, "BLPOP jobs 0"] {
        let world = World::holding(Duration::ZERO).await;
        let answer = async |mut client: Client| {
            let mut answer = String::new();
            client.0.get_mut().shutdown().await.unwrap();
            client.0.read_to_string(&mut answer).await.unwrap();
            answer
        };
        let attempt_time = Duration::from_secs(1);
        let mut clients = world.blocked(&[request; 2], attempt_time).await;
        let ended = answer(clients.remove(0)).await;
        if request == post {
            assert!(ended.contains("has closed its side"), "{ended}");
        } else {
            assert_eq!(ended, "", "Redis sends nothing");
        }
        world.push("jobs element").await;
        tokio::time::sleep(attempt_time / 2).await;
        let taken = answer(clients.remove(0)).await;
        assert!(taken.contains("element"), "{taken}");
    }
}

#[tokio::test]
async fn a_client_that_has_pipelined_requests_and_closes_its_side_takes_nothing() {
    paused_clock::start();
    let world = World::new().await;
    let pop = "POST /v1/call/kv/blpop?arg=jobs&arg=0 HTTP/1.1\r\nHost: localhost\r\n";
    let mut client = world.client(&format!("{pop}\r\n{pop}")).await;
    world.lists.attempts(1).await;
    // Its body must still arrive in full, although the node has seen the end of the stream by then.
    let chunks = "1\r\nx\r\n1\r\ny\r\n0\r\n";
    let push = format!(
        "POST /v1/call/kv/push?arg=other HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}"
    );
    client.send(&push).await;
    client.0.get_mut().shutdown().await.unwrap();
    // The clock is paused, so this ends only when the node has read all that it wants to.
    tokio::time::sleep(SLOW).await;
    world.push("jobs a").await;
    let mut answers = String::new();
    let read = client.0.read_to_string(&mut answers);
    let ended = tokio::time::timeout(Duration::from_secs(2), read).await;
    assert_eq!(world.lengths(), ["jobs 1", "other 1"], "{answers}");
    ended.unwrap().unwrap();
    assert_eq!(answers.matches("has closed its side").count(), 2);
}

#[tokio::test]
async fn a_blocked_call_over_http_ends_with_its_token() {
    paused_clock::start();
    let world = World::new().await;
    let post = format!(
        "POST /v1/call/kv/blpop?arg=jobs&arg=0 HTTP/1.0\r\nAuthorization: Bearer {}\r\n",
        token("ada", "", FOREVER.as_secs())
    );
    let mut answer = String::new();
    let mut http = world.client(&post).await;
    world.lists.attempts(1).await;
    tokio::time::advance(FOREVER).await;
    let ended = tokio::time::timeout(Duration::from_mins(1), http.0.read_to_string(&mut answer));
    ended.await.unwrap().unwrap();
    assert!(answer.starts_with("HTTP/1.0 401 "), "{answer}");
    world.lists.attempts(1).await;
}

#[tokio::test]
async fn a_websocket_learns_that_a_call_blocks_and_sends_it_again() {
    let world = World::new().await;
    let mut socket = Socket::greeted(world.address, None).await;
    let mut pop = json!({ "id": 1, "op": "call", "command": "blpop", "args": ["jobs", 30] });
    let blocks = json!({ "id": 1, "blocks": { "wait_ms": 30_000 } });
    assert_eq!(socket.ask(&pop).await, blocks);
    pop["args"][1] = 0.into();
    assert_eq!(socket.ask(&pop).await["blocks"], json!({ "wait_ms": null }));
    pop["wait_ms"] = 1.into();
    assert_eq!(socket.ask(&pop).await, json!({ "id": 1, "result": null }));
    pop["wait_ms"] = ((1_u64 << 53) - 1).into();
    socket.send(&pop).await;
    world.lists.attempts(2).await;
    world.push("jobs a").await;
    assert_eq!(socket.answer().await["result"], json!(["jobs", "a"]));

    let read = json!({ "id": 2, "op": "read", "command": "xread", "args": ["BLOCK", 5, "STREAMS", "s", 0] });
    assert_eq!(socket.ask(read).await["blocks"]["wait_ms"], 5);
}

#[tokio::test]
async fn a_blocked_call_of_a_websocket_ends_with_cancel_or_with_its_connection() {
    let world = World::new().await;
    let mut socket = Socket::greeted(world.address, None).await;
    let pop = |id| json!({ "id": id, "op": "call", "command": "blpop", "args": ["jobs", 0], "wait_ms": 600_000 });
    socket.send(json!([pop(1), pop(2)])).await;
    world.lists.attempts(2).await;
    socket.send(json!({ "id": 1, "op": "cancel" })).await;
    eventually(|| world.gateway.load().requests() == 1).await;
    drop(socket);
    eventually(|| world.gateway.load().requests() == 0).await;
    world.push("jobs a").await;
    assert_eq!(world.client("BLPOP jobs 0").await.popped().await, "a");
}

#[tokio::test]
async fn a_run_of_like_commands_keeps_its_order_and_ends_before_one_that_blocks() {
    let world = World::new().await;
    let mut stream = BufReader::new(TcpStream::connect(world.address).await.unwrap());
    let sent = "push a x\r\n".repeat(40)
        + &"XREAD COUNT 1 STREAMS a 0\r\n".repeat(3)
        + "XREAD BLOCK 0 STREAMS b 0\r\n";
    stream.write_all(sent.as_bytes()).await.unwrap();
    let lengths = (1..=40).map(|length| format!(":{length}"));
    let reads = ["$1", "x", "$1", "x", "$1", "x"].map(String::from);
    let mut lines = stream.lines();
    for expected in lengths.chain(reads) {
        assert_eq!(lines.next_line().await.unwrap(), Some(expected));
    }
    world.lists.attempts(4).await;
    let mut writer = TcpStream::connect(world.address).await.unwrap();
    writer.write_all(b"push b yy\r\n").await.unwrap();
    assert_eq!(lines.next_line().await.unwrap().unwrap(), "$2");
}
