//! Prints the calls of a copy without arguments, replies, keys and values. They are real data, and the version under
//! test may have lost the marks of secret fields.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use hostd_machine::{CallRecord, Called, Change, Subject, View};
use hostd_protocol::text::one_line;
use hostd_protocol::{Call, Outcome, database};
use hostd_schema::Zone;

use super::ownership;
use super::print::{is_index_entry, say};

/// A command, or the handler of a timer or of a response.
pub(super) fn call(record: &CallRecord, view: &View) {
    let plugin = record.plugin.as_deref().unwrap_or_default();
    let called = match &record.called {
        Called::Schedule { name, due } => format!("[schedule] {name} {}", Zone::UTC.show(*due)),
        Called::Command { name, .. } => name.clone(),
        Called::Rows { verb, .. } => format!("[table {verb}]"),
        Called::Handler { name, .. } => format!("[handler] {name}"),
        Called::Timer(_) => format!("[timer] {plugin}"),
    };
    let mut text = ended(&called, &record.outcome);
    let (fuel, index, offset) = (record.fuel, record.index, record.offset);
    let _ = write!(text, "  ({fuel} fuel, revision {index}-{offset})");
    add_counts(&mut text, 1, &record.writes, plugin, view);
    for call in &record.nested {
        let called = ended(&format!("{}.{}", call.plugin, call.command), &call.outcome);
        let _ = write!(text, "\n{}{called}", "      ".repeat(call.depth));
        if call.took_effect {
            let plugin = database::split(&call.plugin).0;
            add_counts(&mut text, call.depth + 1, &call.writes, plugin, view);
        }
    }
    for request in &record.requests {
        let (id, endpoint) = (request.id, &request.endpoint);
        let _ = write!(text, "\n      request {id} to {endpoint}, not sent");
    }
    say(&(text + &ownership::lines(&record.breaches, true)));
}

/// The line of a read, without its cost.
pub(super) fn read(call: &Call, outcome: &Outcome) -> String {
    ended(&call.command, outcome)
}

fn ended(called: &str, outcome: &Outcome) -> String {
    let code = outcome.as_ref().err().map_or("ok", |it| it.code.as_str());
    format!("{}  =>  {code}", one_line(called))
}

/// Adds the numbers of written and of removed rows for each table.
fn add_counts(text: &mut String, depth: usize, changes: &[Change], plugin: &str, view: &View) {
    let schema = view.catalogue().schema(plugin);
    let mut counts = BTreeMap::<_, u64>::new();
    for change in changes {
        let name = match schema {
            _ if change.subject == Subject::Timer => "timers",
            Some(schema) if is_index_entry(schema, &change.key) => continue,
            _ => schema
                .and_then(|schema| schema.table_of(&change.key))
                .map_or("keys", |(table, _)| table.name.as_str()),
        };
        let verb = change.value.as_ref().map_or("removed", |_| "written");
        *counts.entry((name, verb)).or_default() += 1;
    }
    for ((name, verb), count) in counts {
        let _ = write!(text, "\n{}{name}: {count} {verb}", "      ".repeat(depth));
    }
}
