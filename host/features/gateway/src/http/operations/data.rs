//! `GET /v1/data/{plugin}/{table}`: a page of a table's rows.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::{Consistency, Request as NodeRequest, Response as NodeResponse, TableQuery};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::parameters::{Parameters, name};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{Parameter, Route, array, object, text_or_null};
use crate::refused::Refused;

#[derive(Serialize)]
struct Page {
    rows: Vec<Box<RawValue>>,
    next: Option<String>,
}

const QUERY: [Parameter; 8] = [
    Parameter::Text(
        "index",
        "Select and sort by this index instead of the primary key",
    ),
    Parameter::Repeated("key", "The values of the leading fields"),
    Parameter::Text("from", "The next field is at least this"),
    Parameter::Text("to", "The next field is less than this"),
    Parameter::Flag("reverse", "Begin with the last row"),
    Parameter::Limit,
    Parameter::Text("after", "Continue after the page that had this as next"),
    Parameter::Read,
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    // Generated clients take `after` before `limit`.
    let mut parameters = QUERY;
    parameters.swap(5, 6);
    let page = object(&[
        (
            "rows",
            array(&json!({ "type": "object", "additionalProperties": true })),
        ),
        ("next", text_or_null()),
    ]);
    let meaning = "Rows without their secret fields; fewer than the limit if they are large. next is null after the last row";
    vec![
        Route::get("/v1/data/{plugin}/{table}", rows::<S>)
            .named("rows", "Read a page of a table's rows")
            .query(&parameters)
            .answer(meaning, &page),
    ]
}

async fn rows<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let asked = NodeRequest::Rows(Box::new(query(&request)?));
    let NodeResponse::Rows(page) = client.ask(asked).await? else {
        return Err(Refused::misunderstood());
    };
    let rows = page.rows.into_iter().map(RawValue::from_string);
    let rows = rows.collect::<Result<_, _>>();
    Ok(answer::document(&Page {
        rows: rows.map_err(|_| Refused::misunderstood())?,
        next: page.next,
    }))
}

fn query(request: &Request) -> Result<TableQuery, Refused> {
    let parameters = Parameters::of(request, &QUERY)?;
    Ok(TableQuery {
        plugin: name(request, 0)?,
        table: name(request, 1)?,
        index: parameters.text("index"),
        key: parameters.all("key").collect(),
        from: parameters.text("from"),
        to: parameters.text("to"),
        reverse: parameters.flag("reverse")?,
        limit: parameters.limit()?,
        after: parameters.text("after"),
        consistency: match parameters.text("read").as_deref() {
            None | Some("linearizable") => Consistency::Linearizable,
            Some("stale") => Consistency::Stale,
            Some(_) => return Err(Refused::invalid("read must be stale or linearizable")),
        },
    })
}
