//! `hostctl rollback`: shows the cluster's plan to take back the last deploy, asks, and applies it.

use std::path::Path;

use hostd_app::{AppFile, FILE};
use hostd_client::Client;
use hostd_protocol::deploy::Plan;
use hostd_protocol::rollback::{RollbackPlan, Subject};
use serde_json::json;

use super::print::{self, Target};
use super::review::Review;
use super::{ask, build, confirmation, wait_for};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::Page;
use crate::output::progress::Progress;
use crate::plugin::compatibility::Consent;
use crate::plugin::{TIMEOUT_MIN, activate};
use crate::{connect, output, run_beside};

#[derive(Debug, clap::Args)]
#[command(mut_arg("allow_breaking", |it| it.hide(true)))]
#[command(after_help = "\
Examples:
  hostctl rollback                   show what would change, and ask
  hostctl rollback shop --dry-run    only show it

Plugins, settings, limits, access rules, endpoints and pages get the values that they had before the last deploy, all at the same \
moment. Data stay, and so do users and their secrets. Each rollback goes one deploy further back, up to 5. It needs no project \
files. docs/reference/deploy.md explains it.

Exit codes: 0 done; 2 it needs --yes; 4 there is no deploy to take back, a check refuses the plan, a migration has failed, or the \
cluster has changed meanwhile.")]
pub(crate) struct Rollback {
    /// Name of the application [default: the name in ./app.toml, or the cluster's only application]
    application: Option<String>,
    /// Change nothing: only check the plan and show it
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    consent: Consent,
}

pub(crate) fn run(global: &Global, mut rollback: Rollback) -> Result<(), Exit> {
    // Whatever the deploy has added goes again, and callers may use it by now.
    rollback.consent.allow_breaking = true;
    let subject = match rollback.application.take() {
        Some(name) => Subject::Application(name),
        None if Path::new(FILE).exists() => {
            let file = AppFile::read(Path::new(".")).map_err(|error| {
                output::note("`hostctl rollback APPLICATION` does not read this file");
                build::wrong(error)
            })?;
            Subject::Application(file.dev().name.clone())
        }
        None => Subject::Only,
    };
    let global = &global.with_timeout(TIMEOUT_MIN);
    let requests = async |client: &Client| rollback.run(global, client, subject.clone()).await;
    run_beside(connect::with(global, requests))
}

impl Rollback {
    async fn run(&self, global: &Global, client: &Client, subject: Subject) -> Result<(), Exit> {
        let progress = Progress::start("the cluster checks the plugins");
        let RollbackPlan {
            application,
            environment,
            deployed_at,
            deployed_by,
            plan,
        } = client.plan_rollback(subject).await?;
        drop(progress);
        let review = Review::of_rollback(client, plan).await?;
        let target = Target {
            application: &application,
            environment: environment.as_deref(),
            declared: None,
        };
        let (name, date) = (target.name(), output::date(deployed_at));
        let mut page = Page::default();
        page.line(&format!(
            "takes back the deploy of {date} by {deployed_by}:"
        ));
        page.lines(print::page(target, &review).text());
        match global.output {
            Format::Text => page.print()?,
            // The operator must see the plan before the question.
            Format::Json if !self.yes && !self.dry_run => page.note(),
            Format::Json => {}
        }
        let (result, done) = match review.verdict(self.consent, true) {
            Err(refused) => ("refused", Err(refused)),
            Ok(()) if self.dry_run => ("planned", Ok(())),
            Ok(()) => {
                if !self.yes {
                    ask(&format!("This rolls back {name}."), "roll back").await?;
                }
                let done = self.apply(client, &application, &review.plan).await;
                (done.as_ref().map_or("failed", |()| "rolled back"), done)
            }
        };
        let printed = match global.output {
            Format::Json => {
                let mut object = print::json(target, &review, result);
                object["deploy"] = json!({"time": date, "by": deployed_by});
                output::json(&object)
            }
            Format::Text if result == "rolled back" => output::line(&format!("{result}: {name}")),
            Format::Text => Ok(()),
        };
        done.and(printed.map_err(Exit::Io))
    }

    async fn apply(&self, client: &Client, application: &str, plan: &Plan) -> Result<(), Exit> {
        let confirmation = confirmation(plan, self.consent)?;
        let kept = client.kept_rows().await.unwrap_or_default();
        loop {
            let progress = Progress::start("rolling back");
            let answer = client.roll_back(application, confirmation.clone()).await;
            drop(progress);
            match answer {
                Ok(Some(migrating)) => wait_for(client, plan, &migrating).await,
                Ok(None) => break,
                Err(error) => {
                    // A script that just repeats the command could take back a second deploy.
                    output::note(
                        "before you try again, see with `hostctl rollback --dry-run` which deploy is the last, and what is left of it",
                    );
                    return Err(error.into());
                }
            }
        }
        activate::warn_of_discarded(client, kept).await;
        for version in &plan.versions {
            connect::schemas::warn(client, &version.description.name).await;
        }
        Ok(())
    }
}
