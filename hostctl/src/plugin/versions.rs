//! `hostctl plugin rollback`, `cancel` and `forget`: go back to an earlier version, stay with the running one, or delete one.

use std::collections::BTreeSet;
use std::time::Duration;

use hostd_client::{CallError, Client};
use hostd_protocol::deploy::Item;
use hostd_protocol::dry_run::DryRunReport;
use hostd_protocol::rollback::PastChange;
use hostd_protocol::{Candidate, PluginChange, PluginInfo, RejectionCode, hex};
use serde_json::json;

use super::activate::{Activation, activate};
use super::changes::{self, Previous};
use super::compatibility::{Compatibility, Consent};
use super::{find, report};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::{connect, output};

const TRIAL_TIMEOUT: Duration = Duration::from_mins(10);

/// The options of `hostctl rollback` and `hostctl plugin rollback`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("allow_breaking", |it| it.hide(true)))]
#[command(mut_arg("allow_edited_steps", |it| it.hide(true)))]
#[command(mut_arg("allow_data_loss", |it| it.help("Go on although the earlier version cannot keep some values")))]
pub(crate) struct RollbackOptions {
    /// Change nothing: show the history of deploys, upgrades and rollbacks
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) list: bool,
    /// Change nothing: check the rollback, try it on a copy of the data, and count what it would lose
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    consent: Consent,
}

impl RollbackOptions {
    /// What was added since goes again, and callers may use it by now. So that needs no flag.
    pub(crate) fn consent(&self) -> Consent {
        let mut consent = self.consent;
        (consent.allow_breaking, consent.allow_edited_steps) = (true, true);
        consent
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin rollback votes              take back its newest change
  hostctl plugin rollback votes --list       show its changes
  hostctl plugin rollback votes --to 1.2.0   go to another version
  hostctl plugin rollback votes --pages      undo a deploy of only pages

All writes stay, and steps of migrations that the version lacks run in reverse. If the version cannot keep a value, the rollback \
stops and counts such rows. Repeating it changes nothing.

A version comes back with the pages that it had last. During a migration, a rollback cancels that. Access rules, settings \
and endpoints stay: `hostctl rollback` takes back a whole deploy.")]
pub(crate) struct Rollback {
    /// Name of the plugin
    name: String,
    /// A version, the number of a change, or the first digits of a digest [default: the version before the newest deploy or upgrade]
    #[arg(long, value_name = "VERSION|CHANGE", conflicts_with = "list")]
    to: Option<String>,
    /// Keep the version that runs, and serve the pages that it had before
    #[arg(long, conflicts_with_all = ["to", "list", "dry_run"])]
    pages: bool,
    /// It never asks, but takes the flags of `hostctl rollback`
    #[arg(short, long = "yes", hide = true)]
    _yes: bool,
    #[command(flatten)]
    common: RollbackOptions,
}

pub(super) async fn rollback(
    global: &Global,
    client: &Client,
    rollback: Rollback,
) -> Result<(), Exit> {
    let plugin = find(client, &rollback.name).await?;
    let name = &plugin.name;
    if rollback.common.list {
        return changes::list(global, client, |it| it.replaced.contains_key(name)).await;
    }
    if rollback.pages {
        let site = client.roll_back_pages(name).await?;
        let json = json!({"result": "rolled back", "plugin": name, "site": site});
        let text = format!("rolled back: the site of {name} has {site}");
        return Ok(output::result(global.output, &json, &text)?);
    }
    let history = match client.changes().await {
        // A node of 0.7 keeps no history.
        Err(error) if error.code() == "unsupported" => Vec::new(),
        other => other?,
    };
    let target = target_of(&plugin, &history, rollback.to.as_deref())?;
    let consent = rollback.common.consent();
    if plugin.digest == Some(hex(&target)) {
        if plugin.migration.is_some() && !rollback.common.dry_run {
            cancel_migration(global, client, &plugin).await?;
        } else {
            let version = plugin.description.as_ref().map_or("", |it| &it.version);
            let json = json!({"result": "unchanged", "plugin": name, "version": version, "digest": plugin.digest});
            let text = format!(
                "{name} {version} runs already; for other versions, see `hostctl plugin rollback {name} --list`"
            );
            output::result(global.output, &json, &text)?;
        }
    } else if rollback.common.dry_run {
        return dry_run(global, client, (&plugin, target), consent).await;
    } else {
        // The cluster does not tell which other states a kept version reads.
        let mut kept = plugin.versions.iter();
        let is_older =
            kept.any(|it| it.digest == hex(&target) && it.state_version < plugin.state_version);
        let how = Activation {
            replace: true,
            no_wait: false,
            reverts: true,
            consent,
            foreign_state: (is_older && plugin.keys > 0).then_some(plugin.state_version),
        };
        activate(global, client, target, how).await?;
    }
    note_what_stays(&history, name);
    Ok(())
}

/// The kept version to which a plugin goes back.
fn target_of(
    plugin: &PluginInfo,
    history: &[PastChange],
    to: Option<&str>,
) -> Result<[u8; 32], Exit> {
    let name = &plugin.name;
    let target = if let Some(to) = to {
        let is_version = plugin.versions.iter().any(|it| it.version == to);
        let Some(change) = history
            .iter()
            .find(|it| !is_version && it.number.to_string() == to)
        else {
            return version_of(plugin, to);
        };
        changes::version_after(history, plugin, change.number)
    } else if plugin.digest.is_none() {
        // A removed plugin starts again.
        plugin.versions.last().map(|it| it.digest.clone())
    } else {
        match changes::previous(history, plugin) {
            Previous::Version(digest) => Some(hex(&digest)),
            Previous::Unknown if plugin.migration.is_none() => {
                let before = plugin.versions.iter().rfind(|kept| !kept.active);
                before.map(|it| it.digest.clone())
            }
            _ => plugin.digest.clone(),
        }
    };
    let kept = target.filter(|it| plugin.versions.iter().any(|kept| kept.digest == *it));
    digest(&kept.ok_or_else(|| {
        Exit::not_found(format!(
            "the cluster keeps no {} version of '{name}'; see `hostctl plugin rollback {name} --list`",
            if to.is_some() { "such" } else { "other" }
        ))
    })?)
}

/// Prints the findings of a rollback, and what a trial makes of the data.
async fn dry_run(
    global: &Global,
    client: &Client,
    (plugin, target): (&PluginInfo, [u8; 32]),
    consent: Consent,
) -> Result<(), Exit> {
    let checked = Compatibility::of(client, Candidate::Stored(target)).await?;
    let (mut verdict, mut migration) = (checked.verdict(consent, None), None);
    if verdict.is_ok() && plugin.digest.is_some() {
        let tried = trial(global, &plugin.name, &Candidate::Stored(target), consent).await??;
        let code = RejectionCode::Rejected("refused".into());
        verdict = tried
            .refusal
            .map_or(Ok(()), |it| Err(Exit::rejected(code, it.message)));
        migration = tried.migration;
    }
    let mut object = checked.refused_json();
    let mut page = checked.page(false);
    if let Some(migration) = &migration {
        object["migration_report"] = report::to_json(migration);
        page.lines(report::page(migration).text());
    }
    if verdict.is_ok() {
        object["result"] = "planned".into();
        page.line(&format!(
            "{} can go back to {}",
            plugin.name, checked.0.version
        ));
    }
    let printed = match global.output {
        Format::Text => page.print(),
        Format::Json => output::json(&object),
    };
    verdict.and(printed.map_err(Exit::Io))
}

/// Lets a node try a new version, or the rollback to a stored one, on a copy of the state. The
/// inner error says why no node can do that now.
pub(crate) async fn trial(
    global: &Global,
    plugin: &str,
    version: &Candidate,
    consent: Consent,
) -> Result<Result<DryRunReport, CallError>, Exit> {
    let options = consent.options_with_tables();
    let ask = async |client: &Client| {
        let _progress = Progress::start(&format!("a node tries the version of {plugin}"));
        Ok(match version {
            Candidate::Component(bytes) => client.dry_run_report(bytes.clone(), 0, options).await,
            Candidate::Stored(digest) => client.dry_run_rollback(*digest, options).await,
        })
    };
    connect::with(&global.with_timeout(TRIAL_TIMEOUT), ask).await
}

/// After the rollback of one plugin, says what else its newest deploy has changed.
fn note_what_stays(history: &[PastChange], plugin: &str) {
    let own = history.iter().rfind(|it| it.replaced.contains_key(plugin));
    let Some((deploy, name)) = own.and_then(|it| Some((it, it.application.as_ref()?))) else {
        return;
    };
    let kinds = deploy.items.iter().filter_map(|item| match item {
        Item::Rule(_) => Some("access rules"),
        Item::Setting(..) => Some("settings"),
        Item::Limit(..) => Some("limits"),
        Item::Endpoint(_) => Some("endpoints"),
        _ => None,
    });
    let kinds = Vec::from_iter(kinds.collect::<BTreeSet<_>>()).join(" and ");
    if !kinds.is_empty() && !deploy.kind.is_rollback() {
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
