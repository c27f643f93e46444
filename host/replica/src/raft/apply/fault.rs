//! Why a node cannot apply the log any more. That concerns only this node: what the machine refuses, every node refuses,
//! and it is an outcome.

use std::{io, sync::Arc};

use hostd_machine::Fault;
use thiserror::Error;

use crate::advice;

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
    /// The machine, a file or a thread has failed.
    #[error("{0}")]
    Failed(Arc<str>),
}

impl ApplyFault {
    pub(super) fn failed(reason: impl ToString) -> Self {
        Self::Failed(reason.to_string().into())
    }
}

impl From<Fault> for ApplyFault {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Corrupt(_) => Self::Damaged(fault.to_string().into()),
            Fault::Storage(_) => Self::Io(fault.to_string().into()),
            other => Self::failed(other),
        }
    }
}

impl From<ApplyFault> for io::Error {
    fn from(fault: ApplyFault) -> Self {
        io::Error::other(fault)
    }
}
