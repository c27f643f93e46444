//! Tells rejections, which every replica computes identically, from faults of this node.
//!
//! Between a host function and the call of a plugin, both travel in wasmtime's error. Outside of the sandbox they are
//! separate types.
//!
//! An error is the plugin's only if this file knows it. The list must be complete all the same: an error of a plugin that is
//! taken for a fault stops every node. `tests/machine/broken_rules.rs` causes each kind.

use std::char::{CharTryFromError, DecodeUtf16Error};
use std::num::TryFromIntError;
use std::str::Utf8Error;

use hostd_protocol::{Rejection, RejectionCode};
use thiserror::Error;
use wasmtime::Trap;

use crate::Fault;

/// What the caller learns of a panic. Fixed by the cluster version.
pub(super) const PANICKED: &str = "the plugin panicked; its node's log may say why";

/// The context that [`blame_plugin`] adds.
#[derive(Debug, Error)]
#[error("the plugin broke a rule of the component model")]
struct BrokenRule;

/// A rejection is a trap, a refusal by a host function, or an error that [`blame_plugin`] has marked. Any other error is a fault.
pub(super) fn sort(error: wasmtime::Error) -> Result<Rejection, Fault> {
    if let Some(fault) = error.downcast_ref::<Fault>() {
        return Err(fault.clone());
    }
    let rejection = match (error.downcast_ref::<Rejection>(), error.downcast_ref()) {
        (Some(rejection), _) => rejection.clone(),
        (None, None) if !error.is::<BrokenRule>() => return Err(own_fault(&error)),
        (None, trap) => of_trap(trap),
    };
    tracing::debug!(
        code = rejection.code.as_str(),
        error = format!("{error:#}"),
        "plugin stopped"
    );
    Ok(rejection)
}

/// The result of a plugin's code, for the rest of this crate.
pub(super) fn sorted<T>(result: wasmtime::Result<T>) -> Result<Result<T, Rejection>, Fault> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(error) => sort(error).map(Err),
    }
}

/// Marks a failed check as the plugin's error. Only for steps in which wasmtime checks nothing but the plugin's types and values.
pub(super) fn blame_plugin(error: wasmtime::Error) -> wasmtime::Error {
    if is_failed_check(&error) {
        error.context(BrokenRule)
    } else {
        error
    }
}

/// Whether wasmtime has found its input wrong: a pointer, a discriminant, a text, a handle, a type or a size.
///
/// Most of its checks fail with a bare message. A failed system call or allocation never does: it keeps its type.
pub(super) fn is_failed_check(error: &wasmtime::Error) -> bool {
    let cause = error.root_cause();
    // wasmtime exports neither the type of a bare message nor these two, so only their `Debug` output shows them.
    let (debug, message) = (format!("{cause:?}"), cause.to_string());
    debug == format!("{message:?}")
        || debug.starts_with("HostcallFuelExhausted")
        || debug.starts_with("ResourceTypeMismatch")
        || error.is::<Utf8Error>()
        || error.is::<DecodeUtf16Error>()
        || error.is::<CharTryFromError>()
        || error.is::<TryFromIntError>()
}

/// The fault for an error of the engine that is not known to be the plugin's.
pub(super) fn own_fault(error: &wasmtime::Error) -> Fault {
    Fault::Instances(format!(
        "{error:#}. Check this node's limits on open files, memory and system calls"
    ))
}

/// Whether the engine does not know how much fuel a call has used. Compiled code counts fuel in a register, and hands it over
/// before a call or an `unreachable`, but not before another instruction that traps. What a stack overflow leaves
/// depends on the size of stack frames besides, and so on the version of the compiler.
pub(super) fn loses_fuel(error: &wasmtime::Error) -> bool {
    match error.downcast_ref::<Trap>() {
        Some(trap) => !matches!(trap, Trap::UnreachableCodeReached | Trap::OutOfFuel),
        None => error
            .downcast_ref::<Rejection>()
            .is_some_and(|rejection| rejection.code == RejectionCode::MemoryExceeded),
    }
}

/// Whether a plugin that calls another one can go on after this error of the callee: a panic, an exit, or a refusal by a
/// host function. All of these leave the fuel known, and do not depend on the size of stack frames.
pub(super) fn is_recoverable(error: &wasmtime::Error) -> bool {
    use RejectionCode::{FuelExhausted, MemoryExceeded};
    match (
        error.downcast_ref::<Trap>(),
        error.downcast_ref::<Rejection>(),
    ) {
        (Some(trap), _) => *trap == Trap::UnreachableCodeReached,
        (None, Some(rejection)) => !matches!(rejection.code, FuelExhausted | MemoryExceeded),
        (None, None) => false,
    }
}

fn of_trap(trap: Option<&Trap>) -> Rejection {
    let message = match trap {
        Some(Trap::OutOfFuel) => return out_of_fuel(),
        Some(Trap::StackOverflow) => "stack overflow",
        Some(Trap::UnreachableCodeReached) => PANICKED,
        Some(Trap::MemoryOutOfBounds) => "memory access out of bounds",
        Some(Trap::IntegerDivisionByZero) => "division by zero",
        _ => "the plugin broke a rule of WebAssembly",
    };
    trapped(message)
}

/// The rejection of a command that has no fuel left.
pub(crate) fn out_of_fuel() -> Rejection {
    Rejection::new(
        RejectionCode::FuelExhausted,
        "the command used all of its fuel",
    )
}

/// The rejection of a command whose plugin broke a rule.
pub fn trapped(message: &str) -> Rejection {
    Rejection::new(RejectionCode::Trapped, message)
}

/// The rejection of a command that hands the host more than it takes.
pub(crate) fn too_large(message: &str) -> Rejection {
    Rejection::new(RejectionCode::TooLarge, message)
}

/// The rejection of a command that needs more memory than the limit allows.
pub fn out_of_memory() -> Rejection {
    Rejection::new(
        RejectionCode::MemoryExceeded,
        "the command needs more memory than a plugin may have",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_an_unknown_type_is_a_fault_even_in_a_call() {
        #[derive(Debug, Error)]
        #[error("pointer out of bounds")]
        struct Unknown;

        let failures = [
            wasmtime::Error::from(Unknown),
            wasmtime::Error::from(std::io::Error::other("disk")),
            wasmtime::Error::from(rustix::io::Errno::NOMEM),
            wasmtime::Error::from(wasmtime::OutOfMemory::new(1)),
            wasmtime::Error::from(Fault::Storage("disk".into())),
        ];
        for failure in failures {
            let error = failure.context("making a memory").context("instantiating");
            let text = format!("{error:#}");
            assert!(sort(blame_plugin(error)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_bare_message_is_a_rejection_only_where_the_plugin_is_checked() {
        let error = || wasmtime::format_err!("a \"rule\"\n{}", 7).context("somewhere");
        assert!(sort(error()).is_err());
        assert!(sort(blame_plugin(error())).is_ok());
    }

    #[test]
    fn a_trap_is_a_rejection_everywhere() {
        for trap in [
            Trap::StackOverflow,
            Trap::OutOfFuel,
            Trap::MemoryOutOfBounds,
        ] {
            let error = wasmtime::Error::from(trap).context("somewhere");
            assert!(sort(error).is_ok());
        }
    }
}
