//! The history of changes: lists it for both commands of rollback, and finds a plugin's versions
//! in it.

use hostd_client::Client;
use hostd_protocol::deploy::Item;
use hostd_protocol::rollback::{ChangeKind, PastChange};
use hostd_protocol::site::Digest;
use hostd_protocol::{PluginInfo, hex};
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

/// Items that one line of the list names. `-o json` has all.
const NAMED_MAX: usize = 4;

/// Prints the wanted changes, the oldest first.
pub(crate) async fn list(
    global: &Global,
    client: &Client,
    is_wanted: impl Fn(&PastChange) -> bool,
) -> Result<(), Exit> {
    let (history, (plugins, _)) = (client.changes().await?, client.plugins().await?);
    let (mut rows, mut objects) = (Vec::new(), Vec::new());
    for change in history.iter().filter(|it| is_wanted(it)) {
        let items = change.items.iter().map(|item| match item {
            Item::Plugin(name) if let Some(plugin) = plugins.iter().find(|it| it.name == *name) => {
                let before = change
                    .replaced
                    .get(name)
                    .copied()
                    .flatten()
                    .map(|it| hex(&it));
                let after = version_after(&history, plugin, change.number);
                let [before, after] = [before, after].map(|it| label(plugin, it.as_deref()));
                if before == after {
                    format!("{item}: {before}, because no other version has taken over")
                } else {
                    format!("{item}: {before} -> {after}")
                }
            }
            _ => item.to_string(),
        });
        let mut items: Vec<_> = items.collect();
        let (kind, to) = match change.kind {
            ChangeKind::Earlier | ChangeKind::Deploy => ("deploy", None),
            ChangeKind::Plugin => ("plugin", None),
            ChangeKind::Rollback(to) => ("rollback", Some(to)),
            ChangeKind::PluginRollback => ("plugin rollback", None),
        };
        let time = output::date(change.time);
        objects.push(json!({
            "change": change.number, "time": time, "by": change.principal, "application": change.application,
            "kind": kind, "to": to, "items": items,
        }));
        if items.len() > NAMED_MAX {
            let more = items.drain(NAMED_MAX - 1..).count();
            items.push(format!("{more} more"));
        }
        let or_dash = |text: &str| if text.is_empty() { "-" } else { text }.to_owned();
        rows.push(vec![
            change.number.to_string(),
            time,
            or_dash(&change.principal),
            or_dash(change.application.as_deref().unwrap_or_default()),
            to.map_or_else(|| kind.to_owned(), |to| format!("{kind} to {to}")),
            items.join(", "),
        ]);
    }
    let header = [">CHANGE", "TIME", "BY", "APPLICATION", "KIND", "ITEMS"];
    Ok(match global.output {
        Format::Json => output::json(&objects),
        Format::Text if rows.is_empty() => output::line("the cluster remembers no such change"),
        Format::Text => output::table(&header, rows),
    }?)
}

/// A version with the start of its digest, because two builds can have the same number.
fn label(plugin: &PluginInfo, digest: Option<&str>) -> String {
    let Some(digest) = digest else {
        return "none".into();
    };
    let kept = plugin.versions.iter().find(|it| it.digest == digest);
    format!(
        "{} ({})",
        kept.map_or("forgotten", |it| &it.version),
        &digest[..12]
    )
}

/// The digest of the version that ran after a change, in hexadecimal; `None` if none did.
pub(super) fn version_after(
    history: &[PastChange],
    plugin: &PluginInfo,
    number: u64,
) -> Option<String> {
    let mut later = history.iter().filter(|it| it.number > number);
    match later.find_map(|it| it.replaced.get(&plugin.name)) {
        Some(replaced) => replaced.map(|it| hex(&it)),
        None => plugin.digest.clone(),
    }
}

/// Where a plugin's rollback goes by default.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Previous {
    /// To the version before the newest deploy or upgrade.
    Version(Digest),
    /// Nowhere: the history has only rollbacks of the plugin.
    RolledBack,
    /// The history does not say, as with versions from before cluster version 17.
    Unknown,
}

pub(super) fn previous(history: &[PastChange], plugin: &PluginInfo) -> Previous {
    let own = history.iter().filter(|it| it.kind != ChangeKind::Earlier);
    let mut own =
        own.filter_map(|it| Some((it.kind.is_rollback(), (*it.replaced.get(&plugin.name)?)?)));
    match own.clone().rfind(|it| !it.0) {
        Some((_, digest)) => Previous::Version(digest),
        // The version that a failed rollback has tried to replace still runs.
        None if own.any(|it| plugin.digest != Some(hex(&it.1))) => Previous::RolledBack,
        None => Previous::Unknown,
    }
}
