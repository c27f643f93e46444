//! Reads and writes PEM (RFC 7468). No error quotes the text, which may hold a key.

use ::pem::{EncodeConfig, LineEnding, Pem};
use hostd_protocol::text;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The first byte of all binary formats of certificates and keys.
const DER_SEQUENCE: u8 = 0x30;

const DAMAGED: &str = "a part of it is damaged or cut off; copy the file again";

/// The text of a PEM file. Only its comments can have other characters than ASCII, so their
/// encoding does not matter.
pub fn decode(file: &[u8]) -> Result<String, &'static str> {
    if file.starts_with(&[DER_SEQUENCE]) && !file.is_ascii() {
        return Err(
            "it is binary (DER or PKCS #12), and hostd reads PEM; convert it with \
             `openssl x509 -inform der`, `openssl pkey -inform der` or `openssl pkcs12 -nodes`",
        );
    }
    Ok(encoding_rs::UTF_8.decode(file).0.replace("\r\n", "\n"))
}

/// All certificates of a text, at least one. Other sections are skipped.
pub fn certificates(pem: &str) -> Result<Vec<CertificateDer<'static>>, &'static str> {
    let found = sections(pem).map_err(|_| DAMAGED)?;
    if !found.is_empty() {
        Ok(found)
    } else if has_private_key(pem) {
        Err("it holds a private key and no certificate; are two files mixed up?")
    } else if pem.contains("BEGIN PKCS7") {
        Err("it is in the format PKCS #7; convert it with `openssl pkcs7 -print_certs`")
    } else if pem.contains("BEGIN TRUSTED CERTIFICATE") {
        Err("it is in a format of OpenSSL's own; convert it with `openssl x509 -clrtrust`")
    } else {
        Err("it holds no PEM certificate; one begins with the line -----BEGIN CERTIFICATE-----")
    }
}

/// The first private key of a text. Other sections are skipped.
pub fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    match sections(pem).map(|keys| keys.into_iter().next()) {
        Ok(Some(key)) => Ok(key),
        _ if pem.contains("ENCRYPTED") => Err(
            "the key is protected by a password; write it without one with `openssl pkey -in FILE -out FILE`",
        ),
        Err(_) => Err(DAMAGED),
        Ok(None) if pem.contains("CERTIFICATE") => {
            Err("it holds a certificate and no private key; are two files mixed up?")
        }
        Ok(None) => Err("it holds no private key in PEM"),
    }
}

/// Whether a text has a private key of any kind, also an encrypted or damaged one.
pub fn has_private_key(pem: &str) -> bool {
    pem.contains("PRIVATE KEY-----")
}

/// A certificate as PEM, with LF after each line.
pub fn encode(certificate: &CertificateDer<'_>) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    ::pem::encode_config(&Pem::new("CERTIFICATE", certificate.to_vec()), config)
}

fn sections<T: PemObject>(pem: &str) -> Result<Vec<T>, Error> {
    // The parser would silently skip a section that is indented, or follows a byte order mark.
    let lines: Vec<_> = text::entries(pem).map(|(line, _)| line).collect();
    T::pem_slice_iter(lines.join("\n").as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A certificate and its key, in PEM.
    fn authority() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["example.org".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    #[test]
    fn certificates_and_keys_are_read_however_they_were_saved() {
        let (certificate, key) = authority();
        let plain = format!("{certificate}{key}{certificate}");
        let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16 =
            |order: fn(u16) -> [u8; 2]| windows(&plain).encode_utf16().flat_map(order).collect();
        let files: [Vec<u8>; 10] = [
            plain.clone().into(),
            plain.trim_end().into(),
            plain.replace('\n', "\n    ").into(),
            format!("subject=Müller\n{plain}\n").into(),
            [b"subject=M\xfcller\n", plain.as_bytes()].concat(),
            plain.replace('\n', "\r").into(),
            windows(&plain).into(),
            [&certificate, &key, &certificate]
                .map(|it| windows(it))
                .concat()
                .into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        for file in files {
            let text = decode(&file).unwrap();
            let read: String = certificates(&text).unwrap().iter().map(encode).collect();
            assert_eq!(read, certificate.repeat(2), "{text}");
            assert_eq!(private_key(&text).as_ref(), Ok(&key), "{text}");
        }
    }
}
