//! When a client's certificate was issued. Revoking a client's certificates refuses those that were issued until then.
//!
//! The start of a certificate's validity does not say it: hostd's own certificates are valid from earlier on, for clocks that
//! disagree. Therefore clients' certificates have the extension `privateKeyUsagePeriod` (RFC 3280, section 4.2.1.4), which
//! begins when key and certificate are made. Without it, as in certificates of another PKI or of an older hostd, the start of
//! the validity counts.

use rcgen::CustomExtension;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::OID_X509_EXT_PRIVATE_KEY_USAGE_PERIOD;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use crate::PkiError;

/// The same identifier as rcgen takes it.
const USAGE_PERIOD: [u64; 4] = [2, 5, 29, 16];

/// DER of the extension up to its time: a sequence of 17 bytes, in it `notBefore`, which has the tag `[0]` and 15 bytes.
const HEAD: [u8; 4] = [0x30, 17, 0x80, TIME_BYTES];

/// Length of a time such as `20261122044957Z`.
const TIME_BYTES: u8 = 15;

/// The tag of a `GeneralizedTime`.
const GENERALIZED_TIME: u8 = 0x18;

/// The extension of a certificate that is issued at this time.
pub(crate) fn extension(now: OffsetDateTime) -> CustomExtension {
    let time = format!(
        "{:04}{:02}{:02}{:02}{:02}{:02}Z",
        now.year(),
        u8::from(now.month()),
        now.day(),
        now.hour(),
        now.minute(),
        now.second()
    );
    let content = [&HEAD[..], time.as_bytes()].concat();
    CustomExtension::from_oid_content(&USAGE_PERIOD, content)
}

/// When a certificate was issued.
pub(crate) fn issued(certificate: &X509Certificate<'_>) -> OffsetDateTime {
    let extension = certificate
        .get_extension_unique(&OID_X509_EXT_PRIVATE_KEY_USAGE_PERIOD)
        .ok()
        .flatten();
    let time = extension.and_then(|extension| {
        let time = extension.value.strip_prefix(&HEAD[..])?;
        let time = [&[GENERALIZED_TIME, TIME_BYTES][..], time].concat();
        Some(ASN1Time::from_der(&time).ok()?.1.to_datetime())
    });
    time.unwrap_or_else(|| certificate.validity().not_before.to_datetime())
}

/// The second in which a certificate in DER was issued, since the Unix epoch.
///
/// # Errors
/// It is not a certificate.
pub fn issued_at(der: &[u8]) -> Result<u64, PkiError> {
    let (_, certificate) = X509Certificate::from_der(der)
        .map_err(|error| PkiError::NoIdentity(format!("not an X.509 certificate: {error}")))?;
    Ok(u64::try_from(issued(&certificate).unix_timestamp()).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use time::Duration;

    use super::*;

    fn certificate(extension: Option<CustomExtension>) -> Vec<u8> {
        let mut parameters = CertificateParams::default();
        parameters.not_before = OffsetDateTime::UNIX_EPOCH + Duration::days(20_000);
        parameters.custom_extensions.extend(extension);
        let key = KeyPair::generate().unwrap();
        parameters.self_signed(&key).unwrap().der().to_vec()
    }

    #[test]
    fn a_certificate_tells_the_second_in_which_it_was_issued() {
        let now = OffsetDateTime::UNIX_EPOCH + Duration::seconds(1_795_323_597);
        let told = certificate(Some(extension(now)));
        assert_eq!(issued_at(&told).unwrap(), 1_795_323_597);
    }

    #[test]
    fn without_a_time_of_issue_the_start_of_the_validity_counts() {
        let start = 20_000 * 24 * 3_600;
        assert_eq!(issued_at(&certificate(None)).unwrap(), start);
        // Not a period that begins at some time.
        let no_month = [&HEAD[..], b"20261322044957Z"].concat();
        for content in [vec![], vec![0x30, 0], no_month] {
            let odd = CustomExtension::from_oid_content(&USAGE_PERIOD, content);
            assert_eq!(issued_at(&certificate(Some(odd))).unwrap(), start);
        }
    }
}
