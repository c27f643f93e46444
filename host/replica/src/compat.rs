//! Warnings in the form that clients and members of older releases know.
//!
//! This module must not know what a warning means.

use std::{collections::BTreeMap, time::SystemTime};

use hostd_protocol::cluster_version::{VERSION_CERTIFICATES, VERSION_TAGGED_STATUS};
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

/// Adds the warnings to the answers to [`PeerRequest::Status`], in a cluster that may have older members.
pub(crate) async fn with_warnings(cluster: &Cluster, all: Vec<MemberStatus>) -> Vec<MemberStatus> {
    let reachable = all.iter().map(|it| &it.node).filter(|it| it.reachable);
    let (new, old): (Vec<_>, Vec<_>) = reachable.partition(|node| {
        node.honours
            .iter()
            .any(|it| it.rules >= VERSION_TAGGED_STATUS)
    });
    let mut members = cluster.other_nodes();
    members.retain(|id, _| new.iter().any(|it| it.id == *id));
    let mut reports: BTreeMap<_, _> = cluster
        .ask_each(members, PeerRequest::Report, REQUEST_TIMEOUT)
        .await
        .into_iter()
        .collect();
    let warnings = ask_certificates(cluster, &old.iter().map(|it| it.id).collect::<Vec<_>>()).await;
    let complete = |member: MemberStatus| match (
        reports.remove(&member.node.id),
        warnings.get(&member.node.id),
    ) {
        (Some(Some(PeerResponse::Report(mut report))), _) => {
            // The first answers were compared with each other, for the leader.
            report.0.node = member.node;
            *report.0
        }
        (_, Some(warnings)) => CertificateWarning::added_to(warnings, member.node),
        _ => member,
    };
    all.into_iter().map(complete).collect()
}
