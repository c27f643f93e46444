//! Keeps a directory from serving that is a copy, and from being replaced while it may have the only copy of a write.
//!
//! A node is held ([`crate::hold`]) if it starts at another address than before, beside another cluster, or after its log has
//! contradicted the leader's. It then asks the other nodes (`probes`), until `verdict` says what becomes of it. A cluster's only
//! voter asks its archive. This module does that. It must not know how a directory is replaced.

mod damaged;
mod probes;
mod verdict;

use std::{io, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hostd_protocol::text::check_address;
use tokio::time::{sleep, timeout};

pub use self::damaged::until_replaceable;
pub(crate) use self::probes::{report_dispute, report_dispute_to, testify};
use self::{
    probes::Prober,
    verdict::{Defect, Directory, Evidence, Operator, SILENT_ROUNDS_MIN, Verdict, decide},
};
use crate::{
    advice,
    archiver::Archiver,
    cluster::Cluster,
    hold::Doubt,
    membership::{Complaints, FormError, try_join},
    messages::{HelloRejection, Inquiry},
    peers::Answer,
    raft::log_store::{Fact, LogStore},
    types::{Membership, Node},
};

/// Pause between two rounds of probes.
const PAUSE: Duration = Duration::from_millis(500);

/// Pause between two rounds of probes while a disputed node waits for an operator.
const LONG_PAUSE: Duration = Duration::from_secs(2);

/// Pause between two looks for a leader, while a member does not answer.
const LEADER_CHECK: Duration = Duration::from_millis(50);

const AWAITS_MAJORITY: &str = "this node cannot go on with its data, and keeps them until a majority of the voters serves without it. \
    Start the other members; if they are lost permanently, see `hostd recover-cluster --help`";

/// The flags that matter for a directory.
#[derive(Clone, Copy, Debug, Default)]
pub struct Flags<'a> {
    /// The addresses of `--peers` or `--join`.
    pub named: &'a [String],
    /// `--recover`.
    pub recover: bool,
    /// The node listens on port 0, so a new address says nothing.
    pub has_any_port: bool,
}

/// Why a directory does not serve.
#[derive(Debug, thiserror::Error)]
pub enum Unfit {
    /// It may be set aside.
    #[error("this node's data are outdated")]
    Replaceable,
    /// It may be set aside, for the restored or recovered cluster at these addresses.
    #[error("another cluster has replaced this node's")]
    Superseded(Vec<String>),
    /// It is a copy, or the cluster refuses its move.
    #[error("{0}")]
    Refused(String),
    /// What was found cannot be saved.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Why a node that has just opened its files must be held.
pub(crate) fn doubt(cluster: &Cluster, log: &LogStore, has_archive: bool) -> Option<Doubt> {
    let hold = cluster.hold();
    if log.knows(Fact::Contradicted) {
        return Some(Doubt::Contradicted);
    }
    // A new or restored directory has served nowhere.
    let has_entries = log
        .reader()
        .first()
        .is_some_and(|first| first <= log.reader().last_index());
    let has_served =
        cluster.has_joined() && (has_entries || cluster.known(|it| it.vote.is_committed()));
    let record = hold.record();
    if !has_served {
        None
    } else if last_address(cluster) != cluster.config().address
        || record.moving.is_some()
        || was_copy(cluster)
        || hold.is_confirmed()
    {
        Some(Doubt::Moved)
    } else {
        let may_be_reverted = has_archive && is_only_voter(cluster);
        (cluster.config().is_advertised || may_be_reverted).then_some(Doubt::Twin)
    }
}

fn is_only_voter(cluster: &Cluster) -> bool {
    cluster.members_known(|members| members.voter_ids().eq([cluster.id()]))
}

/// Whether an earlier start has found a copy. That does not count if the operator has gone back to the old address.
fn was_copy(cluster: &Cluster) -> bool {
    let now = &cluster.config().address;
    let found_at = cluster.hold().record().copy_at;
    found_at.is_some_and(|it| it == *now || last_address(cluster) != *now)
}

/// The address at which a directory has last served.
fn last_address(cluster: &Cluster) -> String {
    let (record, now) = (cluster.hold().record(), &cluster.config().address);
    let member = cluster.member(cluster.id());
    let stored = member
        .filter(|it| it.incarnation == record.incarnation)
        .map(|it| it.address);
    // An address that nobody can dial never gets into the membership.
    if stored.as_ref() == Some(now) || check_address(now).is_err() {
        return now.clone();
    }
    record.address.or(stored).unwrap_or_else(|| now.clone())
}

/// See [`crate::Replica::examine`].
pub(crate) struct Examination<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) log: &'a LogStore,
    pub(crate) archiver: &'a Archiver,
    pub(crate) flags: Flags<'a>,
}

impl Examination<'_> {
    pub(crate) async fn run(self, is_outdated: bool) -> Result<(), Unfit> {
        let (cluster, hold) = (self.cluster, self.cluster.hold());
        hold.set_named(self.flags.named);
        if hold.doubt().is_none() && !is_outdated {
            if !self.meets_other_cluster().await {
                return Ok(hold.save(|it| it.had_recover = self.flags.recover)?);
            }
            hold.set(Some(Doubt::Twin));
        }
        if hold.doubt().is_some() && is_only_voter(cluster) {
            self.compare_with_archive().await?;
        }
        self.note_arrival()?;
        let mut prober = Prober::of(cluster, self.flags.named);
        prober.known.insert(last_address(cluster));
        let (mut complaints, mut disputed_from) = (Complaints::new(), None);
        let mut warned = String::new();
        for rounds in 1.. {
            if self.finish_move().await? && hold.doubt().is_none() {
                break;
            }
            let mut own = Directory {
                rounds,
                ..self.directory(is_outdated)
            };
            let answers = self
                .survey(&mut prober, &mut own, disputed_from.is_some())
                .await;
            let (file, id) = (&cluster.config().state_file, own.id);
            let verdict = decide(&own, &answers);
            // Nodes that have all moved go on after some rounds.
            let needs_operator = matches!(verdict, Verdict::Disputed | Verdict::Superseded(_))
                || (verdict == Verdict::AwaitConfirmation && rounds > SILENT_ROUNDS_MIN);
            let reason = match verdict {
                Verdict::Serve { generation } => return self.serve(&own, generation).await,
                Verdict::Replace => return Err(Unfit::Replaceable),
                Verdict::Superseded(others) if own.operator.discards => {
                    return Err(Unfit::Superseded(others));
                }
                Verdict::Superseded(others) => Some(advice::superseded(&others[0])),
                Verdict::Elsewhere => return Err(Unfit::Refused(advice::elsewhere(id))),
                Verdict::Copy(evidence) => {
                    hold.save(|it| it.copy_at = Some(own.address.clone()))?;
                    hold.use_confirmation()?;
                    let (evidence, ways) =
                        (describe(evidence, &own), advice::moved_or_copied(file, id));
                    return Err(Unfit::Refused(format!(
                        "this directory seems to be a copy: {evidence}. So this node stops, and has changed nothing. {ways}"
                    )));
                }
                Verdict::Move {
                    through,
                    generation,
                } => self.ask_for_place(&own, through, generation).await?,
                Verdict::AwaitMajority => Some(AWAITS_MAJORITY.to_owned()),
                Verdict::AwaitConfirmation => Some(format!(
                    "this directory was last used at {}, and no majority without it can tell whether it has moved. Start the other members. {}",
                    own.was.address,
                    advice::moved_or_copied(file, id)
                )),
                Verdict::Disputed => {
                    self.note_dispute().await?;
                    let found = answers.iter().filter_map(|it| own.contradiction(it)).min();
                    let from = found.or(disputed_from).unwrap_or(0);
                    disputed_from = Some(from);
                    Some(advice::disputed(&own.address, from))
                }
            };
            if let Some(reason) = reason {
                if needs_operator && warned != reason {
                    tracing::warn!("{reason}");
                    warned.clone_from(&reason);
                }
                hold.explain(&reason);
                complaints.complain("checking the directory", &reason);
                let waits_for_operator = disputed_from.is_some_and(|it| it > 0);
                sleep(if waits_for_operator {
                    LONG_PAUSE
                } else {
                    PAUSE
                })
                .await;
            }
        }
        Ok(())
    }

    /// Refuses a directory that lacks entries of its archive, and waits while that cannot be listed. The node is held meanwhile,
    /// because an entry of its own would hide one that it has lost.
    #[hostd_planted::site("reverted-disk-serves")]
    async fn compare_with_archive(&self) -> Result<(), Unfit> {
        let (own, mut has_warned) = (self.directory(false), false);
        loop {
            match self.archiver.reaches_beyond(own.last_log).await {
                // At a new address it is a copy, on which the verdict decides.
                Ok(true) if own.address == own.was.address => {
                    return Err(Unfit::Refused(advice::BEHIND_ARCHIVE.into()));
                }
                Ok(_) => return Ok(()),
                // The error stays out of the reason, which /readyz shows to anybody.
                Err(error) if !has_warned => tracing::warn!(%error, "{}", advice::AWAITS_ARCHIVE),
                Err(_) => {}
            }
            has_warned = true;
            self.cluster.hold().explain(advice::AWAITS_ARCHIVE);
            sleep(LONG_PAUSE).await;
        }
    }

    /// Whether a member's address answers as another cluster, before this node hears of a leader. That is quicker than an election.
    async fn meets_other_cluster(&self) -> bool {
        let cluster = self.cluster;
        if !cluster.has_joined() {
            return false;
        }
        let members = cluster.other_nodes();
        let asked = members.values().map(|it| cluster.identify(&it.address));
        let mut answers: FuturesUnordered<_> = asked.collect();
        while cluster.heard_leader().is_none() {
            match timeout(LEADER_CHECK, answers.next()).await {
                Ok(Some(Err(failure))) if HelloRejection::is_other_cluster(&failure) => {
                    return true;
                }
                Ok(None) => break,
                _ => {}
            }
        }
        false
    }

    /// Holds the node, also at its next start. Only a `--recover` that is added from now on gives its writes up.
    async fn note_dispute(&self) -> io::Result<()> {
        let hold = self.cluster.hold();
        hold.set(Some(Doubt::Contradicted));
        hold.save(|it| it.had_recover = self.flags.recover)?;
        self.log.note(Fact::Contradicted, true).await?;
        self.log.note(Fact::Incomplete, false).await
    }

    /// Drops a confirmation that was given for another address, and has been copied with the directory.
    fn note_arrival(&self) -> io::Result<()> {
        let (hold, now) = (self.cluster.hold(), &self.cluster.config().address);
        if last_address(self.cluster) == *now || hold.record().arrived_at.as_ref() == Some(now) {
            return Ok(());
        }
        hold.use_confirmation()?;
        hold.save(|it| it.arrived_at = Some(now.clone()))
    }

    fn directory(&self, is_outdated: bool) -> Directory {
        let (cluster, config, record) = (
            self.cluster,
            self.cluster.config(),
            self.cluster.hold().record(),
        );
        let defect = if is_outdated || self.log.knows(Fact::Incomplete) {
            Some(Defect::Unusable)
        } else {
            self.log
                .knows(Fact::Contradicted)
                .then_some(Defect::Contradicted)
        };
        let named = self.flags.named.iter().filter(|it| **it != config.address);
        Directory {
            id: config.id,
            boot: cluster.boot(),
            cluster: cluster.state().cluster_id(),
            generation: record.generation,
            address: config.address.clone(),
            was: Node {
                address: last_address(cluster),
                incarnation: record.incarnation,
                ..Node::default()
            },
            moving: record
                .moving
                .filter(|it| it.0 == config.address)
                .map(|it| it.1),
            members: cluster.members_known(Membership::clone),
            membership: cluster.membership_index(),
            last_log: self
                .log
                .reader()
                .last_index()
                .max(cluster.state().applied_index()),
            committed: self.log.reader().committed_index(),
            history: self.log.history(),
            defect,
            was_copy: was_copy(cluster),
            operator: Operator {
                named: named.cloned().collect(),
                heals: config.replaces,
                recovers: self.flags.recover,
                discards: self.flags.recover && !record.had_recover,
                confirms_move: cluster.hold().is_confirmed(),
            },
            ..Directory::default()
        }
    }

    /// Gets one round of answers, and completes what the directory knows.
    async fn survey(
        &self,
        prober: &mut Prober<'_>,
        own: &mut Directory,
        is_disputed: bool,
    ) -> Vec<Answer> {
        if own.defect == Some(Defect::Contradicted) && own.operator.discards {
            return Vec::new();
        }
        let has_moved = own.address != own.was.address;
        let inquiry = Inquiry {
            for_twin: own.defect.is_none() && self.cluster.config().is_advertised,
            has_moved,
            is_disputed,
            goes_on: false,
        };
        loop {
            prober.known.extend(self.cluster.witness().movers());
            let (answers, is_resolved) = prober.round(inquiry).await;
            // Without the names, flags that name the members look like those of a copy.
            if !is_resolved && decide(own, &answers) == Verdict::Copy(Evidence::OtherPeers) {
                self.cluster.hold().explain(
                    "this node has a new address, and cannot resolve the names of its flags, or their nodes do not answer",
                );
                sleep(PAUSE).await;
                continue;
            }
            if has_moved && matches!(decide(own, &answers), Verdict::Serve { .. }) {
                let logs = answers
                    .iter()
                    .filter(|it| it.cluster == own.cluster)
                    .map(|it| it.last_log);
                let last = logs.fold(own.last_log, u64::max);
                let is_alone = self.cluster.members_known(|it| it.voter_ids().count() == 1);
                own.is_behind_archive = match self.archiver.reaches_beyond(last).await {
                    Ok(is_behind) => is_behind,
                    Err(_) if is_alone => {
                        self.cluster.hold().explain(advice::AWAITS_ARCHIVE);
                        sleep(LONG_PAUSE).await;
                        continue;
                    }
                    // An outage of the store must not stop several nodes. They pause their outbox in any case.
                    Err(_) => false,
                };
            }
            return answers;
        }
    }

    /// Releases the node with its old incarnation.
    #[hostd_planted::site("copies-send")]
    async fn serve(&self, own: &Directory, generation: u32) -> Result<(), Unfit> {
        let (cluster, hold, has_moved) = (
            self.cluster,
            self.cluster.hold(),
            own.address != own.was.address,
        );
        // A confirmation is for one node, and does not cover those that move with it.
        let is_confirmed = own.operator.confirms_move && generation <= own.generation;
        let may_be_copy = has_moved && !is_confirmed && !self.flags.has_any_port;
        self.log.forget_contradiction().await?;
        hold.save(|record| {
            if may_be_copy {
                record.moved_after = Some(own.last_log);
            }
            (record.generation, record.moving) = (generation, None);
            (record.arrived_at, record.copy_at) = (None, None);
            record.had_recover = self.flags.recover;
            if has_moved {
                record.address = Some(own.address.clone());
            }
        })?;
        hold.use_confirmation()?;
        cluster.appear_as(own.was.incarnation, self.log.knows(Fact::Joined));
        hold.set(None);
        cluster.peers().announce(&cluster.other_nodes());
        if has_moved {
            tracing::info!(
                from = own.was.address,
                generation,
                "this node goes on at its new address"
            );
        }
        Ok(())
    }

    /// Asks the cluster to replace this node's old incarnation by a new one, which keeps the log. Returns why it has not yet.
    async fn ask_for_place(
        &self,
        own: &Directory,
        through: String,
        generation: u32,
    ) -> Result<Option<String>, Unfit> {
        let (cluster, hold) = (self.cluster, self.cluster.hold());
        let incarnation = own.moving.unwrap_or(own.boot);
        self.log.forget_contradiction().await?;
        hold.save(|record| {
            record.moving = Some((own.address.clone(), incarnation));
            (record.address, record.generation) = (Some(own.was.address.clone()), generation);
        })?;
        if hold.doubt().is_some() {
            tracing::info!(
                from = own.was.address,
                "this node has moved, and asks the others to exclude its old place"
            );
            cluster.appear_as(incarnation, false);
            hold.set(None);
        }
        match try_join(cluster, &[through], false).await {
            Ok(reason) => Ok(reason),
            Err(error @ FormError::Stopped) => Err(io::Error::other(error).into()),
            Err(FormError::Refused(reason)) => Err(Unfit::Refused(reason)),
        }
    }

    /// Makes the new incarnation the directory's own, if an applied membership names it. Returns whether it did.
    async fn finish_move(&self) -> io::Result<bool> {
        let (cluster, hold) = (self.cluster, self.cluster.hold());
        let applied = cluster.state().applied_membership();
        let named = applied
            .membership()
            .get_node(&cluster.id())
            .map(|it| it.incarnation);
        let Some((address, incarnation)) = hold.record().moving.filter(|it| Some(it.1) == named)
        else {
            return Ok(false);
        };
        let log = self.log.clone();
        let saved = cluster
            .config()
            .mode
            .beside(move || log.set_incarnation(incarnation))
            .await;
        saved.ok_or_else(|| io::Error::other(FormError::Stopped))??;
        hold.save(|record| {
            (record.incarnation, record.address, record.moving) =
                (incarnation, Some(address), None);
            (record.arrived_at, record.copy_at) = (None, None);
            record.had_recover = self.flags.recover;
        })?;
        cluster.appear_as(incarnation, true);
        hold.use_confirmation()?;
        Ok(true)
    }
}

fn describe(evidence: Evidence, own: &Directory) -> String {
    let Directory { id, was, .. } = own;
    match evidence {
        Evidence::Twin => format!(
            "another process runs as node {id} of its cluster, whose address is {}",
            was.address
        ),
        Evidence::Earlier => "an earlier start has found its cluster running elsewhere".into(),
        Evidence::OtherPeers => {
            "its cluster is running, and --peers or --join name none of the members".into()
        }
        Evidence::Behind => format!(
            "node {id} at {} has had log entries that it lacks",
            was.address
        ),
        Evidence::Superseded => {
            format!("its cluster has removed node {id}, or has another directory for it")
        }
        Evidence::Archive => format!(
            "it was last used at {}, and the archive of --backup-to has later writes",
            was.address
        ),
    }
}
