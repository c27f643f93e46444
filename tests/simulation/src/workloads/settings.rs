//! An operator changes two settings together, while other clients call commands that read both. Each call sees one whole
//! change: the last one that was acknowledged before the call, or a later one, and never one that was refused.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::{Reply, SettingValue};
use tokio::time::{sleep, timeout};

use super::{Boxed, CallResult, User, Workload, lock};
use crate::world::{CLIENTS, World};

/// The first client is the operator.
pub(super) const NUMBERS: RangeInclusive<u64> = CLIENTS + 80..=CLIENTS + 82;

/// The values of `fee` and `hold`.
type Pair = [i64; 2];

const DEFAULTS: Pair = [250, 10];

/// Percentages of the operator's steps.
const WRONG_PERCENT: u32 = 25;
const RESET_PERCENT: u32 = 10;

/// Time limit for a subscriber to get the last change, after all faults have ended.
const NOTIFIED_WITHIN: Duration = Duration::from_secs(40);

/// Attempts at the last change. A cluster that has not reached the cluster version refuses all.
const LAST_ATTEMPTS: u32 = 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It can take effect at any time, also after later changes.
    Unknown,
    Acknowledged,
    Refused,
}

#[derive(Default)]
struct History {
    /// Without the defaults, which count as change 0.
    changes: Vec<(Pair, Fate)>,
    /// The number of the last acknowledged change.
    acknowledged: usize,
    /// What each call has seen, and `acknowledged` when it began.
    seen: Vec<(Pair, usize)>,
    broken: Option<String>,
}

#[derive(Default)]
pub(super) struct Settings(Mutex<History>);

fn pair(reply: &Reply) -> Option<Pair> {
    match reply {
        Reply::Array(items) => match items[..] {
            [Reply::Integer(fee), Reply::Integer(hold)] => Some([fee, hold]),
            _ => None,
        },
        _ => None,
    }
}

impl Settings {
    fn fail(&self, text: String) {
        lock(&self.0).broken.get_or_insert(text);
    }

    /// A value that no earlier change has had, as a number and for a change.
    fn next_value(&self) -> (i64, SettingValue) {
        let number = 1_000 + lock(&self.0).changes.len() as i64;
        (number, SettingValue::Text(number.to_string()))
    }

    /// Sends a change that means `meant`. Returns whether it was acknowledged.
    async fn change(&self, user: &User, meant: Pair, [fee, hold]: [SettingValue; 2]) -> bool {
        let position = {
            let mut history = lock(&self.0);
            history.changes.push((meant, Fate::Unknown));
            history.changes.len() - 1
        };
        let values = [("fee", fee), ("hold", hold)];
        let answer = user.client.change_settings("tariff", values).await;
        let (fate, counted) = match answer.map_err(|error| CallResult::of(&error)) {
            Ok(()) => (Fate::Acknowledged, "settings changed"),
            Err(CallResult::Unknown) => (Fate::Unknown, "changes of settings of unknown outcome"),
            Err(_) => (Fate::Refused, "changes of settings refused"),
        };
        user.counters.add(counted, 1);
        let mut history = lock(&self.0);
        history.changes[position].1 = fate;
        if fate == Fate::Acknowledged {
            history.acknowledged = position + 1;
        }
        fate == Fate::Acknowledged
    }

    async fn operate(&self, user: &mut User) {
        let (number, value) = self.next_value();
        if user.chance.percent(WRONG_PERCENT) {
            let values = [value, SettingValue::Text("soon".into())];
            if self.change(user, [number; 2], values).await {
                self.fail("a value of the wrong type was accepted".into());
            }
        } else if user.chance.percent(RESET_PERCENT) {
            let values = [SettingValue::Default, SettingValue::Default];
            self.change(user, DEFAULTS, values).await;
        } else {
            self.change(user, [number; 2], [value.clone(), value]).await;
        }
    }

    async fn observe(&self, user: &User, command: &str) {
        let acknowledged = lock(&self.0).acknowledged;
        if let CallResult::Reply(reply) = user.call(command, &[], None).await {
            user.counters.add("settings read", 1);
            match pair(&reply) {
                Some(seen) => lock(&self.0).seen.push((seen, acknowledged)),
                None => self.fail(format!("an invalid answer: {reply:?}")),
            }
        }
    }

    /// A live query that has begun before a change ends up showing it.
    async fn check_live(&self, user: &User) {
        let mut live = user.client.live("tariff.quote", [""; 0]);
        if live.next().await.is_err() {
            return;
        }
        for _ in 0..LAST_ATTEMPTS {
            let (number, value) = self.next_value();
            if !self.change(user, [number; 2], [value.clone(), value]).await {
                sleep(Duration::from_millis(100)).await;
                continue;
            }
            let is_shown = async {
                while let Ok(outcome) = live.next().await {
                    if outcome.is_ok_and(|reply| pair(&reply) == Some([number; 2])) {
                        return true;
                    }
                }
                false
            };
            match timeout(NOTIFIED_WITHIN, is_shown).await {
                Ok(true) => user.counters.add("settings shown by a live query", 1),
                _ => self.fail(format!("a live query never showed the value {number}")),
            }
            return;
        }
    }
}

impl Workload for Settings {
    fn name(&self) -> &'static str {
        "settings"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.number == *NUMBERS.start() {
                self.operate(&mut user).await;
            } else if user.chance.percent(50) {
                self.observe(&user, "tariff.charge").await;
            } else {
                self.observe(&user, "tariff.quote").await;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            self.observe(&user, "tariff.quote").await;
            self.check_live(&user).await;
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let history = lock(&self.0);
        if let Some(text) = &history.broken {
            return Err(text.clone());
        }
        let first = [(DEFAULTS, Fate::Acknowledged)];
        for &(seen, acknowledged) in &history.seen {
            let mut changes = first.iter().chain(&history.changes).enumerate();
            let is_possible = changes.any(|(number, &(meant, fate))| {
                let is_current = fate == Fate::Acknowledged && number >= acknowledged;
                meant == seen && (is_current || fate == Fate::Unknown)
            });
            if !is_possible {
                return Err(format!(
                    "a call saw {seen:?} after change {acknowledged} was acknowledged: that is stale, refused, or half of a change"
                ));
            }
        }
        Ok(())
    }
}
