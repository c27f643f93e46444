//! What operators list, as JSON: the log, plugins' logs and settings, timers and the outbox. The caller's `format` writes the dates.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::{of_bytes, of_reply};
use crate::history::{DeferredLine, Tree};
use crate::outbox::{Endpoint, EndpointOptions, EndpointStatus, Header, Pause, RequestInfo};
use crate::plugin_logs::{Line, Place};
use crate::settings::SettingInfo;
use crate::timers::{ListedTimer, PendingTimer, TimerStatus, show_id};
use crate::{FailedTimer, LogLine, Logged, Outcome, TimeNs};

pub(super) fn date<D: Display>(time: TimeNs, format: fn(SystemTime) -> D) -> String {
    format(SystemTime::UNIX_EPOCH + Duration::from_nanos(time)).to_string()
}

/// A command of the log. What ran inside it is in `inner`.
pub fn of_logged<D: Display>(tree: &Tree, format: fn(SystemTime) -> D) -> Value {
    let mut command = of_line(&tree.command, format);
    if !tree.inner.is_empty() {
        let inner = tree.inner.iter().map(|inner| {
            let mut object = of_line(&inner.line, format);
            object["depth"] = inner.depth.into();
            object["rolled_back"] = inner.is_rolled_back.into();
            if let Some(cause) = DeferredLine::parse(&inner.line.logged).and_then(|it| it.cause) {
                object["caused_by"] = cause.to_string().into();
            }
            object
        });
        command["inner"] = inner.collect();
    }
    command
}

pub(super) fn of_line<D: Display>(line: &LogLine, format: fn(SystemTime) -> D) -> Value {
    let (principal, plugin, what, detail, arguments) = match &line.logged {
        Logged::Call {
            principal,
            plugin,
            command,
            arguments,
        } => {
            let arguments: Vec<Value> = arguments
                .iter()
                .map(|argument| match argument {
                    Some(bytes) => of_bytes(bytes),
                    None => Value::Null,
                })
                .collect();
            (principal, plugin.clone(), command, None, Some(arguments))
        }
        Logged::Own {
            principal,
            what,
            detail,
        } => (principal, None, what, Some(detail), None),
    };
    let (principal, claims) = crate::compat::principal::split(principal);
    let mut object = json!({
        "index": line.index,
        "offset": line.offset,
        "term": line.term,
        "time": line.time.map(|time| date(time, format)),
        "principal": principal,
        "kind": if arguments.is_some() { "call" } else { what.as_str() },
        "plugin": plugin,
        "command": arguments.as_ref().map(|_| what),
        "arguments": arguments,
        "detail": detail,
        "outcome": line.outcome.as_ref().map(of_outcome),
        "fuel": line.fuel,
    });
    let claims = claims.map(|claims| crate::compat::principal::split_claims(claims).json);
    if let Some(claims) = claims.and_then(|claims| serde_json::from_str(&claims).ok()) {
        object["claims"] = claims;
    }
    object
}

/// `{"ok": REPLY}`, or `{"error": CODE, "message": …}`.
pub fn of_outcome(outcome: &Outcome) -> Value {
    match outcome {
        Ok(reply) => json!({ "ok": of_reply(reply) }),
        Err(rejection) => json!({
            "error": rejection.code.as_str(),
            "message": rejection.message,
        }),
    }
}

/// A failed timer. `id` is what names it in a change.
pub fn of_failed_timer<D: Display>(timer: &FailedTimer, format: fn(SystemTime) -> D) -> Value {
    json!({
        "plugin": timer.plugin,
        "timer": timer.name(),
        "id": show_id(&timer.id),
        "due": date(timer.due, format),
        "failed": date(timer.failed, format),
        "attempts": timer.attempts,
        "version": timer.version,
        "code": timer.code,
        "message": timer.message,
    })
}

/// A timer, a job or a schedule that is pending.
pub fn of_pending_timer<D: Display>(timer: &PendingTimer, format: fn(SystemTime) -> D) -> Value {
    json!({
        "plugin": timer.plugin,
        "kind": timer.kind(),
        "timer": timer.name,
        "due": date(timer.due, format),
        "rule": timer.schedule.as_ref().map(|schedule| &schedule.rule),
        "local": timer.schedule.as_ref().map(|schedule| &schedule.local),
    })
}

/// A pending or a failed timer, with its job. `id` is what names it in a change.
pub fn of_timer<D: Display>(timer: &ListedTimer, format: fn(SystemTime) -> D) -> Value {
    let mut object = match &timer.status {
        TimerStatus::Pending(pending) => {
            let mut object = of_pending_timer(pending, format);
            // Before cluster version 14, its id is not known.
            let is_known = !timer.id.is_empty() || timer.name == show_id(&[]);
            object["id"] = is_known.then(|| show_id(&timer.id)).into();
            object["backoff_until"] = timer.backoff_until.map(|it| date(it, format)).into();
            object
        }
        TimerStatus::Failed(failed) => {
            let mut object = of_failed_timer(failed, format);
            object["timer"] = timer.name.as_str().into();
            object
        }
    };
    let parsed = |text: Option<&str>| serde_json::from_str::<Value>(text?).ok();
    let job = timer.job.as_ref().map(|job| {
        json!({
            "name": job.name,
            "key": parsed(job.key.as_deref()),
            "steps": job.steps,
            "state": parsed(job.state.as_deref()),
            "state_bytes": job.state_bytes,
        })
    });
    object["job"] = job.into();
    object
}

/// A line of a plugin's log.
pub fn of_plugin_line<D: Display>(line: &Line, format: fn(SystemTime) -> D) -> Value {
    let (revision, node) = match line.place {
        Place::Write(revision) => (Some(revision.to_string()), None),
        Place::Read(node) => (None, Some(node)),
    };
    json!({
        "time": date(line.time, format),
        "level": line.level.as_str(),
        "revision": revision,
        "node": node,
        "command": line.command,
        "caller": Some(&line.caller).filter(|caller| !caller.is_empty()),
        "source": line.source,
        "code": line.code,
        "message": line.message,
    })
}

/// An endpoint's settings, under the names of the options of `hostctl endpoint add`.
fn of_endpoint_settings(endpoint: &Endpoint) -> Value {
    let pairs = |headers: &[Header], second: &str| -> Vec<Value> {
        let pair = |(name, value): &Header| json!({"name": name, second: value});
        headers.iter().map(pair).collect()
    };
    json!({
        "name": endpoint.name,
        "urls": endpoint.urls,
        "plugins": endpoint.plugins,
        "headers": pairs(&endpoint.headers, "value"),
        "secret_headers": pairs(&endpoint.secret_headers, "file"),
        "sign_with": endpoint.signing_secret,
        "ca": endpoint.ca,
        "client_certificate": endpoint.client_certificate,
        "concurrency": endpoint.concurrency,
        "attempt_timeout_ms": endpoint.timeout_ms,
        "attempts": endpoint.attempts_max,
        "retry_for_ms": endpoint.retry_for_ms,
        "max_backoff_ms": endpoint.backoff_ms_max,
        "max_response_bytes": endpoint.response_bytes_max,
        "max_backlog": endpoint.backlog_max,
        "max_backlog_bytes": endpoint.backlog_bytes_max,
    })
}

/// An endpoint's settings and its backlog.
pub fn of_endpoint<D: Display>(
    status: &EndpointStatus,
    options: Option<&EndpointOptions>,
    format: fn(SystemTime) -> D,
) -> Value {
    let mut object = of_endpoint_settings(&status.endpoint);
    object["options"] = options.map_or_else(|| json!({}), |options| json!(options));
    object["paused"] = json!(status.paused.map(|pause| match pause {
        Pause::Operator => "operator",
        Pause::Restored => "restored",
    }));
    object["pending"] = json!(status.pending);
    object["failed"] = json!(status.failed);
    object["backlog_bytes"] = json!(status.bytes);
    object["oldest"] = json!(status.oldest.map(|time| date(time, format)));
    object["last_error"] = json!(status.last_error);
    object
}

/// A request of the outbox.
pub fn of_request<D: Display>(
    endpoint: &str,
    request: &RequestInfo,
    format: fn(SystemTime) -> D,
) -> Value {
    json!({
        "endpoint": endpoint,
        "id": request.id,
        "plugin": request.plugin,
        "handler": Some(&request.handler).filter(|handler| !handler.is_empty()),
        "method": request.method,
        "path": request.path,
        "idempotency_key": request.idempotency_key,
        "created": date(request.created, format),
        "state": request.state.as_str(),
        "attempts": request.attempts,
        "error": request.error,
    })
}

/// A setting. A secret one has `null` for its value and its default.
pub fn of_setting<D: Display>(setting: &SettingInfo, format: fn(SystemTime) -> D) -> Value {
    let parsed = |json: Option<&str>| json.and_then(|it| serde_json::from_str::<Value>(it).ok());
    let changed = setting.changed.as_ref();
    json!({
        "name": setting.name,
        "type": setting.type_name,
        "summary": setting.summary,
        "value": parsed(setting.value.as_deref()),
        "default": parsed(setting.default.as_deref()),
        "secret": setting.value.is_none(),
        "set": changed.is_some(),
        "declared": setting.is_declared,
        "changed": changed.map(|(_, time)| date(*time, format)),
        "changed_by": changed.map(|(principal, _)| principal),
    })
}
