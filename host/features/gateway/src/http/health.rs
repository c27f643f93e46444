//! Health checks for load balancers and service managers.

use std::fmt::Write as _;

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hostd_protocol::text::one_line;
use hyper::{StatusCode, Uri};

use super::request::RequestContext;
use crate::parse::pairs;
use crate::{Check, Proxies, Service};

/// Checks that are only warnings: an operator should act, but the node still serves clients. Such a problem often
/// concerns all nodes at the same time, and a load balancer must not drop all of them.
const WARNINGS: [&str; 4] = ["certificate", "disk", "jwt-keys", "plugins"];

/// `GET /livez`: whether the process runs. A node exits on any fault, so every answer means that it is alive.
pub(super) async fn live<S>(_: RequestContext<S>, _: Request) -> &'static str {
    "ok\n"
}

/// `GET /readyz[?verbose]`: whether this node can serve clients, in the format of etcd and Kubernetes.
pub(super) async fn ready<S: Service>(
    RequestContext { shared, .. }: RequestContext<S>,
    request: Request,
) -> Response {
    let verbose = pairs(request.uri().query()).any(|(name, _)| name == b"verbose");
    let mut checks = shared.service.checks();
    checks.push(Check {
        name: "stopping",
        problem: shared
            .stop
            .borrow()
            .then(|| "the node is stopping".to_owned()),
    });
    let ready = is_ready(&checks);
    if ready && !verbose {
        return "ok\n".into_response();
    }
    let status = if ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, report(&checks, ready)).into_response()
}

/// A health check that reaches a node while it starts, and has no router yet.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    asks_ready: bool,
    wants_body: bool,
}

impl Probe {
    /// `None` if this is not the request line of a health check.
    pub(crate) fn parse(line: &[u8], proxies: &Proxies) -> Option<Self> {
        let words: Vec<_> = str::from_utf8(line)
            .ok()?
            .trim_end()
            .splitn(3, ' ')
            .collect();
        let [method @ ("GET" | "HEAD"), target, "HTTP/1.0" | "HTTP/1.1"] = words[..] else {
            return None;
        };
        let target: Uri = target.parse().ok()?;
        let route = target
            .path()
            .strip_prefix(proxies.prefix_of(target.path()))?;
        matches!(route, "/livez" | "/readyz").then_some(Self {
            asks_ready: route == "/readyz",
            wants_body: method == "GET",
        })
    }

    /// The whole response of a node that is busy with `activity`.
    pub(crate) fn answer(self, activity: &str) -> String {
        let (status, body) = if self.asks_ready {
            let started = Check {
                name: "started",
                problem: Some(format!("the node is {activity}")),
            };
            (StatusCode::SERVICE_UNAVAILABLE, report(&[started], false))
        } else {
            (StatusCode::OK, "ok\n".to_owned())
        };
        format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncache-control: no-store\r\n\
             content-type: text/plain; charset=utf-8\r\ncontent-length: {}\r\n\r\n{}",
            body.len(),
            if self.wants_body { &body } else { "" }
        )
    }
}

fn is_ready(checks: &[Check]) -> bool {
    let mut checks = checks.iter();
    checks.all(|check| check.problem.is_none() || WARNINGS.contains(&check.name))
}

fn report(checks: &[Check], ready: bool) -> String {
    let mut text = String::new();
    for Check { name, problem } in checks {
        let line = match problem {
            None => writeln!(text, "[+]{name} ok"),
            Some(problem) if WARNINGS.contains(name) => {
                writeln!(text, "[!]{name} warning: {}", one_line(problem))
            }
            Some(problem) => writeln!(text, "[-]{name} failed: {}", one_line(problem)),
        };
        line.expect("a string takes everything");
    }
    let whole = if ready { "passed" } else { "failed" };
    writeln!(text, "readyz check {whole}").expect("a string takes everything");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_full_disk_is_ready_and_says_what_is_wrong() {
        let check = |name, problem: Option<&str>| Check {
            name,
            problem: problem.map(str::to_owned),
        };
        let full = [check("raft", None), check("disk", Some("it is full"))];
        assert!(is_ready(&full));
        let expected = "[+]raft ok\n[!]disk warning: it is full\nreadyz check passed\n";
        assert_eq!(report(&full, true), expected);
        assert!(!is_ready(&[check("raft", Some("no leader"))]));
    }
}
