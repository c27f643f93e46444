//! Why a migration fails or begins again.

use crate::Fault;

/// Why a migration does not go on.
pub enum Halt {
    /// It fails on every replica, for this reason.
    Failed(String),
    /// It has to begin again. Only one with steps does.
    Restart(Restart),
    /// This node has failed.
    Fault(Fault),
}

/// Why a migration begins again.
pub enum Restart {
    /// Its changes do not fit into a patch.
    Copy,
    /// A write has changed a row that more rows look up than one command can convert again.
    Dependents,
}

impl Halt {
    /// Why the migration fails, if it cannot begin again.
    pub fn into_reason(self) -> Result<String, Fault> {
        match self {
            Self::Failed(reason) => Ok(reason),
            Self::Restart(_) => Ok("writes keep changing rows that very many others look up; look up fewer fields, or \
                                    deploy while these stay as they are"
                .into()),
            Self::Fault(fault) => Err(fault),
        }
    }
}

impl From<Fault> for Halt {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<String> for Halt {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}
