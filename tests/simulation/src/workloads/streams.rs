//! Streams of the plugin `log`: offsets count from 0 without gaps, and a group of consumers processes each record at
//! least once and commits it once.
//!
//! Consumers follow the stream as programs do. They are killed at random moments, also while they commit, and another
//! one continues from the group's position. A second group moves records to another stream with the command that
//! commits them, so each arrives there once.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::{Client, Follower, Origin, Records, Reply};
use hostd_history::exactly_once::log;
use tokio::time::timeout;

use super::{Boxed, CallResult, Shared, User, Workload, history, lock, record};
use crate::world::World;

const STREAM: &str = "journal";
const CONSUMERS: &str = "consumers";

/// The stream to which the other group moves records.
const MOVED: &str = "moved";
const MOVERS: &str = "movers";

/// Time limit for a consumer to get the last record, after all faults have ended.
const TOLD_WITHIN: Duration = Duration::from_secs(25);

#[derive(Default)]
pub(super) struct Streams {
    /// The records of each call, with the offset in its reply.
    appends: Shared<Vec<String>, u64>,
    /// The records that were committed, by their offsets.
    commits: Shared<Range<u64>, ()>,
    /// The records that consumers have processed.
    consumed: Mutex<BTreeMap<u64, String>>,
    /// By client.
    consumers: Mutex<BTreeMap<u64, Consumer>>,
    /// Both streams at the end.
    found: Mutex<[Vec<String>; 2]>,
    broken: Mutex<Option<String>>,
}

/// A consumer, until it ends or is killed.
struct Consumer {
    follower: Follower,
    /// The expected next offset, or `None` before the first record.
    next: Option<u64>,
}

impl Consumer {
    fn new(client: &Client) -> Self {
        Self {
            follower: client.follow(STREAM, Origin::Group(CONSUMERS.to_owned())),
            next: None,
        }
    }
}

impl Streams {
    fn complain(&self, text: String) {
        lock(&self.broken).get_or_insert(text);
    }

    /// Appends some records with one call. Returns the offset after them.
    async fn append(&self, user: &User, count: u64) -> Option<u64> {
        let name = |number| format!("{}-{}-{number}", user.number, user.done);
        let records: Vec<String> = (0..count).map(name).collect();
        let mut arguments = vec![STREAM];
        arguments.extend(records.iter().map(String::as_str));
        let number = lock(&self.appends).invoke(user.number, records.clone());
        let answer = user.call("log.append", &arguments, None).await;
        let mut end = None;
        let recorded = record(&self.appends, number, answer, |reply| {
            let offset = offset(&reply)?;
            end = Some(offset + count);
            Some(offset)
        });
        recorded.unwrap_or_else(|text| self.complain(text));
        end
    }

    /// Processes and commits the next records, if any come. Returns whether the consumer can continue.
    async fn consume(&self, user: &User, consumer: &mut Consumer, within: Duration) -> bool {
        let Ok(come) = timeout(within, consumer.follower.next()).await else {
            return true;
        };
        let records = match come {
            Ok(records) => records,
            // Before the first answer, following a stream can fail like any call.
            Err(error) => {
                if !error.is_retryable() {
                    self.complain(format!("a consumer got the error: {error}"));
                }
                return false;
            }
        };
        user.counters
            .add("records consumed", records.records.len() as u64);
        let committed = records.offset..records.end();
        if consumer.next.is_some_and(|next| next != records.offset) {
            self.complain(format!(
                "{:?} was expected, not {committed:?}",
                consumer.next
            ));
        }
        consumer.next = Some(records.end());
        self.deal_with(records);
        let number = lock(&self.commits).invoke(user.number, committed);
        let answer = match timeout(within, consumer.follower.commit()).await {
            Ok(Ok(())) => CallResult::Reply(Reply::Ok),
            Ok(Err(error)) => CallResult::of(&error),
            // The consumer is killed while it commits.
            Err(_) => CallResult::Unknown,
        };
        let lives = matches!(answer, CallResult::Reply(_));
        // Any reply is right.
        drop(record(&self.commits, number, answer, |_| Some(())));
        lives
    }

    /// Lets each consumer continue until it gets the last record or another one was faster. Then a new consumer processes the rest.
    async fn consume_up_to(&self, user: &User, end: u64) {
        let consumers = std::mem::take(&mut *lock(&self.consumers));
        for mut consumer in consumers.into_values() {
            while consumer.next.is_some_and(|next| next < end)
                && self.consume(user, &mut consumer, TOLD_WITHIN).await
            {}
        }
        while offset(&user.insist("log.position", &[STREAM, CONSUMERS]).await) != Some(end) {
            let mut consumer = Consumer::new(&user.client);
            self.consume(user, &mut consumer, TOLD_WITHIN).await;
        }
    }

    fn deal_with(&self, records: Records) {
        let mut consumed = lock(&self.consumed);
        for (offset, record) in (records.offset..).zip(records.records) {
            let record = String::from_utf8_lossy(&record).into_owned();
            let before = consumed.insert(offset, record.clone());
            if let Some(before) = before.filter(|before| *before != record) {
                self.complain(format!(
                    "consumers got {before} for record {offset}, and later {record}"
                ));
            }
        }
    }

    /// Moves some records. If another client moves the same ones, one of the two is refused. Returns whether none were
    /// left.
    async fn relocate(&self, user: &User, count: u64) -> bool {
        let position = user.call("log.position", &[STREAM, MOVERS], None).await;
        let CallResult::Reply(Reply::Integer(from)) = position else {
            return false;
        };
        let (from_text, count) = (from.to_string(), count.to_string());
        let arguments = [STREAM, &from_text, "COUNT", &count];
        let records = match user.call("log.read", &arguments, None).await {
            CallResult::Reply(reply) => texts(reply),
            CallResult::Rejected(code) => return code == "not_found",
            CallResult::Refused | CallResult::Unknown => return false,
        };
        let to = (from + records.len() as i64).to_string();
        let mut arguments = vec![STREAM, MOVERS, &from_text, &to, MOVED];
        arguments.extend(records.iter().map(String::as_str));
        user.call("log.pipe", &arguments, None).await;
        false
    }

    /// Checks that offsets have no gaps, and that the records of each call are together at the offset in its reply.
    fn check_stream(&self, found: &[String]) -> Result<(), String> {
        let appends = history(&self.appends);
        let (mut offset, mut in_order) = (0, Vec::new());
        while let Some(first) = found.get(offset) {
            let append = appends
                .iter()
                .find(|append| found[offset..].starts_with(&append.input))
                .ok_or_else(|| format!("no call appended {first} at offset {offset}"))?;
            if append.output().is_some_and(|told| *told != offset as u64) {
                return Err(format!("found at offset {offset}, not as in {append}"));
            }
            offset += append.input.len();
            in_order.push(append.input.clone());
        }
        log::check(&appends, &in_order).map_err(|violation| violation.to_string())
    }

    /// Checks that each record was committed once. A commit of unknown outcome may have happened.
    fn check_commits(&self, end: u64) -> Result<(), String> {
        let (mut done, mut open): (Vec<_>, Vec<_>) = history(&self.commits)
            .into_iter()
            .partition(|commit| commit.outcome.is_some());
        done.sort_by_key(|commit| commit.input.start);
        open.sort_by_key(|commit| commit.input.start);
        let end = end..end;
        let mut position = 0;
        for committed in done.iter().map(|commit| &commit.input).chain([&end]) {
            if committed.start < position {
                return Err(format!(
                    "record {} was committed twice",
                    position.min(committed.end) - 1
                ));
            }
            // Possible positions of the group, if some commits of unknown outcome happened.
            let mut reached = vec![position];
            for Range { start, end } in open.iter().map(|commit| &commit.input) {
                if reached.contains(start) {
                    reached.push(*end);
                }
            }
            if !reached.contains(&committed.start) {
                return Err(format!(
                    "no client committed the records from {position} to {}",
                    committed.start
                ));
            }
            position = committed.end;
        }
        Ok(())
    }
}

/// Reads a whole stream.
async fn read_all(user: &User, stream: &str) -> Vec<String> {
    let mut records = Vec::new();
    loop {
        let offset = records.len().to_string();
        match user.call("log.read", &[stream, &offset], None).await {
            CallResult::Reply(reply) => records.extend(texts(reply)),
            // There are no more.
            CallResult::Rejected(_) => return records,
            CallResult::Refused | CallResult::Unknown => {}
        }
    }
}

fn offset(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Integer(offset) => u64::try_from(*offset).ok(),
        _ => None,
    }
}

fn texts(reply: Reply) -> Vec<String> {
    let Reply::Array(records) = reply else {
        return Vec::new();
    };
    let text = |record| super::registers::text(record).unwrap_or_default();
    records.iter().map(text).collect()
}

impl Workload for Streams {
    fn name(&self) -> &'static str {
        "streams"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            match user.chance.below(10) {
                0..=4 => {
                    let count = user.chance.within(1..=4);
                    self.append(&user, count).await;
                }
                5 => {
                    let count = user.chance.within(1..=20);
                    self.relocate(&user, count).await;
                }
                _ => {
                    let consumer = lock(&self.consumers).remove(&user.number);
                    let mut consumer = consumer.unwrap_or_else(|| Consumer::new(&user.client));
                    let within = Duration::from_millis(user.chance.within(1..=500));
                    let lives = self.consume(&user, &mut consumer, within).await;
                    if lives && user.chance.percent(70) {
                        lock(&self.consumers).insert(user.number, consumer);
                    }
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, mut user: User) -> Boxed<()> {
        Box::pin(async move {
            let end = loop {
                // The number makes each record unique, also after a failed call.
                user.done += 1;
                if let Some(end) = self.append(&user, 1).await {
                    break end;
                }
            };
            let told = timeout(TOLD_WITHIN, self.consume_up_to(&user, end));
            if told.await.is_err() {
                self.complain("a group of consumers does not reach the last record".to_owned());
                return;
            }
            while !self.relocate(&user, 1_000).await {}
            let found = [read_all(&user, STREAM).await, read_all(&user, MOVED).await];
            *lock(&self.found) = found;
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)?;
        let [found, moved] = &*lock(&self.found);
        self.check_stream(found)?;
        self.check_commits(found.len() as u64)?;
        let consumed = lock(&self.consumed);
        for (offset, record) in (0..).zip(found) {
            if consumed.get(&offset) != Some(record) {
                let told = consumed.get(&offset);
                return Err(format!(
                    "record {offset} is {record}, but consumers got {told:?}"
                ));
            }
        }
        if found != moved {
            return Err(format!("{found:?} was moved, but {moved:?} has arrived"));
        }
        world.counters.add("records in streams", found.len() as u64);
        Ok(())
    }
}
