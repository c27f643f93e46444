//! Whom an endpoint's client trusts, and which certificate it shows.

use std::sync::Arc;

use hostd_pki::{Expected, Trusted, Verifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::OnceCell;

use crate::transport::ClientSettings;

/// The system's CAs. They are read when the first endpoint needs them.
pub(super) type SystemRoots = OnceCell<Arc<Verifier>>;

pub(super) async fn config(
    settings: &ClientSettings,
    system: &SystemRoots,
) -> Result<ClientConfig, String> {
    let endpoint = &settings.endpoint;
    #[expect(
        deprecated,
        reason = "ring has no post-quantum key exchange, but needs no large C library"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let verifier = match &endpoint.ca {
        Some(pem) => Some(own_roots(pem, provider)?),
        None if endpoint.urls.iter().any(|url| url.starts_with("https:")) => Some(Arc::clone(
            system.get_or_try_init(|| system_roots(provider)).await?,
        )),
        None => None,
    };
    let config = match verifier {
        Some(verifier) => config
            .dangerous()
            .with_custom_certificate_verifier(verifier),
        None => config.with_root_certificates(RootCertStore::empty()),
    };
    let Some(pem) = &settings.client_certificate else {
        return Ok(config.with_no_client_auth());
    };
    // The errors of the parser can quote the file.
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).ok();
    let (chain, key) = certificates(pem).zip(key).ok_or(
        "the file of --client-certificate needs a certificate and its unencrypted key, in PEM",
    )?;
    let config = config.with_client_auth_cert(chain, key);
    config.map_err(|error| format!("the file of --client-certificate cannot be used: {error}"))
}

/// At least one.
fn certificates(pem: &str) -> Option<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.ok().filter(|all| !all.is_empty())
}

/// `None` if no certificate can be read.
fn verifier(
    listed: Vec<CertificateDer<'static>>,
    provider: &CryptoProvider,
) -> Option<Arc<Verifier>> {
    let mut roots = RootCertStore::empty();
    let (added, _) = roots.add_parsable_certificates(listed.iter().cloned());
    let trusted = Trusted::RootsOrListed(roots, listed);
    (added > 0).then(|| Arc::new(Verifier::new(trusted, Expected::HostName, provider)))
}

fn own_roots(pem: &str, provider: Arc<CryptoProvider>) -> Result<Arc<Verifier>, &'static str> {
    verifier(certificates(pem).unwrap_or_default(), &provider).ok_or(
        "--ca has no valid certificate; add the endpoint again with --replace and another --ca",
    )
}

async fn system_roots(provider: Arc<CryptoProvider>) -> Result<Arc<Verifier>, &'static str> {
    let found = tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await;
    verifier(found.map(|found| found.certs).unwrap_or_default(), &provider).ok_or(
        "the leader's system has no CA certificates: install ca-certificates, or give the endpoint its own \
         with --ca",
    )
}
