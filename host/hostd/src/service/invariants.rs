//! The steps of `hostctl plugin audit`. An audit is kept in a read snapshot, whose limits bound its memory. It works only
//! while a request waits for it, so it ends when its client goes away.

use std::sync::Arc;

use hostd_gateway::Caller;
use hostd_protocol::invariants::AuditStep;
use hostd_protocol::{CallError, Response};

use super::core::Core;
use super::core::query::{off_thread, query_fault};
use super::read_snapshots::{ReadSnapshots, check_snapshot_reader};
use crate::invariants::{advance, begin};

/// Lets the audits of all clients take turns, so that they share one processor core.
#[derive(Clone, Default)]
pub(super) struct Auditor(Arc<tokio::sync::Mutex<()>>);

impl Auditor {
    pub(super) async fn step(
        &self,
        core: &Core,
        snapshots: &ReadSnapshots,
        caller: &Caller,
        step: AuditStep,
    ) -> Result<Response, CallError> {
        // Not a turn of the long queries, for which the application's own reads wait.
        let turn = Arc::clone(&self.0).lock_owned().await;
        check_snapshot_reader(core, caller)?;
        let pinned = snapshots.touch(caller, step.snapshot)?;
        off_thread(move || {
            let _turn = turn;
            // It is not put back after a fault, which leaves a step half counted.
            let begun = pinned.audit.lock().take().filter(|it| it.0 == step);
            let mut audit = match (begun, &step.invariant) {
                (Some((_, audit)), _) => audit,
                (None, Some(name)) => begin(&pinned.view, &step.plugin, pinned.time)?.only(name)?,
                (None, None) => begin(&pinned.view, &step.plugin, pinned.time)?,
            };
            let is_done = advance(&mut audit).map_err(query_fault)?;
            let checked = audit.checked().to_vec();
            *pinned.audit.lock() = Some((step, audit));
            Ok(Response::Audit { checked, is_done })
        })
        .await
    }
}
