//! `hostctl plugin rollback`, `cancel` and `forget`: go back to an earlier version, stay with the running one, or delete one.

use std::collections::BTreeSet;

use hostd_client::Client;
use hostd_protocol::deploy::{Action, Item};
use hostd_protocol::rollback::Subject;
use hostd_protocol::{PluginChange, PluginInfo, hex};
use serde_json::json;

use super::activate::{Activation, activate};
use super::compatibility::Consent;
use super::find;
use crate::args::Global;
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin rollback votes              to the version that ran before
  hostctl plugin rollback votes --to 1.2.0   to another one
  hostctl plugin rollback votes --pages      undo a deploy of only pages

All writes stay, and steps of migrations that the version lacks run in reverse. A version is refused that could not read the \
result, as after a step without `down`. The version is checked as in an upgrade: \
if it lacks a command that callers may use by now, it needs --allow-breaking.

A version comes back with the pages that it had last. During a migration, a rollback cancels that. Access rules, settings \
and endpoints stay: `hostctl rollback` takes back a whole deploy.")]
pub(crate) struct Rollback {
    /// Name of the plugin
    name: String,
    /// A version, or the first digits of its digest [default: the version that ran before]
    #[arg(long, value_name = "VERSION")]
    to: Option<String>,
    /// Keep the version that runs, and serve the pages that it had before
    #[arg(long, conflicts_with = "to")]
    pages: bool,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn rollback(
    global: &Global,
    client: &Client,
    rollback: Rollback,
) -> Result<(), Exit> {
    let plugin = find(client, &rollback.name).await?;
    if rollback.pages {
        let site = client.roll_back_pages(&plugin.name).await?;
        let json = json!({"result": "rolled back", "plugin": plugin.name, "site": site});
        let text = format!("rolled back: the site of {} has {site}", plugin.name);
        output::result(global.output, &json, &text)?;
        note_what_stays(client, &plugin.name).await;
        return Ok(());
    }
    let to = rollback
        .to
        .as_ref()
        .map(|to| version_of(&plugin, to))
        .transpose()?;
    let running = plugin.digest.as_deref().map(digest).transpose()?;
    if plugin.migration.is_some() && (to.is_none() || to == running) {
        cancel_migration(global, client, &plugin).await?;
        note_what_stays(client, &plugin.name).await;
        return Ok(());
    }
    let target = if let Some(to) = to {
        to
    } else {
        let before = plugin.versions.iter().rfind(|kept| !kept.active);
        let before = before.ok_or_else(|| {
            Exit::not_found(format!(
                "the cluster keeps no other version of '{}'",
                plugin.name
            ))
        })?;
        digest(&before.digest)?
    };
    // The cluster does not tell which other states a kept version reads.
    let mut kept = plugin.versions.iter();
    let is_older =
        kept.any(|it| it.digest == hex(&target) && it.state_version < plugin.state_version);
    let how = Activation {
        replace: true,
        no_wait: false,
        reverts: true,
        consent: rollback.consent,
        foreign_state: (is_older && plugin.keys > 0).then_some(plugin.state_version),
    };
    activate(global, client, target, how).await?;
    note_what_stays(client, &plugin.name).await;
    Ok(())
}

/// After the rollback of one plugin, says what else the last deploy of its application has changed.
async fn note_what_stays(client: &Client, plugin: &str) {
    let Ok(rest) = client.plan_rollback(Subject::Plugin(plugin.into())).await else {
        return;
    };
    let kinds = rest.plan.changes.iter().filter_map(|it| match it.item {
        _ if matches!(it.action, Action::Adopt | Action::Release) => None,
        Item::Rule(_) => Some("access rules"),
        Item::Setting(..) => Some("settings"),
        Item::Limit(..) => Some("limits"),
        Item::Endpoint(_) => Some("endpoints"),
        _ => None,
    });
    let kinds = Vec::from_iter(kinds.collect::<BTreeSet<_>>()).join(" and ");
    if !kinds.is_empty() {
        let name = rest.application;
        output::note(&format!(
            "note: the last deploy of {name} also changed {kinds}, and these stay; `hostctl rollback {name}` takes back all of it"
        ));
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin cancel votes

The version that runs goes on with all of its data. Writes that waited continue, and timers that became due meanwhile fire. \
What the migration has written is deleted in the background. If the new version has taken over already, hostctl ends with 4.")]
pub(crate) struct Cancel {
    /// Name of the plugin
    name: String,
}

pub(super) async fn cancel(global: &Global, client: &Client, cancel: Cancel) -> Result<(), Exit> {
    cancel_migration(global, client, &find(client, &cancel.name).await?).await
}

/// Cancels a plugin's migration, and prints the result.
async fn cancel_migration(
    global: &Global,
    client: &Client,
    plugin: &PluginInfo,
) -> Result<(), Exit> {
    let name = &plugin.name;
    let cancelled = client.cancel_migration(name).await?;
    let version = plugin
        .description
        .as_ref()
        .map_or("", |running| &running.version);
    let json =
        json!({"result": "cancelled", "plugin": name, "version": version, "cancelled": cancelled});
    let text = format!("cancelled: the migration to {cancelled}; {name} {version} goes on");
    Ok(output::result(global.output, &json, &text)?)
}

#[derive(Debug, clap::Args)]
pub(crate) struct Forget {
    /// Name of the plugin
    name: String,
    /// A version, or the first digits of its digest
    version: String,
}

pub(super) async fn forget(global: &Global, client: &Client, forget: Forget) -> Result<(), Exit> {
    let plugin = find(client, &forget.name).await?;
    let digest = version_of(&plugin, &forget.version)?;
    let plugin = plugin.name;
    let change = PluginChange::Forget { plugin, digest };
    client.change_plugins(change).await?;
    Ok(output::result(global.output, &"OK", "OK")?)
}

/// The kept version with this number, or with a digest that begins so.
fn version_of(plugin: &PluginInfo, asked: &str) -> Result<[u8; 32], Exit> {
    let named: Vec<_> = plugin
        .versions
        .iter()
        .filter(|kept| {
            kept.version == asked || (asked.len() >= 4 && kept.digest.starts_with(asked))
        })
        .collect();
    match named.as_slice() {
        [one] => digest(&one.digest),
        [] => Err(Exit::not_found(format!(
            "the cluster keeps no version {asked} of '{}'; `hostctl plugin show {}` lists those that it keeps",
            plugin.name, plugin.name
        ))),
        _ => Err(Exit::invalid(format!(
            "the cluster keeps several versions {asked}; name one by the first digits of its digest"
        ))),
    }
}

/// Parses a digest in hexadecimal.
fn digest(text: &str) -> Result<[u8; 32], Exit> {
    blake3::Hash::from_hex(text)
        .map(|digest| *digest.as_bytes())
        .map_err(|_| Exit::invalid(format!("'{text}' is not a digest")))
}
