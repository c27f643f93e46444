//! Prints each call on a line, with its changes, its nested calls and its requests below. It leaves out what is declared secret.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, UNIX_EPOCH};

use hostd_app::{FILE, access};
use hostd_backup::{ArchiveProgress, RestoredMoment};
use hostd_machine::{CallRecord, Called, Change, NestedCall, RequestRecord, Subject, View};
use hostd_protocol::logins::without_tokens;
use hostd_protocol::migration::UNREADABLE_STATE;
use hostd_protocol::rows::write::has_code;
use hostd_protocol::text::{one_line, shortened, terminal};
use hostd_protocol::{Activated, Call, CallError, Outcome, TimeNs, show, show_bytes};
use hostd_replay::{stores_secret, without_secrets};
use hostd_schema::{CommandSpec, Dates, Finding, ResolvedCall, Schema, Zone};
use serde_bytes::ByteBuf;

use super::ownership;

/// Characters of a value that are shown.
const SHOWN_CHARS: usize = 100;

/// Characters of a row that are shown. It has several values, and their names.
const SHOWN_ROW_CHARS: usize = 400;

/// Stands for an argument or a value.
const SECRET: &str = "(secret)";

/// A command, or the handler of a timer or of a response.
pub(super) fn call(record: &CallRecord, view: &View) {
    let plugin = record.plugin.as_deref().unwrap_or_default();
    // A name with a dot has its plugin.
    let scope = |name: &str| record.plugin.as_deref().filter(|_| !name.contains('.'));
    let mut text = match &record.called {
        Called::Schedule { name, due } => format!("[schedule] {name} {}", Zone::UTC.show(*due)),
        Called::Command { name, arguments } => words(name, arguments, scope(name), view),
        Called::Handler {
            name,
            endpoint,
            id,
            status,
        } => {
            let ending = status.map_or("undelivered".to_owned(), |code| format!("status {code}"));
            format!("[handler] {name}, for request {id} to {endpoint}: {ending}")
        }
        Called::Rows { verb, subject } => format!("[table {verb}] {subject}"),
        Called::Timer(id) => format!("[timer] {}", timer(id, plugin, view)),
    };
    let ended = match &record.called {
        Called::Command { name, .. } => reply(name, &record.outcome, scope(name), view),
        _ => outcome(&record.outcome),
    };
    let _ = write!(text, "  =>  {ended}  ({} fuel)", record.fuel);
    for change in written(&record.writes, plugin, view) {
        let _ = write!(text, "\n      {change}");
    }
    for call in &record.nested {
        add_nested(&mut text, call, view);
    }
    for request in &record.requests {
        let _ = write!(text, "\n      {}", requested(request));
    }
    say(&(text + &ownership::lines(&record.breaches, false)));
}

/// Adds a nested call and its changes, indented by its depth.
fn add_nested(text: &mut String, call: &NestedCall, view: &View) {
    let new_line = format!("\n{}", "      ".repeat(call.depth));
    let name = format!("{}.{}", call.plugin, call.command);
    let called = words(&name, &call.arguments, None, view);
    let ended = reply(&name, &call.outcome, None, view).replace('\n', &new_line);
    let is_dropped = call.outcome.is_ok() && !call.took_effect;
    let dropped = if is_dropped { ", rolled back" } else { "" };
    let _ = write!(
        text,
        "{new_line}{called}  =>  {ended}  ({} fuel{dropped})",
        call.fuel
    );
    for change in written(&call.writes, &call.plugin, view).filter(|_| call.took_effect) {
        let _ = write!(text, "{new_line}      {change}");
    }
}

fn requested(request: &RequestRecord) -> String {
    let RequestRecord {
        id,
        endpoint,
        method,
        ..
    } = request;
    let mut text = format!("request {id}: {method} {endpoint}{}", cut(&request.path));
    if !request.body.is_empty() {
        let _ = write!(text, " {}", bytes(&request.body));
    }
    if !request.handler.is_empty() {
        let _ = write!(text, ", then {}.{}", request.plugin, request.handler);
    }
    text
}

/// The line of a read, without its cost.
pub(super) fn read(call: &Call, came_to: &Outcome, view: &View) -> String {
    let plugin = call.plugin.as_deref();
    let called = words(&call.command, &call.arguments, plugin, view);
    let ended = reply(&call.command, came_to, plugin, view);
    format!("{called}  =>  {ended}")
}

/// A call that was refused before it ran, if the access rules are the reason.
pub(super) fn refusal(identity: &str, call: &ResolvedCall, view: &View) {
    let (command, arguments) = (&call.call.command, &call.call.arguments);
    let is_refused =
        |spec: &&Arc<CommandSpec>| !access::allows(view.policy(), identity, spec, arguments);
    if let Some(spec) = call.spec().filter(is_refused) {
        let refusal = format!(
            "refused to {identity}; in {FILE}, {}",
            access::advice(identity, spec, arguments)
        );
        let shown = if call.takes_passwords() {
            &[]
        } else {
            &arguments[..]
        };
        say(&format!(
            "{}  =>  {}",
            words(command, shown, call.call.plugin.as_deref(), view),
            one_line(&refusal)
        ));
    }
}

pub(super) fn ready(address: SocketAddr, data: &Path, has_sources: bool) {
    let watching = if has_sources {
        "The plugin is built and activated again when its source changes. "
    } else {
        ""
    };
    say(&format!(
        "\nready on {address}. In another terminal:\n\n  export HOSTCTL_PKI={}{}\n  hostctl commands\n\n{watching}Ctrl-C ends hostd dev.\n",
        quoted(&data.join("pki")),
        if address.to_string() == hostd_protocol::DEFAULT_ADDRESS {
            String::new()
        } else {
            format!(" HOSTCTL_SERVER={address}")
        }
    ));
}

pub(super) fn restoring(progress: &ArchiveProgress) {
    say(&format!(
        "still restoring: {} objects listed, {:.1} of {:.1} MB read, {} entries replayed",
        progress.listed.load(Relaxed),
        progress.read_bytes.load(Relaxed) as f64 / 1e6,
        progress.planned_bytes.load(Relaxed) as f64 / 1e6,
        progress.replayed.load(Relaxed)
    ));
}

pub(super) fn restored(moment: &RestoredMoment) {
    for problem in &moment.problems {
        say(&format!("warning: {problem}; the copy did not need it"));
    }
    let last = moment.until.previous();
    let revision = match moment.until.position {
        0 => last.index.to_string(),
        _ => last.to_string(),
    };
    let (cluster, date) = (&moment.parent, date(moment.date));
    say(&format!(
        "restored: cluster {cluster} at revision {revision}, {date}"
    ));
}

/// How to use a copy.
pub(super) fn about_copy(data: &Path, password: &Path) {
    let (data, password) = (quoted(data), quoted(password));
    say(&format!(
        "
This is a private copy. It sends nothing, archives nothing, and is removed at the end.
The password for the dashboard, HTTP and Redis is in {password}
Calls are printed without their data: `hostctl log show REVISION` has them.
The clock is held, so no timer fires and no key expires. To move it:

  hostd dev --data {data} --clock 10m    # forward, with the timers and schedules on the way
  hostd dev --data {data} --clock run    # until --clock hold"
    ));
}

pub(super) fn date(date: TimeNs) -> impl std::fmt::Display {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_nanos(date))
}

/// A path as one word for a shell.
fn quoted(path: &Path) -> String {
    let path = path.to_string_lossy();
    let is_plain = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    if path.chars().all(is_plain) {
        return path.into_owned();
    }
    format!("'{}'", path.replace('\'', r"'\''"))
}

pub(super) fn changed(file: &Path) {
    say(&format!("changed: {}", file.display()));
}

pub(super) fn building(path: &Path) {
    say(&format!("building {}", path.display()));
}

pub(super) fn compiling(path: &Path, since: Duration) {
    let (path, seconds) = (path.display(), since.as_secs());
    say(&format!("waiting: still compiling {path} ({seconds} s)"));
}

pub(super) fn not_built(path: &Path, error: &str) {
    say(&format!("{} does not build: {error}", path.display()));
}

/// Something that the author should know about a plugin that works.
pub(super) fn warning(path: &Path, text: &str) {
    say(&format!("warning: {}: {text}", path.display()));
}

/// A declared call that fails, or may fail.
pub(super) fn unmet_call(finding: &Finding) {
    say(&format!("warning: {finding}"));
}

pub(super) fn taken_up(activated: &Activated) {
    let Activated {
        result,
        plugin,
        version,
        ..
    } = activated;
    say(&format!("{result}: {plugin} {}", one_line(version)));
}

pub(super) fn not_taken_up(error: &CallError, is_copy: bool) {
    let advice = if is_copy {
        "; the copy's data are unchanged"
    } else if matches!(error, CallError::Rejected(it) if [UNREADABLE_STATE, "incompatible_schema"].iter().any(|code| has_code(it, code)))
    {
        "; or start again with --fresh, without the old state"
    } else {
        ""
    };
    say(&format!(
        "the previous version continues: {}{advice}",
        one_line(error.message())
    ));
}

/// A call. If no plugin describes the command, any argument may be secret.
fn words(command: &str, arguments: &[ByteBuf], plugin: Option<&str>, view: &View) -> String {
    let described = view.catalogue().described(plugin, command);
    let secrets =
        described.map_or_else(|| vec![true; arguments.len()], |it| it.1.secrets(arguments));
    let mut text = one_line(command).into_owned();
    for (argument, is_secret) in arguments.iter().zip(secrets) {
        text.push(' ');
        text.push_str(&if is_secret {
            SECRET.into()
        } else {
            bytes(argument)
        });
    }
    text
}

/// The outcome of a command, without a secret reply and secret fields.
fn reply(command: &str, came_to: &Outcome, plugin: Option<&str>, view: &View) -> String {
    outcome(&without_secrets(
        view.catalogue(),
        plugin,
        command,
        came_to.clone(),
    ))
}

/// An outcome, its lines below each other.
fn outcome(outcome: &Outcome) -> String {
    let text = show(outcome).replace('\n', "\n      ");
    match outcome {
        Ok(_) => cut(&text),
        // The cause of a failure is often at the end of its message.
        Err(_) => shortened(&text, SHOWN_ROW_CHARS).into_owned(),
    }
}

/// A line for each change of a plugin, except for index entries, which follow from the rows.
fn written(changes: &[Change], plugin: &str, view: &View) -> impl Iterator<Item = String> {
    let schema = view.catalogue().schema(plugin);
    let dates = view.schema_dates();
    changes.iter().filter_map(move |change| {
        let untyped = || Some(untyped(change, plugin, view));
        match schema.filter(|_| change.subject == Subject::Key) {
            Some(schema) if is_index_entry(schema, &change.key) => None,
            Some(schema) => row(change, schema, dates).or_else(untyped),
            None => untyped(),
        }
    })
}

pub(super) fn is_index_entry(schema: &Schema, key: &[u8]) -> bool {
    schema.tables.iter().any(|table| {
        let mut indexes = table.indexes.iter();
        indexes.any(|index| key.starts_with(&table.index_prefix(index)))
    })
}

/// `None` if the change is not of a row, or the row does not have its table's type.
fn row(change: &Change, schema: &Schema, dates: Dates) -> Option<String> {
    let (table, key) = schema.table_of(&change.key)?;
    let key = cut(&one_line(&schema.key_text(table, key, dates)?));
    let Some(value) = &change.value else {
        return Some(format!("{} {key} removed", table.name));
    };
    let json = schema
        .value_json(&table.row, value, dates)
        .ok()?
        .to_string();
    let json = shortened(&json, SHOWN_ROW_CHARS);
    Some(format!("{} {key} = {json}", table.name))
}

fn untyped(change: &Change, plugin: &str, view: &View) -> String {
    let key = &change.key;
    let schema = view.catalogue().schema(plugin);
    match (change.subject, &change.value) {
        (Subject::Key, Some(_)) if schema.is_some_and(|it| stores_secret(it, key)) => {
            format!("{} = {SECRET}", bytes(key))
        }
        (Subject::Key, Some(value)) => format!("{} = {}", bytes(key), bytes(value)),
        (Subject::Key, None) => format!("{} removed", bytes(key)),
        (Subject::Timer, Some(_)) => format!("timer {} set", timer(key, plugin, view)),
        (Subject::Timer, None) => format!("timer {} gone", timer(key, plugin, view)),
    }
}

/// A job by its name and key, and another timer by its id.
fn timer(id: &[u8], plugin: &str, view: &View) -> String {
    match hostd_protocol::timers::job_of(id) {
        Some(_) => cut(&view.timers().timer_name(plugin, id)),
        None => bytes(id),
    }
}

fn bytes(bytes: &[u8]) -> String {
    cut(&show_bytes(bytes))
}

/// The beginning of a long text, with its length.
fn cut(text: &str) -> String {
    match shortened(text, SHOWN_CHARS) {
        Cow::Borrowed(text) => text.to_owned(),
        Cow::Owned(start) => format!("{start} ({} bytes)", text.len()),
    }
}

pub(super) fn say(text: &str) {
    let text = without_tokens(text);
    // The output may be closed. That is no reason to stop.
    let mut out = std::io::stdout().lock();
    let _ = writeln!(out, "{}", terminal(&text)).and_then(|()| out.flush());
}
