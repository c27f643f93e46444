//! `hostctl outbox list`: the backlog of each endpoint, and its first requests.

use hostd_client::Client;
use hostd_protocol::json::of_request;
use hostd_protocol::outbox::{EndpointStatus, OutboxQuery, RequestInfo};
use serde_json::Value;

use super::pauses;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::outbox::endpoint;
use crate::output::{self, Page, Table};

const BACKLOG_COLUMNS: [&str; 6] = [
    "ENDPOINT", ">PENDING", ">FAILED", ">SIZE", "OLDEST", "STATE",
];

const REQUEST_COLUMNS: [&str; 9] = [
    "ENDPOINT",
    ">ID",
    "PLUGIN",
    "METHOD",
    "PATH",
    "CREATED",
    "STATE",
    ">ATTEMPTS",
    "ERROR",
];

/// Requests of each endpoint that are listed without `--limit`: below the overview, and elsewhere.
const LIMIT_IN_OVERVIEW: u32 = 10;
const LIMIT: u32 = 100;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Failed requests come first, then the pending ones, each with the oldest first. Their STATE is one of:
  ready             it is being sent, or will be
  waiting           an earlier request with its ordering key is pending
  handler_failed    it has a response, with which its handler failed
  delivery_failed   it did not succeed, and no handler has dealt with that

Queries, headers and bodies are not shown, because they may be private.

The JSON is an array, one object per request: endpoint id plugin handler method path idempotency_key created state \
attempts error. `hostctl endpoint list -o json` has the backlogs.")]
pub(crate) struct List {
    /// Only the requests of this endpoint
    endpoint: Option<String>,
    /// Only failed requests
    #[arg(long)]
    failed: bool,
    /// How many at most for each endpoint [default: 100, or 10 below the overview]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

pub(super) async fn run(global: &Global, client: &Client, list: List) -> Result<(), Exit> {
    let endpoints = endpoint::fetch(client, list.endpoint.as_deref()).await?;
    let overview = global.output == Format::Text && list.endpoint.is_none() && !list.failed;
    let default = if overview { LIMIT_IN_OVERVIEW } else { LIMIT };
    let limit = list.limit.unwrap_or(default);
    let (mut requests, mut notes) = (Vec::new(), Vec::new());
    for status in &endpoints {
        let name = status.endpoint.name.as_str();
        let total = status.failed + if list.failed { 0 } else { status.pending };
        if total > 0 {
            let first = first_requests(client, name, list.failed, limit).await?;
            requests.extend(first.into_iter().map(|request| (name, request)));
        }
        if total > limit.into() {
            notes.push(format!(
                "{name}: these are the first {limit} of {total}; --limit shows more"
            ));
        }
    }
    match global.output {
        Format::Json => output::json(&requests.iter().map(object).collect::<Vec<_>>())?,
        Format::Text if endpoints.is_empty() => output::note(endpoint::NONE),
        Format::Text => {
            text(overview.then_some(&endpoints), &requests)?;
            if requests.is_empty() && !overview {
                let state = if list.failed {
                    "failed"
                } else {
                    "pending or failed"
                };
                notes.push(format!("there is no {state} request"));
            }
            notes.extend(pauses(&endpoints));
        }
    }
    for note in notes {
        output::note(&note);
    }
    Ok(())
}

async fn first_requests(
    client: &Client,
    endpoint: &str,
    only_failed: bool,
    limit: u32,
) -> Result<Vec<RequestInfo>, Exit> {
    let mut requests = Vec::new();
    let lists: &[bool] = if only_failed { &[true] } else { &[true, false] };
    for &failed in lists {
        let mut next = Some(0);
        while let Some(from) = next.filter(|_| requests.len() < limit as usize) {
            let query = OutboxQuery {
                endpoint: endpoint.to_owned(),
                failed,
                from,
                count: limit - requests.len() as u32,
            };
            let page = client.outbox_requests(query).await?;
            requests.extend(page.requests);
            next = page.next;
        }
    }
    Ok(requests)
}

fn text(
    overview: Option<&[EndpointStatus]>,
    requests: &[(&str, RequestInfo)],
) -> std::io::Result<()> {
    let mut page = Page::default();
    if let Some(endpoints) = overview {
        let rows = endpoints.iter().map(backlog_row).collect();
        page.table(&Table::new(&BACKLOG_COLUMNS, rows));
    }
    if !requests.is_empty() {
        if overview.is_some() {
            page.line("");
        }
        let rows = requests.iter().map(request_row).collect();
        page.table(&Table::new(&REQUEST_COLUMNS, rows));
    }
    page.print()
}

fn backlog_row(status: &EndpointStatus) -> Vec<String> {
    vec![
        status.endpoint.name.clone(),
        status.pending.to_string(),
        status.failed.to_string(),
        output::size(status.bytes),
        status.oldest.map_or("-".to_owned(), output::date),
        endpoint::state(status),
    ]
}

fn request_row((endpoint, request): &(&str, RequestInfo)) -> Vec<String> {
    let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
    vec![
        (*endpoint).to_owned(),
        request.id.to_string(),
        request.plugin.clone(),
        request.method.clone(),
        or_dash(&request.path),
        output::date(request.created),
        request.state.as_str().to_owned(),
        request.attempts.to_string(),
        or_dash(request.error.as_deref().unwrap_or_default()),
    ]
}

fn object((endpoint, request): &(&str, RequestInfo)) -> Value {
    of_request(endpoint, request, humantime::format_rfc3339_seconds)
}
