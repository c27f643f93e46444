//! `hostctl rollback`: shows the cluster's plan to go back to an earlier change, asks, and applies it.

use std::path::Path;

use hostd_app::{AppFile, FILE};
use hostd_client::Client;
use hostd_protocol::deploy::Plan;
use hostd_protocol::rollback::{PastChange, RollbackPlan, Subject};
use serde_json::json;

use super::print::{self, Target};
use super::review::Review;
use super::{ask, build, confirmation, wait_for};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::Page;
use crate::output::progress::Progress;
use crate::plugin::versions::RollbackOptions;
use crate::plugin::{TIMEOUT_MIN, activate, changes};
use crate::{connect, output, run_beside};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl rollback                   take back the newest deploy, after asking
  hostctl rollback shop --dry-run    only try it on a copy of the data
  hostctl rollback --list            show the history of changes
  hostctl rollback --to 7            go to the state after change 7

Plugins, settings, limits, access rules, endpoints and pages get their earlier values, all at the same moment. Data stay, and so do \
users and their secrets. If the earlier version cannot keep a value, the rollback stops and counts such rows. Repeating a rollback \
changes nothing. It needs no project files. docs/reference/deploy.md explains it.

Exit codes: 0 done, or nothing to do; 2 it needs --yes; 4 there is no deploy to take back, a check refuses the plan, a migration has \
failed, or the cluster has changed meanwhile.")]
pub(crate) struct Rollback {
    /// Name of the application [default: the name in ./app.toml, or the cluster's only application]
    application: Option<String>,
    /// The number of a change, as --list shows it [default: the one before the newest deploy]
    #[arg(long, value_name = "CHANGE", conflicts_with = "list")]
    to: Option<u64>,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    common: RollbackOptions,
}

pub(crate) fn run(global: &Global, rollback: &Rollback) -> Result<(), Exit> {
    if rollback.common.list {
        let asked = &rollback.application;
        let is_wanted = |it: &PastChange| asked.is_none() || it.application == *asked;
        let list = async |client: &Client| changes::list(global, client, is_wanted).await;
        return run_beside(connect::with(global, list));
    }
    let subject = match rollback.application.clone() {
        _ if let Some(number) = rollback.to => Subject::Change(number),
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
        if let Some(asked) = self.application.as_ref().filter(|it| **it != application) {
            return Err(Exit::invalid(format!(
                "that change belongs to {application}, and not to {asked}; see `hostctl rollback {asked} --list`"
            )));
        }
        let (consent, dry_run) = (self.common.consent(), self.common.dry_run);
        let review = Review::of_rollback(global, client, plan, dry_run.then_some(consent)).await?;
        let target = Target {
            application: &application,
            environment: environment.as_deref(),
            declared: None,
        };
        let (name, date) = (target.name(), output::date(deployed_at));
        let mut page = Page::default();
        let is_unchanged = review.plan.is_empty() && review.plan.problems.is_empty();
        page.line(&match self.to {
            Some(number) if is_unchanged => format!("{name} is as after change {number} already"),
            None if is_unchanged => format!(
                "{name} is as before the change of {date} already; to go further back, see `hostctl rollback --list`"
            ),
            Some(number) => format!("goes to the state after change {number}:"),
            None => format!("takes back the deploy of {date} by {deployed_by}:"),
        });
        if !is_unchanged {
            page.lines(print::page(target, &review).text());
        }
        match global.output {
            Format::Text => page.print()?,
            // The operator must see the plan before the question.
            Format::Json if !self.yes && !dry_run => page.note(),
            Format::Json => {}
        }
        let (result, done) = match review.verdict(consent, true) {
            Err(refused) => ("refused", Err(refused)),
            Ok(()) if is_unchanged => ("unchanged", Ok(())),
            Ok(()) if dry_run => ("planned", Ok(())),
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
        let confirmation = confirmation(plan, self.common.consent())?;
        let subject =
            (self.to).map_or_else(|| Subject::Application(application.into()), Subject::Change);
        let kept = client.kept_rows().await.unwrap_or_default();
        loop {
            let progress = Progress::start("rolling back");
            let answer = client
                .roll_back(subject.clone(), confirmation.clone())
                .await;
            drop(progress);
            match answer? {
                Some(migrating) => wait_for(client, plan, &migrating).await,
                None => break,
            }
        }
        activate::warn_of_discarded(client, kept).await;
        for version in &plan.versions {
            connect::schemas::warn(client, &version.description.name).await;
        }
        Ok(())
    }
}
