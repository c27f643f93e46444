//! Confirms the leadership for a read without a lease (`ReadIndex`; Ongaro's dissertation, section 6.4): a majority must
//! answer messages that were sent after the read began.
//!
//! openraft's own confirmation is not enough. It can take the answer to an older message for that to a newer one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
};

use hostd_protocol::NodeId;
use tokio::sync::watch;

/// The leader's messages in the order in which they were sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Message {
    pub(crate) term: u64,
    pub(crate) number: u64,
}

/// The newest message that each node has accepted.
#[derive(Default)]
pub(crate) struct Acknowledged(BTreeMap<NodeId, Message>);

impl Acknowledged {
    /// Whether a majority of each of these sets of voters has accepted `first` or a later message of its term. `own` is
    /// the leader, which needs no messages.
    pub(crate) fn confirms(
        &self,
        first: Message,
        voters: &[BTreeSet<NodeId>],
        own: NodeId,
    ) -> bool {
        let is_new = |newest: &Message| newest.term == first.term && newest.number >= first.number;
        let follows = |voter: &&NodeId| **voter == own || self.0.get(voter).is_some_and(is_new);
        let has_majority =
            |voters: &BTreeSet<NodeId>| voters.iter().filter(follows).count() > voters.len() / 2;
        !voters.is_empty() && voters.iter().all(has_majority)
    }
}

/// Numbers the leader's messages, and records their answers.
#[derive(Default)]
pub(crate) struct Acknowledgements {
    next: AtomicU64,
    newest: watch::Sender<Acknowledged>,
}

impl Acknowledgements {
    /// A number above those of all messages that were sent, and below those of all later ones.
    pub(crate) fn next_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::SeqCst)
    }

    /// Called when a node has accepted a message.
    pub(crate) fn record(&self, by: NodeId, message: Message) {
        self.newest.send_modify(|acknowledged| {
            let newest = acknowledged.0.entry(by).or_default();
            *newest = message.max(*newest);
        });
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Acknowledged> {
        self.newest.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_answers_to_later_messages_of_the_same_term_confirm() {
        let answers = Acknowledgements::default();
        let message = |term| Message {
            term,
            number: answers.next_number(),
        };
        let (earlier, read) = (message(3), message(3));
        let change = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 4, 5])];
        let confirms = |voters| answers.subscribe().borrow().confirms(read, voters, 1);
        answers.record(2, earlier);
        answers.record(3, message(4));
        assert!(!confirms(&change[..1]));
        answers.record(2, message(3));
        answers.record(2, earlier);
        assert!(confirms(&change[..1]));
        assert!(!confirms(&change[..]), "both sets must answer");
        answers.record(5, message(3));
        assert!(confirms(&change[..]));
    }
}
