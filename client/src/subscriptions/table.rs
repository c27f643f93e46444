//! The state of a client's live queries: what to send, and which replies the program may take. It must not know
//! connections or clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Poll, Waker};

use hostd_protocol::{Call, CallError, LiveRequest, LiveUpdate, Outcome, codec};

/// All live queries of a client, by their ids.
#[derive(Debug, Default)]
pub(crate) struct Table {
    queries: BTreeMap<u64, Query>,
    /// Queries that have ended, until the program drops them.
    ended: BTreeMap<u64, CallError>,
    last_id: u64,
    /// At which the replies hold.
    revision: u64,
    /// Queries whose replies are from an earlier stream than the others.
    behind: BTreeSet<u64>,
    /// The client's writes are counted from 1 on. This is the last one.
    written: u64,
    /// The replies include the writes up to this one.
    synced: u64,
    /// The program may know the result of this write, so replies are withheld until they include it.
    required: u64,
    stream: Stream,
}

#[derive(Debug)]
struct Query {
    call: Call,
    /// The newest outcome with its hash, unless the program has it.
    fresh: Option<(Outcome, blake3::Hash)>,
    /// The hash of the last outcome that the program has taken.
    taken: Option<blake3::Hash>,
    waker: Option<Waker>,
}

/// What the present node knows.
#[derive(Debug, Default)]
struct Stream {
    /// Subscriptions that are not sent yet.
    unsent: BTreeSet<u64>,
    cancelled: Vec<u64>,
    /// Subscriptions that were sent and have no reply.
    unanswered: BTreeSet<u64>,
    /// The id of the `Sync` without an answer, and the last write before it.
    syncing: Option<(u64, u64)>,
    has_answered: bool,
    has_updated: bool,
}

impl Query {
    fn has_begun(&self) -> bool {
        self.fresh.is_some() || self.taken.is_some()
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl Table {
    /// Adds a query, and returns its id.
    pub(crate) fn add(&mut self, call: Call) -> u64 {
        let id = self.new_id();
        let query = Query {
            call,
            fresh: None,
            taken: None,
            waker: None,
        };
        self.queries.insert(id, query);
        self.stream.unsent.insert(id);
        id
    }

    pub(crate) fn remove(&mut self, id: u64) {
        self.releasing(|table| table.cancel(id));
        self.ended.remove(&id);
    }

    /// Whether no query needs a node.
    pub(crate) fn is_empty(&self) -> bool {
        self.queries.is_empty()
    }

    /// Whether a query still waits for its first outcome from any node.
    pub(crate) fn is_beginning(&self, id: u64) -> bool {
        self.queries.get(&id).is_some_and(|one| !one.has_begun())
    }

    /// Takes a query's new outcome, if it has one. Pending while replies are withheld. Otherwise, the query's last outcome
    /// holds at the returned revision.
    pub(crate) fn take(&mut self, id: u64) -> Poll<Result<(u64, Option<Outcome>), CallError>> {
        if let Some(error) = self.ended.get(&id) {
            return Poll::Ready(Err(error.clone()));
        }
        let withholds = self.withholds();
        let query = self.queries.get_mut(&id);
        let Some(query) = query.filter(|query| query.has_begun() && !withholds) else {
            return Poll::Pending;
        };
        let outcome = query.fresh.take().map(|(outcome, hash)| {
            query.taken = Some(hash);
            outcome
        });
        Poll::Ready(Ok((self.revision, outcome)))
    }

    /// Wakes this task when [`take`](Self::take) has something for the query.
    pub(crate) fn register(&mut self, id: u64, waker: &Waker) {
        if let Some(query) = self.queries.get_mut(&id) {
            query.waker = Some(waker.clone());
        }
    }

    /// Counts a write that was acknowledged, and returns its number.
    pub(crate) fn count_write(&mut self) -> u64 {
        self.written += 1;
        self.written
    }

    /// Withholds all replies until they include this write.
    pub(crate) fn require(&mut self, write: u64) {
        self.required = self.required.max(write);
    }

    /// The last write that the replies include.
    pub(crate) fn synced(&self) -> u64 {
        self.synced
    }

    /// Begins a new stream, and returns its first request. That one is small, because a node recognises the kind of a
    /// stream only by a small first frame.
    pub(crate) fn restart(&mut self) -> (u64, LiveRequest) {
        self.stream = Stream {
            unsent: self.queries.keys().copied().collect(),
            ..Stream::default()
        };
        (self.new_id(), LiveRequest::Cancel)
    }

    /// The requests to send now.
    pub(crate) fn requests(&mut self) -> Vec<(u64, LiveRequest)> {
        let cancelled = self.stream.cancelled.drain(..);
        let mut requests: Vec<_> = cancelled.map(|id| (id, LiveRequest::Cancel)).collect();
        for id in std::mem::take(&mut self.stream.unsent) {
            requests.push((id, LiveRequest::Subscribe(self.queries[&id].call.clone())));
            self.stream.unanswered.insert(id);
        }
        // One at a time: the next one covers all writes since.
        if self.stream.syncing.is_none() && self.synced < self.written {
            let id = self.new_id();
            self.stream.syncing = Some((id, self.written));
            requests.push((id, LiveRequest::Sync));
        }
        requests
    }

    /// Whether the node owes an answer.
    pub(crate) fn awaits_answer(&self) -> bool {
        self.stream.syncing.is_some() || !self.stream.unanswered.is_empty()
    }

    /// Stores an update. Fails if the client needs another node.
    pub(crate) fn update(&mut self, update: LiveUpdate) -> Result<(), CallError> {
        self.releasing(|table| {
            table.note_answer();
            // A node can refuse a query before it has any revision.
            if update.replies.iter().any(|(_, reply)| reply.is_ok()) {
                table.move_to(update.revision);
            }
            let mut result = Ok(());
            for (id, reply) in update.replies {
                result = result.and(table.store(id, reply));
            }
            result
        })
    }

    /// Notes the answer to a `Sync`.
    pub(crate) fn done(&mut self, id: u64) {
        self.releasing(|table| {
            table.note_answer();
            if let Some((_, write)) = table.stream.syncing.take_if(|(sync, _)| *sync == id) {
                table.synced = write;
            }
        });
    }

    /// Notes the error with which the node has answered a request. Fails if the client needs another node.
    pub(crate) fn refused(&mut self, id: u64, error: CallError) -> Result<(), CallError> {
        if self.stream.syncing.is_some_and(|(sync, _)| sync == id) {
            return Err(error);
        }
        self.releasing(|table| table.store(id, Err(error)))
    }

    /// Ends a query with an error.
    pub(crate) fn end(&mut self, id: u64, error: CallError) {
        self.releasing(|table| {
            if table.cancel(id) {
                table.ended.insert(id, error);
            }
        });
    }

    /// Ends the queries that have no outcome yet; with `all`, the others too.
    pub(crate) fn end_many(&mut self, all: bool, error: &CallError) {
        let ids = self.queries.keys().copied();
        let ids: Vec<_> = ids.filter(|id| all || self.is_beginning(*id)).collect();
        for id in ids {
            self.end(id, error.clone());
        }
    }

    fn move_to(&mut self, revision: u64) {
        let is_first = !std::mem::replace(&mut self.stream.has_updated, true);
        if is_first && revision < self.revision {
            // Stale reads have come to a node that lags. To wait for the old revision instead of a `Sync` could take for ever:
            // the cluster may have been restored from a snapshot.
            self.required = self.count_write();
        }
        self.revision = revision;
    }

    fn store(&mut self, id: u64, reply: Result<Outcome, CallError>) -> Result<(), CallError> {
        let Some(query) = self.queries.get_mut(&id) else {
            return Ok(());
        };
        match reply {
            Ok(outcome) => {
                let hash = blake3::hash(&codec::encode(&outcome));
                query.fresh = (query.taken != Some(hash)).then_some((outcome, hash));
                query.wake();
                self.stream.unanswered.remove(&id);
                self.behind.remove(&id);
            }
            Err(error) if is_final(&error) => self.end(id, error),
            Err(error) => {
                // Its last reply does not hold at the revision of the others.
                self.behind.extend(query.has_begun().then_some(id));
                return Err(error);
            }
        }
        Ok(())
    }

    /// Returns whether the query was there.
    fn cancel(&mut self, id: u64) -> bool {
        let Some(mut query) = self.queries.remove(&id) else {
            return false;
        };
        query.wake();
        if !self.stream.unsent.remove(&id) {
            self.stream.cancelled.push(id);
        }
        self.stream.unanswered.remove(&id);
        self.behind.remove(&id);
        true
    }

    /// From a stream's first answer on, the replies of earlier streams do not count.
    fn note_answer(&mut self) {
        if !std::mem::replace(&mut self.stream.has_answered, true) {
            let begun = self.queries.iter().filter(|(_, query)| query.has_begun());
            self.behind = begun.map(|(id, _)| *id).collect();
        }
    }

    fn withholds(&self) -> bool {
        self.synced < self.required || !self.behind.is_empty()
    }

    /// Makes a change, and wakes the queries if it ends the withholding.
    fn releasing<T>(&mut self, change: impl FnOnce(&mut Self) -> T) -> T {
        let withheld = self.withholds();
        let result = change(self);
        if withheld && !self.withholds() {
            self.queries.values_mut().for_each(Query::wake);
        }
        result
    }

    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }
}

/// Whether every node would end a query with this error.
pub(crate) fn is_final(error: &CallError) -> bool {
    matches!(
        error.code(),
        "unknown_command"
            | "wrong_arity"
            | "invalid_argument"
            | "read_only"
            | "permission_denied"
            | "unauthenticated"
            | "too_large"
    )
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Consistency, Failure, FailureCode, Reply};

    use super::*;

    /// A table with two queries, which have the replies 1 and 2 at revision 10.
    fn table() -> (Table, u64, u64) {
        let mut table = Table::default();
        let [a, b] = ["a", "b"].map(|command| {
            table.add(Call {
                plugin: None,
                command: command.into(),
                arguments: Vec::new(),
                consistency: Consistency::Linearizable,
                once: None,
                timeout_ms: 0,
            })
        });
        table.requests();
        update(&mut table, 10, &[(a, 1), (b, 2)]);
        (table, a, b)
    }

    fn update(table: &mut Table, revision: u64, replies: &[(u64, i64)]) {
        let replies = replies.iter();
        let replies = replies.map(|(id, value)| (*id, Ok(Ok(Reply::Integer(*value)))));
        let replies = replies.collect();
        table.update(LiveUpdate { revision, replies }).unwrap();
    }

    fn take(table: &mut Table, id: u64) -> Option<i64> {
        match table.take(id) {
            Poll::Ready(Ok((_, Some(Ok(Reply::Integer(value)))))) => Some(value),
            Poll::Ready(Ok((_, None))) | Poll::Pending => None,
            other @ Poll::Ready(_) => panic!("{other:?}"),
        }
    }

    /// Sends the requests, and returns the id of the `Sync` among them.
    fn sync(table: &mut Table) -> u64 {
        let (id, request) = table.requests().pop().unwrap();
        assert_eq!(request, LiveRequest::Sync);
        id
    }

    #[test]
    fn a_slow_program_gets_the_newest_reply_unless_it_has_it() {
        let (mut table, a, _) = table();
        update(&mut table, 11, &[(a, 3)]);
        assert_eq!([take(&mut table, a), take(&mut table, a)], [Some(3), None]);
        update(&mut table, 12, &[(a, 4)]);
        update(&mut table, 13, &[(a, 3)]);
        assert_eq!(take(&mut table, a), None);
    }

    #[test]
    fn queries_come_to_a_new_node_together_and_without_duplicates() {
        let (mut table, a, b) = table();
        assert_eq!(take(&mut table, b), Some(2));
        table.restart();
        assert_eq!(table.requests().len(), 2);
        update(&mut table, 20, &[(a, 5)]);
        assert_eq!(take(&mut table, a), None);
        update(&mut table, 20, &[(b, 2)]);
        assert_eq!([take(&mut table, a), take(&mut table, b)], [Some(5), None]);
    }

    #[test]
    fn replies_are_withheld_from_a_write_that_has_returned_until_its_sync() {
        let (mut table, a, b) = table();
        table.count_write();
        let earlier = sync(&mut table);
        let write = table.count_write();
        assert_eq!(take(&mut table, a), Some(1), "the write still waits");
        table.require(write);
        update(&mut table, 11, &[(a, 3)]);
        table.done(earlier);
        assert_eq!([take(&mut table, a), take(&mut table, b)], [None, None]);
        let later = sync(&mut table);
        update(&mut table, 12, &[(a, 4)]);
        table.done(later);
        let taken = [take(&mut table, a), take(&mut table, b)];
        assert_eq!(taken, [Some(4), Some(2)]);
    }

    #[test]
    fn a_sync_at_a_new_node_does_not_release_replies_of_the_old_one() {
        let (mut table, a, b) = table();
        let write = table.count_write();
        sync(&mut table);
        table.require(write);
        table.restart();
        let again = sync(&mut table);
        table.done(again);
        assert_eq!(take(&mut table, a), None);
        update(&mut table, 20, &[(a, 5), (b, 6)]);
        assert_eq!(take(&mut table, a), Some(5));
    }

    #[test]
    fn a_node_that_lags_must_catch_up_first() {
        let (mut table, a, b) = table();
        table.restart();
        table.requests();
        update(&mut table, 5, &[(a, 0), (b, 0)]);
        assert_eq!(take(&mut table, a), None);
        let id = sync(&mut table);
        update(&mut table, 10, &[(a, 1), (b, 2)]);
        table.done(id);
        assert_eq!(take(&mut table, a), Some(1));
    }

    #[test]
    fn only_a_final_error_ends_a_query() {
        let (mut table, a, b) = table();
        let error = |code| CallError::from(Failure::new(code, "no"));
        let denied = error(FailureCode::PermissionDenied);
        assert_eq!(table.refused(a, denied.clone()), Ok(()));
        assert_eq!(table.take(a), Poll::Ready(Err(denied)));
        assert!(table.refused(b, error(FailureCode::NoLeader)).is_err());
        table.restart();
        assert!(matches!(table.requests()[..], [(id, _)] if id == b));
    }
}
