//! Tells rejections, which every replica computes identically, from faults of this node.
//!
//! Between a host function and the call of a plugin, both travel in wasmtime's error. Outside of the sandbox they are
//! separate types.

use hostd_protocol::{Rejection, RejectionCode};
use wasmtime::{OutOfMemory, PoolConcurrencyLimitError, Trap};

use crate::Fault;

/// Every error that is not known to be this node's is a rejection: a plugin must never be able to cause a fault.
pub(super) fn sort(error: wasmtime::Error) -> Result<Rejection, Fault> {
    if let Some(fault) = own_failure(&error) {
        return Err(fault);
    }
    let error = match error.downcast::<Fault>() {
        Ok(fault) => return Err(fault),
        Err(error) => error,
    };
    let rejection = match error.downcast_ref::<Rejection>() {
        Some(rejection) => rejection.clone(),
        None => of_trap(error.downcast_ref()),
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

/// The fault in an error from wasmtime, if this node is the cause: the pool is full, memory is short, or a system
/// call failed.
pub(super) fn own_failure(error: &wasmtime::Error) -> Option<Fault> {
    let own = error.is::<PoolConcurrencyLimitError>()
        || error.is::<OutOfMemory>()
        || error.is::<std::io::Error>()
        || error.is::<rustix::io::Errno>();
    own.then(|| Fault::Instances(format!("{error:#}")))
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
        Some(Trap::UnreachableCodeReached) => "the plugin panicked; its node's log may say why",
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
pub(crate) fn trapped(message: &str) -> Rejection {
    Rejection::new(RejectionCode::Trapped, message)
}

/// The rejection of a command that hands the host more than it takes.
pub(crate) fn too_large(message: &str) -> Rejection {
    Rejection::new(RejectionCode::TooLarge, message)
}

/// The rejection of a command that needs more memory than the limit allows.
pub(crate) fn out_of_memory() -> Rejection {
    Rejection::new(
        RejectionCode::MemoryExceeded,
        "the command needs more memory than a plugin may have",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_of_this_node_are_faults_however_deep_they_lie() {
        let failures = [
            wasmtime::Error::from(std::io::Error::other("disk")),
            wasmtime::Error::from(rustix::io::Errno::NOMEM),
            wasmtime::Error::from(OutOfMemory::new(1)),
            wasmtime::Error::from(Fault::Storage("disk".into())),
        ];
        for failure in failures {
            let error = failure.context("making a memory").context("instantiating");
            let text = format!("{error:#}");
            assert!(sort(error).is_err(), "{text}");
        }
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
