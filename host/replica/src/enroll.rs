//! Passes a new node's request for a certificate on to a node that can answer it. It must not know what is in the request.

use futures_util::future::BoxFuture;
use hostd_protocol::{EnrollRequest, Enrolled, Failure, FailureCode};
use tokio::time::Instant;

use crate::{
    messages::{Destination, PeerRequest, PeerResponse, Refusal},
    replica::{Replica, remaining},
};

impl Replica {
    /// Passes a request on to the other nodes, until one can answer it.
    #[inline(never)]
    pub fn enroll_elsewhere(
        &self,
        request: EnrollRequest,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Enrolled, Failure>> {
        Box::pin(async move {
            let mut unreached = Vec::new();
            for (id, node) in self.nodes() {
                if id == self.id() {
                    continue;
                }
                let request = PeerRequest::Enroll(Box::new(request.clone()));
                let destination = Destination::Member(id, node);
                match self.ask(destination, request, remaining(deadline)).await {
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
        })
    }

    pub(crate) async fn enroll_here(
        &self,
        request: EnrollRequest,
    ) -> Result<PeerResponse, Refusal> {
        let Some(enroller) = self.inner().hooks.enroller.get() else {
            return Err(Refusal::untouched(Failure::new(
                FailureCode::Unsupported,
                "this node does not accept new nodes",
            )));
        };
        match enroller(self.clone(), request).await {
            Ok(enrolled) => Ok(PeerResponse::Enrolled(Box::new(enrolled))),
            Err(failure) => Err(Refusal::unknown(failure)),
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
