//! What ran inside a log command, as lines for people: nested calls, and the handlers of timers and responses.
//!
//! They follow the command's own line and have its index and offset. A nested call's principal is `plugin:NAME`; as no
//! plugin is entered twice, that also tells its depth. So clients that know no nested calls can decode them.

use hostd_machine::{CallRecord, Called, Catalogue, NestedCall};
use hostd_protocol::{LogLine, Logged, Outcome, database, show_bytes};

use super::secrets::without_secret_fields;
use super::words::{SHOWN_BYTES, call, line_bytes, own, shown_outcome, takes_secret};

/// Lines that are shown below one command.
const LINES_MAX: usize = 100;

/// The lines below a command's own. They take from `bytes_left`; a last one counts those that are left out.
pub(super) fn lines(
    plugins: &Catalogue,
    command: &LogLine,
    records: &[CallRecord],
    bytes_left: &mut usize,
) -> Vec<LogLine> {
    let line = |logged, outcome, fuel| LogLine {
        logged,
        outcome,
        fuel,
        ..*command
    };
    let shown = records.iter().filter(|record| is_shown(record));
    let total: usize = (shown.clone())
        .map(|record| usize::from(is_handler(record)) + record.nested.len())
        .sum();
    let all = shown.flat_map(|record| {
        let handler = is_handler(record).then(|| {
            let outcome = shown_outcome(record.outcome.clone(), has_secret(plugins, record));
            (logged(plugins, record), outcome, record.fuel)
        });
        handler.into_iter().chain(nested(plugins, record))
    });
    let mut lines = Vec::new();
    for (logged, outcome, fuel) in all.take(LINES_MAX) {
        let next = line(logged, Some(outcome), Some(fuel));
        let Some(left) = bytes_left.checked_sub(line_bytes(&next)) else {
            break;
        };
        *bytes_left = left;
        lines.push(next);
    }
    if lines.len() < total {
        let detail = format!("{} calls are not shown", total - lines.len());
        lines.push(line(own("", "more", detail), None, None));
    }
    lines
}

/// Timers are many, and most only expire a key.
fn is_shown(record: &CallRecord) -> bool {
    !record.nested.is_empty() || matches!(record.called, Called::Handler { .. })
}

fn is_handler(record: &CallRecord) -> bool {
    !matches!(record.called, Called::Command { .. })
}

/// What ran, without secrets. A handler's details begin with its plugin.
pub(super) fn logged(plugins: &Catalogue, record: &CallRecord) -> Logged {
    let plugin = record.plugin.as_deref();
    let owner = plugin.unwrap_or("-");
    match &record.called {
        Called::Command { name, arguments } => {
            let principal = record.principal.clone();
            call(plugins, principal, plugin, name.clone(), arguments.clone())
        }
        Called::Timer(id) => {
            let id = show_bytes(&id[..id.len().min(SHOWN_BYTES)]);
            own("", "timer", format!("{owner} {id}"))
        }
        Called::Handler { name, id, .. } => {
            own("", "handler", format!("{owner} {name}, for request {id}"))
        }
    }
}

/// The nested calls without secrets, each with its outcome and its fuel. A plugin can pass a secret argument on in any
/// form, so all arguments below such a call are hidden.
pub(super) fn nested<'a>(
    plugins: &'a Catalogue,
    record: &'a CallRecord,
) -> impl Iterator<Item = (Logged, Outcome, u64)> {
    let hides_outcomes = has_secret(plugins, record);
    // The plugins that wait for a call, each with whether it may know a secret.
    let outermost = record.plugin.as_deref().unwrap_or_default();
    let mut callers = vec![(outermost, is_given_secret(plugins, record))];
    record.nested.iter().map(move |inner| {
        callers.truncate(inner.depth);
        let (caller, knows_secret) = callers.last().copied().unwrap_or(("", true));
        let (plugin, command) = (Some(inner.plugin.as_str()), &inner.command);
        let passes_secret = knows_secret || takes_secret(plugins, plugin, command);
        callers.push((callee(inner), passes_secret));
        let (principal, arguments) = (format!("plugin:{caller}"), inner.arguments.clone());
        let mut logged = call(plugins, principal, plugin, command.clone(), arguments);
        if knows_secret && let Logged::Call { arguments, .. } = &mut logged {
            arguments.fill(None);
        }
        let outcome = without_secret_fields(plugins, plugin, command, inner.outcome.clone());
        (logged, shown_outcome(outcome, hides_outcomes), inner.fuel)
    })
}

/// The name of the plugin that a nested call has reached, without a database.
pub(super) fn callee(call: &NestedCall) -> &str {
    database::split(&call.plugin).0
}

/// Whether a plugin's code ran, or was called.
pub(super) fn involves(record: &CallRecord, plugin: &str) -> bool {
    let mut nested = record.nested.iter();
    record.plugin.as_deref() == Some(plugin)
        || nested.any(|call| call.plugin == plugin || callee(call) == plugin)
}

/// Whether the command or one of its nested calls has a secret argument. Any of their outcomes and writes may contain it.
pub(super) fn has_secret(plugins: &Catalogue, record: &CallRecord) -> bool {
    let mut nested = record.nested.iter();
    is_given_secret(plugins, record)
        || nested.any(|call| takes_secret(plugins, Some(&call.plugin), &call.command))
}

fn is_given_secret(plugins: &Catalogue, record: &CallRecord) -> bool {
    match &record.called {
        Called::Command { name, .. } => takes_secret(plugins, record.plugin.as_deref(), name),
        Called::Timer(_) | Called::Handler { .. } => false,
    }
}
