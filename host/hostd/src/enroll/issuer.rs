//! Issues certificates to new nodes that have a join token, and renews those of members.
//!
//! A log entry marks the token as used before the certificate is given out. A member without the CA's key passes the
//! request on to one that has it. That one checks everything again, so a member cannot get certificates for others without a
//! token.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hostd_pki::{CertificateAuthority, PkiError, is_renewal, proof_digest};
use hostd_protocol::{
    Command, EnrollRequest, Enrolled, Failure, FailureCode, Rejection, TokenChange,
};
use hostd_replica::Replica;
use tokio::time::{Instant, timeout};

use crate::certificates::has_authority_key;
use crate::config::{NodeConfig, Pki};

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Answers requests for certificates. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Issuer {
    replica: Replica,
    pki: Option<PathBuf>,
    /// One request at a time, so that many of them take little of the node's time. Wrong tokens have no other consequence:
    /// nobody guesses 128 random bits, and a ban could hit nodes with a valid token.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Issuer {
    /// Starts to answer, also what other members pass on.
    pub(crate) fn open(replica: &Replica, config: &NodeConfig) -> Self {
        let pki = match &config.tls.pki {
            Pki::Directory(directory) => Some(directory.clone()),
            Pki::Files { .. } => None,
        };
        let issuer = |replica: Replica, pki| Self {
            replica,
            pki,
            turn: Arc::default(),
        };
        let there = pki.clone();
        replica.answer_enrollments(Arc::new(move |replica, request| {
            let issuer = issuer(replica, there.clone());
            Box::pin(async move {
                if is_renewal(&request) {
                    issuer.renew(request).await
                } else {
                    issuer.issue(request).await
                }
            })
        }));
        issuer(replica.clone(), pki)
    }

    /// Answers a new node.
    pub(crate) async fn answer(&self, request: EnrollRequest) -> Result<Enrolled, Failure> {
        if is_renewal(&request) {
            return Err(Failure::new(
                FailureCode::PermissionDenied,
                "only members can renew certificates; a new node needs a join token",
            ));
        }
        let Ok(_turn) = timeout(TIMEOUT, self.turn.lock()).await else {
            return Err(Failure::new(
                FailureCode::Overloaded,
                "other new nodes are joining; try again in a moment",
            ));
        };
        let deadline = Instant::now() + TIMEOUT;
        if self.directory_with_key().is_ok() {
            self.issue(request).await
        } else {
            self.replica.enroll_elsewhere(request, deadline).await
        }
    }

    /// Issues a certificate here, for a token.
    pub(crate) async fn issue(&self, request: EnrollRequest) -> Result<Enrolled, Failure> {
        let directory = self.directory_with_key()?;
        let deadline = Instant::now() + TIMEOUT;
        self.replica.read_barrier(deadline).await?;
        let (node, digest) = (request.node, proof_digest(&request.proof));
        let known = self
            .replica
            .views()
            .latest()
            .check_token(self.replica.now(), &request.id, digest, node)
            .map_err(|fault| Failure::new(FailureCode::Fault, fault.to_string()))?;
        known.map_err(denied)?;
        let members = self.replica.members();
        if members.iter().any(|member| member.id == node) {
            return Err(Failure::new(
                FailureCode::PermissionDenied,
                format!(
                    "node {node} is a member, and a token is for new nodes only: choose another --node-id"
                ),
            ));
        }
        // Everything that can fail comes before the token is used up.
        let authority = CertificateAuthority::open(&directory).map_err(refused)?;
        let enrolled = authority.sign(&request).map_err(refused)?;
        let change = TokenChange::Use {
            id: request.id.clone(),
            digest,
            node,
        };
        let command = Command::Token {
            principal: String::new(),
            change,
        };
        self.replica
            .write(command, deadline)
            .await?
            .map_err(denied)?;
        authority.keep_issued(node, &enrolled).map_err(refused)?;
        tracing::info!(node, "issued a certificate to a new node with a join token");
        Ok(enrolled)
    }

    /// Renews a member's certificate for the same key.
    async fn renew(&self, request: EnrollRequest) -> Result<Enrolled, Failure> {
        let directory = self.directory_with_key()?;
        self.replica.read_barrier(Instant::now() + TIMEOUT).await?;
        let node = request.node;
        let members = self.replica.members();
        if !members.iter().any(|member| member.id == node) {
            return Err(Failure::new(
                FailureCode::PermissionDenied,
                format!("node {node} is not a member of the cluster"),
            ));
        }
        let authority = CertificateAuthority::open(&directory).map_err(refused)?;
        let renewed = authority.renew(&request).map_err(refused)?;
        authority.keep_issued(node, &renewed).map_err(refused)?;
        tracing::info!(node, "renewed the certificate of another node");
        Ok(renewed)
    }

    fn directory_with_key(&self) -> Result<PathBuf, Failure> {
        let directory = self.pki.clone().filter(|path| has_authority_key(path));
        directory.ok_or_else(|| {
            Failure::new(
                FailureCode::Unsupported,
                "this node does not have the authority's key",
            )
        })
    }
}

fn denied(rejection: Rejection) -> Failure {
    Failure::new(FailureCode::PermissionDenied, rejection.message)
}

fn refused(error: PkiError) -> Failure {
    let code = match error {
        PkiError::Exists { .. } => FailureCode::PermissionDenied,
        PkiError::Generate(_) | PkiError::NodeId => FailureCode::InvalidArgument,
        _ => FailureCode::Fault,
    };
    Failure::new(code, error.to_string())
}
