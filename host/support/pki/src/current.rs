//! Credentials that can be replaced while a node runs.

use std::sync::Arc;

use parking_lot::RwLock;
use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;

use crate::validity::Validity;
use crate::{Credentials, PkiError, verifier};

/// The current credentials. Each new connection uses those of that moment; open connections stay as they are.
#[derive(Clone, Debug)]
pub struct CurrentCredentials(Arc<RwLock<Current>>);

#[derive(Debug)]
struct Current {
    credentials: Credentials,
    /// Why the certificate could not be renewed, if the last attempt failed.
    not_renewed: Option<String>,
}

impl CurrentCredentials {
    /// The current ones.
    pub fn get(&self) -> Credentials {
        self.0.read().credentials.clone()
    }

    /// Uses others from now on. [`Credentials::fit_successor`] must have accepted them.
    pub fn replace(&self, credentials: Credentials) {
        let mut current = self.0.write();
        *current = Current {
            credentials,
            not_renewed: None,
        };
    }

    /// Why the certificate could not be renewed; `None` if it did not have to be, or was.
    pub fn not_renewed(&self) -> Option<String> {
        let current = self.0.read();
        current.not_renewed.clone()
    }

    /// Notes how an attempt to renew the certificate ended.
    pub fn note_renewal(&self, failed: Option<String>) {
        let mut current = self.0.write();
        current.not_renewed = failed;
    }
}

impl From<Credentials> for CurrentCredentials {
    fn from(credentials: Credentials) -> Self {
        Self(Arc::new(RwLock::new(Current {
            credentials,
            not_renewed: None,
        })))
    }
}

impl Credentials {
    /// Checks that a running node can use `next` in place of these: they have the same identity, and one of their CAs
    /// signed their certificate. That CA must be valid now, if the present one is.
    pub fn fit_successor(&self, next: &Self) -> Result<(), PkiError> {
        if next.identity() != self.identity() {
            return Err(PkiError::Unfit(format!(
                "the certificate belongs to {}, and this is {}",
                next.identity(),
                self.identity()
            )));
        }
        next.vouched_for()?;
        if self.has_valid_authority() && !next.has_valid_authority() {
            return Err(PkiError::Unfit(
                "the authority in the CA file has expired or is not valid yet: replace it, or check this machine's clock".to_owned(),
            ));
        }
        Ok(())
    }

    /// Whether a CA that is valid now signed the certificate. rustls ignores the dates of CAs, but most clients do not.
    fn has_valid_authority(&self) -> bool {
        let all = self.authorities.iter();
        let valid = all.filter(|der| Validity::of_der(der).is_some_and(|it| it.is_current()));
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(valid.cloned());
        let chain = self.certified.cert.split_first();
        chain.is_some_and(|(leaf, intermediates)| verify_node(leaf, intermediates, &roots).is_ok())
    }

    /// Checks that one of these CAs signed this node's certificate, and that it is valid now.
    pub(crate) fn vouched_for(&self) -> Result<(), PkiError> {
        let (leaf, intermediates) = self
            .certified
            .cert
            .split_first()
            .ok_or_else(|| PkiError::Unfit("there is no certificate".to_owned()))?;
        verify_node(leaf, intermediates, &self.roots)
    }
}

/// Checks that one of the CAs signed a node's certificate, and that it is valid now.
pub(crate) fn verify_node(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    authorities: &RootCertStore,
) -> Result<(), PkiError> {
    let verified = ParsedCertificate::try_from(leaf).and_then(|parsed| {
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            authorities,
            intermediates,
            UnixTime::now(),
            verifier::provider().signature_verification_algorithms.all,
        )
    });
    verified.map_err(|error| {
        PkiError::Unfit(format!(
            "no authority of the CA file signed the certificate: {error}"
        ))
    })
}
