//! `/v1/socket`: the handshake of a WebSocket (RFC 6455, section 4.2).

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{
    CONNECTION, HeaderName, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, StatusCode};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::request::{RequestContext, Upgrade};
use crate::refused::Refused;
use crate::{Service, socket};

/// The only version of the protocol.
const VERSION: &str = "13";

/// Random bytes in the client's key.
const KEY_BYTES: usize = 16;

/// GET: answers the handshake, and leaves the connection to the WebSocket frontend.
pub(super) async fn open<S: Service>(context: RequestContext<S>, mut request: Request) -> Response {
    let RequestContext {
        shared,
        connection,
        login: Some(login),
        ..
    } = context
    else {
        return Refused::misunderstood().into_response();
    };
    let granted = request.extensions_mut().remove::<OnUpgrade>();
    let (Some(granted), Some(accept)) = (granted, accept_key(&request)) else {
        let message = "this route is a WebSocket: connect to ws://ADDRESS/v1/socket or wss://… over HTTP/1.1, or call \
                       commands at /v1/call/PLUGIN/COMMAND";
        let refused = Refused::new(StatusCode::UPGRADE_REQUIRED, "invalid_argument", message);
        let headers = [(UPGRADE, "websocket"), (SEC_WEBSOCKET_VERSION, VERSION)];
        return (headers, refused).into_response();
    };
    let permit = connection.peer.permit.clone();
    *connection.upgrade.lock() = Some(Upgrade {
        granted,
        serve: Box::new(|stream, begun| {
            Box::pin(async move { socket::serve(&shared, stream, &begun, &permit, *login).await })
        }),
    });
    let headers = [
        (CONNECTION, "Upgrade"),
        (UPGRADE, "websocket"),
        (SEC_WEBSOCKET_ACCEPT, &accept),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

/// The answer to the client's key; `None` if the request is not a handshake.
fn accept_key(request: &Request) -> Option<String> {
    let has = |name: HeaderName, token: &str| {
        let values = request.headers().get_all(name).iter();
        let values = values.filter_map(|value| value.to_str().ok());
        let mut tokens = values.flat_map(|value| value.split(','));
        tokens.any(|one| one.trim().eq_ignore_ascii_case(token))
    };
    let is_handshake = request.method() == Method::GET
        && has(CONNECTION, "upgrade")
        && has(UPGRADE, "websocket")
        && has(SEC_WEBSOCKET_VERSION, VERSION);
    let key = request.headers().get(SEC_WEBSOCKET_KEY)?;
    let is_key = STANDARD.decode(key).is_ok_and(|key| key.len() == KEY_BYTES);
    (is_handshake && is_key).then(|| derive_accept_key(key.as_bytes()))
}
