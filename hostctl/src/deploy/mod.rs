//! `hostctl deploy`: builds what `app.toml` declares, shows the cluster's plan, asks, and applies it.
//!
//! A node makes the plan and orders its steps. `build` reads the project, `site` its pages, `review` decides whether the plan
//! may be applied, and `print` shows it. `rollback` takes a deploy back.

mod build;
mod print;
mod review;
pub(crate) mod rollback;
mod site;

use std::path::PathBuf;

use hostd_app::{App, AppFile, FILE};
use hostd_client::Client;
use hostd_protocol::Activated;
use hostd_protocol::deploy::{Action, Confirmation, Item, Plan};

use self::build::Built;
use self::print::Target;
use self::review::Review;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::progress::{self, Progress};
use crate::plugin::compatibility::Consent;
use crate::plugin::{TIMEOUT_MIN, activate, limits, report};
use crate::{confirm, connect, output, run_beside};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl deploy                             show what would change, and ask
  hostctl deploy ~/shop --dry-run            only show it
  hostctl deploy --env production --yes      for CI

DIR/app.toml declares plugins, settings, limits, access rules, endpoints, users and pages. What an earlier deploy has declared and the \
file now lacks is removed; the data of a plugin stays. What others have made is left alone. If a deploy is interrupted, the next \
one finishes it. docs/reference/deploy.md explains it.

Exit codes: 0 done, or nothing to do; 2 it needs --yes; 3 the file is wrong; 4 a check refuses the plan, a migration has failed, \
or the cluster has changed meanwhile.")]
pub(crate) struct Deploy {
    /// Directory with app.toml
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,
    /// Take the values of this environment of the file
    #[arg(long, value_name = "NAME")]
    env: Option<String>,
    /// Go on although the application's last deploy to this cluster had another environment
    #[arg(long)]
    switch_env: bool,
    /// Change nothing: only check the plan and show it
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    consent: Consent,
}

pub(crate) fn run(global: &Global, deploy: &Deploy) -> Result<(), Exit> {
    if let Ok(false) = deploy.directory.join(FILE).try_exists() {
        return Err(Exit::Usage(format!(
            "there is no {FILE} in {}; name the project's directory, or write the file as docs/reference/app-file.md describes",
            deploy.directory.display()
        )));
    }
    let file = AppFile::read(&deploy.directory).map_err(build::wrong)?;
    let app = (file.environment(deploy.env.as_deref())).map_err(build::wrong)?;
    let built = Built::of(global, &file, app)?;
    let global = &global.with_timeout(TIMEOUT_MIN);
    let requests = async |client: &Client| deploy.run(global, client, app, &built).await;
    run_beside(connect::with(global, requests))
}

impl Deploy {
    async fn run(
        &self,
        global: &Global,
        client: &Client,
        app: &App,
        built: &Built,
    ) -> Result<(), Exit> {
        let review = Review::of(global, client, (app, built), self.consent).await?;
        let target = Target::of(app);
        let (plan, page) = (&review.plan, print::page(target, &review));
        match global.output {
            Format::Text => page.print()?,
            // The operator must see the plan before the question.
            Format::Json if !self.yes && !self.dry_run => page.note(),
            Format::Json => {}
        }
        let (result, done) = match review.verdict(self.consent, self.switch_env) {
            Err(refused) => ("refused", Err(refused)),
            Ok(()) if plan.is_empty() => ("unchanged", Ok(())),
            Ok(()) if self.dry_run => ("planned", Ok(())),
            Ok(()) => {
                if !self.yes {
                    ask(&format!("This deploys {}.", target.name()), "deploy").await?;
                }
                let done = self.apply(client, built, plan).await;
                (if done.is_ok() { "deployed" } else { "failed" }, done)
            }
        };
        let printed = match global.output {
            Format::Json => output::json(&print::json(target, &review, result)),
            Format::Text if result == "deployed" => {
                output::line(&format!("deployed: {}", target.name()))
            }
            Format::Text => Ok(()),
        };
        done.and(printed.map_err(Exit::Io))
    }

    async fn apply(&self, client: &Client, built: &Built, plan: &Plan) -> Result<(), Exit> {
        built.pieces.upload(client, &plan.missing_pieces).await?;
        for version in &plan.versions {
            let component = built.component(&version.digest);
            let bar = progress::bar(
                component.len() as u64,
                "uploading {bar:30} {bytes}/{total_bytes}",
            );
            client
                .upload(component, |bytes| bar.set_position(bytes))
                .await?;
        }
        let confirmation = confirmation(plan, self.consent)?;
        let kept = client.kept_rows().await.unwrap_or_default();
        let fuel = limits::raised_fuel(client).await;
        let mut has_begun = false;
        loop {
            let progress = Progress::start("deploying");
            let deployed = client
                .deploy(built.application.clone(), confirmation.clone())
                .await;
            drop(progress);
            let migrating = match deployed {
                Ok(Some(migrating)) => migrating,
                Ok(None) => break,
                Err(error) => {
                    if has_begun
                        || !matches!(&error, hostd_client::CallError::Rejected(it) if is_unchanged(it))
                    {
                        output::note(
                            "a part of the plan may be in force; the next deploy shows what is left, and finishes it",
                        );
                    }
                    return Err(error.into());
                }
            };
            has_begun = true;
            wait_for(client, plan, &migrating).await;
        }
        activate::warn_of_discarded(client, kept).await;
        let mut changes = plan.changes.iter();
        if changes.any(|it| matches!((it.action, &it.item), (Action::Add, Item::Site(_)))) {
            output::note(
                "a node serves the site only if it was started with --site-listen PORT or --site-host HOST",
            );
        }
        for version in &plan.versions {
            limits::note_declared_fuel(client, &version.description.name, &fuel).await;
            connect::schemas::warn(client, &version.description.name).await;
        }
        Ok(())
    }
}

/// Asks the operator. `verb` says what `--yes` would do.
async fn ask(question: &str, verb: &str) -> Result<(), Exit> {
    match confirm::ask(question).await? {
        Some(true) => Ok(()),
        Some(false) => Err(Exit::Failed("nothing was changed".into())),
        None => Err(Exit::Usage(format!(
            "there is no terminal to ask on, so nothing was changed; add --yes to {verb}, or --dry-run to only see the plan"
        ))),
    }
}

/// The confirmation of a plan, for a new run.
fn confirmation(plan: &Plan, consent: Consent) -> Result<Confirmation, Exit> {
    let options = consent.options_with_tables();
    Ok(Confirmation {
        run: getrandom::u64()
            .map_err(|error| Exit::Io(error.into()))?
            .max(1),
        last_run: plan.last_run,
        changes: plan.changes.clone(),
        // The verdict has told the two apart.
        allow_breaking: consent.allow_breaking || consent.allow_edited_steps,
        options,
        skip_invariants: options.skip_invariants,
    })
}

/// Waits for the end of a migration, and shows its report.
async fn wait_for(client: &Client, plan: &Plan, migrating: &Activated) {
    output::note(&format!(
        "migrating the state of {} to {}",
        migrating.plugin, migrating.version
    ));
    let mut versions = plan.versions.iter();
    let version = versions.find(|it| it.description.name == migrating.plugin);
    let digest = version.map(|it| it.digest).unwrap_or_default();
    // If the version has not taken over, the next answer says why.
    let _ = activate::follow(client, migrating, digest).await;
    let report = report::fetch(client, &migrating.plugin).await;
    report.inspect(|it| report::page(it).note());
}

/// Whether a node has refused the deploy before it logged a step.
fn is_unchanged(rejection: &hostd_protocol::Rejection) -> bool {
    matches!(&rejection.code, hostd_protocol::RejectionCode::Rejected(code) if code == "changed" || code == "overtaken")
}
