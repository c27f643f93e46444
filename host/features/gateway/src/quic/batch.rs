//! Submits writes that have arrived together as one batch. Each keeps its request id, its permit and its outcome.
//!
//! A batch has consecutive calls of one command, because the leader estimates the cost of a proposal by one command's name.
//! They are numbered in sessions, so the node can repeat the batch as it would repeat each of them.

use std::collections::VecDeque;

use hostd_protocol::{Access, Call, Once, Request, Response};
use hostd_schema::ResolvedCall;

use super::frames::ResponseFrame;
use crate::admission::RequestPermit;
use crate::answer::unexpected;
use crate::call::Client;
use crate::{Catalogue, Service, Submission};

/// Nothing runs between the writes of a batch. The leader admits this many of a client however expensive they are, so
/// other clients hardly wait longer for a batch than for single writes.
const WRITES_MAX: usize = 16;

/// A larger request gains little from a batch.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// Timeouts in a batch differ from the first one by at most this part of it. The shortest applies to all.
const TIMEOUT_PART: u32 = 32;

/// A request that has arrived in full.
pub(super) struct Admitted {
    pub(super) id: u64,
    pub(super) request: Request,
    pub(super) bytes: usize,
    pub(super) request_permit: RequestPermit,
}

impl Admitted {
    pub(super) fn is_call(&self) -> bool {
        matches!(self.request, Request::Call(_) | Request::Read(_))
    }

    /// Its call, if that is small and numbered in a session.
    fn candidate(&self) -> Option<&Call> {
        let Request::Call(call) = &self.request else {
            return None;
        };
        let is_numbered = matches!(call.once, Some(Once::Session { .. }));
        (is_numbered && self.bytes <= REQUEST_BYTES_MAX).then_some(call)
    }
}

/// Writes that are submitted together.
pub(super) struct Batch {
    calls: Vec<ResolvedCall>,
    /// For each call, the id of its frame and its permit.
    requests: Vec<(u64, RequestPermit)>,
}

impl Batch {
    /// Takes the first call, which its permit counts already, and those after it that can join it and may begin now. `None` if
    /// the first one runs by itself.
    pub(super) fn take(
        waiting: &mut VecDeque<Admitted>,
        catalogue: &impl Catalogue,
    ) -> Option<Self> {
        let first = waiting.front()?.candidate()?;
        if !is_alike(first, waiting.get(1)?.candidate()?) {
            return None;
        }
        let command = catalogue
            .resolve(first.plugin.as_deref(), &first.command)
            .ok()?;
        if command.spec.description().access == Access::Read {
            return None;
        }
        let joins = |call: &&Call| {
            is_alike(first, call) && command.spec.blocking(&call.arguments).is_none()
        };
        let candidates = waiting
            .iter()
            .take(WRITES_MAX)
            .map_while(Admitted::candidate);
        let alike = candidates.take_while(joins).count();
        let mut count = 1;
        while count < alike && waiting[count].request_permit.add_call() {
            count += 1;
        }
        if count == 1 {
            return None;
        }
        let (mut calls, mut requests) = (Vec::with_capacity(count), Vec::with_capacity(count));
        let mut timeout_ms = u32::MAX;
        for admitted in waiting.drain(..count) {
            let Request::Call(call) = admitted.request else {
                unreachable!("candidates are calls");
            };
            timeout_ms = timeout_ms.min(call.timeout_ms);
            let command = Ok(command.clone());
            calls.push(ResolvedCall { call, command });
            requests.push((admitted.id, admitted.request_permit));
        }
        calls[0].call.timeout_ms = timeout_ms;
        Some(Self { calls, requests })
    }

    /// Runs the writes, and returns an answer for each.
    #[hostd_planted::site("swap-batch-answers")]
    pub(super) async fn run<S: Service>(mut self, client: &Client<'_, S>) -> Vec<ResponseFrame> {
        let submission = Submission {
            permit: Some(client.permit),
            ..Submission::new(client.caller)
        };
        let submitted = client.shared.submit(&mut self.calls, submission).await;
        let mut results = submitted.results.into_iter();
        let answers = self.requests.iter().map(|(id, _)| {
            let result = results.next().unwrap_or_else(|| Err(unexpected()));
            (*id, result.map(Response::Reply))
        });
        answers.collect()
    }
}

fn is_alike(first: &Call, other: &Call) -> bool {
    first.command == other.command
        && first.plugin == other.plugin
        && first.timeout_ms.abs_diff(other.timeout_ms) <= first.timeout_ms / TIMEOUT_PART
}
