//! Makes lines of a command's messages: finds their sources, and joins a crash with what the runtime printed about it.

use std::sync::Arc;

use hostd_protocol::plugin_logs::{Level, Line, Place};
use hostd_protocol::text::one_line;
use hostd_protocol::{RejectionCode, TimeNs, timers};
use hostd_schema::Schema;

use crate::plugins::catalogue::Catalogue;
use crate::sandbox::{CALLED_AT, Message, MessageKind, Run};

const HIDDEN: &str = "(not shown: it may contain a secret)";

/// Rust's panics begin so.
const PANICKED: &str = "panicked at ";

/// The lines, each with its plugin.
pub(super) fn of(
    catalogue: &Catalogue,
    (place, time): (Place, TimeNs),
    mut messages: Vec<Message>,
) -> Vec<(Arc<str>, Line)> {
    let mut lines = Vec::with_capacity(messages.len());
    while let Some(message) = messages.pop() {
        let (Some(plugin), Some(run)) = (message.plugin, message.run) else {
            continue;
        };
        let (mut source, mut text) = split_source(&message.text);
        let code = match message.kind {
            MessageKind::Output
            | MessageKind::OverLimit
            | MessageKind::Place
            | MessageKind::Reason => None,
            MessageKind::Omitted(count) => {
                let s = if count == 1 { "" } else { "s" };
                text = format!("{count} more line{s} left out: {text}");
                None
            }
            MessageKind::Failure(code) => {
                let stopped = take_place(&mut messages, &run);
                if code == RejectionCode::Trapped {
                    let own = messages
                        .iter()
                        .rev()
                        .take_while(|one| one.is_output_of(&run));
                    let mut own: Vec<_> = own.map(|one| one.text.as_str()).collect();
                    own.reverse();
                    let (used, report) = crash_report(&own, &message.text);
                    messages.truncate(messages.len() - used);
                    let (reported, report) = split_source(&report);
                    (source, text) = (source.or(reported), report);
                }
                if let Some(stopped) = stopped {
                    let (place, said) = split_source(&stopped.text);
                    source = source.or(place);
                    for caller in said.split(CALLED_AT).skip(1) {
                        text.extend(["\n    called at ", caller]);
                    }
                }
                let is_limit = matches!(
                    code,
                    RejectionCode::FuelExhausted | RejectionCode::MemoryExceeded
                );
                if !is_limit && has_secret(catalogue, &plugin, &run.command) {
                    text = HIDDEN.into();
                }
                Some(match code {
                    RejectionCode::Rejected(own) => own,
                    code => code.as_str().to_owned(),
                })
            }
        };
        let line = Line {
            time,
            level: Level::from(message.level),
            place,
            command: run.command.clone(),
            caller: run.caller.clone(),
            source,
            code,
            message: text,
        };
        lines.push((plugin, line));
    }
    lines.reverse();
    lines
}

/// Writes the messages of a command to the node's log. A crash may quote any value, also that of a
/// callee. So after one in a command with a secret, the log only says where to look.
pub fn to_node_log(catalogue: &Catalogue, messages: &[Message]) {
    let is_secret = |it: &&Message| {
        let both = it.plugin.as_ref().zip(it.run.as_ref());
        both.is_some_and(|(plugin, run)| has_secret(catalogue, plugin, &run.command))
    };
    let has_crashed =
        (messages.iter()).any(|it| it.kind == MessageKind::Failure(RejectionCode::Trapped));
    match messages.iter().filter(|_| has_crashed).find(is_secret) {
        Some(Message {
            plugin: Some(plugin),
            run: Some(run),
            ..
        }) => tracing::error!(
            target: "plugin",
            plugin = &**plugin,
            "{} has crashed {HIDDEN}; `hostctl plugin logs {plugin}` shows where",
            one_line(&run.command)
        ),
        _ => messages.iter().for_each(Message::log),
    }
}

/// Removes the message that says where a run has stopped. The end of its output may follow that.
fn take_place(messages: &mut Vec<Message>, run: &Arc<Run>) -> Option<Message> {
    let is_own = |one: &Message| one.run.as_ref().is_some_and(|own| Arc::ptr_eq(own, run));
    let is_place = |one: &Message| one.kind == MessageKind::Place && is_own(one);
    let position = messages.iter().rposition(is_place)?;
    Some(messages.remove(position))
}

fn has_secret(catalogue: &Catalogue, plugin: &str, command: &str) -> bool {
    let command = command.strip_prefix("schedule ").unwrap_or(command);
    let described = catalogue.described(Some(plugin), command);
    described.is_some_and(|(_, it)| it.arguments.iter().any(|argument| argument.secret))
        || catalogue
            .secrets(plugin)
            .is_some_and(|it| it.has_reply(command))
        || catalogue
            .schema(plugin)
            .is_some_and(|it| handles_secret(it, command))
}

/// Whether the run with this name gets a response's context, or a job's state, that can have a secret field.
fn handles_secret(schema: &Schema, run: &str) -> bool {
    if let Some(name) = run.strip_prefix("response ") {
        let mut handlers = schema.handlers.iter();
        return handlers.any(|it| it.name == name && schema.has_secret(&it.context));
    }
    schema.jobs.iter().any(|job| {
        let name = format!("timer job:{}", timers::show_id(job.name.as_bytes()));
        let key = run.strip_prefix(&name);
        key.is_some_and(|it| it.is_empty() || it.starts_with(':')) && schema.has_secret(&job.state)
    })
}

/// How many messages at the end of `output` report the trap with this `reason`, and the report.
fn crash_report(output: &[&str], reason: &str) -> (usize, String) {
    let start_of = |text: &str| -> String {
        let plain = text.chars().take_while(|one| !one.is_control());
        plain.take(200).collect()
    };
    // A program that exits says why in its last line, which is the reason.
    let before = match output.split_last() {
        Some((last, before)) if one_line(last.trim()).starts_with(reason) => before,
        _ => output,
    };
    // Go prints many lines. Rust and TypeScript log one message.
    let is_go = |line: &&str| line.starts_with("panic: ") || line.starts_with("fatal error: ");
    let is_whole = |text: &&str| {
        text.contains(PANICKED)
            || (before.len() < output.len() && reason.contains(&start_of(&split_source(text).1)))
    };
    let start = before.iter().rposition(is_go).or_else(|| {
        before
            .last()
            .is_some_and(is_whole)
            .then(|| before.len() - 1)
    });
    match start {
        Some(start) => (output.len() - start, before[start..].join("\n")),
        None => (output.len() - before.len(), reason.to_owned()),
    }
}

/// Takes the source out of `PATH:LINE: TEXT`, and out of `WHAT at PATH:LINE: TEXT` as crashes have it.
fn split_source(text: &str) -> (Option<String>, String) {
    let crash = || {
        let (what, rest) = text.split_once(" at ")?;
        let is_crash =
            matches!(what, "panicked" | "panic" | "blocked") || what.ends_with(" left over");
        let (source, rest) = leading_source(rest).filter(|_| is_crash)?;
        Some((Some(source), format!("{what}: {rest}")))
    };
    match leading_source(text) {
        Some((source, rest)) => (Some(source), rest.to_owned()),
        None => crash().unwrap_or_else(|| (None, text.to_owned())),
    }
}

fn leading_source(text: &str) -> Option<(String, &str)> {
    let (word, rest) = text.split_once([' ', '\n']).unwrap_or((text, ""));
    let (path, numbers) = word.strip_suffix(':')?.split_once(':')?;
    let (line, column) = numbers.split_once(':').unwrap_or((numbers, "0"));
    // Other endings may be those of an address with its port.
    let endings = [
        "rs", "go", "ts", "tsx", "mts", "cts", "js", "jsx", "mjs", "cjs", "c", "py",
    ];
    let is_source = endings.contains(&path.rsplit_once('.')?.1)
        && line.parse::<u32>().is_ok()
        && column.parse::<u32>().is_ok();
    is_source.then(|| (format!("{path}:{line}"), rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secrets_of_jobs_and_responses_are_found() {
        let card = serde_json::json!({"record": [{"name": "pin", "type": "text", "secret": true}]});
        let schema = serde_json::json!({
            "jobs": [{"name": "pay", "state": card}, {"name": "payroll", "state": "u64"}],
            "handlers": [{"name": "paid", "context": card}, {"name": "sent", "context": "u64"}],
        });
        let schema: Schema = serde_json::from_value(schema).unwrap();
        for run in ["response paid", "timer job:pay", "timer job:pay:7"] {
            assert!(handles_secret(&schema, run), "{run}");
        }
        for run in ["response sent", "timer job:payroll", "timer pay", "pay"] {
            assert!(!handles_secret(&schema, run), "{run}");
        }
    }

    #[test]
    fn only_a_source_is_taken_out_of_a_message() {
        for (message, source, text) in [
            ("src/a.ts:7: b.rs:1: c", "src/a.ts:7", "b.rs:1: c"),
            (
                "panicked at src/lib.rs:8:5:\nno",
                "src/lib.rs:8",
                "panicked: no",
            ),
            (
                "blocked at main.go:3: it sleeps",
                "main.go:3",
                "blocked: it sleeps",
            ),
        ] {
            assert_eq!(split_source(message), (Some(source.into()), text.into()));
        }
        for text in [
            "example.com:443: refused",
            "12:30: lunch",
            "look at a.rs:1: b",
            "",
        ] {
            assert_eq!(split_source(text), (None, text.into()));
        }
    }

    #[test]
    fn a_crash_is_one_line_in_each_language() {
        let rust = ["before", "panicked at a.rs:1:2:\nno"];
        assert_eq!(
            crash_report(&rust, "the plugin panicked"),
            (1, rust[1].into())
        );
        let script = ["before", "Error: no\n    at a.ts:1", "a.ts:1: Error: no"];
        assert_eq!(crash_report(&script, script[2]), (2, script[1].into()));
        let go = ["before", "panic: no", "main.f()", "panic at a.go:1: no"];
        assert_eq!(crash_report(&go, go[3]), (3, "panic: no\nmain.f()".into()));
        assert_eq!(
            crash_report(&["before"], "stack overflow"),
            (0, "stack overflow".into())
        );
    }
}
