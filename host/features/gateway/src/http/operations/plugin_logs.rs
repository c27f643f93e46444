//! `GET /v1/logs/PLUGIN`: a plugin's output and failures, from all nodes.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::json::of_plugin_line;
use hostd_protocol::plugin_logs::{Level, LogsQuery};
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use humantime::format_rfc3339_millis;
use serde_json::json;

use super::parameters::{Parameters, name};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{
    Parameter, Route, array, boolean, integer, nullable, object, text, text_or_null,
};
use crate::refused::Refused;

const QUERY: [Parameter; 4] = [
    Parameter::Text(
        "after",
        "The cursor of the answer before: all newer lines, unless there is a limit",
    ),
    Parameter::Text("since", "Only lines from this time on, in UTC"),
    Parameter::Text("level", "Only this level and more important ones"),
    Parameter::Limit,
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let line = object(&[
        ("time", text()),
        ("level", text()),
        ("revision", text_or_null()),
        ("node", nullable(integer())),
        ("command", text()),
        ("caller", text_or_null()),
        ("source", text_or_null()),
        ("code", text_or_null()),
        ("message", text()),
    ]);
    let logs = object(&[
        ("lines", array(&line)),
        ("has_older", boolean()),
        ("unreachable", array(&integer())),
        ("gaps", array(&text())),
        ("cursor", text()),
    ]);
    vec![
        Route::get("/v1/logs/{plugin}", list::<S>)
            .named("pluginLogs", "List a plugin's newest output and failures")
            .query(&QUERY)
            .answer("The lines, the oldest first, and what is missing", &logs),
    ]
}

async fn list<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let parameters = Parameters::of(&request, &QUERY)?;
    let after = parameters.text("after");
    let is_limited = after.is_none() || parameters.text("limit").is_some();
    let level = parameters.text("level").map(|text| text.parse::<Level>());
    let query = LogsQuery {
        plugin: name(&request, 0)?,
        after,
        since: parameters.time("since")?,
        tail: is_limited.then_some(parameters.limit()?),
        level: level.transpose().map_err(Refused::invalid)?,
    };
    let NodeResponse::PluginLogs(logs) =
        client.ask(NodeRequest::PluginLogs(Box::new(query))).await?
    else {
        return Err(Refused::misunderstood());
    };
    let lines = logs
        .lines
        .iter()
        .map(|line| of_plugin_line(line, format_rfc3339_millis));
    Ok(answer::document(&json!({
        "lines": lines.collect::<Vec<_>>(),
        "has_older": logs.has_older,
        "unreachable": logs.unreachable,
        "gaps": logs.gaps,
        "cursor": logs.cursor,
    })))
}
