//! Makes hashes with Argon2id, and verifies those of all schemes.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use hostd_schema::{Scheme, StoredHash};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use unicode_normalization::UnicodeNormalization;

const DIGEST_BYTES: usize = 32;

/// bcrypt ignores what follows.
const BCRYPT_BYTES_MAX: usize = 72;

/// The cost of the hashes that a node makes.
#[derive(Clone, Copy, Debug)]
pub struct HashCost {
    pub(super) memory_kib: u32,
    passes: u32,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Wrong,
    Right,
    /// Right, and the hash is to be replaced.
    Outdated,
}

/// The form in which a password is counted and hashed, so that all keyboards give the same one (RFC 8265, section 4.2).
pub(super) fn normalized(text: &str) -> String {
    text.nfc().collect()
}

impl HashCost {
    /// The minimum in OWASP's Password Storage Cheat Sheet.
    pub const OF_NODES: Self = Self {
        memory_kib: 19 << 10,
        passes: 2,
    };

    /// The least that Argon2 allows. It protects nothing.
    pub const OF_TESTS: Self = Self {
        memory_kib: 8,
        passes: 1,
    };

    pub(super) fn scheme(self) -> Scheme {
        Scheme::Argon2 {
            is_hybrid: true,
            memory_kib: self.memory_kib,
            passes: self.passes,
            lanes: 1,
        }
    }

    pub(super) fn hash(self, text: &str, salt: &[u8]) -> String {
        let digest = derive(self.scheme(), &normalized(text), salt, DIGEST_BYTES);
        StoredHash::argon2id_text(self.memory_kib, self.passes, salt, &digest)
    }

    /// Without a hash it does the same work as for a wrong password.
    pub(super) fn verify(self, text: &str, hash: Option<StoredHash>) -> Verdict {
        let exists = hash.is_some();
        let StoredHash {
            scheme,
            salt,
            digest,
        } = hash.unwrap_or_else(|| StoredHash {
            scheme: self.scheme(),
            salt: vec![0; 16],
            digest: vec![0; DIGEST_BYTES],
        });
        let matches = |text: &str| {
            bool::from(derive(scheme, text, &salt, digest.len()).ct_eq(&digest)) && exists
        };
        let normal = normalized(text);
        // bcrypt has not verified the end of a long text. A new hash of it would make a typo there the password.
        let outdated = |text: &str| match scheme {
            Scheme::Bcrypt {
                is_of_sha256: false,
                ..
            } if text.len() >= BCRYPT_BYTES_MAX => Verdict::Right,
            _ => Verdict::Outdated,
        };
        match (matches(&normal), scheme == self.scheme()) {
            (true, true) => Verdict::Right,
            (true, false) => outdated(&normal),
            // Other systems hash the text as it was typed.
            _ if normal != text && matches(text) => outdated(text),
            _ => Verdict::Wrong,
        }
    }
}

/// The parameters must be those of a [`StoredHash`] that was parsed.
fn derive(scheme: Scheme, text: &str, salt: &[u8], length: usize) -> Vec<u8> {
    const CHECKED: &str = "the parser has checked the parameters";
    let mut digest = vec![0; length];
    match scheme {
        Scheme::Argon2 {
            is_hybrid,
            memory_kib,
            passes,
            lanes,
        } => {
            let algorithm = if is_hybrid {
                Algorithm::Argon2id
            } else {
                Algorithm::Argon2i
            };
            let params = Params::new(memory_kib, passes, lanes, Some(length)).expect(CHECKED);
            let mut memory = vec![Block::new(); params.block_count()];
            Argon2::new(algorithm, Version::V0x13, params)
                .hash_password_into_with_memory(text.as_bytes(), salt, &mut digest, &mut memory[..])
                .expect(CHECKED);
        }
        Scheme::Bcrypt { cost, is_of_sha256 } => {
            let mut key = if is_of_sha256 {
                hostd_protocol::hex(&Sha256::digest(text))
            } else {
                text.to_owned()
            }
            .into_bytes();
            key.push(0);
            key.truncate(BCRYPT_BYTES_MAX);
            digest.copy_from_slice(
                &bcrypt::bcrypt(cost, salt.try_into().expect(CHECKED), &key)[..length],
            );
        }
        Scheme::Pbkdf2 { rounds } => {
            pbkdf2::pbkdf2_hmac::<Sha256>(text.as_bytes(), salt, rounds, &mut digest);
        }
    }
    digest
}

#[cfg(test)]
mod tests {
    use super::*;

    const COST: HashCost = HashCost::OF_TESTS;

    fn verify(text: &str, hash: &str) -> Verdict {
        COST.verify(text, Some(StoredHash::parse(hash).unwrap()))
    }

    #[test]
    fn a_password_matches_in_either_form_of_unicode_and_is_not_truncated() {
        let long = "x".repeat(1000);
        let hash = COST.hash(&format!("gru\u{308}n{long}a"), &[1; 16]);
        assert_eq!(verify(&format!("gr\u{fc}n{long}a"), &hash), Verdict::Right);
        assert_eq!(verify(&format!("gr\u{fc}n{long}b"), &hash), Verdict::Wrong);
        assert_eq!(COST.verify("any", None), Verdict::Wrong);
    }

    #[test]
    fn a_hash_of_bcrypt_is_kept_if_it_has_not_verified_the_whole_attempt() {
        let of_100_bytes = "$2b$04$gkFSfj/u35wxUMrHPRMrUul.AJloDLhFHj0mWh0B3JHtz.4v5xlri";
        for (length, end) in [(100, ""), (72, ""), (72, "typo")] {
            assert_eq!(
                verify(&("x".repeat(length) + end), of_100_bytes),
                Verdict::Right
            );
        }
        assert_eq!(verify(&"x".repeat(71), of_100_bytes), Verdict::Wrong);
    }

    /// Django and Python's bcrypt have made these hashes, of a text that is not normalised.
    #[test]
    fn hashes_of_other_systems_match_and_are_outdated() {
        for hash in [
            "$2b$04$Cj4U6.TWeJWpYQzTJ.Ym3u4tI0hgDC9o/.IqKToFmIQ4nNSvttoHe",
            "pbkdf2_sha256$100$T2G0HJzPAUALHbxWbNLuI6$7iKbPTLEnMuUv3kSkYCE2UykBhxvjz75aZHWBVyDhjE=",
            "bcrypt$$2b$04$duCGHY5DH4p446GNdUBm5./xlvAquKjZBVNVjURKZXQcePgMRhuty",
            "bcrypt_sha256$$2b$04$jXag/cwKBv2GuSRQKO8axuOMPcCUnL.r2YDSYMOHJGyT9dJgaxsY2",
            "argon2$argon2id$v=19$m=64,t=2,p=8$bU1qdm1MR1VTa2dOY3l5NHRMRjROdw$0spFcJkfjjB2UE4vjNN7UqG7Z9DQsYay2TlfzkVB/6I",
        ] {
            assert_eq!(
                verify("gru\u{308}ner Tee", hash),
                Verdict::Outdated,
                "{hash}"
            );
            assert_eq!(verify("gru\u{308}ner Tea", hash), Verdict::Wrong, "{hash}");
        }
    }
}
