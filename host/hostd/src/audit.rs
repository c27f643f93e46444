//! The audit log: what administrators did, and which requests were refused to whom. It never has values, arguments or secrets.
//!
//! Each event is a line of JSON in the node's directory, and a log line with the target `audit`. Refused requests have a file
//! of their own, so that nobody can push the administrators' lines out of the other one with them. Threads write the files, so
//! that requests do not wait. If events come too fast, the next line says how many are missing.
//!
//! It must not know why a request is allowed or refused.

use std::borrow::Cow;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::SystemTime;

use hostd_files::rename_durably;
use hostd_gateway::Caller;
use hostd_protocol::migration::{MigrationChange, MigrationRequest};
use hostd_protocol::{
    CallError, MemberChange, PluginChange, PolicyChange, Request, Rule, SnapshotRequest,
    TokenChange, TokenRequest, hex, text,
};
use hostd_schema::ResolvedCall;
use serde::Serialize;

/// The files for what administrators did, and for refused requests.
const AUDIT_FILE: &str = "audit.log";
const REFUSED_FILE: &str = "refused.log";

/// At this size a file is renamed to `audit.log.1`, and a new one is started.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Longest text for what an administrator did, and for anything else. A few long refused requests must not fill the file.
const DONE_BYTES_MAX: usize = 8 << 10;
const TEXT_BYTES_MAX: usize = 1 << 10;

/// Lines that can wait for the disk.
const LINES_MAX: usize = 1_024;

/// The audit log. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct AuditLog(Option<Arc<Files>>);

#[derive(Debug)]
struct Files {
    done: Writer,
    refused: Writer,
}

/// The queue of the thread that writes a file.
#[derive(Debug)]
struct Writer {
    lines: SyncSender<String>,
    /// Lines that had no room in the queue since the last one that had.
    lost: AtomicU64,
}

#[derive(Serialize)]
struct Line<'a> {
    time: String,
    identity: &'a str,
    from: String,
    what: &'a str,
    outcome: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
    #[serde(skip_serializing_if = "is_zero")]
    lost: u64,
}

impl Line<'_> {
    /// One line that a terminal can show: clients choose the names in it.
    fn to_json(&self) -> String {
        let line = serde_json::to_string(self).expect("text can be written as JSON");
        text::json(&line).into_owned()
    }
}

impl AuditLog {
    /// Makes log lines only, and no file.
    pub fn without_file() -> Self {
        Self(None)
    }

    /// Appends to the files in a node's directory.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        Ok(Self(Some(Arc::new(Files {
            done: Writer::open(directory.join(AUDIT_FILE))?,
            refused: Writer::open(directory.join(REFUSED_FILE))?,
        }))))
    }

    /// Notes the outcome of an administrator's request, or that a request was refused.
    pub(crate) fn note(&self, caller: &Caller, what: &str, became: Result<(), &CallError>) {
        let (outcome, reason) = match became {
            Ok(()) => ("done", ""),
            Err(error) if is_refusal(error) => ("refused", error.message()),
            Err(error) => ("failed", error.message()),
        };
        let what_max = if outcome == "done" {
            DONE_BYTES_MAX
        } else {
            TEXT_BYTES_MAX
        };
        let (what, reason) = (&*cut(what, what_max), &*cut(reason, TEXT_BYTES_MAX));
        let (identity, from) = (&*cut(&caller.identity, TEXT_BYTES_MAX), caller.from);
        if outcome == "done" {
            tracing::info!(target: "audit", identity, %from, what, outcome);
        } else {
            tracing::warn!(target: "audit", identity, %from, what, outcome, reason);
        }
        let Some(files) = &self.0 else { return };
        let writer = match outcome {
            "refused" => &files.refused,
            _ => &files.done,
        };
        let lost = writer.lost.swap(0, Ordering::Relaxed);
        let now = humantime::format_rfc3339_millis(SystemTime::now());
        let line = Line {
            time: now.to_string(),
            identity,
            from: from.to_string(),
            what,
            outcome,
            reason,
            lost,
        };
        let line = line.to_json();
        if let Err(TrySendError::Full(_)) = writer.lines.try_send(line) {
            writer.lost.fetch_add(lost + 1, Ordering::Relaxed);
        }
    }
}

impl Writer {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = open(&path)?;
        let (lines, queue) = sync_channel(LINES_MAX);
        std::thread::Builder::new()
            .name("audit".into())
            .spawn(move || write_all(&path, file, &queue))?;
        Ok(Self {
            lines,
            lost: AtomicU64::new(0),
        })
    }
}

/// Whether a request failed because its client has no right to it.
pub(crate) fn is_refusal(error: &CallError) -> bool {
    matches!(error.code(), "permission_denied" | "unauthenticated")
}

/// Cuts a long text, and marks the place.
fn cut(text: &str, bytes_max: usize) -> Cow<'_, str> {
    if text.len() <= bytes_max {
        return text.into();
    }
    let end = text.floor_char_boundary(bytes_max);
    format!("{}…", &text[..end]).into()
}

/// The command of a call, without its arguments: `plugin.command` if an installed plugin has it, else the words of the client.
pub(crate) fn name(ResolvedCall { call, command }: &ResolvedCall) -> String {
    match (command, &call.plugin) {
        (Ok(known), _) => format!(
            "{}.{}",
            known.database_name(),
            known.spec.description().name
        ),
        (Err(_), Some(plugin)) => format!("{plugin}.{}", call.command),
        (Err(_), None) => call.command.clone(),
    }
}

/// The name of a request that is neither a call nor an administrator's.
pub(crate) fn other(request: &Request) -> &'static str {
    match request {
        Request::Status { .. }
        | Request::Clocks
        | Request::Certificates { .. }
        | Request::FailedTimerCounts => "status",
        Request::Members => "member list",
        Request::Plugins => "plugin list",
        Request::Commands => "commands",
        Request::Schema { .. } => "plugin schema",
        Request::Rows(_) => "data",
        Request::Metrics => "metrics",
        Request::Endpoints => "endpoint list",
        Request::Raft | Request::Clock | Request::Cluster => "cluster",
        Request::OpenSession | Request::CloseSession { .. } => "session",
        Request::Barrier { .. } => "barrier",
        Request::Plugin { .. } => "plugin upload",
        _ => "request",
    }
}

/// An administrator's request as text, without values; `None` for other requests.
pub(crate) fn subject(request: &Request) -> Option<String> {
    Some(match request {
        Request::Member(change) => member(change),
        Request::Plugin { change, .. } if !matches!(change, PluginChange::Upload { .. }) => {
            plugin(change)
        }
        Request::ChangePolicy { change, .. } => policy(change),
        Request::Log { .. } => "log show".into(),
        Request::DryRun { .. } => "plugin upgrade --dry-run".into(),
        Request::Migration { request, .. } => match &**request {
            MigrationRequest::Change(change) => match change {
                &MigrationChange::Activate {
                    digest,
                    replace,
                    options,
                } => plugin(&PluginChange::Activate { digest, replace }) + &options.flags(),
                MigrationChange::Cancel { plugin } => format!("plugin cancel {plugin}"),
            },
            MigrationRequest::DryRun { .. } => "plugin upgrade --dry-run".into(),
            MigrationRequest::Report { .. } => return None,
        },
        Request::CheckUpgrade { .. } => "plugin compatibility check".into(),
        Request::Verify { .. } => "verify".into(),
        Request::Policy => "policy show".into(),
        Request::Revoked => "pki revoked".into(),
        Request::FailedTimers { .. } => "timer list".into(),
        Request::ChangeTimers(change) => format!("timer {} {}", change.verb(), change.subject()),
        Request::Outbox(_) => "outbox list".into(),
        Request::ChangeOutbox(change) => format!("{} {}", change.verb(), change.subject()),
        Request::Token(TokenRequest::List) => "token list".into(),
        Request::Token(TokenRequest::Change(change)) => match change {
            TokenChange::Create { id, .. } => format!("token create {id}"),
            TokenChange::Revoke { id } => format!("token revoke {id}"),
            TokenChange::Use { .. } => "token use".into(),
        },
        Request::Snapshot(SnapshotRequest::Now { .. }) => "snapshot now".into(),
        Request::Snapshot(SnapshotRequest::Alone { .. }) => "snapshot alone".into(),
        Request::Snapshot(SnapshotRequest::List) => "snapshot list".into(),
        Request::Snapshot(SnapshotRequest::Read { .. }) => "snapshot read".into(),
        Request::Plugin { .. }
        | Request::Live(_)
        | Request::Call(_)
        | Request::Read(_)
        | Request::Block { .. }
        | Request::OpenSession
        | Request::CloseSession { .. }
        | Request::Commands
        | Request::Status { .. }
        | Request::Members
        | Request::Plugins
        | Request::Metrics
        | Request::Barrier { .. }
        | Request::Raft
        | Request::Clock
        | Request::Cluster
        | Request::Clocks
        | Request::Certificates { .. }
        | Request::Schema { .. }
        | Request::Rows(_)
        | Request::FailedTimerCounts
        | Request::Endpoints
        | Request::Watch(_) => return None,
    })
}

fn member(change: &MemberChange) -> String {
    match change {
        MemberChange::Add {
            node,
            address,
            learner,
        } => {
            let learner = if *learner { " --learner" } else { "" };
            format!("member add {node} {address}{learner}")
        }
        MemberChange::Promote(node) => format!("member promote {node}"),
        MemberChange::Demote(node) => format!("member demote {node}"),
        MemberChange::Remove(node) => format!("member remove {node}"),
        MemberChange::Transfer(Some(node)) => format!("member transfer {node}"),
        MemberChange::Transfer(None) => "member transfer".into(),
    }
}

fn plugin(change: &PluginChange) -> String {
    match change {
        PluginChange::Upload { .. } => "plugin upload".into(),
        PluginChange::Activate { digest, replace } => {
            let how = if *replace { "upgrade" } else { "install" };
            format!("plugin {how} {}", hex(digest))
        }
        PluginChange::Remove { plugin, purge } => {
            let purge = if *purge { " --purge" } else { "" };
            format!("plugin remove {plugin}{purge}")
        }
        PluginChange::Forget { plugin, digest } => {
            format!("plugin forget {plugin} {}", hex(digest))
        }
        PluginChange::Limit { plugin, values } => {
            let names: Vec<&str> = values.iter().map(|(name, _)| name.as_str()).collect();
            let of = plugin.as_deref().unwrap_or("the cluster");
            format!("plugin limit {of} {}", names.join(" "))
        }
        PluginChange::Discard { digest } => format!("plugin discard {}", hex(digest)),
    }
}

fn policy(change: &PolicyChange) -> String {
    let list = |rules: &[Rule]| {
        let lines: Vec<String> = rules.iter().map(Rule::to_string).collect();
        lines.join("; ")
    };
    match change {
        PolicyChange::Allow(rules) => format!("policy allow {}", list(rules)),
        PolicyChange::Revoke(rules) => format!("policy revoke {}", list(rules)),
        PolicyChange::PutUser { name, .. } => format!("user add {name}"),
        PolicyChange::RemoveUser { name } => format!("user remove {name}"),
        PolicyChange::RevokeCertificates { name } => format!("pki revoke {name}"),
        PolicyChange::AcceptCertificates { name } => format!("pki revoke --undo {name}"),
    }
}

fn open(path: &Path) -> io::Result<File> {
    hostd_files::open(path, OpenOptions::new().create(true).append(true))
}

/// Writes the lines until the last sender is dropped.
fn write_all(path: &Path, mut file: File, queue: &Receiver<String>) {
    while let Ok(mut line) = queue.recv() {
        line.push('\n');
        let written = file
            .write_all(line.as_bytes())
            .and_then(|()| rotate(path, &mut file));
        if let Err(error) = written {
            tracing::error!(path = %path.display(), %error, "the audit log cannot be written");
        }
    }
}

fn rotate(path: &Path, file: &mut File) -> io::Result<()> {
    if file.metadata()?.len() < FILE_BYTES_MAX {
        return Ok(());
    }
    let mut aside = PathBuf::from(path).into_os_string();
    aside.push(".1");
    rename_durably(path, Path::new(&aside))?;
    *file = open(path)?;
    Ok(())
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_control_characters_is_escaped() {
        let line = Line {
            time: String::new(),
            identity: "x\u{9b}31m\u{202e}y",
            from: String::new(),
            what: "login",
            outcome: "refused",
            reason: "",
            lost: 0,
        };
        let line = line.to_json();
        assert!(line.contains(r#""identity":"x\u009b31m\u202ey""#), "{line}");
    }
}
