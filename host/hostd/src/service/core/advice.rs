//! Adds to a refusal for a limit how much that limit is, and which command changes it. Adds to the error of a request that has
//! waited in vain which command holds it up.
//!
//! This is done when a client is answered. The state keeps outcomes of calls for retries, and these must be the same on nodes
//! of every version.

use std::fmt::Write as _;

use hostd_gateway::Caller;
use hostd_machine::Views;
use hostd_protocol::cause::{FailureCause, OverLimit};
use hostd_protocol::operation::Right;
use hostd_protocol::slow_command::PRICE;
use hostd_protocol::{CallError, FailureCode, Limits, Rejection, RejectionCode};
use hostd_schema::{ResolvedCall, arguments_bytes};

use super::Core;
use crate::access::permit;

/// The error of a call, as its client gets it.
pub(crate) fn with_hint(views: &Views, call: &ResolvedCall, error: CallError) -> CallError {
    let CallError::Rejected(rejection) = error else {
        return error;
    };
    let Some(limit) = limit_of(&rejection) else {
        return with_likely_cause(rejection).into();
    };
    let view = views.latest();
    let plugin = call.spec().map(|spec| spec.plugin());
    let limits = plugin.and_then(|plugin| view.catalogue().limits(plugin));
    let is_of_arguments = matches!(OverLimit::of(&rejection), Some(OverLimit::Arguments(_)));
    let bytes = is_of_arguments.then(|| arguments_bytes(&call.call.arguments));
    with_limit(
        rejection,
        limit,
        limits.unwrap_or(view.limits()),
        plugin,
        bytes,
    )
    .into()
}

/// Adds the slow command to an error that it may have caused. Only a caller who may see the status learns its name.
#[cold]
pub(crate) fn name_slow_command(core: &Core, caller: Option<&Caller>, error: &mut CallError) {
    use FailureCode::{NoLeader, Overloaded, Timeout};
    if let CallError::Failed(failure) = error
        && matches!(failure.code, NoLeader | Overloaded | Timeout)
        && FailureCause::of(failure).is_none()
        && let Some(slow) = core.replica.measures().slow_command()
        // Without a majority, the request would have failed anyway.
        && core.replica.indecision().is_none()
    {
        let view = core.views.latest();
        let may_observe = caller.is_some_and(|caller| {
            core.check_credential(caller).is_ok()
                && permit(view.policy(), &caller.identity, Right::Observe).is_ok()
        });
        // Writing to a string cannot fail.
        let _ = if may_observe {
            write!(failure.message, "; {slow}")
        } else {
            write!(failure.message, "; a slow command holds up all writes")
        };
    }
}

/// Adds the slow command to the error of a result.
pub(crate) fn or_slow_command<T>(
    core: &Core,
    caller: Option<&Caller>,
    result: Result<T, impl Into<CallError>>,
) -> Result<T, CallError> {
    result.map_err(|error| {
        let mut error = error.into();
        name_slow_command(core, caller, &mut error);
        error
    })
}

/// The refusal of a change of plugins. `bytes` is the size of the component that is uploaded.
pub(crate) fn change_with_hint(
    views: &Views,
    bytes: Option<u64>,
    rejection: Rejection,
) -> Rejection {
    match limit_of(&rejection) {
        Some(limit) => with_limit(rejection, limit, views.latest().limits(), None, bytes),
        None => rejection,
    }
}

/// A plugin's own stack is at the start of its memory, so the host sees its overflow only as a wrong address. The cluster
/// versions fix the text of that trap.
fn with_likely_cause(mut rejection: Rejection) -> Rejection {
    if rejection.code == RejectionCode::Trapped
        && rejection.message == "memory access out of bounds"
    {
        let cause = "; in safe Rust, this means that recursion or large local variables have overflowed the plugin's stack";
        rejection.message.push_str(cause);
    }
    rejection
}

/// The name of the limit that a refusal is about.
fn limit_of(rejection: &Rejection) -> Option<&'static str> {
    match rejection.code {
        RejectionCode::FuelExhausted => Some("fuel_per_command"),
        RejectionCode::MemoryExceeded => Some("memory_bytes_max"),
        _ => OverLimit::of(rejection).map(OverLimit::limit),
    }
}

/// Adds the value of a limit to a refusal. `bytes` is the size of what was refused, if it is known.
fn with_limit(
    mut rejection: Rejection,
    name: &str,
    limits: &Limits,
    plugin: Option<&str>,
    bytes: Option<u64>,
) -> Rejection {
    let (Some(value), Some(info)) = (limits.get(name), Limits::info(name)) else {
        return rejection;
    };
    let over = OverLimit::of(&rejection);
    // All replies of a transaction together have another limit, and the message names it.
    if matches!(over, Some(OverLimit::Reply(max)) if max != value) {
        return rejection;
    }
    let message = &mut rejection.message;
    if rejection.code == RejectionCode::FuelExhausted {
        message.push_str("; ask for less at once");
    }
    if let Some(bytes) = bytes {
        let whose = if matches!(over, Some(OverLimit::Arguments(_))) {
            "these have"
        } else {
            "this one has"
        };
        // Writing to a string cannot fail.
        let _ = write!(message, "; {whose} {bytes}");
    }
    let _ = write!(message, "; {name} is {value}, ");
    if value >= info.max {
        message.push_str("and cannot be higher");
        return rejection;
    }
    let plugin = plugin.filter(|_| info.per_plugin);
    let plugin = plugin.map_or_else(String::new, |plugin| format!(" -p {plugin}"));
    let _ = write!(
        message,
        "and `hostctl plugin limits{plugin} {name}=VALUE` changes it, up to {}",
        info.max
    );
    if matches!(
        rejection.code,
        RejectionCode::FuelExhausted | RejectionCode::MemoryExceeded
    ) {
        message.push_str("; the plugin's author can declare more in its `limits`");
    }
    if rejection.code == RejectionCode::FuelExhausted {
        let _ = write!(message, "; {PRICE}");
    }
    rejection
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(
        code: RejectionCode,
        message: &str,
        plugin: Option<&str>,
        bytes: Option<u64>,
    ) -> String {
        let rejection = Rejection::new(code, message);
        match limit_of(&rejection) {
            Some(limit) => with_limit(rejection, limit, &Limits::default(), plugin, bytes).message,
            None => with_likely_cause(rejection).message,
        }
    }

    #[test]
    fn a_wrong_address_names_the_stack_as_its_likely_cause() {
        let trapped = |message| told(RejectionCode::Trapped, message, None, None);
        assert!(trapped("memory access out of bounds").ends_with("overflowed the plugin's stack"));
        assert_eq!(trapped("division by zero"), "division by zero");
    }

    #[test]
    fn a_refusal_for_a_limit_names_it_and_the_command_that_changes_it() {
        use RejectionCode::{FuelExhausted, MemoryExceeded, NoSpace, NotFound, TooLarge};
        let kv = Some("kv");
        for (told, expected) in [
            (
                told(TooLarge, "a value is over the limit", kv, None),
                "a value is over the limit; value_bytes_max is 8388608, and `hostctl plugin limits -p kv \
                 value_bytes_max=VALUE` changes it, up to 33554432",
            ),
            (
                told(
                    TooLarge,
                    "the arguments are larger than 16777216 bytes",
                    kv,
                    Some(17_000_000),
                ),
                "the arguments are larger than 16777216 bytes; these have 17000000; arguments_bytes_max is 16777216, and \
                 `hostctl plugin limits -p kv arguments_bytes_max=VALUE` changes it, up to 33554432",
            ),
            (
                told(
                    TooLarge,
                    "the component is larger than 33554432 bytes",
                    None,
                    Some(40_000_000),
                ),
                "the component is larger than 33554432 bytes; this one has 40000000; component_bytes_max is 33554432, and \
                 cannot be higher",
            ),
            (
                told(FuelExhausted, "all fuel was used", kv, None),
                "all fuel was used; ask for less at once; fuel_per_command is 100000000, and `hostctl plugin limits -p kv \
                 fuel_per_command=VALUE` changes it, up to 1000000000000; the plugin's author can declare more in its `limits`; \
                 a write holds up all others, for up to about 1 s for each billion units",
            ),
            (
                told(MemoryExceeded, "it needs more memory", None, None),
                "it needs more memory; memory_bytes_max is 67108864, and `hostctl plugin limits memory_bytes_max=VALUE` \
                 changes it, up to 1073741824; the plugin's author can declare more in its `limits`",
            ),
            (
                told(
                    NoSpace,
                    "the plugin may have 1000000 timers; remove some",
                    kv,
                    None,
                ),
                "the plugin may have 1000000 timers; remove some; timers_max is 1000000, and `hostctl plugin limits -p kv \
                 timers_max=VALUE` changes it, up to 100000000",
            ),
            // Of a transaction, which has less room for each reply.
            (
                told(TooLarge, &OverLimit::Reply(65536).to_string(), kv, None),
                "the reply is larger than 65536 bytes; ask for less at a time",
            ),
            (told(NotFound, "no such key", kv, None), "no such key"),
        ] {
            assert_eq!(told, expected);
        }
    }
}
