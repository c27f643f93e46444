//! Errors that the client itself makes. Each says what to do. It must not know the client: callers pass what a message
//! names.

use std::fmt::Write;
use std::time::Duration;

use hostd_protocol::{ARGUMENTS_MAX, CallError, Failure, FailureCode, Limits, Revision};
use hostd_quic::Ended;

/// No node could be reached, so nothing was sent.
pub(crate) fn unreachable(addresses: &[(String, Option<Ended>)], after: Duration) -> CallError {
    let mut message = format!("no server answered within {}:", rounded(after));
    for (position, (address, why)) in addresses.iter().enumerate() {
        let separator = if position == 0 { "" } else { "," };
        // Writing to a string cannot fail.
        let _ = write!(message, "{separator} {address}");
        if let Some(why) = why {
            let _ = write!(message, " ({})", why.message());
        }
    }
    message.push_str("; start hostd there, or name other servers (-s, HOSTCTL_SERVER)");
    Failure::new(FailureCode::Unreachable, message).into()
}

/// The rest of a pipeline after a timeout.
pub(crate) fn not_sent() -> CallError {
    let message = "not sent, because earlier calls of its pipeline timed out; send it again";
    Failure::new(FailureCode::Unreachable, message).into()
}

/// The error if a server was reached, and dialling it again is useless.
pub(crate) fn refusal(address: &str, ended: &Ended) -> Option<CallError> {
    let (code, message) = match ended {
        Ended::Credentials(why) => (
            FailureCode::Unauthenticated,
            format!(
                "{address}: {why}; use a certificate that the cluster's authority has issued (--pki, or --ca, --cert and --key)"
            ),
        ),
        Ended::Protocol(_) => (
            FailureCode::Unsupported,
            format!(
                "{address} runs a hostd before 0.7, or is another server: upgrade the cluster, or use the client of its release"
            ),
        ),
        Ended::Closed(..) | Ended::Lost(_) => return None,
    };
    Some(Failure::new(code, message).into())
}

/// The request was sent, and no answer came before the deadline.
pub(crate) fn timeout(after: Duration, of_write: bool) -> CallError {
    let message = if of_write {
        format!(
            "no answer within {}; whether the call took effect is unknown. Repeat it with the same idempotency key: it takes effect once at most",
            rounded(after)
        )
    } else {
        format!("no answer within {}", rounded(after))
    };
    Failure::new(FailureCode::Timeout, message).into()
}

/// As [`timeout`], for a write without an idempotency key.
pub(crate) fn timeout_without_key(after: Duration) -> CallError {
    let message = format!(
        "no answer within {}; whether the call took effect is unknown. Check that before you repeat it. A call with an idempotency key (hostctl: --key) can be repeated safely",
        rounded(after)
    );
    Failure::new(FailureCode::Timeout, message).into()
}

/// As [`timeout`], for a change that the cluster would make again if it were repeated.
pub(crate) fn timeout_of_change(after: Duration) -> CallError {
    let message = format!(
        "no answer within {}; whether the change took effect is unknown: look at `hostctl status` before you repeat it",
        rounded(after)
    );
    Failure::new(FailureCode::Timeout, message).into()
}

/// A timeout, with the refusal of another attempt, which may name its cause.
pub(crate) fn after(timeout: &CallError, refusal: &CallError) -> CallError {
    let message = format!(
        "{}. Another attempt was refused: {}",
        timeout.message(),
        refusal.message()
    );
    Failure::new(FailureCode::Timeout, message).into()
}

/// The connection to a node ended before it answered a request that must not be sent twice.
pub(crate) fn lost(address: &str, why: &str) -> CallError {
    Failure::new(
        FailureCode::Timeout,
        format!(
            "the connection to {address} ended before its answer ({why}); whether the request took effect is unknown: look at `hostctl status` before you repeat it"
        ),
    )
    .into()
}

/// A watch cannot continue, because a node has lost its data and bootstrapped a new cluster.
pub(crate) fn other_cluster(address: &str) -> CallError {
    let first = Revision::start_of(0);
    let message = format!(
        "first={first}: {address} belongs to another cluster than when the watch began. Read the present state, and watch from there"
    );
    Failure::new(FailureCode::Compacted(first), message).into()
}

/// The arguments have more bytes than any cluster takes.
pub(crate) fn too_large(bytes: usize, bytes_max: usize) -> CallError {
    let limits = Limits::default();
    Failure::new(
        FailureCode::TooLarge,
        format!(
            "the arguments have {bytes} bytes; a call may have {}, or up to {bytes_max} where the cluster's limit \
             arguments_bytes_max was raised",
            limits.arguments_bytes_max
        ),
    )
    .into()
}

/// There are more arguments than a node decodes.
pub(crate) fn too_many(arguments: usize) -> CallError {
    Failure::new(
        FailureCode::TooLarge,
        format!("there are {arguments} arguments; a call may have {ARGUMENTS_MAX}"),
    )
    .into()
}

/// A plugin's component is too large to be sent in one piece.
pub(crate) fn component_too_large(bytes: usize, bytes_max: usize) -> CallError {
    Failure::new(
        FailureCode::TooLarge,
        format!("the component has {bytes} bytes; a dry run takes {bytes_max} at most"),
    )
    .into()
}

/// The answer does not belong to this kind of request.
pub(crate) fn unexpected() -> CallError {
    Failure::new(
        FailureCode::Fault,
        "the node's answer is not the one that this request has; do client and node have the same version?",
    )
    .into()
}

/// The client's settings are wrong.
pub(crate) fn setup(message: impl Into<String>) -> CallError {
    Failure::new(FailureCode::InvalidArgument, message).into()
}

/// A measured time, rounded to the setting that it comes from.
fn rounded(time: Duration) -> String {
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX - 9);
    format!("{:?}", Duration::from_millis(ms.div_ceil(10) * 10))
}
