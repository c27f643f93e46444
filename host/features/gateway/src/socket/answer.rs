//! Runs the requests that get one answer, and encodes all that the node sends.

use std::time::Duration;

use std::sync::Arc;

use hostd_protocol::json::of_reply;
use hostd_protocol::{CallError, Failure, FailureCode, Request as NodeRequest, Response};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::request::{CallRequest, Request};
use crate::audience::Audience;
use crate::call::named::Typed;
use crate::call::{Client, IfBlocking};
use crate::expiry;
use crate::live::raw;
use crate::refused::Refused;
use crate::{Service, Subscriptions, Trace};

/// The property that says for how long the token of a connection is valid.
const EXPIRES: &str = "expires_in_ms";

/// What the answer to a write waits for while its connection has live queries.
#[derive(Default)]
pub(super) struct Barrier(pub(super) Mutex<Option<Arc<dyn Subscriptions>>>);

impl Barrier {
    /// Waits until the live queries have caught up with the writes that were acknowledged before.
    async fn pass(&self) {
        let subscriptions = self.0.lock().clone();
        if let Some(subscriptions) = subscriptions {
            subscriptions.sync().await;
        }
    }
}

/// An object that the node sends.
#[derive(Serialize)]
pub(super) struct Answer {
    pub(super) id: u64,
    #[serde(flatten)]
    pub(super) body: Body,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Body {
    Result {
        result: Value,
    },
    /// A result that is already text.
    Typed {
        result: Box<RawValue>,
    },
    Error {
        error: Value,
    },
    Writes {
        writes: bool,
    },
    Blocks {
        blocks: Value,
    },
    Event {
        event: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        resume: Option<String>,
        data: Value,
    },
}

impl Answer {
    pub(super) fn error(id: u64, refused: impl Into<Refused>) -> Self {
        let error = refused.into().to_json();
        let body = Body::Error { error };
        Self { id, body }
    }

    /// The answer to `renew`.
    pub(super) fn renewed(id: u64, left: Duration) -> Self {
        let result = json!({ EXPIRES: milliseconds(left) });
        let body = Body::Result { result };
        Self { id, body }
    }

    /// The error that these readers get in place of this answer, if any.
    pub(super) fn adapted(&self, audience: Audience) -> Option<Self> {
        let Body::Error { error } = &self.body else {
            return None;
        };
        let (code, message) = (error["code"].as_str()?, error["message"].as_str()?);
        let plain = audience.replacement(code, error.get("plugin_code").is_some(), message)?;
        let mut error = error.clone();
        error["message"] = plain.into();
        let body = Body::Error { error };
        Some(Self { id: self.id, body })
    }

    /// Whether it is an error that another node might not give.
    pub(super) fn blames_node(&self) -> bool {
        matches!(&self.body, Body::Error { error }
            if matches!(error["code"].as_str(), Some("no_leader" | "no_quorum" | "timeout" | "fault")))
    }

    /// Whether nothing more follows with its `id`.
    pub(super) fn is_last(&self) -> bool {
        !matches!(self.body, Body::Event { .. })
    }
}

pub(super) async fn answer<S: Service>(
    client: &Client<'_, S>,
    barrier: &Barrier,
    id: u64,
    request: Request,
) -> Answer {
    let (may_write, trace) = (request.may_write(), Trace::begin());
    let client = &Client {
        trace: Some(&trace),
        ..*client
    };
    let answered = match request {
        Request::Call(request) => call(client, request).await,
        Request::Hello => members(client).await.map(|mut result| {
            if let Some(left) = expiry::time_left(client.caller) {
                result[EXPIRES] = milliseconds(left);
            }
            Body::Result { result }
        }),
        Request::Members => members(client).await.map(|result| Body::Result { result }),
        Request::OpenSession => ask(client, NodeRequest::OpenSession).await,
        Request::CloseSession(session) => ask(client, NodeRequest::CloseSession { session }).await,
    };
    // Also after an error: the write may have run, or its rejection may rest on a newer state.
    if may_write {
        barrier.pass().await;
    }
    match answered {
        Ok(body) => Answer { id, body },
        Err(refused) => {
            let command = trace.command_name();
            let command = command.as_deref().unwrap_or("(WebSocket)");
            (client.shared.service).trace_failure(&trace, client.caller, command, &refused.code);
            let mut error = refused.to_json();
            if trace.has_ended() {
                error["trace_id"] = trace.id().into();
            }
            let body = Body::Error { error };
            Answer { id, body }
        }
    }
}

async fn call<S: Service>(client: &Client<'_, S>, request: CallRequest) -> Result<Body, Refused> {
    let CallRequest {
        call,
        named,
        mode,
        wait,
    } = request;
    let if_blocking = wait.map_or(IfBlocking::Announce, IfBlocking::Announced);
    let Some(named) = named else {
        return body(client.call_with_advice(call, mode, if_blocking).await?);
    };
    match client.call_named(call, named, mode, if_blocking).await? {
        Typed::Reply(json) => Ok(Body::Typed {
            result: raw(json).ok_or_else(Refused::misunderstood)?,
        }),
        Typed::NotRun(response) => body(response),
    }
}

async fn ask<S: Service>(client: &Client<'_, S>, request: NodeRequest) -> Result<Body, Refused> {
    body(client.shared.service.handle(client.caller, request).await?)
}

async fn members<S: Service>(client: &Client<'_, S>) -> Result<Value, Refused> {
    let service = &client.shared.service;
    let Some(cluster) = service.cluster_id() else {
        let message = "this node has not joined its cluster yet; ask another one";
        return Err(CallError::from(Failure::new(FailureCode::Unreachable, message)).into());
    };
    let members = match service.handle(client.caller, NodeRequest::Members).await {
        // Their addresses are those of the nodes' own origins.
        Ok(Response::Members(members)) if client.site.is_none() => members,
        _ => Vec::new(),
    };
    let leader = members.iter().find(|member| member.leader);
    let listed = members
        .iter()
        .map(|member| json!({ "id": member.id, "address": member.address, "voter": member.voter }));
    let mut view = json!({
        "node": service.node(),
        "cluster": cluster,
        "leader": leader.map(|leader| leader.id),
        "members": listed.collect::<Value>(),
    });
    if let Some(deploy) = client.site.and_then(|plugin| service.site_deploy(plugin)) {
        view["deploy"] = deploy.into();
    }
    Ok(view)
}

fn milliseconds(time: Duration) -> Value {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).into()
}

fn body(response: Response) -> Result<Body, Refused> {
    let result = match response {
        Response::Reply(reply) | Response::Read { reply, .. } => of_reply(&reply),
        Response::Session(session) => session.to_string().into(),
        Response::Done => Value::Null,
        Response::Writes => return Ok(Body::Writes { writes: true }),
        Response::Blocks { wait_ms } => {
            let blocks = json!({ "wait_ms": wait_ms });
            return Ok(Body::Blocks { blocks });
        }
        _ => return Err(Refused::misunderstood()),
    };
    Ok(Body::Result { result })
}
