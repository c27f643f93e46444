//! The reasons why a node does not start. Every part that has a role in a start uses them, so this module must not know any
//! of these parts.

use std::path::PathBuf;

use hostd_pki::{Identity, PkiError};
use hostd_protocol::NodeId;
use thiserror::Error;

use crate::config::ConfigError;

/// Why a node did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// The configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Certificates.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// The certificate belongs to another node or a client.
    #[error(
        "the certificate belongs to {found}, not to node {node}; \
         issue one with `hostctl pki issue --node {node}`"
    )]
    WrongCertificate {
        /// The identity in the certificate.
        found: Identity,
        /// This node.
        node: NodeId,
    },
    /// The address.
    #[error(transparent)]
    Bind(#[from] hostd_gateway::BindError),
    /// The data directory.
    #[error("data directory {}: {detail}", path.display())]
    DataDir {
        /// The directory.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// Another process uses the data directory.
    #[error("data directory {}: in use by another hostd; stop it, or choose another --data or --node-id", path.display())]
    DataInUse {
        /// The directory.
        path: PathBuf,
    },
    /// The state database.
    #[error("{}: {detail}. {}", path.display(), advice(*damage))]
    State {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
        /// The file is damaged.
        damage: bool,
    },
    /// The log database, or log and state together.
    #[error("{detail}. {}", advice(*damage))]
    Log {
        /// What is wrong, and with which file.
        detail: String,
        /// The files are damaged.
        damage: bool,
    },
    /// The data is not damaged, and must not be used any more. Found only with `--recover`.
    #[error("{0}")]
    Outdated(String),
    /// The data is not damaged, and differs from what the cluster has committed.
    #[error("this node's log contradicts the log of the other members")]
    Contradicted,
    /// The other members belong to a new cluster, made with `hostd recover-cluster`.
    #[error("the other members belong to a new cluster")]
    Superseded {
        /// Their addresses.
        others: Vec<String>,
    },
    /// The data cannot be used, and cannot be set aside either.
    #[error("{reason}. --recover: {why}. Nothing was changed")]
    CannotRecover {
        /// Why the data cannot be used.
        reason: String,
        /// Why it is not set aside.
        why: String,
    },
    /// The cluster refuses this node.
    #[error("{0}")]
    Formation(String),
    /// A fault before the node was ready.
    #[error("{0}")]
    Fault(String),
    /// The operating system.
    #[error("{0}")]
    System(#[from] std::io::Error),
    /// The engine.
    #[error(transparent)]
    Engine(#[from] hostd_machine::Fault),
}

/// What an operator can do if a node cannot use its data.
fn advice(damage: bool) -> &'static str {
    if damage {
        "Nothing was changed. If the other nodes work, start this one again with --recover: it sets this data aside and \
         copies everything from them"
    } else {
        "Nothing was changed"
    }
}

impl StartError {
    /// Whether `--recover` helps.
    pub fn calls_for_recovery(&self) -> bool {
        match self {
            Self::State { damage, .. } | Self::Log { damage, .. } => *damage,
            Self::Outdated(_) | Self::Contradicted | Self::Superseded { .. } => true,
            _ => false,
        }
    }
}
