//! The lines of a script that show and end requests.

use goldenscript::ArgumentConsumer;
use hostd_protocol::outbox::{HttpResponse, RequestInfo};
use hostd_protocol::{Outcome, Reply, show, show_bytes};

use super::Line;
use crate::{Host, Request};

/// The endpoint that a line names, or else all.
pub(super) fn chosen(host: &Host, named: Option<&str>) -> Result<Vec<String>, String> {
    let endpoints = host.endpoints();
    match named {
        None => Ok(endpoints),
        Some(name) if endpoints.iter().any(|one| one == name) => Ok(vec![name.to_owned()]),
        Some(name) => Err(format!(
            "there is no endpoint '{name}'; add the line `endpoint {name}` before this one"
        )),
    }
}

/// `requests [ENDPOINT]`
pub(super) fn requests(host: &Host, endpoints: &[String]) -> Vec<String> {
    let mut lines = Vec::new();
    for request in host
        .requests()
        .iter()
        .filter(|one| endpoints.contains(&one.endpoint))
    {
        lines.push(title(
            request.id,
            &request.endpoint,
            &request.method,
            &request.path,
        ));
        lines.extend(
            request
                .headers
                .iter()
                .map(|(name, value)| format!("  {name}: {value}")),
        );
        if !request.body.is_empty() {
            lines.push(format!("  {}", body(&request.body)));
        }
    }
    lines
}

fn title(id: u64, endpoint: &str, method: &str, path: &str) -> String {
    format!("#{id} {endpoint} {method} {path}")
        .trim_end()
        .to_owned()
}

/// As it is, if that is one line which an editor would not change.
fn body(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.trim() == text && !text.contains(char::is_control) => text.to_owned(),
        _ => show_bytes(bytes),
    }
}

/// `respond ENDPOINT STATUS [BODY] [id=N] [header="NAME: VALUE"]… [truncated=true]`
pub(super) fn respond(host: &mut Host, arguments: &mut ArgumentConsumer<'_>) -> Line {
    let (request, response) = (request(host, arguments)?, response(arguments)?);
    Ok(handled(&host.respond_with(&request, response)))
}

/// The rest of such a line, after its [`request`].
pub(crate) fn response(arguments: &mut ArgumentConsumer<'_>) -> Line<HttpResponse> {
    let status = arguments.next_pos().and_then(|status| status.parse().ok());
    let status = status.filter(|status| (200..600).contains(status));
    let mut response = HttpResponse {
        status: status.ok_or("which status, from 200 to 599? `respond payments 200 \"body\"`")?,
        headers: Vec::new(),
        body: Vec::from(arguments.next_pos().unwrap_or_default()).into(),
        truncated: arguments
            .take_key("truncated")
            .map_or(Ok(false), str::parse)?,
    };
    while let Some((key, header)) = arguments.next_key() {
        let header = header.split_once(':').filter(|_| key == "header");
        let (name, value) =
            header.ok_or("expected id=N, header=\"NAME: VALUE\" or truncated=true")?;
        response
            .headers
            .push((name.to_owned(), value.trim().to_owned()));
    }
    Ok(response)
}

/// `fail ENDPOINT [id=N]` and `timeout ENDPOINT [id=N]`
pub(super) fn undelivered(
    host: &mut Host,
    arguments: &mut ArgumentConsumer<'_>,
    end: fn(&mut Host, &Request) -> Outcome,
) -> Line {
    let request = request(host, arguments)?;
    Ok(handled(&end(host, &request)))
}

/// The request that a line means: the endpoint's oldest ready one, or that with `id`.
pub(crate) fn request(host: &Host, arguments: &mut ArgumentConsumer<'_>) -> Line<Request> {
    let endpoint = arguments
        .next_pos()
        .ok_or("which endpoint? Name it after the first word")?;
    chosen(host, Some(endpoint))?;
    let id = arguments
        .take_key("id")
        .map(str::parse::<u64>)
        .transpose()?;
    let is_meant =
        |request: &Request| request.endpoint == endpoint && id.is_none_or(|id| id == request.id);
    let which = id.map(|id| format!(" #{id}")).unwrap_or_default();
    let missing = || {
        format!(
            "no request{which} to '{endpoint}' is ready; the line `requests` shows those that are"
        )
        .into()
    };
    host.requests()
        .into_iter()
        .find(is_meant)
        .ok_or_else(missing)
}

fn handled(outcome: &Outcome) -> String {
    match outcome {
        Ok(Reply::Nil) => "no handler".to_owned(),
        _ => show(outcome),
    }
}

fn failed_requests<'a>(host: &Host, endpoints: &'a [String]) -> Vec<(&'a str, RequestInfo)> {
    let of = |endpoint: &'a String| {
        host.failed_requests(endpoint)
            .into_iter()
            .map(move |request| (&**endpoint, request))
    };
    endpoints.iter().flat_map(of).collect()
}

/// The requests' part of `failed`.
pub(super) fn failed(host: &Host, endpoints: &[String]) -> Vec<String> {
    let line = |(endpoint, request): (&str, RequestInfo)| {
        let title = title(request.id, endpoint, &request.method, &request.path);
        format!("{title}: {}", request.error.unwrap_or_default())
    };
    failed_requests(host, endpoints)
        .into_iter()
        .map(line)
        .collect()
}

/// The requests' part of `retry`.
pub(super) fn retry(host: &mut Host, endpoints: &[String]) -> Vec<String> {
    let failed = failed_requests(host, endpoints).into_iter();
    let retry = |(endpoint, RequestInfo { id, .. })| match host.retry_request(endpoint, id) {
        Ok(Reply::Nil) => format!("#{id} is sent again"),
        outcome => format!("#{id} is handled again: {}", show(&outcome)),
    };
    failed.map(retry).collect()
}
