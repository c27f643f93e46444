//! `GET /v1/traces`: failed and slow requests, from all nodes.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::traces::TraceQuery;
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use serde_json::json;

use super::parameters::Parameters;
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{Parameter, Route, array, boolean, integer, object, text, text_or_null};
use crate::refused::Refused;

const QUERY: [Parameter; 7] = [
    Parameter::Text("id", "Only the request with this trace id"),
    Parameter::Text("caller", "Only this identity, end user or IP address"),
    Parameter::Text("command", "Only this PLUGIN.COMMAND, or one of the two"),
    Parameter::Text("outcome", "Only this code of an error, or ok"),
    Parameter::Text("since", "Only requests from this time on, in UTC"),
    Parameter::Text("until", "Only requests up to this time, in UTC"),
    Parameter::Limit,
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let number = || json!({ "type": "number" });
    let line = object(&[
        ("time", text()),
        ("id", text()),
        ("node", integer()),
        ("caller", text()),
        ("from", text()),
        ("command", text()),
        ("outcome", text()),
        ("reason", text_or_null()),
        ("revision", text_or_null()),
        ("fuel", integer()),
        ("duration_ms", number()),
        ("queue_ms", number()),
        ("consensus_ms", number()),
        ("plugin_ms", number()),
        ("omitted", integer()),
    ]);
    let traces = object(&[
        ("lines", array(&line)),
        ("has_older", boolean()),
        ("omitted", integer()),
        ("unreachable", array(&integer())),
    ]);
    vec![
        Route::get("/v1/traces", list::<S>)
            .named("traces", "List the newest failed and slow requests")
            .query(&QUERY)
            .answer("The lines, the oldest first, and what is missing", &traces),
    ]
}

async fn list<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let parameters = Parameters::of(&request, &QUERY)?;
    let mut query = TraceQuery::default();
    [query.id, query.caller, query.command, query.outcome] =
        ["id", "caller", "command", "outcome"].map(|name| parameters.text(name));
    (query.since, query.until) = (parameters.time("since")?, parameters.time("until")?);
    query.count = parameters.limit()?;
    match client.ask(NodeRequest::Traces(Box::new(query))).await? {
        NodeResponse::Traces(traces) => Ok(answer::document(&traces)),
        _ => Err(Refused::misunderstood()),
    }
}
