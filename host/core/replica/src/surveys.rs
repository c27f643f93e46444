//! Questions that a node asks the other members on behalf of its own program: whose tokens they accept, what
//! their plugins have used, and who can enrol a new node.
//!
//! This module must not know what is in a certificate or a token, what follows from an answer, or who may read it.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use hostd_protocol::{
    EnrollRequest, Enrolled, Failure, FailureCode, NodeId,
    profile::{NodeProfile, Profiles},
};
use tokio::time::{Instant, sleep};

use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT, remaining},
    messages::{Destination, Issuers, PeerRequest, PeerResponse},
};

/// Pause between two rounds of questions.
const PAUSE: Duration = Duration::from_secs(2);
/// The pause before the first report, for which logins wait.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// Asks the other members, and has this node's own answers.
pub(crate) struct Surveys {
    cluster: Arc<Cluster>,
    /// Random number of this process.
    boot: u64,
    issuers: OnceLock<Issuers>,
}

impl Surveys {
    pub(crate) fn new(cluster: &Arc<Cluster>, boot: u64) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            boot,
            issuers: OnceLock::new(),
        })
    }

    async fn ask_issuers(&self, others: &mut BTreeMap<NodeId, Issuers>) {
        let (members, request) = (self.cluster.other_nodes(), PeerRequest::Issuers);
        others.retain(|id, _| members.contains_key(id));
        let asked = self.cluster.ask_each(members, request, REQUEST_TIMEOUT);
        for (id, response) in asked.await {
            if let Some(PeerResponse::Issuers(issuers)) = response {
                others.insert(id, issuers);
            }
        }
    }

    /// The counters of each member.
    pub(crate) async fn profiles(&self) -> Profiles {
        let (cluster, mut others) = (&self.cluster, self.cluster.nodes());
        let own = others.remove_entry(&cluster.id());
        let own = own.map(|(id, _)| (id, Some(self.own_profile())));
        let asked = cluster.ask_each(others, PeerRequest::Profile, 2 * REQUEST_TIMEOUT);
        let profile = |(id, response)| match response {
            Some(PeerResponse::Profile(profile)) => (id, Some(*profile)),
            _ => (id, None),
        };
        asked.await.into_iter().map(profile).chain(own).collect()
    }

    pub(crate) fn own_profile(&self) -> NodeProfile {
        let view = self.cluster.state().latest();
        let plugins = view.catalogue().usage_metrics();
        let plugins = plugins.map(|(name, usage)| (name.to_owned(), usage.profile()));
        NodeProfile {
            boot: self.boot,
            is_leader: self.cluster.is_leader(),
            plugins: plugins.collect(),
        }
    }

    /// Passes a request on to the other nodes, until one can answer it.
    pub(crate) async fn enroll_elsewhere(
        &self,
        request: EnrollRequest,
        deadline: Instant,
    ) -> Result<Enrolled, Failure> {
        let mut unreached = Vec::new();
        for (id, node) in self.cluster.other_nodes() {
            let request = PeerRequest::Enroll(Box::new(request.clone()));
            let destination = Destination::Member(id, node);
            match self
                .cluster
                .ask(destination, request, remaining(deadline))
                .await
            {
                Ok(PeerResponse::Enrolled(enrolled)) => return Ok(*enrolled),
                Ok(_) => {}
                Err(refusal) if refusal.failure.code == FailureCode::Unsupported => {}
                // If the node did nothing, another one may answer. Otherwise the token may be used up.
                Err(refusal) if refusal.untouched && is_passing(&refusal.failure) => {
                    unreached.push(format!("node {id}: {}", refusal.failure.message));
                }
                Err(refusal) => return Err(refusal.failure),
            }
        }
        if unreached.is_empty() {
            return Err(Failure::new(
                FailureCode::Unsupported,
                "no node of the cluster has the authority's key: run `hostctl pki issue --node N` where \
                 ca-key.pem is, and copy ca.pem and the new pair to the new node",
            ));
        }
        Err(Failure::new(
            FailureCode::Overloaded,
            format!(
                "none of the nodes that can be reached has the authority's key; {}",
                unreached.join("; ")
            ),
        ))
    }

    /// Tells other members these issuers, from now on. A second call has no effect.
    pub(crate) fn answer_issuers(&self, own: Issuers) {
        let _ = self.issuers.set(own);
    }

    pub(crate) fn own_issuers(&self) -> Issuers {
        self.issuers.get().cloned().unwrap_or_default()
    }

    /// Reports the issuers of the other members, until the replica stops.
    pub(crate) async fn report_issuers(
        self: Arc<Self>,
        report: impl Fn(&BTreeMap<NodeId, Issuers>),
    ) {
        let (mut others, mut pause) = (BTreeMap::new(), FIRST_PAUSE);
        loop {
            self.ask_issuers(&mut others).await;
            if !others.is_empty() || self.cluster.is_leader() {
                report(&others);
                pause = PAUSE;
            }
            sleep(pause).await;
        }
    }
}

fn is_passing(failure: &Failure) -> bool {
    matches!(
        failure.code,
        FailureCode::NoLeader
            | FailureCode::NoQuorum
            | FailureCode::Timeout
            | FailureCode::Overloaded
            | FailureCode::Fault
    )
}
