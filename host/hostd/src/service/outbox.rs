//! Requests about endpoints and the outbox. Any node answers from its state, and adds what only the leader knows.

use hostd_protocol::outbox::{OutboxChange, OutboxQuery, REQUESTS_MAX, Selection};
use hostd_protocol::{CallError, Command, Rejection, RejectionCode, Response};
use hostd_replica::OutboxQuestion;

use super::core::{Core, unreadable};

pub(super) async fn endpoints(core: &Core) -> Result<Response, CallError> {
    let endpoints = core.current_view().await?.outbox().endpoints();
    let mut endpoints =
        endpoints.map_err(|fault| unreadable(fault, "the endpoints cannot be read"))?;
    let mut errors = core.replica.ask_outbox(OutboxQuestion::Errors).await.errors;
    for status in &mut endpoints {
        status.last_error = errors.remove(&status.endpoint.name);
    }
    Ok(Response::Endpoints(endpoints))
}

pub(super) async fn endpoint_options(core: &Core) -> Result<Response, CallError> {
    let options = core.current_view().await?.outbox().endpoint_options();
    let options = options.map_err(|fault| unreadable(fault, "the endpoints cannot be read"))?;
    Ok(Response::EndpointOptions(options))
}

pub(super) async fn outbox_page(core: &Core, query: OutboxQuery) -> Result<Response, CallError> {
    let page = core.current_view().await?.outbox().page(&query);
    let mut page = page.map_err(|fault| unreadable(fault, "the outbox cannot be read"))??;
    if !query.failed && !page.requests.is_empty() {
        let question = OutboxQuestion::Tried(Selection {
            endpoint: query.endpoint,
            ids: page.requests.iter().map(|request| request.id).collect(),
        });
        let mut tried = core.replica.ask_outbox(question).await.tried;
        for request in &mut page.requests {
            if let Some(tried) = tried.remove(&request.id) {
                (request.attempts, request.error) = (tried.attempts, tried.error);
            }
        }
    }
    Ok(Response::Outbox(page))
}

pub(super) async fn change_outbox(
    core: &Core,
    principal: &str,
    change: Box<OutboxChange>,
) -> Result<Response, CallError> {
    check(&change).map_err(|why| Rejection::new(RejectionCode::InvalidArgument, why))?;
    let retried = match &*change {
        OutboxChange::Retry(selection) | OutboxChange::Resend(selection) => Some(selection.clone()),
        _ => None,
    };
    let principal = principal.to_owned();
    let command = Command::Outbox { principal, change };
    let reply = core.run_command(command).await?;
    if let Some(selection) = retried {
        let question = OutboxQuestion::Hurry(selection);
        core.replica.ask_outbox(question).await;
    }
    Ok(Response::Reply(reply))
}

/// The machine checks the same, but then a password in a URL or a header would be in the log already.
fn check(change: &OutboxChange) -> Result<(), String> {
    match change {
        OutboxChange::SetEndpoint(endpoint) => endpoint.check(),
        OutboxChange::SetEndpointWith(endpoint, options) => options.check(endpoint),
        OutboxChange::Retry(selection)
        | OutboxChange::Resend(selection)
        | OutboxChange::Drop(selection)
            if selection.ids.len() > REQUESTS_MAX =>
        {
            Err(format!(
                "at most {REQUESTS_MAX} requests can be named at once"
            ))
        }
        _ => Ok(()),
    }
}
