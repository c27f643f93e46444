//! `GET /`: the dashboard, on which operators see the cluster, call commands, and repair rows, timers and the
//! outbox. It is a client like any other, of the JSON routes and the WebSocket. It loads nothing from other servers,
//! and its security policy forbids it to.

use axum::extract::Request;
use axum::response::Response;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderName, HeaderValue, REFERRER_POLICY};

use super::answer;
use super::request::RequestContext;
use crate::refused::Refused;

const PAGE: &str = include_str!("dashboard/page.html");

macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("dashboard/", $name)))),*]
    };
}

/// The style and the modules, by name. `main.js` is the first that runs.
const FILES: &[(&str, &str)] = files![
    "api.js",
    "arguments.js",
    "backup.js",
    "call.js",
    "changes.js",
    "chart.js",
    "commands.js",
    "coverage.js",
    "credential.js",
    "data.js",
    "dom.js",
    "editor.js",
    "fields.js",
    "format.js",
    "header.js",
    "history.js",
    "inputs.js",
    "keys.js",
    "log.js",
    "login.js",
    "main.js",
    "metrics.js",
    "monitor.js",
    "outbox.js",
    "output.js",
    "overview.js",
    "panel.js",
    "places.js",
    "references.js",
    "repair.js",
    "requests.js",
    "route.js",
    "rows.js",
    "session.js",
    "sizes.js",
    "socket.js",
    "source.js",
    "style.css",
    "tasks.js",
    "timers.js",
    "types.js",
    "value.js",
];

/// With Trusted Types and no policy for them, a browser refuses every string as HTML. The hash is that of the script in the page.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self' 'sha256-ATGihXx+lD4/qb5fJYHvHND9TpKQC9kgHcMoKsDTytM='; \
     style-src 'self'; connect-src 'self'; img-src data:; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
     trusted-types 'none'",
);

const OPENER_POLICY: HeaderName = HeaderName::from_static("cross-origin-opener-policy");

/// A page that opens the dashboard cannot reach into it, even if it has the same origin.
const NO_OPENER: HeaderValue = HeaderValue::from_static("noopener-allow-popups");

pub(super) async fn page<S>(_: RequestContext<S>, _: Request) -> Response {
    let mut page = typed(PAGE, "text/html; charset=utf-8");
    let headers = page.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, POLICY);
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(OPENER_POLICY, NO_OPENER);
    page
}

/// `GET /dashboard/{file}`.
pub(super) async fn file<S>(_: RequestContext<S>, request: Request) -> Result<Response, Refused> {
    let asked = request.uri().path().strip_prefix("/dashboard/");
    match FILES.iter().find(|(name, _)| Some(*name) == asked) {
        Some(("style.css", text)) => Ok(typed(text, "text/css; charset=utf-8")),
        Some((_, text)) => Ok(typed(text, "text/javascript; charset=utf-8")),
        None => Err(Refused::not_found("the dashboard has no such file")),
    }
}

fn typed(text: &'static str, kind: &'static str) -> Response {
    answer::tagged(text.into(), HeaderValue::from_static(kind))
}
