//! Both sides of a probe: asking other nodes about this directory, and answering them. It must not know what follows.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;

use crate::{
    cluster::Cluster,
    hold::Doubt,
    messages::{Hello, Inquiry, Testimony},
    peers::{Answer, Peers},
    raft::log_store::LogStore,
    witness::Dispute,
};

/// Asks the nodes at some addresses, round after round.
pub(super) struct Prober<'a> {
    pub(super) peers: &'a dyn Peers,
    pub(super) own: Hello,
    /// How long a node may take to connect, and then to answer.
    pub(super) within: Duration,
    /// The addresses of the node's flags.
    pub(super) named: &'a [String],
    /// Further ones. A round adds those of the members that it hears of.
    pub(super) known: BTreeSet<String>,
}

impl<'a> Prober<'a> {
    /// For the members in a node's log.
    pub(super) fn of(cluster: &'a Cluster, named: &'a [String]) -> Self {
        let config = cluster.config();
        Self {
            peers: cluster.peers(),
            own: Hello::of_probe(config.id, &config.address, cluster.boot()),
            within: 2 * config.timing.election_timeout(),
            named,
            known: cluster.nodes().into_values().map(|it| it.address).collect(),
        }
    }

    /// One answer of each process, and whether all names of the flags were resolved, with no partial answer from them.
    pub(super) async fn round(&mut self, inquiry: Inquiry) -> (Vec<Answer>, bool) {
        let others = self.known.iter().filter(|it| !self.named.contains(it));
        let asked = self
            .named
            .iter()
            .chain(others)
            .map(|it| self.ask(it, inquiry));
        let (mut answers, mut is_resolved) = (Vec::<Answer>::new(), true);
        for (place, found) in join_all(asked).await.into_iter().enumerate() {
            let is_named = place < self.named.len();
            is_resolved &= found.is_some() || !is_named;
            for answer in found.into_iter().flatten() {
                is_resolved &= !(is_named && answer.is_partial);
                if answers.iter().all(|it| it.boot != answer.boot) {
                    answers.push(Answer { is_named, ..answer });
                }
            }
        }
        let members = answers
            .iter()
            .filter(|it| it.leads)
            .flat_map(|it| it.members.values());
        self.known.extend(members.map(|it| it.address.clone()));
        (answers, is_resolved)
    }

    async fn ask(&self, address: &str, inquiry: Inquiry) -> Option<Vec<Answer>> {
        self.peers
            .probe(address, &self.own, inquiry, self.within)
            .await
    }
}

/// Tells the members that this node stops with writes which they may lack.
pub(crate) async fn report_dispute(cluster: &Cluster) {
    Prober::of(cluster, &[]).round(Inquiry::of_dispute()).await;
}

/// Tells one process that this node has writes which it may lack.
pub(crate) async fn report_dispute_to(cluster: &Cluster, whom: &Hello) {
    const ATTEMPTS_MAX: u32 = 10;
    let prober = Prober::of(cluster, &[]);
    let inquiry = Inquiry {
        goes_on: true,
        ..Inquiry::of_dispute()
    };
    for _ in 0..ATTEMPTS_MAX {
        let found = prober.ask(&whom.identity.address, inquiry).await;
        if found.iter().flatten().any(|it| it.membership.is_some()) {
            return;
        }
    }
}

/// Answers the inquiry of the node `from`.
pub(crate) async fn testify(
    cluster: &Cluster,
    log: &LogStore,
    from: &Hello,
    inquiry: Inquiry,
) -> Testimony {
    let (witness, member) = (cluster.witness(), cluster.member(from.node));
    let has_moved = cluster.hold().doubt() == Some(Doubt::Moved);
    if has_moved && inquiry.has_moved {
        witness.note_mover(&from.identity.address);
    }
    if let Some(member) = member.as_ref().filter(|_| inquiry.is_disputed) {
        let why = if inquiry.goes_on {
            Dispute::OtherLog(from.boot)
        } else {
            Dispute::Held
        };
        witness.note_dispute(from.node, member, why);
    }
    let mut knows_twin = false;
    // The member's name may lead to another machine here than it does there.
    if let Some(member) =
        member.filter(|_| inquiry.for_twin && !has_moved && from.node != cluster.id())
    {
        let mut prober = Prober::of(cluster, &[]);
        prober.within /= 3;
        let found = prober.ask(&member.address, Inquiry::default()).await;
        let own = cluster.state().cluster_id();
        knows_twin = (found.iter().flatten())
            .any(|it| it.id == from.node && it.boot != from.boot && it.cluster == own);
    }
    Testimony {
        has_moved,
        voters: cluster.members_known(|members| members.voter_ids().count()),
        history: log.history(),
        acknowledged: witness.acknowledged(from.node),
        knows_twin,
    }
}
