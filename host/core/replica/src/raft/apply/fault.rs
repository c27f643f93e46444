//! Why a node cannot apply the log any more. That concerns only this node: what the machine refuses, every node refuses,
//! and it is an outcome.

use std::{io, sync::Arc};

use hostd_machine::Fault;
use thiserror::Error;

use crate::{advice, config::ReplicaConfig};

/// This node cannot apply any more.
#[derive(Clone, Debug, Error)]
pub(crate) enum ApplyFault {
    /// Log and state do not belong together. Raft skips entries only if the log has lost some that it had, or has them
    /// from another history.
    #[error(
        "the log does not continue this node's state. Its directory is an old copy, or its disk has lost writes. Nothing \
         was changed: start it again with --recover"
    )]
    Gap,
    /// The state's file is not what was written.
    #[error("{0}. {advice}", advice = advice::DAMAGE)]
    Damaged(Arc<str>),
    /// The state's file could not be read or written.
    #[error("{0}. {advice}", advice = advice::IO_ERROR)]
    Io(Arc<str>),
    /// The log needs another version of hostd.
    #[error("{0}")]
    Unsupported(Arc<str>),
    /// A command has ended in a panic or a fault that may be the same on every node.
    #[error("cannot apply {what}: {reason}")]
    Command {
        what: Arc<str>,
        reason: Arc<str>,
        /// The previous process has ended at the same command.
        is_repeated: bool,
    },
    /// The machine, a file or a thread has failed.
    #[error("{0}")]
    Failed(Arc<str>),
}

impl ApplyFault {
    /// The last words of a node with this fault.
    pub(crate) fn explain(&self, config: &ReplicaConfig) -> String {
        match self {
            Self::Damaged(_) | Self::Io(_) => format!("{}: {self}", config.state_file.display()),
            Self::Command {
                is_repeated: true, ..
            } => {
                let command = advice::recover_entry(&config.state_file, config.id);
                let advice = advice::bad_entry(&command);
                format!("{self}\n\nThis node has stopped at this command before.\n{advice}")
            }
            Self::Command { .. } => {
                format!(
                    "{self}\nStart this node again. If it stops at the same command, it says what to do"
                )
            }
            Self::Gap | Self::Unsupported(_) | Self::Failed(_) => self.to_string(),
        }
    }

    pub(super) fn failed(reason: impl ToString) -> Self {
        Self::Failed(reason.to_string().into())
    }
}

impl From<Fault> for ApplyFault {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Corrupt(_) => Self::Damaged(fault.to_string().into()),
            Fault::Storage(_) => Self::Io(fault.to_string().into()),
            Fault::Engine(_) => Self::Unsupported(fault.to_string().into()),
            Fault::Internal(bug) => Self::failed(format!(
                "internal error: {bug}. This is a bug in hostd: please report it"
            )),
            other => Self::failed(other),
        }
    }
}

impl From<ApplyFault> for io::Error {
    fn from(fault: ApplyFault) -> Self {
        io::Error::other(fault)
    }
}
