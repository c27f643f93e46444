//! An admin's writes of rows, and their trials.

use std::time::Duration;

use hostd_gateway::Caller;
use hostd_machine::{Fault, View};
use hostd_protocol::rows::bulk::{BulkChange, Phase, Stepped};
use hostd_protocol::rows::write::{
    Mark, Order, Purpose, Step, Write, WriteRequest, WriteResponse, Written,
};
use hostd_protocol::{
    CallError, Command, FailureCode, Rejection, RejectionCode, Reply, Response, codec, database,
    hex,
};
use tokio::time::{Instant, sleep, timeout};

use super::core::{Core, TIMEOUT, failure};
use super::read_snapshots::read_in_turn;

/// The size of a write. The largest row fits.
const BYTES_MAX: usize = 33 << 20;
const BULK_BYTES_MAX: usize = 1 << 20;

/// Pause before a write is proposed again that waits for a migration.
const PAUSE: Duration = Duration::from_millis(250);

/// How long a batch of an import waits for the one before it, and how often it looks whether that is applied.
const TURN_WAIT: Duration = Duration::from_secs(1);
const TURN_POLL: Duration = Duration::from_millis(5);

/// Logs the writes of rows, and keeps the batches of an import in order. Clones share that order.
#[derive(Clone, Default)]
pub(super) struct RowWriter {
    /// The batch of an import after the one that this node has last proposed.
    next_batch: tokio::sync::watch::Sender<Option<Step>>,
}

impl RowWriter {
    pub(super) async fn write_rows(
        &self,
        core: &Core,
        caller: &Caller,
        request: WriteRequest,
    ) -> Result<WriteResponse, CallError> {
        Ok(match request {
            WriteRequest::Write(write) => {
                WriteResponse::Written(self.log_rows(core, caller, write).await?)
            }
            WriteRequest::Edit(edit, once) => {
                let write =
                    try_rows(core, caller, move |view| Ok(view.tables().write_of(&edit))).await?;
                WriteResponse::Written(self.log_rows(core, caller, Write { once, ..write }).await?)
            }
            WriteRequest::Check(write) => WriteResponse::Checked(
                try_rows(core, caller, move |view| view.tables().check_write(&write)).await?,
            ),
            WriteRequest::Preview(edit) => WriteResponse::Preview(
                try_rows(core, caller, move |view| view.tables().preview(&edit)).await?,
            ),
            WriteRequest::Mark(plugin, id) => WriteResponse::Mark(
                try_rows(core, caller, move |view| {
                    view.tables().import_mark(&plugin, id).map(Ok)
                })
                .await?,
            ),
        })
    }

    async fn log_rows(
        &self,
        core: &Core,
        caller: &Caller,
        write: Write,
    ) -> Result<Written, CallError> {
        if codec::encode(&write).len() > BYTES_MAX {
            let message =
                format!("a write has at most {BYTES_MAX} bytes; write fewer rows at once");
            return Err(Rejection::new(RejectionCode::TooLarge, message).into());
        }
        let next = self.await_turn(core, &write).await;
        let command = Command::Rows {
            principal: caller.identity.to_string(),
            write: Box::new(write),
        };
        let reply = self.log_until_decided(core, command, next).await?;
        Written::from_reply(&reply).ok_or_else(|| {
            failure(
                FailureCode::Fault,
                "the outcome is not that of a write of rows",
            )
        })
    }

    pub(super) async fn change_bulk(
        &self,
        core: &Core,
        principal: &str,
        change: Box<BulkChange>,
    ) -> Result<Response, CallError> {
        if codec::encode(&change).len() > BULK_BYTES_MAX {
            let message = "the names of the plugin and its tables are too long";
            return Err(Rejection::new(RejectionCode::TooLarge, message).into());
        }
        let principal = principal.to_owned();
        let command = Command::Bulk { principal, change };
        Ok(Response::Reply(
            self.log_until_decided(core, command, None).await?,
        ))
    }

    /// Proposes a command again while it has to wait. The batch `next` of its import may follow its first proposal.
    async fn log_until_decided(
        &self,
        core: &Core,
        command: Command,
        mut next: Option<Step>,
    ) -> Result<Reply, CallError> {
        let last_attempt = Instant::now() + TIMEOUT / 2;
        loop {
            let proposal = core
                .replica
                .write(command.clone(), Instant::now() + TIMEOUT);
            let pass_turn = async { next.take().map(|it| self.next_batch.send_replace(Some(it))) };
            match tokio::join!(biased; proposal, pass_turn).0? {
                Err(refusal) if refusal.code.is_for_now() && Instant::now() < last_attempt => {
                    sleep(PAUSE).await;
                }
                outcome => return Ok(outcome?),
            }
        }
    }

    /// Puts the batches of an import back into their order: they come as requests of their own, and the machine refuses an
    /// early one. Returns the step after this batch.
    async fn await_turn(&self, core: &Core, write: &Write) -> Option<Step> {
        let Purpose::Import(step) = write.purpose else {
            return None;
        };
        let plugin = database::split(&write.parts.first()?.plugin).0;
        let is_early = || {
            let stored = core.views.latest().tables().import_mark(plugin, step.id);
            let mark = Mark::for_step(step, stored.ok().flatten());
            step.order(write.count(), mark.next) == Order::Early
        };
        let (mut next, deadline) = (self.next_batch.subscribe(), Instant::now() + TURN_WAIT);
        while *next.borrow_and_update() != Some(step) && is_early() && Instant::now() < deadline {
            let _ = timeout(TURN_POLL, next.changed()).await;
        }
        Some(step.after(write.count()))
    }
}

/// Reads the newest view as a long query. The check of the admin's right has passed a read barrier.
async fn try_rows<T: Send + 'static>(
    core: &Core,
    caller: &Caller,
    read: impl FnOnce(&View) -> Result<Result<T, Rejection>, Fault> + Send + 'static,
) -> Result<T, CallError> {
    core.gate.refuse_while_quarantined()?;
    let view = core.views.latest();
    Ok(read_in_turn(core, caller, move || read(&view)).await??)
}

/// Whether a reply ends a change of whole tables. The audit log has one of the other steps a minute.
pub(super) fn is_last_step(reply: &Reply) -> bool {
    Stepped::from_reply(reply).is_some_and(|it| it.phase == Phase::Done)
}

/// Names the import of a batch that is not its last one. The audit log has one of those a minute.
pub(super) fn import_of(request: &WriteRequest) -> Option<String> {
    let (write, is_logged) = match request {
        WriteRequest::Write(write) => (write, true),
        WriteRequest::Check(write) => (write, false),
        _ => return None,
    };
    let Purpose::Import(step) = write.purpose else {
        return None;
    };
    let is_last = step.after(write.count()).from >= step.total;
    (!is_last).then(|| format!("{} {} {is_logged}", hex(&step.id), step.run))
}
