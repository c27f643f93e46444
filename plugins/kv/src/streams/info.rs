//! What is known of streams: the replies of `XINFO` and `XPENDING`.

use core::ops::RangeInclusive;

use hostd_sdk::prelude::*;

use super::entries::{Entries, Fields, Order};
use super::groups::{Consumer, Group};
use super::ids::{Id, parse_range};
use super::names::Names;
use super::pending::{Pending, PendingRows};
use super::{integer, limit};
use crate::errors::{no_such_key, syntax};
use crate::store::{Elements, Kind};

pub(super) const XGROUP_HELP: &[&str] = &[
    "CREATE <key> <groupname> <id|$> [option]",
    "    Create a new consumer group. Options are:",
    "    * MKSTREAM",
    "      Create the empty stream if it does not exist.",
    "    * ENTRIESREAD entries_read",
    "      Set the group's entries_read counter (internal use).",
    "CREATECONSUMER <key> <groupname> <consumer>",
    "    Create a new consumer in the specified group.",
    "DELCONSUMER <key> <groupname> <consumer>",
    "    Remove the specified consumer.",
    "DESTROY <key> <groupname>",
    "    Remove the specified group.",
    "SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
    "    Set the current group ID and entries_read counter.",
];

pub(super) const XINFO_HELP: &[&str] = &[
    "CONSUMERS <key> <groupname>",
    "    Show consumers of <groupname>.",
    "GROUPS <key>",
    "    Show the stream consumer groups.",
    "STREAM <key> [FULL [COUNT <count>]",
    "    Show information about the stream.",
];

/// The reply of a `HELP` subcommand.
pub(super) fn help(command: &str, lines: &[&str]) -> Reply {
    let title = format!("{command} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    let end = ["HELP", "    Prints this help."];
    let lines = lines.iter().chain(&end).map(|line| text(*line));
    Reply::Array(core::iter::once(text(title)).chain(lines).collect())
}

/// The most entries of each kind that `XINFO STREAM key FULL` shows without `COUNT`.
const SHOWN: i64 = 10;

/// How many entries Redis has in a node of its tree, about. Clients see how many nodes there are.
const NODE_ENTRIES: u64 = 100;

pub(super) fn find(view: &View, key: &[u8]) -> Result<Elements> {
    Elements::find(view, key, Kind::Stream)?.ok_or_else(no_such_key)
}

pub(super) fn stream(view: &View, stream: &Elements) -> Reply {
    let entries = Entries::of(stream);
    let one = |order| {
        let entry = entries.read(view, Id::ZERO..=Id::MAX, order, Some(1)).pop();
        entry.map_or(Reply::Nil, entry_reply)
    };
    let mut fields = facts(&entries);
    fields.extend([
        ("groups", integer_reply(Group::count(view, stream))),
        ("first-entry", one(Order::OldestFirst)),
        ("last-entry", one(Order::NewestFirst)),
    ]);
    map(fields)
}

pub(super) fn full_stream(view: &View, stream: &Elements, count: Option<i64>) -> Reply {
    let count = count.filter(|count| *count >= 0).unwrap_or(SHOWN);
    let limit = (count > 0).then(|| limit(count));
    let entries = Entries::of(stream);
    let shown = entries.read(view, Id::ZERO..=Id::MAX, Order::OldestFirst, limit);
    let groups = Names::groups(stream)
        .sorted(view, Group::all(view, stream))
        .into_iter();
    let groups = groups.map(|(name, group)| full_group(view, stream, &entries, name, group, limit));
    let groups = groups.collect();
    let mut fields = facts(&entries);
    fields.extend([
        (
            "entries",
            Reply::Array(shown.into_iter().map(entry_reply).collect()),
        ),
        ("groups", Reply::Array(groups)),
    ]);
    map(fields)
}

fn full_group(
    view: &View,
    stream: &Elements,
    entries: &Entries,
    name: Vec<u8>,
    group: Group,
    limit: Option<u32>,
) -> Reply {
    let rows = PendingRows::of(stream, &name, group.first_pending);
    let names = Names::consumers(stream, &name);
    let delivered = |pending: &Pending| {
        let date = view.date(pending.delivered).as_millis();
        [
            Reply::Integer(date as i64),
            Reply::Integer(pending.deliveries),
        ]
    };
    let pending = rows.read(view, Id::ZERO..=Id::MAX, limit);
    let pending = pending.map(|(id, pending)| {
        let [date, deliveries] = delivered(&pending);
        Reply::Array(vec![
            text(id.to_text()),
            Reply::Bytes(names.full(view, pending.consumer)),
            date,
            deliveries,
        ])
    });
    let pending = pending.collect();
    let consumers = names
        .sorted(view, Consumer::all(view, stream, &name))
        .into_iter();
    let consumers = consumers.map(|(name, consumer)| {
        let pending = rows.read_of(view, &name, Id::ZERO..=Id::MAX, limit);
        let pending = pending.map(|(id, pending)| {
            let [date, deliveries] = delivered(&pending);
            Reply::Array(vec![text(id.to_text()), date, deliveries])
        });
        let pending = pending.collect();
        let seen = view.date(consumer.seen).as_millis();
        map(vec![
            ("name", Reply::Bytes(names.full(view, name))),
            ("seen-time", Reply::Integer(seen as i64)),
            ("pel-count", integer_reply(consumer.pending)),
            ("pending", Reply::Array(pending)),
        ])
    });
    let consumers = consumers.collect();
    map(vec![
        ("name", Reply::Bytes(Names::groups(stream).full(view, name))),
        ("last-delivered-id", text(group.last.to_text())),
        ("entries-read", optional(group.read)),
        ("lag", optional(group.lag(&entries.summary))),
        ("pel-count", integer_reply(group.pending)),
        ("pending", Reply::Array(pending)),
        ("consumers", Reply::Array(consumers)),
    ])
}

pub(super) fn groups(view: &View, stream: &Elements) -> Reply {
    let summary = Entries::of(stream).summary;
    let groups = Names::groups(stream)
        .sorted(view, Group::all(view, stream))
        .into_iter();
    let groups = groups.map(|(name, group)| {
        let consumers = group.count_consumers(view, stream, &name);
        map(vec![
            ("name", Reply::Bytes(Names::groups(stream).full(view, name))),
            ("consumers", integer_reply(consumers)),
            ("pending", integer_reply(group.pending)),
            ("last-delivered-id", text(group.last.to_text())),
            ("entries-read", optional(group.read)),
            ("lag", optional(group.lag(&summary))),
        ])
    });
    Reply::Array(groups.collect())
}

pub(super) fn consumers(view: &View, stream: &Elements, group: &[u8]) -> Reply {
    let names = Names::consumers(stream, group);
    let consumers = names
        .sorted(view, Consumer::all(view, stream, group))
        .into_iter();
    let consumers = consumers.map(|(name, consumer)| {
        let idle = (view.now() - consumer.seen).as_millis();
        map(vec![
            ("name", Reply::Bytes(names.full(view, name))),
            ("pending", integer_reply(consumer.pending)),
            ("idle", Reply::Integer(idle as i64)),
        ])
    });
    Reply::Array(consumers.collect())
}

/// The fields with which both forms of `XINFO STREAM` begin.
fn facts(entries: &Entries) -> Vec<(&'static str, Reply)> {
    let summary = &entries.summary;
    let nodes = summary.length.div_ceil(NODE_ENTRIES);
    vec![
        ("length", integer_reply(summary.length)),
        ("radix-tree-keys", integer_reply(nodes)),
        ("radix-tree-nodes", integer_reply(nodes + 1)),
        ("last-generated-id", text(summary.last.to_text())),
        (
            "max-deleted-entry-id",
            text(summary.largest_deleted.to_text()),
        ),
        ("entries-added", integer_reply(summary.added)),
        ("recorded-first-entry-id", text(summary.first.to_text())),
    ]
}

/// What `XPENDING` replies.
#[derive(IntoReply)]
pub(super) enum PendingReply {
    /// How many entries are pending, the smallest and the largest ID, and how many each consumer has.
    Summary(
        (
            u64,
            Option<String>,
            Option<String>,
            Option<Vec<(Vec<u8>, String)>>,
        ),
    ),
    /// IDs, consumers, milliseconds since the delivery, numbers of deliveries.
    Entries(Vec<(String, Vec<u8>, i64, i64)>),
}

pub(super) fn summarize_pending(
    view: &View,
    stream: &Elements,
    name: &[u8],
    group: Group,
    rows: &PendingRows,
) -> PendingReply {
    let Some((first, last)) = rows.ends(view) else {
        return PendingReply::Summary((0, None, None, None));
    };
    let names = Names::consumers(stream, name);
    let mut consumers = Consumer::all(view, stream, name);
    consumers.retain(|(_, consumer)| consumer.pending > 0);
    let consumers = names.sorted(view, consumers).into_iter();
    let consumers =
        consumers.map(|(name, consumer)| (names.full(view, name), consumer.pending.to_string()));
    PendingReply::Summary((
        group.pending,
        Some(first.to_text()),
        Some(last.to_text()),
        Some(consumers.collect()),
    ))
}

/// How many pending entries `XPENDING` reads together after its first step, so that they fit into memory.
const PENDING_STEP_MAX: u32 = 4_096;

/// Which pending entries `XPENDING` should show.
pub(super) struct PendingRange {
    min_idle_millis: i64,
    ids: RangeInclusive<Id>,
    count: usize,
    consumer: Option<Vec<u8>>,
}

impl PendingRange {
    /// Reads `[IDLE milliseconds] start end count [consumer]`.
    pub(super) fn parse(words: &[Vec<u8>]) -> Result<Self> {
        let (min_idle_millis, words) = match words {
            [idle, millis, rest @ ..] if idle.eq_ignore_ascii_case(b"IDLE") => {
                (integer(Some(millis.clone()))?, rest)
            }
            words => (0, words),
        };
        let [start, end, count, rest @ ..] = words else {
            return Err(syntax());
        };
        let count = integer(Some(count.clone()))?;
        Ok(Self {
            min_idle_millis,
            ids: parse_range(start, end)?,
            count: usize::try_from(count).unwrap_or(0),
            consumer: rest.first().cloned(),
        })
    }

    pub(super) fn read(self, view: &View, names: Names<'_>, rows: &PendingRows) -> PendingReply {
        let now = view.now();
        let shown = |(id, pending): (Id, Pending)| {
            let idle = pending.idle_millis(now);
            (idle >= self.min_idle_millis).then(|| {
                (
                    id.to_text(),
                    names.full(view, pending.consumer),
                    idle,
                    pending.deliveries,
                )
            })
        };
        let consumer = self.consumer.as_ref().map(|name| names.stored(view, name));
        let (mut next, mut entries) = (Some(*self.ids.start()), Vec::new());
        // With IDLE, it is not known how many have to be looked at. So each step reads twice as many as the last.
        let mut step = limit(self.count as i64);
        while let Some(start) = next.filter(|_| entries.len() < self.count) {
            let ids = start..=*self.ids.end();
            let pending: Vec<_> = match &consumer {
                Some(consumer) => rows.read_of(view, consumer, ids, Some(step)).collect(),
                None => rows.read(view, ids, Some(step)).collect(),
            };
            next = pending.get(step as usize - 1).and_then(|(id, _)| id.next());
            let missing = self.count - entries.len();
            entries.extend(pending.into_iter().filter_map(shown).take(missing));
            step = step.saturating_mul(2).min(PENDING_STEP_MAX);
        }
        PendingReply::Entries(entries)
    }
}

fn entry_reply((id, fields): (Id, Fields)) -> Reply {
    let fields = fields.into_iter().map(Reply::Bytes).collect();
    Reply::Array(vec![text(id.to_text()), Reply::Array(fields)])
}

fn text(text: impl Into<String>) -> Reply {
    Reply::Text(text.into())
}

fn integer_reply(number: u64) -> Reply {
    Reply::Integer(number as i64)
}

fn optional(number: Option<i64>) -> Reply {
    number.map_or(Reply::Nil, Reply::Integer)
}

fn map(fields: Vec<(&str, Reply)>) -> Reply {
    let fields = fields.into_iter();
    Reply::Map(fields.map(|(name, value)| (text(name), value)).collect())
}
