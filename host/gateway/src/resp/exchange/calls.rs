//! Starts plugin commands: consecutive reads together, and writes with the reads between them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hostd_protocol::{Access, Call};
use tokio::time::Instant;

use super::{Exchange, Kind, Queued, busy};
use crate::guest::Io;
use crate::resp::call::{Published, call, may_have_written};
use crate::resp::run::{Answer, Answers, COMMANDS_MAX, Run, read};
use crate::resp::shape::Shapes;
use crate::resp::unknown::call_unknown;
use crate::resp::waiting::{Wait, Waiting};
use crate::share::Underway;
use crate::{Caller, Service};

impl<S: Service, T: Io> Exchange<'_, S, T> {
    /// Starts a write and the commands after it that may share its run.
    pub(super) fn begin_writes(
        &mut self,
        caller: Arc<Caller>,
        first: Call,
        mut underway: Underway,
    ) {
        let (calls, writes) = self.writes_from(first, &mut underway);
        let count = writes.iter().filter(|writes| **writes).count();
        self.pace.begin(count, Instant::now());
        let written = self.session.written.clone();
        let (service, subscribers) = (&self.shared.service, &self.door.subscribers);
        let published = Published::among(&calls);
        let shapes = Shapes::of(&calls);
        self.track(&calls);
        let answers = Box::pin(async move {
            let has_written = written.load(Ordering::Relaxed);
            let mut answers = service.call_in_order(&caller, calls, has_written).await;
            published.answer(&mut answers, subscribers).await;
            let answers = answers.into_iter().zip(writes);
            let come: Vec<_> = answers
                .map(|(ended, writes)| Answer { ended, writes })
                .collect();
            if come
                .iter()
                .any(|answer| answer.writes && may_have_written(&answer.ended))
            {
                written.store(true, Ordering::Relaxed);
            }
            Answers { come, rest: None }
        });
        self.run = Run::Calls {
            answers,
            shapes,
            underway,
        };
    }

    /// Starts a read and the reads that follow it.
    pub(super) fn begin_reads(&mut self, caller: Arc<Caller>, first: Call, mut underway: Underway) {
        let calls = self.reads_from(first, &mut underway);
        let shapes = Shapes::of(&calls);
        self.track(&calls);
        self.run = Run::Calls {
            answers: read(
                &self.shared.service,
                (caller, Arc::clone(&self.session.guest.seat)),
                calls,
                self.session.written.clone(),
            ),
            shapes,
            underway,
        };
    }

    /// Starts a command that waits. A client that is gone takes nothing away from others.
    pub(super) fn begin_waiting(
        &mut self,
        caller: Arc<Caller>,
        (access, call): (Access, Call),
        wait: Wait,
        mut underway: Underway,
    ) {
        if self.pipe.is_left {
            self.session.ends = true;
            return;
        }
        if !underway.add(wait.bytes()) {
            self.answer(&busy());
            return;
        }
        let waiting = Waiting {
            shared: self.shared,
            waiters: &self.door.waiting,
            seat: Arc::clone(&self.session.guest.seat),
            client: self.session.id,
            version: self.session.version,
            database: self.session.database,
            caller,
            written: self.session.written.clone(),
            access,
            call,
            wait,
        };
        let answer = Box::pin(waiting.answer());
        self.run = Run::Waiting { answer, underway };
    }

    /// Starts a command that this node does not know.
    pub(super) fn begin_unknown(&mut self, caller: Arc<Caller>, call: Call, underway: Underway) {
        let shared = self.shared;
        let written = self.session.written.clone();
        let answer = Box::pin(async move { call_unknown(shared, &caller, call, &written).await });
        self.run = Run::Other { answer, underway };
    }

    /// Tracks the keys that calls are about to read, if the client has a cache.
    fn track(&mut self, calls: &[Call]) {
        if let Some(tracking) = &mut self.session.tracking {
            tracking.begin(&self.shared.service, calls, 1);
        }
    }

    /// A write with the writes that follow it and the reads between them, as many as may share a log entry. Says of
    /// each whether it writes. Reads behind the last write need not see a state in between, and are answered by
    /// themselves.
    fn writes_from(&mut self, first: Call, underway: &mut Underway) -> (Vec<Call>, Vec<bool>) {
        let (mut calls, mut writes) = (vec![first], vec![true]);
        let mut more = self.pace.writes_max() - 1;
        let (calls_max, takes_reads) = (self.pace.calls_max(), self.pace.takes_reads());
        // Commands up to the next write.
        let mut ahead = 0;
        // The first write is started in any case.
        underway.add_call();
        while calls.len() < calls_max {
            if ahead == 0 {
                ahead = self.up_to_write(takes_reads);
            }
            if more == 0 || ahead == 0 {
                break;
            }
            let Some((access, next)) = self.next_of(|_| true, underway) else {
                break;
            };
            calls.push(next);
            writes.push(access == Access::Write);
            more -= usize::from(access == Access::Write);
            ahead -= 1;
        }
        (calls, writes)
    }

    /// How many commands in the queue end with its next write, if only reads are before it and they may be; otherwise
    /// 0.
    fn up_to_write(&self, behind_reads: bool) -> usize {
        for (index, queued) in self.queue.iter().enumerate() {
            let Queued::Command { words, kind, .. } = queued else {
                return 0;
            };
            match kind.get_or_init(|| self.kind(words)) {
                Kind::Plugin(Access::Write) => return index + 1,
                Kind::Plugin(Access::Read) if behind_reads => {}
                _ => return 0,
            }
        }
        0
    }

    /// A read and the reads that follow it, as many as may be under way together.
    fn reads_from(&mut self, first: Call, underway: &mut Underway) -> Vec<Call> {
        let mut calls = vec![first];
        underway.add_call();
        while calls.len() < COMMANDS_MAX
            && let Some((_, next)) = self.next_of(|access| access == Access::Read, underway)
        {
            calls.push(next);
        }
        calls
    }

    /// Takes the next command out of the queue if it is a plugin's with an access that it `may` have, and there is room
    /// for it in the run.
    fn next_of(
        &mut self,
        may: impl Fn(Access) -> bool,
        underway: &mut Underway,
    ) -> Option<(Access, Call)> {
        let Queued::Command { words, bytes, kind } = self.queue.front()? else {
            return None;
        };
        let bytes = *bytes;
        let Kind::Plugin(access) = *kind.get_or_init(|| self.kind(words)) else {
            return None;
        };
        if !may(access) || self.session.skips() || !underway.add(bytes) || !underway.add_call() {
            return None;
        }
        self.show(words);
        let Some(Queued::Command { words, .. }) = self.queue.pop_front() else {
            return None;
        };
        self.queued_bytes -= bytes;
        // It was found by its name, which is text therefore.
        Some((
            access,
            call(&self.shared.service, self.session.database, words)?,
        ))
    }
}
