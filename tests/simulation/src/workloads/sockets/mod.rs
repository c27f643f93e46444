//! Clients of the WebSocket that do as `docs/reference/socket.md` says: each write takes effect once, however often and at whichever
//! nodes it is sent, and a watch that is resumed reports each change once.
//!
//! All clients increment one counter, and watch it. So the replies are tickets, and the watched values rise by one.

mod link;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_history::exactly_once::counter;
use hostd_history::{OperationId, tickets};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::link::Link;
use super::{Boxed, Shared, User, Workload, history, lock, registers};
use crate::net::Local;
use crate::world::World;

const COUNTER: &str = "socket-counter";

/// How long a client tries to get the outcomes of its writes.
const TRY_FOR: Duration = Duration::from_secs(8);

/// The pause before writes are sent again.
const PAUSE: Duration = Duration::from_millis(50);

/// Percentage of attempts in which the client gives its connection up while the writes may be under way.
const IMPATIENT_PERCENT: u32 = 20;

pub(super) struct Sockets {
    ports: Local,
    clients: Mutex<BTreeMap<u64, Client>>,
    increments: Shared<i64, i64>,
    last: Mutex<Option<i64>>,
    broken: Mutex<Option<String>>,
}

#[derive(Default)]
struct Client {
    link: Link,
    session: Option<String>,
    /// The last number that was given to a write of this session.
    sequence: u64,
}

/// An increment without an outcome so far.
struct Write {
    operation: OperationId,
    /// `None` until it is sent in the present session.
    sequence: Option<u64>,
    may_have_run: bool,
}

impl Sockets {
    pub(super) fn new(ports: Local) -> Self {
        Self {
            ports,
            clients: Mutex::default(),
            increments: Shared::default(),
            last: Mutex::default(),
            broken: Mutex::default(),
        }
    }

    /// Sends the writes once, and keeps those that must be sent again.
    async fn attempt(
        &self,
        client: &mut Client,
        writes: &mut Vec<Write>,
        user: &mut User,
    ) -> Option<()> {
        client.link.connect(&self.ports, user).await?;
        if client.session.is_none() {
            let opened = client.link.ask(json!({ "op": "open_session" })).await?;
            client.session = Some(opened["result"].as_str()?.to_owned());
            client.sequence = 0;
        }
        for write in writes.iter_mut().filter(|write| write.sequence.is_none()) {
            client.sequence += 1;
            write.sequence = Some(client.sequence);
        }
        let acknowledged = writes.iter().filter_map(|write| write.sequence).min()? - 1;
        let calls = writes.iter().map(|write| {
            json!({
                "op": "call", "plugin": "kv", "command": "incr", "args": [COUNTER], "timeout_ms": 2_000,
                "session": [client.session, write.sequence, acknowledged],
            })
        });
        let is_impatient = user.chance.percent(IMPATIENT_PERCENT);
        let within = is_impatient.then(|| Duration::from_millis(user.chance.below(20)));
        let answers = client.link.ask_all(calls.collect(), within).await;
        let is_expired = |answer: &Value| answer["error"]["code"] == "session_expired";
        let has_expired = answers.iter().any(is_expired);
        let mut answers = answers.iter();
        writes.retain_mut(|write| {
            answers
                .next()
                .is_some_and(|answer| self.must_repeat(write, answer, user))
        });
        if has_expired {
            client.session = None;
            // The new session would not recognise them.
            writes.retain(|write| !write.may_have_run);
            for write in writes.iter_mut() {
                write.sequence = None;
            }
        }
        writes.is_empty().then_some(())
    }

    /// Follows the table "Exactly once". `answer` is null if none came.
    fn must_repeat(&self, write: &mut Write, answer: &Value, user: &User) -> bool {
        if let Some(value) = answer["result"].as_i64() {
            user.counters.add("writes over WebSockets answered", 1);
            let repeated = u64::from(write.may_have_run);
            user.counters
                .add("writes over WebSockets answered when repeated", repeated);
            lock(&self.increments).complete(write.operation, value);
            return false;
        }
        match answer["error"]["code"].as_str() {
            None | Some("timeout" | "fault") => write.may_have_run = true,
            Some(
                "no_leader" | "no_quorum" | "unreachable" | "overloaded" | "migrating"
                | "session_full" | "session_expired",
            ) => {}
            Some("reply_forgotten") => return false,
            Some(_) => {
                self.give_up(write);
                return false;
            }
        }
        true
    }

    fn give_up(&self, write: &Write) {
        if !write.may_have_run {
            lock(&self.increments).refuse(write.operation);
        }
    }
}

impl Workload for Sockets {
    fn name(&self) -> &'static str {
        "WebSockets"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let mut client = lock(&self.clients).remove(&user.number).unwrap_or_default();
            let writes = (0..user.chance.within(1..=3)).map(|_| Write {
                operation: lock(&self.increments).invoke(user.number, 1),
                sequence: None,
                may_have_run: false,
            });
            let (mut writes, until) = (writes.collect::<Vec<_>>(), Instant::now() + TRY_FOR);
            while !writes.is_empty() && Instant::now() < until {
                if self
                    .attempt(&mut client, &mut writes, &mut user)
                    .await
                    .is_none()
                {
                    client.link.disconnect();
                    sleep(PAUSE).await;
                }
            }
            for write in &writes {
                self.give_up(write);
            }
            if let Err(text) = client.link.watched(&user) {
                lock(&self.broken).get_or_insert(text);
            }
            lock(&self.clients).insert(user.number, client);
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            lock(&self.clients).clear();
            let reply = user.insist("kv.get", &[COUNTER]).await;
            let value = registers::text(&reply).and_then(|text| text.parse().ok());
            *lock(&self.last) = Some(value.unwrap_or(0));
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)?;
        let last = lock(&self.last).ok_or("the counter was not read")?;
        let increments = history(&self.increments);
        counter::check(0, &increments, last).map_err(|violation| violation.to_string())?;
        tickets::check(&increments).map_err(|violation| violation.to_string())
    }
}
