//! Read snapshots: views that a node keeps for an admin's data tool, which reads them in many requests.
//!
//! A view keeps the changes of its own checkpoint interval and of the one before, and nothing that is written later. So
//! the limit on intervals bounds the memory, however long a tool reads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hostd_gateway::Caller;
use hostd_machine::{Audit, Fault, View};
use hostd_protocol::invariants::AuditStep;
use hostd_protocol::operation::Right;
use hostd_protocol::rows::read::{IDLE_MAX, Open, ReadRequest, ReadResponse};
use hostd_protocol::{CallError, FailureCode, TimeNs};
use tokio::time::{Instant, sleep_until, timeout};

use super::History;
use super::core::query::{off_thread, too_many_long_queries};
use super::core::{Core, TIMEOUT, failure, unreadable};
use crate::access::permit;

/// The most read snapshots of a node.
const OPEN_MAX: usize = 32;

/// The most checkpoint intervals that they are of. Each state of the past counts as one.
const INTERVALS_MAX: usize = 4;

/// The read snapshots of a node.
#[derive(Clone, Default)]
pub(super) struct ReadSnapshots(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    open: BTreeMap<u64, Pinned>,
    last: u64,
}

#[derive(Clone)]
pub(super) struct Pinned {
    pub(super) view: Arc<View>,
    /// The time at which the view was the current one.
    pub(super) time: TimeNs,
    /// The audit that is under way in it, and the request that continues it.
    pub(super) audit: Arc<parking_lot::Mutex<Option<(AuditStep, Audit)>>>,
    owner: Arc<str>,
    secrets: bool,
    is_past: bool,
    used: Instant,
}

impl ReadSnapshots {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, pinned: Pinned) -> Result<u64, CallError> {
        let mut registry = self.lock();
        let number = registry.last + 1;
        let all = registry.open.iter().chain([(&number, &pinned)]);
        let intervals: BTreeSet<_> = all
            .map(|(number, it)| {
                (
                    it.view.tables().last_checkpoint(),
                    it.is_past.then_some(*number),
                )
            })
            .collect();
        if registry.open.len() == OPEN_MAX || intervals.len() > INTERVALS_MAX {
            return Err(failure(
                FailureCode::Overloaded,
                "this node serves as many SQL queries, exports and audits as it can; wait for one to end, or choose another node with -s",
            ));
        }
        registry.last = number;
        registry.open.insert(number, pinned);
        // A node that stops must not stay alive for this task.
        let weak = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            while let Some(due) = weak
                .upgrade()
                .and_then(|all| Self(all).close_if_idle(number))
            {
                sleep_until(due).await;
            }
        });
        Ok(number)
    }

    /// Returns when to look again, if it stays open.
    fn close_if_idle(&self, number: u64) -> Option<Instant> {
        let due = self.lock().open.get(&number)?.used + IDLE_MAX;
        if due <= Instant::now() {
            self.close(number);
            return None;
        }
        Some(due)
    }

    fn close(&self, number: u64) {
        let pinned = self.lock().open.remove(&number);
        // Freeing the changes of an interval takes a while.
        tokio::spawn(off_thread(move || {
            drop(pinned);
            Ok(())
        }));
    }

    pub(super) fn touch(&self, caller: &Caller, number: u64) -> Result<Pinned, CallError> {
        let mut registry = self.lock();
        let pinned = registry.open.get_mut(&number);
        let pinned = pinned.filter(|it| it.owner == caller.identity).ok_or_else(|| {
            failure(FailureCode::Timeout, "the node has closed this read snapshot, because it was not used; run the command again")
        })?;
        pinned.used = Instant::now();
        Ok(pinned.clone())
    }
}

#[hostd_planted::site("scan-latest-view")]
pub(super) async fn read_rows(
    core: &Core,
    snapshots: &ReadSnapshots,
    history: &History,
    caller: &Caller,
    request: ReadRequest,
) -> Result<ReadResponse, CallError> {
    check_snapshot_reader(core, caller)?;
    match request {
        ReadRequest::Open(open) => open_read_snapshot(core, snapshots, history, caller, open).await,
        ReadRequest::Scan(number, scan) => {
            let Pinned { view, secrets, .. } = snapshots.touch(caller, number)?;
            let batch = read_in_turn(core, caller, move || view.tables().batch(&scan, secrets));
            Ok(ReadResponse::Batch(batch.await??))
        }
        ReadRequest::KeepAlive(number) => {
            snapshots.touch(caller, number).map(|_| ReadResponse::Done)
        }
        ReadRequest::Close(number) => {
            snapshots.touch(caller, number)?;
            snapshots.close(number);
            Ok(ReadResponse::Done)
        }
    }
}

/// Checks each use of a read snapshot. Only opening has waited for the newest rules.
pub(super) fn check_snapshot_reader(core: &Core, caller: &Caller) -> Result<(), CallError> {
    core.check_credential(caller)?;
    permit(
        core.views.latest().policy(),
        &caller.identity,
        Right::Administer,
    )?;
    Ok(core.gate.refuse_while_quarantined()?)
}

async fn open_read_snapshot(
    core: &Core,
    snapshots: &ReadSnapshots,
    history: &History,
    caller: &Caller,
    open: Open,
) -> Result<ReadResponse, CallError> {
    let (until, view) = match open.at {
        None => (None, core.current_view().await?),
        Some(target) => match history.past.state(&history.replays, target).await? {
            Ok((until, view)) => (Some(until), Arc::new(view)),
            Err(oldest) => return Ok(ReadResponse::OutOfReach(oldest)),
        },
    };
    let time = until.map_or_else(|| core.replica.now(), |_| view.time());
    let described = Arc::clone(&view);
    let contents = read_in_turn(core, caller, move || described.tables().contents(until)).await?;
    let number = snapshots.add(Pinned {
        view,
        time,
        audit: Arc::default(),
        owner: Arc::clone(&caller.identity),
        secrets: open.secrets,
        is_past: until.is_some(),
        used: Instant::now(),
    })?;
    Ok(ReadResponse::Opened(number, contents))
}

/// Reads as a long query does.
pub(super) async fn read_in_turn<T: Send + 'static>(
    core: &Core,
    caller: &Caller,
    read: impl FnOnce() -> Result<T, Fault> + Send + 'static,
) -> Result<T, CallError> {
    let turn = timeout(TIMEOUT, core.lanes.long.take(caller.key()));
    let turn = turn.await.map_err(|_| too_many_long_queries())?;
    let read = off_thread(move || {
        let _turn = turn;
        Ok(read())
    });
    read.await?
        .map_err(|fault| unreadable(fault, "the state cannot be read"))
}
