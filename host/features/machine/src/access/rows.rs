//! The rows that have the access rules.

use hostd_protocol::Policy;
use hostd_store::{Key, Layers, Revision, Table};

use crate::Fault;

const ISSUERS: &[u8] = b"issuers";
const POLICY: &[u8] = b"policy";
const REVOKED: &[u8] = b"revoked";

fn key(name: &[u8]) -> Key {
    Table::System.key(&[name])
}

/// Saves a policy that replaces `before`. Revoked certificates and issuers have rows of their own.
pub(crate) fn save(policy: &Policy, before: &Policy, layers: &mut Layers, revision: Revision) {
    layers.set_value(key(POLICY), policy, revision);
    if policy.revoked != before.revoked {
        layers.set_value(key(REVOKED), &policy.revoked, revision);
    }
    if policy.issuers != before.issuers {
        layers.set_value(key(ISSUERS), &policy.issuers, revision);
    }
}

/// The policy that the rows have.
pub(crate) fn load(layers: &Layers) -> Result<Policy, Fault> {
    let policy: Policy = layers.value(&key(POLICY))?.unwrap_or_default();
    let revoked = layers.value(&key(REVOKED))?.unwrap_or_default();
    let issuers = layers.value(&key(ISSUERS))?.unwrap_or_default();
    Ok(Policy {
        revoked,
        issuers,
        ..policy
    })
}
