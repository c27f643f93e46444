//! Commands and outcomes in the words of `hostctl log show`, without secrets.

use hostd_machine::Catalogue;
use hostd_protocol::{Command, LogLine, Logged, Outcome, Reply};
use serde_bytes::ByteBuf;

use super::secrets::{HIDDEN, replies_secret};

/// Bytes of an argument, or of a reply, that are shown.
pub(crate) const SHOWN_BYTES: usize = 1 << 10;

pub(crate) fn own(principal: &str, what: &str, detail: impl Into<String>) -> Logged {
    Logged::Own {
        principal: principal.into(),
        what: what.into(),
        detail: detail.into(),
    }
}

/// A command as a line, without secrets.
pub(crate) fn logged(plugins: &Catalogue, command: Command) -> Logged {
    if let Command::Call {
        principal,
        plugin,
        command,
        arguments,
        ..
    } = command
    {
        return call(
            plugins,
            principal.to_text(),
            plugin.as_deref(),
            command,
            arguments,
        );
    }
    let (principal, operation) = command.operation();
    let (kind, details) = operation.shown.unwrap_or(("admin".into(), operation.audit));
    own(principal, &kind, details)
}

/// A call as a line, without secrets.
pub(crate) fn call(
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
pub(crate) fn holds_secret(plugins: &Catalogue, command: &Command) -> bool {
    match command {
        Command::Call {
            plugin, command, ..
        } => takes_secret(plugins, plugin.as_deref(), command),
        _ => false,
    }
}

/// Whether a command's plugin calls others.
pub(crate) fn makes_calls(plugins: &Catalogue, command: &Command) -> bool {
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

pub(crate) fn takes_secret(plugins: &Catalogue, plugin: Option<&str>, command: &str) -> bool {
    replies_secret(plugins, plugin, command)
        || plugins
            .described(plugin, command)
            .is_some_and(|(_, description)| {
                description.arguments.iter().any(|argument| argument.secret)
            })
}

/// An outcome. If the call had a secret, everything that may contain it is left out.
pub(crate) fn shown_outcome(outcome: Outcome, secret: bool) -> Outcome {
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

pub(crate) fn shortened(mut bytes: ByteBuf) -> ByteBuf {
    bytes.truncate(SHOWN_BYTES);
    bytes.shrink_to_fit();
    bytes
}

pub(crate) fn members(membership: &hostd_replica::types::Membership) -> String {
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

pub(crate) fn line_bytes(line: &LogLine) -> usize {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortened_argument_frees_the_rest() {
        let shown = shortened(ByteBuf::from(vec![0; 1 << 20]));
        assert_eq!(shown.capacity(), SHOWN_BYTES);
    }
}
