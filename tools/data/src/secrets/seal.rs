//! Sealing: encrypts objects before they reach the cluster. Only the owner of the key file can read them.
//!
//! Sealed objects are age files (<https://age-encryption.org/v1>), which the program `age` can open too.

use std::fmt;

use age::x25519::Identity;
use age::{DecryptError, EncryptError};

/// Prefix of the tags of sealed objects.
pub(crate) const SEALED: &str = "sealed:";

/// Context string from which the key of the tags is derived.
const TAGS: &str = "hostd 2026-12 tags of sealed objects";

/// A key file, as `age-keygen` writes it. It may have several keys: the first one seals, and each of them unseals.
pub struct Key {
    identities: Vec<Identity>,
    /// Keys for computing tags, one for each identity.
    tags: Vec<[u8; 32]>,
}

impl fmt::Debug for Key {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The keys are never printed.
        formatter.write_str("Key")
    }
}

impl Key {
    /// Takes the lines of a key file that are no comments. `None` if there is no key, or another line.
    pub fn parse(keys: &[String]) -> Option<Self> {
        let identities: Option<Vec<Identity>> = keys.iter().map(|key| key.parse().ok()).collect();
        let tag_key = |key: &String| blake3::derive_key(TAGS, key.as_bytes());
        Some(Self {
            identities: identities.filter(|all| !all.is_empty())?,
            tags: keys.iter().map(tag_key).collect(),
        })
    }

    pub(crate) fn seal(&self, bytes: &[u8]) -> Result<Vec<u8>, EncryptError> {
        age::encrypt(&self.identities[0].to_public(), bytes)
    }

    pub(crate) fn unseal(&self, sealed: &[u8]) -> Result<Vec<u8>, DecryptError> {
        let mut keys = self.identities.iter();
        loop {
            let key = keys.next().ok_or(DecryptError::NoMatchingKeys)?;
            match age::decrypt(key, sealed) {
                Err(DecryptError::NoMatchingKeys) => {}
                unsealed => return unsealed,
            }
        }
    }

    /// The tag of an object. It shows whether the content has changed: sealing the same content twice gives different
    /// bytes. Without the key it tells nothing, not even whether two objects are equal.
    pub(crate) fn tag(&self, path: &str, bytes: &[u8]) -> String {
        tag(&self.tags[0], path, bytes)
    }

    /// Whether an owner of one of the keys sealed this content for this path. Anybody can encrypt for a public key, and
    /// everybody who may write can copy a sealed object to another path.
    pub(crate) fn is_genuine(&self, path: &str, bytes: &[u8], claimed: &str) -> bool {
        self.tags.iter().any(|key| tag(key, path, bytes) == claimed)
    }
}

fn tag(key: &[u8; 32], path: &str, bytes: &[u8]) -> String {
    let mut hasher = blake3::Hasher::new_keyed(key);
    hasher.update(path.as_bytes()).update(&[0]).update(bytes);
    format!("{SEALED}{}", hasher.finalize().to_hex())
}

#[cfg(test)]
#[expect(deprecated, reason = "these are the keys that `age-keygen` makes")]
mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    fn key(identities: &[&Identity]) -> Key {
        let keys = identities.iter().map(|identity| identity.to_string());
        let lines: Vec<_> = keys.map(|key| key.expose_secret().to_owned()).collect();
        Key::parse(&lines).unwrap()
    }

    #[test]
    fn every_key_of_a_file_unseals_so_that_keys_can_be_replaced() {
        let (old, new) = (Identity::generate(), Identity::generate());
        let (old_key, both) = (key(&[&old]), key(&[&new, &old]));
        let sealed = old_key.seal(b"hunter2").unwrap();
        assert_ne!(sealed, old_key.seal(b"hunter2").unwrap());
        assert_eq!(both.unseal(&sealed).unwrap(), b"hunter2");
        assert!(old_key.unseal(&both.seal(b"hunter2").unwrap()).is_err());
        assert!(old_key.unseal(b"hunter2").is_err());
        assert!(both.is_genuine("/a", b"x", &old_key.tag("/a", b"x")));
    }

    #[test]
    fn a_tag_depends_on_key_path_and_content() {
        let (one, other) = (key(&[&Identity::generate()]), key(&[&Identity::generate()]));
        let tag = one.tag("/a", b"x");
        assert_eq!(tag, one.tag("/a", b"x"));
        assert!(tag.len() <= 100);
        for differing in [
            one.tag("/b", b"x"),
            one.tag("/a", b"y"),
            other.tag("/a", b"x"),
        ] {
            assert_ne!(tag, differing);
        }
        assert!(one.is_genuine("/a", b"x", &tag));
        assert!(!one.is_genuine("/b", b"x", &tag) && !other.is_genuine("/a", b"x", &tag));
    }
}
