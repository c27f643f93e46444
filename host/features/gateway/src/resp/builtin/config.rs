//! CONFIG: shows in Redis's settings what hostd does.
//!
//! hostd has options and limits of its own. Many libraries ask for settings of Redis when they start, and some set a few.
//! Setting the present value succeeds. Another value is refused with the way to get it. Settings that only tune how Redis
//! works accept every value and change nothing. Only `notify-keyspace-events` can be changed: a plugin keeps it.

use std::sync::atomic::Ordering;

use hostd_protocol::{Access, CallError, Reply};
use hostd_schema::ResolvedCall;

use super::raft::patterns;
use super::{Invocation, Node, Step, help, redirect_error, subcommand, unknown_subcommand};
use crate::resp::call::known;
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::line;
use crate::shown::word;
use crate::{Limits, Mode, Service};

const HELP: &[&str] = &[
    "CONFIG GET pattern ...: the settings of Redis that match, with the values that hold for hostd",
    "CONFIG HELP: this text",
    "CONFIG RESETSTAT: sets the counters of INFO to 0",
    "CONFIG REWRITE: does nothing, because every change is kept",
    "CONFIG SET name value ...: changes notify-keyspace-events; other settings accept their present value, or any if it makes no difference here",
];

/// The setting that selects key events, and the commands of kv that read and write it.
const EVENTS: &str = "notify-keyspace-events";
const GET_EVENTS: &str = "getkeyevents";
const SET_EVENTS: &str = "setkeyevents";

/// Settings that tune how Redis works, with Redis's defaults. [`EVENTS`] is one of them if no plugin keeps it: subscribers
/// then get `set`, `del` and `expired`.
const WITHOUT_EFFECT: &[(&str, &str)] = &[
    ("busy-reply-threshold", "5000"),
    ("hash-max-listpack-entries", "512"),
    ("hash-max-listpack-value", "64"),
    ("hash-max-ziplist-entries", "512"),
    ("hash-max-ziplist-value", "64"),
    ("hll-sparse-max-bytes", "3000"),
    ("list-compress-depth", "0"),
    ("list-max-listpack-size", "-2"),
    ("list-max-ziplist-size", "-2"),
    ("lua-time-limit", "5000"),
    (EVENTS, "g$xKE"),
    ("sanitize-dump-payload", "no"),
    ("set-max-intset-entries", "512"),
    ("stream-node-max-bytes", "4096"),
    ("stream-node-max-entries", "100"),
    ("tracking-table-max-keys", "1000000"),
    ("zset-max-listpack-entries", "128"),
    ("zset-max-listpack-value", "64"),
    ("zset-max-ziplist-entries", "128"),
    ("zset-max-ziplist-value", "64"),
];

/// Advice for several settings.
const FIXED: &str = "this limit of hostd is fixed";
const MEASURED: &str = "hostd keeps no such list; /metrics shows how long commands take";
const WRITABLE: &str = "every node accepts writes";

/// A setting of Redis.
struct Setting {
    name: &'static str,
    value: String,
    /// Why it has no other value, and what to do instead; `None` if every value is accepted and changes nothing.
    advice: Option<&'static str>,
}

pub(super) fn config<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let settings = || {
        settings(
            &invocation.shared.limits,
            invocation.shared.service.cluster_info().database_count,
        )
    };
    let (wanted, arguments) = subcommand(arguments);
    Step::Now(match (wanted.as_str(), arguments) {
        ("get", [_, ..]) => return with_events(invocation, get(settings(), arguments)),
        ("set", [_, ..]) if arguments.len().is_multiple_of(2) => {
            return refusal_to_set(&settings(), arguments)
                .unwrap_or_else(|| set_events(invocation, arguments));
        }
        ("resetstat", []) => {
            invocation
                .frontend
                .statistics
                .reset(invocation.shared.service.command_stats());
            Value::OK
        }
        ("rewrite", []) => Value::OK,
        ("help", []) => help(HELP),
        (wanted, _) => unknown_subcommand("config", wanted),
    })
}

/// Puts the plugin's value of [`EVENTS`] into the answer of CONFIG GET. The setting is left out if it cannot be read, as
/// in a transaction or without an access rule.
fn with_events<'a, S: Service>(invocation: &Invocation<'_, 'a, S>, answer: Value) -> Step<'a> {
    let Value::Map(mut pairs) = answer else {
        return Step::Now(answer);
    };
    let place = pairs.iter().position(|(name, _)| *name == EVENTS.into());
    let (Some(place), Some((node, call))) =
        (place, plugin_call(invocation, &[GET_EVENTS.as_bytes()]))
    else {
        return Step::Now(Value::Map(pairs));
    };
    let (name, _) = pairs.remove(place);
    if invocation.session.transaction.is_some() {
        return Step::Now(Value::Map(pairs));
    }
    let has_written = invocation.session.written.load(Ordering::Relaxed);
    Step::Later(Box::pin(async move {
        if let Ok(Reply::Bytes(value)) = node.submit(call, Mode::Pipeline, has_written).await {
            pairs.insert(place, (name, Value::Bulk(value)));
        }
        Value::Map(pairs)
    }))
}

/// Gives the plugin the value of [`EVENTS`], if that is among the pairs of CONFIG SET.
fn set_events<'a, S: Service>(invocation: &Invocation<'_, 'a, S>, pairs: &[Vec<u8>]) -> Step<'a> {
    let mut pairs = pairs.chunks_exact(2);
    let pair = pairs.rfind(|pair| pair[0].eq_ignore_ascii_case(EVENTS.as_bytes()));
    let asked = pair.and_then(|pair| plugin_call(invocation, &[SET_EVENTS.as_bytes(), &pair[1]]));
    let Some((node, call)) = asked else {
        return Step::Now(Value::OK);
    };
    if invocation.session.transaction.is_some() {
        let advice = "set it before MULTI or after EXEC";
        return Step::NotSet(failed(EVENTS, advice));
    }
    if let Some(redirection) = redirect_error(
        &invocation.shared.service,
        invocation.session,
        Access::Write,
    ) {
        return Step::Now(redirection);
    }
    invocation.session.written.store(true, Ordering::Relaxed);
    Step::Later(Box::pin(async move {
        let Err(error) = node.submit(call, Mode::Pipeline, true).await else {
            return Value::OK;
        };
        let line = line(&error, true);
        match (error, line.strip_prefix("ERR ")) {
            (CallError::Rejected(_), Some(reason)) => failed(EVENTS, reason),
            _ => Value::Error(line),
        }
    }))
}

/// The call of a command, if a plugin has it.
fn plugin_call<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    words: &[&[u8]],
) -> Option<(Node<'a, S>, ResolvedCall)> {
    invocation.node().zip(known(invocation.shared, 0, words))
}

fn failed(name: &str, reason: &str) -> Value {
    Value::error(format!(
        "CONFIG SET failed (possibly related to argument '{name}') - {reason}"
    ))
}

fn settings(limits: &Limits, databases: u32) -> Vec<Setting> {
    let own = |name, value: &dyn ToString, advice| Setting {
        name,
        value: value.to_string(),
        advice: Some(advice),
    };
    let mut all = vec![
        own(
            "appendonly",
            &"yes",
            "every write is logged before it is answered",
        ),
        own("databases", &databases, "each plugin declares its own"),
        own("latency-monitor-threshold", &0, MEASURED),
        own("maxclients", &limits.connections_max, FIXED),
        own(
            "maxmemory",
            &0,
            "keys are on disk, and are never removed to make room",
        ),
        own(
            "maxmemory-policy",
            &"noeviction",
            "keys are never removed to make room; give them a deadline with EXPIRE",
        ),
        own("proto-max-bulk-len", &limits.request_bytes_max, FIXED),
        own("replica-read-only", &"no", WRITABLE),
        own(
            "save",
            &"",
            "every write is on disk before it is answered; for a backup, use `hostctl snapshot save`",
        ),
        own("slave-read-only", &"no", WRITABLE),
        own("slowlog-log-slower-than", &-1, MEASURED),
        own("slowlog-max-len", &0, MEASURED),
        own("timeout", &limits.idle_timeout.as_secs(), FIXED),
    ];
    all.extend(WITHOUT_EFFECT.iter().map(|&(name, value)| Setting {
        name,
        value: value.to_owned(),
        advice: None,
    }));
    all
}

fn get(settings: Vec<Setting>, wanted: &[Vec<u8>]) -> Value {
    let patterns = match patterns(wanted) {
        Ok(patterns) => patterns,
        Err(refusal) => return refusal,
    };
    let matches = |setting: &Setting| {
        let name = setting.name.as_bytes();
        patterns.iter().any(|pattern| pattern.matches(name))
    };
    let found = settings.into_iter().filter(matches);
    Value::map(found.map(|setting| (setting.name, setting.value)))
}

fn refusal_to_set<'a>(settings: &[Setting], pairs: &[Vec<u8>]) -> Option<Step<'a>> {
    for pair in pairs.chunks_exact(2) {
        let (name, value) = (&pair[0], &pair[1]);
        let is_it = |setting: &&Setting| name.eq_ignore_ascii_case(setting.name.as_bytes());
        let Some(setting) = settings.iter().find(is_it) else {
            return Some(Step::Now(Value::error(format!(
                "Unknown option or number of arguments for CONFIG SET - '{}'; `hostd --help` shows hostd's own options",
                word(name)
            ))));
        };
        if let Some(advice) = setting.advice
            && !value.eq_ignore_ascii_case(setting.value.as_bytes())
        {
            return Some(Step::NotSet(failed(setting.name, advice)));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<Vec<u8>> {
        line.split(' ')
            .map(|word| word.as_bytes().to_vec())
            .collect()
    }

    fn got(line: &str) -> String {
        let Value::Map(pairs) = get(settings(&Limits::default(), 1), &words(line)) else {
            panic!("CONFIG GET {line} is refused");
        };
        let text = |value| match value {
            Value::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
            other => panic!("{other:?}"),
        };
        let pairs = pairs.into_iter();
        let pairs: Vec<String> = pairs
            .map(|(name, value)| format!("{}={}", text(name), text(value)))
            .collect();
        pairs.join(" ")
    }

    #[test]
    fn settings_are_found_by_several_patterns() {
        assert_eq!(
            got("maxmemory* SAVE nothing"),
            "maxmemory=0 maxmemory-policy=noeviction save="
        );
        assert_eq!(got("save save"), "save=");
        assert_eq!(got("timeout"), "timeout=600");
        assert_eq!(got("nothing"), "");
    }

    #[test]
    fn only_the_present_value_can_be_set_unless_it_makes_no_difference() {
        let set = |line| match refusal_to_set(&settings(&Limits::default(), 1), &words(line)) {
            Some(Step::Now(Value::Error(message)) | Step::NotSet(Value::Error(message))) => message,
            Some(_) => panic!("CONFIG SET {line} is refused without an error"),
            None => "OK".to_owned(),
        };
        assert_eq!(set("maxmemory 0 appendonly YES"), "OK");
        assert_eq!(set("notify-keyspace-events Egx"), "OK");
        assert_eq!(set("save "), "OK");
        assert_eq!(
            set("list-max-listpack-size 5 maxmemory-policy allkeys-lru"),
            "ERR CONFIG SET failed (possibly related to argument 'maxmemory-policy') - keys are never removed to make room; \
             give them a deadline with EXPIRE"
        );
        let unknown = "ERR Unknown option or number of arguments for CONFIG SET - 'x'; ";
        assert!(set("x 1").starts_with(unknown));
    }
}
