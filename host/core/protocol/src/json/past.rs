//! Answers about the past, as JSON. The caller's `format` writes the dates.

use std::fmt::Display;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::operations::{date, of_line, of_logged};
use crate::LogLine;
use crate::history::trees;
use crate::past::{FieldChange, LoggedCommand, Reach, RowChange, RowHistory};

/// The versions of a row.
pub fn of_history<D: Display>(history: &RowHistory, format: fn(SystemTime) -> D) -> Value {
    let versions = history.versions.iter().map(|version| {
        let mut object = of_line(&version.line, format);
        object["revision"] = revision(&version.line);
        object["nested"] = json!(version.nested.as_ref().map(|line| of_line(line, format)));
        object["plugin_version"] = json!(version.plugin_version);
        object["change"] = json!(version.change.kind);
        object["fields"] = of_fields(&version.change.fields);
        object["row"] = json!(version.row.as_deref().map(parsed));
        object
    });
    let initial = history.initial.as_ref();
    json!({
        "reach": of_reach(&history.reach, format),
        "initial": initial.map(|(at, row)| json!({"revision": at.to_string(), "row": parsed(row)})),
        "has_older": history.has_older,
        "versions": versions.collect::<Value>(),
    })
}

/// A command of the log, with the rows that it changed if they are known.
pub fn of_logged_command<D: Display>(
    command: &LoggedCommand,
    format: fn(SystemTime) -> D,
) -> Value {
    let Some(tree) = trees(command.lines.clone()).pop() else {
        return Value::Null;
    };
    let mut object = of_logged(&tree, format);
    object["revision"] = revision(&tree.command);
    if let Some(rows) = &command.rows {
        object["rows"] = rows.iter().map(of_row_change).collect();
        object["omitted_rows"] = command.omitted_rows.into();
    }
    object
}

/// A row with its changed fields.
pub fn of_row_change(row: &RowChange) -> Value {
    json!({
        "plugin": row.plugin,
        "table": row.table,
        "key": row.key,
        "change": row.kind,
        "fields": of_fields(&row.fields),
    })
}

/// What an answer has looked at.
pub fn of_reach<D: Display>(reach: &Reach, format: fn(SystemTime) -> D) -> Value {
    json!({
        "first": reach.first.index,
        "since": (reach.first.date > 0).then(|| date(reach.first.date, format)),
        "last": reach.last,
        "complete": reach.is_complete,
        "notes": reach.notes,
    })
}

fn of_fields(fields: &[FieldChange]) -> Value {
    let fields = fields.iter().map(|field| {
        let mut object = json!({"name": field.name});
        for (name, value) in [("old", &field.old), ("new", &field.new)] {
            if let Some(value) = value {
                object[name] = parsed(value);
            }
        }
        if field.is_secret {
            object["secret"] = true.into();
        }
        object
    });
    fields.collect()
}

fn revision(line: &LogLine) -> Value {
    format!("{}-{}", line.index, line.offset).into()
}

fn parsed(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}
