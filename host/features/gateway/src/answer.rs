//! Checks that an answer of the service is of the expected kind, and has the errors that replace one. It must not know protocols.

use hostd_protocol::{CallError, Failure, FailureCode, Reply, Response};

/// The reply to a call.
pub(crate) fn reply(response: Response) -> Result<Reply, CallError> {
    match response {
        Response::Reply(reply) => Ok(reply),
        _ => Err(unexpected()),
    }
}

/// Error for an answer of the wrong kind.
pub(crate) fn unexpected() -> CallError {
    Failure::new(FailureCode::Fault, WRONG_KIND).into()
}

/// Takes the place of an answer for which there is no memory.
pub(crate) fn no_room() -> CallError {
    Failure::new(
        FailureCode::Timeout,
        "the node has no memory for this large answer at present; a write may have taken effect",
    )
    .into()
}

/// This is a fault of hostd itself.
pub(crate) const WRONG_KIND: &str =
    "the node produced an answer of the wrong kind; this is a fault in hostd, please report it";

/// The refusal of a request for which there is no memory.
pub(crate) fn overloaded() -> CallError {
    Failure::new(FailureCode::Overloaded, crate::admission::BUSY).into()
}
