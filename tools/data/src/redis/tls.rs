//! TLS to Redis. The server's certificate is always verified.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio_rustls::TlsConnector;

use crate::DataError;
use crate::input::{authorities, certificates, private_key, unusable};

/// The files for TLS, in the format PEM.
#[derive(Debug)]
pub struct TlsFiles {
    /// The CA that has signed Redis's certificate, in place of the system's.
    pub authority: Option<PathBuf>,
    /// The certificate to show to Redis.
    pub certificate: Option<PathBuf>,
    /// The private key of that certificate.
    pub key: Option<PathBuf>,
}

/// The settings for TLS, if the URL asks for it.
pub(super) fn connector(files: &TlsFiles, wanted: bool) -> Result<Option<TlsConnector>, DataError> {
    if !wanted {
        if files.authority.is_some() || files.certificate.is_some() {
            let message = "--redis-ca and --redis-cert are for TLS: write rediss:// for redis://";
            return Err(DataError::Usage(message.to_owned()));
        }
        return Ok(None);
    }
    let provider = hostd_pki::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| DataError::Failed(error.to_string()))?
        .with_root_certificates(authorities(files.authority.as_deref())?);
    let config = match (&files.certificate, &files.key) {
        (Some(certificate), Some(key)) => config
            .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
            .map_err(|error| unusable(key, error))?,
        _ => config.with_no_client_auth(),
    };
    Ok(Some(Arc::new(config).into()))
}
