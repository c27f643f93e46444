//! How a node finds its place if all nodes have the same flags: it joins the cluster that its peers have, in place of an
//! earlier directory with its number. Only if all peers are new do they bootstrap one.
//!
//! A second, empty cluster would repeat what the first has answered. So a peer that does not answer counts as one with data.

use std::net::SocketAddr;

use futures_util::future::join_all;
use tokio::{sync::watch, time::timeout};

use super::join::{Complaints, FormError, JOIN_PAUSE, initialize, try_join, until_joined};
use crate::{cluster::Cluster, types::Nodes};

/// Makes this node a member, unless it is or was one. See [`crate::Replica::discover`].
pub(crate) async fn discover(
    cluster: &Cluster,
    (peers, count): (&[String], usize),
    obstacle: watch::Receiver<Option<String>>,
    waiting: &(dyn Fn(&str) + Sync),
) -> Result<(), FormError> {
    let mut complaints = Complaints::new();
    let mut met_before = Nodes::new();
    while !cluster.has_joined() {
        let survey = Survey::of(cluster, peers, count).await?;
        let obstacle = obstacle.borrow().clone();
        cluster.offer_bootstrap(obstacle.is_none());
        let met = std::mem::take(&mut met_before);
        let reason = if !survey.members.is_empty() {
            try_join(cluster, &survey.members, false)
                .await?
                .unwrap_or_default()
        } else if cluster.is_initialized() {
            "the cluster has no leader yet, and needs a majority of its members".into()
        } else if let Some(reason) = obstacle.or_else(|| survey.objection(cluster, peers, count)) {
            reason
        } else {
            // The answers of one round are from different moments. Directories that are empty in two rounds were all empty
            // between them.
            if met == survey.new {
                tracing::info!(
                    nodes = met.len(),
                    "all nodes are new, so they bootstrap a cluster"
                );
                initialize(cluster, met).await?;
            }
            met_before = survey.new;
            continue;
        };
        if !cluster.has_joined() {
            complaints.complain("joining", &reason);
            waiting(&reason);
        }
        timeout(JOIN_PAUSE, until_joined(cluster))
            .await
            .unwrap_or(Ok(()))?;
    }
    Ok(())
}

/// What the peers have answered.
struct Survey {
    /// The nodes that are ready to bootstrap a cluster, with this one.
    new: Nodes,
    /// Addresses of nodes that have a cluster's log.
    members: Vec<String>,
    /// The first peer that may know of a cluster.
    doubt: Option<String>,
}

impl Survey {
    async fn of(cluster: &Cluster, peers: &[String], count: usize) -> Result<Self, FormError> {
        let mut survey = Self {
            new: Nodes::from([(cluster.id(), cluster.node())]),
            members: Vec::new(),
            doubt: None,
        };
        let addresses = match peers {
            [name] if is_service(peers, count) => match hostd_quic::resolve(name).await {
                Ok(found) => found.iter().map(ToString::to_string).collect(),
                Err(error) => {
                    survey.doubt = Some(error);
                    Vec::new()
                }
            },
            _ => peers.to_vec(),
        };
        let answers = join_all(addresses.iter().map(|address| cluster.identify(address))).await;
        let is_ipv6 = |address: &str| address.parse::<SocketAddr>().is_ok_and(|it| it.is_ipv6());
        let answered = addresses
            .iter()
            .zip(&answers)
            .filter(|(_, answer)| answer.is_ok());
        let families: Vec<bool> = answered.map(|(address, _)| is_ipv6(address)).collect();
        for (address, answer) in addresses.into_iter().zip(answers) {
            match answer {
                Ok(info) if info.node.incarnation == cluster.incarnation() => {}
                Ok(info) if info.joined || info.membership.is_some() => {
                    survey.members.push(address);
                }
                Ok(info) if info.initialized => {
                    let doubt = format!(
                        "node {} is starting, or knows of an earlier cluster",
                        info.id
                    );
                    survey.doubt.get_or_insert(doubt);
                }
                Ok(info) => {
                    let other = survey.new.insert(info.id, info.node.clone());
                    if other.is_some_and(|other| other.incarnation != info.node.incarnation) {
                        return Err(FormError::Refused(format!(
                            "two of the nodes have the number {}; give each its own host name or --node-id",
                            info.id
                        )));
                    }
                }
                // With two address families, a name has two records for each node, and the nodes may listen on one of them.
                Err(_)
                    if is_service(peers, count)
                        && !families.is_empty()
                        && !families.contains(&is_ipv6(&address)) => {}
                Err(failure) => {
                    let advice = if hostd_quic::Ended::is_other_authority(&failure.message) {
                        "; all nodes need the same --cluster-secret, or certificates of one CA"
                    } else {
                        ""
                    };
                    survey
                        .doubt
                        .get_or_insert(format!("{address}: {}{advice}", failure.message));
                }
            }
        }
        Ok(survey)
    }

    /// Why this node does not bootstrap the cluster now.
    #[hostd_planted::site("bootstrap-without-silent-peer")]
    fn objection(&self, cluster: &Cluster, peers: &[String], count: usize) -> Option<String> {
        let met = format!("{} of {count} nodes have met", self.new.len().min(count));
        if let Some(doubt) = &self.doubt {
            return Some(format!(
                "{met}, and a new cluster needs an answer from every address of --peers; {doubt}"
            ));
        }
        // Nodes can get different answers from DNS. Fixed numbers keep two groups from bootstrapping.
        let missing = (1..=count as u64).find(|id| !self.new.contains_key(id));
        if let Some(id) = missing.filter(|_| is_service(peers, count)) {
            return Some(format!("{met}; {} does not lead to node {id}", peers[0]));
        }
        if self.new.len() < count {
            return Some(format!(
                "{met}; some addresses of --peers lead to the same node"
            ));
        }
        let first = self
            .new
            .keys()
            .next()
            .filter(|first| **first != cluster.id());
        first.map(|first| format!("all nodes are new, and node {first} bootstraps the cluster"))
    }
}

/// Whether `peers` is one DNS name with a record for each node.
fn is_service(peers: &[String], count: usize) -> bool {
    matches!(peers, [name] if count > 1 || name.parse::<SocketAddr>().is_err())
}
