//! Ends requests of the outbox with their responses.
//!
//! A request ends in three steps of one log command: its share of the backlog is released, its handler runs, and its rows
//! are removed or become those of a failed request. Nobody sees the state in between.

use std::sync::Arc;

use hostd_kernel::apply::{Run, Work, overlay_is_full};
use hostd_kernel::observer::Cause;
use hostd_kernel::sandbox::Event;
use hostd_kernel::state::backoffs::Kind;
use hostd_kernel::time::Moment;
use hostd_protocol::cluster_version::{VERSION_BAD_STATUS, VERSION_FIRST_ATTEMPTS};
use hostd_protocol::operation::OUTBOX;
use hostd_protocol::outbox::{Delivery, HttpResponse, RequestId, Undelivered};
use hostd_protocol::text::shortened;
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply};
use hostd_store::{Table, Writes};

use crate::Fault;
use crate::machine::{Called, Machine};
use crate::outbox::rows::{self, Failed, Request};
use crate::outbox::{Queue, imports};

/// Names handlers of responses in logs, profiles and backoffs. Fixed by the cluster version.
const RESPONSE: &str = "response";

/// Characters that are kept of why a request has failed. Fixed by the cluster version.
const ERROR_CHARS_MAX: usize = 300;

/// The code with which a handler says that a response's status is a failure of the delivery, such as 401.
const BAD_STATUS: &str = "bad_status";

/// The code with which the SDKs refuse to decode a body.
const BAD_RESPONSE: &str = "bad_response";

const TOO_OLD: &str = "not sent, because it is over 23 hours old and may have been sent before; look it up at the service, \
                       and drop it or retry it with --allow-duplicates";

/// What has become of a request's handler.
pub(crate) enum Handled {
    Done,
    /// The request is kept as a failed one.
    Failed {
        error: String,
        /// A retry sends the request again, so its response is not kept.
        must_resend: bool,
    },
    /// It cannot run now, and has had no effect.
    Later(Rejection),
}

/// The refusal of a response whose entry has no fuel left for its handler. The next entry can take it.
pub fn turn_is_over() -> Rejection {
    let message = "the plugin's handlers have used the fuel of this log entry";
    Rejection::new(RejectionCode::Busy, message)
}

impl Machine {
    /// Ends a request. The reply is 1 if this did, and 0 if it had ended before. A rejection leaves it as it is, and the
    /// leader proposes the same again later: `migrating`, `overloaded`, or `no_space` if the overlay is full.
    #[hostd_planted::site("respond-twice")]
    pub(crate) fn respond(
        &mut self,
        moment: &Moment<'_>,
        mut delivery: Delivery,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        if let Err(rejection) = self.require(OUTBOX) {
            return Ok(Err(rejection));
        }
        delivery.truncate();
        let Delivery {
            endpoint,
            id,
            attempts,
            outcome,
        } = delivery;
        let request =
            Queue::new(&self.kernel.state.layers, &mut Writes::new(), &endpoint).ready(id)?;
        let Some(request) = request else {
            return Ok(Ok(Reply::Integer(0)));
        };
        if self.is_overlay_full() {
            return Ok(Err(overlay_is_full()));
        }
        self.change_queue(moment, &endpoint, |queue| queue.count_pending(&request, -1))?;
        let times_key = rows::numbered_key(Table::AttemptTimes, &endpoint, id);
        let is_unsent = attempts == 0
            && self.cluster_version() >= VERSION_FIRST_ATTEMPTS
            && self.kernel.state.layers.get(&times_key)?.is_none();
        let handled = match self.skip_handler(moment, &request) {
            // It may only have waited, so its handler must not end it. An operator decides.
            _ if is_unsent => Handled::Failed {
                error: TOO_OLD.into(),
                must_resend: true,
            },
            Some(skipped) => skipped,
            None => self.handle(moment, &endpoint, id, &request, &outcome, events)?,
        };
        self.change_queue(moment, &endpoint, |queue| match handled {
            Handled::Done => {
                queue.dequeue(id, &request)?;
                Ok(Ok(Reply::Integer(1)))
            }
            Handled::Failed { error, must_resend } => {
                queue.dequeue(id, &request)?;
                let failed = Failed {
                    response: outcome.ok().filter(|_| !must_resend),
                    request,
                    attempts,
                    error,
                };
                queue.keep_failed(id, &failed)?;
                Ok(Ok(Reply::Integer(1)))
            }
            Handled::Later(rejection) => {
                queue.count_pending(&request, 1)?;
                Ok(Err(rejection))
            }
        })
    }

    /// What becomes of a request whose handler may not run now. An operator's retry does not ask.
    fn skip_handler(&self, moment: &Moment<'_>, request: &Request) -> Option<Handled> {
        let installed = self.kernel.state.catalogue.get(&request.plugin);
        let installed = installed.filter(|_| !request.handler.is_empty())?;
        let kind = Kind::of_handler(installed.plugin.schema(), RESPONSE, &request.handler);
        let backoffs = &self.kernel.state.backoffs;
        if backoffs.until(installed.id, kind, moment.now).is_none() {
            let has_turn = self.kernel.has_turn(Work::Handlers(installed.id));
            return (!has_turn).then(|| Handled::Later(turn_is_over()));
        }
        // A response that waits is only in the leader's memory, and many of them stop their endpoint.
        if backoffs.is_lasting(installed.id, kind) {
            return Some(Handled::Failed {
                error: "the handler did not run, because it keeps failing".into(),
                must_resend: false,
            });
        }
        let message = "this handler keeps failing, so it runs again only after a delay";
        Some(Handled::Later(Rejection::new(RejectionCode::Busy, message)))
    }

    /// Decides what the end of a request means, with its handler if it has one.
    pub(crate) fn handle(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
        request: &Request,
        outcome: &Result<HttpResponse, Undelivered>,
        events: &mut Vec<Event>,
    ) -> Result<Handled, Fault> {
        let is_success = matches!(outcome, Ok(response) if (200..300).contains(&response.status));
        let is_truncated = outcome.as_ref().is_ok_and(|response| response.truncated);
        let mut must_resend = true;
        let mut error = match outcome {
            _ if !request.handler.is_empty() => {
                match self.call_handler(moment, endpoint, id, request, outcome, events)? {
                    Ok(_) => return Ok(Handled::Done),
                    Err(later) if self.passes(&later) => return Ok(Handled::Later(later)),
                    Err(rejection) => {
                        must_resend = (!is_success && self.is_bad_status(&rejection))
                            || (is_truncated && self.is_bad_response(&rejection));
                        format!("the handler failed: {rejection}")
                    }
                }
            }
            Ok(_) if is_success => return Ok(Handled::Done),
            Ok(response) => format!("the endpoint answered {}", response.status),
            Err(_) => "it has no handler".to_owned(),
        };
        if let Err(Undelivered { code, message }) = outcome {
            let message = shortened(message, ERROR_CHARS_MAX / 2);
            error = format!("not delivered ({}: {message}), and {error}", code.as_str());
        }
        let error = shortened(&error, ERROR_CHARS_MAX).into_owned();
        if !self.kernel.observer.is_replay {
            // As a string, whose line breaks are escaped: the plugin chose the message.
            let plugin = &request.plugin;
            tracing::warn!(
                plugin,
                endpoint,
                id,
                error,
                "a request of the outbox has failed"
            );
        }
        Ok(Handled::Failed { error, must_resend })
    }

    fn is_bad_status(&self, rejection: &Rejection) -> bool {
        self.cluster_version() >= VERSION_BAD_STATUS
            && matches!(&rejection.code, RejectionCode::Rejected(code) if code == BAD_STATUS)
    }

    fn is_bad_response(&self, rejection: &Rejection) -> bool {
        self.cluster_version() >= VERSION_FIRST_ATTEMPTS
            && matches!(&rejection.code, RejectionCode::Rejected(code) if code == BAD_RESPONSE)
    }

    /// Whether a handler's rejection goes away by itself. Writes that do not fit into a half-empty overlay may never fit.
    fn passes(&self, rejection: &Rejection) -> bool {
        let is_crowded = self.overlay_bytes() > self.kernel.state.limits.overlay_bytes_max / 2;
        rejection.code.is_for_now() || (is_crowded && *rejection == overlay_is_full())
    }

    /// Runs a handler in the database of its request, with the version of the plugin that runs now.
    fn call_handler(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        id: RequestId,
        request: &Request,
        outcome: &Result<HttpResponse, Undelivered>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let plugin = &request.plugin;
        let installed = self.kernel.state.catalogue.get(plugin);
        let Some(installed) = installed.filter(|one| one.id < request.plugins_below) else {
            let what = installed.map_or("removed", |_| "purged");
            let message = format!("the plugin '{plugin}' was {what} after it made the request");
            return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
        };
        let installed = Arc::clone(installed);
        if self.kernel.state.writes_wait(installed.id) {
            let message = format!(
                "the state of '{plugin}' is being migrated; its handlers run when that is done"
            );
            return Ok(Err(Rejection::new(RejectionCode::Migrating, message)));
        }
        let name = &*request.handler;
        let counters = installed.usage_metrics.handler(RESPONSE, name.as_bytes());
        let cause = Cause::Handler {
            kind: RESPONSE,
            name,
        };
        let run = Run {
            attachment: request.source.map(|source| Arc::new(source) as _),
            ..Run::of_host(&installed, request.database, cause, counters)
        };
        let called = || Called::Handler {
            name: name.to_owned(),
            endpoint: endpoint.to_owned(),
            id,
            status: outcome.as_ref().ok().map(|response| response.status),
        };
        let fuel_before = self.kernel.fuel();
        let result = self.run_handler(moment, run, events, called, |instance, task| {
            imports::respond(instance, task, request, outcome.clone())
        })?;
        let fuel = self.kernel.fuel() - fuel_before;
        let kind = Kind::of_handler(installed.plugin.schema(), RESPONSE, &request.handler);
        let work = Work::Handlers(installed.id);
        self.kernel
            .count_run(moment, work, installed.id, kind, &result, fuel);
        Ok(result)
    }

    /// Changes the requests of an endpoint, and makes that part of the state.
    pub(crate) fn change_queue<T>(
        &mut self,
        moment: &Moment<'_>,
        endpoint: &str,
        change: impl FnOnce(&mut Queue<'_>) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut writes = Writes::new();
        let queue = Queue::new(&self.kernel.state.layers, &mut writes, endpoint);
        let result = change(&mut queue.in_version(self.cluster_version()))?;
        self.write(writes, moment.revision)?;
        Ok(result)
    }

    pub(crate) fn is_overlay_full(&self) -> bool {
        self.overlay_bytes() > self.kernel.state.limits.overlay_bytes_max
    }
}
