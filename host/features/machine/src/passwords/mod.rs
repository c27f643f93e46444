//! Passwords. The node that receives a call makes a [`PasswordTask`] of each, runs it, and logs the resulting word in the
//! password's place. The machine only checks that a node has done so: it never hashes while it applies an entry.
//!
//! It must not know: threads, where a salt comes from, and how often a client may guess.

pub(crate) mod commands;
mod devices;
mod hashing;
pub(crate) mod reads;

use hostd_protocol::hex;
use hostd_schema::{Scheme, StoredHash};

pub use self::devices::{DeviceId, device_token};
pub use self::hashing::HashCost;

/// The verdict on an attempt that has matched. The hash follows.
const RIGHT: &str = "right ";

/// What a node must do about one password. It has the password's text, so it has no `Debug`.
pub enum PasswordTask {
    /// Nothing: this is the word.
    Done(&'static str),
    /// To hash a new password.
    Hash(String),
    /// To verify an attempt.
    Verify(PasswordAttempt),
}

/// An attempt with the row that it is for.
pub struct PasswordAttempt {
    /// Stands for the account that the call names, whether it exists or not.
    pub account: [u8; 32],
    text: String,
    /// The stored hash and the primary key, if the row exists and has a valid hash.
    stored: Option<(String, Vec<u8>)>,
    device: Option<DeviceId>,
}

impl PasswordAttempt {
    /// See [`PasswordTask::recognise_device`].
    pub fn device(&self) -> Option<DeviceId> {
        self.device
    }
}

impl PasswordTask {
    fn scheme(&self) -> Option<Scheme> {
        let Self::Verify(attempt) = self else {
            return None;
        };
        Some(StoredHash::parse(&attempt.stored.as_ref()?.0)?.scheme)
    }

    /// Whether it verifies a hash with another cost, so that its time differs from that for an unknown account.
    pub fn is_imported(&self, cost: HashCost) -> bool {
        self.scheme().is_some_and(|it| it != cost.scheme())
    }

    /// The memory that it needs while it runs.
    pub fn memory_bytes(&self, cost: HashCost) -> usize {
        let kib = match self.scheme() {
            Some(Scheme::Argon2 { memory_kib, .. }) => memory_kib,
            _ => 0,
        };
        (kib.max(cost.memory_kib) as usize) << 10
    }

    /// Returns the word for the log, and whether an attempt has matched. It blocks its thread.
    #[hostd_planted::site("log-wrong-password")]
    pub fn run(&self, cost: HashCost, salt: &[u8; 16]) -> (String, bool) {
        let attempt = match self {
            Self::Done(word) => return ((*word).to_owned(), false),
            Self::Hash(text) => return (cost.hash(text, salt), false),
            Self::Verify(attempt) => attempt,
        };
        let stored = attempt.stored.as_ref();
        let hash = stored.and_then(|it| StoredHash::parse(&it.0));
        let word = match (cost.verify(&attempt.text, hash), stored) {
            (hashing::Verdict::Right, Some((hash, _))) => format!("{RIGHT}{hash}"),
            (hashing::Verdict::Outdated, Some((hash, key))) => {
                // The old hash has a random salt. With one that follows from it, overlapping logins make the same replacement.
                let salt =
                    blake3::derive_key("hostd salt of a replaced password hash", hash.as_bytes());
                let new = cost.hash(&attempt.text, &salt[..16]);
                format!("{RIGHT}{hash} {new} {}", hex(key))
            }
            _ => return ("wrong".into(), false),
        };
        (word, true)
    }
}
