//! Finds the rows that a later command has written, although their values do not show it.
//!
//! An undo is no such write. It gives a row back to the command that had written it before the undone one, so a row's writer
//! is traced back through all undos. That lets an undo be repeated, and several calls be undone from the last to the first.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use hostd_client::Client;
use hostd_client::write::Expect;
use hostd_protocol::Revision;
use hostd_protocol::backup::Target;
use hostd_protocol::rows::read::KeyRange;

use super::plan::{Row, Verdict, changed_again};
use crate::exit::Exit;
use crate::past::{Past, reason};
use crate::source::Source;

/// A row, and the command to which its value is traced back so far.
struct Trace<'a> {
    row: &'a mut Row,
    writer: Revision,
}

/// Leaves the rows with a write that came after the `undone` commands, and still stands.
pub(super) async fn leave(
    past: &mut Past,
    client: &Client,
    undone: &RangeInclusive<Revision>,
    rows: &mut [Row],
) {
    let mut open = Vec::new();
    for row in rows {
        if let (Verdict::Undone | Verdict::Already, Expect::Revision(writer)) =
            (&row.verdict, row.expect)
        {
            open.push(Trace { row, writer });
        }
    }
    while !open.is_empty() {
        open.retain(|it| !undone.contains(&it.writer));
        let writers = open.iter().map(|it| it.writer).collect();
        let undos = past.undos(client, &writers).await;
        let mut by_command = BTreeMap::<Revision, Vec<Trace<'_>>>::new();
        for trace in open.drain(..) {
            match undos.get(&trace.writer) {
                Some(command) if undone.contains(command) => {}
                Some(command) if (*undone.end()..trace.writer).contains(command) => {
                    by_command.entry(*command).or_default().push(trace);
                }
                _ => trace.row.verdict = changed_again(trace.writer),
            }
        }
        for (command, mut traces) in by_command {
            let why = match step_back(past, client, command, &mut traces).await {
                Ok(()) => "the row did not exist".into(),
                Err(why) => reason(&why),
            };
            for trace in traces {
                if trace.writer < command {
                    open.push(trace);
                } else {
                    trace.row.verdict =
                        Verdict::Left(format!("its last write before {command} is unknown: {why}"));
                }
            }
        }
    }
}

/// Sets each writer to the row's revision just before a command.
async fn step_back(
    past: &mut Past,
    client: &Client,
    command: Revision,
    traces: &mut [Trace<'_>],
) -> Result<(), Exit> {
    let state = past.state_through(client, Target::Before(command), "table undo", true);
    let source = Source::of_state(state.await?, true)?;
    // The past has no state between the calls of a transaction, and gives the one before all of them.
    let read = if source.contents().until == command {
        read_writers(&source, traces).await
    } else {
        Err(Exit::Failed(
            "only a part of its transaction was undone".into(),
        ))
    };
    source.close().await;
    read
}

async fn read_writers(source: &Source, traces: &mut [Trace<'_>]) -> Result<(), Exit> {
    for traces in traces.chunk_by_mut(|one, next| one.row.is_beside(next.row)) {
        traces.sort_by(|one, other| one.row.change.key.cmp(&other.row.change.key));
        let first = &traces[0].row.change;
        let mut scan = source.table(&first.plugin, &first.table)?.scan();
        scan.ranges = traces
            .iter()
            .map(|it| KeyRange::prefix(&it.row.change.key))
            .collect();
        (scan.with_keys, scan.with_revisions) = (true, true);
        let mut batches = source.read(scan);
        while let Some(batch) = batches.next().await? {
            for stored in batch.rows() {
                if let Ok(at) = traces.binary_search_by(|it| it.row.change.key[..].cmp(stored.key))
                {
                    traces[at].writer = stored.revision;
                }
            }
        }
    }
    Ok(())
}
