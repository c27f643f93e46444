//! Removes records over a stream's limits, the oldest first, in bounded steps.
//!
//! Records before a stream's `first` cannot be read any more. Their rows are removed in steps, by a timer with the
//! stream's name. If there is nothing to remove, no timer is set, so an unused stream costs nothing.

use hostd_sdk::prelude::*;

use crate::stream::{Stream, row_key};

/// Rows that one step removes at most.
const ROWS_MAX: u32 = 1_000;

/// How long records over the limits may stay, so that one step removes the records of many appends.
const PACE: Duration = Duration::from_secs(1);

/// Name of the timer that removes the rows of deleted streams. No stream has this name.
pub(crate) const DELETED: &str = "";

const DELETED_STREAMS: &str = "deleted";

/// Called after records were appended. Sets the timer if the stream is over its limits.
pub(crate) fn plan(ctx: &Context, name: &str, stream: &Stream) {
    let keep = &stream.keep;
    let over = keep
        .count
        .is_some_and(|max| stream.next - stream.first > max)
        || keep
            .bytes
            .is_some_and(|max| stream.bytes - stream.bytes_removed > max);
    if over {
        wake_by(ctx, name, ctx.now() + PACE);
    } else if let Some(age) = keep.age {
        wake_by(ctx, name, ctx.now().saturating_add(age.max(PACE)));
    }
}

fn wake_by(ctx: &Context, name: &str, time: Time) {
    let timer = ctx.timer(name);
    if timer.due().is_none_or(|due| due > time) {
        timer.set(time);
    }
}

/// Moves `first` to the first record that is kept, removes as many rows as one step may, and plans the next step.
pub(crate) fn enforce(ctx: &Context, name: &str, stream: &mut Stream) {
    cut(ctx, stream);
    let kept = stream
        .row_at(ctx, stream.first)
        .filter(|_| stream.first < stream.next);
    let end = kept.map_or(stream.next, |row| row.1);
    let end = row_key(stream.number, end);
    if Stream::remove_rows(ctx, stream.number, end, ROWS_MAX) == u64::from(ROWS_MAX) {
        // There may be more.
        ctx.timer(name).set(ctx.now());
    } else if let (Some(age), Some(row)) = (stream.keep.age, kept) {
        wake_by(ctx, name, row.2.saturating_add(age).max(ctx.now() + PACE));
    }
}

/// Moves a stream's `first` to the first record that is kept.
fn cut(ctx: &Context, stream: &mut Stream) {
    if let Some(count) = stream.keep.count {
        stream.first = stream.first.max(stream.next.saturating_sub(count));
    }
    if let Some(age) = stream.keep.age {
        stream.first = stream.search(ctx, |row| row.2.saturating_add(age) <= ctx.now());
    }
    if let Some(max) = stream.keep.bytes {
        let excess = stream.bytes.saturating_sub(max);
        let end = stream.search(ctx, |row| row.3 < excess);
        if end > stream.first {
            // The row before may have records that still fit.
            let row = stream.sizes_around(ctx, end - 1).into_iter();
            let mut fitting = row.filter(|(_, before)| *before >= excess);
            let first = fitting.next().map_or(end, |(offset, _)| offset);
            stream.first = stream.first.max(first);
        }
    }
    let mut around = stream.sizes_around(ctx, stream.first).into_iter();
    let before = around.find(|(offset, _)| *offset == stream.first);
    stream.bytes_removed = before.map_or(stream.bytes, |(_, before)| before);
}

/// Begins to remove the rows of a stream that was deleted.
pub(crate) fn delete(ctx: &Context, number: u64) {
    ctx.map::<u64, ()>(DELETED_STREAMS).insert(&number, &());
    remove_deleted(ctx);
}

/// Removes some rows of deleted streams.
pub(crate) fn remove_deleted(ctx: &Context) {
    let deleted = ctx.map::<u64, ()>(DELETED_STREAMS);
    let Some((number, ())) = deleted.first() else {
        return;
    };
    let end = row_key(number + 1, 0);
    if Stream::remove_rows(ctx, number, end, ROWS_MAX) < u64::from(ROWS_MAX) {
        deleted.remove(&number);
    }
    if !deleted.is_empty() {
        ctx.timer(DELETED).set(ctx.now());
    }
}
