//! `/v1/policy`: shows and changes the cluster's access rules.

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hostd_protocol::{PolicyChange, Reply, Request as NodeRequest, Response as NodeResponse, Rule};
use serde::Deserialize;
use serde_json::json;

use super::answer;
use super::client::HttpClient;
use super::route::{Route, array, object, only, text};
use crate::Service;
use crate::refused::Refused;
use crate::shown::word;

/// Time limit of a change, in milliseconds.
const TIMEOUT_MS: u32 = 10_000;

/// Rules to add or remove, each a line as `hostctl policy show` prints it.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Change {
    Allow(Vec<String>),
    Revoke(Vec<String>),
}

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let body = json!({ "oneOf": [only("allow", array(&text())), only("revoke", array(&text()))] });
    let all = object(&[("rules", array(&text()))]);
    let changed = object(&[("changed", array(&text()))]);
    vec![
        Route::get("/v1/policy", show::<S>)
            .named("policy", "List the access rules")
            .answer("The rules, one line each", &all),
        Route::post("/v1/policy", change::<S>)
            .named(
                "changePolicy",
                "Add or remove access rules, all of them or none",
            )
            .body(&body)
            .answer("The rules that were added or removed", &changed),
    ]
}

/// `GET /v1/policy`: the rules, a line each.
async fn show<S: Service>(client: HttpClient<S>, _: Request) -> Result<Response, Refused> {
    match client.ask(NodeRequest::Policy).await? {
        NodeResponse::Policy(policy) => {
            let lines: Vec<String> = policy.lines().map(|rule| rule.to_string()).collect();
            Ok(answer::document(&json!({ "rules": lines })))
        }
        _ => Err(Refused::misunderstood()),
    }
}

/// `POST /v1/policy`: adds or removes rules, all of them or none.
async fn change<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let body = client.json_body(request).await?;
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
    match client.ask(asked).await? {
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
