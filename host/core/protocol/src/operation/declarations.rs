//! Every operation, declared once. A change that is both a request and a command has one function for the two.
//!
//! The features up to cluster version 16 are only for the machine, which rejects a command in an old log if the version lacks it.

// A wildcard would give a new operation the right of another one.
#![deny(clippy::wildcard_enum_match_arm)]

use super::Retry::{ChangeOnce, Idempotent, Read, ReadOnce};
use super::Right::{Administer, Enter, Node, Observe};
use super::{Feature, Operation, Text, declare};
use crate::cluster_version as since;
use crate::deploy::{Confirmation, DeployRequest, Deployment, Step};
use crate::migration::{MigrationChange, MigrationRequest};
use crate::outbox::{Delivery, OutboxChange};
use crate::past::Question;
use crate::rollback::{RollbackRequest, Subject};
use crate::rows::bulk::{BulkChange, Destination};
use crate::rows::read::ReadRequest;
use crate::rows::write::{Action, Purpose, Write, WriteRequest};
use crate::settings::SettingsChange;
use crate::site::SiteChange;
use crate::text::shortened;
use crate::timers::JobCancellation;
use crate::{
    Command, MemberChange, PluginChange, PolicyChange, Request, Rule, Skipped, SnapshotRequest,
    TimerAction, TimerChange, TokenChange, TokenRequest, hex,
};

/// Revocation of clients' certificates.
pub const CERTIFICATES: Feature = Feature {
    version: since::VERSION_CERTIFICATES,
    lack: "cannot revoke certificates",
};

/// Callers with fields.
pub const TYPED_CALLERS: Feature = Feature {
    version: since::VERSION_TYPED_CALLERS,
    lack: "cannot read the caller of this call",
};

/// Endpoints and their requests.
pub const OUTBOX: Feature = Feature {
    version: since::VERSION_OUTBOX,
    lack: "has no outbox",
};

const ENDPOINT_OPTIONS: Feature = Feature {
    version: since::VERSION_ENDPOINT_OPTIONS,
    lack: "has no secret URLs, OAuth2 or other idempotency headers for endpoints",
};

const FIRST_ATTEMPTS: Feature = Feature {
    version: since::VERSION_FIRST_ATTEMPTS,
    lack: "cannot renew the time for a request's retries",
};

/// Access rules for one key.
pub const EXACT_RULES: Feature = Feature {
    version: since::VERSION_EXACT_RULES,
    lack: "knows no exact rules",
};

/// The record of issuers.
pub const ISSUERS: Feature = Feature {
    version: since::VERSION_ISSUERS,
    lack: "does not record issuers",
};

const CHANGES: Feature = Feature {
    version: since::VERSION_CHANGES,
    lack: "does not number its changes",
};

const MIGRATIONS: Feature = Feature {
    version: since::VERSION_ACCOUNTING,
    lack: "cannot check or cancel a migration",
};

const STEPS: Feature = Feature {
    version: since::VERSION_STEPS,
    lack: "cannot take back a deploy or a migration",
};

const VERDICTS: Feature = Feature {
    version: since::VERSION_VERDICTS,
    lack: "does not check the invariants of a migration",
};

const ERASURE: Feature = Feature {
    version: since::VERSION_ERASURE,
    lack: "does not erase deleted data",
};

const MOVE_PAUSE: Feature = Feature {
    version: since::VERSION_MOVE_PAUSE,
    lack: "does not pause the outbox after a move",
};

const BULK: Feature = Feature {
    version: since::VERSION_TABLE_SPACES,
    lack: "cannot replace tables, take imports back or reserve ids",
};

const JOBS: Feature = Feature {
    version: since::VERSION_TURNS,
    lack: "cannot show or cancel jobs",
};

const TABLES: Feature = Feature {
    version: since::VERSION_TABLES,
    lack: "cannot query, export or write tables",
};

const ZONES: Feature = Feature {
    version: since::VERSION_TRIGGERS,
    lack: "has no time zones",
};

const SETTINGS: Feature = Feature {
    version: since::VERSION_SETTINGS,
    lack: "has no settings for plugins",
};

const DEPLOYS: Feature = Feature {
    version: since::VERSION_DEPLOYS,
    lack: "cannot deploy applications",
};

const LOGINS: Feature = Feature {
    version: since::VERSION_LOGINS,
    lack: "has no logins of plugins",
};

impl Request {
    /// Its declaration.
    pub fn operation(&self) -> Operation {
        let status = || declare(Observe, Read, "status").local();
        match self {
            Self::Call(_) | Self::Block { .. } => declare(Enter, Idempotent, "request"),
            Self::Read(_) | Self::Watch(_) | Self::Live(_) => declare(Enter, Read, "request"),
            // A session that was opened in vain expires.
            Self::OpenSession => declare(Enter, Read, "session"),
            Self::CloseSession { .. } => declare(Enter, Idempotent, "session"),
            Self::Barrier { .. } => declare(Enter, Idempotent, "barrier"),
            Self::Commands => declare(Enter, Read, "commands"),
            Self::Members => declare(Enter, Read, "member list")
                .local()
                .vital()
                .before_rules(),
            Self::Cluster => declare(Enter, Read, "cluster").local().before_rules(),
            Self::Clock => declare(Enter, Read, "cluster").local(),
            Self::Schema { .. } => declare(Enter, Read, "plugin schema"),
            Self::Rows(_) => declare(Enter, Read, "data"),

            Self::Status { .. } | Self::ClusterStatus => status().vital().before_rules(),
            Self::Clocks | Self::FailedTimerCounts | Self::Erasure | Self::Backoffs => status(),
            Self::Backups => declare(Observe, Read, "backup status"),
            Self::Raft => declare(Observe, Read, "cluster").local().vital(),
            Self::Metrics => declare(Observe, Read, "metrics").local().vital(),
            Self::Plugins => declare(Observe, Read, "plugin list"),
            Self::Endpoints | Self::EndpointOptions => declare(Observe, Read, "endpoint list"),

            Self::Log { .. } => declare(Administer, Read, "log show"),
            Self::Past(question) => past(question),
            Self::ReadRows(request) => read_rows(request),
            // As for a scan of a read snapshot, the node checks the owner and the rule `admin` itself.
            Self::Audit(_) => declare(Enter, ReadOnce, "plugin audit"),
            Self::WriteRows(request) => write_rows(request),
            Self::Feed(query) => declare(Administer, Read, query.audit()),
            // The dashboard polls it.
            Self::TableSizes { .. } => declare(Administer, Read, "data").unaudited(),
            Self::Verify { .. } | Self::VerifyUnlessStalled { .. } => {
                declare(Administer, ReadOnce, "verify")
            }
            Self::Progress(_) => status().vital(),
            Self::CheckUpgrade { .. } => declare(Administer, Read, "plugin compatibility check"),
            Self::Policy => declare(Administer, Read, "policy show").before_rules(),
            Self::Revoked => declare(Administer, Read, "pki revoked"),
            Self::Timers(query) => {
                let words = if query.failed {
                    "timer list"
                } else {
                    "timer list --pending"
                };
                declare(Administer, Read, words)
            }
            Self::PluginLogs(query) => {
                let words = format!("plugin logs {}", shortened(&query.plugin, 64));
                declare(Administer, Read, words)
            }
            Self::Traces(_) => declare(Administer, Read, "trace").without_quorum(),
            Self::Profile => declare(Administer, Read, "plugin profile"),
            Self::Outbox(_) => declare(Administer, Read, "outbox list"),
            Self::Token(TokenRequest::List) => declare(Administer, Read, "token list"),

            Self::Token(TokenRequest::Change(change)) => token(change),
            Self::Member(change) => member(change),
            Self::Snapshot(request) => snapshot(request),
            Self::Plugin { change, .. } => plugin(change),
            Self::ChangePolicy { change, .. } => policy(change),
            Self::ZonesVersion => declare(Observe, Read, "zones show"),
            Self::UpdateZones(data) => zones(&data.version),
            Self::Settings { plugin } => {
                let words = format!("plugin settings {}", shortened(plugin, 64));
                declare(Administer, Read, words)
            }
            Self::ChangeSettings(change) => settings(change),
            Self::ChangeTimers(change) => timers(change),
            Self::CancelJobs(jobs) => cancel_jobs(jobs),
            Self::EndLogins(logins) => end_logins(logins),
            Self::KeptRows => declare(Administer, Read, "table kept").unaudited(),
            Self::Bulk(change) => bulk(change),
            Self::ChangeOutbox(change) => outbox(change),
            Self::Deploy { request, .. } => deploy(request),
            Self::Rollback { request, .. } => rollback(request),
            Self::Changes => declare(Administer, Read, "rollback --list").unaudited(),
            Self::Site(change) => site(change),
            Self::Retired10(it)
            | Self::Retired25(it)
            | Self::Retired27(it)
            | Self::Retired50(it) => match *it {},
            Self::Migration { request, .. } => match &**request {
                MigrationRequest::Change(change) => migration(change),
                MigrationRequest::Retired2(it) => match *it {},
                MigrationRequest::Trial { .. } => {
                    declare(Administer, Read, "plugin upgrade --dry-run")
                }
                MigrationRequest::RollbackTrial { .. } => {
                    declare(Administer, Read, "rollback --dry-run")
                }
                MigrationRequest::AwaitsVerdict { .. } => declare(Observe, Read, "migration phase"),
                MigrationRequest::Steps { .. } => declare(Observe, Read, "migration status"),
                MigrationRequest::Report { .. } => declare(Observe, Read, "migration report"),
            },
        }
    }
}

impl Command {
    /// Who asked for it, which is empty for a node, and its declaration.
    pub fn operation(&self) -> (&str, Operation) {
        match self {
            Self::Token { principal, change } => (principal, token(change)),
            Self::Plugin { principal, change } => (principal, plugin(change)),
            Self::Policy { principal, change } => (principal, policy(change)),
            Self::Timers { principal, change } => (principal, timers(change)),
            Self::CancelJobs { principal, jobs } => (principal, cancel_jobs(jobs)),
            Self::EndLogins { principal, logins } => (principal, end_logins(logins)),
            Self::Outbox { principal, change } => (principal, outbox(change)),
            Self::Migration { principal, change } => (principal, migration(change)),
            Self::Rows { principal, write } => (principal, rows(write)),
            Self::Bulk { principal, change } => (principal, bulk(change)),
            Self::Settings { principal, change } => (principal, settings(change)),
            Self::Deploy {
                principal,
                deployment,
            } => (principal, steps(deployment)),
            Self::Site { principal, change } => match principal {
                Some(principal) => (principal, site(change)),
                None => ("", by_node("site", "sweep").since(DEPLOYS).on_low_disk()),
            },
            Self::Zones { principal, data } => match principal {
                Some(principal) => (principal, zones(&data.version)),
                None => ("", by_node("zones", data.version.clone()).since(ZONES)),
            },

            // The plugin's schema says how a call is shown, and whether low-disk mode accepts it.
            Self::Call {
                principal, once, ..
            } => {
                let retry = once.as_ref().map_or(ChangeOnce, |_| Idempotent);
                (principal.identity(), declare(Enter, retry, "call"))
            }
            Self::OpenSession { principal } => (principal, for_calls("open-session", "")),
            Self::CloseSession { principal, session } => {
                (principal, for_calls("close-session", session.to_string()))
            }
            Self::Transaction {
                principal,
                calls,
                seen,
            } => (principal, transaction(*calls, seen.len())),
            Self::TransactionOfDatabases {
                principal,
                calls,
                seen,
            } => (principal, transaction(*calls, seen.len())),

            Self::Bootstrap { cluster, .. } => ("", by_node("found", format!("cluster {cluster}"))),
            Self::Engine { engine } => ("", by_node("engine", format!("rules {}", engine.rules))),
            Self::Install {
                principal,
                component,
            } => {
                let details = format!("a component of {} bytes", component.len());
                (principal, by_node("install", details))
            }
            Self::Wake => {
                let wake = declare(Node, Idempotent, "wake").on_low_disk();
                ("", wake.shown_as("wake", "timers that are due"))
            }
            Self::Work => (
                "",
                by_node("work", "a step of a migration, or of removing old data"),
            ),
            // The failure may quote rows, so it is not shown.
            Self::MigrationVerdict(verdict) => {
                let result = verdict.failure.as_ref().map_or("hold", |_| "fail");
                let details = format!(
                    "the invariants of {} {result} after its migration",
                    verdict.plugin
                );
                ("", by_node("verdict", details).since(VERDICTS))
            }
            Self::Dates { correction } => {
                let details = format!("{:+.3} s to the cluster's clock", *correction as f64 / 1e9);
                ("", by_node("dates", details))
            }
            Self::Erase(_) => ("", by_node("erase", "a round of erasure").since(ERASURE)),
            Self::FirstAttempt { endpoint, id } => {
                let attempt = by_node("attempt", format!("request {id} to {endpoint}"));
                ("", attempt.since(FIRST_ATTEMPTS).on_low_disk())
            }
            Self::PauseMoved { .. } => {
                let pause = by_node("outbox", "a pause, because all nodes have moved");
                ("", pause.on_low_disk().since(MOVE_PAUSE))
            }
            Self::Respond(delivery) => ("", response(delivery)),
            Self::Skip { position, part } => ("", skip(*position, *part)),
        }
    }
}

fn zones(version: &str) -> Operation {
    let words = format!("zones update {}", shortened(version, 64));
    declare(Administer, Idempotent, words).since(ZONES)
}

/// Without values: only the plugin's schema tells which are secret. A second attempt could undo a later change.
fn settings(change: &SettingsChange) -> Operation {
    let details = change.describe(|_| false);
    declare(Administer, ChangeOnce, format!("plugin settings {details}"))
        .shown_as("settings", details)
        .since(SETTINGS)
}

/// With the confirmed items, but without their values.
fn deploy(request: &DeployRequest) -> Operation {
    let name = shortened(&request.application.name, 64);
    planned(&format!("deploy {name}"), request.confirmation.as_ref())
}

fn rollback(request: &RollbackRequest) -> Operation {
    let words = match &request.subject {
        Subject::Only => "rollback".into(),
        Subject::Application(name) => format!("rollback {}", shortened(name, 64)),
        Subject::Plugin(name) => format!("rollback of the deploy of {}", shortened(name, 64)),
        Subject::Change(number) => format!("rollback --to {number}"),
    };
    planned(&words, request.confirmation.as_ref())
}

/// A request for a plan, or its confirmation.
fn planned(words: &str, confirmation: Option<&Confirmation>) -> Operation {
    let Some(confirmation) = confirmation else {
        return declare(Administer, Read, format!("{words} (plan)"));
    };
    let changes = confirmation.changes.iter();
    let changes: Vec<_> = changes
        .map(|it| format!("{} {}", it.action.as_str(), it.item))
        .collect();
    let options = confirmation
        .options
        .skipping_invariants(confirmation.skip_invariants);
    let words = format!("{words}{}: {}", options.flags(), changes.join("; "));
    declare(
        Administer,
        Idempotent,
        shortened(&words, 4_096).into_owned(),
    )
}

/// A repeated deployment is outdated, so it has no effect.
fn steps(deployment: &Deployment) -> Operation {
    let commands = deployment
        .steps
        .iter()
        .filter_map(|it| Command::of_step("", it));
    let shown = commands.filter_map(|it| it.operation().1.shown);
    let sites = deployment.steps.iter().filter_map(|step| {
        let Step::Site(it) = step else { return None };
        Some(format!("site {}", it.plugin))
    });
    let shown: Vec<_> = shown
        .map(|(kind, details)| format!("{kind} {details}"))
        .chain(sites)
        .collect();
    let details = match &shown[..] {
        [] => format!("{}: only its record", deployment.application),
        steps => format!("{}: {}", deployment.application, steps.join(", ")),
    };
    let has = |is_it: fn(&Step) -> bool| deployment.steps.iter().any(is_it);
    let (kind, feature) = if has(|it| matches!(it, Step::GoBack { .. })) {
        ("rollback", CHANGES)
    } else if has(|it| matches!(it, Step::TakenBack(_))) {
        ("rollback", STEPS)
    } else if has(|it| matches!(it, Step::Remember(..))) {
        ("deploy", STEPS)
    } else {
        ("deploy", DEPLOYS)
    };
    declare(Administer, Idempotent, kind)
        .shown_as(kind, details)
        .since(feature)
}

fn site(change: &SiteChange) -> Operation {
    let admin = |retry, details: String| {
        declare(Administer, retry, format!("site {details}"))
            .shown_as("site", details)
            .since(DEPLOYS)
    };
    match change {
        // The deploy that uses the pieces is audited.
        SiteChange::Upload(_) => {
            admin(Idempotent, format!("upload {} bytes", change.size_bytes())).unaudited()
        }
        SiteChange::RollBack(plugin) => {
            admin(ChangeOnce, format!("rollback {}", shortened(plugin, 64)))
        }
        SiteChange::Sweep => admin(Idempotent, "sweep".into()).on_low_disk(),
    }
}

fn past(question: &Question) -> Operation {
    let name = |name: &str| shortened(name, 64).into_owned();
    let words = match question {
        Question::History(it) => format!("history {} {}", name(&it.plugin), name(&it.table)),
        Question::Effects(revision, _) => {
            format!("read tables --at --secrets: table undo {revision}")
        }
        Question::Log(_) => "log show".into(),
        Question::Moment(_) | Question::Secrets => "plugin schema --at".into(),
        Question::Rows(_, it) => format!("data {} {} --at", name(&it.plugin), name(&it.table)),
        Question::Call(_, call) => format!("call {} --at", name(&call.command)),
    };
    // A slow answer must not make a second node replay too.
    let retry = if question.is_cheap() { Read } else { ReadOnce };
    declare(Administer, retry, words)
}

fn read_rows(request: &ReadRequest) -> Operation {
    let ReadRequest::Open(open) = request else {
        // The node checks the owner and the rule `admin` itself, without a read barrier for each batch.
        return declare(Enter, ReadOnce, "read tables");
    };
    let at = if open.at.is_some() { " --at" } else { "" };
    let secrets = if open.secrets { " --secrets" } else { "" };
    let words = format!(
        "read tables{at}{secrets}: {}",
        shortened(&open.purpose, 200)
    );
    declare(Administer, ReadOnce, words)
}

fn write_rows(request: &WriteRequest) -> Operation {
    let read = |words: String| declare(Administer, Read, words);
    match request {
        WriteRequest::Write(write) => rows(write),
        WriteRequest::Check(write) => read(format!("{} (check)", rows(write).audit)),
        WriteRequest::Edit(edit, once) => {
            let retry = once.as_ref().map_or(ChangeOnce, |_| Idempotent);
            declare(Administer, retry, edit.audit())
        }
        WriteRequest::Preview(edit) if edit.action == Action::Get => read(edit.audit()),
        WriteRequest::Preview(edit) => read(format!("{} (check)", edit.audit())),
        WriteRequest::Mark(..) => read("table import".into()).unaudited(),
    }
}

fn rows(write: &Write) -> Operation {
    let (verb, subject) = if matches!(write.purpose, Purpose::Import(it) if it.destination() == Destination::Staging)
    {
        ("stage", write.subject())
    } else {
        (write.verb(), write.subject())
    };
    let is_recognised = write.once.is_some() || matches!(write.purpose, Purpose::Import(_));
    let retry = if is_recognised {
        Idempotent
    } else {
        ChangeOnce
    };
    let operation = declare(Administer, retry, format!("table {verb} {subject}"))
        .shown_as(format!("table-{verb}"), subject)
        .since(TABLES);
    if write.purpose == Purpose::Delete {
        return operation.on_low_disk();
    }
    operation
}

/// None of them brings new rows, and they are the way back from an import that has filled the disk.
fn bulk(change: &BulkChange) -> Operation {
    let (verb, subject) = change.words();
    declare(Administer, Idempotent, format!("table {verb} {subject}"))
        .shown_as(format!("table-{verb}"), subject)
        .since(BULK)
        .on_low_disk()
}

fn member(change: &MemberChange) -> Operation {
    let words = match change {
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
        MemberChange::ForceRemove(node) => format!("member remove {node} --force"),
        MemberChange::Transfer(Some(node)) => format!("member transfer {node}"),
        MemberChange::Transfer(None) => "member transfer".into(),
    };
    declare(Administer, ChangeOnce, words)
}

fn snapshot(request: &SnapshotRequest) -> Operation {
    // A node without a majority can save its data by the rules that it knows: both are equally old.
    let admin = |words: &'static str| declare(Administer, ReadOnce, words).without_quorum();
    match request {
        SnapshotRequest::Now { .. } | SnapshotRequest::Take { alone: false, .. } => {
            admin("snapshot now")
        }
        SnapshotRequest::Alone { .. } | SnapshotRequest::Take { alone: true, .. } => {
            admin("snapshot alone")
        }
        SnapshotRequest::List => admin("snapshot list"),
        SnapshotRequest::Read { .. } => admin("snapshot read"),
    }
}

fn token(change: &TokenChange) -> Operation {
    let admin = |words: String| declare(Administer, ChangeOnce, words);
    match change {
        TokenChange::Create { id, .. } => {
            admin(format!("token create {id}")).shown_as("token-create", id.clone())
        }
        TokenChange::Revoke { id } => admin(format!("token revoke {id}"))
            .shown_as("token-revoke", id.clone())
            .on_low_disk(),
        TokenChange::Use { id, node, .. } => {
            admin("token use".into()).shown_as("token-use", format!("{id} for node {node}"))
        }
    }
}

fn plugin(change: &PluginChange) -> Operation {
    let admin = |words: String| declare(Administer, Idempotent, words);
    match change {
        PluginChange::Upload {
            digest,
            total,
            offset,
            bytes,
        } => {
            let (length, digest) = (bytes.len(), short(digest));
            let details = format!("{length} bytes at {offset} of {total} of component {digest}");
            // A component has many pieces, and its activation is audited.
            admin("plugin upload".into())
                .shown_as("upload", details)
                .unaudited()
        }
        PluginChange::Activate { digest, replace } => activation(digest, *replace, ""),
        PluginChange::Discard { digest } => admin(format!("plugin discard {}", hex(digest)))
            .shown_as("discard", format!("component {}", short(digest)))
            .on_low_disk(),
        PluginChange::Remove { plugin, purge } => {
            let flag = if *purge { " --purge" } else { "" };
            let state = if *purge { " with its state" } else { "" };
            admin(format!("plugin remove {plugin}{flag}"))
                .shown_as("remove", format!("{plugin}{state}"))
                .on_low_disk()
        }
        PluginChange::Forget { plugin, digest } => {
            admin(format!("plugin forget {plugin} {}", hex(digest)))
                .shown_as("forget", format!("{plugin} version {}", short(digest)))
                .on_low_disk()
        }
        PluginChange::Limit { plugin, values } => {
            let whose = plugin.as_deref().unwrap_or("the cluster");
            let names: Vec<_> = values.iter().map(|(name, _)| name.as_str()).collect();
            let values = values.iter().map(|(name, value)| match value {
                Some(value) => format!("{name}={value}"),
                None => format!("{name}=default"),
            });
            let details = format!("{whose}: {}", values.collect::<Vec<_>>().join(" "));
            admin(format!("plugin limit {whose} {}", names.join(" "))).shown_as("limit", details)
        }
    }
}

fn activation(digest: &[u8; 32], replace: bool, flags: &str) -> Operation {
    let verb = if replace { "upgrade" } else { "install" };
    let words = format!("plugin {verb} {}{flags}", hex(digest));
    declare(Administer, Idempotent, words)
        .shown_as("activate", format!("component {}{flags}", short(digest)))
}

fn migration(change: &MigrationChange) -> Operation {
    let operation = match change {
        MigrationChange::Activate {
            digest,
            replace,
            options,
        } => activation(digest, *replace, &options.flags()),
        MigrationChange::ActivateUnchecked {
            digest,
            replace,
            options,
        } => {
            let flags = options.skipping_invariants(true).flags();
            return activation(digest, *replace, &flags).since(VERDICTS);
        }
        MigrationChange::Revert {
            digest,
            options,
            skip_invariants,
        } => {
            let flags = options.skipping_invariants(*skip_invariants).flags();
            let words = format!("plugin rollback {}{flags}", hex(digest));
            return declare(Administer, Idempotent, words)
                .shown_as("revert", format!("component {}{flags}", short(digest)))
                .since(STEPS);
        }
        MigrationChange::Cancel { plugin } => {
            declare(Administer, Idempotent, format!("plugin cancel {plugin}"))
                .shown_as("cancel", plugin.clone())
                .on_low_disk()
        }
    };
    operation.since(MIGRATIONS)
}

fn policy(change: &PolicyChange) -> Operation {
    let admin = |verb: &str, kind: &'static str, subject: &str| {
        declare(Administer, ChangeOnce, format!("{verb} {subject}"))
            .shown_as(kind, subject.to_owned())
            .before_rules()
    };
    let list = |rules: &[Rule]| {
        let lines: Vec<String> = rules.iter().map(Rule::to_string).collect();
        lines.join("; ")
    };
    // Nobody keeps access because a disk is full. A revoked certificate takes a short row, once for each client.
    match change {
        PolicyChange::Allow(rules) => admin("policy allow", "allow", &list(rules)),
        PolicyChange::Revoke(rules) => admin("policy revoke", "revoke", &list(rules)).on_low_disk(),
        PolicyChange::PutUser { name, .. } => admin("user add", "put-user", name),
        PolicyChange::RemoveUser { name } => {
            admin("user remove", "remove-user", name).on_low_disk()
        }
        PolicyChange::RevokeCertificates { name } => {
            admin("pki revoke", "revoke-certificates", name).on_low_disk()
        }
        PolicyChange::AcceptCertificates { name } => {
            admin("pki revoke --undo", "accept-certificates", name)
        }
        // A node cannot start without it.
        PolicyChange::AddIssuer { issuer, .. } => admin("issuer add", "add-issuer", issuer)
            .on_low_disk()
            .since(ISSUERS),
    }
}

fn timers(change: &TimerChange) -> Operation {
    let details = format!("{} {}", change.verb(), change.subject());
    let operation =
        declare(Administer, ChangeOnce, format!("timer {details}")).shown_as("timer", details);
    match change.action {
        TimerAction::Retry => operation,
        TimerAction::Drop => operation.on_low_disk(),
    }
}

fn end_logins(logins: &crate::logins::UserLogins) -> Operation {
    let [plugin, user] = [&logins.plugin, &logins.user].map(|name| shortened(name, 128));
    let details = format!("log-out {plugin} {user}");
    declare(Administer, ChangeOnce, format!("user {details}"))
        .shown_as("user", details)
        .since(LOGINS)
        .on_low_disk()
}

fn cancel_jobs(jobs: &JobCancellation) -> Operation {
    let details = format!("cancel {} ({} by id)", jobs.plugin, jobs.ids.len());
    declare(Administer, ChangeOnce, format!("timer {details}"))
        .shown_as("timer", details)
        .since(JOBS)
        .on_low_disk()
}

fn outbox(change: &OutboxChange) -> Operation {
    let admin = |verb: &str| {
        let subject = change.subject();
        declare(Administer, ChangeOnce, format!("{verb} {subject}"))
            .shown_as(verb.replace(' ', "-"), subject)
            .since(OUTBOX)
    };
    match change {
        OutboxChange::SetEndpoint(_) => admin("endpoint add"),
        OutboxChange::SetEndpointWith(..) => admin("endpoint add").since(ENDPOINT_OPTIONS),
        OutboxChange::RemoveEndpoint(_) => admin("endpoint remove").on_low_disk(),
        OutboxChange::Pause(_) => admin("outbox pause").on_low_disk(),
        OutboxChange::Resume(_) => admin("outbox resume").on_low_disk(),
        OutboxChange::Retry(_) => admin("outbox retry"),
        OutboxChange::Resend(_) => admin("outbox resend").since(FIRST_ATTEMPTS),
        OutboxChange::Drop(_) => admin("outbox drop").on_low_disk(),
    }
}

/// A command that clients need for their calls, also for those that free space. The number of sessions is limited.
fn for_calls(kind: &'static str, details: impl Into<Text>) -> Operation {
    declare(Enter, ChangeOnce, kind)
        .shown_as(kind, details)
        .on_low_disk()
}

fn transaction(calls: u32, seen: usize) -> Operation {
    let details = match seen {
        0 => format!("of the next {calls} calls"),
        keys => format!("of the next {calls} calls, if {keys} keys are as they were"),
    };
    for_calls("transaction", details)
}

fn by_node(kind: &'static str, details: impl Into<Text>) -> Operation {
    declare(Node, ChangeOnce, kind).shown_as(kind, details)
}

fn skip(position: u32, part: Skipped) -> Operation {
    let timer = match part {
        Skipped::Timer(number) => format!("timer {number} of "),
        Skipped::Work | Skipped::All => String::new(),
    };
    let details = format!("an operator has skipped {timer}command {position} of this entry");
    by_node("skip", details)
}

/// The end of a request of the outbox. It is shown without headers and body.
fn response(delivery: &Delivery) -> Operation {
    let ending = match &delivery.outcome {
        Ok(reply) => {
            let cut = if reply.truncated { ", truncated" } else { "" };
            format!("status {}, {} bytes{cut}", reply.status, reply.body.len())
        }
        Err(undelivered) => format!("undelivered ({})", undelivered.code.as_str()),
    };
    let attempts = match delivery.attempts {
        0 | 1 => String::new(),
        attempts => format!(", after {attempts} attempts"),
    };
    let Delivery { endpoint, id, .. } = delivery;
    let details = format!("request {id} to {endpoint}: {ending}{attempts}");
    // It removes its request, which the next leader would send again.
    by_node("response", details).on_low_disk()
}

fn short(digest: &[u8; 32]) -> String {
    hex(&digest[..6])
}
