//! Decides whether a directory may serve, from what it knows of itself and what other nodes have answered.
//!
//! It does no I/O, and must not know how the answers were got or what is done then.

use hostd_machine::Position;
use hostd_protocol::NodeId;

use crate::{
    peers::Answer,
    term_history::TermHistory,
    types::{Membership, Node, Standing, is_clone},
};

/// Rounds of probes in which no member has answered, before all are taken to have moved. One round can be lost.
pub(super) const SILENT_ROUNDS_MIN: u32 = 3;

/// A directory, as its node has found it.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    pub(super) id: NodeId,
    /// Random number of this process.
    pub(super) boot: u64,
    /// `None` if the files cannot be read.
    pub(super) cluster: Option<String>,
    pub(super) generation: u32,
    /// The address that the node has now.
    pub(super) address: String,
    /// The address and the incarnation with which it has last served.
    pub(super) was: Node,
    /// It has asked to take its own place, with this incarnation.
    pub(super) moving: Option<u64>,
    /// The newest members in its log, and the index of their entry.
    pub(super) members: Membership,
    pub(super) membership: Option<u64>,
    pub(super) last_log: u64,
    /// Index of its newest committed entry.
    pub(super) committed: u64,
    pub(super) history: TermHistory,
    pub(super) defect: Option<Defect>,
    /// An earlier start has found it to be a copy.
    pub(super) was_copy: bool,
    /// The archive has entries that neither it nor any moved node has.
    pub(super) is_behind_archive: bool,
    /// The rounds of probes so far.
    pub(super) rounds: u32,
    pub(super) operator: Operator,
}

/// What an operator has said, by flags and commands.
#[derive(Clone, Debug, Default)]
pub(super) struct Operator {
    /// The addresses of `--peers` or `--join`, without this node's.
    pub(super) named: Vec<String>,
    /// The node replaces a directory that it cannot use.
    pub(super) heals: bool,
    /// `--recover` is given.
    pub(super) recovers: bool,
    /// It was added since the node has last served or waited, so it answers a dispute.
    pub(super) discards: bool,
    /// `hostd confirm-move` was run.
    pub(super) confirms_move: bool,
}

/// Why a directory cannot go on as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defect {
    /// It is damaged, quarantined or removed, or has lost entries.
    Unusable,
    /// A leader had other entries than its committed ones. Either may be right.
    Contradicted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It serves with its incarnation, in this generation.
    Serve { generation: u32 },
    /// It asks the node at this address for its own place, with a new incarnation. That fences the old disk.
    Move { through: String, generation: u32 },
    /// It is set aside, and the node copies the data of the others.
    Replace,
    /// A cluster that was restored or recovered runs at these addresses, and its own has no leader. It must not help to elect one.
    Superseded(Vec<String>),
    /// It stops.
    Copy(Evidence),
    /// It is unusable, and stops because its member is at another address.
    Elsewhere,
    /// It has moved or is a copy, and no majority without it can decide that.
    AwaitConfirmation,
    /// It needs a majority that serves without it.
    AwaitMajority,
    /// It may have acknowledged writes that the others lack.
    Disputed,
}

/// What shows that a directory is a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Another process runs as its member.
    Twin,
    /// An earlier start has found evidence.
    Earlier,
    /// Its cluster lives, and its flags name none of the members.
    OtherPeers,
    /// Its member has had entries that it lacks.
    Behind,
    /// Its member was removed, or has got another directory or address.
    Superseded,
    /// See [`Directory::is_behind_archive`].
    Archive,
}

/// May this directory serve?
#[hostd_planted::site("copy-serves", "discard-disputed")]
pub(super) fn decide(own: &Directory, answers: &[Answer]) -> Verdict {
    if own.defect == Some(Defect::Contradicted) && own.operator.discards {
        return Verdict::Replace;
    }
    if own.defect == Some(Defect::Unusable) && own.operator.recovers {
        let is_disputed = answers.iter().any(|it| own.contradiction(it).is_some());
        return if is_disputed {
            Verdict::Disputed
        } else {
            Verdict::Replace
        };
    }
    let related = answers.iter().filter(|it| own.is_related(it));
    let (twins, others): (Vec<_>, Vec<_>) = related.partition(|it| it.id == own.id);
    let leader = serving_leader(&others);
    let has_twin = !twins.is_empty() || others.iter().any(|it| it.testimony.knows_twin);
    if has_twin && own.cluster.is_some() {
        return Verdict::Copy(Evidence::Twin);
    }
    if own.was_copy && !own.operator.confirms_move {
        return Verdict::Copy(Evidence::Earlier);
    }
    // A cluster that serves stays, because the restore may be the mistake. A node that is alone elects nobody.
    if own.defect.is_none() && !others.is_empty() && others.iter().all(|it| !it.leads) {
        let successors = answers.iter().filter(|it| own.is_replaced_by(it));
        let addresses: Vec<_> = successors.map(|it| it.node.address.clone()).collect();
        if !addresses.is_empty() {
            return Verdict::Superseded(addresses);
        }
    }
    let has_moved = own.address != own.was.address;
    let (movers, living): (Vec<&Answer>, Vec<_>) =
        others.iter().partition(|it| it.testimony.has_moved);
    if has_moved && let Some(evidence) = own.evidence(&living) {
        return Verdict::Copy(evidence);
    }
    if let Some(verdict) = own
        .defect
        .and_then(|defect| own.with_defect(defect, &others, leader))
    {
        return verdict;
    }
    if leader.is_some_and(|it| own.contradiction(it).is_some()) {
        return Verdict::Disputed;
    }
    let move_to = |it: &Answer| Verdict::Move {
        through: it.node.address.clone(),
        generation: it.generation,
    };
    if has_moved {
        let knows_move = |it: &&&Answer| {
            own.moving.is_some() && it.members.get(&own.id).map(|it| it.incarnation) == own.moving
        };
        let through = leader.or(living.iter().find(knows_move).copied());
        return through.map_or_else(|| own.without_majority(&living, &movers), move_to);
    }
    // All others have moved while this node was down.
    let later = leader.filter(|it| own.operator.confirms_move && it.generation > own.generation);
    let generation = own.generation;
    later.map_or(Verdict::Serve { generation }, move_to)
}

/// The leader, if a majority of its voters is among these nodes and follows it.
fn serving_leader<'a>(nodes: &[&'a Answer]) -> Option<&'a Answer> {
    let serves = |leader: &&Answer| {
        let intended = leader
            .members
            .values()
            .filter(|it| it.standing == Standing::Voter);
        let voters = match leader.testimony.voters {
            0 => intended.count(),
            voters => voters,
        };
        let follows = |it: &&&Answer| {
            (&it.cluster, it.generation, it.serves_in)
                == (&leader.cluster, leader.generation, leader.serves_in)
        };
        nodes.iter().filter(follows).count() > voters / 2
    };
    let leaders = nodes.iter().copied().filter(|it| it.leads).filter(serves);
    leaders.max_by_key(|it| it.is_named)
}

impl Directory {
    /// Whether an answer is from another process with data of this cluster. An old release tells its twin nothing but its number.
    fn is_related(&self, answer: &Answer) -> bool {
        let is_old_twin = answer.id == self.id && answer.boot == 0;
        answer.boot != self.boot
            && (is_old_twin || self.cluster.is_none() || answer.cluster == self.cluster)
    }

    /// Whether an answer is from a cluster that can be restored from this one, and is no clone. Its indexes are far higher.
    fn is_replaced_by(&self, answer: &Answer) -> bool {
        let clusters = self.cluster.as_ref().zip(answer.cluster.as_ref());
        clusters.is_some_and(|(own, other)| own != other && !is_clone(other))
            && answer.membership > Some(self.last_log + Position::SKIPPED_BY_RESTORE / 2)
    }

    /// The index of the first entry that a node of this cluster contradicts, or leads without.
    pub(super) fn contradiction(&self, other: &Answer) -> Option<u64> {
        let found = self
            .history
            .contradiction(&other.testimony.history, other.leads);
        let lacks = other.leads && other.last_log < self.committed;
        let first = found.or(lacks.then_some(other.last_log + 1));
        // Unreadable files do not say of which cluster they are. One that was restored from them has far higher indexes.
        let is_restored = other.last_log > self.last_log + Position::SKIPPED_BY_RESTORE / 2;
        first.filter(|_| self.is_related(other) && !is_restored)
    }

    /// `None` if the defect has gone: the other nodes were wrong, and have been corrected.
    fn with_defect(
        &self,
        defect: Defect,
        others: &[&Answer],
        leader: Option<&Answer>,
    ) -> Option<Verdict> {
        let agrees = |it: &Answer| self.history.is_included_in(&it.testimony.history);
        Some(match (defect, leader) {
            _ if others.iter().any(|it| self.contradiction(it).is_some()) => Verdict::Disputed,
            (Defect::Unusable, Some(leader)) if self.is_elsewhere(leader) => Verdict::Elsewhere,
            (Defect::Unusable, Some(_)) => Verdict::Replace,
            (Defect::Unusable, None) => Verdict::AwaitMajority,
            (Defect::Contradicted, Some(leader)) if self.operator.heals && agrees(leader) => {
                Verdict::Replace
            }
            (Defect::Contradicted, _) if others.iter().any(|it| agrees(it)) => return None,
            (Defect::Contradicted, _) => Verdict::Disputed,
        })
    }

    /// Whether the leader has this member at another address, and not with this directory. An empty directory would take its place
    /// as soon as it is down.
    fn is_elsewhere(&self, leader: &Answer) -> bool {
        let is_other =
            |node: &Node| node.address != self.address && node.incarnation != self.was.incarnation;
        leader.members.get(&self.id).is_some_and(is_other)
    }

    /// What shows that a directory at a new address has not simply moved.
    fn evidence(&self, living: &[&Answer]) -> Option<Evidence> {
        if self.operator.confirms_move {
            return None;
        }
        if living.is_empty() {
            return self.is_behind_archive.then_some(Evidence::Archive);
        }
        let is_member = |address: &String| {
            let known = living
                .iter()
                .flat_map(|it| &it.members)
                .chain(self.members.nodes());
            known.into_iter().any(|(_, node)| node.address == *address)
        };
        let named = &self.operator.named;
        let leads_to_cluster = living.iter().any(|it| it.is_named && !it.is_partial);
        if !named.is_empty() && !named.iter().any(is_member) && !leads_to_cluster {
            return Some(Evidence::OtherPeers);
        }
        if self.is_behind(living) {
            return Some(Evidence::Behind);
        }
        let is_own = |node: &Node| {
            (&node.address, node.incarnation) == (&self.was.address, self.was.incarnation)
                || node.address == self.address
        };
        let newest = living.iter().max_by_key(|it| it.membership);
        let newest = newest.filter(|it| it.membership > self.membership)?;
        // Between the steps of its own move, the number has no member.
        let is_kept = newest
            .members
            .get(&self.id)
            .map_or(self.moving.is_some(), is_own);
        (!is_kept).then_some(Evidence::Superseded)
    }

    fn is_behind(&self, living: &[&Answer]) -> bool {
        let mut known = living.iter().filter_map(|it| it.testimony.acknowledged);
        known.any(|(incarnation, index)| {
            incarnation == self.was.incarnation && index > self.last_log
        })
    }

    /// The verdict on a directory at a new address, if no majority serves without it. Then nothing can fence the old disk.
    fn without_majority(&self, living: &[&Answer], movers: &[&Answer]) -> Verdict {
        let serve = |generation| Verdict::Serve { generation };
        if self.is_behind(living) {
            return Verdict::AwaitMajority;
        }
        if !living.is_empty() && living.iter().all(|it| it.generation == self.generation + 1) {
            return serve(self.generation + 1);
        }
        if living.is_empty() && self.members.nodes().all(|(id, _)| *id == self.id) {
            return serve(self.generation);
        }
        let has_moved = |id: &NodeId| {
            *id == self.id
                || movers
                    .iter()
                    .any(|it| it.id == *id && it.generation == self.generation)
        };
        let sets = self.members.get_joint_config();
        let is_majority = sets
            .iter()
            .all(|set| set.iter().filter(|id| has_moved(id)).count() > set.len() / 2);
        if living.is_empty() && is_majority && self.rounds >= SILENT_ROUNDS_MIN {
            return serve(self.generation + 1);
        }
        if self.operator.confirms_move {
            return serve(
                living
                    .iter()
                    .map(|it| it.generation)
                    .max()
                    .unwrap_or(self.generation),
            );
        }
        Verdict::AwaitConfirmation
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{messages::Testimony, types::Nodes};

    const OWN_LOG: &str = "1- 1a 2- 2b |";
    const LONGER_LOG: &str = "1- 1a 2- 2b 3- 3c |";

    fn node(id: NodeId) -> Node {
        Node {
            address: format!("old-{id}"),
            incarnation: 100 + id,
            standing: Standing::Voter,
        }
    }

    fn members() -> Nodes {
        (1..=3).map(|id| (id, node(id))).collect()
    }

    /// Node 3 of three, at an address.
    fn own(address: &str) -> Directory {
        Directory {
            id: 3,
            boot: 9,
            cluster: Some("shop".into()),
            address: address.into(),
            was: node(3),
            members: members().into(),
            membership: Some(5),
            last_log: 50,
            committed: 4,
            history: TermHistory::of(OWN_LOG),
            rounds: SILENT_ROUNDS_MIN,
            ..Directory::default()
        }
    }

    /// Node 1 leads.
    fn member(id: NodeId) -> Answer {
        Answer {
            id,
            node: node(id),
            boot: id,
            cluster: Some("shop".into()),
            members: members(),
            membership: Some(5),
            serves_in: Some(2),
            leads: id == 1,
            last_log: 60,
            testimony: Testimony {
                voters: 3,
                history: TermHistory::of(LONGER_LOG),
                ..Testimony::default()
            },
            ..Answer::default()
        }
    }

    fn idle(id: NodeId) -> Answer {
        Answer {
            serves_in: None,
            leads: false,
            ..member(id)
        }
    }

    fn mover(id: NodeId) -> Answer {
        with(idle(id), |it| it.testimony.has_moved = true)
    }

    fn with<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
        change(&mut value);
        value
    }

    fn confirmed(own: Directory) -> Directory {
        with(own, |it| it.operator.confirms_move = true)
    }

    const SERVE: Verdict = Verdict::Serve { generation: 0 };

    #[test]
    fn a_move_is_fenced_by_a_majority_or_confirmed() {
        let moved = own("new");
        let fenced = Verdict::Move {
            through: "old-1".into(),
            generation: 0,
        };
        assert_eq!(decide(&own("old-3"), &[]), SERVE);
        assert_eq!(decide(&moved, &[member(1), member(2)]), fenced);
        for answers in [
            &[][..],
            &[member(1)],
            &[idle(1), idle(2)],
            &[idle(1), mover(2)],
        ] {
            assert_eq!(decide(&moved, answers), Verdict::AwaitConfirmation);
            assert_eq!(decide(&confirmed(moved.clone()), answers), SERVE);
        }
        let foreign = with(member(3), |it| it.cluster = Some("other".into()));
        assert_eq!(decide(&moved, &[member(1), member(2), foreign]), fenced);
    }

    #[test]
    fn old_nodes_elect_no_leader_beside_the_cluster_that_replaces_them() {
        let foreign = |cluster: &str, membership| {
            with(member(1), |it| {
                (it.cluster, it.membership) = (Some(cluster.into()), Some(membership));
            })
        };
        let (own, far) = (own("old-3"), Position::SKIPPED_BY_RESTORE + 50);
        assert_eq!(
            decide(&own, &[foreign("new", far), idle(2)]),
            Verdict::Superseded(vec!["old-1".into()])
        );
        for answers in [
            [foreign("new", far), with(member(2), |it| it.leads = true)],
            [foreign("c10e0123456789abcdef", far), idle(2)],
            [foreign("empty", 0), idle(2)],
        ] {
            assert_eq!(decide(&own, &answers), SERVE);
        }
    }

    #[test]
    fn nodes_that_have_all_moved_begin_a_generation() {
        let next = Verdict::Serve { generation: 1 };
        assert_eq!(decide(&own("new"), &[mover(1)]), next);
        assert_eq!(
            decide(&own("new"), &[with(idle(1), |it| it.generation = 1)]),
            next
        );
        let hasty = with(own("new"), |it| it.rounds = 1);
        assert_eq!(decide(&hasty, &[mover(1)]), Verdict::AwaitConfirmation);
        let stale = with(own("new"), |it| it.is_behind_archive = true);
        assert_eq!(
            decide(&stale, &[mover(1)]),
            Verdict::Copy(Evidence::Archive)
        );
    }

    #[test]
    fn another_copy_that_stops_while_it_is_asked_is_no_way_into_the_cluster() {
        let copy = with(own("new"), |it| it.operator.named = vec!["new-1".into()]);
        let stopping = Answer {
            id: 1,
            boot: 7,
            cluster: Some("shop".into()),
            is_named: true,
            is_partial: true,
            ..Answer::default()
        };
        assert_eq!(
            decide(&copy, &[stopping, member(1), member(2)]),
            Verdict::Copy(Evidence::OtherPeers)
        );
    }

    #[test]
    fn a_copy_stops_also_while_its_original_is_down() {
        let copy = |own: &Directory, first: Answer| match decide(own, &[first, member(2)]) {
            Verdict::Copy(evidence) => Some(evidence),
            _ => None,
        };
        let seen = with(member(1), |it| it.testimony.knows_twin = true);
        for own in [own("new"), own("old-3"), confirmed(own("new"))] {
            assert_eq!(copy(&own, member(3)), Some(Evidence::Twin));
            assert_eq!(copy(&own, seen.clone()), Some(Evidence::Twin));
        }
        let ahead = with(member(1), |it| it.testimony.acknowledged = Some((103, 51)));
        let replaced = with(member(1), |it| {
            it.membership = Some(55);
            it.members.insert(3, node(4));
        });
        for (own, first, evidence) in [
            (
                with(own("new"), |it| it.operator.named = vec!["staging".into()]),
                member(1),
                Evidence::OtherPeers,
            ),
            (
                with(own("new"), |it| it.was_copy = true),
                member(1),
                Evidence::Earlier,
            ),
            (own("new"), ahead.clone(), Evidence::Behind),
            (own("new"), replaced, Evidence::Superseded),
        ] {
            assert_eq!(copy(&own, first.clone()), Some(evidence));
            assert_eq!(copy(&confirmed(own), first), None);
        }
        // It has forgotten promises, so it must not vote before it has caught up.
        assert_eq!(
            decide(&confirmed(own("new")), &[ahead]),
            Verdict::AwaitMajority
        );
    }

    #[test]
    fn an_unusable_directory_does_not_replace_its_member_at_another_address() {
        let answers = [member(1), member(2)];
        let unreadable = |address: &str| Directory {
            id: 3,
            address: address.into(),
            was: Node {
                address: address.into(),
                ..Node::default()
            },
            defect: Some(Defect::Unusable),
            ..Directory::default()
        };
        assert_eq!(decide(&unreadable("old-3"), &answers), Verdict::Replace);
        assert_eq!(decide(&unreadable("new"), &answers), Verdict::Elsewhere);
        let left_behind = with(own("old-3"), |it| it.defect = Some(Defect::Unusable));
        let after_move =
            answers.map(|answer| with(answer, |it| drop(it.members.insert(3, node(4)))));
        assert_eq!(decide(&left_behind, &after_move), Verdict::Elsewhere);
    }

    #[test]
    fn data_are_given_up_only_for_a_majority_that_has_their_writes() {
        let with_defect = |defect| {
            with(own("old-3"), |it| {
                (it.defect, it.operator.heals) = (Some(defect), true);
            })
        };
        let (unusable, contradicted) = (
            with_defect(Defect::Unusable),
            with_defect(Defect::Contradicted),
        );
        let having = |log: &TermHistory| {
            [1, 2].map(|id| with(member(id), |it| it.testimony.history = log.clone()))
        };
        let (same, unknown) = (TermHistory::of(LONGER_LOG), TermHistory::default());
        // The two logs end alike, since Raft has taken the entries of a term's two leaders for the same.
        let other = TermHistory::of("1- 1x 2- 2b 3- 3c |");
        for own in [&unusable, &contradicted] {
            assert_eq!(decide(own, &having(&same)), Verdict::Replace);
            assert_eq!(decide(own, &having(&other)), Verdict::Disputed);
        }
        assert_eq!(decide(&own("new"), &having(&other)), Verdict::Disputed);
        // --recover gives writes up only if the node has said before that they are disputed.
        let recovering = |own: &Directory| {
            with(own.clone(), |it| {
                (it.operator.recovers, it.operator.discards) = (true, true);
            })
        };
        assert_eq!(decide(&recovering(&unusable), &[]), Verdict::Replace);
        assert_eq!(
            decide(&recovering(&unusable), &having(&other)),
            Verdict::Disputed
        );
        assert_eq!(
            decide(&recovering(&contradicted), &having(&other)),
            Verdict::Replace
        );
        assert_eq!(decide(&unusable, &[member(1)]), Verdict::AwaitMajority);
        // The others run a release that keeps no history.
        assert_eq!(decide(&unusable, &having(&unknown)), Verdict::Replace);
        assert_eq!(decide(&contradicted, &having(&unknown)), Verdict::Disputed);
        assert_eq!(decide(&contradicted, &[]), Verdict::Disputed);
        assert_eq!(decide(&contradicted, &[idle(1)]), SERVE);
    }
}
