//! `/v1/timers`: lists timers, jobs and schedules, retries and drops those whose handlers have failed, and cancels jobs.

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hostd_protocol::json::of_timer;
use hostd_protocol::timers::{JobCancellation, TIMERS_MAX, TimerQuery, parse_id};
use hostd_protocol::{
    Reply, Request as NodeRequest, Response as NodeResponse, TimerAction, TimerChange,
};
use humantime::format_rfc3339_seconds;
use serde::Deserialize;
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::parameters::{Parameters, name, selection};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{
    Parameter, Route, array, integer, nullable, object, only, text, text_or_null,
};
use crate::refused::Refused;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Selection {
    Ids(Vec<String>),
    All(bool),
}

const QUERY: [Parameter; 2] = [
    Parameter::Text("plugin", "Only those of this plugin"),
    Parameter::Limit,
];

const PENDING_QUERY: [Parameter; 3] = [
    Parameter::Text("plugin", "Only those of this plugin"),
    Parameter::Text("from", "`next` of the page before"),
    Parameter::Limit,
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let ids = json!({ "type": "array", "items": text(), "maxItems": TIMERS_MAX });
    let named = only("ids", ids);
    let body = json!({ "oneOf": [named, only("all", json!({ "const": true }))] });
    let job = nullable(object(&[
        ("name", text()),
        ("key", json!({})),
        ("steps", integer()),
        ("state", json!({})),
        ("state_bytes", integer()),
    ]));
    let timers = array(&object(&[
        ("plugin", text()),
        ("timer", text()),
        ("id", text()),
        ("due", text()),
        ("failed", text()),
        ("attempts", integer()),
        ("version", text()),
        ("code", text()),
        ("message", text()),
        ("job", job.clone()),
    ]));
    let count = object(&[("plugin", text()), ("timers", integer())]);
    let timer = object(&[
        ("plugin", text()),
        ("kind", text()),
        ("timer", text()),
        ("due", text()),
        ("rule", text_or_null()),
        ("local", text_or_null()),
        ("id", text()),
        ("backoff_until", text_or_null()),
        ("job", job),
    ]);
    let page = object(&[("timers", array(&timer)), ("next", text_or_null())]);
    vec![
        Route::get("/v1/timers/pending", pending::<S>)
            .named(
                "pendingTimers",
                "List timers, jobs and schedules by their due times",
            )
            .query(&PENDING_QUERY)
            .answer("A page", &page),
        Route::get("/v1/timers", list::<S>)
            .named(
                "failedTimers",
                "List timers and jobs whose handlers have failed",
            )
            .query(&QUERY)
            .answer("The timers", &timers),
        Route::post("/v1/timers/{plugin}/retry", retry::<S>)
            .named("retryTimers", "Run failed timers again")
            .body(&body)
            .answer("Their number", &count),
        Route::post("/v1/timers/{plugin}/drop", drop::<S>)
            .named(
                "dropTimers",
                "Remove failed timers, so that their handlers never run",
            )
            .body(&body)
            .answer("Their number", &count),
        Route::post("/v1/timers/{plugin}/cancel", cancel::<S>)
            .named("cancelJobs", "End pending or failed jobs")
            .body(&named)
            .answer("Their number", &count),
    ]
}

async fn list<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let parameters = Parameters::of(&request, &QUERY)?;
    let query = TimerQuery::new(parameters.text("plugin").as_deref(), true);
    let (timers, _) = collect(&client, query, parameters.limit()?).await?;
    Ok(answer::document(&timers))
}

async fn pending<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let parameters = Parameters::of(&request, &PENDING_QUERY)?;
    let limit = parameters.limit()?;
    let from = URL_SAFE_NO_PAD.decode(parameters.text("from").unwrap_or_default());
    let from = from.map_err(|_| Refused::invalid("from must be `next` of the page before"))?;
    let mut query = TimerQuery::new(parameters.text("plugin").as_deref(), false);
    query.from = from.into();
    let (timers, next) = collect(&client, query, limit).await?;
    let next = next.map(|next| URL_SAFE_NO_PAD.encode(next));
    Ok(answer::document(&json!({ "timers": timers, "next": next })))
}

/// Reads pages until it has `limit` timers. Returns them, and where the rest begins.
async fn collect<S: Service>(
    client: &HttpClient<S>,
    mut query: TimerQuery,
    limit: u32,
) -> Result<(Vec<Value>, Option<ByteBuf>), Refused> {
    let mut timers = Vec::new();
    loop {
        query.count = limit - timers.len() as u32;
        let asked = NodeRequest::Timers(Box::new(query.clone()));
        let NodeResponse::Timers(page) = client.ask(asked).await? else {
            return Err(Refused::misunderstood());
        };
        let found = page.timers.iter();
        timers.extend(found.map(|timer| of_timer(timer, format_rfc3339_seconds)));
        match page.next {
            Some(next) if timers.len() < limit as usize => query.from = next,
            next => return Ok((timers, next)),
        }
    }
}

async fn retry<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    change(&client, request, Some(TimerAction::Retry)).await
}

async fn drop<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    change(&client, request, Some(TimerAction::Drop)).await
}

async fn cancel<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    change(&client, request, None).await
}

/// Without an action, it cancels jobs.
async fn change<S: Service>(
    client: &HttpClient<S>,
    request: Request,
    action: Option<TimerAction>,
) -> Result<Response, Refused> {
    let plugin = name(&request, 0)?;
    let malformed = || {
        Refused::invalid(format!(
            "the body must be {{\"all\": true}}, or {{\"ids\": […]}} with at most {TIMERS_MAX} ids of /v1/timers in 256 KiB"
        ))
    };
    let ids = match selection(&client.json_body(request).await?).ok_or_else(malformed)? {
        Selection::All(true) => None,
        Selection::Ids(ids) if ids.len() <= TIMERS_MAX => {
            let ids = ids.iter().map(|id| parse_id(id).map(ByteBuf::from));
            Some(ids.collect::<Option<_>>().ok_or_else(malformed)?)
        }
        _ => return Err(malformed()),
    };
    let request = match (action, plugin.clone(), ids) {
        (Some(action), plugin, ids) => NodeRequest::ChangeTimers(TimerChange {
            action,
            plugin,
            ids,
        }),
        (None, plugin, Some(ids)) => NodeRequest::CancelJobs(JobCancellation { plugin, ids }),
        (None, _, None) => {
            return Err(Refused::invalid(
                "name the jobs to cancel; /v1/timers has their ids".to_owned(),
            ));
        }
    };
    match client.ask(request).await? {
        NodeResponse::Reply(Reply::Integer(count)) => {
            Ok(Json(json!({ "plugin": plugin, "timers": count })).into_response())
        }
        _ => Err(Refused::misunderstood()),
    }
}
