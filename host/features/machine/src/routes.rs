//! Checks the answer of a write that an HTTP route has called, before the write is committed.
//!
//! It must not know: HTTP itself. The schema says which status a reply has.

use hostd_kernel::apply::{Kernel, Ran};
use hostd_kernel::plugins::catalogue::Target;
use hostd_protocol::cluster_version::VERSION_STRICT;
use hostd_protocol::{Rejection, RejectionCode, Reply};
use hostd_schema::CommandSpec;
use hostd_store::Layers;

use crate::Fault;
use crate::access::guards;

/// Undoes a call whose answer must not be sent with its changes. Returns a reply that declines a
/// delivery, which the sender still gets.
pub(crate) fn settle(
    kernel: &mut Kernel,
    target: &Target,
    ran: &mut Ran,
) -> Result<Option<Reply>, Fault> {
    let (plugin, version) = (&target.installed.plugin, kernel.cluster_version());
    if let Ok(reply) = &ran.outcome
        && let Some(problem) = guards::leak_in(plugin, &target.description().name, reply, version)
    {
        ran.trap(problem);
    }
    let declined = settle_answer(&target.spec, ran, version);
    settle_error(kernel, target, ran)?;
    Ok(declined)
}

/// Undoes the call of a route whose answer cannot be sent, or declines a delivery.
fn settle_answer(spec: &CommandSpec, ran: &mut Ran, cluster_version: u32) -> Option<Reply> {
    let Ok(reply) = &ran.outcome else {
        return None;
    };
    let (schema, command) = (spec.schema(), spec.declared());
    let checked = schema.check_answer_in(command, reply, cluster_version);
    let (rejection, declined) = if let Err(rejection) = checked {
        (rejection, None)
    } else {
        let status = schema.declining_status(command, reply)?;
        let message = format!("the answer has the status {status}, so the delivery has no effect");
        let code = RejectionCode::Rejected("declined".into());
        (Rejection::new(code, message), Some(reply.clone()))
    };
    ran.reject(rejection);
    declined
}

/// A client takes an error status to mean that nothing has changed, and may repeat its request. So a write that changes
/// something and answers with one is a mistake, unless its command declares that.
fn settle_error(kernel: &mut Kernel, target: &Target, ran: &mut Ran) -> Result<(), Fault> {
    let spec = &target.spec;
    let (schema, command) = (spec.schema(), spec.declared());
    let Ok(reply) = &ran.outcome else {
        return Ok(());
    };
    // Nil lets a blocking command wait.
    let waits = *reply == Reply::Nil && command.blocks.is_some();
    let is_meant = waits || command.commit_on_error;
    let Some(status) = schema.error_status(command, reply).filter(|_| !is_meant) else {
        return Ok(());
    };
    let message = format!(
        "`{}` has changed something, but its route answers {status}, so a retry would do that again; reject the call, which \
         undoes it, or declare `commit_on_error` (Go: `CommitOnError`, TypeScript: `commitOnError`) to keep the change",
        command.name
    );
    if !has_changes(&kernel.state.layers, ran)? {
        return Ok(());
    }
    if schema.is_strict() && kernel.cluster_version() >= VERSION_STRICT {
        ran.trap(message);
    } else {
        kernel.log_mistake(&target.installed, &message);
    }
    Ok(())
}

/// Deleting a row that does not exist is no change, and neither is storing the value that it has.
fn has_changes(layers: &Layers, ran: &Ran) -> Result<bool, Fault> {
    for (key, value) in &ran.writes {
        if layers.get(key)?.map(|row| row.value) != *value {
            return Ok(true);
        }
    }
    Ok(!ran.events.is_empty() || ran.databases.is_some())
}
