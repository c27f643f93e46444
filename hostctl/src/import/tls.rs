//! TLS to Redis. The server's certificate is always verified.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::exit::Exit;
use crate::input;

#[derive(Debug, clap::Args)]
pub(super) struct Files {
    /// Certificate of the authority that signed Redis's certificate [default: the system's authorities]
    #[arg(long = "redis-ca", id = "redis_ca", value_name = "FILE")]
    authority: Option<PathBuf>,

    /// Certificate to show to Redis
    #[arg(long = "redis-cert", id = "redis_cert", value_name = "FILE")]
    #[arg(requires = "redis_key")]
    certificate: Option<PathBuf>,

    /// Private key of --redis-cert
    #[arg(long = "redis-key", id = "redis_key", value_name = "FILE")]
    #[arg(requires = "redis_cert")]
    key: Option<PathBuf>,
}

/// The settings for TLS, if the URL asks for it.
pub(super) fn connector(files: &Files, wanted: bool) -> Result<Option<TlsConnector>, Exit> {
    if !wanted {
        if files.authority.is_some() || files.certificate.is_some() {
            let message = "--redis-ca and --redis-cert are for TLS: write rediss:// for redis://";
            return Err(Exit::Usage(message.to_owned()));
        }
        return Ok(None);
    }
    let provider = hostd_pki::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| Exit::Failed(error.to_string()))?
        .with_root_certificates(authorities(files.authority.as_deref())?);
    let config = match (&files.certificate, &files.key) {
        (Some(certificate), Some(key)) => config
            .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
            .map_err(|error| unusable(key, error))?,
        _ => config.with_no_client_auth(),
    };
    Ok(Some(Arc::new(config).into()))
}

pub(crate) fn authorities(file: Option<&Path>) -> Result<RootCertStore, Exit> {
    let mut authorities = RootCertStore::empty();
    let Some(file) = file else {
        authorities.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        return Ok(authorities);
    };
    for certificate in certificates(file)? {
        let added = authorities.add(certificate);
        added.map_err(|error| unusable(file, error))?;
    }
    Ok(authorities)
}

pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Exit> {
    let text = input::text_file(file).map_err(|error| unusable(file, error))?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| unusable(file, "it is not a certificate in the format PEM"))
}

pub(crate) fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, Exit> {
    let text = input::text_file(file).map_err(|error| unusable(file, error))?;
    PrivateKeyDer::from_pem_slice(text.as_bytes())
        .map_err(|_| unusable(file, "it is not an unencrypted key in the format PEM"))
}

pub(crate) fn unusable(file: &Path, why: impl Display) -> Exit {
    Exit::Usage(format!("{}: {why}", file.display()))
}
