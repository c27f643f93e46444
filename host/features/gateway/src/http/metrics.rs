//! `GET /metrics`: the node's metrics in the text format of Prometheus or of OpenMetrics.

use std::collections::HashSet;
use std::fmt::Write as _;

use axum::response::{IntoResponse, Response};
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderName, HeaderValue};

use super::client::HttpClient;
use crate::Service;
use crate::refused::Refused;

const OPEN_METRICS: HeaderValue =
    HeaderValue::from_static("application/openmetrics-text; version=1.0.0; charset=utf-8");

const PLAIN: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

/// The node that has answered, for a client behind a balancer.
const NODE: HeaderName = HeaderName::from_static("hostd-node");

pub(super) async fn metrics<S: Service>(
    client: HttpClient<S>,
    request: axum::extract::Request,
) -> Result<Response, Refused> {
    let NodeResponse::Metrics(told) = client.ask(NodeRequest::Metrics).await? else {
        return Err(Refused::misunderstood());
    };
    let accepted = request
        .headers()
        .get(ACCEPT)
        .and_then(|kinds| kinds.to_str().ok());
    let open = accepted.is_some_and(|kinds| kinds.contains("application/openmetrics-text"));
    let (told, kind) = if open {
        (told, OPEN_METRICS)
    } else {
        (plain(&told), PLAIN)
    };
    let node = client.shared.service.node();
    Ok(([(CONTENT_TYPE, kind), (NODE, node.into())], told).into_response())
}

/// Converts to the older format of Prometheus, for clients that do not ask for OpenMetrics. There the family of a
/// counter has the name of its samples, and there is no end mark.
fn plain(told: &str) -> String {
    let counters: HashSet<&str> = told
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"))
        .collect();
    let mut plain = String::with_capacity(told.len());
    for line in told.lines().filter(|line| *line != "# EOF") {
        let family = ["# HELP ", "# TYPE "].iter().find_map(|mark| {
            let (name, rest) = line.strip_prefix(mark)?.split_once(' ')?;
            counters.contains(name).then_some((mark, name, rest))
        });
        let written = match family {
            Some((mark, name, rest)) => writeln!(plain, "{mark}{name}_total {rest}"),
            None => writeln!(plain, "{line}"),
        };
        written.expect("a string takes everything");
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_the_older_format_are_named_like_their_samples() {
        let told = "# HELP a Calls.\n# TYPE a counter\na_total{x=\"# TYPE b counter\"} 1\n\
                    # HELP b Size.\n# TYPE b gauge\nb 2\n# EOF\n";
        let expected = "# HELP a_total Calls.\n# TYPE a_total counter\n\
                        a_total{x=\"# TYPE b counter\"} 1\n# HELP b Size.\n# TYPE b gauge\nb 2\n";
        assert_eq!(plain(told), expected);
    }
}
