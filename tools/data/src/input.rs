//! Reads what people write or name: text files, certificates, keys and hosts.

use std::fmt::Display;
use std::io;
use std::net::IpAddr;
use std::path::Path;

use hostd_files::TEXT_BYTES_MAX;
use hostd_pki::pem;
use hostd_protocol::text;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::DataError;

/// Whether a host is this machine by its very name. What DNS says of other names does not count, since it can be forged.
pub(crate) fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// Reads a text file in any encoding that editors, Windows and spreadsheets save.
pub fn text_file(path: &Path) -> io::Result<String> {
    let bytes = hostd_files::read(path, TEXT_BYTES_MAX)?;
    text::decode(&bytes).map_err(io::Error::other)
}

pub(crate) fn authorities(file: Option<&Path>) -> Result<RootCertStore, DataError> {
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

pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, DataError> {
    let text = text_file(file).map_err(|error| unusable(file, error))?;
    pem::certificates(&text).map_err(|why| unusable(file, why))
}

pub(crate) fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, DataError> {
    let text = text_file(file).map_err(|error| unusable(file, error))?;
    pem::private_key(&text).map_err(|why| unusable(file, why))
}

pub(crate) fn unusable(file: &Path, why: impl Display) -> DataError {
    DataError::Usage(format!("{}: {why}", file.display()))
}
