//! `hostctl plugin install` and `hostctl plugin upgrade`: upload a component, wait until the nodes have compiled it, check
//! its compatibility, and activate it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use hostd_client::bulk::Kept;
use hostd_client::{CallError, Client, MigrationReport};
use hostd_protocol::backup::Target;
use hostd_protocol::{
    Activated, Candidate, PluginChange, PluginDescription, PluginInfo, RejectionCode, hex,
};
use serde_json::json;

use super::check::Report;
use super::compatibility::{Compatibility, Consent};
use super::{dry_run, find, limits, report};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::{self, Progress};
use crate::{connect, output, past};

#[derive(Debug, clap::Args)]
pub(crate) struct Install {
    /// The component, as `hostctl plugin build` makes it, or the name of one that comes with hostd, such as kv
    #[arg(value_name = "FILE|NAME")]
    file: PathBuf,
    #[command(flatten)]
    consent: Consent,
}

#[derive(Debug, clap::Args)]
#[command(mut_arg("archive", |it| it.help(past::ONLY_ARCHIVE)))]
#[command(group(clap::ArgGroup::new("archived").args(["archive", "backup_identity", "timeline", "scratch"]).multiple(true).requires("since").conflicts_with("last")))]
#[command(after_help = "\
Examples:
  hostctl plugin upgrade votes.wasm --dry-run --last 500
  hostctl plugin upgrade votes.wasm --dry-run --since 7d
  hostctl plugin upgrade votes.wasm

First the cluster compares the schemas of the versions. A version that would misread stored data is refused. One that \
would break callers, or that adds a call of another plugin that would fail, is refused unless you add --allow-breaking. Then hostctl lists the changes and ends with 4.

The plugin goes on answering during an upgrade. If the new version stores its state differently or has new indexes, \
the cluster migrates the state while the old version still answers; if that fails, the old version stays. If hostctl warns that there \
is no rollback, take a snapshot first (`hostctl snapshot save`).

A migration reports the rows of each table and the values of each field, before and after. It stops if it would lose any that \
the new version has a place for, unless the plugin declares that or you add --allow-data-loss. It also stops if an invariant of \
the new version fails on its result, unless you add --skip-invariants. `hostctl plugin cancel` ends it.

--dry-run changes nothing. It lists the changes of the schema, and shows the report with sample rows. Then one node repeats the last calls on both versions, \
and hostctl shows replies and writes that differ. Exit codes of a dry run: 0 no differences; 4 some, something could not be compared, an invariant or an ownership check fails, or the upgrade would be \
refused.")]
pub(crate) struct Upgrade {
    /// The component, as `hostctl plugin build` makes it, or the name of one that comes with hostd, such as kv
    #[arg(value_name = "FILE|NAME")]
    file: PathBuf,
    /// Do not wait until the migration has ended
    #[arg(long)]
    no_wait: bool,
    /// Change nothing: repeat the last calls on both versions and show differences
    #[arg(long)]
    dry_run: bool,
    /// How many calls a dry run repeats
    #[arg(long, value_name = "N", default_value_t = 1_000, requires = "dry_run", value_parser = clap::value_parser!(u32).range(1..))]
    last: u32,
    /// Repeat all calls from so long ago (7d), a time or a revision on. hostctl replays the archive, and no node does
    #[arg(long, value_name = "TIME|REVISION", requires = "dry_run", conflicts_with = "last", value_parser = past::since_or_age)]
    since: Option<Target>,
    #[command(flatten)]
    source: past::Source,
    #[command(flatten)]
    consent: Consent,
}

/// How a version is activated.
#[derive(Clone, Copy)]
pub(super) struct Activation {
    /// It may take the place of a version that runs.
    pub(super) replace: bool,
    /// Do not wait for the end of a migration.
    pub(super) no_wait: bool,
    /// It is an earlier version, so the migration steps that it lacks are taken back.
    pub(super) reverts: bool,
    pub(super) consent: Consent,
    /// The version of the plugin's state, if this version of the plugin is not written for it.
    pub(super) foreign_state: Option<u32>,
}

pub(super) async fn install(global: &Global, install: Install) -> Result<(), Exit> {
    let how = Activation {
        replace: false,
        no_wait: false,
        reverts: false,
        consent: install.consent,
        foreign_state: None,
    };
    file(global, install.file, how).await
}

pub(super) async fn upgrade(global: &Global, upgrade: Upgrade) -> Result<(), Exit> {
    if let Some(since) = upgrade.since {
        return dry_run::since(
            global,
            &upgrade.file,
            (upgrade.source, since),
            upgrade.consent,
        )
        .await;
    }
    if upgrade.dry_run {
        return dry_run::run(global, &upgrade.file, upgrade.last, upgrade.consent).await;
    }
    let how = Activation {
        replace: true,
        no_wait: upgrade.no_wait,
        reverts: false,
        consent: upgrade.consent,
        foreign_state: None,
    };
    file(global, upgrade.file, how).await
}

async fn file(global: &Global, file: PathBuf, mut how: Activation) -> Result<(), Exit> {
    let component = super::read_component(&file)?;
    let upload = async |client: &Client| {
        let known = find_known(client, &component, &file, how.replace).await?;
        if let Some((plugin, next)) = &known {
            how.foreign_state = check_state(plugin, next);
        }
        let template = "uploading {bar:30} {bytes}/{total_bytes}";
        let bar = progress::bar(component.len() as u64, template);
        let advance = |bytes| bar.set_position(bytes);
        let digest = client.upload(&component, advance).await?;
        drop(bar);
        let mut activated = activate(global, client, digest, how).await;
        if let (Err(Exit::Call(CallError::Rejected(rejection))), Some((plugin, _))) =
            (&mut activated, &known)
            && plugin.description.is_none()
        {
            rejection.message = format!("{}. {}", rejection.message, super::remove::kept(plugin));
        }
        activated
    };
    connect::with(global, upload).await
}

/// The plugin whose data a component would take over, and the component's description. Refuses to upgrade a plugin that does
/// not run: the cluster or the file may be the wrong one.
async fn find_known(
    client: &Client,
    component: &[u8],
    file: &Path,
    replace: bool,
) -> Result<Option<(PluginInfo, PluginDescription)>, Exit> {
    let (mut plugins, _) = client.plugins().await?;
    if !replace {
        // An installation takes over only the data of a removed plugin.
        plugins.retain(|plugin| plugin.description.is_none());
        if plugins.is_empty() {
            return Ok(None);
        }
    }
    // What this hostctl cannot read may be a plugin for a newer cluster, which reports what is wrong with it.
    let progress = Progress::start("compiling the new version here, to check it");
    let next = Report::of(component)
        .ok()
        .and_then(Report::into_description);
    drop(progress);
    let Some(next) = next else {
        return Ok(None);
    };
    let (name, file) = (&next.name, file.display());
    match plugins.into_iter().find(|plugin| plugin.name == *name) {
        None if replace => Err(Exit::invalid(format!(
            "the cluster has no plugin {name} to upgrade; to add it: hostctl plugin install {file}"
        ))),
        Some(plugin) if replace && plugin.description.is_none() => Err(Exit::invalid(format!(
            "the cluster has no plugin {name} to upgrade: it was removed. To run this version on its data: hostctl plugin \
             install {file}"
        ))),
        plugin => Ok(plugin.map(|plugin| (plugin, next))),
    }
}

/// Warns about an upgrade that cannot be undone. Returns [`Activation::foreign_state`].
pub(crate) fn check_state(plugin: &PluginInfo, next: &PluginDescription) -> Option<u32> {
    if let Some(present) = &plugin.description
        && plugin.keys > 0
        && !can_use(present, next.state_version)
        && can_use(next, plugin.state_version)
    {
        output::warn(&format!(
            "there is no rollback from {} {} to {}, which cannot read the new state; the way back is a snapshot from before \
             this upgrade (`hostctl snapshot save`)",
            next.name, next.version, present.version
        ));
    }
    Some(plugin.state_version).filter(|state| plugin.keys > 0 && !can_use(next, *state))
}

/// Whether a version of a plugin can run on a state of this version.
fn can_use(plugin: &PluginDescription, state_version: u32) -> bool {
    plugin.state_version == state_version
        || plugin.reads_state_versions.contains(&state_version)
        || plugin.migrates_state_versions.contains(&state_version)
}

/// Checks a version that the cluster has, activates it, and prints the result.
pub(super) async fn activate(
    global: &Global,
    client: &Client,
    digest: [u8; 32],
    how: Activation,
) -> Result<(), Exit> {
    // A kept version stays. If this fails, the upload is deleted once it is too old.
    let discard = || client.change_plugins(PluginChange::Discard { digest });
    let checked = if how.replace {
        Some(Compatibility::of(client, Candidate::Stored(digest)).await?)
    } else {
        check_install(client, digest).await?
    };
    if let Some(checked) = &checked
        && let Err(refused) = checked.verdict(how.consent, how.foreign_state)
    {
        let _ = discard().await;
        // The refusal decides the exit code, even if nobody reads the output.
        let _ = match global.output {
            Format::Text => checked.page(false).print(),
            Format::Json => output::json(&checked.refused_json()),
        };
        return Err(refused);
    }
    let mut options = how.consent.options(checked.as_ref());
    options.reverts = how.reverts;
    // The verdict above has decided that.
    (options.allow_breaking, options.allow_edited_steps) = (true, true);
    let kept = client.kept_rows().await.unwrap_or_default();
    let fuel = limits::raised_fuel(client).await;
    let progress = Progress::start("the nodes compile the plugin");
    let activated = client
        .activate_with(digest, how.replace, options, |report| progress.set(report))
        .await;
    drop(progress);
    if matches!(&activated, Err(CallError::Rejected(it)) if it.code == RejectionCode::Rejected("removed_values".into()))
    {
        let _ = discard().await;
    }
    let mut activation = activated?;
    if let Some(checked) = &checked
        && activation.result != "unchanged"
    {
        if global.output == Format::Text {
            // Scripts read the result from standard output.
            checked.page(false).note();
        }
        checked.note_unchecked();
    }
    let (checked, format, mut migration) = (checked.as_ref(), global.output, None);
    if activation.result == "migrating" && !how.no_wait {
        let followed = follow(client, &activation, digest).await;
        migration = report::fetch(client, &activation.plugin).await;
        match (&migration, format) {
            (Some(it), Format::Text) => {
                report::page(it).note();
            }
            (Some(_), Format::Json) if followed.is_err() => {
                activation.result = "refused".into();
                let _ = print(&activation, checked, migration.as_ref(), format, digest);
            }
            _ => {}
        }
        followed?;
        activation.result = "migrated".into();
    }
    warn_of_discarded(client, kept).await;
    limits::note_declared_fuel(client, &activation.plugin, &fuel).await;
    if checked.is_some() && !matches!(&*activation.result, "migrating" | "unchanged") {
        crate::connect::schemas::warn(client, &activation.plugin).await;
    }
    print(&activation, checked, migration.as_ref(), format, digest)
}

/// Names the kept rows that an upgrade has deleted.
pub(crate) async fn warn_of_discarded(client: &Client, before: Vec<Kept>) {
    if !before.is_empty()
        && let Ok(after) = client.kept_rows().await
    {
        for lost in before
            .iter()
            .filter(|it| after.iter().all(|kept| kept.id != it.id))
        {
            let (tables, id) = (lost.tables.join(", "), lost.id);
            output::warn(&format!(
                "the kept rows of {tables} do not fit this version, so {id} cannot be reverted any more"
            ));
        }
    }
}

/// Checks a version against the other plugins, and against the state of a removed one. If the plugin runs, the result does
/// not count: an installation never replaces it.
async fn check_install(client: &Client, digest: [u8; 32]) -> Result<Option<Compatibility>, Exit> {
    let (mut running, _) = client.plugins().await?;
    running.retain(|plugin| plugin.digest.is_some());
    let checked = Compatibility::of(client, Candidate::Stored(digest)).await?;
    Ok(
        Some(checked)
            .filter(|checked| running.iter().all(|plugin| plugin.name != checked.0.plugin)),
    )
}

/// Waits for the end of a migration.
pub(crate) async fn follow(
    client: &Client,
    activation: &Activated,
    digest: [u8; 32],
) -> Result<(), Exit> {
    let progress = Progress::start("migrating");
    let to = hex(&digest);
    // The plugin's later counts include the index entries that the migration has written.
    let mut keys_at_start = None;
    loop {
        let plugin = find(client, &activation.plugin).await?;
        if let Some(migration) = &plugin.migration {
            let done = migration.keys;
            let all = done.max(*keys_at_start.get_or_insert(plugin.keys));
            progress.set(&match client.migration_awaits_verdict(&plugin.name).await {
                Ok(true) => format!("checking the invariants on {done} migrated keys"),
                _ => format!("migrating: {done} of at most {all} keys"),
            });
            tokio::time::sleep(Duration::from_millis(200)).await;
            continue;
        }
        if plugin.digest.as_ref() == Some(&to) {
            return Ok(());
        }
        let why = plugin.failed.map_or_else(
            || "the plugin was changed again meanwhile".to_owned(),
            |failed| failed.reason,
        );
        return Err(Exit::rejected(
            RejectionCode::Rejected("migration_failed".into()),
            format!(
                "the state could not be migrated; the old version continues with the unchanged state: {why}"
            ),
        ));
    }
}

/// Prints the result of an activation.
fn print(
    activated: &Activated,
    checked: Option<&Compatibility>,
    migration: Option<&MigrationReport>,
    format: Format,
    digest: [u8; 32],
) -> Result<(), Exit> {
    let Activated {
        result,
        plugin,
        version,
        shared,
    } = activated;
    if let Format::Json = format {
        let digest = hex(&digest);
        let mut object = json!({"result": result, "plugin": plugin, "version": version, "digest": digest, "shared": shared});
        if let Some(checked) = checked.filter(|checked| checked.has_changes()) {
            object["findings"] = checked.to_json();
        }
        if let Some(migration) = migration {
            object["migration_report"] = report::to_json(migration);
        }
        return Ok(output::json(&object)?);
    }
    let text = match result.as_str() {
        "unchanged" => format!("{plugin} {version} runs already"),
        "migrating" => format!(
            "the state of {plugin} is being migrated to {version}; `hostctl plugin show {plugin}` shows the progress"
        ),
        result => format!("{result}: {plugin} {version}"),
    };
    output::line(&text)?;
    if !shared.is_empty() {
        output::line(&format!(
            "other plugins have commands of the same name ({}); call this plugin's as {plugin}.{}",
            shared.join(", "),
            shared[0]
        ))?;
    }
    Ok(())
}
