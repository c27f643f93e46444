//! Commands for groups of consumers.

use std::borrow::Cow;

use hostd_sdk::prelude::*;

use super::claiming::{Claim, Claimed, Options, Terms};
use super::delivery::{Delivered, deliver_again, deliver_new};
use super::entries::Entries;
use super::groups::{Group, GroupChanges, destroy};
use super::ids::{Id, parse_range, parse_start};
use super::names::Names;
use super::pending::PendingRows;
use super::reading::{Reading, Start};
use super::summary::Summary;
use super::{errors, info, integer, limit};
use crate::errors::syntax;
use crate::notifications::{self, Event};
use crate::store::{Collection, Elements, Kind};

/// The largest `COUNT` of `XAUTOCLAIM`, as in Redis.
const AUTOCLAIM_COUNT_MAX: i64 = i64::MAX / 16;

pub(crate) struct Groups;

const CREATED: Event = Event::stream("xgroup-create");

#[commands]
impl Groups {
    /// Creates, changes and removes groups of a stream and their consumers.
    ///
    /// | subcommand | |
    /// |---|---|
    /// | CREATE key group id | creates a group that reads the entries after this ID. `$` is the last one. MKSTREAM creates the stream if it does not exist |
    /// | SETID key group id | lets a group go on after this ID |
    /// | DESTROY key group | removes a group with all that belongs to it |
    /// | CREATECONSUMER key group consumer | creates a consumer. Reading creates it, too |
    /// | DELCONSUMER key group consumer | removes a consumer, and replies with how many entries it has not acknowledged |
    /// | HELP | lists the subcommands |
    ///
    /// Cost grows with the number of pending entries if a group or a consumer is removed.
    #[write(
        example = "xgroup CREATE orders billing $ MKSTREAM",
        example = "xgroup DELCONSUMER orders billing alice"
    )]
    fn xgroup(
        ctx: &Context,
        subcommand: Vec<u8>,
        key: Option<Key>,
        group: Option<Vec<u8>>,
        id_or_consumer: Option<Vec<u8>>,
        #[flag("MKSTREAM")] create_stream: bool,
        #[keyword("ENTRIESREAD")] entries_read: Option<i64>,
    ) -> Result<Reply> {
        let name = subcommand.to_ascii_lowercase();
        let has_options = create_stream || entries_read.is_some();
        let wrong_arity = || {
            let name = String::from_utf8_lossy(&name);
            errors::wrong_arity(&format!("xgroup|{name}"))
        };
        match (name.as_slice(), key, group, id_or_consumer) {
            (b"help", None, None, None) => Ok(info::help("XGROUP", info::XGROUP_HELP)),
            (b"create", Some(key), Some(group), Some(id)) => {
                let read = known_entries_read(entries_read)?;
                create_group(ctx, key, &group, &id, read, create_stream)
            }
            (b"setid", Some(key), Some(group), Some(id)) if !create_stream => {
                let read = known_entries_read(entries_read)?;
                let stream = existing_stream(ctx, &key)?;
                let stored = Names::groups(&stream).stored(ctx, &group);
                let Some(old) = Group::find(ctx, &stream, &stored) else {
                    return Err(errors::no_group_of_key(&key, &group));
                };
                let last = match id.as_slice() {
                    b"$" => Summary::of(&stream.head).last,
                    id => *parse_range(id, b"+")?.start(),
                };
                Group { last, read, ..old }.write(ctx, &stream, &stored);
                notifications::notify(ctx, &key, &[Event::stream("xgroup-setid")]);
                Ok(Reply::Ok)
            }
            (b"destroy", Some(key), Some(group), None) if !has_options => {
                let Some(stream) = Collection::open_existing(ctx, key, Kind::Stream)? else {
                    return Err(errors::key_must_exist());
                };
                let stored = Names::groups(&stream).stored(ctx, &group);
                if Group::find(ctx, &stream, &stored).is_none() {
                    return Ok(Reply::Integer(0));
                }
                destroy(ctx, &stream, &stored);
                // Consumers that wait for entries of this group notice that it is gone.
                stream.save(&[Event::stream("xgroup-destroy")]);
                Ok(Reply::Integer(1))
            }
            (b"createconsumer" | b"delconsumer", Some(key), Some(group), Some(consumer))
                if !has_options =>
            {
                let stream = existing_stream(ctx, &key)?;
                let stored = Names::groups(&stream).stored(ctx, &group);
                let Some(mut changes) = GroupChanges::open(ctx, &key, &stream, &stored) else {
                    return Err(errors::no_group_of_key(&key, &group));
                };
                let reply = if name == b"createconsumer" {
                    i64::from(changes.create(&consumer))
                } else {
                    changes.remove(&consumer).unwrap_or(0) as i64
                };
                changes.write();
                Ok(Reply::Integer(reply))
            }
            (b"setid", Some(_), Some(_), Some(_)) => {
                Err(errors::bad_subcommand("XGROUP", &subcommand))
            }
            (
                b"help" | b"create" | b"setid" | b"destroy" | b"createconsumer" | b"delconsumer",
                ..,
            ) => Err(wrong_arity()),
            _ => Err(errors::unknown_subcommand("XGROUP", &subcommand)),
        }
    }

    /// Reads entries as a consumer of a group, so that each consumer gets others.
    ///
    /// The arguments are `GROUP group consumer`, options, STREAMS, the keys, then `>` for each key, which gives entries
    /// that nobody in the group got yet. They are pending until XACK. An ID in place of `>` gives the consumer's own
    /// pending entries after this ID once more. COUNT limits the entries of each stream. With NOACK they do not become
    /// pending. BLOCK waits for new ones. A reply has 5000 entries or 4 MiB at most, and the next
    /// call gets the rest.
    ///
    /// Cost grows with the number of keys and of entries in the reply.
    #[write(
        example = "xreadgroup GROUP billing alice COUNT 1 STREAMS orders >",
        schema = r#"{
            "options": {"values": {"BLOCK": 1, "COUNT": 1, "GROUP": 2}, "until": "STREAMS"},
            "keys": [{"rest": 2}],
            "redis_reply": "nullable_map",
            "blocks": {"timeout": {"milliseconds": "BLOCK"}, "queue": {"group": "GROUP"},
                "ignores": ["WRONGTYPE"], "if_deleted": "UNBLOCKED the stream key no longer exists"}
        }"#
    )]
    fn xreadgroup(
        ctx: &Context,
        arguments: Vec<Vec<u8>>,
    ) -> Result<Option<Vec<(Vec<u8>, Vec<Delivered>)>>> {
        if arguments.len() < 6 {
            return Err(errors::wrong_arity("xreadgroup"));
        }
        let reading = Reading::parse(arguments, true)?;
        let Some((group, consumer)) = &reading.group else {
            return Err(errors::missing_group_option());
        };
        let mut budget = reading.budget();
        let mut streams = Vec::with_capacity(reading.streams.len());
        for (key, start) in reading.streams {
            let Some((stream, stored, _)) = find_group(ctx, &key, group)? else {
                return Err(errors::no_key_or_group_to_read(&key, group));
            };
            let start = Start::parse(&start)?;
            if start == Start::Last {
                return Err(errors::last_id_for_group());
            }
            streams.push((key, stream, stored, start));
        }
        let mut found = Vec::new();
        for (key, stream, stored, start) in streams {
            if budget.limit() == 0 {
                // An empty list would mean that nothing is left.
                break;
            }
            // The group is read again, because a key can come twice.
            let Some(changes) = GroupChanges::open(ctx, &key, &stream, &stored) else {
                continue;
            };
            let entries = Entries::of(&stream);
            if let Start::After(id) = start {
                let old = deliver_again(ctx, &entries, changes, consumer, id, &mut budget);
                found.push((key, old));
                continue;
            }
            let acknowledged = reading.needs_no_ack;
            let budget = &mut budget;
            let new = deliver_new(ctx, &entries, changes, consumer, budget, acknowledged);
            if !new.is_empty() {
                found.push((key, new));
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()))
    }

    /// Acknowledges entries that a consumer has processed, and replies with how many were pending.
    ///
    /// Cost grows with the number of IDs.
    #[write(example = "xack orders billing 1526985054069-0")]
    fn xack(ctx: &Context, key: Key, group: Vec<u8>, ids: Vec<Vec<u8>>) -> Result<usize> {
        let Some(stream) = Elements::find(ctx, &key, Kind::Stream)? else {
            return Ok(0);
        };
        let stored = Names::groups(&stream).stored(ctx, &group);
        let Some(mut changes) = GroupChanges::open(ctx, &key, &stream, &stored) else {
            return Ok(0);
        };
        let pending = changes.pending.get_many(ctx, &Id::parse_all(&ids)?);
        if !pending.is_empty() {
            for (id, entry) in &pending {
                changes.take(*id, entry);
            }
            changes.write();
        }
        Ok(pending.len())
    }

    /// Entries that consumers of a group have got and not acknowledged yet.
    ///
    /// After the group's name alone, the reply is how many there are, the smallest and the largest ID, and how many each
    /// consumer has. After `start end count`, it has each entry's ID, its consumer, the milliseconds since its delivery
    /// and how often it was delivered. A consumer's name behind them leaves out the others. `IDLE 1000` before them
    /// leaves out what was delivered in the last 1000 milliseconds.
    ///
    /// Cost grows with the number of consumers, or of entries that are looked at.
    #[read(
        example = "xpending orders billing",
        example = "xpending orders billing IDLE 60000 - + 10 alice",
        schema = r#"{"redis_reply": "nullable_array"}"#
    )]
    fn xpending(view: &View, key: Key, arguments: Vec<Vec<u8>>) -> Result<info::PendingReply> {
        let (group, rest) = arguments.split_first().ok_or_else(syntax)?;
        let wanted = match rest.len() {
            0 => None,
            3..=6 => Some(info::PendingRange::parse(rest)?),
            _ => return Err(syntax()),
        };
        let Some((stream, stored, found)) = find_group(view, &key, group)? else {
            return Err(errors::no_key_or_group(&key, group));
        };
        let rows = PendingRows::of(&stream, &stored, found.first_pending);
        Ok(match wanted {
            Some(range) => range.read(view, Names::consumers(&stream, &stored), &rows),
            None => info::summarize_pending(view, &stream, &stored, found, &rows),
        })
    }

    /// Moves pending entries to another consumer, whose own one may have failed.
    ///
    /// Only entries that were delivered at least so many milliseconds ago are moved, so that two consumers who try the
    /// same do not both succeed. The reply has the entries, or with JUSTID only their IDs. IDLE, TIME and RETRYCOUNT set
    /// the milliseconds since the delivery, its date in milliseconds, and the number of deliveries. With FORCE, entries
    /// that are not pending are claimed, too. LASTID sets the last ID that the group has read, if it is larger.
    ///
    /// Cost grows with the number of IDs and the size of the reply.
    #[write(example = "xclaim orders billing bob 60000 1526985054069-0")]
    fn xclaim(
        ctx: &Context,
        key: Key,
        group: Vec<u8>,
        consumer: Vec<u8>,
        min_idle: Vec<u8>,
        ids: Vec<Vec<u8>>,
    ) -> Result<Claimed> {
        let Some((stream, stored, found)) = find_group(ctx, &key, &group)? else {
            return Err(errors::no_key_or_group(&key, &group));
        };
        let mut changes = GroupChanges::of(ctx, &key, &stream, &stored, found);
        let min_idle_millis = parse_min_idle(min_idle, "XCLAIM")?;
        let (ids, options) = Options::parse(ctx, ids.into_iter())?;
        changes.group.last = changes.group.last.max(options.last);
        let terms = Terms {
            consumer,
            min_idle_millis,
            delivered: options.delivered,
            deliveries: options.deliveries,
            force: options.force,
            only_ids: options.only_ids,
        };
        Ok(Claim::new(ctx, &stream, changes, terms).claim(&ids))
    }

    /// Moves all entries that have been pending for some time to another consumer.
    ///
    /// As XCLAIM, for the pending entries from an ID on. The reply is the ID at which the next call should start, or 0-0
    /// at the end, the entries, and the IDs of entries that are no longer in the stream and therefore not pending any
    /// more. COUNT is how many it has at most, 100 if not given.
    ///
    /// Cost grows with COUNT and the size of the reply.
    #[write(example = "xautoclaim orders billing bob 60000 0 COUNT 25")]
    fn xautoclaim(
        ctx: &Context,
        key: Key,
        group: Vec<u8>,
        consumer: Vec<u8>,
        min_idle: Vec<u8>,
        start: Vec<u8>,
        #[keyword("COUNT")] count: Option<Vec<u8>>,
        #[flag("JUSTID")] only_ids: bool,
    ) -> Result<(String, Claimed, Vec<String>)> {
        let min_idle_millis = parse_min_idle(min_idle, "XAUTOCLAIM")?;
        let start = parse_start(&start)?;
        let count = match count {
            Some(count) => {
                let count = integer(Some(count)).ok();
                count.filter(|count| (1..=AUTOCLAIM_COUNT_MAX).contains(count))
            }
            None => Some(100),
        };
        let count = count.ok_or_else(errors::count_is_not_positive)?;
        let Some((stream, stored, found)) = find_group(ctx, &key, &group)? else {
            return Err(errors::no_key_or_group(&key, &group));
        };
        let changes = GroupChanges::of(ctx, &key, &stream, &stored, found);
        let terms = Terms {
            consumer,
            min_idle_millis,
            delivered: ctx.now(),
            deliveries: None,
            force: false,
            only_ids,
        };
        Ok(Claim::new(ctx, &stream, changes, terms).claim_from(start, limit(count).into()))
    }

    /// What is known of a stream, its groups and their consumers.
    ///
    /// | subcommand | |
    /// |---|---|
    /// | STREAM key | the stream, with its first and its last entry |
    /// | STREAM key FULL | also its entries, groups, consumers and pending entries, ten of each or as many as COUNT says |
    /// | GROUPS key | the groups, with how many entries they have not read yet |
    /// | CONSUMERS key group | the consumers, with how long ago they were seen |
    /// | HELP | lists the subcommands |
    ///
    /// Cost grows with the size of the reply.
    #[read(
        example = "xinfo STREAM orders FULL COUNT 5",
        example = "xinfo CONSUMERS orders billing"
    )]
    fn xinfo(
        view: &View,
        subcommand: Vec<u8>,
        key: Option<Key>,
        group: Option<Vec<u8>>,
        #[flag("FULL")] full: bool,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<Reply> {
        let name = subcommand.to_ascii_lowercase();
        let has_options = full || count.is_some();
        match (name.as_slice(), key, group) {
            (b"help", None, None) => Ok(info::help("XINFO", info::XINFO_HELP)),
            (b"stream", Some(key), None) if full || count.is_none() => {
                let stream = info::find(view, &key)?;
                if full {
                    return Ok(info::full_stream(view, &stream, count));
                }
                Ok(info::stream(view, &stream))
            }
            (b"stream", Some(_), _) => Err(errors::bad_subcommand("XINFO", &subcommand)),
            (b"groups", Some(key), None) if !has_options => {
                Ok(info::groups(view, &info::find(view, &key)?))
            }
            (b"consumers", Some(key), Some(group)) if !has_options => {
                let stream = info::find(view, &key)?;
                let stored = Names::groups(&stream).stored(view, &group);
                if Group::find(view, &stream, &stored).is_none() {
                    return Err(errors::no_group_of_key(&key, &group));
                }
                Ok(info::consumers(view, &stream, &stored))
            }
            (b"help" | b"stream" | b"groups" | b"consumers", ..) => {
                let name = String::from_utf8_lossy(&name);
                Err(errors::wrong_arity(&format!("xinfo|{name}")))
            }
            _ => Err(errors::unknown_subcommand("XINFO", &subcommand)),
        }
    }
}

fn create_group(
    ctx: &Context,
    key: Key,
    group: &[u8],
    id: &[u8],
    read: Option<i64>,
    create_stream: bool,
) -> Result<Reply> {
    let existing = Elements::find(ctx, &key, Kind::Stream)?;
    if existing.is_none() && !create_stream {
        return Err(errors::key_must_exist());
    }
    let last = match (id, &existing) {
        (b"$", Some(stream)) => Summary::of(&stream.head).last,
        (b"$", None) => Id::ZERO,
        (id, _) => Id::parse(id)?,
    };
    let new = Group::new(last, read);
    if let Some(stream) = existing {
        let stored = Names::groups(&stream).keep(ctx, group);
        if Group::find(ctx, &stream, &stored).is_some() {
            return Err(errors::group_exists());
        }
        new.create(ctx, &stream, &stored);
        notifications::notify(ctx, &key, &[CREATED]);
    } else {
        let stream = Collection::open(ctx, key, Kind::Stream)?;
        new.create(ctx, &stream, &Names::groups(&stream).keep(ctx, group));
        stream.save(&[CREATED]);
    }
    Ok(Reply::Ok)
}

fn existing_stream(view: &View, key: &[u8]) -> Result<Elements> {
    Elements::find(view, key, Kind::Stream)?.ok_or_else(errors::key_must_exist)
}

/// The value of `ENTRIESREAD`: -1 means that it is not known.
fn known_entries_read(entries_read: Option<i64>) -> Result<Option<i64>> {
    match entries_read {
        Some(..-1) => Err(errors::negative_entries_read()),
        other => Ok(other.filter(|read| *read >= 0)),
    }
}

fn parse_min_idle(text: Vec<u8>, command: &str) -> Result<i64> {
    integer(Some(text)).map_err(|_| errors::invalid_argument_of_claim("min-idle-time", command))
}

/// The stream at a key, and the stored name and the row of its group with this full name, if both exist.
fn find_group<'name>(
    view: &View,
    key: &[u8],
    name: &'name [u8],
) -> Result<Option<(Elements, Cow<'name, [u8]>, Group)>> {
    let Some(stream) = Elements::find(view, key, Kind::Stream)? else {
        return Ok(None);
    };
    let stored = Names::groups(&stream).stored(view, name);
    Ok(Group::find(view, &stream, &stored).map(|group| (stream, stored, group)))
}
