//! Commands for whole streams: list, show, limit, truncate, delete.

use hostd_sdk::prelude::*;

use crate::groups;
use crate::retention;
use crate::stream::{Keep, Stream, streams};

pub(crate) struct Streams;

/// The reply of STREAM.
#[derive(IntoReply)]
struct Facts {
    first: u64,
    next: u64,
    bytes: u64,
    oldest: Option<String>,
    newest: Option<String>,
    keep: Option<Keep>,
    id: String,
}

#[commands]
impl Streams {
    /// The names of all streams, or of those that begin with a prefix, sorted.
    ///
    /// Cost grows with the number of names.
    #[read(example = "streams", example = "streams eu/")]
    fn streams(view: &View, prefix: Option<&str>) -> Vec<String> {
        let streams = streams(view).starting_with(prefix.unwrap_or(""));
        streams.keys().collect()
    }

    /// Information about a stream.
    ///
    /// The offsets of its first and its next record, its size in bytes, the times of its oldest and newest record,
    /// the limits set by KEEP, and its id. A stream that is deleted and created again has another id.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "stream orders")]
    fn stream(view: &View, #[key] stream: &str) -> Result<Facts> {
        let found = Stream::find(view, stream)?;
        let time = |offset| Some(found.row_at(view, offset)?.2.to_string());
        let is_empty = found.first == found.next;
        Ok(Facts {
            id: found.id(view),
            first: found.first,
            next: found.next,
            bytes: found.bytes - found.bytes_removed,
            oldest: if is_empty { None } else { time(found.first) },
            newest: if is_empty { None } else { time(found.next) },
            keep: Some(found.keep).filter(|keep| *keep != Keep::default()),
        })
    }

    /// Limits how much of a stream is kept.
    ///
    /// Without a limit everything is kept. AGE keeps records up to this age, BYTES the newest records up to this
    /// size, COUNT this number of the newest records. Others are removed within about a second, whether groups have
    /// read them or not. That happens in small steps, which do not delay other commands. Offsets continue as
    /// before.
    ///
    /// It replaces all earlier limits of the stream. If it drops one, the reply says so.
    ///
    /// Cost of one step: at most the records of a thousand calls.
    #[write(
        example = "keep orders AGE 7d",
        example = "keep orders COUNT 1000000 BYTES 1073741824"
    )]
    fn keep(
        ctx: &Context,
        #[key] stream: &str,
        #[keyword("AGE")] age: Option<Duration>,
        #[keyword("BYTES")] bytes: Option<u64>,
        #[keyword("COUNT")] count: Option<u64>,
    ) -> Result<Reply> {
        let mut target = Stream::open(ctx, stream)?;
        let old = core::mem::replace(&mut target.keep, Keep { age, bytes, count });
        retention::enforce(ctx, stream, &mut target);
        target.save(ctx, stream);
        let dropped = [
            ("AGE", old.age.is_some() && age.is_none()),
            ("BYTES", old.bytes.is_some() && bytes.is_none()),
            ("COUNT", old.count.is_some() && count.is_none()),
        ];
        let dropped: Vec<_> = dropped.iter().filter(|it| it.1).map(|it| it.0).collect();
        if dropped.is_empty() {
            return Ok(Reply::Ok);
        }
        Ok(Reply::Text(format!(
            "OK, and the earlier limit of {} is dropped; name all limits in one KEEP",
            dropped.join(" and ")
        )))
    }

    /// Removes the records of a stream before an offset, and replies with their number.
    ///
    /// They cannot be read any more. Their space becomes free in steps.
    ///
    /// Cost of one step: at most the records of a thousand calls.
    #[write(example = "truncate orders 1000")]
    fn truncate(ctx: &Context, #[key] stream: &str, before: u64) -> Result<u64> {
        let mut target = Stream::find(ctx, stream)?;
        if before > target.next {
            target.check(stream, before)?;
        }
        let removed = before.saturating_sub(target.first);
        target.first += removed;
        retention::enforce(ctx, stream, &mut target);
        target.save(ctx, stream);
        Ok(removed)
    }

    /// Deletes a stream with its records and groups.
    ///
    /// A stream with the same name that is created later is a new one, and starts with offset 0. Subscribers are
    /// told on the topic `STREAM/deleted`.
    ///
    /// Cost of one step: at most the records of a thousand calls. The space of the others becomes free afterwards.
    #[write(example = "delete orders")]
    fn delete(ctx: &Context, #[key] stream: &str) -> Result<()> {
        let deleted = Stream::find(ctx, stream)?;
        deleted.delete(ctx, stream);
        groups::delete(ctx, deleted.number);
        retention::delete(ctx, deleted.number);
        ctx.timer(stream).cancel();
        ctx.publish(&format!("{stream}/deleted"), []);
        Ok(())
    }
}
