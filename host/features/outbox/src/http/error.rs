//! Makes a line for operators of an error of the network.

use std::error::Error;
use std::io;

use hostd_protocol::text::{one_line, shortened};
use rustls::{AlertDescription, CertificateError};

/// Characters of an error.
const ERROR_CHARS_MAX: usize = 200;

/// Names the deepest cause: the others only say which layer has passed it on.
pub(super) fn describe(what: &str, mut error: &(dyn Error + 'static)) -> String {
    while let Some(deeper) = cause(error) {
        error = deeper;
    }
    let line = match error.downcast_ref().and_then(certificate_advice) {
        Some(advice) => format!("{what}: {advice}"),
        None => format!("{what}: {}", one_line(&error.to_string())),
    };
    shortened(&line, ERROR_CHARS_MAX).into_owned()
}

/// The `source` of an I/O error skips the error that it wraps.
fn cause<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

fn certificate_advice(error: &rustls::Error) -> Option<&'static str> {
    const UNTRUSTED: &str = "the server's certificate is not trusted; start the nodes with it or its CA in \
                             SSL_CERT_FILE, or for an endpoint use --ca";
    let error = match error {
        rustls::Error::InvalidCertificate(error) => error,
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            return Some(
                "the server wants a client certificate; for an endpoint use --client-certificate",
            );
        }
        _ => return None,
    };
    Some(match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => UNTRUSTED,
        // rustls does not export the type of this error.
        CertificateError::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            UNTRUSTED
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the server's certificate has expired; renew it, or correct this node's clock"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the server's certificate is not valid yet; check this node's clock"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "the server's certificate is not for the URL's host; correct the URL, or add the host to its subjectAltName"
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the server's certificate is not for servers; issue it with the extendedKeyUsage serverAuth"
        }
        _ => return None,
    })
}
