//! `/keys/{key}`: reads and writes values of the plugin kv, in the JSON format of YzmaDB.
//!
//! The key is everything after `/keys/`, percent-decoded. Slashes, dots and `..` are ordinary bytes of it; it is never
//! used as a path.

use axum::Json;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::{Call, Once, Reply, Response as NodeResponse};
use hyper::header::CONTENT_TYPE;
use serde_json::{Value, json};

use super::answer;
use super::calls::once;
use super::client::HttpClient;
use crate::parse::{self, CallQuery};
use crate::refused::Refused;
use crate::{Mode, Service};

/// The plugin that has the keys.
const PLUGIN: &str = "kv";

/// Media type of a value that was stored without one (RFC 9110, section 8.3).
const UNKNOWN_MEDIA: &str = "application/octet-stream";

/// An error in YzmaDB's format. Headers and status are those of all errors.
pub(super) struct YzmaRefused(Refused);

impl<T: Into<Refused>> From<T> for YzmaRefused {
    fn from(refused: T) -> Self {
        Self(refused.into())
    }
}

impl IntoResponse for YzmaRefused {
    fn into_response(self) -> Response {
        let error = format!("{}: {}", self.0.code, self.0.message);
        let document = json!({ "Status": "error", "Error": error, "Data": null });
        let (mut parts, _) = self.0.into_response().into_parts();
        let (body_parts, body) = Json(document).into_response().into_parts();
        parts.headers.extend(body_parts.headers);
        Response::from_parts(parts, body)
    }
}

type YzmaResult = Result<Response, YzmaRefused>;

/// GET: the value with its media type.
pub(super) async fn get<S: Service>(client: HttpClient<S>, request: Request) -> YzmaResult {
    let call = call(&request, "getmedia", None)?;
    match client.submit(call, Mode::ReadOnly).await? {
        NodeResponse::Read { reply, revision } => match reply {
            Reply::Nil => Err(missing()),
            reply => Ok(answer::read(&ok(&shown(reply)?), revision)),
        },
        _ => Err(Refused::misunderstood().into()),
    }
}

/// POST and PUT: sets the value, with the media type of the request's body.
pub(super) async fn set<S: Service>(client: HttpClient<S>, request: Request) -> YzmaResult {
    let mut call = call(&request, "setmedia", once(request.headers())?)?;
    let media = request.headers().get(CONTENT_TYPE);
    let media = media.map_or(&b""[..], |media| media.as_bytes()).to_vec();
    let value = client.body(request).await?;
    call.arguments.push(media.into());
    call.arguments.push(value.to_vec().into());
    client.call(call).await?;
    Ok(done(&Value::Null))
}

/// DELETE: removes the key.
pub(super) async fn delete<S: Service>(client: HttpClient<S>, request: Request) -> YzmaResult {
    let call = call(&request, "del", once(request.headers())?)?;
    match client.call(call).await? {
        Reply::Integer(0) => Err(missing()),
        _ => Ok(done(&Value::Null)),
    }
}

/// A call of the plugin with the request's key as its first argument.
fn call(request: &Request, command: &str, once: Option<Once>) -> Result<Call, Refused> {
    let key = request
        .uri()
        .path()
        .strip_prefix("/keys/")
        .unwrap_or_default();
    let query = CallQuery::parse(request.uri().query())?;
    if !query.arguments.is_empty() {
        return Err(Refused::invalid("the parameter arg is not allowed here"));
    }
    Ok(Call {
        plugin: Some(PLUGIN.to_owned()),
        command: command.to_owned(),
        arguments: vec![parse::path_decoded(key).into()],
        consistency: query.consistency,
        once,
        timeout_ms: query.timeout_ms,
    })
}

fn ok(data: &Value) -> Value {
    json!({ "Status": "ok", "Error": "", "Data": data })
}

pub(super) fn done(data: &Value) -> Response {
    Json(ok(data)).into_response()
}

fn missing() -> YzmaRefused {
    Refused::not_found("there is no such key").into()
}

/// The media type and the bytes of a value, from the plugin's reply.
fn shown(reply: Reply) -> Result<Value, Refused> {
    let Reply::Array(parts) = reply else {
        return Err(Refused::misunderstood());
    };
    let [media, Reply::Bytes(value)] = parts.as_slice() else {
        return Err(Refused::misunderstood());
    };
    let media = match media {
        Reply::Bytes(media) => String::from_utf8_lossy(media),
        _ => UNKNOWN_MEDIA.into(),
    };
    Ok(json!({ "Data": STANDARD.encode(value), "Type": media }))
}
