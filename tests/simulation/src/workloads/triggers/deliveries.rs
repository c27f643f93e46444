//! An event takes effect once, however often and wherever it is sent, and every success has that effect's answer.
//! GitHub's events can have equal bodies. Wrong signatures and direct calls have no effect.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hostd_client::PolicyChange;
use ring::hmac;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::net::Local;
use crate::workloads::{CALL_TIMEOUT, User, lock};

/// Each is also the name of a handler, and of its secret's file.
const STYLES: [&str; 3] = ["standard", "stripe", "github"];
const SECRET: &str = "the secret of the simulation";

/// Makes the directory of secrets below this one.
pub(super) fn write_secrets(directory: &Path) -> std::io::Result<PathBuf> {
    let directory = directory.join("webhook-secrets");
    std::fs::create_dir(&directory)?;
    let encoded = format!("whsec_{}", BASE64.encode(SECRET));
    for (style, line) in STYLES.into_iter().zip([&encoded, SECRET, SECRET]) {
        std::fs::write(directory.join(style), line)?;
    }
    Ok(directory)
}

#[derive(Default)]
pub(super) struct Deliveries {
    ports: Local,
    /// An event's position is its id, and decides its style.
    events: Mutex<Vec<Event>>,
}

struct Event {
    /// Its own position, or that of the event that it repeats.
    body: usize,
    can_recur: bool,
    /// Those with status 200.
    answers: Vec<String>,
}

impl Deliveries {
    pub(super) fn new(ports: Local) -> Self {
        Self {
            ports,
            ..Self::default()
        }
    }

    pub(super) async fn step(&self, user: &mut User) {
        let number = self.choose(user);
        let body = lock(&self.events)[number].body;
        let style = STYLES[number % STYLES.len()];
        if user.chance.percent(5) {
            user.call(&format!("beat.{style}"), &["direct"], None).await;
            self.send(user, number, "another secret", "forged").await;
        }
        match self.send(user, number, SECRET, &body.to_string()).await {
            Some((200, answer)) => {
                let answers = &mut lock(&self.events)[number].answers;
                user.counters.add(
                    "recurring events",
                    u64::from(answers.is_empty() && body != number),
                );
                user.counters
                    .add("duplicate deliveries", u64::from(!answers.is_empty()));
                answers.push(answer);
            }
            Some((409, _)) => user.counters.add("rejected deliveries", 1),
            // The cluster has got access rules.
            Some((403, _)) => {
                let rule = format!("webhook:{style} call beat.{style} /")
                    .parse()
                    .expect("a rule");
                drop(
                    user.client
                        .change_policy(PolicyChange::Allow(vec![rule]))
                        .await,
                );
            }
            _ => {}
        }
    }

    /// A new event, the newest, which may be under way, or any.
    fn choose(&self, user: &mut User) -> usize {
        let mut events = lock(&self.events);
        let next = events.len();
        if next == 0 || user.chance.percent(35) {
            let is_github = STYLES[next % STYLES.len()] == "github";
            let earlier = events.iter().rfind(|it| it.can_recur);
            let repeated = earlier.filter(|_| is_github && user.chance.percent(60));
            let body = repeated.map_or(next, |it| it.body);
            events.push(Event {
                body,
                can_recur: is_github,
                answers: Vec::new(),
            });
        } else if user.chance.percent(50) {
            return user.chance.below(next as u64) as usize;
        }
        events.len() - 1
    }

    /// Sends a delivery to any node. Returns the status and the body of the answer.
    async fn send(
        &self,
        user: &mut User,
        number: usize,
        secret: &str,
        body: &str,
    ) -> Option<(u16, String)> {
        let style = STYLES[number % STYLES.len()];
        let (mut stream, clock) = self.ports.connect_with_clock(user.chance.any())?;
        let signed = headers(style, secret, clock.now_ns() / 1_000_000_000, body);
        let request = format!(
            "POST /app/beat/hooks/{style} HTTP/1.1\r\nhost: simulated\r\nconnection: close\r\n{signed}\r\n\
             x-github-delivery: {number}\r\nx-github-event: {number} {}\r\ncontent-length: {}\r\n\r\n{body}",
            user.done,
            body.len()
        );
        stream.write_all(request.as_bytes()).await.ok()?;
        let mut answer = String::new();
        timeout(CALL_TIMEOUT, stream.read_to_string(&mut answer))
            .await
            .ok()?
            .ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().ok()?, body.trim().into()))
    }

    pub(super) fn judge(&self, rows: &[Value]) -> Result<(), String> {
        let mut ids = BTreeMap::new();
        for row in rows {
            let body = BASE64
                .decode(row["body"].as_str().expect("bytes"))
                .expect("Base64");
            let body = String::from_utf8_lossy(&body);
            let Ok(number) = body.parse::<usize>() else {
                return Err(format!("a {body} call has taken effect"));
            };
            // Only GitHub's handler keeps this header.
            let event = row["event"].as_str().and_then(|it| it.split_once(' '));
            let number = event.map_or(number, |(id, _)| id.parse().expect("a position"));
            if ids.insert(number, row["id"].to_string()).is_some() {
                return Err(format!("delivery {number} has taken effect twice"));
            }
        }
        for (number, Event { answers, .. }) in lock(&self.events).iter().enumerate() {
            let id = ids.get(&number);
            if answers.iter().any(|answer| Some(answer) != id) {
                return Err(format!(
                    "delivery {number} has the answers {answers:?}, but the row {id:?}"
                ));
            }
        }
        Ok(())
    }
}

/// The header lines that sign a body in this second since the Unix epoch.
fn headers(style: &str, secret: &str, now: u64, body: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let sign = |prefix: &str| hmac::sign(&key, [prefix, body].concat().as_bytes());
    let hex = |prefix: &str| {
        blake3::Hash::from_slice(sign(prefix).as_ref())
            .expect("32 bytes")
            .to_hex()
    };
    match style {
        "standard" => {
            let signature = BASE64.encode(sign(&format!("{body}.{now}.")));
            format!(
                "webhook-id: {body}\r\nwebhook-timestamp: {now}\r\nwebhook-signature: v1,{signature}"
            )
        }
        "stripe" => format!("stripe-signature: t={now},v1={}", hex(&format!("{now}."))),
        _ => format!("x-hub-signature-256: sha256={}", hex("")),
    }
}
