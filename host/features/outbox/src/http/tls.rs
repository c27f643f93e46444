//! Whom an endpoint's client trusts, and which certificate it shows.

use std::sync::Arc;

use hostd_pki::{Expected, Trusted, Verifier, pem};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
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
    let Some(text) = &settings.client_certificate else {
        return Ok(config.with_no_client_auth());
    };
    let (Ok(chain), Ok(key)) = (pem::certificates(text), pem::private_key(text)) else {
        return Err(
            "the file of --client-certificate needs a certificate and its unencrypted key, in PEM"
                .into(),
        );
    };
    let config = config.with_client_auth_cert(chain, key);
    config.map_err(|error| format!("the file of --client-certificate cannot be used: {error}"))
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

fn own_roots(text: &str, provider: Arc<CryptoProvider>) -> Result<Arc<Verifier>, &'static str> {
    verifier(pem::certificates(text).unwrap_or_default(), &provider).ok_or(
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
