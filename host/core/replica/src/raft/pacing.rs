//! Decides when the leader's next message goes to a follower. A message costs both nodes about the same whatever is in
//! it, so two kinds wait for a moment and become part of a later one:
//!
//! - A message that only reports a commit waits for the next entry, which reports it too, or for a read at the follower that
//!   must see the committed entry.
//! - A *spare* follower, whose last answer came after the commit, gets a message every few milliseconds, with all entries
//!   since the one before. If another node stalls, the spare follower's next answer comes before the commit, and it gets
//!   entries at once again. ("Thrifty" replication: Moraru et al., SOSP 2013.)
//!
//! To Raft this is a slower network, so no guarantee depends on it. This module must not know what is in an entry, or
//! how messages travel.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use futures_util::{Stream, StreamExt, stream::Fuse};
use hostd_protocol::NodeId;
use openraft::{EntryPayload, raft::AppendEntriesRequest};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep};

use crate::types::TypeConfig;

/// How long a commit waits for an entry. The next write of a single client comes within that time.
const COMMIT_DELAY: Duration = Duration::from_millis(2);
/// Pause between two messages to a spare follower, and so the longest that it delays a write.
const REST: Duration = Duration::from_millis(8);
/// No pause follows a message of this size, so that a follower catches up as fast as the network allows.
const LARGE_BYTES: usize = 256 << 10;
/// A follower is not spare for so long after a read of one of its clients: reads wait for the newest entries.
const READS_FOR: Duration = Duration::from_secs(1);

type Request = AppendEntriesRequest<TypeConfig>;

/// Knows which followers the leader waits for.
pub(crate) struct Followers {
    /// Tells the index of the last committed entry.
    committed: Box<dyn Fn() -> u64 + Send + Sync>,
    reads: Mutex<BTreeMap<NodeId, Reads>>,
}

/// The reads of one follower's clients.
#[derive(Default)]
struct Reads {
    last: Option<Instant>,
    /// The highest read index that the follower was given.
    index: u64,
    /// The task that holds back a commit, and the index of the commit that it has sent before.
    holder: Option<(Waker, u64)>,
}

impl Followers {
    pub(crate) fn new(committed: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self {
            committed: Box::new(committed),
            reads: Mutex::default(),
        }
    }

    /// Notes that a client reads at this follower, and waits until that has applied the entry `index`.
    pub(crate) fn reads_at(&self, node: NodeId, index: u64) {
        let mut reads = self.reads.lock();
        let reads = reads.entry(node).or_default();
        reads.last = Some(Instant::now());
        reads.index = reads.index.max(index);
        if let Some((holder, _)) = reads.holder.take_if(|(_, reported)| index > *reported) {
            holder.wake();
        }
    }

    fn has_readers(&self, node: NodeId) -> bool {
        let last = self.reads.lock().get(&node).and_then(|reads| reads.last);
        last.is_some_and(|last| last.elapsed() < READS_FOR)
    }

    /// Whether a read at this follower waits for a later commit than `reported`. If not, the task is woken when one does.
    fn read_waits(&self, node: NodeId, reported: u64, context: &Context<'_>) -> bool {
        let mut reads = self.reads.lock();
        let reads = reads.entry(node).or_default();
        let waits = reads.index > reported;
        reads.holder = (!waits).then(|| (context.waker().clone(), reported));
        waits
    }

    /// Paces Raft's requests to a follower. Call the returned function with the last index that each answer confirms,
    /// in the task that polls the requests.
    pub(crate) fn pace<S: Stream>(
        self: Arc<Self>,
        node: NodeId,
        requests: S,
    ) -> (Paced<S>, impl FnMut(u64)) {
        let is_spare = Arc::<AtomicBool>::default();
        let paced = Paced {
            requests: requests.fuse(),
            followers: Arc::clone(&self),
            node,
            reported: 0,
            is_spare: Arc::clone(&is_spare),
            waits: Waits::First,
            timer: Box::pin(sleep(Duration::ZERO)),
        };
        let mut confirmed = 0;
        let answered = move |index| {
            // An answer that confirms nothing new is late on every follower.
            if index > confirmed {
                confirmed = index;
                let spare = (self.committed)() >= index && !self.has_readers(node);
                is_spare.store(spare, Ordering::Relaxed);
            }
        };
        (paced, answered)
    }
}

/// Raft's requests to one follower, each when it is to be sent. Raft makes a request when it is asked for one, with all
/// entries that it has by then. It matches answers by log ID, so a request without entries needs none.
pub(crate) struct Paced<S> {
    requests: Fuse<S>,
    followers: Arc<Followers>,
    node: NodeId,
    /// The commit index in the last request that was sent.
    reported: u64,
    is_spare: Arc<AtomicBool>,
    waits: Waits,
    timer: Pin<Box<Sleep>>,
}

/// What a [`Paced`] waits for.
enum Waits {
    /// The first request, which is sent at once: it may be a heartbeat or a probe.
    First,
    Request,
    /// The end of a pause.
    Rest,
    /// An entry, whose request replaces this one.
    Entry(Request),
}

impl<S> Paced<S> {
    /// Returns the request without entries that waits, if there is one.
    fn end_wait(&mut self) -> Option<Request> {
        match std::mem::replace(&mut self.waits, Waits::Request) {
            Waits::Entry(request) => Some(request),
            _ => None,
        }
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for Paced<S> {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let request = ready!(self.poll_request(context));
        if let Some(commit) = request.as_ref().and_then(|it| it.leader_commit.as_ref()) {
            self.reported = commit.index();
        }
        Poll::Ready(request)
    }
}

impl<S: Stream<Item = Request> + Unpin> Paced<S> {
    fn poll_request(&mut self, context: &mut Context<'_>) -> Poll<Option<Request>> {
        let is_spare = self.is_spare.load(Ordering::Relaxed);
        if matches!(self.waits, Waits::Rest) {
            if is_spare {
                ready!(self.timer.as_mut().poll(context));
            }
            self.waits = Waits::Request;
        }
        while let Poll::Ready(request) = self.requests.poll_next_unpin(context) {
            let Some(request) = request else {
                return Poll::Ready(self.end_wait());
            };
            if request.entries.is_empty() && !matches!(self.waits, Waits::First) {
                if self.end_wait().is_none() {
                    self.timer.as_mut().reset(Instant::now() + COMMIT_DELAY);
                }
                self.waits = Waits::Entry(request);
                continue;
            }
            self.waits = Waits::Request;
            if is_spare && bytes(&request) < LARGE_BYTES {
                self.timer.as_mut().reset(Instant::now() + REST);
                self.waits = Waits::Rest;
            }
            return Poll::Ready(Some(request));
        }
        if !matches!(self.waits, Waits::Entry(_)) {
            return Poll::Pending;
        }
        if !self.followers.read_waits(self.node, self.reported, context) {
            ready!(self.timer.as_mut().poll(context));
        }
        Poll::Ready(self.end_wait())
    }
}

fn bytes(request: &Request) -> usize {
    let sizes = request.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.bytes().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    sizes.sum()
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;
    use crate::types::{LogEntry, Payload, Vote, log_id};

    const COMMITTED: u64 = 10;

    /// A request with an entry of this size, or without one.
    fn request(commit: u64, entry_bytes: Option<usize>) -> Request {
        let entry = |bytes| LogEntry {
            log_id: log_id(1, commit + 1),
            payload: EntryPayload::Normal(Payload::from_bytes(vec![0; bytes].into())),
        };
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            leader_commit: Some(log_id(1, commit)),
            entries: entry_bytes.map(entry).into_iter().collect(),
        }
    }

    fn pace(
        sizes: &[Option<usize>],
        reads: bool,
    ) -> (impl Stream<Item = Request> + Unpin, impl FnMut(u64)) {
        let followers = Arc::new(Followers::new(|| COMMITTED));
        if reads {
            followers.reads_at(2, 0);
        }
        let requests = (0..)
            .zip(sizes)
            .map(|(commit, size)| request(commit, *size));
        followers.pace(2, stream::iter(requests).chain(stream::pending()))
    }

    /// The number of the next request, and how long it took.
    async fn next(paced: &mut (impl Stream<Item = Request> + Unpin)) -> (u64, Duration) {
        let begun = Instant::now();
        let request = paced.next().await.unwrap();
        (request.leader_commit.unwrap().index(), begun.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_goes_with_the_next_entry_or_alone_after_a_moment() {
        let (mut paced, _) = pace(&[None, None, Some(1), None, None], false);
        assert_eq!(next(&mut paced).await, (0, Duration::ZERO));
        assert_eq!(next(&mut paced).await, (2, Duration::ZERO));
        assert_eq!(next(&mut paced).await, (4, COMMIT_DELAY));
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_goes_as_soon_as_a_read_at_the_follower_needs_it() {
        const READ_AFTER: Duration = Duration::from_millis(1);
        // The first request reports the commit of entry 0, and the second that of entry 1.
        for (node, index, wait) in [
            (2, 1, READ_AFTER),
            (2, 0, COMMIT_DELAY),
            (3, 1, COMMIT_DELAY),
        ] {
            let followers = Arc::new(Followers::new(|| COMMITTED));
            let requests = stream::iter([request(0, None), request(1, None)]);
            let (mut paced, _) = Arc::clone(&followers).pace(2, requests.chain(stream::pending()));
            assert_eq!(next(&mut paced).await, (0, Duration::ZERO));
            tokio::spawn(async move {
                sleep(READ_AFTER).await;
                followers.reads_at(node, index);
            });
            assert_eq!(next(&mut paced).await, (1, wait));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_spare_follower_rests_until_the_leader_needs_its_answer() {
        let (mut paced, mut answered) = pace(&[Some(1); 3], false);
        answered(COMMITTED);
        assert_eq!(next(&mut paced).await, (0, Duration::ZERO));
        assert_eq!(next(&mut paced).await, (1, REST));
        answered(COMMITTED + 1);
        assert_eq!(next(&mut paced).await, (2, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_has_readers_or_catches_up_does_not_rest() {
        for (size, reads) in [(1, true), (LARGE_BYTES, false)] {
            let sizes = [Some(size); 2];
            let (mut paced, mut answered) = pace(&sizes, reads);
            answered(COMMITTED);
            assert_eq!(next(&mut paced).await, (0, Duration::ZERO));
            assert_eq!(next(&mut paced).await, (1, Duration::ZERO));
        }
    }
}
