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
use crate::refused::Refused;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    ids: Vec<RequestId>,
}

/// `GET /v1/endpoints`.
pub(in crate::http) async fn endpoints<S: Service>(
    client: HttpClient<S>,
) -> Result<Response, Refused> {
    let NodeResponse::Endpoints(endpoints) = client.ask(NodeRequest::Endpoints).await? else {
        return Err(Refused::misunderstood());
    };
    let endpoints = endpoints.iter();
    let endpoints = endpoints.map(|status| of_endpoint(status, format_rfc3339_seconds));
    Ok(answer::document(&endpoints.collect::<Vec<_>>()))
}

/// `GET /v1/outbox/{endpoint}`: the failed requests, and then the pending ones.
pub(in crate::http) async fn list<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let endpoint = name(&request, 0)?;
    let parameters = Parameters::of(&request, &["failed", "limit"])?;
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

/// `POST /v1/outbox/{endpoint}/retry`.
pub(in crate::http) async fn retry<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    change(&client, request, OutboxChange::Retry).await
}

/// `POST /v1/outbox/{endpoint}/drop`.
pub(in crate::http) async fn drop<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    change(&client, request, OutboxChange::Drop).await
}

/// Makes one change. It does a limited amount of work, so it may deal with fewer requests than are named.
async fn change<S: Service>(
    client: &HttpClient<S>,
    request: Request,
    action: fn(Selection) -> OutboxChange,
) -> Result<Response, Refused> {
    let endpoint = name(&request, 0)?;
    let named = selection::<Named>(&client.body(request).await?);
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
