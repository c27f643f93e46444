//! `GET /v1/whoami`: tells a client its own identity. It needs no access rule, so it can test a login.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::Claims;
use serde_json::json;

use super::answer;
use super::client::HttpClient;
use super::route::{Route, object, text};
use crate::parse::TIMEOUT_MS;
use crate::refused::Refused;
use crate::{Credential, Service};

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let kinds = json!({ "type": "string", "enum": ["none", "password", "certificate", "token"] });
    let client = object(&[
        ("identity", text()),
        ("credential", kinds),
        ("may_list", json!({ "type": "boolean" })),
    ]);
    vec![
        Route::get("/v1/whoami", whoami::<S>)
            .named("whoami", "Show the identity of this client")
            .answer(
                "Its identity, how it has logged in, and whether it may list members and commands",
                &client,
            ),
    ]
}

async fn whoami<S: Service>(client: HttpClient<S>, _: Request) -> Result<Response, Refused> {
    let (service, caller) = (&client.shared.service, &client.caller);
    // The logout may have been answered by another node.
    if Claims::login_of(caller.claims.as_deref()).is_some() {
        service.catch_up(TIMEOUT_MS).await?;
    }
    service
        .verify(caller)
        .map_err(|revoked| Refused::unauthenticated(revoked.message))?;
    let credential = match caller.credential {
        // A node that has a password serves no anonymous clients.
        None if service.anonymous().identity.is_some() => "none",
        None | Some(Credential::Secret(_)) => "password",
        Some(Credential::Certificate(_)) => "certificate",
        Some(Credential::Token(_)) => "token",
        Some(Credential::Signature(..)) => "signature",
    };
    Ok(answer::document(&json!({
        "identity": &*caller.identity,
        "credential": credential,
        "may_list": service.may_list(caller),
    })))
}
