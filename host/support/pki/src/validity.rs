//! The time in which a certificate is valid.

use std::fmt;
use std::path::Path;

use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use crate::error::rfc3339;
use crate::{files, pem};

/// The first and the last moment at which others accept a certificate.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    not_before: OffsetDateTime,
    pub(crate) not_after: OffsetDateTime,
}

impl Validity {
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        Self {
            not_before: certificate.validity().not_before.to_datetime(),
            not_after: certificate.validity().not_after.to_datetime(),
        }
    }

    pub(crate) fn of_der(der: &[u8]) -> Option<Self> {
        Some(Self::of(&X509Certificate::from_der(der).ok()?.1))
    }

    /// That of each certificate in a PEM text; empty if it is damaged. A chain has its leaf first.
    pub fn in_pem(text: &str) -> Vec<Self> {
        let certificates = pem::certificates(text).into_iter().flatten();
        certificates.filter_map(|der| Self::of_der(&der)).collect()
    }

    /// As [`Validity::in_pem`]. Empty unless this is a regular file that can be read.
    pub fn in_file(path: &Path) -> Vec<Self> {
        match path.is_file().then(|| files::read(path)) {
            Some(Ok(Some(pem))) => Self::in_pem(&pem),
            _ => Vec::new(),
        }
    }

    /// Whether its first moment has come, by this machine's clock.
    pub fn has_begun(&self) -> bool {
        self.not_before <= OffsetDateTime::now_utc()
    }

    /// Whether the certificate is valid now.
    pub fn is_current(&self) -> bool {
        (self.not_before..=self.not_after).contains(&OffsetDateTime::now_utc())
    }
}

impl fmt::Display for Validity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, last) = (rfc3339(self.not_before), rfc3339(self.not_after));
        write!(formatter, "from {first} to {last}")
    }
}
