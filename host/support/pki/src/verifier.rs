//! Checks the certificate of a server that this process dials, and chooses the algorithms of TLS.

use std::sync::Arc;

use hostd_protocol::NodeId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, CipherSuite, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::{Identity, sha256};

/// Who must have signed a server's certificate.
#[derive(Debug)]
pub enum Trusted {
    /// One of these CAs.
    Roots(Arc<RootCertStore>),
    /// One of these CAs, unless the server shows one of the listed certificates itself. `openssl req -x509` marks a
    /// self-signed certificate as a CA, and webpki refuses a CA's certificate as a server's.
    RootsOrListed(RootCertStore, Vec<CertificateDer<'static>>),
    /// The CA whose certificate has this SHA-256. The node sends it with its own certificate.
    Pinned([u8; 32]),
    /// Anybody: the connection is only encrypted, as with PostgreSQL's `sslmode=require`.
    Anybody,
}

/// Whom a server's certificate must name.
#[derive(Debug)]
pub enum Expected {
    /// The host that was dialled.
    HostName,
    /// A node of hostd, by the URI in its certificate. The host name does not matter.
    Node {
        /// `None` accepts any cluster of the CA.
        cluster: Option<String>,
        /// `None` accepts any node.
        id: Option<NodeId>,
    },
    /// Anybody, as with PostgreSQL's `sslmode=verify-ca`.
    Anybody,
}

/// Verifies nodes, the outbox's endpoints and database servers. Except with [`Trusted::Anybody`], the certificate must
/// also be valid now, and for servers.
#[derive(Debug)]
pub struct Verifier {
    trusted: Trusted,
    expected: Expected,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// A verifier with the signature algorithms of `provider`.
    pub fn new(trusted: Trusted, expected: Expected, provider: &CryptoProvider) -> Self {
        Self {
            trusted,
            expected,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    fn check_issuer(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let mut pinned = RootCertStore::empty();
        let roots = match &self.trusted {
            Trusted::Anybody => return Ok(()),
            Trusted::Roots(roots) => &**roots,
            Trusted::RootsOrListed(roots, listed) => {
                if listed.iter().any(|it| it[..] == certificate[..]) {
                    return Ok(check_dates_and_purpose(certificate, now)?);
                }
                roots
            }
            Trusted::Pinned(pin) => {
                let missing = "the server has no certificate of the token's authority";
                let found = intermediates.iter().find(|it| sha256(it) == *pin);
                let found = found.ok_or_else(|| Error::General(missing.to_owned()))?;
                pinned.add(found.clone().into_owned())?;
                &pinned
            }
        };
        let (parsed, algorithms) = (
            ParsedCertificate::try_from(certificate)?,
            self.algorithms.all,
        );
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_issuer(certificate, intermediates, now)?;
        match &self.expected {
            Expected::HostName => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            }
            Expected::Node { cluster, id } => {
                check_node(certificate, cluster.as_deref(), *id).map_err(Error::General)?;
            }
            Expected::Anybody => {}
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn check_node(
    certificate: &CertificateDer<'_>,
    expected_cluster: Option<&str>,
    expected_id: Option<NodeId>,
) -> Result<(), String> {
    let identity = Identity::from_certificate(certificate).map_err(|error| error.to_string())?;
    let Identity::Node { cluster, id } = &identity else {
        return Err(format!("the server is {identity}, not a node"));
    };
    match (expected_cluster, expected_id) {
        (Some(expected), _) if expected != cluster => Err(format!(
            "the server is a node of cluster {cluster}, not of {expected}"
        )),
        (_, Some(expected)) if expected != *id => {
            Err(format!("the server is node {id}, not node {expected}"))
        }
        _ => Ok(()),
    }
}

fn check_dates_and_purpose(der: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    let purposes = certificate
        .extended_key_usage()
        .map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (certificate.validity(), now.as_secs() as i64);
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else if purposes.is_some_and(|it| !it.value.server_auth) {
        Err(CertificateError::InvalidPurpose)
    } else {
        Ok(())
    }
}

/// ring's algorithms, with AES-128 first: it is secure enough, and takes less processor time than AES-256.
pub fn provider() -> Arc<CryptoProvider> {
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange, but needs no large C library"
    )]
    let mut provider = rustls::crypto::ring::default_provider();
    provider
        .cipher_suites
        .sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
    Arc::new(provider)
}
