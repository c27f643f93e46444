//! `/v1/call/{plugin}/{command}`: calls a plugin's command.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use hostd_protocol::json::of_reply;
use hostd_protocol::{Access, Call, ONCE_KEY_BYTES_MAX, Once, Response as NodeResponse, database};
use hyper::StatusCode;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderMap, HeaderName};

use super::answer;
use super::client::HttpClient;
use super::refused::other_method;
use crate::call::named;
use crate::parse::{self, CallQuery};
use crate::refused::Refused;
use crate::{Mode, Service};

/// Path of a call; the names of the plugin and the command follow.
const CALL: &str = "/v1/call/";

/// Identifies a retry (draft-ietf-httpapi-idempotency-key-header).
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// GET: a command that only reads.
pub(super) async fn read<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let call = call_of(&request, CALL, CallQuery::parse(request.uri().query())?)?;
    let (plugin, command) = target(&request, CALL)?;
    match client.submit(call, Mode::ReadOnly).await {
        Ok(NodeResponse::Read { reply, revision }) => Ok(answer::read(&of_reply(&reply), revision)),
        Ok(NodeResponse::Writes) => Ok(writes()),
        Ok(_) => Err(Refused::misunderstood()),
        Err(refused) => {
            // Other arguments would not help if the command writes.
            let schema = named::schema_of(&client.shared.service, &plugin);
            let is_write =
                schema.is_some_and(|it| it.command(&command).is_some_and(|it| it.writes));
            if is_write && refused.status == StatusCode::BAD_REQUEST {
                return Ok(writes());
            }
            Err(refused)
        }
    }
}

/// POST: any command.
pub(super) async fn call<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let mut call = call_of(&request, CALL, CallQuery::parse(request.uri().query())?)?;
    call.once = once(request.headers())?;
    let kind = BodyKind::of(request.headers());
    let body = match kind {
        BodyKind::Arguments => client.json_body(request).await?,
        BodyKind::Bytes | BodyKind::Form => client.body(request).await?,
    };
    match kind {
        _ if body.is_empty() => {}
        BodyKind::Arguments if named::is_object(&body) => {
            let reply = client.call_named(call, &body).await?;
            return Ok(answer::untagged_json(reply));
        }
        BodyKind::Arguments => call
            .arguments
            .append(&mut parse::arguments(&body, "the body")?),
        BodyKind::Bytes => call.arguments.push(body.to_vec().into()),
        BodyKind::Form => {
            return Err(Refused::new(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "invalid_argument",
                "set the header Content-Type: application/json if the body is a JSON object or array of arguments, \
                 application/octet-stream if it is the last argument",
            ));
        }
    }
    let reply = client.call(call).await?;
    Ok(answer::untagged(&of_reply(&reply)))
}

/// Any other method. Which ones are allowed depends on the command.
pub(super) async fn other<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
    let (plugin, command) = target(&request, CALL)?;
    let plugins = client.commands().await?;
    let reads = plugins
        .iter()
        .filter(|known| known.name.eq_ignore_ascii_case(database::split(&plugin).0))
        .flat_map(|known| &known.commands)
        .any(|known| known.name.eq_ignore_ascii_case(&command) && known.access == Access::Read);
    let methods = if reads { "GET,HEAD,POST" } else { "POST" };
    Ok(other_method(request.method(), methods))
}

/// The call that the path names after `route`.
pub(super) fn call_of(request: &Request, route: &str, query: CallQuery) -> Result<Call, Refused> {
    let (plugin, command) = target(request, route)?;
    Ok(Call {
        plugin: Some(plugin),
        command,
        arguments: query.arguments,
        consistency: query.consistency,
        once: None,
        timeout_ms: query.timeout_ms,
    })
}

/// The plugin and the command that the path names.
fn target(request: &Request, route: &str) -> Result<(String, String), Refused> {
    let path = request.uri().path();
    let target = path.strip_prefix(route).unwrap_or_default();
    let (plugin, command) = target.split_once('/').unwrap_or_default();
    Ok((parse::name(plugin)?, parse::name(command)?))
}

pub(super) fn once(headers: &HeaderMap) -> Result<Option<Once>, Refused> {
    let mut keys = headers.get_all(IDEMPOTENCY_KEY).iter();
    let Some(key) = keys.next() else {
        return Ok(None);
    };
    match key.to_str() {
        Ok(key) if keys.next().is_none() && (1..=ONCE_KEY_BYTES_MAX).contains(&key.len()) => {
            Ok(Some(Once::Key(key.to_owned())))
        }
        _ => Err(Refused::invalid(format!(
            "the header Idempotency-Key must hold one key of 1 to {ONCE_KEY_BYTES_MAX} visible characters"
        ))),
    }
}

/// How to read a body.
enum BodyKind {
    /// A JSON array, or an object with named arguments.
    Arguments,
    /// The last argument.
    Bytes,
    /// The default of `curl -d`, so it may be either of the others.
    Form,
}

impl BodyKind {
    fn of(headers: &HeaderMap) -> Self {
        let kind = headers
            .get(CONTENT_TYPE)
            .and_then(|kind| kind.to_str().ok());
        let essence = kind
            .and_then(|kind| kind.split(';').next())
            .unwrap_or_default();
        match essence.trim() {
            it if it.eq_ignore_ascii_case("application/json") => Self::Arguments,
            it if it.eq_ignore_ascii_case("application/x-www-form-urlencoded") => Self::Form,
            _ => Self::Bytes,
        }
    }
}

fn writes() -> Response {
    let refused = Refused::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "invalid_argument",
        "this command writes; call it with POST",
    );
    ([(ALLOW, "POST")], refused).into_response()
}
