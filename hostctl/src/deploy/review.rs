//! Gets a plan, and runs on it the checks of `plugin upgrade` and `plugin remove`, before anything changes.

use hostd_app::{App, FILE};
use hostd_client::{Client, MigrationReport};
use hostd_protocol::codec::FRAME_BYTES_MAX;
use hostd_protocol::deploy::{Action, Application, Item, Plan, Shown, Version};
use hostd_protocol::{CallError, Candidate, PluginInfo, RejectionCode, UpgradeCheck, hex};
use hostd_schema::{Report, Severity};

use super::build::{Built, refuse};
use crate::args::Global;
use crate::exit::Exit;
use crate::outbox::endpoint::settings;
use crate::output::progress::Progress;
use crate::plugin::compatibility::{Compatibility, Consent};
use crate::plugin::{activate, remove, versions};

/// The largest state on which an upgrade is tried beforehand. A trial migrates it a second time, in the memory of one node.
const TRIED_BYTES_MAX: u64 = 128 << 20;

/// Room in a request for everything but the components.
const DECLARATIONS_BYTES: usize = 8 << 20;

/// A plan with all that its checks have found.
pub(super) struct Review {
    pub(super) plan: Plan,
    /// One for each of the plan's versions.
    pub(super) versions: Vec<Checked>,
    /// What new rules and removed plugins break.
    pub(super) others: Report,
}

pub(super) struct Checked {
    pub(super) compatibility: Compatibility,
    /// The report of the migration in a trial.
    pub(super) migration: Option<MigrationReport>,
    /// The version of the plugin's state, if the new code is not written for it.
    foreign_state: Option<u32>,
    /// Why the trial was refused.
    refusal: Option<String>,
}

impl Review {
    pub(super) async fn of(
        global: &Global,
        client: &Client,
        (app, built): (&App, &Built),
        consent: Consent,
    ) -> Result<Self, Exit> {
        let (plugins, limits) = client.plugins().await.map_err(advise_admin)?;
        let application = with_new_components(built, &plugins, limits.uploads_max)?;
        let progress = Progress::start("the cluster checks the plugins");
        let mut plan = client.plan_deploy(application).await?;
        drop(progress);
        check_names((app, built), &plugins, &plan)?;
        let others = check_others(client, &plan).await?;
        let mut versions = Vec::new();
        for version in &plan.versions {
            let name = &version.description.name;
            let known = plugins.iter().find(|it| it.name == *name);
            let mut checked = Checked::of(version, known)?;
            if version.can_be_tried && !checked.compatibility.misreads() {
                // A state of another version is refused at once, whatever its size.
                if checked.foreign_state.is_some()
                    || known.is_some_and(|it| it.data_bytes <= TRIED_BYTES_MAX)
                {
                    let component = Candidate::Component(built.component(&version.digest).to_vec());
                    plan.warnings
                        .extend(checked.try_version(global, &component, consent).await?);
                } else {
                    plan.warnings.push(format!(
                        "the state of {name} is large, so a migration is only checked while it runs; `hostctl plugin upgrade FILE \
                         --dry-run` tries it beforehand"
                    ));
                }
            }
            versions.push(checked);
        }
        Ok(Self {
            plan,
            versions,
            others,
        })
    }

    /// Only a dry run tries the versions. A rollback is urgent, and its migration has the same checks.
    pub(super) async fn of_rollback(
        global: &Global,
        client: &Client,
        mut plan: Plan,
        dry_run: Option<Consent>,
    ) -> Result<Self, Exit> {
        let mut versions = Vec::new();
        for version in &plan.versions {
            let mut checked = Checked::of(version, None)?;
            if let Some(consent) = dry_run
                && version.can_be_tried
                && !checked.compatibility.misreads()
            {
                let kept = Candidate::Stored(version.digest);
                plan.warnings
                    .extend(checked.try_version(global, &kept, consent).await?);
            }
            versions.push(checked);
        }
        Ok(Self {
            versions,
            others: check_others(client, &plan).await?,
            plan,
        })
    }

    /// An error if the plan must not be applied.
    pub(super) fn verdict(&self, consent: Consent, may_switch: bool) -> Result<(), Exit> {
        let refused = |code: &str, message| {
            Err(Exit::rejected(
                RejectionCode::Rejected(code.into()),
                message,
            ))
        };
        for change in &self.plan.changes {
            if let (Action::Remove, Item::Environment(last), false) =
                (change.action, &change.item, may_switch)
            {
                let message = format!(
                    "in this cluster, the application has the environment {last}, so nothing was changed; check --server and --env, \
                     or add --switch-env"
                );
                return refused("other_environment", message);
            }
            if let (Some(Shown::Endpoint(old)), Some(Shown::Endpoint(new))) =
                (&change.before, &change.after)
                && let lost = settings::lost_protections((&old.0, &old.1), (&new.0, &new.1))
                && !lost.is_empty()
                && !consent.allow_breaking
            {
                let message = format!(
                    "the {} would lose its {}, so nothing was changed; declare that in {FILE}, or add --allow-breaking",
                    change.item,
                    lost.join(", ")
                );
                return refused("breaking_changes", message);
            }
        }
        if !self.plan.problems.is_empty() {
            let problems = self.plan.problems.join(". Also, ");
            return refused("refused", format!("nothing was changed: {problems}"));
        }
        for checked in &self.versions {
            checked
                .compatibility
                .verdict(consent, checked.foreign_state)?;
            if let Some(reason) = &checked.refusal {
                return refused("refused", format!("nothing was changed: {reason}"));
            }
        }
        if self.others.has(Severity::Breaks) && !consent.allow_breaking {
            let message = "the deploy has breaking changes, so nothing was changed; if you are ready for them, repeat the command \
                           with --allow-breaking";
            return refused("breaking_changes", message.into());
        }
        Ok(())
    }
}

impl Checked {
    fn of(version: &Version, known: Option<&PluginInfo>) -> Result<Self, Exit> {
        let next = &version.description;
        Ok(Self {
            compatibility: Compatibility(UpgradeCheck {
                plugin: next.name.clone(),
                version: next.version.clone(),
                tables: Vec::new(),
                report: report(&version.report)?,
            }),
            migration: None,
            foreign_state: known.and_then(|it| activate::check_state(it, next)),
            refusal: None,
        })
    }

    /// Lets a node try the version on a copy of the state. Returns a warning if no node can do that now.
    async fn try_version(
        &mut self,
        global: &Global,
        version: &Candidate,
        consent: Consent,
    ) -> Result<Option<String>, Exit> {
        let name = &self.compatibility.0.plugin;
        match versions::trial(global, name, version, consent).await? {
            Ok(trial) => {
                self.migration = trial.migration;
                // Sample rows would put the data of users into the logs of CI.
                self.migration.iter_mut().for_each(|it| it.samples.clear());
                self.refusal = trial.refusal.map(|it| it.message);
                Ok(None)
            }
            Err(error) => Ok(Some(format!(
                "the version of {name} could not be tried, so a migration is only checked while it runs: {error}"
            ))),
        }
    }
}

/// What the new rules and the removed plugins of a plan break.
async fn check_others(client: &Client, plan: &Plan) -> Result<Report, Exit> {
    let mut others = report(&plan.broken_calls)?;
    for change in &plan.changes {
        if let (Action::Remove, Item::Plugin(name)) = (change.action, &change.item) {
            remove::check_outbox(client, name, &mut others).await?;
        }
    }
    Ok(others)
}

/// The first request of a deploy needs only the right `observe`, so its refusal advises too little.
fn advise_admin(error: CallError) -> Exit {
    match error.message().strip_suffix(" observe") {
        Some(start) if error.code() == "permission_denied" => Exit::rejected(
            RejectionCode::PermissionDenied,
            format!("a deploy needs the right `admin`, and {start} admin"),
        ),
        _ => error.into(),
    }
}

/// Refuses rules and endpoints for plugins and commands that the cluster would not have.
fn check_names(
    (app, built): (&App, &Built),
    plugins: &[PluginInfo],
    plan: &Plan,
) -> Result<(), Exit> {
    let running = plugins.iter().filter_map(|it| it.description.as_ref());
    let stays = |name: &String| {
        let mut removed = plan.changes.iter().filter(|it| it.action == Action::Remove);
        app.plugins.iter().all(|own| own.name != *name)
            && removed.all(|it| it.item != Item::Plugin(name.clone()))
    };
    let others = running.filter(|it| stays(&it.name));
    refuse(app.unknown_names(&built.descriptions.iter().chain(others).collect::<Vec<_>>()))
}

/// The application with the components that the cluster lacks. A plan uploads nothing, because that would be logged.
fn with_new_components(
    built: &Built,
    plugins: &[PluginInfo],
    uploads_max: u64,
) -> Result<Application, Exit> {
    let kept = plugins
        .iter()
        .flat_map(|it| &it.versions)
        .map(|it| &it.digest);
    let targets = plugins
        .iter()
        .filter_map(|it| Some(&it.migration.as_ref()?.to));
    let stored: Vec<_> = kept.chain(targets).collect();
    let (mut application, mut count, mut bytes) = (built.application.clone(), 0, 0);
    for plugin in &mut application.plugins {
        if let Candidate::Stored(digest) = plugin.component
            && !stored.contains(&&hex(&digest))
        {
            let component = built.component(&digest);
            (count, bytes) = (count + 1, bytes + component.len());
            plugin.component = Candidate::Component(component.to_vec());
        }
    }
    if count > uploads_max {
        return Err(Exit::too_large(format!(
            "{count} plugins are new, and the cluster takes {uploads_max} uploads at a time; raise that with `hostctl plugin limits \
             uploads_max={count}`"
        )));
    }
    if bytes + DECLARATIONS_BYTES > FRAME_BYTES_MAX {
        return Err(Exit::too_large(
            "the new versions of one deploy can have 56 MiB together; first bring some with `hostctl plugin install` or `upgrade`",
        ));
    }
    Ok(application)
}

fn report(json: &str) -> Result<Report, Exit> {
    if json.is_empty() {
        // The plan has ended at a problem.
        return Ok(Report::default());
    }
    let mut report: Report = serde_json::from_str(json)
        .map_err(|error| Exit::Failed(format!("the cluster's plan cannot be read: {error}")))?;
    for finding in &mut report.findings {
        if let Some(rule) = finding.advice.strip_prefix("hostctl policy allow ") {
            finding.advice = format!("add \"{rule}\" to `rules` in {FILE}");
        }
    }
    Ok(report)
}
