//! Tells a retry from another call with the same idempotency key.

use hostd_protocol::cluster_version::VERSION_REQUEST_SCOPE;
use hostd_store::encode;
use serde::Serialize;
use serde_bytes::ByteBuf;

/// What is kept of a call with its idempotency key.
pub(super) type Fingerprint = [u8; 16];

const HALF: usize = size_of::<Fingerprint>() / 2;

/// The fingerprints by which a call is recognised.
#[derive(Clone, Copy)]
pub struct CallIdentity {
    /// As kept before [`VERSION_REQUEST_SCOPE`], whose keys outlast the upgrade: a hash of the arguments and of the command's
    /// name after its last dot.
    unscoped: Fingerprint,
    /// A hash of the call as it was written, and one of the call as it was resolved. A retry needs only one of them: it may
    /// spell the command differently, or a plugin may have been installed or removed since the first attempt.
    scoped: Option<Fingerprint>,
}

impl CallIdentity {
    /// `written` is the plugin and the command as the client has named them. `resolved` is the plugin and the database that
    /// they mean, if they mean any.
    pub fn new(
        written: (Option<&str>, &str),
        resolved: Option<(&str, u32)>,
        arguments: &[ByteBuf],
        cluster_version: u32,
    ) -> Self {
        let with_arguments = |command: &str| {
            let name = command.rsplit('.').next().unwrap_or_default();
            hash(&(name.to_ascii_lowercase(), arguments))
        };
        let (_, command) = written;
        let words = with_arguments(command);
        let unscoped = match resolved {
            Some((_, database @ 1..)) => with_arguments(&format!("@{database} {command}")),
            _ => words,
        };
        let scoped = (cluster_version >= VERSION_REQUEST_SCOPE).then(|| {
            let mut both = hash(&("written", written, words));
            if let Some(resolved) = resolved {
                both[HALF..].copy_from_slice(&hash(&("resolved", resolved, words))[HALF..]);
            }
            both
        });
        Self { unscoped, scoped }
    }

    /// What to keep of this call.
    pub(super) fn fingerprint(self) -> Fingerprint {
        self.scoped.unwrap_or(self.unscoped)
    }

    /// Whether this is the call of which `kept` was kept.
    pub(super) fn matches(self, kept: Fingerprint) -> bool {
        let shares_a_half =
            |own: Fingerprint| own[..HALF] == kept[..HALF] || own[HALF..] == kept[HALF..];
        kept == self.unscoped || self.scoped.is_some_and(shares_a_half)
    }
}

fn hash(value: &impl Serialize) -> Fingerprint {
    let hash = blake3::hash(&encode(value));
    *hash.as_bytes().first_chunk().expect("a hash has 32 bytes")
}
