//! A part of the workload `deploys`: one operator deploys another application a few times, and takes these deploys back. Each has
//! its own rule, limit, endpoint and pages. Most change the plugin's indexes, so both directions migrate.
//!
//! The model is the list of deployed applications. The plan of a deploy compares one of them with one state. So while a rollback
//! runs, the plan for the earlier application has all changes or none, and afterwards none.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use hostd_client::{CallError, Candidate, Client, Endpoint, EndpointOptions};
use hostd_protocol::deploy::{Application, Confirmation, DeclaredPlugin, Item, Plan};
use hostd_protocol::rollback::Subject;
use hostd_protocol::site::Site;
use tokio::time::sleep;

use super::User;
use super::invariants::insist;

const APPLICATION: &str = "club";
const PLUGIN: &str = "members";

/// Deploys of one round. All but the first are taken back.
const DEPLOYS: u64 = 3;

/// Looks at a rollback that migrates, before the operator asks again.
const LOOKS_MAX: u32 = 100;

const PAUSE: Duration = Duration::from_millis(20);

fn application(number: u64, digest: [u8; 32]) -> Application {
    let name = format!("{APPLICATION}-{number}");
    let mut plugin = DeclaredPlugin::new(PLUGIN, Candidate::Stored(digest));
    plugin.site = Some(Site::new(format!("/{name}")));
    plugin.limits.insert("keys_max".into(), 1_000 + number);
    let endpoint = Endpoint::new(&name, vec!["https://example.org".into()]);
    let rule = format!("{name} call {PLUGIN}.*").parse();
    Application {
        name: APPLICATION.into(),
        plugins: vec![plugin],
        rules: rule.into_iter().collect(),
        endpoints: vec![(endpoint, EndpointOptions::default())],
        ..Application::default()
    }
}

fn confirm(plan: Plan) -> Confirmation {
    Confirmation {
        run: plan.last_run + 1,
        last_run: plan.last_run,
        changes: plan.changes,
        allow_breaking: true,
        ..Confirmation::default()
    }
}

/// The items in which one state differs from an application.
async fn differences(client: &Client, model: &Application) -> Result<BTreeSet<Item>, CallError> {
    let plan = insist(|| client.plan_deploy(model.clone())).await?;
    Ok(plan.changes.into_iter().map(|it| it.item).collect())
}

/// Deploys and rolls back. A rejection ends the round, and the next one begins with a new model.
pub(super) async fn round(user: &mut User, versions: &[Arc<[u8]>]) -> Result<()> {
    let client = &user.client;
    let (mut deployed, mut version) = (Vec::new(), 0);
    for number in 0..DEPLOYS {
        version ^= usize::from(user.chance.percent(70));
        let digest = insist(|| client.upload(&versions[version], |_| {})).await?;
        let next = application(user.done * DEPLOYS + number, digest);
        let confirmation = confirm(insist(|| client.plan_deploy(next.clone())).await?);
        while (insist(|| client.deploy(next.clone(), confirmation.clone())).await?).is_some() {
            sleep(PAUSE).await;
        }
        // An empty table needs no migration.
        client
            .call("members.member", ["1", "A", "bo@x", "owner"])
            .await?;
        let history = insist(|| client.changes()).await?.into_iter();
        let mut own = history.filter(|it| it.application.as_deref() == Some(APPLICATION));
        deployed.push((next, own.next_back().map_or(0, |it| it.number)));
    }
    let by_default = Subject::Application(APPLICATION.into());
    roll_back(user, by_default, &deployed[deployed.len() - 2].0).await?;
    let (first, number) = &deployed[0];
    roll_back(user, Subject::Change(*number), first).await
}

async fn roll_back(user: &User, subject: Subject, earlier: &Application) -> Result<()> {
    let client = &user.client;
    let all = differences(client, earlier).await?;
    let plan = || insist(|| client.plan_rollback(subject.clone()));
    let confirmation = confirm(plan().await?.plan);
    let ask = || insist(|| client.roll_back(subject.clone(), confirmation.clone()));
    while ask().await?.is_some() {
        user.counters.add("rollbacks that migrated", 1);
        for _ in 0..LOOKS_MAX {
            let left = differences(client, earlier).await?;
            if left.is_empty() {
                break;
            }
            ensure!(
                left == all,
                "a rollback shows a mix of two deploys: of {all:?}, only {left:?} are left"
            );
            sleep(PAUSE).await;
        }
    }
    let again = ask().await;
    ensure!(
        matches!(again, Ok(None)),
        "a repeated rollback is answered with {again:?}"
    );
    let left = differences(client, earlier).await?;
    ensure!(
        left.is_empty(),
        "after a rollback, {left:?} are not as before the deploy"
    );
    let changes = plan().await?.plan.changes;
    ensure!(
        changes.is_empty(),
        "a repeated rollback would change {changes:?}"
    );
    user.counters.add("rollbacks checked", 1);
    Ok(())
}
