//! Requests to the plugin's routes, matched, bound and answered by the functions that a node uses.

use hostd_protocol::{Claims, Once, Principal, Rejection, RejectionCode};
use hostd_schema::route::{Request, Unmatched};
use hostd_schema::{DeliveryKey, GITHUB_DELIVERY, Schema, SignatureStyle};

use super::Host;

/// Standard Webhooks has two names for each of these headers.
const ID: [&str; 2] = ["webhook-id", "svix-id"];
const TIMESTAMP: [&str; 2] = ["webhook-timestamp", "svix-timestamp"];

/// What a route has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HttpAnswer {
    /// The status code.
    pub status: u16,
    /// The headers, with their names in lowercase.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpAnswer {
    fn without_body(status: u16, headers: Vec<(String, String)>) -> Self {
        Self {
            status,
            headers,
            body: Vec::new(),
        }
    }
}

impl Host {
    /// Sends a request to a route of the plugin under test. `target` is what follows `/app/PLUGIN`, such as
    /// `/files/7?size=2`. The answer is the plugin's, without what a node adds for caches and browsers.
    ///
    /// A request to a signed route counts as verified. It is a duplicate if an earlier one had the same body, and in the
    /// style `standard` also the same `webhook-id`. Without that header, each request has a new id. In the style `github`,
    /// `x-github-delivery` must be the same too, or be missing in both, unless the route deduplicates by the body.
    ///
    /// # Errors
    /// The command's rejection, `invalid_argument` if the request does not fit its arguments, or `not_found`. A rejection
    /// for which the route declares a status is an answer.
    pub fn http(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl AsRef<[u8]>,
    ) -> Result<HttpAnswer, Rejection> {
        let schema = self.schema();
        let path = target.split_once('?').map_or(target, |it| it.0);
        let outcome = self.http_or_rejection(method, target, headers, body);
        let (Err(rejection), Ok(matched)) = (&outcome, schema.find_route(method, path)) else {
            return outcome;
        };
        let Some(declared) = matched.route.rejection(&rejection.code) else {
            return outcome;
        };
        let body = match schema.rejection_answer(matched.command, rejection) {
            Some(answer) => answer.body,
            None if declared.body.is_some() => return outcome,
            None => {
                let (code, message) = (rejection.code.as_str(), &rejection.message);
                let mut error = serde_json::json!({ "code": code, "message": message });
                if let RejectionCode::Rejected(own) = &rejection.code {
                    error["plugin_code"] = own.as_str().into();
                }
                error.to_string().into()
            }
        };
        Ok(HttpAnswer {
            status: declared.status,
            headers: vec![("content-type".into(), "application/json".into())],
            body,
        })
    }

    /// As [`Host::http`], but each rejection is an error.
    pub(crate) fn http_or_rejection(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl AsRef<[u8]>,
    ) -> Result<HttpAnswer, Rejection> {
        let (schema, body) = (self.schema(), body.as_ref());
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let matched = match schema.find_route(method, path) {
            Ok(matched) => matched,
            Err(Unmatched::Path) => return Err(no_route(&schema, path)),
            Err(Unmatched::Method(allowed)) => {
                let headers = vec![("allow".into(), allowed.join(", "))];
                return Ok(HttpAnswer::without_body(405, headers));
            }
        };
        let signature = matched.command.signature();
        let (new_id, now) = (
            format!("msg_{}", self.index),
            (self.date() / 1_000_000_000).to_string(),
        );
        let (mut headers, mut id) = (headers.to_vec(), "");
        if signature.is_some_and(|it| it.style == SignatureStyle::Standard) {
            id = complete(&mut headers, ID, &new_id);
            complete(&mut headers, TIMESTAMP, &now);
        }
        let (caller, key) = match signature {
            Some(signature) => {
                let github_id = find(&headers, GITHUB_DELIVERY).unwrap_or_default();
                let key = DeliveryKey {
                    content: &format!("{id:?}{}", body.escape_ascii()),
                    id: matched.command.is_for_github().then_some(github_id),
                };
                let caller = Principal::new(
                    &signature.identity(),
                    Some(&Claims::new(signature.claims())),
                );
                (caller, Some(key.to_string()))
            }
            None => (
                self.principal(),
                find(&headers, "idempotency-key").map(str::to_owned),
            ),
        };
        let headers = headers
            .iter()
            .map(|(name, value)| (*name, value.as_bytes()));
        let headers = &headers.collect::<Vec<_>>();
        let request = Request {
            query,
            headers,
            body,
            login_token: self.own_token(),
        };
        let arguments = schema.bind_route(&matched, &request).map_err(|invalid| {
            Rejection::new(RejectionCode::InvalidArgument, invalid.to_string())
        })?;
        if let Some(name) = matched.stray_parameter(&request) {
            tracing::warn!(
                target: "plugin",
                "{} has ignored the query parameter {name:?}; correct its name, or give the route the style `ignore-unknown`",
                matched.route
            );
        }
        let (outcome, _) = self.run(&matched.command.name, arguments, caller, key.map(Once::Key));
        let reply = outcome?;
        // A duplicate gets the first reply, which may be that of an older version.
        if signature.is_some() && schema.check_answer(matched.command, &reply).is_err() {
            return Ok(HttpAnswer::without_body(204, Vec::new()));
        }
        let answer = schema.route_answer(matched.command, reply, self.view().schema_dates())?;
        let body = if method == "HEAD" {
            Vec::new()
        } else {
            answer.body
        };
        Ok(HttpAnswer {
            status: answer.status,
            headers: answer.headers,
            body,
        })
    }
}

fn find<'a>(headers: &[(&str, &'a str)], name: &str) -> Option<&'a str> {
    let header = headers.iter().find(|it| it.0.eq_ignore_ascii_case(name))?;
    Some(header.1)
}

/// Gives a header both of its names, and returns its value.
fn complete<'a>(
    headers: &mut Vec<(&'a str, &'a str)>,
    names: [&'a str; 2],
    default: &'a str,
) -> &'a str {
    let value = names
        .iter()
        .find_map(|name| find(headers, name))
        .unwrap_or(default);
    headers.retain(|it| !names.iter().any(|name| it.0.eq_ignore_ascii_case(name)));
    headers.extend(names.map(|name| (name, value)));
    value
}

fn no_route(schema: &Schema, path: &str) -> Rejection {
    let advice = if schema.routes().next().is_none() {
        "; the plugin declares no routes"
    } else if path.starts_with("/app/") {
        "; leave out /app/PLUGIN"
    } else {
        ""
    };
    Rejection::new(
        RejectionCode::NotFound,
        format!("no route matches {path}{advice}"),
    )
}
