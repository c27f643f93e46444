//! Each kind of step of a deploy, one that is outdated, and those that end at a rejection or at a migration. Then a rollback.

use hostd_protocol::deploy::{Deployment, Item, Step};
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::outbox::{Endpoint, OutboxChange};
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::site::{Publication, SiteChange};
use hostd_protocol::{Outcome, PluginChange, PolicyChange, RejectionCode};

use super::Recorder;
use crate::common::{call, component};
use crate::plugins_live::cluster::{digest, upload};
use crate::plugins_live::deploys::command;
use crate::plugins_live::settings::set;
use crate::plugins_live::sites;

fn deploy(log: &mut Recorder, changes_seen: u64, steps: Vec<Step>) -> Outcome {
    let application = "shop".into();
    let deployment = Deployment {
        application,
        changes_seen,
        steps,
    };
    log.one(command(deployment)).clone()
}

fn activate(log: &mut Recorder, fixture: &str) -> Step {
    let component = component(&format!("tests/fixtures/{fixture}"));
    log.batch(upload(&component));
    Step::Migration(MigrationChange::activate(
        digest(&component),
        true,
        UpgradeOptions::default(),
    ))
}

fn fee(value: &str) -> Step {
    Step::Settings(Box::new(SettingsChange {
        plugin: "tariff".into(),
        values: vec![("fee".into(), SettingValue::Text(value.into()))],
    }))
}

fn pages(fixture: &str, name: &str) -> Step {
    Step::Site(Box::new(Publication {
        plugin: "tariff".into(),
        component: digest(&component(&format!("tests/fixtures/{fixture}"))),
        site: Some(sites::site(name)),
    }))
}

pub(super) fn record(log: &mut Recorder) {
    log.remove("tariff", true);
    let endpoint = Endpoint::new("deployed", vec!["https://example.org".into()]);
    let (plugin, name) = (Some("tariff".into()), "deployed".into());
    let steps = vec![
        Step::Record(7, [Item::Plugin("tariff".into())].into()),
        activate(log, "tariff"),
        fee("1"),
        Step::Conceal("tariff".into(), "fee".into()),
        Step::Plugin(PluginChange::Limit {
            plugin,
            values: vec![("keys_max".into(), Some(9))],
        }),
        Step::Outbox(Box::new(OutboxChange::SetEndpoint(endpoint))),
        Step::Policy(PolicyChange::PutUser {
            name,
            secret: [1; 32],
        }),
    ];
    deploy(log, 0, steps).unwrap();
    log.calls("tariff.charge");
    log.one(set("mode=open"));
    deploy(log, 6, vec![fee("2")]).unwrap_err();
    let rejected = deploy(log, 7, vec![fee("3"), fee("x"), fee("4")]);
    assert_eq!(rejected.unwrap_err().code, RejectionCode::InvalidArgument);
    log.batch(["a", "b", "c", "unused"].map(sites::upload).into());
    let steps = vec![
        pages("tariff", "a"),
        pages("tariff", "b"),
        pages("tariff-next", "c"),
        activate(log, "tariff-next"),
        fee("5"),
    ];
    deploy(log, 10, steps).unwrap();
    log.one(sites::command(SiteChange::RollBack("tariff".into())));
    log.one(sites::command(SiteChange::Sweep));
    log.work();
    log.remove("tariff", true);
    log.one(sites::command(SiteChange::Sweep));
    roll_back(log);
}

/// A deploy that is remembered, and its rollback, whose last steps wait while an index is filled.
fn roll_back(log: &mut Recorder) {
    log.remove("members", true);
    let members = |log: &mut Recorder, fixture, run, name| {
        let items = [Item::Plugin("members".into()), Item::Site("members".into())];
        let site = Publication {
            plugin: "members".into(),
            component: digest(&component(&format!("tests/fixtures/{fixture}"))),
            site: Some(sites::site(name)),
        };
        vec![
            Step::Remember(run, items.clone().into()),
            Step::Record(run, items.into()),
            Step::Site(Box::new(site)),
            activate(log, fixture),
        ]
    };
    log.batch(["a", "b"].map(sites::upload).into());
    let good = members(log, "members", 8, "a");
    deploy_now(log, &good);
    log.one(call("members.member 1 A bo@x owner"));
    let bad = members(log, "members-loose", 9, "b");
    deploy_now(log, &bad);
    log.work();
    let mut options = UpgradeOptions::default();
    options.reverts = true;
    let earlier = digest(&component("tests/fixtures/members"));
    let revert = Step::Migration(MigrationChange::activate(earlier, true, options));
    deploy_now(log, &[revert, good[2].clone(), Step::TakenBack(10)]);
    log.work();
    log.one(sites::command(SiteChange::Sweep));
    log.remove("members", true);
}

/// Tries counts of changes until the steps are not outdated.
fn deploy_now(log: &mut Recorder, steps: &[Step]) {
    assert!((10..40).any(|count| deploy(log, count, steps.to_vec()).is_ok()));
}
