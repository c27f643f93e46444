//! Plans deploys and rollbacks, and applies confirmed ones. The machine's view makes all decisions.

use std::sync::Arc;

use hostd_machine::{Fault, Plugin, Rollback};
use hostd_protocol::deploy::{DeployRequest, OUTDATED};
use hostd_protocol::rollback::RollbackRequest;
use hostd_protocol::{
    CallError, Candidate, Command, FailureCode, RejectionCode, Reply, Response, codec,
};
use tokio::time::Instant;

use super::changes::{check_first_rule, prepare};
use super::core::query::off_thread;
use super::core::{Core, failure, unreadable};

/// Size of the steps of a deploy in the log. Components are not among them.
const STEPS_BYTES_MAX: usize = 4 << 20;

pub(crate) async fn deploy(
    core: &Core,
    principal: &str,
    request: DeployRequest,
    deadline: Instant,
) -> Result<Response, CallError> {
    if !request.application.rules.is_empty() {
        check_first_rule(core, principal)?;
    }
    let versions = compile_declared(core, principal, &request, deadline).await?;
    let input = Arc::new((principal.to_owned(), request, versions));
    loop {
        let (view, input) = (core.current_view().await?, Arc::clone(&input));
        let planned = off_thread(move || {
            let (principal, request, versions) = &*input;
            let application = &request.application;
            let Some(confirmation) = &request.confirmation else {
                let plan = view.deploys().plan_deploy(principal, application, versions);
                return Ok(Next::Answer(Response::Plan(Box::new(plan.map_err(fault)?))));
            };
            let next =
                view.deploys()
                    .confirmed_deploy(principal, application, versions, confirmation);
            Ok(next
                .map_err(fault)??
                .map_or(Next::Answer(Response::Reply(Reply::Ok)), Next::Log))
        });
        if let Some(response) = carry_out(core, principal, planned.await?, deadline).await? {
            return Ok(response);
        }
    }
}

pub(crate) async fn changes(core: &Core) -> Result<Response, CallError> {
    let history = core.current_view().await?.deploys().history();
    Ok(Response::Changes(history.map_err(|it| {
        unreadable(it, "the history cannot be read")
    })?))
}

pub(crate) async fn roll_back(
    core: &Core,
    principal: &str,
    RollbackRequest {
        subject,
        confirmation,
    }: RollbackRequest,
    deadline: Instant,
) -> Result<Response, CallError> {
    loop {
        let (view, asked) = (
            core.current_view().await?,
            (subject.clone(), confirmation.clone()),
        );
        let found =
            off_thread(move || Ok(Rollback::of(view, &asked.0, asked.1.as_ref()).map_err(fault)??));
        let Some(rollback) = found.await? else {
            return Ok(Response::Reply(Reply::Ok));
        };
        let request = DeployRequest {
            application: rollback.application().clone(),
            confirmation: confirmation.clone(),
        };
        let versions = compile_declared(core, principal, &request, deadline).await?;
        let by = principal.to_owned();
        let planned = off_thread(move || {
            let Some(confirmation) = &request.confirmation else {
                let plan = rollback.plan(&by, &versions).map_err(fault)?;
                return Ok(Next::Answer(Response::RollbackPlan(Box::new(plan))));
            };
            Ok(Next::Log(
                rollback
                    .confirmed(&by, &versions, confirmation)
                    .map_err(fault)??,
            ))
        });
        if let Some(response) = carry_out(core, principal, planned.await?, deadline).await? {
            return Ok(response);
        }
    }
}

/// Logs the planned steps, if there are any. `None` if the node has to plan again.
async fn carry_out(
    core: &Core,
    principal: &str,
    next: Next,
    deadline: Instant,
) -> Result<Option<Response>, CallError> {
    let deployment = match next {
        Next::Answer(response) => return Ok(Some(response)),
        Next::Log(deployment) => Box::new(deployment),
    };
    if codec::encode(&deployment).len() > STEPS_BYTES_MAX {
        let message = "a deploy changes at most 4 MiB of settings, rules and endpoints; keep large data in a table";
        return Err(failure(FailureCode::TooLarge, message));
    }
    let (principal, has_steps) = (principal.to_owned(), !deployment.steps.is_empty());
    let command = Command::Deploy {
        principal,
        deployment,
    };
    match core.replica.write(command, deadline).await? {
        Err(it) if it.code == RejectionCode::Rejected(OUTDATED.into()) => Ok(None),
        Ok(_) if !has_steps => Ok(None),
        outcome => Ok(Some(Response::Reply(outcome?))),
    }
}

/// Compiles the application's plugins: here for a plan, and on all nodes for a confirmed one.
async fn compile_declared(
    core: &Core,
    principal: &str,
    request: &DeployRequest,
    deadline: Instant,
) -> Result<Vec<Arc<Plugin>>, CallError> {
    let (view, application) = (core.current_view().await?, &request.application);
    let digests: Vec<_> = (application.plugins.iter())
        .map(|plugin| match &plugin.component {
            Candidate::Stored(digest) => *digest,
            Candidate::Component(component) => *blake3::hash(component).as_bytes(),
        })
        .collect();
    // A node keeps only a few compiled versions for the next request, so this one waits for all as long as it can.
    let report_at = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
    let mut versions = Vec::new();
    for (plugin, &digest) in application.plugins.iter().zip(&digests) {
        if let Some(running) = view.deploys().running_version(&plugin.name, &digest) {
            versions.push(running);
            continue;
        }
        if let Some(confirmation) = &request.confirmation {
            let checked = view
                .deploys()
                .check_run(application, &digests, confirmation);
            checked.map_err(fault)??;
        }
        let compile = async || {
            match (&plugin.component, &request.confirmation) {
                (_, Some(_)) => prepare(core, principal, digest, deadline).await?,
                (Candidate::Component(bytes), None) => core.replica.compile(bytes).await?,
                (Candidate::Stored(_), None) => {}
            }
            Ok::<_, CallError>(core.replica.compiled_plugin(digest).await?)
        };
        versions.push(loop {
            match compile().await {
                Err(error) if error.is_still_compiling() && Instant::now() < report_at => {}
                Err(error) if error.code() == "invalid_argument" => {
                    let message = format!("the plugin {}: {}", plugin.name, error.message());
                    return Err(failure(FailureCode::InvalidArgument, &message));
                }
                compiled => break compiled?,
            }
        });
    }
    Ok(versions)
}

/// What a node does after it has planned.
enum Next {
    Answer(Response),
    Log(hostd_protocol::deploy::Deployment),
}

fn fault(fault: Fault) -> CallError {
    unreadable(fault, "the deploy cannot be planned")
}
