//! What admins do with tables: `GET /v1/data/{plugin}` has their sizes, and `POST /v1/data/{plugin}/{table}/…` reads and
//! changes one row. Keys are typed JSON in the body, so that binary ones work too.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::rows::sizes::TableSize;
use hostd_protocol::rows::write::{Action, Edit, Expect, Input, WriteRequest, WriteResponse};
use hostd_protocol::{Once, Request as NodeRequest, Response as NodeResponse};
use hostd_schema::Invalid;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::parameters::name;
use crate::Service;
use crate::call::named;
use crate::http::client::HttpClient;
use crate::http::route::{Route, array, integer, nullable, object, only, text};
use crate::http::{answer, calls};
use crate::refused::Refused;

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let fields = || json!({ "type": "object", "additionalProperties": true });
    let figure = |name| (name, nullable(integer()));
    let index = object(&[("name", text()), figure("entries"), figure("bytes")]);
    let table = object(&[
        ("name", text()),
        figure("rows"),
        figure("bytes"),
        figure("index_bytes"),
        ("indexes", array(&index)),
    ]);
    let changing = |path, action, expect| {
        let mut body = only(member(action), fields());
        if expect == Expect::Present {
            body["properties"]["revision"] = text();
        }
        let serve =
            move |client: HttpClient<S>, request: Request| change(client, request, action, expect);
        let written = object(&[("revision", text())]);
        Route::<S>::post(path, serve)
            .body(&body)
            .answer("The revision of the change", &written)
    };
    vec![
        Route::get("/v1/data/{plugin}", sizes::<S>)
            .named("tableSizes", "Show the rows and bytes of a plugin's tables")
            .answer(
                "Exact figures, or null while the node counts for the first time",
                &array(&table),
            ),
        Route::post("/v1/data/{plugin}/{table}/get", get::<S>)
            .named("getRow", "Read a row with its revision")
            .body(&only("key", fields()))
            .answer(
                "The row without its secret fields",
                &object(&[("row", fields()), ("revision", text())]),
            ),
        changing(
            "/v1/data/{plugin}/{table}/insert",
            Action::Put,
            Expect::Absent,
        )
        .named("insertRow", "Add a row"),
        changing(
            "/v1/data/{plugin}/{table}/update",
            Action::Put,
            Expect::Present,
        )
        .named(
            "updateRow",
            "Change the given fields of a row, if it still has the revision",
        ),
        changing(
            "/v1/data/{plugin}/{table}/delete",
            Action::Delete,
            Expect::Present,
        )
        .named("deleteRow", "Delete a row, if it still has the revision"),
    ]
}

async fn sizes<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let plugin = name(&request, 0)?;
    let NodeResponse::TableSizes(sizes) = client.ask(NodeRequest::TableSizes { plugin }).await?
    else {
        return Err(Refused::misunderstood());
    };
    let tables: Value = sizes.iter().map(TableSize::to_json).collect();
    Ok(answer::document(&tables))
}

async fn get<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    #[derive(serde::Serialize)]
    struct Stored {
        row: Box<RawValue>,
        revision: String,
    }
    let edit = edit(&client, request, Action::Get, Expect::Any).await?;
    let WriteResponse::Preview(preview) = ask(&client, WriteRequest::Preview(edit)).await? else {
        return Err(Refused::misunderstood());
    };
    let absent = || Refused::not_found("no row has this key");
    let (revision, row) = preview.before.ok_or_else(absent)?;
    Ok(answer::document(&Stored {
        row: RawValue::from_string(row).map_err(|_| Refused::misunderstood())?,
        revision: revision.to_string(),
    }))
}

async fn change<S: Service>(
    client: HttpClient<S>,
    request: Request,
    action: Action,
    expect: Expect,
) -> Result<Response, Refused> {
    let once = match calls::once(request.headers())? {
        Some(Once::Key(key)) => Some(key),
        _ => None,
    };
    let mut edit = edit(&client, request, action, expect).await?;
    // The audit log names a row by the words of its key. A preview of the change itself would refuse a retry.
    let lookup = Edit {
        action: Action::Get,
        expect: Expect::Any,
        ..edit.clone()
    };
    if let Ok(WriteResponse::Preview(preview)) = ask(&client, WriteRequest::Preview(lookup)).await {
        edit.key = preview.key;
    }
    let WriteResponse::Written(written) = ask(&client, WriteRequest::Edit(edit, once)).await?
    else {
        return Err(Refused::misunderstood());
    };
    Ok(answer::document(
        &json!({ "revision": written.revision.to_string() }),
    ))
}

/// The member of a body that has the fields.
fn member(action: Action) -> &'static str {
    if action == Action::Put { "row" } else { "key" }
}

/// Reads a request. An unknown member is refused, because it may be a misspelt `revision`.
async fn edit<S: Service>(
    client: &HttpClient<S>,
    request: Request,
    action: Action,
    mut expect: Expect,
) -> Result<Edit, Refused> {
    let (plugin, table) = (name(&request, 0)?, name(&request, 1)?);
    let (member, is_conditional) = (member(action), expect == Expect::Present);
    let malformed = || {
        let more = if is_conditional {
            ", perhaps with a \"revision\" such as \"120-3\""
        } else {
            ""
        };
        Refused::invalid(format!(
            "this route has no parameters, and its body must be {{\"{member}\": {{FIELD: VALUE, …}}}}{more}"
        ))
    };
    let has_query = request.uri().query().is_some_and(|it| !it.is_empty());
    let body = client.json_body(request).await?;
    let mut body = named::parse(&body, |bytes| client.memory.add(bytes))?;
    if is_conditional && let Some(revision) = body.remove("revision") {
        let revision = revision.as_str().and_then(|text| text.parse().ok());
        expect = Expect::Revision(revision.ok_or_else(malformed)?);
    }
    let Some(Value::Object(fields)) = body
        .remove(member)
        .filter(|_| body.is_empty() && !has_query)
    else {
        return Err(malformed());
    };
    let input = |(name, value): (String, Value)| (name, Input::Json(value.to_string()));
    Ok(Edit {
        action,
        plugin,
        table,
        key: Vec::new(),
        fields: fields.into_iter().map(input).collect(),
        expect,
    })
}

async fn ask<S: Service>(
    client: &HttpClient<S>,
    request: WriteRequest,
) -> Result<WriteResponse, Refused> {
    match client.ask(NodeRequest::WriteRows(Box::new(request))).await {
        Ok(NodeResponse::WriteRows(response)) => Ok(*response),
        Ok(_) => Err(Refused::misunderstood()),
        Err(mut refused) => {
            if refused.code == "invalid_argument" {
                refused.field = Invalid::of_write(&refused.message).map(|it| it.path);
            }
            Err(refused)
        }
    }
}
