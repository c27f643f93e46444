//! Adds a hint to the errors of calls: commands with similar names.

use std::time::Duration;

use hostd_client::Client;
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::{CallError, PluginDescription, Rejection, RejectionCode};
use tokio::time::timeout;

/// How long to ask the cluster for a hint. After that, the error is printed without one.
const ADVICE_TIMEOUT: Duration = Duration::from_secs(1);

/// The most names that are suggested.
const SUGGESTIONS_MAX: usize = 3;

/// Adds a hint to the error of a call.
pub(crate) async fn after_call(
    client: &Client,
    plugin: Option<&str>,
    command: &str,
    error: CallError,
) -> CallError {
    let CallError::Rejected(rejection) = error else {
        return error;
    };
    let message = match rejection.code {
        RejectionCode::UnknownCommand if names_choices(&rejection) => None,
        RejectionCode::UnknownCommand => {
            let plugins = timeout(ADVICE_TIMEOUT, client.commands()).await;
            let plugins = plugins.ok().and_then(Result::ok);
            let mut advice = about_name(plugins.as_deref(), plugin, command);
            if let Ok(Ok((all, _))) = timeout(ADVICE_TIMEOUT, client.plugins()).await {
                let removed = all.iter().filter(|it| it.description.is_none());
                let names: Vec<_> = removed.map(|it| it.name.as_str()).collect();
                if !names.is_empty() {
                    advice += ". Removed, until `hostctl plugin rollback NAME`: ";
                    advice += &names.join(", ");
                }
            }
            Some(format!("{}; {advice}", rejection.message))
        }
        _ => None,
    };
    let message = message.unwrap_or(rejection.message);
    Rejection {
        message,
        ..rejection
    }
    .into()
}

/// Adds a hint to the rejection of a call with `--at`. `plugins` are those of that moment.
pub(crate) fn in_the_past(
    rejection: &mut Rejection,
    plugins: &[PluginDescription],
    plugin: Option<&str>,
    command: &str,
) {
    let names_choices = names_choices(rejection);
    let message = &mut rejection.message;
    match rejection.code {
        RejectionCode::ReadOnly => {
            *message += ", and the past can only be read; `hostd dev --from ARCHIVE` starts a copy that takes writes";
        }
        RejectionCode::UnknownCommand if !names_choices => {
            *message += " at that moment; ";
            *message += &about_name(Some(plugins).filter(|it| !it.is_empty()), plugin, command);
        }
        _ => {}
    }
}

/// Whether the message names the commands to choose from, and so needs no hint.
fn names_choices(rejection: &Rejection) -> bool {
    let cause = RejectionCause::of(rejection);
    matches!(cause, Some(RejectionCause::AmbiguousCommand { .. }))
}

/// What to do about a command that no plugin has.
pub(crate) fn about_name(
    plugins: Option<&[PluginDescription]>,
    plugin: Option<&str>,
    command: &str,
) -> String {
    const ALL: &str = "`hostctl commands` lists all";
    let Some(plugins) = plugins else {
        return ALL.to_owned();
    };
    if plugins.is_empty() {
        return "the cluster has no plugin; add one, such as with `hostctl plugin install kv`"
            .to_owned();
    }
    let with_plugin = plugin.is_none() && command.contains('.');
    let names = plugins
        .iter()
        .filter(|known| plugin.is_none_or(|plugin| plugin.eq_ignore_ascii_case(&known.name)))
        .flat_map(|known| {
            known.commands.iter().map(move |command| {
                if with_plugin {
                    format!("{}.{}", known.name, command.name)
                } else {
                    command.name.clone()
                }
            })
        });
    match closest(command, names).as_slice() {
        [] => ALL.to_owned(),
        names => format!("did you mean {}? {ALL}", names.join(" or ")),
    }
}

/// The names that are most similar to what the user typed.
pub(crate) fn closest(typed: &str, names: impl Iterator<Item = String>) -> Vec<String> {
    let typed = typed.to_ascii_lowercase();
    // As in cargo: one wrong character in three, at most.
    let distance_max = typed.chars().count().max(3) / 3;
    let mut found: Vec<_> = names
        .map(|name| {
            (
                strsim::damerau_levenshtein(&typed, &name.to_ascii_lowercase()),
                name,
            )
        })
        .filter(|(distance, _)| *distance <= distance_max)
        .collect();
    found.sort();
    found.dedup();
    let nearest = found.first().map_or(0, |(distance, _)| *distance);
    found.retain(|(distance, _)| *distance == nearest);
    found.truncate(SUGGESTIONS_MAX);
    found.into_iter().map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_name_is_recognised() {
        let names = ["ticket", "get", "set", "mget", "getex"];
        let find = |typed: &str| closest(typed, names.iter().map(|name| (*name).to_owned()));
        assert_eq!(find("tikcet"), ["ticket"]);
        assert_eq!(find("TICKTE"), ["ticket"]);
        assert_eq!(find("gett"), ["get"]);
        assert_eq!(find("xet"), ["get", "set"]);
        assert!(find("nonsense").is_empty());
        assert!(find("").is_empty());
    }
}
