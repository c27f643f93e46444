//! `GET /v1/data/{plugin}/{table}`: a page of a table's rows.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::{Consistency, Request as NodeRequest, Response as NodeResponse, TableQuery};
use serde::Serialize;
use serde_json::value::RawValue;

use super::parameters::{Parameters, name};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::refused::Refused;

const KNOWN: [&str; 8] = [
    "index", "key", "from", "to", "reverse", "limit", "after", "read",
];

#[derive(Serialize)]
struct Page {
    rows: Vec<Box<RawValue>>,
    next: Option<String>,
}

pub(in crate::http) async fn rows<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, Refused> {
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
    let parameters = Parameters::of(request, &KNOWN)?;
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
