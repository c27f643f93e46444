//! `GET /v1/log` and `GET /v1/history/{plugin}/{table}`: commands and versions of a row, as far as this node's log reaches.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::backup::Target;
use hostd_protocol::json::{of_history, of_logged_command, of_reach};
use hostd_protocol::past::{Answer, Detail, HistoryQuery, LogQuery, Period, Question, Reach};
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse, Revision};
use hostd_schema::calendar::parse_utc;
use humantime::format_rfc3339_micros;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use serde_json::json;
use serde_json::value::to_raw_value;

use super::parameters::{Parameters, name};
use crate::Service;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{
    Parameter, Route, array, boolean, integer, nullable, object, open_object, text, text_or_null,
};
use crate::refused::Refused;

/// Size of the largest list of commands with their changed rows.
const ROWS_BYTES_MAX: usize = 32 << 20;

/// The log's answer is an array, so a header says what it leaves out.
const REACH: &str = "hostd-reach";

/// Proxies refuse an answer with more than a few KiB of headers.
const HEADER_NOTES_MAX: usize = 5;

const SINCE: Parameter = Parameter::Text("since", "From this revision or time in UTC on");
const UNTIL: Parameter =
    Parameter::Text("until", "Up to and including this revision or time in UTC");

const LOG: [Parameter; 8] = [
    Parameter::Text("plugin", "Only those about this plugin"),
    Parameter::Limit,
    SINCE,
    UNTIL,
    Parameter::Text("caller", "Only those of this identity"),
    Parameter::Text("command", "Only those with this name, or of this kind"),
    Parameter::Flag(
        "outcomes",
        "Compute outcomes even if that takes a long replay",
    ),
    Parameter::Flag("rows", "Compute outcomes, and list the changed rows"),
];

const HISTORY: [Parameter; 5] = [
    Parameter::Repeated("key", "The values of all fields of the primary key"),
    Parameter::Limit,
    SINCE,
    UNTIL,
    Parameter::Flag(
        "exhaustive",
        "Also find a row that was inserted and deleted between two checkpoints",
    ),
];

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let command = [
        ("index", integer()),
        ("offset", integer()),
        ("time", text_or_null()),
        ("principal", text()),
        ("kind", text()),
        ("plugin", text_or_null()),
        ("command", text_or_null()),
    ];
    let row = json!({ "type": "object", "additionalProperties": true });
    let change = [
        ("revision", text()),
        ("change", text()),
        ("fields", array(&open_object(&[("name", text())]))),
        ("row", nullable(row.clone())),
    ];
    let reach = object(&[
        ("first", integer()),
        ("since", text_or_null()),
        ("last", integer()),
        ("complete", boolean()),
        ("notes", array(&text())),
    ]);
    let versions = object(&[
        ("reach", reach),
        (
            "initial",
            nullable(object(&[("revision", text()), ("row", row)])),
        ),
        ("has_older", boolean()),
        (
            "versions",
            array(&open_object(&[&command[..], &change].concat())),
        ),
    ]);
    vec![
        Route::get("/v1/log", log::<S>)
            .named("log", "List the newest commands of this node's log")
            .query(&LOG)
            .answer(
                "Oldest first. A secret argument is null",
                &array(&open_object(&command)),
            )
            .header(
                REACH,
                "What was searched and what is left out: JSON like the reach of a row's history",
            ),
        Route::get("/v1/history/{plugin}/{table}", history::<S>)
            .named(
                "history",
                "List the newest versions of a row, also of a deleted one",
            )
            .query(&HISTORY)
            .answer(
                "Oldest first, without secret fields. reach says how far back this node has looked",
                &versions,
            ),
    ]
}

async fn log<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let query = log_query(&Parameters::of(&request, &LOG)?)?;
    let has_rows = query.detail == Detail::Rows;
    let (mut commands, mut bytes) = (Vec::new(), 0);
    let (mut next, mut reach) = (Some(query), None::<Reach>);
    while let Some(query) = next {
        let Answer::Log(page) = ask(&client, Question::Log(query)).await? else {
            return Err(Refused::misunderstood());
        };
        for command in &page.commands {
            let json = to_raw_value(&of_logged_command(command, format_rfc3339_micros));
            let json = json.map_err(|_| Refused::misunderstood())?;
            bytes += json.get().len();
            commands.push(json);
        }
        if has_rows && bytes > ROWS_BYTES_MAX {
            return Err(Refused::too_large(
                "these commands have changed too many rows for one answer; lower the limit, or run hostctl log show --rows",
            ));
        }
        let notes = &mut reach.get_or_insert_with(|| page.reach.clone()).notes;
        for note in page.reach.notes {
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
        next = page.next.map(|query| *query);
    }
    let mut response = answer::document(&commands);
    if let Some(reach) = reach.and_then(reach_header) {
        response.headers_mut().insert(REACH, reach);
    }
    Ok(response)
}

fn log_query(parameters: &Parameters) -> Result<LogQuery, Refused> {
    Ok(LogQuery {
        period: period(parameters)?,
        plugin: parameters.text("plugin"),
        caller: parameters.text("caller"),
        command: parameters.text("command"),
        count: parameters.limit()?.into(),
        is_newest: true,
        detail: match (parameters.flag("rows")?, parameters.flag("outcomes")?) {
            (true, _) => Detail::Rows,
            (false, true) => Detail::Outcomes,
            (false, false) => Detail::Cheap,
        },
        ..LogQuery::default()
    })
}

/// JSON in ASCII, because clients read headers as Latin-1.
fn reach_header(mut reach: Reach) -> Option<HeaderValue> {
    if reach.notes.len() > HEADER_NOTES_MAX {
        let more = reach.notes.drain(HEADER_NOTES_MAX..).count();
        reach
            .notes
            .push(format!("{more} more notes; `hostctl log show` prints all"));
    }
    let json = of_reach(&reach, format_rfc3339_micros).to_string();
    let escaped = json.encode_utf16().map(|unit| match u8::try_from(unit) {
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    escaped.collect::<String>().try_into().ok()
}

async fn history<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let parameters = Parameters::of(&request, &HISTORY)?;
    let query = HistoryQuery {
        plugin: name(&request, 0)?,
        table: name(&request, 1)?,
        key: parameters.all("key").collect(),
        period: period(&parameters)?,
        count: parameters.limit()?,
        is_exhaustive: parameters.flag("exhaustive")?,
    };
    let Answer::History(history) = ask(&client, Question::History(query)).await? else {
        return Err(Refused::misunderstood());
    };
    Ok(answer::document(&of_history(
        &history,
        format_rfc3339_micros,
    )))
}

async fn ask<S: Service>(client: &HttpClient<S>, question: Question) -> Result<Answer, Refused> {
    let command = match question {
        Question::History(_) => "history",
        _ => "log show",
    };
    let NodeResponse::Past(answer) = client.ask(NodeRequest::Past(Box::new(question))).await?
    else {
        return Err(Refused::misunderstood());
    };
    if let Answer::OutOfReach(oldest) = *answer {
        let message = format!(
            "this node can only go back to entry {}; to read the backup's archive, run hostctl {command}",
            oldest.index
        );
        return Err(Refused::new(StatusCode::GONE, "compacted", message));
    }
    Ok(*answer)
}

/// Both bounds include what they name. A revision without a position names its whole entry.
fn period(parameters: &Parameters) -> Result<Period, Refused> {
    let bounds = |name| {
        let parsed = parameters.text(name).map(|text| {
            around(&text).ok_or_else(|| {
                Refused::invalid(format!(
                    "{name} must be a revision such as 120 or 120-3, or a time in UTC such as 2025-01-31T12:00:00Z"
                ))
            })
        });
        parsed.transpose()
    };
    Ok(Period {
        since: bounds("since")?.map(|(before, _)| before),
        until: bounds("until")?.map(|(_, after)| after),
    })
}

/// The moments just before and just after a revision or a time.
fn around(text: &str) -> Option<(Target, Target)> {
    if let Ok(first) = text.parse::<Revision>() {
        let position = if text.contains('-') {
            first.position
        } else {
            u32::MAX
        };
        return Some((
            Target::Before(first),
            Target::After(Revision { position, ..first }),
        ));
    }
    let since_epoch = parse_utc(text).filter(|_| text.ends_with('Z'))?;
    let date = u64::try_from(since_epoch.as_nanos()).ok()?;
    // Answers have microseconds, and a time from an answer must select its command.
    Some((
        Target::Date(date.saturating_sub(1)),
        Target::Date(date.saturating_add(999)),
    ))
}
