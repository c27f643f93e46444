//! Live queries in all frontends, and the expiry of tokens. The tests play the node.

mod events;
mod quic;
mod socket;
mod tokens;

use hostd_protocol::{CallError, Failure, FailureCode, Rejection, RejectionCode};

fn failure(code: FailureCode) -> CallError {
    Failure::new(code, "so").into()
}

fn not_found() -> Rejection {
    Rejection::new(RejectionCode::NotFound, "no such show")
}
