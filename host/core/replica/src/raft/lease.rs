//! The leader's lease: the time in which no other node can lead, if no clock stands still.
//!
//! The only voter's lease never ends, and so needs no clock: its reads ask nobody. Other leaders rely on a lease for the rate
//! limits of the outbox, which need clocks anyway, and for reads only with [`crate::Timing::read_leases`].
//!
//! A follower that has heard from its leader neither votes nor stands for election for [`crate::Timing::election_max`]. So once a
//! majority has answered a message, nobody else can be elected until that time has passed since the message was *sent*. The
//! lease is shorter ([`crate::Timing::lease`]), because clocks differ in speed. It does not grow with a node's election
//! timeout, because other nodes may have a shorter one.
//!
//! # What it relies on in openraft (0.10.2)
//!
//! - `VoteHandler::update_vote` renews a follower's promise with every message of its leader, before the answer. While it
//!   holds, `Engine::handle_vote_req` and `handle_pre_vote_req` refuse, and `pre_elect` does not begin; a message of the leader
//!   ends a pre-vote that is under way.
//! - The promise does not hold against the leader itself. It stands again only after a restart, after a transfer that has failed,
//!   or with the pre-votes of a majority, so its lease has ended by then.
//! - [`super::promise`] keeps the promise after a restart.
//! - A node that is the only voter may stand at once, whatever it has promised: those of older releases always do. A leader that
//!   leaves one other voter behind has no lease from then on.
//! - A transfer of leadership ignores the promise. [`Lease::end_before`] is called before one is sent.
//! - The leader publishes its metrics before each turn of its loop, and a change of the voters takes several turns. So the voters
//!   in the metrics are at most one step behind, and majorities of neighbouring steps overlap.
//! - `last_quorum_acked` is not used: in it, late answers to heartbeats count for newer ones ([`super::heartbeats`]).
//!   Here each answer counts for its own request.
//!
//! # Clocks
//!
//! The leader measures with [`crate::Uptime`], which continues while the machine is suspended. Followers measure with the clock
//! of Raft's timers, which stands still then: they keep their promise for longer. A virtual machine that is paused by its host
//! notices nothing on any clock, so its lease outlasts the promises.
//!
//! # Which state a read must see
//!
//! Everything that was acknowledged or read anywhere before it began. Acknowledged is what the leader has applied. A follower can
//! have applied more: up to the commit index that the leader has sent it, which is noted before it is sent. And what earlier
//! leaders committed is applied once an entry of the leader's own term is.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use hostd_machine::Position;
use hostd_protocol::{NodeId, TimeNs};
use openraft::{
    EntryPayload, RaftMetrics, ServerState, async_runtime::WatchReceiver,
    raft::AppendEntriesRequest, type_config::alias::WatchReceiverOf,
};
use parking_lot::Mutex;

use crate::{
    config::{Clock, Timing},
    types::{LogEntry, LogId, TypeConfig, term_and_index},
};

/// What Raft tells about itself; changes with each turn of its loop.
type Metrics = WatchReceiverOf<TypeConfig, RaftMetrics<TypeConfig>>;

/// The end of the only voter's lease: nobody can be elected without it.
const FOREVER: TimeNs = TimeNs::MAX;

/// This node's lease, if it leads.
pub(crate) struct Lease {
    own: NodeId,
    length_ns: u64,
    /// See [`Timing::read_leases`].
    serves_reads: bool,
    uptime: Clock,
    raft: OnceLock<Metrics>,
    /// The highest commit index that was sent to another node.
    announced: AtomicU64,
    /// The term of the lease.
    term: AtomicU64,
    /// The uptime at which the lease ends; 0 for none.
    until: AtomicU64,
    answers: Mutex<Acks>,
}

/// What the other nodes have answered.
#[derive(Default)]
struct Acks {
    /// Answers and leases of earlier terms do not count any more.
    term: u64,
    /// When the newest message was sent that a node has answered.
    sent: BTreeMap<NodeId, TimeNs>,
}

/// A message to another node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sent {
    term: u64,
    /// The uptime just before.
    at: TimeNs,
}

impl Lease {
    pub(crate) fn new(own: NodeId, timing: &Timing, uptime: Clock) -> Self {
        Self {
            own,
            length_ns: timing.lease().as_nanos() as u64,
            serves_reads: timing.read_leases,
            uptime,
            raft: OnceLock::new(),
            announced: AtomicU64::new(0),
            term: AtomicU64::new(0),
            until: AtomicU64::new(0),
            answers: Mutex::default(),
        }
    }

    /// Sets where Raft publishes whether this node leads. Before that there is no lease.
    pub(crate) fn follow(&self, raft: Metrics) {
        // It is called once.
        drop(self.raft.set(raft));
    }

    /// The last entry that a read must see which has begun before this call, if it needs no round. `applied` is the last
    /// entry that this node shows.
    ///
    /// An answer from a state that has this entry is right, however long it takes: the read takes effect at the
    /// moment of this call.
    #[hostd_planted::site("lease-checked-early", "lease-by-default")]
    pub(crate) fn read_index(&self, applied: Position) -> Option<u64> {
        let index = applied.index.max(self.announced.load(Ordering::SeqCst));
        let until = self.end_in(applied.term)?;
        let holds = until == FOREVER || (self.serves_reads && (self.uptime)() < until);
        holds.then_some(index)
    }

    /// Whether this node has a lease of this term, by its own clock.
    pub(crate) fn holds_in(&self, term: u64) -> bool {
        self.end_in(term)
            .is_some_and(|until| (self.uptime)() < until)
    }

    /// The uptime at which the lease ends, if it is of this term.
    fn end_in(&self, term: u64) -> Option<TimeNs> {
        // Written in the other order: the term is never older than the end that was read.
        let until = self.until.load(Ordering::Acquire);
        (term == self.term.load(Ordering::Acquire)).then_some(until)
    }

    /// Called before a request is sent to another node.
    pub(crate) fn sends(&self, request: &AppendEntriesRequest<TypeConfig>) -> Sent {
        self.announce_commit(request.leader_commit.as_ref());
        if self.until.load(Ordering::Acquire) == FOREVER {
            // The request may make other nodes voters.
            self.renew();
        }
        let term = request.vote.leader_id.term;
        if request
            .entries
            .iter()
            .any(|entry| self.gives_up(term, entry))
        {
            self.end_before(term + 1);
        }
        Sent {
            term,
            at: (self.uptime)(),
        }
    }

    /// Whether an entry of this term makes another node the only voter.
    fn gives_up(&self, term: u64, entry: &LogEntry) -> bool {
        let EntryPayload::Membership(members) = &entry.payload else {
            return false;
        };
        let mut sets = members.get_joint_config().iter();
        term_and_index(&entry.log_id).0 == term && sets.any(|voters| is_another(voters, self.own))
    }

    /// Called before another node is told that everything up to an entry is committed.
    pub(crate) fn announce_commit(&self, committed: Option<&LogId>) {
        let index = committed.map_or(0, LogId::index);
        self.announced.fetch_max(index, Ordering::SeqCst);
    }

    /// Called when a node has accepted a request.
    pub(crate) fn answered(&self, by: NodeId, sent: Sent) {
        self.update(Some((by, sent)));
    }

    /// Computes the lease again, because the voters may have changed.
    pub(crate) fn renew(&self) {
        self.update(None);
    }

    fn update(&self, answer: Option<(NodeId, Sent)>) {
        let Some(raft) = self.raft.get() else { return };
        // Held until the end: Raft's loop does not go on meanwhile, so the voters stay current.
        let raft = raft.borrow_watched();
        if raft.state == ServerState::Leader {
            let voters = raft.membership_config.membership().get_joint_config();
            self.extend(raft.current_term, voters, answer);
        }
    }

    /// Works out when the lease ends, for the leader of this term.
    fn extend(&self, term: u64, voters: &[BTreeSet<NodeId>], answer: Option<(NodeId, Sent)>) {
        let mut answers = self.answers.lock();
        if term < answers.term {
            return;
        }
        answers.begin(term);
        if let Some((node, sent)) = answer.filter(|(_, sent)| sent.term == term) {
            let newest = answers.sent.entry(node).or_default();
            *newest = sent.at.max(*newest);
        }
        let sent = sent_to_majority(voters, self.own, &answers.sent);
        let until = sent.map_or(0, |sent| sent.saturating_add(self.length_ns));
        self.term.store(term, Ordering::Release);
        self.until.store(until, Ordering::Release);
    }

    /// Ends the leases of all terms before this one: a node may soon lead it, or does.
    pub(crate) fn end_before(&self, term: u64) {
        let mut answers = self.answers.lock();
        if answers.term < term {
            answers.begin(term);
            self.until.store(0, Ordering::Release);
        }
    }
}

impl Acks {
    fn begin(&mut self, term: u64) {
        if self.term < term {
            self.term = term;
            self.sent.clear();
        }
    }
}

/// Whether another node is the only one of these voters.
fn is_another(voters: &BTreeSet<NodeId>, own: NodeId) -> bool {
    voters.len() == 1 && !voters.contains(&own)
}

/// When the newest message was sent that a majority of each of these sets of voters has answered; `None` if there is
/// none. `own` is the leader, which needs no messages.
fn sent_to_majority(
    voters: &[BTreeSet<NodeId>],
    own: NodeId,
    sent: &BTreeMap<NodeId, TimeNs>,
) -> Option<TimeNs> {
    let majorities = voters.iter().map(|voters| {
        if is_another(voters, own) {
            return None;
        }
        let mut newest: Vec<Option<TimeNs>> = voters
            .iter()
            .map(|voter| {
                if *voter == own {
                    Some(FOREVER)
                } else {
                    sent.get(voter).copied()
                }
            })
            .collect();
        newest.sort_unstable_by(|one, other| other.cmp(one));
        newest.get(voters.len() / 2).copied().flatten()
    });
    majorities.min().flatten()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::types::{Membership, Nodes, Vote, log_id};

    /// The leader of these tests.
    const OWN: NodeId = 1;
    const LENGTH: u64 = 360_000_000;

    struct Scene {
        uptime: Arc<AtomicU64>,
        lease: Lease,
    }

    impl Scene {
        fn new() -> Self {
            Self::with(&Timing {
                read_leases: true,
                ..Timing::default()
            })
        }

        fn with(timing: &Timing) -> Self {
            let uptime = Arc::new(AtomicU64::new(0));
            let clock = Arc::clone(&uptime);
            let clock: Clock = Arc::new(move || clock.load(Ordering::Relaxed));
            Self {
                uptime,
                lease: Lease::new(OWN, timing, clock),
            }
        }

        /// Node `by` answers in term `term` what was sent to it at `at`.
        fn answer(&self, voters: &[BTreeSet<NodeId>], term: u64, by: NodeId, at: TimeNs) {
            self.lease
                .extend(term, voters, Some((by, Sent { term, at })));
        }

        /// What a read at this uptime must see, where this node has applied entry 7 in term 3.
        fn read(&self, uptime: TimeNs) -> Option<u64> {
            self.uptime.store(uptime, Ordering::Relaxed);
            self.lease.read_index(Position { term: 3, index: 7 })
        }
    }

    fn voters(ids: &[NodeId]) -> BTreeSet<NodeId> {
        ids.iter().copied().collect()
    }

    #[test]
    fn by_default_only_the_only_voter_reads_without_a_round() {
        let scene = Scene::with(&Timing::default());
        scene.answer(&[voters(&[1, 2, 3])], 3, 2, 100);
        assert_eq!(scene.read(100), None);
        assert!(scene.lease.holds_in(3) && !scene.lease.holds_in(2));
        scene.lease.extend(3, &[voters(&[1])], None);
        assert_eq!(scene.read(FOREVER), Some(7));
    }

    #[test]
    fn a_lease_counts_from_when_the_majority_was_sent_a_message() {
        let scene = Scene::new();
        let five = [voters(&[1, 2, 3, 4, 5])];
        assert_eq!(scene.read(0), None);
        scene.answer(&five, 3, 2, 100);
        assert_eq!(scene.read(100), None, "two of five");
        scene.answer(&five, 3, 3, 50);
        assert_eq!(scene.read(50 + LENGTH - 1), Some(7));
        assert_eq!(scene.read(50 + LENGTH), None);
        scene.answer(&five, 3, 4, 70);
        assert_eq!(scene.read(70 + LENGTH - 1), Some(7));
        assert_eq!(scene.read(70 + LENGTH), None);
        // A late answer does not shorten the lease.
        scene.answer(&five, 3, 2, 60);
        assert_eq!(scene.read(70 + LENGTH - 1), Some(7));
    }

    #[test]
    fn both_sets_of_voters_must_answer_while_they_change() {
        let scene = Scene::new();
        let change = [voters(&[1, 2, 3]), voters(&[3, 4, 5])];
        scene.answer(&change, 3, 2, 100);
        scene.answer(&change, 3, 4, 90);
        assert_eq!(scene.read(100), None);
        scene.answer(&change, 3, 5, 80);
        assert_eq!(scene.read(80 + LENGTH - 1), Some(7));
        assert_eq!(scene.read(80 + LENGTH), None);
    }

    #[test]
    fn the_only_voter_needs_no_answers_until_there_are_others() {
        let scene = Scene::new();
        scene.lease.extend(3, &[voters(&[1])], None);
        assert_eq!(scene.read(FOREVER - 1), Some(7));
        scene
            .lease
            .extend(3, &[voters(&[1]), voters(&[1, 2])], None);
        assert_eq!(scene.read(0), None);
        // Another node that is the only voter may stand for election at any time.
        scene.answer(&[voters(&[1, 2]), voters(&[2])], 3, 2, 100);
        assert_eq!(scene.read(100), None);
        scene.lease.extend(3, &[], None);
        assert_eq!(scene.read(0), None);
    }

    #[test]
    fn a_new_leader_first_applies_an_entry_of_its_term() {
        let scene = Scene::new();
        let three = [voters(&[1, 2, 3])];
        scene.answer(&three, 4, 2, 100);
        assert_eq!(scene.read(100), None, "applied in term 3");
        scene.answer(&three, 3, 2, 100);
        assert_eq!(scene.read(100), None, "an answer to an earlier leader");
    }

    #[test]
    fn an_ended_lease_is_not_renewed_in_its_term() {
        let scene = Scene::new();
        let three = [voters(&[1, 2, 3])];
        scene.answer(&three, 3, 2, 100);
        scene.lease.end_before(3);
        assert_eq!(scene.read(100), Some(7));
        scene.lease.end_before(4);
        assert_eq!(scene.read(100), None);
        scene.answer(&three, 3, 3, 100);
        assert_eq!(scene.read(100), None);
    }

    #[test]
    fn a_leader_that_leaves_one_other_voter_behind_has_no_lease_any_more() {
        let scene = Scene::new();
        let two = [voters(&[1, 2])];
        let request = |term| {
            let leaves = Membership::new(vec![voters(&[2])], Nodes::new());
            AppendEntriesRequest {
                vote: Vote::new_committed(3, OWN),
                prev_log_id: None,
                entries: vec![LogEntry {
                    log_id: log_id(term, 8),
                    payload: EntryPayload::Membership(leaves),
                }],
                leader_commit: None,
            }
        };
        scene.answer(&two, 3, 2, 100);
        scene.lease.sends(&request(2));
        assert_eq!(scene.read(100), Some(7), "it was so once");
        scene.lease.sends(&request(3));
        scene.answer(&two, 3, 2, 100);
        assert_eq!(scene.read(100), None);
    }

    #[test]
    fn a_read_sees_what_followers_may_have_applied() {
        let scene = Scene::new();
        scene.answer(&[voters(&[1, 2, 3])], 3, 2, 100);
        scene.lease.announce_commit(Some(&log_id(3, 9)));
        scene.lease.announce_commit(Some(&log_id(3, 8)));
        assert_eq!(scene.read(100), Some(9));
    }
}
