//! Users log in and out. A token works at every node as soon as its reply has arrived, and at none after the reply to its logout.
//! One of the clients sets and tries [`passwords`].

mod passwords;

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use hostd_client::{PolicyChange, Reply};
use serde_json::{Value, json};
use tokio::io::DuplexStream;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::{Boxed, CallResult, User, Workload, lock};
use crate::disk::Disk;
use crate::net::Local;
use crate::world::{CLIENTS, World};

pub(super) const NUMBERS: RangeInclusive<u64> = CLIENTS + 110..=WITH_PASSWORDS;

/// The client that has passwords.
const WITH_PASSWORDS: u64 = CLIENTS + 112;

const RULE: &str = "jwt::accounts:* call accounts.*";

/// Time limit for a handshake, and for an answer.
const TIMEOUT: Duration = Duration::from_secs(4);

/// What a node says of a token that it does not accept. A wrong wall clock gives another text.
const ENDED: &str = "login has ended";

type Socket = WebSocketStream<DuplexStream>;

pub(super) struct Logins {
    ports: Local,
    /// Those of the first nodes, by number.
    disks: Vec<(u64, Disk)>,
    has_rule: AtomicBool,
    wrong: Mutex<Option<String>>,
}

impl Logins {
    pub(super) fn new(world: &World) -> Self {
        let mut disks = Vec::new();
        for (id, node) in &world.nodes {
            node.disk.forbid(passwords::MARKER.as_bytes());
            disks.push((*id, node.disk.clone()));
        }
        Self {
            ports: world.net.local.clone(),
            disks,
            has_rule: AtomicBool::new(false),
            wrong: Mutex::default(),
        }
    }

    /// A WebSocket at any node, and the answer to its `hello`.
    async fn open(&self, token: &str, user: &mut User) -> Option<(Socket, Value)> {
        // Wrong passwords from a single address would soon be throttled.
        let address = Ipv4Addr::new(127, 0, 0, user.done.to_le_bytes()[0]);
        let stream = self.ports.connect_from(address.into(), user.chance.any())?;
        let handshake = timeout(TIMEOUT, client_async("ws://localhost/v1/socket", stream));
        let (mut socket, _) = handshake.await.ok()?.ok()?;
        let answer = ask(&mut socket, json!({ "op": "hello", "secret": token })).await;
        Some((socket, answer))
    }

    /// One login from its beginning to its end.
    async fn visit(&self, user: &mut User) -> Result<(), String> {
        let name = format!("{}x{}", user.number, user.done);
        let CallResult::Reply(Reply::Text(token)) =
            user.call("accounts.enter", &[&name, "86400"], None).await
        else {
            return Ok(());
        };
        if user.number == WITH_PASSWORDS {
            return self.use_passwords(&name, &token, user).await;
        }
        let mut sockets = Vec::new();
        for _ in 0..3 {
            let Some((mut socket, hello)) = self.open(&token, user).await else {
                continue;
            };
            let answer = ask(&mut socket, request(&name, user)).await;
            if let Some(refusal) = [&hello, &answer]
                .into_iter()
                .find(|it| it.to_string().contains(ENDED))
            {
                return Err(format!("{name} was refused before its logout: {refusal}"));
            }
            if answer.get("result").is_some() {
                user.counters.add("calls with a login", 1);
                sockets.push(socket);
            }
        }
        let has_ended = match sockets.pop().filter(|_| user.chance.percent(70)) {
            Some(mut socket) => {
                let leave = json!({ "op": "call", "plugin": "accounts", "command": "leave" });
                ask(&mut socket, leave).await.get("result").is_some()
            }
            None => user.client.end_logins("accounts", &name).await.is_ok(),
        };
        if !has_ended {
            return Ok(());
        }
        user.counters.add("logouts", 1);
        sockets.extend(self.open(&token, user).await.map(|(socket, _)| socket));
        for mut socket in sockets.into_iter().rev() {
            let request = request(&name, user);
            let answer = ask(&mut socket, request.clone()).await;
            if answer.get("result").is_some() {
                return Err(format!(
                    "{name} was served after its logout: {request} got {answer}"
                ));
            }
            user.counters.add("calls after a logout", 1);
        }
        Ok(())
    }
}

/// A read or a write that succeeds for this user.
fn request(name: &str, user: &mut User) -> Value {
    let (command, arguments) = if user.chance.percent(50) {
        ("note", json!([name, "text"]))
    } else {
        ("me", json!([]))
    };
    json!({ "op": "call", "plugin": "accounts", "command": command, "args": arguments, "timeout_ms": 2_000 })
}

/// The answer to a request; null if none comes in time. A socket without an answer is closed, so that no later request gets it.
async fn ask(socket: &mut Socket, mut request: Value) -> Value {
    request["id"] = 1.into();
    let exchange = async {
        socket.send(Message::text(request.to_string())).await.ok()?;
        loop {
            if let Message::Text(text) = socket.next().await?.ok()? {
                return serde_json::from_str::<Value>(&text).ok();
            }
        }
    };
    match timeout(TIMEOUT, exchange).await {
        Ok(Some(Value::Array(mut answers))) => answers.swap_remove(0),
        Ok(Some(answer)) => answer,
        _ => {
            drop(timeout(TIMEOUT, socket.close(None)).await);
            Value::Null
        }
    }
}

impl Workload for Logins {
    fn name(&self) -> &'static str {
        "logins"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if !self.has_rule.load(Ordering::Relaxed) {
                let change = PolicyChange::Allow(vec![RULE.parse().expect("a rule")]);
                let added = user.client.change_policy(change).await;
                self.has_rule.fetch_or(added.is_ok(), Ordering::Relaxed);
            } else if let Err(wrong) = self.visit(&mut user).await {
                lock(&self.wrong).get_or_insert(wrong);
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        if let Some((id, _)) = self.disks.iter().find(|it| it.1.has_written_forbidden()) {
            return Err(format!("node {id} has written a password to its disk"));
        }
        lock(&self.wrong).clone().map_or(Ok(()), Err)
    }
}
