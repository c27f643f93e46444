//! The metrics of the outbox, by endpoint. Each node shows the same backlog, and the attempts that it has made as leader.

use std::fmt;

use hostd_machine::View;
use hostd_outbox::Outbox;
use hostd_protocol::TimeNs;
use hostd_protocol::outbox::EndpointStatus;
use prometheus_client::metrics::MetricType;

use super::page::{Page, distribution};

pub(super) fn encode(
    view: &View,
    outbox: &Outbox,
    date: TimeNs,
    page: &mut Page<'_>,
) -> fmt::Result {
    // A node that cannot read its data still has its other metrics.
    let endpoints = view.outbox().endpoints().unwrap_or_default();
    let attempts = |status: &EndpointStatus| outbox.attempts(&status.endpoint.name);
    let attempts: Vec<_> = endpoints.iter().map(attempts).collect();
    let each = || {
        let all = endpoints.iter().zip(&attempts);
        all.map(|(status, attempts)| (("endpoint", &*status.endpoint.name), status, attempts))
    };
    let mut gauges = |name, help, pick: &dyn Fn(&EndpointStatus) -> u64| {
        let values = each().map(|(label, status, _)| ([label], pick(status)));
        page.gauges(name, help, values)
    };
    gauges(
        "outbox_pending",
        "Requests to the endpoint that are still to be answered",
        &|status| status.pending,
    )?;
    gauges(
        "outbox_failed",
        "Requests to the endpoint that have failed, and wait for an operator",
        &|status| status.failed,
    )?;
    gauges(
        "outbox_oldest_age_seconds",
        "Age of the endpoint's oldest pending request; 0 if there is none",
        &|status| date.saturating_sub(status.oldest.unwrap_or(date)) / 1_000_000_000,
    )?;
    gauges(
        "outbox_bytes",
        "Size of the endpoint's pending and failed requests",
        &|status| status.bytes,
    )?;
    gauges(
        "outbox_paused",
        "Whether the endpoint is paused",
        &|status| status.paused.is_some().into(),
    )?;
    page.gauges(
        "outbox_backlog_ratio",
        "How full the endpoint's backlog is, by number or by size; at 1, commands that add a request are refused",
        each().map(|(label, status, _)| ([label], fullness(status))),
    )?;
    page.counters(
        "outbox_attempts",
        "Attempts that this node has made as leader, by their result",
        each().flat_map(|(label, _, attempts)| {
            let counts = attempts.by_result();
            counts.map(move |(result, count)| ([label, ("result", result)], count))
        }),
    )?;
    page.family(
        "outbox_attempt_duration_seconds",
        "Time from the start of an attempt to the end of its response, or to its failure",
        MetricType::Histogram,
        each().map(|(label, _, attempts)| ([label], attempts)),
        |encoder, attempts| distribution(encoder, &attempts.took),
    )
}

fn fullness(status: &EndpointStatus) -> f64 {
    let by_number = (status.pending + status.failed) as f64 / status.endpoint.backlog_max as f64;
    by_number.max(status.bytes as f64 / status.endpoint.backlog_bytes_max as f64)
}
