//! Applies operators' changes to the outbox: endpoints, pauses, and requests that are retried or dropped.

mod respond;

pub use respond::turn_is_over;

use std::collections::BTreeSet;

use hostd_kernel::apply::overlay_is_full;
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::VERSION_FIRST_ATTEMPTS;
use hostd_protocol::outbox::{KEY_LIFETIME_MS, OutboxChange, REQUESTS_MAX, RequestId, Selection};
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply, TimeNs};
use hostd_store::Writes;

use super::endpoints::{self, Pauses};
use super::{AttemptTimes, OutboxVersion, Queue, rows};
use crate::Fault;
use crate::machine::Machine;
use respond::Handled;

/// Size of the requests after which an operator's command ends. It also ends once its handlers have used the fuel of one
/// command. Fixed by the cluster version.
const STEP_BYTES: u64 = 16 << 20;

impl Machine {
    /// Runs an operator's command. The reply is the number of endpoints or requests that it has dealt with.
    pub(crate) fn change_outbox(
        &mut self,
        moment: &Moment<'_>,
        change: &OutboxChange,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let (layers, mut writes) = (&self.kernel.state.layers, Writes::new());
        let version = self.cluster_version();
        let count = match change {
            OutboxChange::SetEndpoint(new) => {
                endpoints::set(layers, &mut writes, new, None, version)?.map(|()| 1)
            }
            OutboxChange::SetEndpointWith(new, options) => {
                endpoints::set(layers, &mut writes, new, Some(options), version)?.map(|()| 1)
            }
            OutboxChange::RemoveEndpoint(name) => {
                endpoints::remove(layers, &mut writes, name)?.map(|()| 1)
            }
            OutboxChange::Pause(name) => {
                self.change_pauses(&mut writes, name.as_deref(), Pauses::pause)?
            }
            OutboxChange::Resume(name) => {
                self.change_pauses(&mut writes, name.as_deref(), Pauses::resume)?
            }
            OutboxChange::Retry(selection) => self.change_requests(selection, |machine, id| {
                match machine.refuse_old(moment, &selection.endpoint, id)? {
                    Some(refusal) => Ok(Err(refusal)),
                    None => machine.retry_request(moment, &selection.endpoint, id, events),
                }
            })?,
            OutboxChange::Resend(selection) => self.change_requests(selection, |machine, id| {
                machine.resend_request(moment, &selection.endpoint, id, events)
            })?,
            OutboxChange::Drop(selection) => self.change_requests(selection, |machine, id| {
                machine
                    .drop_request(moment, &selection.endpoint, id)
                    .map(Ok)
            })?,
        };
        if count.is_ok() {
            if version >= VERSION_FIRST_ATTEMPTS {
                endpoints::begin_logging(&self.kernel.state.layers, &mut writes)?;
            }
            OutboxVersion::count_change(&self.kernel.state.layers, &mut writes)?;
            self.write(writes, moment.revision)?;
        }
        Ok(count.map(|count| Reply::Integer(count as i64)))
    }

    /// Called when the cluster gets the version that logs first attempts. Without endpoints, the first one does this.
    pub(crate) fn begin_logging_attempts(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        let (layers, mut writes) = (&self.kernel.state.layers, Writes::new());
        if !endpoints::backlogs(layers)?.is_empty() {
            endpoints::begin_logging(layers, &mut writes)?;
            self.write(writes, moment.revision)?;
        }
        Ok(())
    }

    /// Records that the leader is about to send a request. Only the first time counts.
    pub(crate) fn note_first_attempt(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
    ) -> Result<Outcome, Fault> {
        let (layers, mut writes) = (&self.kernel.state.layers, Writes::new());
        endpoints::begin_logging(layers, &mut writes)?;
        let mut queue = Queue::new(layers, &mut writes, endpoint);
        queue.change_times(id, |times| times.first = times.first.or(Some(moment.now)))?;
        self.write(writes, moment.revision)?;
        Ok(Ok(Reply::Ok))
    }

    /// See [`hostd_protocol::Command::PauseMoved`]. Without endpoints, it only saves the pauses, so that a repetition has no effect.
    pub(crate) fn pause_moved(
        &mut self,
        moment: &Moment<'_>,
        after: u64,
    ) -> Result<Outcome, Fault> {
        let (layers, mut writes) = (&self.kernel.state.layers, Writes::new());
        if !Pauses::are_newer_than(layers, after)? {
            if endpoints::backlogs(layers)?.is_empty() {
                Pauses::load(layers)?.save(&mut writes);
            } else {
                Pauses::restored().save(&mut writes);
                rows::put(
                    &mut writes,
                    endpoints::logged_after_key(),
                    &endpoints::last_id(layers)?,
                );
                OutboxVersion::count_change(layers, &mut writes)?;
            }
            self.write(writes, moment.revision)?;
        }
        Ok(Ok(Reply::Ok))
    }

    /// Changes the pause of one endpoint, or of all. Returns their number.
    fn change_pauses(
        &self,
        writes: &mut Writes,
        endpoint: Option<&str>,
        change: fn(&mut Pauses, Option<&str>),
    ) -> Result<Result<usize, Rejection>, Fault> {
        let layers = &self.kernel.state.layers;
        let count = match endpoint {
            Some(name) => endpoints::backlog(layers, name)?.map(|_| 1),
            None => Ok(endpoints::backlogs(layers)?.len()),
        };
        let mut pauses = Pauses::load(layers)?;
        change(&mut pauses, endpoint);
        pauses.save(writes);
        Ok(count)
    }

    /// Changes requests until the work of one command is done, and counts them. `change` returns the bytes that it has read,
    /// `None` if there is no such request, or why it has to wait.
    fn change_requests(
        &mut self,
        selection: &Selection,
        mut change: impl FnMut(&mut Self, RequestId) -> Result<Result<Option<u64>, Rejection>, Fault>,
    ) -> Result<Result<usize, Rejection>, Fault> {
        if let Err(unknown) = endpoints::backlog(&self.kernel.state.layers, &selection.endpoint)? {
            return Ok(Err(unknown));
        }
        if selection.ids.len() > REQUESTS_MAX {
            let message = format!("at most {REQUESTS_MAX} requests can be named at once");
            return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, message)));
        }
        let fuel_end = self.kernel.fuel() + self.kernel.state.limits.fuel_per_command;
        let (mut count, mut bytes) = (0, 0);
        let mut seen = BTreeSet::new();
        for &id in selection.ids.iter().filter(|id| seen.insert(**id)) {
            let changed = if self.is_overlay_full() {
                Err(overlay_is_full())
            } else {
                change(self, id)?
            };
            match changed {
                Ok(None) => {}
                Ok(Some(size)) => (count, bytes) = (count + 1, bytes + size),
                Err(later) if count == 0 => return Ok(Err(later)),
                Err(_) => break,
            }
            if bytes >= STEP_BYTES || self.kernel.fuel() >= fuel_end {
                break;
            }
        }
        Ok(Ok(count))
    }

    /// The refusal to send a failed request again whose key the service may have forgotten.
    fn refuse_old(
        &self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
    ) -> Result<Option<Rejection>, Fault> {
        let failed =
            Queue::new(&self.kernel.state.layers, &mut Writes::new(), endpoint).failed(id)?;
        let is_old = failed.is_some_and(|it| {
            let age_ms = moment.now.saturating_sub(it.request.created) / 1_000_000;
            it.response.is_none() && age_ms >= KEY_LIFETIME_MS
        });
        Ok((is_old && self.cluster_version() >= VERSION_FIRST_ATTEMPTS).then(|| {
            let message = format!(
                "request {id} is over 23 hours old, so the service may have forgotten its idempotency key and carry it out twice; \
                 look it up there, then run `hostctl outbox retry {endpoint} {id} --allow-duplicates`"
            );
            Rejection::new(RejectionCode::Rejected("too_old".into()), message)
        }))
    }

    /// Retries a request, and forgets its earlier attempts.
    fn resend_request(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
        events: &mut Vec<Event>,
    ) -> Result<Result<Option<u64>, Rejection>, Fault> {
        let retried = self.retry_request(moment, endpoint, id, events)?;
        let anew = AttemptTimes {
            first: None,
            unlogged_since: Some(TimeNs::MAX),
        };
        self.change_queue(moment, endpoint, |queue| {
            queue.change_times(id, |times| *times = anew)
        })?;
        Ok(retried)
    }

    /// Runs the handler of a failed request again, or queues it again. A pending one is the leader's to hurry.
    fn retry_request(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
        events: &mut Vec<Event>,
    ) -> Result<Result<Option<u64>, Rejection>, Fault> {
        let mut no_writes = Writes::new();
        let queue = Queue::new(&self.kernel.state.layers, &mut no_writes, endpoint);
        let Some(mut failed) = queue.failed(id)? else {
            return Ok(Ok(queue.was_pending(id)?.then_some(0)));
        };
        let done = Ok(Some(failed.bytes()));
        self.change_queue(moment, endpoint, |queue| queue.count_failed(&failed, -1))?;
        let Some(response) = failed.response.clone() else {
            return self.change_queue(moment, endpoint, |queue| {
                queue.remove_failed(id);
                queue.requeue(id, failed.request).map(|()| done)
            });
        };
        // Each handler has a time and random numbers of its own.
        let seed = blake3::derive_key(
            "hostd retried handler",
            &[&moment.seed[..], &id.to_le_bytes()].concat(),
        );
        let own = Moment {
            now: self.kernel.state.advance(moment.now),
            seed: seed.first_chunk().expect("a hash has 32 bytes"),
            ..*moment
        };
        let handled = self.handle(&own, endpoint, id, &failed.request, &Ok(response), events)?;
        self.change_queue(moment, endpoint, |queue| match handled {
            Handled::Done => {
                queue.remove_failed(id);
                Ok(done)
            }
            Handled::Failed { error, must_resend } => {
                if must_resend {
                    failed.response = None;
                }
                failed.error = error;
                queue.keep_failed(id, &failed).map(|()| done)
            }
            Handled::Later(rejection) => queue.count_failed(&failed, 1).map(|()| Err(rejection)),
        })
    }

    fn drop_request(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
    ) -> Result<Option<u64>, Fault> {
        self.change_queue(moment, endpoint, |queue| {
            if let Some(request) = queue.pending(id)? {
                queue.count_pending(&request, -1)?;
                queue.dequeue(id, &request)?;
                return Ok(Some(request.bytes()));
            }
            let Some(failed) = queue.failed(id)? else {
                return Ok(None);
            };
            queue.count_failed(&failed, -1)?;
            queue.remove_failed(id);
            Ok(Some(failed.bytes()))
        })
    }
}
