//! `/v1/endpoints` and `/v1/outbox`: lists endpoints and their requests, and retries or drops requests.

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hostd_protocol::json::{of_endpoint, of_request};
use hostd_protocol::outbox::{OutboxChange, OutboxQuery, REQUESTS_MAX, RequestId, Selection};
use hostd_protocol::{Reply, Request as NodeRequest, Response as NodeResponse};
use humantime::format_rfc3339_seconds;
use serde::Deserialize;
use serde_json::json;

use super::parameters::{Parameters, name, selection};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{
    Parameter, Route, array, integer, object, only, open_object, text, text_or_null,
};
use crate::refused::Refused;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    ids: Vec<RequestId>,
}

const QUERY: [Parameter; 2] = [
    Parameter::Flag("failed", "Only failed requests"),
    Parameter::Limit,
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let ids =
        json!({ "type": "array", "items": integer(), "minItems": 1, "maxItems": REQUESTS_MAX });
    let body = only("ids", ids);
    let backlogs = array(&open_object(&[
        ("name", text()),
        ("urls", array(&text())),
        ("paused", text_or_null()),
        ("pending", integer()),
        ("failed", integer()),
        ("backlog_bytes", integer()),
        ("oldest", text_or_null()),
        ("last_error", text_or_null()),
    ]));
    let requests = array(&open_object(&[
        ("id", integer()),
        ("plugin", text()),
        ("method", text()),
        ("path", text()),
        ("created", text()),
        ("state", text()),
        ("attempts", integer()),
        ("error", text_or_null()),
    ]));
    let count = object(&[("endpoint", text()), ("requests", integer())]);
    let meaning = "Their number. Requests that have ended are passed over, and of many large ones only the first are changed";
    vec![
        Route::get("/v1/endpoints", endpoints::<S>)
            .named(
                "endpoints",
                "List the endpoints of the outbox with their backlogs",
            )
            .answer("Endpoints with their settings, sorted by name", &backlogs),
        Route::get("/v1/outbox/{endpoint}", list::<S>)
            .named("outboxRequests", "List the requests of an endpoint")
            .query(&QUERY)
            .answer(
                "Failed requests and then pending ones, each with the oldest first",
                &requests,
            ),
        Route::post("/v1/outbox/{endpoint}/retry", retry::<S>)
            .named(
                "retryRequests",
                "Send requests again, or run their failed handlers again",
            )
            .body(&body)
            .answer(meaning, &count),
        Route::post("/v1/outbox/{endpoint}/drop", drop::<S>)
            .named(
                "dropRequests",
                "Remove requests, so that their handlers never run",
            )
            .body(&body)
            .answer(meaning, &count),
    ]
}

async fn endpoints<S: Service>(client: HttpClient<S>, _: Request) -> Result<Response, Refused> {
    let NodeResponse::Endpoints(endpoints) = client.ask(NodeRequest::Endpoints).await? else {
        return Err(Refused::misunderstood());
    };
    let NodeResponse::EndpointOptions(options) = client.ask(NodeRequest::EndpointOptions).await?
    else {
        return Err(Refused::misunderstood());
    };
    let endpoints = endpoints.iter();
    let endpoints = endpoints.map(|status| {
        of_endpoint(
            status,
            options.get(&status.endpoint.name),
            format_rfc3339_seconds,
        )
    });
    Ok(answer::document(&endpoints.collect::<Vec<_>>()))
}

/// `GET /v1/outbox/{endpoint}`: the failed requests, and then the pending ones.
async fn list<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let endpoint = name(&request, 0)?;
    let parameters = Parameters::of(&request, &QUERY)?;
    let (only_failed, limit) = (parameters.flag("failed")?, parameters.limit()?);
    let lists: &[bool] = if only_failed { &[true] } else { &[true, false] };
    let mut requests = Vec::new();
    for &failed in lists {
        let mut next = Some(0);
        while let Some(from) = next.filter(|_| requests.len() < limit as usize) {
            let asked = NodeRequest::Outbox(OutboxQuery {
                endpoint: endpoint.clone(),
                failed,
                from,
                count: limit - requests.len() as u32,
            });
            let NodeResponse::Outbox(page) = client.ask(asked).await? else {
                return Err(Refused::misunderstood());
            };
            let found = page.requests.iter();
            requests.extend(found.map(|one| of_request(&endpoint, one, format_rfc3339_seconds)));
            next = page.next;
        }
    }
    Ok(answer::document(&requests))
}

async fn retry<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    change(&client, request, OutboxChange::Retry).await
}

async fn drop<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    change(&client, request, OutboxChange::Drop).await
}

/// Makes one change. It does a limited amount of work, so it may deal with fewer requests than are named.
async fn change<S: Service>(
    client: &HttpClient<S>,
    request: Request,
    action: fn(Selection) -> OutboxChange,
) -> Result<Response, Refused> {
    let endpoint = name(&request, 0)?;
    let named = selection::<Named>(&client.json_body(request).await?);
    let named = named.filter(|named| (1..=REQUESTS_MAX).contains(&named.ids.len()));
    let Some(Named { ids }) = named else {
        return Err(Refused::invalid(format!(
            "the body must be {{\"ids\": […]}} with the numbers of 1 to {REQUESTS_MAX} requests"
        )));
    };
    let change = action(Selection {
        endpoint: endpoint.clone(),
        ids,
    });
    match client.ask(NodeRequest::ChangeOutbox(change.into())).await? {
        NodeResponse::Reply(Reply::Integer(count)) => {
            Ok(Json(json!({ "endpoint": endpoint, "requests": count })).into_response())
        }
        _ => Err(Refused::misunderstood()),
    }
}
