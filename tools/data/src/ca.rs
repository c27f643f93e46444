//! Reads the file with an endpoint's CA. What it returns goes into the cluster's log, so it is written anew from the
//! certificates alone.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hostd_files::TEXT_BYTES_MAX;
use hostd_protocol::text;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::{DataError, Observer};

/// Characters in a line of PEM (RFC 7468).
const LINE_CHARS: usize = 64;

/// The first byte of anything in DER that could be a certificate.
const DER_SEQUENCE: u8 = 0x30;

/// The certificates of a file in PEM or DER, as PEM.
pub fn read(file: &Path, observer: &dyn Observer) -> Result<String, DataError> {
    let unusable = |why: String| DataError::Usage(format!("--ca {}: {why}", file.display()));
    let bytes = hostd_files::read(file, TEXT_BYTES_MAX);
    let bytes = bytes.map_err(|error| unusable(error.to_string()))?;
    let pem = convert(&bytes).map_err(|why| unusable(why.to_owned()))?;
    if has_key(&as_text(&bytes)) {
        observer.warn(&format!(
            "{} also contains a private key; only its certificates are sent to the cluster",
            file.display()
        ));
    }
    Ok(pem)
}

fn convert(bytes: &[u8]) -> Result<String, &'static str> {
    let whole = CertificateDer::from(bytes);
    if is_certificate(&whole) {
        return Ok(pem(&whole));
    }
    let text = as_text(bytes);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    match found {
        Ok(found) if found.is_empty() => Err(why_none(bytes, &text)),
        Ok(found) if found.iter().all(is_certificate) => Ok(found.iter().map(pem).collect()),
        _ => Err("a part of it is damaged or cut off; copy the file again"),
    }
}

/// The file's text, without the indentation that it gets in YAML or in a mail.
fn as_text(bytes: &[u8]) -> String {
    // PEM itself is ASCII, so the encoding of the comments around it does not matter.
    let text = text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    let lines = text.split(['\r', '\n']);
    // Files that were joined with `cat` have byte order marks in the middle.
    let lines = lines.map(|line| line.trim_start_matches('\u{feff}').trim());
    lines.collect::<Vec<_>>().join("\n")
}

fn has_key(text: &str) -> bool {
    text.contains("PRIVATE KEY-----")
}

fn why_none(bytes: &[u8], text: &str) -> &'static str {
    if has_key(text) {
        "it contains a private key and no certificate; name the certificate of the authority that signed the server's"
    } else if text.contains("BEGIN PKCS7") {
        "it is in the format PKCS #7; convert it with `openssl pkcs7 -print_certs`"
    } else if text.contains("BEGIN TRUSTED CERTIFICATE") {
        "it is in a format of OpenSSL's own; convert it with `openssl x509 -clrtrust`"
    } else if text.trim().is_empty() {
        "it is empty"
    } else if bytes.first() == Some(&DER_SEQUENCE) {
        "it is not a certificate; if it is a .p12, .pfx or .p7b file, export its certificates as PEM"
    } else {
        "it contains no certificate; one begins with the line -----BEGIN CERTIFICATE-----"
    }
}

fn is_certificate(der: &CertificateDer<'_>) -> bool {
    RootCertStore::empty().add(der.clone()).is_ok()
}

fn pem(der: &CertificateDer<'_>) -> String {
    let chunks = der.chunks(LINE_CHARS / 4 * 3);
    let lines: Vec<_> = chunks.map(|chunk| BASE64_STANDARD.encode(chunk)).collect();
    let lines = lines.join("\n");
    format!("-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n")
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::PrivateKeyDer;

    use super::*;

    /// A certificate and its key, in PEM.
    fn authority() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["example.org".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn a_certificate_is_read_however_it_was_saved() {
        let (certificate, key) = authority();
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
        let windows = format!("\u{feff}{}", certificate.replace('\n', "\r\n"));
        let utf16 = |order: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 9] = [
            certificate.clone().into(),
            certificate.trim_end().into(),
            certificate.replace('\n', "\n    ").into(),
            windows.clone().into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            der.to_vec(),
            [b"subject=M\xfcller\n", certificate.as_bytes()].concat(),
            format!("{key}{certificate}{key}").into(),
        ];
        for (number, file) in files.iter().enumerate() {
            assert_eq!(convert(file).as_ref(), Ok(&certificate), "file {number}");
        }
        let joined = convert(windows.repeat(2).as_bytes());
        assert_eq!(joined, Ok(certificate.repeat(2)));
    }

    #[test]
    fn a_file_without_a_whole_certificate_is_refused_with_the_cause() {
        let (certificate, key) = authority();
        let der = CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap();
        let key_der = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let cut = format!("{certificate}{}", &certificate[..100]);
        let disguised = key.replace("PRIVATE KEY", "CERTIFICATE");
        let both = [&der, key_der.secret_der()].concat();
        for (file, cause) in [
            (key.as_bytes(), "a private key and no certificate"),
            (key_der.secret_der(), "not a certificate"),
            (&both, "not a certificate"),
            (cut.as_bytes(), "cut off"),
            (disguised.as_bytes(), "damaged"),
            (b"\n", "empty"),
            (b"<html>", "no certificate"),
        ] {
            let why = convert(file).unwrap_err();
            assert!(why.contains(cause), "{why}");
        }
    }
}
