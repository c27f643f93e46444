//! Commands and outcomes in the words of `hostctl log show`, without secrets.

use hostd_machine::Catalogue;
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::outbox::Delivery;
use hostd_protocol::{
    Command, LogLine, Logged, Outcome, PluginChange, PolicyChange, Reply, Rule, TokenChange,
};
use serde_bytes::ByteBuf;

use super::secrets::{HIDDEN, replies_secret};

/// Bytes of an argument, or of a reply, that are shown.
pub(super) const SHOWN_BYTES: usize = 1 << 10;

pub(super) fn own(principal: &str, what: &str, detail: impl Into<String>) -> Logged {
    Logged::Own {
        principal: principal.into(),
        what: what.into(),
        detail: detail.into(),
    }
}

/// A command as a line, without secrets.
pub(super) fn logged(plugins: &Catalogue, command: Command) -> Logged {
    match command {
        Command::Call {
            principal,
            plugin,
            command,
            arguments,
            ..
        } => call(plugins, principal, plugin.as_deref(), command, arguments),
        Command::Bootstrap { cluster, .. } => own("", "found", format!("cluster {cluster}")),
        Command::Install {
            principal,
            component,
        } => own(
            &principal,
            "install",
            format!("a component of {} bytes", component.len()),
        ),
        Command::OpenSession { principal } => own(&principal, "open-session", String::new()),
        Command::CloseSession { principal, session } => {
            own(&principal, "close-session", session.to_string())
        }
        Command::Wake => own("", "wake", "timers that are due"),
        Command::Dates { correction } => {
            let seconds = correction as f64 / 1e9;
            own(
                "",
                "dates",
                format!("{seconds:+.3} s to the cluster's clock"),
            )
        }
        Command::Work => own("", "work", "a step of a migration, or of removing old data"),
        Command::Engine { engine } => own("", "engine", format!("rules {}", engine.rules)),
        Command::Policy { principal, change } => {
            let (what, detail) = policy_words(&change);
            own(&principal, what, detail)
        }
        Command::Transaction {
            principal,
            calls,
            seen,
        } => transaction(&principal, calls, seen.len()),
        Command::TransactionOfDatabases {
            principal,
            calls,
            seen,
        } => transaction(&principal, calls, seen.len()),
        Command::Timers { principal, change } => {
            let detail = format!("{} {}", change.verb(), change.subject());
            own(&principal, "timer", detail)
        }
        Command::Outbox { principal, change } => own(
            &principal,
            &change.verb().replace(' ', "-"),
            change.subject(),
        ),
        Command::Migration { principal, change } => match change {
            MigrationChange::Activate {
                digest,
                replace,
                options,
            } => {
                let (what, detail) = change_words(&PluginChange::Activate { digest, replace });
                own(&principal, what, detail + &options.flags())
            }
            MigrationChange::Cancel { plugin } => own(&principal, "cancel", plugin),
        },
        Command::Respond(delivery) => own("", "response", delivery_words(&delivery)),
        Command::Token { principal, change } => {
            let (what, detail) = token_words(&change);
            own(&principal, what, detail)
        }
        Command::Plugin { principal, change } => {
            let (what, detail) = change_words(&change);
            own(&principal, what, detail)
        }
    }
}

fn transaction(principal: &str, calls: u32, seen: usize) -> Logged {
    let detail = match seen {
        0 => format!("of the next {calls} calls"),
        keys => format!("of the next {calls} calls, if {keys} keys are as they were"),
    };
    own(principal, "transaction", detail)
}

/// How a request has ended, without headers and body.
fn delivery_words(delivery: &Delivery) -> String {
    let ending = match &delivery.outcome {
        Ok(response) => {
            let cut = if response.truncated {
                ", truncated"
            } else {
                ""
            };
            format!(
                "status {}, {} bytes{cut}",
                response.status,
                response.body.len()
            )
        }
        Err(undelivered) => format!("undelivered ({})", undelivered.code.as_str()),
    };
    let attempts = match delivery.attempts {
        0 | 1 => String::new(),
        attempts => format!(", after {attempts} attempts"),
    };
    let Delivery { endpoint, id, .. } = delivery;
    format!("request {id} to {endpoint}: {ending}{attempts}")
}

/// The name and details of a change of tokens, without secrets.
fn token_words(change: &TokenChange) -> (&'static str, String) {
    match change {
        TokenChange::Create { id, .. } => ("token-create", id.clone()),
        TokenChange::Revoke { id } => ("token-revoke", id.clone()),
        TokenChange::Use { id, node, .. } => ("token-use", format!("{id} for node {node}")),
    }
}

fn policy_words(change: &PolicyChange) -> (&'static str, String) {
    let list = |rules: &[Rule]| {
        let lines: Vec<String> = rules.iter().map(Rule::to_string).collect();
        lines.join("; ")
    };
    match change {
        PolicyChange::Allow(rules) => ("allow", list(rules)),
        PolicyChange::Revoke(rules) => ("revoke", list(rules)),
        PolicyChange::PutUser { name, .. } => ("put-user", name.clone()),
        PolicyChange::RemoveUser { name } => ("remove-user", name.clone()),
        PolicyChange::RevokeCertificates { name } => ("revoke-certificates", name.clone()),
        PolicyChange::AcceptCertificates { name } => ("accept-certificates", name.clone()),
    }
}

/// A call as a line, without secrets.
pub(super) fn call(
    plugins: &Catalogue,
    principal: String,
    plugin: Option<&str>,
    command: String,
    arguments: Vec<ByteBuf>,
) -> Logged {
    let described = plugins.described(plugin, &command);
    let secrets = match &described {
        Some((_, description)) => description.secrets(&arguments),
        // No plugin describes this command, so any argument may be secret.
        None => vec![true; arguments.len()],
    };
    let arguments = arguments
        .into_iter()
        .zip(secrets)
        .map(|(argument, secret)| (!secret).then(|| shortened(argument)))
        .collect();
    Logged::Call {
        principal,
        plugin: plugins
            .database_name(plugin, &command)
            .or(plugin)
            .map(str::to_owned),
        command,
        arguments,
    }
}

/// Whether a command has a secret argument or reply. Its outcome may then contain the secret.
pub(super) fn holds_secret(plugins: &Catalogue, command: &Command) -> bool {
    match command {
        Command::Call {
            plugin, command, ..
        } => takes_secret(plugins, plugin.as_deref(), command),
        _ => false,
    }
}

/// Whether a command's plugin calls others.
pub(super) fn makes_calls(plugins: &Catalogue, command: &Command) -> bool {
    let Command::Call {
        plugin, command, ..
    } = command
    else {
        return false;
    };
    let described = plugins.described(plugin.as_deref(), command);
    let schema = described.and_then(|(plugin, _)| plugins.schema(plugin));
    schema.is_some_and(|schema| !schema.calls.is_empty())
}

pub(super) fn takes_secret(plugins: &Catalogue, plugin: Option<&str>, command: &str) -> bool {
    replies_secret(plugins, plugin, command)
        || plugins
            .described(plugin, command)
            .is_some_and(|(_, description)| {
                description.arguments.iter().any(|argument| argument.secret)
            })
}

/// An outcome. If the call had a secret, everything that may contain it is left out.
pub(super) fn shown_outcome(outcome: Outcome, secret: bool) -> Outcome {
    match outcome {
        Ok(Reply::Text(_) | Reply::Bytes(_) | Reply::Array(_) | Reply::Map(_)) if secret => {
            Ok(Reply::Text(HIDDEN.into()))
        }
        Ok(reply) if reply.size_bytes() > SHOWN_BYTES => {
            Ok(Reply::Text(format!("({} bytes)", reply.size_bytes())))
        }
        Err(mut rejection) if secret => {
            rejection.message = HIDDEN.into();
            Err(rejection)
        }
        outcome => outcome,
    }
}

pub(super) fn shortened(mut bytes: ByteBuf) -> ByteBuf {
    bytes.truncate(SHOWN_BYTES);
    bytes
}

fn change_words(change: &PluginChange) -> (&'static str, String) {
    let hex = |digest: &[u8; 32]| hostd_protocol::hex(digest)[..12].to_owned();
    match change {
        PluginChange::Upload {
            digest,
            total,
            offset,
            bytes,
        } => (
            "upload",
            format!(
                "{} bytes at {offset} of {total} of component {}",
                bytes.len(),
                hex(digest)
            ),
        ),
        PluginChange::Discard { digest, .. } => ("discard", format!("component {}", hex(digest))),
        PluginChange::Activate { digest, .. } => ("activate", format!("component {}", hex(digest))),
        PluginChange::Remove { plugin, purge } => (
            "remove",
            format!("{plugin}{}", if *purge { " with its state" } else { "" }),
        ),
        PluginChange::Forget { plugin, digest } => {
            ("forget", format!("{plugin} version {}", hex(digest)))
        }
        PluginChange::Limit { plugin, values } => {
            let values: Vec<String> = values
                .iter()
                .map(|(name, value)| match value {
                    Some(value) => format!("{name}={value}"),
                    None => format!("{name}=default"),
                })
                .collect();
            let whose = plugin.as_deref().unwrap_or("the cluster");
            ("limit", format!("{whose}: {}", values.join(" ")))
        }
    }
}

pub(super) fn members(membership: &crate::types::Membership) -> String {
    let voters: Vec<String> = membership.voter_ids().map(|id| id.to_string()).collect();
    let learners: Vec<String> = membership.learner_ids().map(|id| id.to_string()).collect();
    if learners.is_empty() {
        format!("voters {}", voters.join(" "))
    } else {
        format!(
            "voters {}; learners {}",
            voters.join(" "),
            learners.join(" ")
        )
    }
}

pub(super) fn line_bytes(line: &LogLine) -> usize {
    const LINE_BYTES: usize = 128;
    let outcome = match &line.outcome {
        Some(Ok(reply)) => reply.size_bytes(),
        Some(Err(rejection)) => rejection.message.len(),
        None => 0,
    };
    let logged = match &line.logged {
        Logged::Call { arguments, .. } => arguments
            .iter()
            .map(|argument| 16 + argument.as_ref().map_or(0, |bytes| bytes.len()))
            .sum(),
        Logged::Own { detail, .. } => detail.len(),
    };
    LINE_BYTES + outcome + logged
}
