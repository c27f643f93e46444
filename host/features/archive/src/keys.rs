//! The keys of age (<https://age-encryption.org/v1>), classic and post-quantum. It must not know what they encrypt.
//!
//! No message quotes a file, or a value that may be a private key.

#![expect(deprecated, reason = "`age-keygen` makes X25519 keys by default")]

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use age::{EncryptError, Encryptor, Identity, Recipient, pq, x25519};
use hostd_files::TEXT_BYTES_MAX;
use hostd_protocol::text;

/// Every object has a header for each.
const RECIPIENTS_MAX: usize = 64;

const NOT_PUBLIC: &str =
    "a private key, which nodes must not have; give its public key, from `age-keygen -y FILE`";

/// The public keys for which objects are encrypted. Without any, they are not.
#[derive(Clone, Default)]
pub struct Recipients(Vec<(String, Arc<dyn Recipient + Send + Sync>)>);

/// The private keys with which objects are read.
#[derive(Clone, Default)]
pub struct Identities(Vec<Arc<dyn Identity + Send + Sync>>);

fn is_private(text: &str) -> bool {
    let text = text.to_ascii_uppercase();
    ["AGE-SECRET-KEY-1", "AGE-SECRET-KEY-PQ-1", "PRIVATE KEY--"]
        .iter()
        .any(|mark| text.contains(mark))
}

/// The lines of a key file that are no comments, in any encoding that editors and Windows save.
pub fn read_key_file(file: &Path) -> Result<Vec<String>, String> {
    let name = file.to_string_lossy();
    if is_private(&name) {
        return Err("a private key was given in place of a file; name a file that has it".into());
    }
    let failed = |error: &dyn fmt::Display| format!("the key file {name}: {error}");
    let bytes = hostd_files::read(file, TEXT_BYTES_MAX).map_err(|error| failed(&error))?;
    let text = text::decode(&bytes).map_err(|error| failed(&error))?;
    Ok(text::entries(&text).map(|(key, _)| key.into()).collect())
}

impl Recipients {
    /// Each value is a public key (`age1…`), or a file with one on each line.
    pub fn parse(values: &[String]) -> Result<Self, String> {
        let mut all = Self::default();
        for value in values.iter().map(|value| value.trim()) {
            if is_private(value) {
                return Err(format!("a recipient is {NOT_PUBLIC}"));
            } else if all.add(value) {
                continue;
            } else if matches!(Path::new(value).try_exists(), Ok(false)) {
                return Err(format!(
                    "the recipient {value:?} is neither a public key of age (age1…) nor a file; \
                     make a key with `age-keygen -o FILE`"
                ));
            }
            let keys = read_key_file(Path::new(value))?;
            if keys.iter().any(|key| is_private(key)) {
                return Err(format!("{value} has {NOT_PUBLIC}"));
            } else if keys.is_empty() || !keys.iter().all(|key| all.add(key)) {
                return Err(format!(
                    "{value} has no public key of age (age1…), or a line that is none"
                ));
            }
        }
        if all.0.len() > RECIPIENTS_MAX {
            return Err(format!("at most {RECIPIENTS_MAX} recipients are possible"));
        }
        match all.encryptor() {
            Ok(_) => Ok(all),
            Err(EncryptError::IncompatibleRecipients { .. }) => {
                Err("either all recipients are post-quantum keys (age1pq1…), or none".into())
            }
            Err(error) => Err(format!("the recipients cannot be used: {error}")),
        }
    }

    /// Returns whether the text is a key.
    fn add(&mut self, text: &str) -> bool {
        let key: Arc<dyn Recipient + Send + Sync> = match text.parse::<x25519::Recipient>() {
            Ok(key) => Arc::new(key),
            Err(_) => match text.parse::<pq::Recipient>() {
                Ok(key) => Arc::new(key),
                Err(_) => return false,
            },
        };
        if self.0.iter().all(|(known, _)| known != text) {
            self.0.push((text.into(), key));
        }
        true
    }

    /// The public keys.
    pub fn to_strings(&self) -> Vec<String> {
        self.0.iter().map(|(text, _)| text.clone()).collect()
    }

    /// Whether objects are stored without encryption.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn encryptor(&self) -> Result<Option<Encryptor>, EncryptError> {
        if self.is_empty() {
            return Ok(None);
        }
        let keys = self.0.iter().map(|(_, key)| &**key as &dyn Recipient);
        Encryptor::with_recipients(keys).map(Some)
    }
}

impl Identities {
    /// Reads key files as `age-keygen` writes them. Each may have several keys.
    pub fn read(files: &[PathBuf]) -> Result<Self, String> {
        let mut all = Self::default();
        for file in files {
            let keys = read_key_file(file)?;
            if keys.is_empty() || !keys.iter().all(|key| all.add(key)) {
                return Err(format!(
                    "{} has no private key of age, or a line that is none; name the file that `age-keygen -o FILE` made",
                    file.display()
                ));
            }
        }
        Ok(all)
    }

    /// Returns whether the text is a key.
    fn add(&mut self, text: &str) -> bool {
        if let Ok(key) = text.parse::<x25519::Identity>() {
            self.0.push(Arc::new(key));
        } else if let Ok(key) = text.parse::<pq::Identity>() {
            self.0.push(Arc::new(key));
        } else {
            return false;
        }
        true
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &dyn Identity> {
        self.0.iter().map(|key| &**key as &dyn Identity)
    }
}

impl fmt::Debug for Recipients {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Recipients({:?})", self.to_strings())
    }
}

impl fmt::Debug for Identities {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Identities({})", self.0.len())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use age::secrecy::ExposeSecret as _;

    use super::*;

    /// A private key and its public key.
    pub(crate) fn classic() -> (String, String) {
        let key = x25519::Identity::generate();
        (
            key.to_string().expose_secret().into(),
            key.to_public().to_string(),
        )
    }

    pub(crate) fn post_quantum() -> (String, String) {
        let key = pq::Identity::generate();
        (
            key.to_string().expose_secret().into(),
            key.to_public().to_string(),
        )
    }

    fn in_file<T>(content: impl AsRef<[u8]>, read: impl FnOnce(&str) -> T) -> T {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        read(file.path().to_str().unwrap())
    }

    pub(crate) fn identities(content: impl AsRef<[u8]>) -> Result<Identities, String> {
        in_file(content, |file| Identities::read(&[file.into()]))
    }

    fn refusal(recipient: &str) -> String {
        Recipients::parse(&[recipient.into()]).unwrap_err()
    }

    #[test]
    fn files_are_read_as_windows_saves_them() {
        let ((private, public), (_, other)) = (classic(), classic());
        let saved = |keys: &str| {
            let text = format!("\u{feff}# created: today\r\n\r\n{keys} \r\n");
            [
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                text.into_bytes(),
            ]
        };
        for file in saved(&private) {
            assert_eq!(format!("{:?}", identities(file)), "Ok(Identities(1))");
        }
        for file in saved(&format!("{other}\r\n{public}")) {
            let all = in_file(file, |file| {
                Recipients::parse(&[public.clone(), file.into()])
            });
            assert_eq!(all.unwrap().to_strings(), [&*public, &*other]);
        }
    }

    #[test]
    fn a_private_key_in_the_wrong_place_is_refused_and_not_shown() {
        let (private, _) = classic();
        for error in [
            refusal(&private),
            refusal(&format!("# created: today\n{}", private.to_lowercase())),
            in_file(&private, refusal),
            Identities::read(&[(&private).into()]).unwrap_err(),
            identities(&private[..70]).unwrap_err(),
        ] {
            assert!(error.contains("private key"), "{error}");
            assert!(!error.to_uppercase().contains(&private[20..40]), "{error}");
        }
    }

    #[test]
    fn a_mistake_never_turns_encryption_off() {
        let (_, public) = classic();
        for value in ["", &public[..50], "no/such/file"] {
            assert!(refusal(value).contains("neither a public key"), "{value}");
        }
        for content in ["", "# comment", &format!("{public}\nage1typo")] {
            assert!(in_file(content, refusal).contains("has no public key"));
        }
        let mixed = Recipients::parse(&[public, post_quantum().1]).unwrap_err();
        assert!(mixed.starts_with("either all recipients"), "{mixed}");
    }
}
