//! Join tokens. Each admits one new node. The state has only a digest of the secret that proves a token.
//!
//! It must not know: certificates. That a token is used up is logged before one is issued.

use std::collections::{BTreeMap, BTreeSet};

use hostd_kernel::time::Moment;
use hostd_protocol::enroll::{ENROLLED_MAX, TOKEN_ID_BYTES_MAX, TOKEN_TTL_MAX_NS, TOKENS_MAX};
use hostd_protocol::{
    NodeId, Outcome, Policy, Rejection, RejectionCode, Reply, TimeNs, TokenChange,
};
use hostd_store::{Layers, Revision, Table};
use serde::{Deserialize, Serialize};

use super::policy::{Action, judge};
use crate::Fault;

const TOKENS: &[u8] = b"tokens";

/// All tokens, as one row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Tokens {
    tokens: BTreeMap<String, Token>,
    /// Nodes that have joined with a token. None of them can join with a token again, even after it was removed.
    enrolled: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Token {
    digest: [u8; 32],
    node: Option<NodeId>,
    expires: TimeNs,
}

impl Tokens {
    fn load(layers: &Layers) -> Result<Self, Fault> {
        let tokens = layers.value(&Table::System.key(&[TOKENS]))?;
        Ok(tokens.unwrap_or_default())
    }

    fn create(&mut self, id: String, token: Token) -> Result<(), Rejection> {
        let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
        if id.is_empty() || id.len() > TOKEN_ID_BYTES_MAX || !id.bytes().all(plain) {
            return invalid(
                "a token's id has 1 to 32 characters, all lower-case letters or digits",
            );
        }
        if self.tokens.contains_key(&id) {
            return refuse(
                "taken",
                "another token has this id; create one with another id",
            );
        }
        if let Some(node) = token.node {
            self.check_new(node)?;
        }
        if self.tokens.len() >= TOKENS_MAX {
            return refuse(
                "too_many",
                "the cluster has too many tokens; revoke some: hostctl token list",
            );
        }
        self.tokens.insert(id, token);
        Ok(())
    }

    fn use_up(&mut self, id: &str, digest: [u8; 32], node: NodeId) -> Result<(), Rejection> {
        let Some(token) = self.tokens.get(id).filter(|token| token.digest == digest) else {
            return refuse("bad_token", UNKNOWN);
        };
        if let Some(meant) = token.node.filter(|meant| *meant != node) {
            let message = format!("the token is for node {meant}, not for node {node}");
            return refuse("bad_token", &message);
        }
        self.check_new(node)?;
        if self.enrolled.len() >= ENROLLED_MAX {
            return refuse(
                "too_many",
                "the cluster has admitted as many nodes by tokens as it can remember; give this node a certificate with `hostctl pki issue`",
            );
        }
        self.tokens.remove(id);
        self.enrolled.insert(node);
        Ok(())
    }

    fn check_new(&self, node: NodeId) -> Result<(), Rejection> {
        if node == 0 {
            return invalid("node numbers start at 1");
        }
        if self.enrolled.contains(&node) {
            return refuse(
                "node_known",
                &format!(
                    "a token has admitted node {node} before, and tokens only admit new nodes; choose another --node-id"
                ),
            );
        }
        Ok(())
    }
}

/// The answer to every invalid token. It does not say whether the token ever existed.
const UNKNOWN: &str = "no such token: it was used or revoked, has expired, or is mistyped; create another with `hostctl token create`";

/// Changes the tokens, if the policy allows it.
pub(crate) fn change(
    layers: &mut Layers,
    policy: &Policy,
    cluster_version: u32,
    moment: &Moment<'_>,
    principal: &str,
    change: TokenChange,
) -> Result<Outcome, Fault> {
    let mut tokens = Tokens::load(layers)?;
    let before = tokens.clone();
    tokens.tokens.retain(|_, token| token.expires > moment.now);
    let administers = || judge(policy, cluster_version, principal, Action::Administer);
    let changed = match change {
        TokenChange::Use { id, digest, node } => tokens.use_up(&id, digest, node),
        TokenChange::Create {
            id,
            digest,
            node,
            ttl_ns,
        } => administers().and_then(|()| {
            if ttl_ns == 0 || ttl_ns > TOKEN_TTL_MAX_NS {
                return invalid("a token can be valid for at most 30 days, and for longer than 0");
            }
            let token = Token {
                digest,
                node,
                expires: moment.now.saturating_add(ttl_ns),
            };
            tokens.create(id, token)
        }),
        TokenChange::Revoke { id } => {
            administers().and_then(|()| match tokens.tokens.remove(&id) {
                Some(_) => Ok(()),
                None => Err(Rejection::new(
                    RejectionCode::NotFound,
                    "no such token; hostctl token list shows all",
                )),
            })
        }
    };
    if tokens != before {
        layers.set_value(Table::System.key(&[TOKENS]), &tokens, moment.revision);
    }
    Ok(changed.map(|()| Reply::Ok))
}

/// Ends all tokens.
pub(crate) fn revoke_all(layers: &mut Layers, revision: Revision) -> Result<(), Fault> {
    let mut tokens = Tokens::load(layers)?;
    if !std::mem::take(&mut tokens.tokens).is_empty() {
        layers.set_value(Table::System.key(&[TOKENS]), &tokens, revision);
    }
    Ok(())
}

/// Whether a token could be used at this time, or why not.
pub(crate) fn check(
    layers: &Layers,
    now: TimeNs,
    id: &str,
    digest: [u8; 32],
    node: NodeId,
) -> Result<Result<(), Rejection>, Fault> {
    let mut tokens = Tokens::load(layers)?;
    tokens.tokens.retain(|_, token| token.expires > now);
    Ok(tokens.use_up(id, digest, node))
}

/// The tokens that are valid at this time: their ids, the nodes that they are for, and when they expire.
pub(crate) fn valid(
    layers: &Layers,
    now: TimeNs,
) -> Result<impl Iterator<Item = (String, Option<NodeId>, TimeNs)> + use<>, Fault> {
    let tokens = Tokens::load(layers)?.tokens.into_iter();
    Ok(tokens
        .filter(move |(_, token)| token.expires > now)
        .map(|(id, token)| (id, token.node, token.expires)))
}

fn refuse<T>(code: &str, message: &str) -> Result<T, Rejection> {
    Err(Rejection::new(
        RejectionCode::Rejected(code.to_owned()),
        message,
    ))
}

fn invalid<T>(message: &str) -> Result<T, Rejection> {
    Err(Rejection::new(RejectionCode::InvalidArgument, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(node: Option<NodeId>) -> Token {
        Token {
            digest: [7; 32],
            node,
            expires: 100,
        }
    }

    #[test]
    fn a_token_can_be_used_once_and_only_for_its_node() {
        let mut tokens = Tokens::default();
        tokens.create("a".into(), token(Some(4))).unwrap();
        tokens.create("b".into(), token(None)).unwrap();
        assert!(tokens.create("a".into(), token(None)).is_err());
        assert!(tokens.create("A/".into(), token(None)).is_err());
        assert!(tokens.use_up("a", [8; 32], 4).is_err());
        assert!(tokens.use_up("a", [7; 32], 5).is_err());
        tokens.use_up("a", [7; 32], 4).unwrap();
        assert!(tokens.use_up("a", [7; 32], 4).is_err());
        assert!(tokens.use_up("b", [7; 32], 4).is_err(), "4 was taken in");
        assert!(tokens.create("c".into(), token(Some(4))).is_err());
        tokens.use_up("b", [7; 32], 5).unwrap();
    }
}
