//! The import `wit/calls.wit`: a plugin calls another one.

use hostd_protocol::{Outcome, Reply};

use crate::sandbox::errors::trapped;
use crate::sandbox::host::{Interface, Meter, Scope, metered};
use crate::sandbox::reply;
use crate::sandbox::target::Named;
use crate::sandbox::types::{Refused, Token};

/// Fuel of a call, besides what the callee uses and one unit for each byte of arguments and reply. Fixed by the
/// cluster version.
const CALL_FUEL: u64 = 1_000;

pub(super) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap(
        "call",
        |mut store, (target, arguments): (String, Vec<Token>)| {
            metered(&mut store, |scope, meter| {
                let arguments = reply::tree(arguments)
                    .map_err(|_| trapped("the arguments of the plugin's call are malformed"))?;
                meter.take(CALL_FUEL + (target.len() + arguments.size_bytes()) as u64)?;
                let outcome = call(scope, meter, &target, &arguments)?;
                let bytes = match &outcome {
                    Ok(reply) => reply.size_bytes(),
                    Err(rejection) => rejection.message.len(),
                };
                meter.take(bytes as u64)?;
                Ok((outcome.map(reply::tokens).map_err(Refused::from),))
            })
        },
    )
}

/// The outer error ends the whole command.
fn call(
    scope: &mut Scope,
    meter: &mut Meter,
    target: &str,
    arguments: &Reply,
) -> wasmtime::Result<Outcome> {
    let task = scope.task()?;
    if task.migrating {
        let message = "the plugin tried to call another one while its state is migrated";
        return Err(trapped(message).into());
    }
    let target = match Named::parse(target) {
        Ok(target) => target,
        Err(rejection) => return Ok(Err(rejection)),
    };
    match task.nesting.as_ref().map(|nest| nest.function()) {
        Some(call) => call(scope, meter, target, arguments),
        None => Ok(Err(target.undeclared(&task.plugin_name))),
    }
}
