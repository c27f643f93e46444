//! Commands that append, read and search records.

use std::collections::BTreeMap;

use hostd_sdk::prelude::*;
use hostd_sdk::{Argument, ArgumentType};

use crate::retention;
use crate::stream::{Stream, row_key};

pub(crate) struct Records;

/// A reply ends at this size. It is read quickly, and callers can continue after it. Each record counts some bytes
/// more.
const REPLY_BYTES: usize = 256 << 10;
const RECORD_BYTES: usize = 16;

/// The time from which records are wanted. `now` is later than a record that was appended in this nanosecond.
struct Since(Time);

impl Argument for Since {
    const TYPE: ArgumentType = ArgumentType::Text;

    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
        let more = Duration::from_nanos((bytes == b"now").into());
        Time::parse(bytes).map(|time| Self(time + more))
    }
}

#[commands]
impl Records {
    /// Appends records to a stream and replies with the offset of the first one.
    ///
    /// Offsets count from 0, without gaps. The records of one call follow each other, and either all of them are
    /// appended or none. The first record creates the stream. Subscribers to topics that begin with `STREAM/` get
    /// each record on the topic `STREAM/OFFSET`.
    ///
    /// Cost grows with the length of the records, not with the number of records in the stream. Several in one call
    /// cost less than one by one. One call takes at most 10 000 records and 1 MiB, including their topics.
    #[write(
        example = "append orders created",
        example = "append orders paid shipped"
    )]
    fn append(ctx: &Context, #[key] stream: &str, records: Vec<Vec<u8>>) -> Result<u64> {
        let mut target = Stream::open(ctx, stream)?;
        Ok(append(ctx, stream, &mut target, records))
    }

    /// Appends records if the first of them gets this offset.
    ///
    /// Otherwise it is rejected with `conflict`. So a writer that has read all records before knows that nobody has
    /// added one since.
    ///
    /// Same cost as APPEND.
    #[write(example = "appendat orders 3 returned")]
    fn appendat(
        ctx: &Context,
        #[key] stream: &str,
        offset: u64,
        records: Vec<Vec<u8>>,
    ) -> Result<u64> {
        let mut target = Stream::open(ctx, stream)?;
        if target.next != offset {
            return Err(Rejection::new(
                "conflict",
                format!("the next record of '{stream}' gets offset {}", target.next),
            ));
        }
        Ok(append(ctx, stream, &mut target, records))
    }

    /// The records of a stream from an offset on, in order.
    ///
    /// The reply ends after COUNT records, at the end of the stream, or at 256 KiB; continue after its last record.
    /// If no record has this offset, the command is rejected with `not_found`, which says which offsets there are.
    /// So it is if the stream does not have this ID, which STREAM shows.
    ///
    /// Cost grows with the length of the reply, wherever in the stream it begins.
    #[read(example = "read orders 0", example = "read orders 100 COUNT 10")]
    fn read(
        view: &View,
        #[key] stream: &str,
        offset: u64,
        #[keyword("COUNT")] count: Option<u64>,
        #[keyword("ID")] id: Option<&str>,
    ) -> Result<Vec<Vec<u8>>> {
        let source = Stream::find_same(view, stream, id)?;
        source.check(stream, offset)?;
        Ok(read(view, &source, offset, count.unwrap_or(u64::MAX)))
    }

    /// The last records of a stream, with their offsets.
    ///
    /// COUNT of them, 10 by default. If they have more than 256 KiB, the oldest are left out.
    ///
    /// Same cost as READ.
    #[read(example = "tail orders", example = "tail orders COUNT 1")]
    fn tail(
        view: &View,
        #[key] stream: &str,
        #[keyword("COUNT")] count: Option<u64>,
    ) -> Result<BTreeMap<u64, Vec<u8>>> {
        let source = Stream::find(view, stream)?;
        let mut room = Room::new(count.unwrap_or(10));
        let mut last = BTreeMap::new();
        let rows = source.rows(view, row_key(source.number, 0));
        for (key, row) in rows.reverse() {
            for (place, record) in row.into_iter().enumerate().rev() {
                let offset = key.1 + place as u64;
                if offset < source.first || !room.take(&record) {
                    return Ok(last);
                }
                last.insert(offset, record);
            }
        }
        Ok(last)
    }

    /// The offset of the first record of a stream at or after a time.
    ///
    /// If there is none, the offset that the next record will get. A time is a date with a time in UTC, nanoseconds
    /// since the Unix epoch, or a duration before now, such as `-5m`.
    ///
    /// The cost is small: each step of the search halves the stream.
    #[read(
        example = "seek orders -5m",
        example = "seek orders 2025-01-31T12:00:00Z"
    )]
    fn seek(view: &View, #[key] stream: &str, time: Since) -> Result<u64> {
        let source = Stream::find(view, stream)?;
        Ok(source.search(view, |row| row.2 < time.0))
    }
}

/// Appends to a stream and saves it.
pub(crate) fn append(ctx: &Context, name: &str, stream: &mut Stream, records: Vec<Vec<u8>>) -> u64 {
    let offset = stream.append(ctx, name, records);
    retention::plan(ctx, name, stream);
    stream.save(ctx, name);
    offset
}

/// At most `count` records from `offset` on. `offset` is that of an existing record, or the end.
fn read(view: &View, stream: &Stream, offset: u64, count: u64) -> Vec<Vec<u8>> {
    let Some(start) = stream.row_at(view, offset) else {
        return Vec::new();
    };
    let mut room = Room::new(count);
    let mut records = Vec::new();
    for (key, row) in stream.rows(view, start) {
        let before = offset.saturating_sub(key.1) as usize;
        for record in row.into_iter().skip(before) {
            if !room.take(&record) {
                return records;
            }
            records.push(record);
        }
    }
    records
}

/// The room that is left in a reply.
struct Room {
    records: u64,
    bytes: usize,
    is_empty: bool,
}

impl Room {
    fn new(records: u64) -> Self {
        Self {
            records,
            bytes: REPLY_BYTES,
            is_empty: true,
        }
    }

    /// Reserves room for a record, and returns whether there was enough. The first record may be larger than a full
    /// reply.
    fn take(&mut self, record: &[u8]) -> bool {
        let left = self.bytes.checked_sub(record.len() + RECORD_BYTES);
        if self.records == 0 || (left.is_none() && !self.is_empty) {
            return false;
        }
        self.records -= 1;
        self.bytes = left.unwrap_or(0);
        self.is_empty = false;
        true
    }
}
