//! The queue of calls that wait to be proposed, and how they are divided into entries.

use std::{collections::VecDeque, sync::Arc};

use hostd_machine::View;
use hostd_protocol::{EncodedCommands, Outcome};
use tokio::sync::oneshot;

use super::linger::Linger;
use crate::{config::ProposeLimits, messages::Refusal};

/// The result of one proposal.
pub(crate) type ProposalResult = Result<Completed, Refusal>;

/// The outcomes of a proposal that was applied here.
#[derive(Debug, Default)]
pub(crate) struct Completed {
    /// One for each command, in their order.
    pub(crate) outcomes: Vec<Outcome>,
    /// The views that were requested.
    pub(crate) views: Vec<Arc<View>>,
}

#[derive(Default)]
pub(super) struct Queue {
    /// Set once this node knows the cluster's time. Nothing is proposed before.
    pub(super) is_open: bool,
    pub(super) waiting: VecDeque<Queued>,
    /// Calls in `waiting`, and their bytes.
    pub(super) calls: usize,
    pub(super) bytes: usize,
    pub(super) in_flight: usize,
    /// Calls that wait or are under way.
    pub(super) pending: usize,
    /// Complete batches that were not passed to Raft yet.
    pub(super) outgoing: VecDeque<Vec<Queued>>,
    /// A thread is passing them to Raft. Two threads at once could change the order.
    pub(super) submitting: bool,
    /// A task is about to propose the waiting calls.
    pub(super) gathering: bool,
    /// Clients for which the next entry waits.
    pub(super) linger: Linger,
    /// A task waits until these clients have called again, or are late.
    pub(super) has_linger_timer: bool,
    /// Number of the last proposal.
    pub(super) proposals: u64,
}

/// Calls that are logged together in one entry.
pub(super) struct Queued {
    pub(super) number: u64,
    pub(super) commands: EncodedCommands,
    /// After how many of them a view is needed, in rising order.
    pub(super) after: Vec<u32>,
    pub(super) answer: oneshot::Sender<ProposalResult>,
}

impl Queue {
    /// Adds calls at the end; `None` if too many wait already.
    pub(super) fn push(
        &mut self,
        commands: EncodedCommands,
        after: Vec<u32>,
        limits: &ProposeLimits,
    ) -> Option<(u64, oneshot::Receiver<ProposalResult>)> {
        let bytes = commands.size_bytes();
        if self.calls >= limits.waiting_max
            || (self.bytes > 0 && self.bytes + bytes > limits.waiting_bytes_max)
        {
            return None;
        }
        let (answer, receiver) = oneshot::channel();
        self.proposals += 1;
        self.calls += commands.count();
        self.pending += commands.count();
        self.bytes += bytes;
        self.waiting.push_back(Queued {
            number: self.proposals,
            commands,
            after,
            answer,
        });
        Some((self.proposals, receiver))
    }

    /// The position of a proposal in the queue. Numbers rise along the queue.
    pub(super) fn position(&self, number: u64) -> Option<usize> {
        self.waiting
            .binary_search_by_key(&number, |waiting| waiting.number)
            .ok()
    }

    /// Builds the next batch, if one is to be proposed now.
    pub(super) fn next_batch(&mut self, limits: &ProposeLimits) {
        // An entry costs every node a message and a sync, however small it is. So another one at the same time is
        // proposed only if it has as many calls as are under way. Otherwise its calls wait for the next one. With this
        // rule, 50 clients that call at the same time become two groups that take turns, and thousands of calls are
        // still a few large entries.
        let worth = match self.in_flight {
            0 => 1,
            _ => limits.pipeline_commands_min.max(self.pending - self.calls),
        };
        if !self.is_open || self.in_flight >= limits.in_flight_max || self.calls < worth {
            return;
        }
        let mut batch = Vec::new();
        let (mut calls, mut bytes) = (0, 0);
        while let Some(next) = self.waiting.front() {
            let full = calls + next.commands.count() > limits.entry_commands_max
                || bytes + next.commands.size_bytes() > limits.entry_bytes_max;
            if full && !batch.is_empty() {
                break;
            }
            let next = self.waiting.pop_front().expect("there is a first one");
            self.bytes -= next.commands.size_bytes();
            self.calls -= next.commands.count();
            // Its caller has given up, and must not be surprised by a late effect.
            if next.answer.is_closed() {
                self.pending -= next.commands.count();
                continue;
            }
            calls += next.commands.count();
            bytes += next.commands.size_bytes();
            batch.push(next);
        }
        if !batch.is_empty() {
            self.in_flight += 1;
            self.outgoing.push_back(batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Queues `count` calls, each with its own caller. Returns how many of all waiting calls would be proposed now.
    fn calls(
        queue: &mut Queue,
        count: usize,
        callers: &mut Vec<oneshot::Receiver<ProposalResult>>,
    ) -> usize {
        let limits = ProposeLimits::default();
        for _ in 0..count {
            let pushed = queue.push(
                EncodedCommands::new(&[&hostd_protocol::Command::Wake]),
                Vec::new(),
                &limits,
            );
            callers.push(pushed.expect("there is room").1);
        }
        let before = queue.calls;
        queue.next_batch(&limits);
        before - queue.calls
    }

    #[test]
    fn a_further_entry_has_as_many_calls_as_are_under_way() {
        let mut queue = Queue {
            is_open: true,
            ..Queue::default()
        };
        let mut callers = Vec::new();
        assert_eq!(
            calls(&mut queue, 1, &mut callers),
            1,
            "nothing was under way"
        );
        assert_eq!(calls(&mut queue, 15, &mut callers), 0, "not worth a sync");
        assert_eq!(calls(&mut queue, 10, &mut callers), 25);
        assert_eq!(calls(&mut queue, 25, &mut callers), 0, "26 are under way");
        assert_eq!(calls(&mut queue, 1, &mut callers), 26);
    }
}
