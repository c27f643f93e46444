//! `GET /v1/backup`: how far each member's continuous backup is, and what its archive can restore.

use axum::response::Response;
use hostd_protocol::json::of_backups;
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use humantime::format_rfc3339_nanos;
use serde_json::{Value, json};

use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{Route, array, boolean, integer, nullable, object, text, text_or_null};
use crate::refused::Refused;

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let mut member = object(&[
        ("id", integer()),
        ("role", text()),
        ("location", text()),
        ("recipients", array(&text())),
        ("keep_ms", integer()),
        ("uploader", nullable(integer())),
        ("lag_ms", integer()),
        ("backlog_bytes", integer()),
        ("uploaded_bytes", integer()),
        ("failures", integer()),
        ("snapshot_bytes", nullable(integer())),
        ("error", text_or_null()),
        ("coverage", nullable(coverage())),
    ]);
    member["required"] = json!(["id", "role"]);
    let meaning = "All members. The role is uploader or standby; or off or unreachable, with no further fields";
    vec![
        Route::get("/v1/backup", status::<S>)
            .named(
                "backup",
                "Show the backup's lag, restorable ranges and gaps",
            )
            .answer(meaning, &array(&member)),
    ]
}

fn coverage() -> Value {
    let point = || object(&[("index", integer()), ("time", text())]);
    let range = object(&[("first", point()), ("last", point())]);
    let gap = object(&[
        ("first", integer()),
        ("last", integer()),
        ("from", text_or_null()),
        ("until", text_or_null()),
        ("checkpoints", integer()),
        ("recorded", boolean()),
    ]);
    object(&[
        ("restorable", array(&range)),
        ("gaps", array(&gap)),
        ("snapshot", nullable(point())),
        ("objects", integer()),
        ("bytes", integer()),
    ])
}

async fn status<S: Service>(
    client: HttpClient<S>,
    _: axum::extract::Request,
) -> Result<Response, Refused> {
    let NodeResponse::Backups(members) = client.ask(NodeRequest::Backups).await? else {
        return Err(Refused::misunderstood());
    };
    Ok(answer::document(&of_backups(
        &members,
        format_rfc3339_nanos,
    )))
}
