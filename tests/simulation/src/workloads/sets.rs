//! Sets of the plugin `orset`: after all writers have merged, all sets are equal, also if the writers changed them
//! while they were disconnected.
//!
//! A writer notes its writes with the values that it had seen, and sends them later, in any order and some of them
//! twice. These notes determine the final values: every value that was added, except those that a writer had seen and
//! replaced or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use hostd_client::Reply;

use super::{Boxed, CallResult, User, Workload, lock, registers};
use crate::world::World;

const KEYS: [&str; 3] = ["cart", "guests", "notes"];

#[derive(Default)]
pub(super) struct Sets {
    /// By client.
    writers: Mutex<BTreeMap<u64, Writer>>,
    /// All writes.
    written: Mutex<Vec<Write>>,
    /// The values of each key at the end.
    found: Mutex<BTreeMap<&'static str, BTreeSet<String>>>,
    broken: Mutex<Option<String>>,
}

/// A writer that is disconnected most of the time.
#[derive(Default)]
struct Writer {
    /// Its number in the cluster, once it has one.
    number: Option<i64>,
    /// The number of writes to which it has given a name.
    named: u64,
    /// By key, the names of writes whose values it sees.
    seen: BTreeMap<&'static str, BTreeSet<String>>,
    /// Writes that it has not sent yet.
    unsent: Vec<Write>,
}

#[derive(Clone)]
struct Write {
    key: &'static str,
    /// `None` for a removal.
    value: Option<String>,
    /// `None` for a removal, and if the cluster chose the name and its answer was lost.
    name: Option<String>,
    /// Names of the writes whose values it replaces.
    replaces: BTreeSet<String>,
}

impl Writer {
    /// Writes while disconnected: replaces the values that it sees, adds one, or removes them.
    fn write(&mut self, user: &mut User, key: &'static str) -> Option<Write> {
        let number = self.number?;
        let seen = self.seen.entry(key).or_default();
        let (adds, replaces) = match user.chance.below(10) {
            0..=4 => (true, std::mem::take(seen)),
            5..=7 => (true, BTreeSet::new()),
            _ => (false, std::mem::take(seen)),
        };
        let name = adds.then(|| {
            self.named += 1;
            format!("{}@{number}", self.named)
        });
        seen.extend(name.clone());
        let value = adds.then(|| format!("{}-{}", user.number, user.done));
        let write = Write {
            key,
            value,
            name,
            replaces,
        };
        self.unsent.push(write.clone());
        Some(write)
    }

    /// Reads the cluster's values, and keeps its own unsent ones.
    async fn look(&mut self, user: &User, key: &'static str) {
        if let CallResult::Reply(reply) = user.call("orset.values", &[key], None).await {
            let own = self.unsent.iter().filter(|write| write.key == key);
            let own = own.filter_map(|write| write.name.clone());
            let seen = own.chain(context(&reply)).collect();
            self.seen.insert(key, seen);
        }
    }
}

impl Sets {
    fn complain(&self, text: String) {
        lock(&self.broken).get_or_insert(text);
    }

    /// Sends a write. Returns whether it has certainly arrived.
    async fn send(&self, user: &User, write: &Write) -> bool {
        let replaces: Vec<&str> = write.replaces.iter().map(String::as_str).collect();
        let context = replaces.join(",");
        let answer = if let (Some(value), Some(name)) = (&write.value, &write.name) {
            let arguments = [write.key, value, "CONTEXT", &context, "AS", name];
            user.call("orset.add", &arguments, None).await
        } else {
            let arguments = [write.key, "CONTEXT", &context];
            user.call("orset.remove", &arguments, None).await
        };
        if let CallResult::Rejected(code) = &answer {
            self.complain(format!("a writer's change was rejected: {code}"));
        }
        matches!(answer, CallResult::Reply(_))
    }

    /// Connects and sends some of its writes, in any order.
    async fn merge(&self, user: &mut User, writer: &mut Writer) {
        for _ in 0..user.chance.within(1..=10) {
            if writer.unsent.is_empty() {
                return;
            }
            let position = user.chance.below(writer.unsent.len() as u64) as usize;
            let has_arrived = self.send(user, &writer.unsent[position]).await;
            // Sometimes it repeats a write that has arrived.
            if has_arrived && user.chance.percent(75) {
                writer.unsent.swap_remove(position);
            }
        }
    }

    /// Adds a value and lets the cluster choose its name.
    async fn add(&self, user: &User, key: &'static str) {
        let value = format!("{}-{}", user.number, user.done);
        let name = match user.call("orset.add", &[key, &value], None).await {
            CallResult::Reply(reply) => registers::text(&reply),
            CallResult::Rejected(_) | CallResult::Refused => return,
            CallResult::Unknown => None,
        };
        lock(&self.written).push(Write {
            key,
            value: Some(value),
            name,
            replaces: BTreeSet::new(),
        });
    }
}

/// Reads a part of the reply of `values`, which has a context and the values with their own contexts.
fn part(reply: &Reply, name: &str) -> Option<Reply> {
    let Reply::Map(parts) = reply else {
        return None;
    };
    let found = parts
        .iter()
        .find(|(key, _)| registers::text(key).as_deref() == Some(name));
    found.map(|(_, part)| part.clone())
}

fn context(reply: &Reply) -> Vec<String> {
    let context = part(reply, "context").and_then(|context| registers::text(&context));
    let context = context.unwrap_or_default();
    context.split_terminator(',').map(str::to_owned).collect()
}

fn values(reply: &Reply) -> BTreeSet<String> {
    match part(reply, "values") {
        Some(Reply::Map(values)) => values
            .iter()
            .filter_map(|(_, value)| registers::text(value))
            .collect(),
        _ => BTreeSet::new(),
    }
}

impl Workload for Sets {
    fn name(&self) -> &'static str {
        "sets"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let mut writer = lock(&self.writers).remove(&user.number).unwrap_or_default();
            if writer.number.is_none()
                && let CallResult::Reply(Reply::Integer(number)) =
                    user.call("orset.writer", &[], None).await
            {
                writer.number = Some(number);
            }
            let key = *user.chance.pick(&KEYS).expect("there are some");
            match user.chance.below(10) {
                0..=4 => {
                    let write = writer.write(&mut user, key);
                    lock(&self.written).extend(write);
                }
                5 => self.add(&user, key).await,
                6..=7 => writer.look(&user, key).await,
                _ => self.merge(&mut user, &mut writer).await,
            }
            lock(&self.writers).insert(user.number, writer);
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            let writers = std::mem::take(&mut *lock(&self.writers));
            for writer in writers.into_values() {
                for write in &writer.unsent {
                    while !self.send(&user, write).await {
                        if lock(&self.broken).is_some() {
                            return;
                        }
                    }
                }
            }
            for key in KEYS {
                let reply = user.insist("orset.values", &[key]).await;
                lock(&self.found).insert(key, values(&reply));
            }
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)?;
        let (written, found) = (lock(&self.written), lock(&self.found));
        let replaced: BTreeSet<&String> =
            written.iter().flat_map(|write| &write.replaces).collect();
        for Write {
            key, value, name, ..
        } in written.iter()
        {
            // If the name of a write was lost, it is unknown whether the write happened.
            let (Some(value), Some(name)) = (value, name) else {
                continue;
            };
            let is_there = found.get(key).is_some_and(|values| values.contains(value));
            if is_there == replaced.contains(name) {
                let what = if is_there { "exists again" } else { "was lost" };
                return Err(format!("{value}, written to {key} as {name}, {what}"));
            }
        }
        world.counters.add("writes to sets", written.len() as u64);
        Ok(())
    }
}
