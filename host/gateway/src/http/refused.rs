//! Error answers: an HTTP status and a body `{"code", "message"}`.

use axum::Json;
use axum::response::{IntoResponse, Response};
use hostd_protocol::{CallError, FailureCode, Rejection, RejectionCode};
use hostd_schema::Invalid;
use hyper::StatusCode;
use hyper::header::{HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use serde_json::{Value, json};

use crate::answer::WRONG_KIND;
use crate::parse::Malformed;

/// Seconds after which a retry makes sense: longer than most elections.
const RETRY_SECONDS: HeaderValue = HeaderValue::from_static("1");

/// Each has a header line of its own, because Chromium reads only the first challenge of a line.
const CHALLENGES: [HeaderValue; 2] = [
    HeaderValue::from_static("Bearer realm=\"hostd\""),
    HeaderValue::from_static("Basic realm=\"hostd\", charset=\"UTF-8\""),
];

/// An error answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refused {
    pub(super) status: StatusCode,
    pub(super) code: String,
    pub(super) message: String,
    /// The path of the named argument that is wrong, such as `order.seats[2]`.
    pub(super) field: Option<String>,
    /// The plugin's own code.
    plugin_code: Option<String>,
    /// The client should try again: the answer has `Retry-After`.
    retry: bool,
}

/// Marks an error answer after which the client should try again, and has its body.
#[derive(Clone)]
pub(super) struct Temporary(pub(super) Value);

impl Refused {
    pub(super) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
        Self {
            status,
            code: code.to_owned(),
            message: message.into(),
            field: None,
            plugin_code: None,
            retry: false,
        }
    }

    /// The request is malformed.
    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_argument", message)
    }

    pub(super) fn too_large(message: impl Into<String>) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    pub(super) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "permission_denied", message)
    }

    pub(super) fn unauthenticated(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
    }

    pub(super) fn overloaded() -> Self {
        Self {
            retry: true,
            ..Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                FailureCode::Overloaded.as_str(),
                crate::admission::BUSY,
            )
        }
    }

    /// The service gave an answer of the wrong kind.
    pub(super) fn misunderstood() -> Self {
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            FailureCode::Fault.as_str(),
            WRONG_KIND,
        )
    }
}

impl From<Malformed> for Refused {
    fn from(Malformed(reason): Malformed) -> Self {
        Self::invalid(reason)
    }
}

impl From<Invalid> for Refused {
    fn from(invalid: Invalid) -> Self {
        let refused = Self::invalid(invalid.to_string());
        Self {
            field: Some(invalid.path).filter(|path| !path.is_empty()),
            ..refused
        }
    }
}

/// The HTTP status of an error code.
fn status(code: &str) -> StatusCode {
    match code {
        "wrong_arity" | "invalid_argument" => StatusCode::BAD_REQUEST,
        "unauthenticated" => StatusCode::UNAUTHORIZED,
        "permission_denied" => StatusCode::FORBIDDEN,
        "unknown_command" | "not_found" => StatusCode::NOT_FOUND,
        "rejected" | "session_expired" | "reply_forgotten" => StatusCode::CONFLICT,
        "compacted" => StatusCode::GONE,
        "too_large" => StatusCode::PAYLOAD_TOO_LARGE,
        "fuel_exhausted" | "memory_exceeded" | "trapped" | "read_only" => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        "overloaded" => StatusCode::TOO_MANY_REQUESTS,
        "no_leader" | "no_quorum" | "unreachable" | "timeout" | "no_space" | "session_full"
        | "migrating" => StatusCode::SERVICE_UNAVAILABLE,
        "unsupported" => StatusCode::NOT_IMPLEMENTED,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl From<CallError> for Refused {
    fn from(error: CallError) -> Self {
        let code = error.code().to_owned();
        let plugin_code = match &error {
            CallError::Rejected(Rejection {
                code: RejectionCode::Rejected(own),
                ..
            }) => Some(own.clone()),
            _ => None,
        };
        Self {
            status: status(&code),
            retry: error.is_retryable() || matches!(code.as_str(), "migrating" | "session_full"),
            message: error.message().to_owned(),
            field: None,
            plugin_code,
            code,
        }
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let mut body = json!({ "code": self.code, "message": self.message });
        if let Some(own) = self.plugin_code {
            body["plugin_code"] = own.into();
        }
        if let Some(field) = self.field {
            body["field"] = field.into();
        }
        let mut response = (self.status, Json(&body)).into_response();
        if self.retry {
            response.extensions_mut().insert(Temporary(body));
            response.headers_mut().insert(RETRY_AFTER, RETRY_SECONDS);
        }
        if self.status == StatusCode::UNAUTHORIZED {
            for challenge in CHALLENGES {
                response.headers_mut().append(WWW_AUTHENTICATE, challenge);
            }
        }
        response
    }
}

/// Answers a method that the route does not have. The router adds the header `Allow` with those that it has.
pub(super) async fn other_method(method: hyper::Method) -> Response {
    if method == hyper::Method::OPTIONS {
        return StatusCode::NO_CONTENT.into_response();
    }
    Refused::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "invalid_argument",
        "this route does not have that method; the header Allow lists its methods",
    )
    .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hostd_protocol::Failure;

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
