//! The tokens of device cookies. A token is a random id with a MAC whose key is the account's hash. So every node can verify it
//! without keeping anything, it ends with the password, and it tells nothing about the password without the hash's salt.

use hostd_protocol::hex;
use hostd_schema::StoredHash;

use super::{PasswordTask, RIGHT};

/// Tells the browsers of one account apart.
pub type DeviceId = [u8; 8];

fn token_of(hash: &str, id: DeviceId) -> String {
    let key = blake3::derive_key("hostd device cookie", hash.as_bytes());
    let mac = blake3::keyed_hash(&key, &id);
    format!("{}.{}", hex(&id), hex(&mac.as_bytes()[..16]))
}

/// The token for a client whose password has got this word, if that is a new hash or a right attempt.
pub fn device_token(word: &str, id: DeviceId) -> Option<String> {
    let hash = match word.strip_prefix(RIGHT) {
        // A second hash replaces the first.
        Some(verdict) => verdict.split(' ').take(2).last()?,
        None => StoredHash::parse(word).map(|_| word)?,
    };
    Some(token_of(hash, id))
}

impl PasswordTask {
    /// Notes the device of an attempt, if the token was made for the account's present hash.
    pub fn recognise_device(&mut self, token: &str) {
        let (Self::Verify(attempt), Some((id, _))) = (self, token.split_once('.')) else {
            return;
        };
        let id = hostd_schema::from_hex(id).and_then(|it| DeviceId::try_from(it).ok());
        let hash = attempt.stored.as_ref().map_or("", |it| it.0.as_str());
        // Digests are compared in constant time. An unknown account takes as long as a known one.
        let digest = |text: &str| blake3::hash(text.as_bytes());
        attempt.device =
            id.filter(|id| digest(&token_of(hash, *id)) == digest(token) && !hash.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use super::super::{HashCost, PasswordAttempt};
    use super::*;

    fn device_of(token: &str, hash: Option<&str>) -> Option<DeviceId> {
        let mut task = PasswordTask::Verify(PasswordAttempt {
            account: [0; 32],
            text: String::new(),
            stored: hash.map(|it| (it.to_owned(), Vec::new())),
            device: None,
        });
        task.recognise_device(token);
        let PasswordTask::Verify(attempt) = task else {
            unreachable!()
        };
        attempt.device()
    }

    #[test]
    fn a_token_counts_only_for_the_hash_that_its_call_leaves() {
        let [old, new] = [1, 2].map(|salt| HashCost::OF_TESTS.hash("secret", &[salt; 16]));
        let id = [7; 8];
        for word in [
            new.clone(),
            format!("right {new}"),
            format!("right {old} {new} 01"),
        ] {
            let token = device_token(&word, id).unwrap();
            let found = [Some(&*new), Some(&*old), None].map(|it| device_of(&token, it));
            assert_eq!(found, [Some(id), None, None]);
            assert_eq!(device_of(&token.replacen('7', "8", 1), Some(&new)), None);
        }
        assert_eq!(device_of(&token_of("", id), None), None);
        for word in ["wrong", "empty", "too_short"] {
            assert_eq!(device_token(word, id), None);
        }
    }
}
