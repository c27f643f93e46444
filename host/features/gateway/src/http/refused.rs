//! Error answers: an HTTP status and a body `{"code", "message"}`.

use axum::Json;
use axum::response::{IntoResponse, Response};
use hostd_protocol::cause::Throttled;
use hyper::StatusCode;
use hyper::header::{ALLOW, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::Value;

use crate::audience::Audience;
use crate::refused::Refused;

/// Seconds after which a retry makes sense: longer than most elections.
const RETRY_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// Each has a header line of its own, because Chromium reads only the first challenge of a line.
const CHALLENGES: [HeaderValue; 2] = [
    HeaderValue::from_static("Bearer realm=\"hostd\""),
    HeaderValue::from_static("Basic realm=\"hostd\", charset=\"UTF-8\""),
];

/// Marks an error answer after which the client should try again, and has its body.
#[derive(Clone)]
pub(super) struct Temporary(pub(super) Value);

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let body = self.to_json();
        let mut response = (self.status, Json(&body)).into_response();
        if self.retry {
            response.extensions_mut().insert(Temporary(body));
            let seconds =
                Throttled::of(&self.message).map_or(RETRY_SECONDS, |it| it.seconds.into());
            response.headers_mut().insert(RETRY_AFTER, seconds);
        }
        if self.status == StatusCode::UNAUTHORIZED {
            for challenge in CHALLENGES {
                response.headers_mut().append(WWW_AUTHENTICATE, challenge);
            }
        }
        response.extensions_mut().insert(self);
        response
    }
}

/// Gives an error answer the message for its readers.
pub(super) fn adapt(response: &mut Response, audience: Audience) {
    if audience != Audience::Operators
        && let Some(refused) = response.extensions_mut().remove::<Refused>()
    {
        let body = audience.adapt(refused).to_json();
        *response.body_mut() = body.to_string().into();
        if let Some(Temporary(error)) = response.extensions_mut().get_mut() {
            *error = body;
        }
    }
}

/// Answers a method that the route does not have. `allowed` lists those that it has.
pub(super) fn other_method(method: &hyper::Method, allowed: &str) -> Response {
    let headers = [(ALLOW, allowed)];
    if method == hyper::Method::OPTIONS {
        return (StatusCode::NO_CONTENT, headers).into_response();
    }
    let refused = Refused::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "invalid_argument",
        "this route does not have that method; the header Allow lists its methods",
    );
    (headers, refused).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hostd_protocol::{CallError, Failure, FailureCode, Rejection, RejectionCode};

    #[test]
    fn every_code_has_its_status() {
        use FailureCode as F;
        use RejectionCode as R;
        let rejected = |code| Refused::from(CallError::from(Rejection::new(code, "so")));
        for (code, status) in [
            (R::UnknownCommand, 404),
            (R::WrongArity, 400),
            (R::InvalidArgument, 400),
            (R::Rejected("BUSY".into()), 409),
            (R::NotFound, 404),
            (R::FuelExhausted, 422),
            (R::MemoryExceeded, 422),
            (R::Trapped, 422),
            (R::ReadOnly, 422),
            (R::TooLarge, 413),
            (R::SessionExpired, 409),
            (R::ReplyForgotten, 409),
            (R::SessionFull, 503),
            (R::NoSpace, 503),
            (R::Migrating, 503),
            (R::Busy, 429),
        ] {
            assert_eq!(rejected(code.clone()).status, status, "{code:?}");
        }
        let own = rejected(R::Rejected("BUSY".into()));
        assert_eq!(own.plugin_code.as_deref(), Some("BUSY"));
        let failed = |code| Refused::from(CallError::from(Failure::new(code, "so")));
        for (code, status, retry) in [
            (F::Unauthenticated, 401, false),
            (F::PermissionDenied, 403, false),
            (F::TooLarge, 413, false),
            (F::InvalidArgument, 400, false),
            (F::NoLeader, 503, true),
            (F::Unreachable, 503, true),
            (F::NoQuorum, 503, true),
            (F::Timeout, 503, true),
            (F::Overloaded, 429, true),
            (F::NoSpace, 503, false),
            (F::Unsupported, 501, false),
            (F::Fault, 500, true),
        ] {
            let refused = failed(code);
            assert_eq!(refused.status, status, "{code:?}");
            assert_eq!(
                refused.into_response().headers().contains_key(RETRY_AFTER),
                retry
            );
        }
    }
}
