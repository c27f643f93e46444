//! The scan fallback: a reply that is too large for one call, such as that of `KEYS *`, is put together from the steps of an
//! iteration that the plugin declares. All steps see one state, while writes go on.

use std::sync::Arc;

use hostd_gateway::{CallResult, MemoryPermit, Submission};
use hostd_machine::QueryTime;
use hostd_protocol::{CallError, Consistency, FailureCode, RejectionCode, Reply};
use hostd_schema::{ResolvedCall, ScanFallback, ScanItems};
use tokio::time::Instant;

use super::query::Query;
use super::{Core, TIMEOUT_MAX, failure};

/// Elements of a step. It is halved while their reply is too large.
const COUNT_MAX: u32 = 16_384;

/// The first cursor of an iteration, and the last one.
const END: &[u8] = b"0";

/// Reads in steps what has failed with `error`, and sets the `revision` that they saw. `None` unless the reply was too
/// large and the command declares a scan.
pub(super) async fn scan(
    core: &Core,
    call: &ResolvedCall,
    error: &CallError,
    submission: &Submission<'_>,
    revision: &mut u64,
) -> Option<CallResult> {
    let scan = call.spec()?.declared().scan.as_ref();
    let scan = scan.filter(|_| is_too_much(error) && call.call.arguments.len() == 1)?;
    let items = scan_items(core, call, scan, submission, revision).await;
    Some(items.map(|items| assemble(scan.items, items)))
}

async fn scan_items(
    core: &Core,
    call: &ResolvedCall,
    scan: &ScanFallback,
    submission: &Submission<'_>,
    revision: &mut u64,
) -> Result<Vec<Reply>, CallError> {
    // The disk cannot reuse what the view may still read, so the time is limited.
    let deadline = Instant::now() + TIMEOUT_MAX;
    // All steps see one time, so no key expires between them.
    let time = if call.call.consistency == Consistency::Stale {
        QueryTime::At(core.replica.now())
    } else {
        core.replica.log_time(deadline).await?;
        QueryTime::OfView
    };
    let view = core.views.latest();
    let mut memory = submission.permit.map(MemoryPermit::new);
    let (mut items, mut cursor, mut count) = (Vec::new(), END.to_vec(), COUNT_MAX);
    while Instant::now() < deadline {
        let step = scan.step(&call.call.arguments, &cursor, count);
        let step = step
            .and_then(|words| call.sibling(words))
            .ok_or_else(malformed)?;
        let mut query = Query::of(submission.caller, &step, deadline);
        // Shedding one step would waste all before it.
        query.can_be_shed = false;
        let queued = &mut std::time::Duration::default();
        let found = query
            .run(time, || Arc::clone(&view), &core.lanes, queued)
            .await?
            .ok_or_else(malformed)?;
        *revision = found.revision;
        match found.outcome.map_err(CallError::from) {
            Err(error) if is_too_much(&error) && count > 1 => count /= 2,
            Err(error) => return Err(error),
            Ok(reply) => {
                if memory
                    .as_mut()
                    .is_some_and(|memory| !memory.add(reply.size_bytes()))
                {
                    let step = &step.command;
                    let message = format!(
                        "the node has no memory for this large answer; iterate with '{step}'"
                    );
                    return Err(failure(FailureCode::Overloaded, &message));
                }
                let (next, mut more) = parts(reply).ok_or_else(malformed)?;
                items.append(&mut more);
                if next == END {
                    return Ok(items);
                }
                cursor = next;
            }
        }
        tokio::task::yield_now().await;
    }
    let message = "this read takes too long; ask for less at a time";
    Err(failure(FailureCode::Timeout, message))
}

fn is_too_much(error: &CallError) -> bool {
    use RejectionCode::{FuelExhausted, MemoryExceeded, TooLarge};
    matches!(error, CallError::Rejected(rejection)
        if matches!(rejection.code, FuelExhausted | MemoryExceeded | TooLarge))
}

fn malformed() -> CallError {
    let message =
        "the reply is too large, and the plugin's `scan` does not reply with a cursor and an array";
    failure(FailureCode::TooLarge, message)
}

/// The next cursor and the items in the reply of a step.
fn parts(reply: Reply) -> Option<(Vec<u8>, Vec<Reply>)> {
    let Reply::Array(both) = reply else {
        return None;
    };
    match <[Reply; 2]>::try_from(both).ok()? {
        [Reply::Bytes(cursor), Reply::Array(items)] => Some((cursor, items)),
        [Reply::Text(cursor), Reply::Array(items)] => Some((cursor.into_bytes(), items)),
        _ => None,
    }
}

fn assemble(wanted: ScanItems, items: Vec<Reply>) -> Reply {
    let mut items = items.into_iter();
    match wanted {
        ScanItems::All => Reply::Array(items.collect()),
        ScanItems::Fields => Reply::Array(items.step_by(2).collect()),
        ScanItems::Values => Reply::Array(items.skip(1).step_by(2).collect()),
        ScanItems::Map => {
            Reply::Map(std::iter::from_fn(|| Some((items.next()?, items.next()?))).collect())
        }
    }
}
