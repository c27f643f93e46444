//! `/v1/policy`: shows and changes the cluster's access rules.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::response::{IntoResponse, Response};
use hostd_protocol::{PolicyChange, Reply, Request as NodeRequest, Response as NodeResponse, Rule};
use serde::Deserialize;
use serde_json::json;

use super::answer;
use super::body;
use super::refused::Refused;
use super::request::RequestMemory;
use crate::context::Shared;
use crate::shown::word;
use crate::{Caller, Service};

/// Time limit of a change, in milliseconds.
const TIMEOUT_MS: u32 = 10_000;

/// Rules to add or remove, each a line as `hostctl policy show` prints it.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Change {
    Allow(Vec<String>),
    Revoke(Vec<String>),
}

/// `GET /v1/policy`: the rules, a line each.
pub(super) async fn show<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    Extension(caller): Extension<Caller>,
) -> Result<Response, Refused> {
    match shared.service.handle(&caller, NodeRequest::Policy).await? {
        NodeResponse::Policy(policy) => {
            let lines: Vec<String> = policy.lines().map(|rule| rule.to_string()).collect();
            Ok(answer::document(&json!({ "rules": lines })))
        }
        _ => Err(Refused::misunderstood()),
    }
}

/// `POST /v1/policy`: adds or removes rules, all of them or none.
pub(super) async fn change<S: Service>(
    State(shared): State<Arc<Shared<S>>>,
    Extension(caller): Extension<Caller>,
    Extension(memory): Extension<RequestMemory>,
    request: Request,
) -> Result<Response, Refused> {
    let body = body::read(request.into_body(), &shared.limits, &memory).await?;
    let change = match serde_json::from_slice(&body) {
        Ok(Change::Allow(lines)) => PolicyChange::Allow(rules(&lines)?),
        Ok(Change::Revoke(lines)) => PolicyChange::Revoke(rules(&lines)?),
        Err(error) => {
            return Err(Refused::invalid(format!(
                "the body must be {{\"allow\": [\"IDENTITY read PATH\", …]}} or {{\"revoke\": […]}}: {error}"
            )));
        }
    };
    let asked = NodeRequest::ChangePolicy {
        change,
        timeout_ms: TIMEOUT_MS,
    };
    match shared.service.handle(&caller, asked).await? {
        NodeResponse::Reply(Reply::Array(lines)) => {
            let lines = lines.iter().filter_map(|line| match line {
                Reply::Text(line) => Some(line),
                _ => None,
            });
            Ok(Json(json!({ "changed": lines.collect::<Vec<_>>() })).into_response())
        }
        _ => Err(Refused::misunderstood()),
    }
}

fn rules(lines: &[String]) -> Result<Vec<Rule>, Refused> {
    lines
        .iter()
        .map(|line| {
            line.parse::<Rule>().map_err(|error| {
                Refused::invalid(format!("rule '{}': {error}", word(line.as_bytes())))
            })
        })
        .collect()
}
