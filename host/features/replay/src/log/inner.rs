//! What ran inside a log command, as lines for people: nested calls, and the handlers of timers, schedules and responses.
//!
//! They follow the command's own line and have its index and offset. A nested call's principal is `plugin:NAME`; as no
//! plugin is entered twice, that also tells its depth. So clients that know no nested calls can decode them.

use hostd_machine::{CallRecord, Called, Catalogue, NestedCall};
use hostd_protocol::{LogLine, Logged, Outcome, Reply, database, show_bytes};
use hostd_schema::Zone;

use super::secrets::{HIDDEN, handles_secret, replies_secret, without_secrets};
use super::words::{SHOWN_BYTES, call, line_bytes, own, shown_outcome, takes_secret};

/// Lines that are shown below one command.
const LINES_MAX: usize = 100;

/// The lines below a command's own. They take from `bytes_left`; a last one counts those that are left out.
pub(crate) fn lines(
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
            let outcome = shown_outcome(outcome(plugins, record), has_secret(plugins, record));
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
    !record.nested.is_empty()
        || matches!(
            record.called,
            Called::Handler { .. } | Called::Schedule { .. }
        )
}

fn is_handler(record: &CallRecord) -> bool {
    matches!(
        record.called,
        Called::Timer(_) | Called::Handler { .. } | Called::Schedule { .. }
    )
}

/// The outcome without a secret reply, or secret fields.
pub(crate) fn outcome(plugins: &Catalogue, record: &CallRecord) -> Outcome {
    let outcome = record.outcome.clone();
    match &record.called {
        Called::Command { name, .. } | Called::Schedule { name, .. } => {
            without_secrets(plugins, scope(plugins, record, name), name, outcome)
        }
        Called::Timer(_) | Called::Handler { .. } | Called::Rows { .. } => outcome,
    }
}

/// What ran, without secrets. A handler's details begin with its plugin.
pub(crate) fn logged(plugins: &Catalogue, record: &CallRecord) -> Logged {
    let owner = record.plugin.as_deref().unwrap_or("-");
    match &record.called {
        Called::Command { name, arguments } => {
            let (principal, plugin) = (record.principal.clone(), scope(plugins, record, name));
            call(plugins, principal, plugin, name.clone(), arguments.clone())
        }
        Called::Rows { verb, subject } => own(&record.principal, &format!("table-{verb}"), subject),
        Called::Schedule { name, due } => {
            let due = Zone::UTC.show(*due);
            own("", "schedule", format!("{owner} {name}, due {due}"))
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
/// form, so all arguments below such a call are hidden. So are all arguments and replies if plugins exchange a secret.
pub(crate) fn nested<'a>(
    plugins: &'a Catalogue,
    record: &'a CallRecord,
) -> impl Iterator<Item = (Logged, Outcome, u64)> {
    let hides_outcomes = has_secret(plugins, record);
    let outermost = record.plugin.as_deref().unwrap_or_default();
    let is_exchanged = exchanges_secret(plugins, record);
    let outermost = (outermost, is_exchanged || is_given_secret(plugins, record));
    let is_secret = |call: &NestedCall| takes_secret(plugins, Some(&call.plugin), &call.command);
    with_callers(outermost, &record.nested, is_secret).map(
        move |(inner, (caller, knows_secret))| {
            let (plugin, command) = (Some(inner.plugin.as_str()), &inner.command);
            let (principal, arguments) = (format!("plugin:{caller}"), inner.arguments.clone());
            let mut logged = call(plugins, principal, plugin, command.clone(), arguments);
            if knows_secret && let Logged::Call { arguments, .. } = &mut logged {
                arguments.fill(None);
            }
            let outcome = match &inner.outcome {
                Ok(_) if is_exchanged => Ok(Reply::Text(HIDDEN.into())),
                outcome => without_secrets(plugins, plugin, command, outcome.clone()),
            };
            (logged, shown_outcome(outcome, hides_outcomes), inner.fuel)
        },
    )
}

/// A plugin that makes a call, and whether it or one of its callers was given a secret argument.
type Caller<'a> = (&'a str, bool);

/// Each call with the plugin that has made it.
fn with_callers<'a>(
    outermost: Caller<'a>,
    calls: &'a [NestedCall],
    takes_secret: impl Fn(&NestedCall) -> bool,
) -> impl Iterator<Item = (&'a NestedCall, Caller<'a>)> {
    let mut waiting = vec![outermost];
    calls.iter().map(move |call| {
        waiting.truncate(call.depth);
        let caller = waiting.last().copied().unwrap_or(outermost);
        waiting.push((callee(call), caller.1 || takes_secret(call)));
        (call, caller)
    })
}

/// The name of the plugin that a nested call has reached, without a database.
pub(crate) fn callee(call: &NestedCall) -> &str {
    database::split(&call.plugin).0
}

/// Whether a plugin's code ran, or was called.
pub(crate) fn involves(record: &CallRecord, plugin: &str) -> bool {
    let mut nested = record.nested.iter();
    record.plugin.as_deref() == Some(plugin)
        || nested.any(|call| call.plugin == plugin || callee(call) == plugin)
}

/// Whether the command or one of its nested calls has a secret. Any of their outcomes and writes may contain it.
pub(crate) fn has_secret(plugins: &Catalogue, record: &CallRecord) -> bool {
    let mut nested = record.nested.iter();
    is_given_secret(plugins, record)
        || exchanges_secret(plugins, record)
        || nested.any(|call| takes_secret(plugins, Some(&call.plugin), &call.command))
}

/// Whether a nested call has a secret reply, or its caller declares it secret.
fn exchanges_secret(plugins: &Catalogue, record: &CallRecord) -> bool {
    let outermost = (record.plugin.as_deref().unwrap_or_default(), false);
    with_callers(outermost, &record.nested, |_| false).any(|(call, (caller, _))| {
        let declared = plugins.secrets(caller);
        replies_secret(plugins, Some(&call.plugin), &call.command)
            || declared.is_some_and(|secrets| secrets.has_call(callee(call), &call.command))
    })
}

/// The plugin in which a command is looked up; `None` if the client has put it into the name, as in `kv.get`.
fn scope<'a>(plugins: &Catalogue, record: &'a CallRecord, name: &str) -> Option<&'a str> {
    let plugin = record.plugin.as_deref();
    plugin.filter(|_| plugins.described(plugin, name).is_some())
}

fn is_given_secret(plugins: &Catalogue, record: &CallRecord) -> bool {
    match &record.called {
        Called::Command { name, .. } | Called::Schedule { name, .. } => {
            takes_secret(plugins, scope(plugins, record, name), name)
        }
        Called::Rows { .. } => false,
        Called::Timer(_) | Called::Handler { .. } => {
            let schema = record
                .plugin
                .as_deref()
                .and_then(|name| plugins.schema(name));
            schema.is_some_and(|schema| handles_secret(schema, &record.called))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_known_to_all_calls_below_the_one_that_takes_it() {
        let calls = [(1, "vault@2"), (2, "log"), (3, "kv"), (1, "ticket")];
        let calls = calls.map(|(depth, plugin)| NestedCall {
            depth,
            plugin: plugin.into(),
            command: "run".into(),
            arguments: Vec::new(),
            outcome: Ok(Reply::Ok),
            fuel: 0,
            writes: Vec::new(),
            took_effect: true,
        });
        let callers = |is_secret| -> Vec<_> {
            let all = with_callers(("shop", is_secret), &calls, |call| callee(call) == "vault");
            all.map(|(_, caller)| caller).collect()
        };
        assert_eq!(
            callers(false),
            [
                ("shop", false),
                ("vault", true),
                ("log", true),
                ("shop", false)
            ]
        );
        assert!(callers(true).iter().all(|(_, knows_secret)| *knows_secret));
    }
}
