//! Reads the file with an endpoint's CA. What it returns goes into the cluster's log, so it is written anew from the
//! certificates alone.

use std::path::Path;

use hostd_files::TEXT_BYTES_MAX;
use hostd_pki::pem;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;

use crate::{DataError, Observer};

/// The certificates of a file in PEM or DER, as PEM.
pub fn read(file: &Path, observer: &dyn Observer) -> Result<String, DataError> {
    let unusable = |why: String| DataError::Usage(format!("--ca {}: {why}", file.display()));
    let bytes = hostd_files::read(file, TEXT_BYTES_MAX);
    let bytes = bytes.map_err(|error| unusable(error.to_string()))?;
    let certificates = convert(&bytes).map_err(unusable)?;
    if pem::decode(&bytes).is_ok_and(|text| pem::has_private_key(&text)) {
        observer.warn(&format!(
            "{} also contains a private key; only its certificates are sent to the cluster",
            file.display()
        ));
    }
    Ok(certificates)
}

fn convert(bytes: &[u8]) -> Result<String, String> {
    let whole = CertificateDer::from(bytes);
    if is_certificate(&whole) {
        return Ok(pem::encode(&whole));
    }
    let found = pem::certificates(&pem::decode(bytes)?)?;
    if !found.iter().all(is_certificate) {
        return Err("one of its certificates is damaged; copy the file again".into());
    }
    Ok(found.iter().map(pem::encode).collect())
}

fn is_certificate(der: &CertificateDer<'_>) -> bool {
    RootCertStore::empty().add(der.clone()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_certificates_are_taken_from_a_file() {
        let made = rcgen::generate_simple_self_signed(["example.org".to_owned()]).unwrap();
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let (der, key_der) = (made.cert.der(), made.signing_key.serialized_der());
        for file in [&der[..], format!("{key}{certificate}{key}").as_bytes()] {
            assert_eq!(convert(file).as_ref(), Ok(&certificate));
        }
        let cut = format!("{certificate}{}", &certificate[..100]);
        let disguised = key.replace("PRIVATE KEY", "CERTIFICATE");
        for (file, cause) in [
            (key.as_bytes(), "a private key and no certificate"),
            (key_der, "it is binary"),
            (&[der, key_der].concat(), "it is binary"),
            (cut.as_bytes(), "cut off"),
            (disguised.as_bytes(), "damaged"),
            (b"\n", "no PEM certificate"),
            (b"<html>", "no PEM certificate"),
        ] {
            let why = convert(file).unwrap_err();
            assert!(why.contains(cause), "{why}");
        }
    }
}
