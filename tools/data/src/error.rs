//! The errors of all data tools.

use std::io;

use hostd_protocol::{CallError, Failure, FailureCode};

/// Why a tool did not succeed. The texts are for the user, and say what to do next.
#[derive(Debug)]
pub enum DataError {
    /// The cluster refused the request or could not answer it, or would refuse it.
    Call(CallError),
    /// Several things are wrong with the input: what they have in common, and each of them.
    Invalid(String, Vec<String>),
    /// An option is wrong, or names a file that cannot be used.
    Usage(String),
    /// An import cannot move the sequence of a table to where it should. To the user, this is an error of usage.
    Sequence(String),
    /// A replay has another result than the cluster had.
    Differs(String),
    /// The tool has done a part of its work, and left something out.
    Incomplete(String),
    /// The tool began and could not finish.
    Failed(String),
    /// Reading or writing failed.
    Io(io::Error),
}

impl DataError {
    /// A query, or another argument, has the wrong content.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::Call(Failure::new(FailureCode::InvalidArgument, message).into())
    }

    /// A node has answered another question than it was asked.
    pub fn unexpected() -> Self {
        Self::Failed(
            "the answer does not fit the question; use the hostctl of the nodes' version".into(),
        )
    }
}

impl From<CallError> for DataError {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<io::Error> for DataError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}
