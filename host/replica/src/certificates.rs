//! Asks members which of their certificates need an operator. It must not know what is in a certificate.

use std::collections::BTreeMap;

use futures_util::future::{BoxFuture, join_all};
use hostd_machine::VERSION_CERTIFICATES;
use hostd_protocol::{CertificateWarning, NodeId};

use crate::{
    messages::{Destination, PeerRequest, PeerResponse},
    replica::{REQUEST_TIMEOUT, Replica},
};

impl Replica {
    /// The certificates of these members that need an operator. Members without such certificates are missing, and so are those
    /// that do not answer.
    #[inline(never)]
    pub fn certificate_warnings(
        &self,
        nodes: &[NodeId],
    ) -> BoxFuture<'_, BTreeMap<NodeId, Vec<CertificateWarning>>> {
        let (own, mut members) = (self.id(), self.nodes());
        members.retain(|id, _| *id != own && nodes.contains(id));
        let is_asked = nodes.contains(&own);
        // Members of an older hostd do not know the question.
        if self.views().latest().cluster_version() < VERSION_CERTIFICATES {
            members.clear();
        }
        Box::pin(async move {
            let others = members.into_iter().map(|(id, node)| async move {
                let member = Destination::Member(id, node);
                match self
                    .ask(member, PeerRequest::Certificates, REQUEST_TIMEOUT)
                    .await
                {
                    Ok(PeerResponse::Certificates(warnings)) => (id, warnings),
                    _ => (id, Vec::new()),
                }
            });
            let mut all: BTreeMap<_, _> = join_all(others).await.into_iter().collect();
            if is_asked {
                all.insert(own, self.own_certificate_warnings());
            }
            all.retain(|_, warnings| !warnings.is_empty());
            all
        })
    }

    pub(crate) fn own_certificate_warnings(&self) -> Vec<CertificateWarning> {
        let warner = self.inner().hooks.certificate_warner.get();
        warner.map_or_else(Vec::new, |warner| warner())
    }
}
