//! The differences that a dry run has found, as text and JSON.

use std::collections::BTreeSet;
use std::mem::discriminant;

use hostd_protocol::json::{of_outcome, of_reply};
use hostd_protocol::text::excerpts;
use hostd_protocol::{Compared, Difference, Outcome, WriteDifference, Written, show_bytes};
use serde_json::{Value, json};

use crate::output::Page;
use crate::past::log::call_words;

/// Bytes that are shown of a reply or a value.
const SHOWN_BYTES: usize = 60;

pub(super) fn add_difference(page: &mut Page, difference: &Difference, tables: &[String]) {
    let line = &difference.line;
    page.line("");
    page.line(&format!(
        "entry {}  {}",
        line.index,
        call_words(&line.logged)
    ));
    let mut add = |[present, candidate]: [String; 2], subject: Option<String>| {
        if let Some(subject) = subject {
            page.line(&format!("  {subject}"));
        }
        page.line(&format!("  - {present}"));
        page.line(&format!("  + {candidate}"));
    };
    if line.outcome != difference.outcome {
        add(
            outcome_words([line.outcome.as_ref(), difference.outcome.as_ref()]),
            None,
        );
    }
    for write in &difference.writes {
        let is_row = is_row(write, tables);
        let what = match (write.timer, is_row) {
            (true, _) => "timer",
            (_, true) => "row",
            _ => "key",
        };
        // Keys are shown whole, because the versions may have written keys that differ only at the end.
        let key = &write.key;
        let (subject, absent) = match &write.compared {
            Compared::Own => (format!("{what} {}", show_bytes(key)), None),
            Compared::OfCallee(plugin) => (format!("{what} {} of {plugin}", show_bytes(key)), None),
            Compared::Call(number) => (format!("nested call {number}"), Some("not called")),
            Compared::Request(number) => (format!("request {number}"), Some("not made")),
            Compared::Event(number) => (format!("event {number}"), Some("not published")),
        };
        let sides = [&write.present, &write.candidate];
        let marks = write
            .is_unchanged
            .map(|it| if it { "unchanged: " } else { "" });
        let values = if let Some(absent) = absent {
            sides.map(|side| described(side).unwrap_or_else(|| absent.to_owned()))
        } else if let Some(fields) = changed_fields(write) {
            [0, 1].map(|side| {
                let words = fields
                    .iter()
                    .map(|(name, values)| format!("{name}: {}", values[side]));
                let mark = marks[side];
                format!("{mark}{}", words.collect::<Vec<_>>().join(", "))
            })
        } else {
            let [present, candidate] = value_words(write, is_row);
            [(0, present), (1, candidate)]
                .map(|(side, value)| marks[side].to_owned() + &written(sides[side], value))
        };
        add(values, Some(subject));
    }
    let differs_visibly = line.outcome != difference.outcome
        || difference.writes.iter().any(|write| {
            value_of(&write.present) != value_of(&write.candidate)
                || discriminant(&write.present) != discriminant(&write.candidate)
        });
    if !differs_visibly {
        page.line("  the difference is not shown, because it may contain a secret");
    }
}

/// A nested call, a request or an event; `None` if the version has made none.
fn described(side: &Written) -> Option<String> {
    match side {
        Written::Value { start, .. } => Some(as_text(start)),
        Written::Nothing | Written::Removed => None,
    }
}

/// A value, which is empty if there is none.
fn value_of(written: &Written) -> &[u8] {
    match written {
        Written::Value { start, .. } => start,
        Written::Nothing | Written::Removed => &[],
    }
}

/// The fields that differ, if both values are JSON objects. There is none if only secret fields do.
fn changed_fields(write: &WriteDifference) -> Option<Vec<(String, [Value; 2])>> {
    let parse = |side| {
        serde_json::from_slice(value_of(side))
            .ok()
            .filter(Value::is_object)
    };
    let rows: [Value; 2] = [parse(&write.present)?, parse(&write.candidate)?];
    let names = rows
        .iter()
        .filter_map(Value::as_object)
        .flat_map(|it| it.keys());
    let names: BTreeSet<_> = names.filter(|it| rows[0][*it] != rows[1][*it]).collect();
    let field = |name: &String| (name.clone(), [0, 1].map(|side| rows[side][name].clone()));
    (!names.is_empty()).then(|| names.into_iter().map(field).collect())
}

/// Whether the key is `TABLE/KEY`, perhaps after a database.
fn is_row(write: &WriteDifference, tables: &[String]) -> bool {
    if let Compared::OfCallee(_) = write.compared {
        // The tables of other plugins are not known here.
        let mut values = [&write.present, &write.candidate].into_iter().map(value_of);
        return !write.timer
            && write.key.contains(&b'/')
            && values.any(|value| value.starts_with(b"{\""));
    }
    let key = String::from_utf8_lossy(&write.key);
    let in_database = key.strip_prefix('@').and_then(|key| key.split_once(' '));
    let name = in_database.map_or(&*key, |(_, key)| key).split_once('/');
    !write.timer && name.is_some_and(|(name, _)| tables.iter().any(|table| table == name))
}

/// Two values, cut to the place where they begin to differ.
fn contrast(values: [&[u8]; 2], show: impl Fn(&[u8]) -> String) -> [String; 2] {
    let ranges = excerpts(values, SHOWN_BYTES);
    [0, 1].map(|side| {
        let (value, range) = (values[side], ranges[side].clone());
        let before = if range.start > 0 { "…" } else { "" };
        let after = if range.end < value.len() { "…" } else { "" };
        format!("{before}{}{after}", show(&value[range]))
    })
}

fn as_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn outcome_words(outcomes: [Option<&Outcome>; 2]) -> [String; 2] {
    let texts = outcomes.map(|outcome| match outcome {
        Some(Ok(reply)) => of_reply(reply).to_string(),
        Some(Err(rejection)) => rejection.to_string(),
        None => "not called".to_owned(),
    });
    contrast(texts.each_ref().map(String::as_bytes), as_text)
}

/// The values that the versions wrote; empty for a version that wrote none.
fn value_words(write: &WriteDifference, is_row: bool) -> [String; 2] {
    let values = [&write.present, &write.candidate].map(value_of);
    // A plugin's own key can begin like that of a job or a login.
    let is_text = |it: &&[u8]| str::from_utf8(it).is_ok_and(|it| !it.contains(char::is_control));
    let key = &write.key;
    let is_described = write.timer || key.starts_with(b"job:") || key.starts_with(b"login:");
    if is_row || (is_described && values.iter().all(is_text)) {
        values.map(as_text)
    } else {
        contrast(values, show_bytes)
    }
}

fn written(written: &Written, value: String) -> String {
    match written {
        Written::Nothing => "not written".into(),
        Written::Removed => "removed".into(),
        Written::Value { start, bytes, .. } if start.len() as u64 == *bytes => value,
        Written::Value { bytes, .. } => format!("{value} ({bytes} bytes)"),
    }
}

pub(super) fn difference_json(difference: &Difference, tables: &[String]) -> Value {
    let line = &difference.line;
    let (mut writes, mut calls, mut requests) = (Vec::new(), Vec::new(), Vec::new());
    let mut events = Vec::new();
    for write in &difference.writes {
        let (list, number) = match write.compared {
            Compared::Call(number) => (&mut calls, number),
            Compared::Request(number) => (&mut requests, number),
            Compared::Event(number) => (&mut events, number),
            Compared::Own | Compared::OfCallee(..) => {
                writes.push(write_json(write, tables));
                continue;
            }
        };
        let [present, candidate] = [&write.present, &write.candidate].map(described);
        list.push(json!({ "number": number, "present": present, "candidate": candidate }));
    }
    let mut object = json!({
        "index": line.index,
        "offset": line.offset,
        "call": call_words(&line.logged),
        "outcome": {
            "present": line.outcome.as_ref().map(of_outcome),
            "candidate": difference.outcome.as_ref().map(of_outcome),
        },
        "fuel": { "present": line.fuel, "candidate": difference.fuel },
        "writes": writes,
    });
    for (name, list) in [
        ("nested_calls", calls),
        ("requests", requests),
        ("events", events),
    ] {
        if !list.is_empty() {
            object[name] = list.into();
        }
    }
    object
}

fn write_json(write: &WriteDifference, tables: &[String]) -> Value {
    let is_row = is_row(write, tables);
    let side = |written: &Written, value: &str, is_unchanged| match written {
        Written::Nothing => json!({ "write": "none" }),
        Written::Value { .. } if is_unchanged => json!({ "write": "none" }),
        Written::Removed => json!({ "write": "removed" }),
        Written::Value { bytes, .. } => match serde_json::from_str(value) {
            Ok(row @ Value::Object(_)) if is_row => json!({ "write": "row", "row": row }),
            _ => json!({ "write": "value", "value": value, "bytes": bytes }),
        },
    };
    let [present, candidate] = value_words(write, is_row);
    let mut object = json!({
        "key": show_bytes(&write.key),
        "timer": write.timer,
        "present": side(&write.present, &present, write.is_unchanged[0]),
        "candidate": side(&write.candidate, &candidate, write.is_unchanged[1]),
    });
    if let Some(fields) = changed_fields(write) {
        let field = |(name, [present, candidate]): (String, [Value; 2])| json!({ "name": name, "present": present, "candidate": candidate });
        object["fields"] = fields.into_iter().map(field).collect();
    }
    if let Compared::OfCallee(plugin) = &write.compared {
        object["plugin"] = plugin.as_str().into();
    }
    object
}

#[cfg(test)]
mod tests {
    use hostd_protocol::Reply;

    use super::*;

    fn write(key: &str, values: [&str; 2]) -> WriteDifference {
        let [present, candidate] = values.map(|value| Written::Value {
            start: value.as_bytes().to_vec().into(),
            bytes: value.len() as u64,
        });
        WriteDifference {
            compared: Compared::Own,
            key: key.as_bytes().to_vec().into(),
            timer: false,
            is_unchanged: [false; 2],
            present,
            candidate,
        }
    }

    #[test]
    fn long_values_and_replies_are_shown_where_they_differ() {
        let values = ["old", "new"].map(|end| format!("{}{end}", "x".repeat(100)));
        let context = "x".repeat(20);
        assert_eq!(
            value_words(&write("k", [&values[0], &values[1]]), false),
            [format!("…{context}old"), format!("…{context}new")]
        );
        let [present, candidate] = values.map(|value| Ok(Reply::Text(value)));
        assert_eq!(
            outcome_words([Some(&present), Some(&candidate)]),
            [format!("…{context}old\""), format!("…{context}new\"")]
        );
    }

    #[test]
    fn only_rows_of_tables_are_objects() {
        let tables = ["orders".to_owned()];
        let shown = |key| write_json(&write(key, [r#"{"total":1}"#, r#"{"total":2}"#]), &tables);
        assert_eq!(shown("orders/7")["candidate"]["row"], json!({"total": 2}));
        assert_eq!(shown("@3 orders/7")["present"]["row"], json!({"total": 1}));
        assert_eq!(shown("other/7")["present"]["write"], "value");
    }
}
