//! TLS to PostgreSQL, with the meanings that `sslmode` has in `psql`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::exit::Exit;
use crate::import::tls::{authorities, certificates, private_key, unusable};

/// The parameters of a URL that are for TLS.
pub(super) const PARAMETERS: [&str; 4] = ["sslmode", "sslrootcert", "sslcert", "sslkey"];

pub(super) fn settings(
    parameters: &BTreeMap<&str, String>,
) -> Result<(SslMode, MakeRustlsConnect), Exit> {
    let [mode, root, certificate, key] =
        PARAMETERS.map(|name| parameters.get(name).map(String::as_str));
    let file = root.filter(|root| *root != "system").map(Path::new);
    let default = if root == Some("system") {
        "verify-full"
    } else {
        "prefer"
    };
    let name = mode.unwrap_or(default);
    let (mode, verifies) = match name {
        "disable" => (SslMode::Disable, false),
        "allow" | "prefer" => (SslMode::Prefer, root.is_some()),
        "require" => (SslMode::Require, root.is_some()),
        "verify-ca" | "verify-full" => (SslMode::Require, true),
        _ => {
            return Err(Exit::Usage(
                "sslmode is one of disable, prefer, require, verify-ca and verify-full".into(),
            ));
        }
    };
    let provider = hostd_pki::provider();
    let verifier = Verifier {
        authorities: verifies.then(|| authorities(file)).transpose()?,
        pinned: file
            .filter(|_| verifies)
            .map(certificates)
            .transpose()?
            .unwrap_or_default(),
        // The system's authorities sign for anybody.
        checks_name: name == "verify-full" || file.is_none(),
        algorithms: provider.signature_verification_algorithms,
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Exit::Failed(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let config = match (certificate.map(Path::new), key.map(Path::new)) {
        (Some(certificate), Some(key)) => config
            .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
            .map_err(|error| unusable(key, error))?,
        (None, None) => config.with_no_client_auth(),
        _ => {
            return Err(Exit::Usage(
                "give both sslcert and sslkey, or neither".into(),
            ));
        }
    };
    Ok((mode, MakeRustlsConnect::new(config)))
}

#[derive(Debug)]
struct Verifier {
    /// `None` if the mode only encrypts.
    authorities: Option<RootCertStore>,
    /// A self-signed certificate is its own authority, which a check of the chain refuses.
    pinned: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if let Some(roots) = &self.authorities {
            let parsed = ParsedCertificate::try_from(certificate)?;
            if !self.pinned.iter().any(|pinned| **pinned == **certificate) {
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    roots,
                    intermediates,
                    now,
                    self.algorithms.all,
                )?;
            }
            if self.checks_name {
                verify_server_name(&parsed, name)?;
            }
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
