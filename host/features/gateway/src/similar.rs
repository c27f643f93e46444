//! Finds the name that a client has probably meant when it mistyped one.
//!
//! It must not know what the names mean.

use hostd_protocol::{PluginDescription, Request, Response, database};

use crate::{Caller, Service};

/// Longer names are not compared: the time grows with the length.
const NAME_BYTES_MAX: usize = 64;

/// The plugins with their commands, as far as the client may see them.
pub(crate) async fn known_plugins<S: Service>(
    service: &S,
    caller: &Caller,
) -> Vec<PluginDescription> {
    match service.handle(caller, Request::Commands).await {
        Ok(Response::Commands(plugins)) => plugins,
        _ => Vec::new(),
    }
}

/// The command that is most similar to an unknown one, or the most similar plugin if that is unknown too.
pub(crate) async fn meant_command<S: Service>(
    service: &S,
    caller: &Caller,
    plugin: Option<&str>,
    command: &str,
) -> Option<String> {
    let plugins = known_plugins(service, caller).await;
    let is_named = |known: &&PluginDescription| {
        plugin.is_none_or(|plugin| known.name.eq_ignore_ascii_case(database::split(plugin).0))
    };
    let meant = if plugins.iter().any(|known| is_named(&known)) {
        let commands = plugins
            .iter()
            .filter(is_named)
            .flat_map(|known| &known.commands);
        similar(command, commands.map(|known| known.name.as_str()))
    } else {
        similar(plugin?, plugins.iter().map(|known| known.name.as_str()))
    };
    meant.map(str::to_owned)
}

/// The most similar of `names`; `None` if none is similar.
pub(crate) fn similar<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if typed.len() > NAME_BYTES_MAX {
        return None;
    }
    let typed = typed.to_ascii_lowercase();
    // One mistake in three characters, as in cargo.
    let mistakes_max = typed.len().max(3) / 3;
    names
        .map(|name| {
            let mistakes = strsim::damerau_levenshtein(&typed, &name.to_ascii_lowercase());
            (mistakes, name)
        })
        .filter(|(mistakes, _)| *mistakes <= mistakes_max)
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_name_is_recognised() {
        let find = |typed: &str| similar(typed, ["ticket", "get", "set", "mget"].into_iter());
        assert_eq!(find("TIKCET"), Some("ticket"));
        assert_eq!(find("gett"), Some("get"));
        assert_eq!(find("nonsense"), None);
        assert_eq!(find(&"get".repeat(1_000_000)), None);
    }
}
