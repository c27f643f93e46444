//! Commands for entries.

use hostd_sdk::prelude::*;

use super::entries::{Entries, Entry, Order, shown};
use super::ids::{Id, parse_range};
use super::options::{AddOptions, NewId, read_trim};
use super::reading::{Reading, Start};
use super::{errors, limit};
use crate::errors::no_such_key;
use crate::notifications::Event;
use crate::store::{Collection, Elements, Kind};

pub(crate) struct Streams;

const ADDED: Event = Event::stream("xadd");
const TRIMMED: Event = Event::stream("xtrim");

#[commands]
impl Streams {
    /// Adds an entry to a stream, and replies with its ID.
    ///
    /// The arguments are options, the ID, then fields with their values. The ID `*` is the date in milliseconds and a
    /// number, `5-*` is the next one of the millisecond 5. IDs always rise. Options: NOMKSTREAM does nothing if the
    /// key does not exist, and replies nil. `MAXLEN 1000` removes the oldest entries if there are more, `MINID 5`
    /// those with smaller IDs. With `~` before the number, up to a hundred more may stay, and LIMIT says how many are
    /// removed at most.
    ///
    /// Cost grows with the size of the entry and the number of entries that are removed.
    #[write(
        example = "xadd orders * item book price 12",
        example = "xadd orders MAXLEN ~ 1000 * item pen price 3"
    )]
    fn xadd(ctx: &Context, key: Key, arguments: Vec<Vec<u8>>) -> Result<Option<String>> {
        if arguments.len() < 3 {
            return Err(errors::wrong_arity("xadd"));
        }
        let mut words = arguments.into_iter();
        let options = AddOptions::read(&mut words)?;
        let fields = words.as_slice();
        if fields.is_empty() || !fields.len().is_multiple_of(2) {
            return Err(errors::wrong_arity("xadd"));
        }
        if options.id == NewId::Given(Id::ZERO) {
            return Err(errors::id_is_zero());
        }
        let mut stream = if options.must_exist {
            match Collection::open_existing(ctx, key, Kind::Stream)? {
                Some(stream) => stream,
                None => return Ok(None),
            }
        } else {
            Collection::open(ctx, key, Kind::Stream)?
        };
        let mut entries = Entries::of(&stream);
        let id = options.id.after(entries.summary.last, ctx)?;
        entries.append(ctx, id, fields);
        let removed = options.trim.map_or(0, |trim| trim.apply(ctx, &mut entries));
        entries.summary.write(&mut stream.head);
        stream.save(if removed > 0 {
            &[ADDED, TRIMMED]
        } else {
            &[ADDED]
        });
        Ok(Some(id.to_text()))
    }

    /// How many entries a stream has.
    ///
    /// Always the same cost.
    #[read(example = "xlen orders")]
    fn xlen(view: &View, key: Key) -> Result<u64> {
        let stream = Elements::find(view, &key, Kind::Stream)?;
        Ok(stream.map_or(0, |stream| stream.head.count))
    }

    /// The entries of a stream from one ID to another, oldest first.
    ///
    /// `-` is the smallest ID and `+` the largest one. An ID after `(` is not included. COUNT limits the number of
    /// entries.
    ///
    /// Cost grows with the size of the reply, not of the stream.
    #[read(
        example = "xrange orders - + COUNT 10",
        example = "xrange orders 1526985054069 1526985055069",
        schema = r#"{"redis_reply": "nullable_array"}"#
    )]
    fn xrange(
        view: &View,
        key: Key,
        start: Vec<u8>,
        end: Vec<u8>,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<Option<Vec<Entry>>> {
        read_range(view, &key, (&start, &end), Order::OldestFirst, count)
    }

    /// The entries of a stream from one ID back to another, newest first.
    ///
    /// As XRANGE, with the larger ID first.
    ///
    /// Same cost as XRANGE.
    #[read(
        example = "xrevrange orders + - COUNT 1",
        schema = r#"{"redis_reply": "nullable_array"}"#
    )]
    fn xrevrange(
        view: &View,
        key: Key,
        end: Vec<u8>,
        start: Vec<u8>,
        #[keyword("COUNT")] count: Option<i64>,
    ) -> Result<Option<Vec<Entry>>> {
        read_range(view, &key, (&start, &end), Order::NewestFirst, count)
    }

    /// Removes entries from a stream by their IDs, and replies with how many there were.
    ///
    /// A stream without entries stays, with its groups and its last ID.
    ///
    /// Cost grows with the number of IDs.
    #[write(example = "xdel orders 1526985054069-0")]
    fn xdel(ctx: &Context, key: Key, ids: Vec<Vec<u8>>) -> Result<u64> {
        let Some(mut stream) = Collection::open_existing(ctx, key, Kind::Stream)? else {
            return Ok(0);
        };
        let ids = Id::parse_all(&ids)?;
        let mut entries = Entries::of(&stream);
        let deleted = entries.delete(ctx, &ids);
        if deleted > 0 {
            entries.summary.write(&mut stream.head);
            stream.save(&[Event::stream("xdel")]);
        }
        Ok(deleted)
    }

    /// Removes the oldest entries of a stream, and replies with how many.
    ///
    /// The options are those of XADD: MAXLEN or MINID, perhaps with `~` and LIMIT.
    ///
    /// Cost grows with the number of entries that are removed.
    #[write(
        example = "xtrim orders MAXLEN 1000",
        example = "xtrim orders MINID ~ 1526985054069"
    )]
    fn xtrim(ctx: &Context, key: Key, arguments: Vec<Vec<u8>>) -> Result<u64> {
        if arguments.len() < 2 {
            return Err(errors::wrong_arity("xtrim"));
        }
        let trim = read_trim(arguments.into_iter())?;
        let Some(mut stream) = Collection::open_existing(ctx, key, Kind::Stream)? else {
            return Ok(0);
        };
        let mut entries = Entries::of(&stream);
        let removed = trim.apply(ctx, &mut entries);
        if removed > 0 {
            entries.summary.write(&mut stream.head);
            stream.save(&[TRIMMED]);
        }
        Ok(removed)
    }

    /// Sets the last ID of a stream, for copies of streams.
    ///
    /// The next entry gets a larger ID. ENTRIESADDED sets how many entries were ever added, MAXDELETEDID the largest ID
    /// that was removed.
    ///
    /// Always the same cost.
    #[write(example = "xsetid orders 1526985054069-0")]
    fn xsetid(
        ctx: &Context,
        key: Key,
        last_id: Vec<u8>,
        #[keyword("ENTRIESADDED")] entries_added: Option<i64>,
        #[keyword("MAXDELETEDID")] max_deleted_id: Option<Vec<u8>>,
    ) -> Result<()> {
        let last = Id::parse(&last_id)?;
        let added = entries_added.map(u64::try_from).transpose();
        let added = added.map_err(|_| errors::negative_entries_added())?;
        let deleted = max_deleted_id.map(|id| Id::parse(&id)).transpose()?;
        let deleted = deleted.unwrap_or(Id::ZERO);
        if last < deleted {
            return Err(errors::last_id_below_deleted());
        }
        let Some(mut stream) = Collection::open_existing(ctx, key, Kind::Stream)? else {
            return Err(no_such_key());
        };
        let mut entries = Entries::of(&stream);
        if entries.summary.length > 0 {
            let newest = entries.read(ctx, Id::ZERO..=Id::MAX, Order::NewestFirst, Some(1));
            if newest.iter().any(|(id, _)| last < *id) {
                return Err(errors::last_id_below_entries());
            }
            if added.is_some_and(|added| added < entries.summary.length) {
                return Err(errors::fewer_added_than_there_are());
            }
        }
        let summary = &mut entries.summary;
        summary.last = last;
        summary.added = added.unwrap_or(summary.added);
        if deleted != Id::ZERO {
            summary.largest_deleted = deleted;
        }
        summary.write(&mut stream.head);
        stream.save(&[Event::stream("xsetid")]);
        Ok(())
    }

    /// Reads the entries after an ID from one or several streams.
    ///
    /// The arguments are options, STREAMS, the keys, then an ID for each key. `$` is the last ID of the stream. The
    /// reply has the keys that have newer entries, with these; it is nil if there are none. COUNT limits the entries of
    /// each stream. BLOCK waits for new ones. A reply has 5000 entries or 4 MiB at most, and the
    /// next call gets the rest.
    ///
    /// Cost grows with the number of keys and the size of the reply.
    #[read(
        example = "xread COUNT 10 STREAMS orders 0",
        example = "xread STREAMS orders returns 1526985054069-0 0",
        schema = r#"{
            "options": {"values": {"BLOCK": 1, "COUNT": 1}, "until": "STREAMS"},
            "keys": [{"rest": 2}],
            "redis_reply": "nullable_map",
            "blocks": {"timeout": {"milliseconds": "BLOCK"}, "queue": "client", "ignores": ["WRONGTYPE"],
                "latest": {"id": "$", "call": "xrevrange {key} + - COUNT 1", "if_empty": "0-0"}}
        }"#
    )]
    fn xread(view: &View, arguments: Vec<Vec<u8>>) -> Result<Option<Vec<(Vec<u8>, Vec<Entry>)>>> {
        if arguments.len() < 3 {
            return Err(errors::wrong_arity("xread"));
        }
        let reading = Reading::parse(arguments, false)?;
        let mut budget = reading.budget();
        let mut streams = Vec::with_capacity(reading.streams.len());
        for (key, start) in reading.streams {
            let stream = Elements::find(view, &key, Kind::Stream)?;
            let entries = stream.map(|stream| Entries::of(&stream));
            let id = match Start::parse(&start)? {
                Start::After(id) => id,
                Start::Last => entries
                    .as_ref()
                    .map_or(Id::ZERO, |entries| entries.summary.last),
                Start::New => return Err(errors::new_entries_of_no_group()),
            };
            streams.extend(entries.map(|entries| (key, entries, id)));
        }
        let mut found = Vec::new();
        for (key, entries, id) in streams {
            let newer = entries.read_after(view, id, &mut budget);
            if !newer.is_empty() {
                found.push((key, shown(newer)));
            }
        }
        Ok(Some(found).filter(|found| !found.is_empty()))
    }
}

fn read_range(
    view: &View,
    key: &[u8],
    (start, end): (&[u8], &[u8]),
    order: Order,
    count: Option<i64>,
) -> Result<Option<Vec<Entry>>> {
    let ids = parse_range(start, end)?;
    let Some(stream) = Elements::find(view, key, Kind::Stream)? else {
        return Ok(Some(Vec::new()));
    };
    if count.is_some_and(|count| count <= 0) {
        return Ok(None);
    }
    let entries = Entries::of(&stream).read(view, ids, order, count.map(limit));
    Ok(Some(shown(entries)))
}
