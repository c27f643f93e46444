//! HTTP and the WebSocket with a plugin's schema: named arguments, typed replies and typed watches.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::stream::{self, StreamExt};
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Gateway, Limits, Require, Service, Settings,
};
use hostd_protocol::{
    Call, CallError, Change, ChangeEvent, Changed, Consistency, Failure, FailureCode, Once,
    Rejection, RejectionCode, Reply, Request, Response, Revision, Watch, WatchItem,
};
use hostd_schema::Schema;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::socket::Socket;
use crate::support::{Told, open};

/// Has the plugin `shop`, whose commands all reply 7.
#[derive(Clone, Default)]
struct Shop(Arc<State>);

#[derive(Default)]
struct State {
    /// Until the node catches up, it has an older version without `count`, and whose `add` has no arguments.
    lags: AtomicBool,
    denies: AtomicBool,
    calls: Mutex<Vec<Call>>,
}

impl Catalogue for Shop {
    fn schema(&self, plugin: &str) -> Option<Arc<Schema>> {
        let mut schema = json!({
            "name": "shop",
            "commands": [
                { "name": "add", "writes": true, "reply": "i64", "arguments": [
                    { "name": "item", "type": "text" }, { "name": "how-many", "type": "u64" },
                ] },
                { "name": "count", "reply": "u32" },
            ],
            "tables": [{
                "name": "items", "key": ["id"], "watchable": true,
                "row": { "record": [{ "name": "id", "type": "u32" }] },
            }],
        });
        if self.0.lags.load(Ordering::Relaxed) {
            schema["commands"] = json!([{ "name": "add" }]);
        }
        (plugin == "shop").then(|| Arc::new(serde_json::from_value(schema).unwrap()))
    }
}

impl Authenticator for Shop {
    fn anonymous(&self) -> AnonymousAccess {
        AnonymousAccess {
            identity: Some("anybody".into()),
            ..AnonymousAccess::default()
        }
    }
}

impl Service for Shop {
    type Watching = Told;

    async fn handle(&self, _: &Caller, request: Request) -> Result<Response, CallError> {
        if self.0.denies.load(Ordering::Relaxed) {
            return Err(Failure::new(FailureCode::PermissionDenied, "no rule").into());
        }
        match request {
            Request::Commands => Ok(Response::Commands(Vec::new())),
            Request::Call(call) => {
                self.0.calls.lock().unwrap().push(call);
                Ok(Response::Reply(Reply::Integer(7)))
            }
            _ => Err(Rejection::new(RejectionCode::UnknownCommand, "unknown").into()),
        }
    }

    async fn catch_up(&self, _: u32) -> Result<(), CallError> {
        self.0.lags.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn watch(&self, _: &Caller, _: Watch) -> Result<Told, CallError> {
        let change = Change {
            plugin: "shop@2".into(),
            event: ChangeEvent::Put {
                key: b"items/5"[..].into(),
                value: Some(br#"{"id":5}"#[..].into()),
            },
        };
        let changed = Changed {
            revision: Revision::start_of(3),
            changes: vec![change],
        };
        Ok(stream::iter([Ok(WatchItem::Changed(changed))]).boxed())
    }
}

struct Node {
    state: Arc<State>,
    address: SocketAddr,
    _gateway: Gateway,
    _pki: TempDir,
}

const JSON: &str = "Content-Type: application/json\r\n";

impl Node {
    async fn start() -> Self {
        let (pki, cluster, listeners) = open(Require::Nothing).await;
        let (shop, peers) = (Shop::default(), Arc::new(|_, _| {}));
        Self {
            state: shop.0.clone(),
            address: listeners.quic.local_addr().unwrap(),
            _gateway: Gateway::serve(
                listeners,
                Settings::new(cluster, Limits::default()),
                shop,
                peers,
            ),
            _pki: pki,
        }
    }

    /// The status and the body.
    async fn ask(&self, target: &str, headers: &str, body: &str) -> (u16, String) {
        let (address, length) = (self.address, body.len());
        let request = format!(
            "{target} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        );
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    async fn call(&self, command: &str, body: &str) -> (u16, Value) {
        let target = format!("POST /v1/call/{command}");
        let (status, body) = self.ask(&target, JSON, body).await;
        (status, serde_json::from_str(&body).unwrap())
    }

    fn last_call(&self) -> Option<Call> {
        self.state.calls.lock().unwrap().pop()
    }
}

#[tokio::test]
async fn named_arguments_become_an_ordinary_call_with_a_typed_reply() {
    let node = Node::start().await;
    let headers = format!("{JSON}Idempotency-Key: first\r\n");
    let body = r#" {"how_many": 18446744073709551615, "item": "tea"}"#;
    let target = "POST /v1/call/Shop@2/ADD?read=stale&timeout_ms=50";
    assert_eq!(
        node.ask(target, &headers, body).await,
        (200, "\"7\"".into())
    );
    let call = node.last_call().unwrap();
    assert_eq!(call.arguments, [&b"tea"[..], b"18446744073709551615"]);
    assert_eq!(call.plugin.as_deref(), Some("Shop@2"));
    assert_eq!(call.once, Some(Once::Key("first".into())));
    assert_eq!(
        (call.consistency, call.timeout_ms),
        (Consistency::Stale, 50)
    );
    assert_eq!(node.call("shop/count", "{}").await, (200, json!(7)));
}

#[tokio::test]
async fn other_bodies_stay_untyped() {
    let node = Node::start().await;
    assert_eq!(node.call("shop/add", r#"["tea", 1]"#).await.1, 7);
    assert_eq!(node.call("shop/add", "").await.1, 7);
    let raw = "Content-Type: text/plain\r\n";
    let (_, reply) = node.ask("POST /v1/call/shop/add", raw, r#"{"a":1}"#).await;
    assert_eq!(reply, "7");
    assert_eq!(node.last_call().unwrap().arguments, [br#"{"a":1}"#]);
}

#[tokio::test]
async fn an_error_names_the_field_and_nothing_is_called() {
    let node = Node::start().await;
    for (body, field) in [
        (r#"{"how_many": 1}"#, "item"),
        (r#"{"item": [], "how_many": 1}"#, "item"),
        (r#"{"item": "tea", "how_many": 1, "sugar": 2}"#, "sugar"),
    ] {
        let (status, error) = node.call("shop/add", body).await;
        assert_eq!((status, &error["field"]), (400, &json!(field)), "{error}");
        assert!(error["message"].as_str().unwrap().contains(field));
    }
    assert_eq!(node.call("shop/count", "{").await.0, 400);
    assert_eq!(node.call("shop/count?arg=1", "{}").await.0, 400);
    assert_eq!(node.call("shop/sell", "{}").await.0, 404);
    let many = format!(r#"{{"item": [{}0]}}"#, "0,".repeat(300_000));
    assert_eq!(node.call("shop/add", &many).await.0, 413);
    assert!(node.last_call().is_none());
}

#[tokio::test]
async fn a_repeated_name_or_parameter_is_refused() {
    let node = Node::start().await;
    for (target, body, words) in [
        (
            "call/shop/add",
            r#"{"item": "a", "how_many": 1, "item": "b"}"#,
            "repeats a name",
        ),
        (
            "call/shop/add",
            r#"{"item": "a", "how_many": 1, "how-many": null}"#,
            "given twice",
        ),
        (
            "call/shop/count?timeout_ms=1&timeout_ms=2",
            "{}",
            "given once",
        ),
        (
            "settings/shop",
            r#"{"set": {"fee": 1, "fee": 2}}"#,
            "repeats a name",
        ),
        (
            "data/shop/t/insert",
            r#"{"row": {"id": 1, "id": 2}}"#,
            "repeats a name",
        ),
    ] {
        let (status, error) = node.ask(&format!("POST /v1/{target}"), JSON, body).await;
        assert!(status == 400 && error.contains(words), "{target}: {error}");
    }
    let (_, error) = node.ask("GET /v1/timers?limit=1&limit=2", "", "").await;
    assert!(error.contains("given once"), "{error}");
    assert!(node.last_call().is_none());
}

#[tokio::test]
async fn a_node_that_lags_catches_up_before_it_refuses() {
    let node = Node::start().await;
    for (command, body) in [
        ("shop/count", "{}"),
        ("shop/add", r#"{"item": "tea", "how_many": "1"}"#),
    ] {
        node.state.lags.store(true, Ordering::Relaxed);
        assert_eq!(node.call(command, body).await.0, 200, "{command}");
    }
}

#[tokio::test]
async fn a_caller_without_rights_learns_nothing_about_the_schema() {
    let node = Node::start().await;
    node.state.denies.store(true, Ordering::Relaxed);
    let denied = node.call("shop/count", "{}").await;
    assert_eq!(denied.0, 403);
    for command in ["shop/add", "shop/add?read=stale", "shop/sell", "other/add"] {
        assert_eq!(node.call(command, "{}").await, denied, "{command}");
    }
    for path in [
        "v1/schema/shop",
        "v1/schema/other",
        "openapi.json?plugin=shop",
    ] {
        assert_eq!(node.ask(&format!("GET /{path}"), "", "").await.0, 403);
    }
}

#[tokio::test]
async fn a_plugin_has_its_schema_and_its_own_openapi_document() {
    let node = Node::start().await;
    let (_, schema) = node.ask("GET /v1/schema/shop", "", "").await;
    let schema: Schema = serde_json::from_str(&schema).unwrap();
    assert_eq!(Some(Arc::new(schema)), Shop::default().schema("shop"));
    let (_, document) = node.ask("GET /openapi.json?plugin=shop", "", "").await;
    assert!(
        document.contains(r#""operationId":"shop_add""#),
        "{document}"
    );
    for target in ["GET /v1/schema/other", "GET /openapi.json?plugin=other"] {
        assert_eq!(node.ask(target, "", "").await.0, 404);
    }
}

#[tokio::test]
async fn a_watch_sends_rows_as_json() {
    let node = Node::start().await;
    let (_, events) = node.ask("GET /v1/watch/shop@2", "", "").await;
    let data = events.lines().find_map(|line| line.strip_prefix("data: "));
    let data: Value = serde_json::from_str(data.unwrap()).unwrap();
    let expected = json!({
        "revision": "3-0", "plugin": "shop@2", "type": "put", "key": "items/5",
        "table": "items", "primary_key": { "id": 5 }, "row": { "id": 5 },
    });
    assert_eq!(data["changes"], json!([expected]));
}

#[tokio::test]
async fn a_websocket_has_named_arguments_typed_replies_and_typed_events() {
    let node = Node::start().await;
    let mut socket = Socket::greeted(node.address, None).await;
    let mut add = json!({
        "id": 1, "op": "call", "plugin": "shop@2", "command": "add", "args": { "item": "tea", "how_many": 2 },
        "session": [u64::MAX.to_string(), 5, 3], "stale": true, "timeout_ms": 50,
    });
    assert_eq!(socket.ask(&add).await, json!({ "id": 1, "result": "7" }));
    let expected = Call {
        plugin: Some("shop@2".into()),
        command: "add".into(),
        arguments: vec![b"tea".to_vec().into(), b"2".to_vec().into()],
        consistency: Consistency::Stale,
        once: Some(Once::Session {
            session: u64::MAX,
            sequence: 5,
            acknowledged: 3,
        }),
        timeout_ms: 50,
    };
    assert_eq!(node.last_call(), Some(expected));
    add["args"]["how_many"] = "many".into();
    assert_eq!(socket.ask(&add).await["error"]["field"], "how_many");

    let untyped = json!({ "id": 2, "op": "call", "command": "add", "key": "first" });
    assert_eq!(socket.ask(untyped).await["result"], 7);
    assert_eq!(
        node.last_call().unwrap().once,
        Some(Once::Key("first".into()))
    );

    let event = socket
        .ask(json!({ "id": 3, "op": "watch", "plugin": "shop@2" }))
        .await;
    assert_eq!(event["data"]["changes"][0]["row"], json!({ "id": 5 }));
}

#[tokio::test]
async fn json_may_have_a_byte_order_mark_and_bytes_keep_theirs() {
    let node = Node::start().await;
    for body in [r#"{"item": "tea", "how_many": 2}"#, r#"["tea", 2]"#] {
        let (status, answer) = node.call("shop/add", &format!("\u{feff}{body}\r\n")).await;
        assert_eq!(status, 200, "{answer}");
        assert_eq!(node.last_call().unwrap().arguments, [&b"tea"[..], b"2"]);
    }
    node.ask("POST /v1/call/shop/add", "", "\u{feff}[]").await;
    assert_eq!(
        node.last_call().unwrap().arguments,
        ["\u{feff}[]".as_bytes()]
    );
    let mut socket = Socket::greeted(node.address, None).await;
    let count = json!({ "id": 1, "op": "call", "plugin": "shop", "command": "count", "args": {} });
    assert_eq!(socket.ask(format!("\u{feff}{count}")).await["result"], 7);
}

#[tokio::test]
async fn json_in_another_encoding_is_refused_with_that_cause() {
    let node = Node::start().await;
    for (target, cause) in [
        (
            "GET /v1/live/shop/count?args=%FF%FE%7B%00",
            "not UTF-8 at byte 1",
        ),
        (
            "GET /v1/live/shop/count?args=%7B%22%F6",
            "not UTF-8 at byte 3",
        ),
    ] {
        let (status, answer) = node.ask(target, JSON, "").await;
        assert!(
            status == 400 && answer.contains(cause),
            "{target}: {answer}"
        );
    }
    // UTF-16 without a byte order mark is valid UTF-8, but no JSON.
    for target in [
        "POST /v1/call/shop/count",
        "POST /v1/policy",
        "POST /cluster/join",
    ] {
        for body in ["{\0}\0", "\0{\0}"] {
            let (status, answer) = node.ask(target, JSON, body).await;
            assert_eq!(status, 400, "{target}: {answer}");
        }
    }
}
