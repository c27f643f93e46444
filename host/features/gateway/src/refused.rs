//! An error as HTTP and the WebSocket show it. It must not know how they send it.

use hostd_protocol::cause::Unavailable;
use hostd_protocol::{CallError, Rejection, RejectionCode};
use hostd_schema::Invalid;
use hyper::StatusCode;
use serde_json::{Value, json};

use crate::answer::{self, WRONG_KIND};
use crate::parse::Malformed;

/// An error answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) code: String,
    pub(crate) message: String,
    /// The path of the named argument that is wrong, such as `order.seats[2]`.
    pub(crate) field: Option<String>,
    /// The plugin's own code.
    pub(crate) plugin_code: Option<String>,
    /// The client should try again: the answer has `Retry-After`.
    pub(crate) retry: bool,
}

impl Refused {
    pub(crate) fn new(status: StatusCode, code: &str, message: impl Into<String>) -> Self {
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
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_argument", message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    pub(crate) fn too_large(message: impl Into<String>) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "permission_denied", message)
    }

    pub(crate) fn unauthenticated(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "unauthenticated", message)
    }

    pub(crate) fn overloaded() -> Self {
        answer::overloaded().into()
    }

    /// The service gave an answer of the wrong kind.
    pub(crate) fn misunderstood() -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "fault", WRONG_KIND)
    }

    /// `{"code", "message"}`, and perhaps `plugin_code` and `field`.
    pub(crate) fn to_json(&self) -> Value {
        let mut json = json!({ "code": self.code, "message": self.message });
        if let Some(own) = &self.plugin_code {
            json["plugin_code"] = own.as_str().into();
        }
        if let Some(field) = &self.field {
            json["field"] = field.as_str().into();
        }
        json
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
        let is_unavailable =
            matches!(&error, CallError::Failed(it) if Unavailable::of(it).is_some());
        Self {
            status: if is_unavailable {
                StatusCode::SERVICE_UNAVAILABLE
            } else {
                status(&code)
            },
            retry: error.is_retryable() || matches!(code.as_str(), "migrating" | "session_full"),
            message: error.message().to_owned(),
            field: None,
            plugin_code,
            code,
        }
    }
}
