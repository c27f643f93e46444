//! A CA whose key is derived from a secret. Nodes that share the secret trust each other without exchanging a file.
//!
//! Each directory has its own certificate for that key. They are interchangeable, because a verifier reads only the name and
//! the key of a CA.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use hostd_files::TEXT_BYTES_MAX;
use hostd_protocol::NodeId;
use hostd_protocol::text::decode;
use p256::elliptic_curve::sec1::ToSec1Point as _;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use ring::hmac;
use time::{Duration, OffsetDateTime};

use crate::ca::{CERTIFICATE_MODE, KEY_MODE, self_signed};
use crate::credentials::{certificates, parse};
use crate::identity::cluster_of_authority;
use crate::{
    ADMIN, CA_FILE, CA_KEY_FILE, CertificateAuthority, Existing, LEAF_VALIDITY_DAYS, PkiError,
    Subject, certificate_file, files, mistaken_secret, node_stem, pem,
};

/// The cluster's name in certificates. It cannot follow from the secret, because it must outlast a rotation.
const NAME: &str = "cluster-secret";

/// Everybody who connects sees a signature by the CA, and can test guesses against it offline.
const SECRET_CHARS_MIN: usize = 32;

/// A P-256 key in PKCS #8 (RFC 5958, RFC 5915) has these bytes before its private and before its public part.
const BEFORE_PRIVATE: &[u8] = b"\x30\x81\x87\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\
    \x04\x6d\x30\x6b\x02\x01\x01\x04\x20";
const BEFORE_PUBLIC: &[u8] = b"\xa1\x44\x03\x42\x00";

/// The secret of a cluster, or several during a rotation. The first issues certificates, and all are trusted.
#[derive(Clone)]
pub struct ClusterSecret(Vec<String>);

impl std::fmt::Debug for ClusterSecret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ClusterSecret(..)")
    }
}

impl ClusterSecret {
    /// Reads secrets that are separated by white space: from the text itself, or with `@FILE` from a file.
    ///
    /// # Errors
    /// What is wrong, without any part of a secret.
    pub fn read(given: &str) -> Result<Self, String> {
        let text = match given.strip_prefix('@') {
            None => given.to_owned(),
            Some(path) => {
                let file = hostd_files::read(Path::new(path), TEXT_BYTES_MAX);
                let file =
                    file.map_err(|error| format!("cannot read the file after the @: {error}"))?;
                decode(&file).map_err(|error| format!("{path}: {error}"))?
            }
        };
        let secrets = split(&text);
        if secrets.is_empty()
            || secrets
                .iter()
                .any(|it| it.chars().count() < SECRET_CHARS_MIN)
        {
            let comment = if text.lines().any(|line| line.trim_start().starts_with('#')) {
                ", and a comment is not allowed"
            } else {
                ""
            };
            return Err(format!(
                "a secret needs at least {SECRET_CHARS_MIN} random characters without a space{comment}; make one with `openssl rand -hex 32`"
            ));
        }
        if given.starts_with('/') && Path::new(given).is_file() {
            return Err("this is the path of a file; write @ before it".into());
        }
        Ok(Self(secrets))
    }

    /// As [`mistaken_secret`], for any of the secrets.
    pub fn mistaken(&self) -> Option<&'static str> {
        self.0.iter().find_map(|secret| mistaken_secret(secret))
    }

    /// Makes `ca.pem` trust exactly these secrets, and the first one issue. If that is another one than before, the certificate of
    /// `node` is removed, so that [`provision`](crate::provision) issues it again, and [`ADMIN`] gets a new one.
    ///
    /// # Errors
    /// [`PkiError::Exists`] if the directory has a CA, but of none of the secrets. Nothing is changed then. With `is_unused`, a CA
    /// from another secret is replaced instead, so that a mistyped secret can be corrected.
    pub fn provide_authority(
        &self,
        directory: &Path,
        node: Option<NodeId>,
        is_unused: bool,
    ) -> Result<(), PkiError> {
        files::create_directory(directory)?;
        let lock = files::lock(directory)?;
        let (ca_path, key_path) = (directory.join(CA_FILE), directory.join(CA_KEY_FILE));
        let present = certificates(&ca_path)?;
        let keys = self.0.iter().map(|secret| derive_key(secret));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        // A CA that ends soon would shorten the certificates that it issues.
        let needed_until = OffsetDateTime::now_utc() + Duration::days(LEAF_VALIDITY_DAYS);
        let (mut wanted, mut is_known) = (String::new(), present.is_none());
        for key in &keys {
            let mut kept = None;
            for der in present.iter().flatten() {
                let certificate = parse(der, &ca_path)?;
                is_known |=
                    is_unused && cluster_of_authority(&certificate).as_deref() == Some(NAME);
                if certificate.public_key().subject_public_key.data.as_ref() == key.public_key_raw()
                {
                    is_known = true;
                    let lasts = certificate.validity().not_after.to_datetime() > needed_until;
                    kept = lasts.then(|| pem::encode(der));
                }
            }
            wanted += &match kept {
                Some(text) => text,
                None => self_signed(NAME, key)?.pem(),
            };
        }
        if !is_known {
            return Err(PkiError::Exists {
                path: ca_path,
                hint: "its authority is not from this --cluster-secret. Give the secret that the cluster was started with, or none \
                       if it had none. To change the secret, give the old and the new one",
            });
        }
        if files::read(&ca_path)?.as_ref() != Some(&wanted) {
            files::write(&ca_path, &wanted, CERTIFICATE_MODE)?;
        }
        let issuer = keys[0].serialize_pem();
        if files::read(&key_path)?.as_ref() != Some(&issuer) {
            // The key comes last, so that the next start finishes an interrupted change.
            for stem in node
                .map(node_stem)
                .iter()
                .map(String::as_str)
                .chain([ADMIN])
            {
                let path = certificate_file(directory, stem);
                match fs::remove_file(&path) {
                    Err(error) if error.kind() != ErrorKind::NotFound => {
                        return Err(PkiError::io("remove", &path)(error));
                    }
                    _ => {}
                }
            }
            files::write(&key_path, &issuer, KEY_MODE)?;
        }
        drop(lock);
        let authority = CertificateAuthority::open(directory)?;
        match authority.issue(&Subject::Client(ADMIN.into()), Existing::Refuse) {
            Ok(_) | Err(PkiError::Exists { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// The words of a text. A last line of wrapped Base64 that is too short for a secret belongs to the line before it.
fn split(text: &str) -> Vec<String> {
    let is_base64 = |word: &str| {
        let is_digit = |it: u8| it.is_ascii_alphanumeric() || b"+/=".contains(&it);
        word.len().is_multiple_of(4) && word.bytes().all(is_digit)
    };
    let is_full_line = |line: &str| {
        [64, 76].contains(&line.len())
            && is_base64(line)
            && !line.bytes().all(|it| it.is_ascii_hexdigit())
    };
    let mut secrets: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match secrets.last_mut() {
            Some(line)
                if word.len() < SECRET_CHARS_MIN && is_base64(word) && is_full_line(line) =>
            {
                *line += word;
            }
            _ => secrets.push(word.to_owned()),
        }
    }
    secrets
}

/// The CA's key. Every release must derive the same.
fn derive_key(secret: &str) -> Result<KeyPair, PkiError> {
    let secret = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    // One of 2³² candidates is too large for the curve.
    let key = (0..=u8::MAX).find_map(|attempt| {
        let candidate = hmac::sign(
            &secret,
            &[b"hostd cluster authority", &[attempt][..]].concat(),
        );
        p256::SecretKey::from_slice(candidate.as_ref()).ok()
    });
    let key = key.ok_or_else(|| PkiError::Tls("no key follows from this secret".into()))?;
    let public = key.public_key().to_sec1_point(false);
    let der = [
        BEFORE_PRIVATE,
        &key.to_bytes()[..],
        BEFORE_PUBLIC,
        public.as_bytes(),
    ]
    .concat();
    Ok(KeyPair::from_pkcs8_der_and_sign_algo(
        &der.into(),
        &PKCS_ECDSA_P256_SHA256,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Credentials, ServerNames, key_file, provision};

    const OLD: &str = "0123456789abcdef0123456789abcdef";
    const NEW: &str = "fedcba9876543210fedcba9876543210";

    fn start(directory: &Path, id: NodeId, secrets: &[&str]) -> Result<Credentials, PkiError> {
        let secret = ClusterSecret::read(&secrets.join("\r\n")).unwrap();
        secret.provide_authority(directory, Some(id), false)?;
        provision(directory, id, &ServerNames::default())
    }

    /// Whether the CA file in `judge` accepts the certificate of node `id` in `own`.
    fn trusts(judge: &Path, own: &Path, id: NodeId) -> bool {
        let stem = node_stem(id);
        let (certificate, key) = (certificate_file(own, &stem), key_file(own, &stem));
        Credentials::load(&judge.join(CA_FILE), &certificate, &key)
            .is_ok_and(|it| it.vouched_for().is_ok())
    }

    #[test]
    fn every_release_derives_the_same_key() {
        let public = hostd_protocol::hex(derive_key(OLD).unwrap().public_key_raw());
        assert_eq!(
            public,
            "04c77ee07cc4a97983ae6b40e5c105cf21de2a13817505126fbb207c4ba74468a5\
             d9cd3c8186055759d0337e4c6b1f6a131e8046833626900ce463c91d6a01f34a"
        );
    }

    #[test]
    fn nodes_trust_each_other_at_every_step_of_a_rotation() {
        let root = tempfile::tempdir().unwrap();
        let [one, two, old] = ["one", "two", "old"].map(|name| root.path().join(name));
        start(&two, 2, &[OLD]).unwrap();
        start(&old, 3, &[OLD]).unwrap();
        for secrets in [&[OLD][..], &[OLD, NEW], &[NEW, OLD], &[NEW]] {
            for (directory, id) in [(&one, 1), (&two, 2)] {
                start(directory, id, secrets).unwrap();
                assert!(
                    trusts(&one, &two, 2) && trusts(&two, &one, 1),
                    "{secrets:?}"
                );
            }
        }
        assert!(!trusts(&one, &old, 3));
    }

    #[test]
    fn an_authority_of_another_secret_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        start(directory.path(), 1, &[OLD]).unwrap();
        let files =
            || [CA_FILE, CA_KEY_FILE].map(|name| fs::read(directory.path().join(name)).unwrap());
        let before = files();
        let refused = start(directory.path(), 1, &[NEW]).unwrap_err().to_string();
        assert!(
            refused.contains("not from this --cluster-secret"),
            "{refused}"
        );
        start(directory.path(), 1, &[OLD]).unwrap();
        assert_eq!(files(), before);
    }

    #[test]
    fn a_node_that_never_joined_can_correct_its_secret_but_keeps_a_random_authority() {
        let root = tempfile::tempdir().unwrap();
        let [typo, right, random] = ["typo", "right", "random"].map(|name| root.path().join(name));
        start(&typo, 1, &[OLD]).unwrap();
        start(&right, 2, &[NEW]).unwrap();
        CertificateAuthority::init(&random).unwrap();
        let secret = ClusterSecret::read(NEW).unwrap();
        secret.provide_authority(&typo, Some(1), true).unwrap();
        start(&typo, 1, &[NEW]).unwrap();
        assert!(trusts(&right, &typo, 1));
        assert!(secret.provide_authority(&random, Some(1), true).is_err());
    }

    #[test]
    fn wrapped_base64_is_one_secret_unless_a_release_has_read_it_as_two() {
        let line = "Zm9v/mFy".repeat(8);
        let read = |text: String| ClusterSecret::read(&text).unwrap().0;
        assert_eq!(
            read(format!("{line}\r\nYmF6Cg==\r\n{OLD}")),
            [&format!("{line}YmF6Cg=="), OLD]
        );
        assert_eq!(read(format!("{line}\n{line}\n")), [&*line, &line]);
        assert!(ClusterSecret::read(&format!("{OLD}{OLD}\nword")).is_err());
    }

    #[test]
    fn a_short_secret_is_refused_and_not_quoted() {
        for given in ["", " ", "hunter2", &format!("{OLD} hunter2"), "@hunter2"] {
            assert!(!ClusterSecret::read(given).unwrap_err().contains("hunter2"));
        }
    }
}
