//! Commands for consumers: a group reads a stream in order and commits the records that it has processed.
//!
//! A commit names its records, beginning at the group's position. If two consumers have processed the same records, one
//! of them is refused. So no record is skipped by mistake, and each is committed once. Results that go to another
//! stream are appended by the same command: either both happen, or neither does.

use std::collections::BTreeMap;

use hostd_sdk::prelude::*;

use crate::records;
use crate::stream::Stream;

pub(crate) struct Groups;

const GROUPS: &str = "groups";

/// A stream's number and a group's name.
type GroupKey = (u64, String);

#[derive(StateValue)]
struct Group {
    /// The offset of the first record that is not committed.
    position: u64,
    /// When the position last changed.
    since: Time,
}

/// The reply of GROUPS about one group.
#[derive(IntoReply)]
struct Facts {
    position: u64,
    behind: u64,
    since: String,
}

#[commands]
impl Groups {
    /// The offset of the first record that a group has not committed.
    ///
    /// A consumer reads on from there. A group that has not committed anything starts with the stream's first
    /// record.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "position orders billing")]
    fn position(view: &View, #[key] stream: &str, group: String) -> Result<u64> {
        let source = Stream::find(view, stream)?;
        let groups = view.map::<GroupKey, Group>(GROUPS);
        let known = groups.get(&(source.number, group));
        Ok(known.map_or(source.first, |group| group.position))
    }

    /// Commits the records that a group has processed.
    ///
    /// These are the records from `from` on and before `to`, which becomes the group's position. Rejected with
    /// `conflict` if the group's position is not `from`: another consumer has committed these records. The first
    /// commit creates the group, and may start anywhere. Rejected with `not_found` if the stream does not have this
    /// ID, which STREAM shows.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "commit orders billing 0 100")]
    fn commit(
        ctx: &Context,
        #[key] stream: &str,
        group: String,
        from: u64,
        to: u64,
        #[keyword("ID")] id: Option<&str>,
    ) -> Result<()> {
        if id.is_some() {
            Stream::find_same(ctx, stream, id)?;
        }
        commit(ctx, stream, group, from, to)
    }

    /// Commits records and appends their results to another stream, in one step.
    ///
    /// Does what COMMIT and APPEND do: both take effect, or neither. So every record has its results exactly once,
    /// even if consumers fail. Replies with the offset of the first result.
    ///
    /// Same cost as APPEND.
    #[write(example = "pipe orders billing 0 2 invoices first second")]
    fn pipe(
        ctx: &Context,
        #[key] stream: &str,
        group: String,
        from: u64,
        to: u64,
        #[key] into: &str,
        records: Vec<Vec<u8>>,
    ) -> Result<u64> {
        commit(ctx, stream, group, from, to)?;
        let mut target = Stream::open(ctx, into)?;
        Ok(records::append(ctx, into, &mut target, records))
    }

    /// The groups of a stream, with their positions.
    ///
    /// Also how many of the records that are kept each group has not committed, and when its position changed.
    ///
    /// Cost grows with the number of groups.
    #[read(example = "groups orders")]
    fn groups(view: &View, #[key] stream: &str) -> Result<BTreeMap<String, Facts>> {
        let source = Stream::find(view, stream)?;
        let groups = view.map::<GroupKey, Group>(GROUPS);
        let facts =
            groups
                .range(keys(source.number))
                .map(|((_, name), Group { position, since })| {
                    let facts = Facts {
                        position,
                        behind: source.next - position.max(source.first),
                        since: since.to_string(),
                    };
                    (name, facts)
                });
        Ok(facts.collect())
    }

    /// Moves a group to another position.
    ///
    /// Back to process records again, or forward to skip some. Without an offset the group is removed.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(
        example = "reposition orders billing 0",
        example = "reposition orders billing"
    )]
    fn reposition(
        ctx: &Context,
        #[key] stream: &str,
        group: String,
        offset: Option<u64>,
    ) -> Result<()> {
        let source = Stream::find(ctx, stream)?;
        match offset {
            Some(offset) => set(ctx, stream, &source, group, offset)?,
            None => ctx
                .map::<GroupKey, Group>(GROUPS)
                .remove(&(source.number, group)),
        }
        Ok(())
    }
}

fn commit(ctx: &Context, stream: &str, group: String, from: u64, to: u64) -> Result<()> {
    if from > to {
        return Err(Rejection::invalid_argument(
            "`to` must not be before `from`",
        ));
    }
    let source = Stream::find(ctx, stream)?;
    let key = (source.number, group);
    let known = ctx.map::<GroupKey, Group>(GROUPS).get(&key);
    if let Some(known) = known.filter(|known| known.position != from) {
        let message = format!(
            "the group '{}' is at {}, not at {from}",
            key.1, known.position
        );
        return Err(Rejection::new("conflict", message));
    }
    set(ctx, stream, &source, key.1, to)
}

fn set(ctx: &Context, stream: &str, source: &Stream, group: String, position: u64) -> Result<()> {
    if position > source.next {
        source.check(stream, position)?;
    }
    let since = ctx.now();
    let groups = ctx.map::<GroupKey, Group>(GROUPS);
    groups.insert(&(source.number, group), &Group { position, since });
    Ok(())
}

/// Forgets all groups of a stream.
pub(crate) fn delete(ctx: &Context, number: u64) {
    let groups = ctx.map::<GroupKey, Group>(GROUPS);
    groups.remove_range(keys(number), u32::MAX);
}

/// The keys of all groups of a stream.
fn keys(number: u64) -> core::ops::Range<GroupKey> {
    (number, String::new())..(number + 1, String::new())
}
