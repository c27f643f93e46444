//! Warnings in the form that clients and members of older releases know.
//!
//! This module must not know what a warning means.

use std::{collections::BTreeMap, time::SystemTime};

use hostd_protocol::cluster_version::VERSION_CERTIFICATES;
use hostd_protocol::{CertificateWarning, MemberStatus, NodeId};

use crate::{
    cluster::{Cluster, REQUEST_TIMEOUT},
    messages::{PeerRequest, PeerResponse},
};

/// The answer to [`PeerRequest::Certificates`].
pub(crate) fn certificates(own: &MemberStatus) -> Vec<CertificateWarning> {
    let now = humantime::format_rfc3339_seconds(SystemTime::now());
    CertificateWarning::all_of(own, &now.to_string())
}

/// The warnings of those among these nodes that are other members, and answer.
pub(crate) async fn ask_certificates(
    cluster: &Cluster,
    nodes: &[NodeId],
) -> BTreeMap<NodeId, Vec<CertificateWarning>> {
    let knows_question = cluster.state().latest().cluster_version() >= VERSION_CERTIFICATES;
    let mut members = cluster.other_nodes();
    members.retain(|id, _| knows_question && nodes.contains(id));
    let asked = cluster.ask_each(members, PeerRequest::Certificates, REQUEST_TIMEOUT);
    let warnings = |(id, response)| match response {
        Some(PeerResponse::Certificates(warnings)) => Some((id, warnings)),
        _ => None,
    };
    asked.await.into_iter().filter_map(warnings).collect()
}
