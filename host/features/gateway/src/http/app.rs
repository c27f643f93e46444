//! `/app/{plugin}/…`: the routes that plugins declare. A request becomes an ordinary call, and its reply the answer.

mod rejection;
pub(super) mod response;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Redirect, Response};
use hostd_protocol::cause::NotAllowed;
use hostd_protocol::{Call, Consistency, Response as NodeResponse};
use hostd_schema::route::{self, Answer, Matched, Source, Unmatched};
use hostd_schema::{Argument, Route, Schema};
use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, CONTENT_ENCODING, HeaderValue};
use hyper::http::request::Parts;
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

use super::calls::once;
use super::client::HttpClient;
use super::cors::CrossOrigin;
use super::refused::other_method;
use super::request::RequestContext;
use super::sandbox::{self, APP};
use super::{body, identity, signature};
use crate::call::Answered;
use crate::call::named::{reserve, with_field};
use crate::parse::TIMEOUT_MS;
use crate::refused::Refused;
use crate::shown::word;
use crate::{Mode, Service};

/// Routes that the error for an unknown path lists.
const LISTED_MAX: usize = 16;

/// Any method. The client is identified here, because a signed route needs no login.
pub(super) async fn serve<S: Service>(
    mut context: RequestContext<S>,
    request: Request,
) -> Result<Response, Refused> {
    let (mut parts, body) = request.into_parts();
    sandbox::refuse_scripts(&parts.headers)?;
    let uri = parts.uri.clone();
    let target = uri.path().strip_prefix(APP).unwrap_or_default();
    let (plugin, path) = target.split_at(target.find('/').unwrap_or(target.len()));
    if path.is_empty() {
        // Without the slash, relative URLs would lead to other plugins.
        let query = uri
            .query()
            .map(|query| format!("?{query}"))
            .unwrap_or_default();
        return Ok(Redirect::temporary(&format!("./{plugin}/{query}")).into_response());
    }
    let shared = Arc::clone(&context.shared);
    let (service, is_safe) = (&shared.service, parts.method.is_safe());
    // A write cannot be repeated if its route turns out to be that of an older version.
    let caught_up = if is_safe {
        Ok(())
    } else {
        let caught_up = service.catch_up(TIMEOUT_MS).await;
        context.trace.note_barrier();
        caught_up
    };
    let schema = service.schema(plugin);
    let found = schema
        .as_deref()
        .and_then(|it| Some((it, it.find_route(parts.method.as_str(), path).ok()?)));
    let body = receive(&mut context, &mut parts, body, found).await?;
    caught_up?;
    let mut client = HttpClient::try_from(context)?;
    let exchange = Exchange {
        // A route needs the whole reply, to set the cookie.
        is_on_site: client.site.take().is_some(),
        client,
        parts,
        plugin,
        path,
        body: &body,
    };
    let version = |schema: &Option<Arc<Schema>>| schema.as_ref().map(Arc::as_ptr);
    if !is_safe {
        // An upload can outlast an upgrade.
        let newest = service.schema(plugin);
        if version(&newest) != version(&schema)
            && exchange.route(newest.as_deref()) != exchange.route(schema.as_deref())
        {
            let message =
                "an upgrade has changed this route while the request arrived; send it again";
            return Err(Refused {
                retry: true,
                ..Refused::new(StatusCode::SERVICE_UNAVAILABLE, "migrating", message)
            });
        }
        return exchange.answer(newest.as_deref()).await;
    }
    // A read catches up by itself. It is repeated if that brings an upgrade.
    let first = exchange.answer(schema.as_deref()).await;
    let status = first
        .as_ref()
        .map_or_else(|refused| refused.status, Response::status);
    if matches!(status.as_u16(), 400 | 404 | 405 | 422) {
        // Without a leader, the first answer is the best that this node has.
        drop(service.catch_up(TIMEOUT_MS).await);
    }
    let newest = service.schema(plugin);
    if version(&newest) == version(&schema) {
        return first;
    }
    exchange.answer(newest.as_deref()).await
}

/// Gives the request its caller, by its login or its signature, and reads its body.
async fn receive<S: Service>(
    context: &mut RequestContext<S>,
    parts: &mut Parts,
    body: Body,
    found: Option<(&Schema, Matched<'_>)>,
) -> Result<bytes::Bytes, Refused> {
    let Some((schema, Matched { command, route, .. })) = found else {
        identity::add_identity(context, parts).await?;
        return Ok(bytes::Bytes::new());
    };
    if command.is_cross_origin() {
        parts.extensions.insert(CrossOrigin);
    }
    let signed = route.signature.as_ref();
    if signed.is_none() {
        identity::add_identity(context, parts).await?;
    }
    let is_encoded = (parts.headers.get_all(CONTENT_ENCODING).iter())
        .any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"identity"));
    if is_encoded && !route.headers.iter().any(|name| name == "content-encoding") {
        let message = "this route takes no compressed body; send it without Content-Encoding";
        return Err(Refused::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "invalid_argument",
            message,
        ));
    }
    if let Some(caller) = &context.caller {
        (context.trace.identity).get_or_init(|| Arc::clone(&caller.identity));
    }
    let bytes_max = schema.body_bytes_max(command);
    let body = body::read(body, &context.shared.limits, bytes_max, &context.memory).await?;
    if let Some(signed) = signed {
        context.caller = Some(signature::verify(context, signed, parts, &body).await?);
    }
    Ok(body)
}

/// The arguments of a request. The node's log says once for each route that it has ignored a parameter.
fn bind(
    schema: &Schema,
    matched: &Matched<'_>,
    request: &route::Request<'_>,
) -> Result<Vec<ByteBuf>, Refused> {
    static REPORTED: Mutex<BTreeSet<(String, String)>> = Mutex::new(BTreeSet::new());
    let (plugin, route) = (&schema.name, matched.route);
    if !schema.is_strict()
        && matched.stray_parameter(request).is_some()
        && REPORTED.lock().insert((plugin.clone(), route.path.clone()))
    {
        // The client's word for it may be a secret.
        let arguments = matched.command.arguments.iter();
        let known = arguments.filter(|it| route.source(it) == Source::Query);
        let known: Vec<_> = known.map(Argument::json_name).collect();
        tracing::warn!(
            target: "plugin",
            plugin,
            "{route} has ignored a query parameter that is none of {known:?}; look for a misspelt one, or give the route the style \
             `ignore-unknown`"
        );
    }
    schema.bind_route(matched, request).map_err(|invalid| {
        let is_multipart = invalid.problem == route::MULTIPART;
        let mut refused = Refused::from(invalid);
        if is_multipart {
            refused.status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        }
        refused
    })
}

/// A whole request of an identified client.
struct Exchange<'a, S> {
    client: HttpClient<S>,
    is_on_site: bool,
    parts: Parts,
    plugin: &'a str,
    path: &'a str,
    body: &'a [u8],
}

impl<S: Service> Exchange<'_, S> {
    /// What has decided how the client was identified.
    fn route<'s>(&self, schema: Option<&'s Schema>) -> Option<(&'s Route, bool)> {
        let found = schema?.find_route(self.parts.method.as_str(), self.path);
        found
            .ok()
            .map(|it| (it.route, it.command.is_cross_origin()))
    }

    async fn answer(&self, schema: Option<&Schema>) -> Result<Response, Refused> {
        let method = &self.parts.method;
        match schema.map(|schema| (schema, schema.find_route(method.as_str(), self.path))) {
            Some((schema, Ok(matched))) => {
                let answered = self.call(schema, &matched).await.or_else(|refused| {
                    let refused = self.client.audience().adapt(refused);
                    let answer = rejection::declared(schema, &matched, refused)?;
                    response::of(answer, &self.parts, &self.client.caller)
                });
                if !method.is_safe() {
                    return answered;
                }
                let mut response = answered.into_response();
                response::vary(response.headers_mut(), &matched.route.headers);
                Ok(response)
            }
            Some((_, Err(Unmatched::Method(methods)))) => {
                Ok(other_method(method, &methods.join(",")))
            }
            _ => Err(self.unknown(schema).await),
        }
    }

    async fn call(&self, schema: &Schema, matched: &Matched<'_>) -> Result<Response, Refused> {
        let (parts, shared, command) = (&self.parts, &self.client.shared, matched.command);
        let is_signed = matched.route.signature.is_some();
        let headers: Vec<_> = parts
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .collect();
        let is_json =
            |it: &Argument| matched.route.source(it) == Source::Body && schema.is_compound(&it.ty);
        if command.route_parses_body() && command.arguments.iter().any(is_json) {
            reserve(self.body, |bytes| self.client.memory.add(bytes))?;
        }
        let request = route::Request {
            query: parts.uri.query().unwrap_or_default(),
            headers: &headers,
            body: self.body,
            login_token: identity::login_token(parts, &self.client.caller, &schema.name),
        };
        let call = Call {
            plugin: Some(schema.name.clone()),
            command: command.name.clone(),
            arguments: bind(schema, matched, &request)?,
            consistency: Consistency::Linearizable,
            once: if is_signed {
                None
            } else {
                once(&parts.headers)?
            },
            timeout_ms: TIMEOUT_MS,
        };
        let mode = if parts.method.is_safe() {
            Mode::ReadOnly
        } else {
            Mode::Pipeline
        };
        let permit = self.client.memory.connection();
        let answered = match self.client.with(&permit).call_route(call, mode).await {
            Ok(answered) => answered,
            Err(refused) if self.needs_login(&refused) => {
                return Err(Refused::unauthenticated(format!(
                    "log in first; to open this route to visitors, add the rule `default call {}.{}` to `rules` in app.toml",
                    schema.name, command.name
                )));
            }
            Err(refused) => return Err(with_field(refused, Some(command))),
        };
        let answer = match answered {
            Answered::Json(json) => Answer::of_body(matched.route, json),
            Answered::Response(NodeResponse::Reply(reply) | NodeResponse::Read { reply, .. }) => {
                // A repeated delivery gets the first reply, which may be that of an older version.
                if is_signed && schema.check_answer(command, &reply).is_err() {
                    return Ok(StatusCode::NO_CONTENT.into_response());
                }
                let answer =
                    schema.route_answer(command, reply, shared.service.cluster_info().dates);
                answer.map_err(hostd_protocol::CallError::from)?
            }
            Answered::Response(_) => return Err(Refused::misunderstood()),
        };
        if answer
            .foreign_host
            .as_ref()
            .is_some_and(|host| identity::is_own_name(shared, parts, host))
        {
            let message = "the command has run, but its answer is withheld: it redirects to hostd's own routes or to another plugin";
            return Err(Refused::new(StatusCode::BAD_GATEWAY, "fault", message));
        }
        let mut response = response::of(answer, parts, &self.client.caller)?;
        if matched.route.login_token {
            // A browser's cache would keep the token.
            let never = HeaderValue::from_static("no-store");
            response.headers_mut().insert(CACHE_CONTROL, never);
        }
        if command.is_cross_origin() {
            response.extensions_mut().insert(CrossOrigin);
        }
        Ok(response)
    }

    /// Whether the access rules have refused the visitor of a site. The refusal of a call that the plugin makes names another identity.
    fn needs_login(&self, refused: &Refused) -> bool {
        let caller = &self.client.caller;
        self.is_on_site
            && caller.credential.is_none()
            && refused.status == StatusCode::FORBIDDEN
            && NotAllowed::of(&refused.message).is_some_and(|it| it.identity == &*caller.identity)
    }

    /// The error for a path without a route. Only a client that may list commands learns what there is.
    async fn unknown(&self, schema: Option<&Schema>) -> Refused {
        let may_list = self.client.commands().await.is_ok();
        let plugin = word(self.plugin.as_bytes());
        let routes = schema.into_iter().flat_map(Schema::routes);
        let routes: Vec<_> = routes.map(|(_, route)| route.to_string()).collect();
        let message = match routes.len() {
            _ if !may_list => "no such route".to_owned(),
            _ if schema.is_none() => {
                format!("no plugin is named '{plugin}'; see `hostctl plugin list`")
            }
            0 => format!(
                "'{plugin}' declares no routes; its commands are at /v1/call/{plugin}/COMMAND"
            ),
            1..=LISTED_MAX => format!("no such route; '{plugin}' has {}", routes.join(", ")),
            _ => format!("no such route; `hostctl plugin show {plugin}` lists them"),
        };
        Refused::not_found(message)
    }
}
