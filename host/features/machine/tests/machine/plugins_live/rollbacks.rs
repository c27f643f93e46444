//! Rollbacks of whole deploys, planned on a view and applied through the log, as a node does it.

use std::sync::Arc;

use books::{Change, Kind, Model, Project, Write};
use hostd_machine::{Plugin, Rollback};
use hostd_protocol::deploy::{Confirmation, Plan};
use hostd_protocol::json::of_reply;
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::rollback::{ChangeKind, PastChange, Subject};
use hostd_protocol::{Candidate, Command, PluginChange, Rejection, RejectionCode, Reply};
use serde_json::json;

use super::cluster::{Cluster, activate, digest, tally, tally_again, tally_keys, upload};
use super::deploys::{App, allow, command, policy, rules, tariff, with_tally};
use super::settings::set;
use super::sites::{self, served, stored_after};
use super::steps;
use crate::common::{Log, Rig, component, engine};

const RULES: &str = "test write /; admin admin";

/// The operator of the application `shop`, who knows these components.
struct Operator(Vec<Vec<u8>>, Subject);

impl Operator {
    fn of(apps: &[&App]) -> Self {
        Self::new(apps.iter().flat_map(|it| it.components.clone()).collect())
    }

    fn new(components: Vec<Vec<u8>>) -> Self {
        Self(components, Subject::Application("shop".into()))
    }

    /// The same operator, who names a change.
    fn to(&self, number: u64) -> Self {
        Self(self.0.clone(), Subject::Change(number))
    }

    fn versions(&self, rollback: &Rollback) -> Vec<Arc<Plugin>> {
        let plugins = rollback.application().plugins.iter();
        let components = plugins.map(|plugin| {
            let mut known = self.0.iter();
            known.find(|it| plugin.component == Candidate::Stored(digest(it)))
        });
        components
            .map(|it| engine().compile(it.unwrap()).unwrap())
            .collect()
    }

    fn plan(&self, cluster: &Cluster) -> Result<Plan, Rejection> {
        let view = cluster.rig.machine.views().latest();
        let rollback = Rollback::of(view, &self.1, None).unwrap()?.unwrap();
        Ok(rollback.plan("ci", &self.versions(&rollback)).unwrap().plan)
    }

    fn confirm(&self, cluster: &Cluster) -> Confirmation {
        let plan = self.plan(cluster).unwrap();
        Confirmation {
            run: u64::MAX - cluster.time,
            last_run: plan.last_run,
            changes: plan.changes,
            ..Confirmation::default()
        }
    }

    /// Returns whether the rollback is done.
    fn send(&self, cluster: &mut Cluster, run: &Confirmation) -> Result<bool, Rejection> {
        let view = cluster.rig.machine.views().latest();
        let Some(rollback) = Rollback::of(view, &self.1, Some(run)).unwrap()? else {
            return Ok(true);
        };
        let steps = rollback.confirmed("ci", &self.versions(&rollback), run);
        Ok(cluster.one(command(steps.unwrap()?))? == Reply::Ok)
    }

    /// Sends one request, and returns whether that was all.
    fn roll_back(&self, cluster: &mut Cluster) -> bool {
        self.send(cluster, &self.confirm(cluster)).unwrap()
    }
}

fn history(cluster: &Cluster) -> Vec<PastChange> {
    let view = cluster.rig.machine.views().latest();
    view.deploys().history().unwrap()
}

/// The numbers of the deploys in the history.
fn deploys(cluster: &Cluster) -> Vec<u64> {
    let all = history(cluster).into_iter();
    let deploys = all.filter(|it| matches!(it.kind, ChangeKind::Deploy | ChangeKind::Earlier));
    deploys.map(|it| it.number).collect()
}

fn assert_in_force(app: &App, cluster: &Cluster) {
    assert_eq!(app.lines(cluster), [""; 0]);
}

fn change_plugins(cluster: &mut Cluster, change: PluginChange) {
    let principal = "ci".into();
    cluster.one(Command::Plugin { principal, change }).unwrap();
}

fn with_pages(cluster: &mut Cluster, mut app: App, name: &str) -> App {
    cluster.one(sites::upload(name)).unwrap();
    app.declared.plugins[0].site = Some(sites::site(name));
    app
}

/// Two deploys, between which both directions fill an index. `tally` comes first, and never migrates.
fn with_members() -> (Cluster, App, App) {
    let mut cluster = Cluster::new(Vec::new());
    let [good, bad] = [
        ("ann", tally(), "members", "keys_max=100", "a"),
        (
            "bob",
            tally_again("1.0.1"),
            "members-loose",
            "keys_max=200",
            "b",
        ),
    ]
    .map(|(user, tally, members, limit, pages)| {
        let app = App::new("shop", &format!("{RULES}; {user} call members.*; ci admin"))
            .with(tally, "")
            .with(component(&format!("tests/fixtures/{members}")), limit)
            .with_endpoint(user, "members");
        let app = with_pages(&mut cluster, app, pages);
        app.deploy(&mut cluster);
        cluster.call("member 1 A bo@x owner").unwrap();
        app
    });
    (cluster, good, bad)
}

#[test]
fn a_rollback_goes_to_any_change_and_repeating_it_changes_nothing() {
    let mut cluster = Cluster::new(vec![tally()]);
    let app = |rules: &str| App::new("shop", &format!("{RULES}; ci admin{rules}"));
    let mut apps = vec![
        app("; ann read a").with(
            tariff(""),
            "fee=1 hold=5 mode=open api_key=hunter1 keys_max=50",
        ),
        app("; bob read b")
            .with(tariff(""), "fee=2 api_key=hunter1")
            .with_endpoint("hooks", "tariff"),
        app("").with(tally_again("1.0.1"), "keys_max=9"),
        app("").with(tally(), "").with(tariff(""), "fee=3"),
    ];
    apps[2].declared.environment = Some("staging".into());
    for app in &apps {
        app.deploy(&mut cluster);
        app.deploy(&mut cluster);
    }
    let operator = Operator::new([tally(), tally_again("1.0.1"), tariff("")].into());
    for _ in 0..2 {
        assert!(operator.roll_back(&mut cluster));
        assert_in_force(&apps[2], &cluster);
        assert_eq!(operator.plan(&cluster).unwrap().changes, []);
    }
    let numbers = deploys(&cluster);
    assert_eq!(numbers.len(), apps.len());
    for at in [1, 3, 0, 2, 1, 0] {
        let operator = operator.to(numbers[at]);
        let run = operator.confirm(&cluster);
        assert!(!format!("{run:?}").contains("hunter"));
        for _ in 0..2 {
            assert_eq!(operator.send(&mut cluster, &run), Ok(true));
            assert_in_force(&apps[at], &cluster);
        }
        assert_eq!(operator.plan(&cluster).unwrap().changes, []);
    }
    // The application had taken `tally` over, so that stays.
    assert_eq!(cluster.version(), Ok(Reply::Text("1.0.0".into())));
    cluster.others_agree();
}

#[test]
fn the_first_deploy_cannot_be_taken_back() {
    let first = Operator::new(Vec::new()).plan(&with_tally("")).unwrap_err();
    assert!(first.message.contains("only its `name`"), "{first}");
}

#[test]
fn upgrades_by_hand_are_changes_too() {
    let mut cluster = with_tally("");
    let [first, second] = ["1.0.1", "1.0.2"].map(tally_again);
    let deployed = App::new("shop", "").with(first.clone(), "keys_max=9");
    deployed.deploy(&mut cluster);
    cluster.batch(upload(&second));
    for _ in 0..2 {
        cluster.one(activate(&second)).unwrap();
    }
    let [.., deploy, by_hand] = &history(&cluster)[..] else {
        panic!("two changes")
    };
    assert_eq!(
        (deploy.kind, by_hand.kind),
        (ChangeKind::Deploy, ChangeKind::Plugin)
    );
    assert_eq!(by_hand.replaced["tally"], Some(digest(&first)));
    let operator = Operator::new(vec![tally(), first, second]);
    for _ in 0..2 {
        assert!(operator.roll_back(&mut cluster));
        assert_in_force(&deployed, &cluster);
    }
    assert!(operator.to(by_hand.number).roll_back(&mut cluster));
    assert_eq!(cluster.version(), Ok(Reply::Text("1.0.2".into())));
    cluster.others_agree();
}

#[test]
fn deploys_of_cluster_version_16_get_numbers() {
    let (log, mut rig) = (
        Log::bootstrapped(Vec::new()).with_cluster_version(16),
        Rig::new(),
    );
    rig.follow(&log);
    let time = 2_000_000;
    let mut cluster = Cluster { rig, log, time };
    let apps = [1, 2, 3, 4].map(|fee| App::new("shop", "").with(tariff(""), &format!("fee={fee}")));
    for app in &apps {
        app.deploy(&mut cluster);
    }
    let operator = Operator::of(&[&apps[0]]);
    assert!(operator.roll_back(&mut cluster));
    cluster
        .one(Command::Engine {
            engine: hostd_machine::Engine::identity(),
        })
        .unwrap();
    assert_eq!(deploys(&cluster), [1, 2, 3]);
    for (operator, at) in [(operator.to(1), 0), (operator.to(3), 2), (operator, 1)] {
        assert!(operator.roll_back(&mut cluster));
        assert_in_force(&apps[at], &cluster);
    }
}

#[test]
fn twelve_changes_are_remembered_with_the_values_that_were_set_by_hand() {
    let mut cluster = Cluster::new(Vec::new());
    let operator = Operator::new(vec![tariff("")]);
    for fee in 1..=14 {
        App::new("shop", "")
            .with(tariff(""), &format!("fee={fee}"))
            .deploy(&mut cluster);
        cluster.one(set(&format!("fee={fee}0 hold={fee}"))).unwrap();
    }
    assert_eq!(deploys(&cluster), Vec::from_iter(3..=14));
    let forgotten = operator.to(2).plan(&cluster).unwrap_err();
    assert_eq!(forgotten.code, RejectionCode::NotFound);
    assert!(operator.to(3).roll_back(&mut cluster));
    assert_eq!(
        of_reply(&cluster.rig.query("quote").unwrap()),
        json!([30, 14])
    );
}

#[test]
fn a_setting_gets_its_old_type_back_and_a_concealed_one_stays_secret() {
    let mut cluster = Cluster::new(Vec::new());
    let good = App::new("shop", "").with(tariff(""), "fee=12345 hold=5");
    let mut bad = App::new("shop", "").with(tariff("-next"), "fee=12345 hold=1h");
    bad.declared.plugins[0].secrets.insert("fee".into());
    good.deploy(&mut cluster);
    bad.deploy(&mut cluster);
    let operator = Operator::of(&[&good, &bad]);
    assert!(!format!("{:?}", operator.plan(&cluster)).contains("12345"));
    assert!(operator.roll_back(&mut cluster));
    assert_eq!(
        of_reply(&cluster.rig.query("quote").unwrap()),
        json!([12345, 5])
    );
}

#[test]
fn a_replaced_secret_does_not_come_back() {
    let mut cluster = Cluster::new(Vec::new());
    let app = |values| App::new("shop", "").with(tariff(""), values);
    app("fee=1 api_key=leaked").deploy(&mut cluster);
    app("fee=2 api_key=fresh").deploy(&mut cluster);
    let operator = Operator::new(vec![tariff("")]);
    let warnings = operator.plan(&cluster).unwrap().warnings.join("\n");
    assert!(warnings.contains("tariff.api_key stays"), "{warnings}");
    assert!(operator.roll_back(&mut cluster));
    assert_in_force(&app("fee=1 api_key=fresh"), &cluster);
}

#[test]
fn users_and_the_first_admins_stay() {
    let mut cluster = Cluster::new(Vec::new());
    App::new("shop", "")
        .with_user("ann", 1)
        .with_user("old", 2)
        .deploy(&mut cluster);
    App::new("shop", "ann read a")
        .with_user("ann", 3)
        .deploy(&mut cluster);
    let operator = Operator::new(Vec::new());
    let warnings = operator.plan(&cluster).unwrap().warnings.join("\n");
    for part in ["user ann", "user old", "stays closed"] {
        assert!(warnings.contains(part), "{warnings}");
    }
    assert!(operator.roll_back(&mut cluster));
    assert_eq!(policy(&cluster).users, [("ann".to_owned(), [3; 32])].into());
    assert_eq!(rules(&cluster), "admin admin; ci admin");
    assert_eq!(App::new("shop", "").lines(&cluster), ["remove user ann"]);
}

#[test]
fn everything_switches_in_the_command_in_which_the_migration_takes_over() {
    let (mut cluster, good, bad) = with_members();
    let (operator, all) = (Operator::of(&[&good, &bad]), good.lines(&cluster));
    let run = operator.confirm(&cluster);
    assert_eq!(operator.send(&mut cluster, &run), Ok(false));
    assert_eq!(operator.send(&mut cluster, &run), Ok(false));
    // This has nothing to do with the rollback.
    allow(&mut cluster, "eve read e");
    cluster.call("member 2 B al@x owner").unwrap();
    cluster.checkpoint();
    while good.lines(&cluster) == all {
        assert!(cluster.rig.machine.views().latest().has_work());
        cluster.one(Command::Work).unwrap();
    }
    assert_in_force(&good, &cluster);
    assert_eq!(operator.send(&mut cluster, &run), Ok(true));
    assert_eq!(
        of_reply(&cluster.rig.query("find B AL@x").unwrap()),
        json!([2])
    );
    cluster.others_agree();
}

#[test]
fn a_rollback_takes_back_the_steps_that_a_deploy_of_the_old_commit_may_not() {
    let change = |id, kind| Change { id, table: 0, kind };
    let projects = [
        Project::default(),
        Project(vec![change(0, Kind::Scale), change(1, Kind::RenameField)]),
    ];
    let versions = [projects[0].version(1), projects[1].version(2)];
    let [good, bad] = [(0, "ann"), (1, "bob")].map(|(at, user)| {
        App::new("shop", &format!("{RULES}; {user} call books.*; ci admin"))
            .with(versions[at].component(), "")
    });
    let (mut cluster, mut model) = (Cluster::new(Vec::new()), Model::default());
    let write = |cluster: &mut Cluster, model: &mut Model, at: usize, id| {
        let write = Write::Account(0, id, 5);
        cluster
            .one(steps::call(model.arguments(&versions[at], write)))
            .unwrap();
        model.write(write);
    };
    good.deploy(&mut cluster);
    write(&mut cluster, &mut model, 0, 1);
    bad.deploy(&mut cluster);
    model.switch(&projects[1]);
    write(&mut cluster, &mut model, 1, 2);

    let report = &good.plan(&cluster).versions[0].report;
    assert!(report.contains("the project lacks it"), "{report}");
    let operator = Operator::of(&[&good, &bad]);
    let report = &operator.plan(&cluster).unwrap().versions[0].report;
    assert!(report.contains("is taken back"), "{report}");
    assert!(!operator.roll_back(&mut cluster));
    write(&mut cluster, &mut model, 1, 3);
    cluster.work();
    model.switch(&projects[0]);
    assert_in_force(&good, &cluster);
    assert_eq!(steps::select(&cluster, "a", None), model.rows()["a"]);
}

#[test]
fn a_deploy_that_adds_a_missing_down_is_taken_back_with_its_step() {
    let app = |number, kinds: &[Kind]| {
        let changes = kinds.iter().map(|&kind| Change {
            id: 0,
            table: 0,
            kind,
        });
        let mut version = Project(changes.collect()).version(number);
        version
            .steps
            .iter_mut()
            .skip(1)
            .for_each(|it| it["checksum"] = number.to_string().into());
        let rules = format!("{RULES}; user{number} call books.*; ci admin");
        (
            App::new("shop", &rules).with(version.component(), ""),
            version,
        )
    };
    let [(good, first), (bad, _), (corrected, _)] = [
        app(1, &[]),
        app(2, &[Kind::ScaleForGood]),
        app(3, &[Kind::Scale]),
    ];
    let (mut cluster, row) = (Cluster::new(Vec::new()), json!({"id": 1, "v": "5"}));
    let operator = Operator::of(&[&good, &bad, &corrected]);
    good.deploy(&mut cluster);
    cluster.one(steps::call(first.put("a", &row))).unwrap();
    bad.deploy(&mut cluster);
    let report = &operator.plan(&cluster).unwrap().versions[0].report;
    assert!(report.contains("add that, deploy it, and roll back again"));
    corrected.deploy(&mut cluster);
    operator.roll_back(&mut cluster);
    cluster.work();
    assert_in_force(&good, &cluster);
    assert_eq!(steps::select(&cluster, "a", None), [row]);
}

#[test]
fn a_rollback_whose_migration_fails_or_is_cancelled_changes_nothing() {
    let (mut cluster, good, bad) = with_members();
    let operator = Operator::of(&[&good, &bad]);
    cluster.call("member 2 A BO@x owner").unwrap();
    let run = operator.confirm(&cluster);
    assert_eq!(operator.send(&mut cluster, &run), Ok(false));
    cluster.work();
    assert_in_force(&bad, &cluster);
    let refusal = operator.send(&mut cluster, &run).unwrap_err();
    assert_eq!(
        refusal.code,
        RejectionCode::Rejected("migration_failed".into())
    );

    cluster.call("drop-member 2").unwrap();
    assert!(!operator.roll_back(&mut cluster));
    let (principal, plugin) = ("ci".into(), "members".into());
    let change = MigrationChange::Cancel { plugin };
    cluster
        .one(Command::Migration { principal, change })
        .unwrap();
    cluster.work();
    assert_in_force(&bad, &cluster);

    assert!(!operator.roll_back(&mut cluster));
    cluster.work();
    assert_in_force(&good, &cluster);
}

#[test]
fn waiting_steps_overwrite_neither_a_later_deploy_nor_a_change_by_hand() {
    let (mut cluster, good, bad) = with_members();
    let operator = Operator::of(&[&good, &bad]);
    assert!(!operator.roll_back(&mut cluster));
    bad.deploy(&mut cluster);
    cluster.work();
    assert_in_force(&bad, &cluster);

    assert!(!operator.roll_back(&mut cluster));
    let (plugin, values) = (Some("members".into()), vec![("keys_max".into(), Some(300))]);
    change_plugins(&mut cluster, PluginChange::Limit { plugin, values });
    cluster.work();
    assert!(rules(&cluster).contains("bob"));
    assert!(operator.roll_back(&mut cluster));
    assert_in_force(&good, &cluster);
}

#[test]
fn unfinished_deploys_are_taken_back_together_and_their_migration_is_cancelled() {
    let mut cluster = with_tally("ann call tally.*");
    let good = App::new("shop", "ann call tally.*").with(tally(), "");
    for limit in ["keys_max=8", "keys_max=9"] {
        let bad = App::new("shop", "bob call tally.*").with(tally_keys(), limit);
        assert!(!bad.confirm(&mut cluster).advance(&mut cluster).unwrap());
    }
    let operator = Operator::of(&[&good]);
    assert!(operator.roll_back(&mut cluster));
    cluster.work();
    assert_in_force(&good, &cluster);
    assert_eq!(
        (cluster.info().state_version, cluster.info().limits),
        (1, Vec::new())
    );
    assert_eq!(operator.plan(&cluster).unwrap().changes, []);
}

#[test]
fn a_deploy_that_ends_with_its_migration_is_not_merged_with_the_next() {
    let mut cluster = with_tally("");
    let migrated = App::new("shop", "").with(tally_keys(), "");
    assert!(
        !migrated
            .confirm(&mut cluster)
            .advance(&mut cluster)
            .unwrap()
    );
    cluster.work();
    App::new("shop", "")
        .with(tally_keys(), "keys_max=9")
        .deploy(&mut cluster);
    let operator = Operator::new(vec![tally(), tally_keys()]);
    assert!(operator.roll_back(&mut cluster));
    assert_in_force(&migrated, &cluster);
    let problems = operator
        .to(deploys(&cluster)[0])
        .plan(&cluster)
        .unwrap()
        .problems;
    assert!(
        problems[0].contains("can neither read nor migrate"),
        "{problems:?}"
    );
}

#[test]
fn a_forgotten_version_is_a_problem_and_a_purged_plugin_is_forgotten() {
    let mut cluster = with_tally("");
    let next = App::new("shop", "").with(tally_again("1.0.1"), "keys_max=9");
    next.deploy(&mut cluster);
    let operator = Operator::of(&[&next]);
    let (plugin, digest) = ("tally".to_owned(), digest(&tally()));
    change_plugins(&mut cluster, PluginChange::Forget { plugin, digest });
    let problems = operator.plan(&cluster).unwrap().problems;
    assert!(problems[0].contains("no longer keeps"), "{problems:?}");
    let run = operator.confirm(&cluster);
    operator.send(&mut cluster, &run).unwrap_err();

    let (plugin, purge) = ("tally".into(), true);
    change_plugins(&mut cluster, PluginChange::Remove { plugin, purge });
    let plan = operator.plan(&cluster).unwrap();
    assert!(
        plan.versions.is_empty() && plan.problems.is_empty(),
        "{plan:?}"
    );
    assert!(plan.warnings[0].contains("does not come back"), "{plan:?}");
}

#[test]
fn pages_are_kept_for_a_rollback_and_those_of_the_undone_deploy_are_deleted() {
    let mut cluster = with_tally(RULES);
    let app = |component| App::new("shop", RULES).with(component, "");
    with_pages(&mut cluster, app(tally()), "a").deploy(&mut cluster);
    with_pages(&mut cluster, app(tally()), "b").deploy(&mut cluster);
    assert_eq!(stored_after(&mut cluster, 8 * 24), "ab");
    let mut bad = with_pages(&mut cluster, app(tally_again("1.0.1")), "c");
    cluster.one(sites::upload("d")).unwrap();
    let files = &mut bad.declared.plugins[0].site.as_mut().unwrap().files;
    let mut leaked = sites::site("d").files["/d.js"].clone();
    leaked.is_immutable = false;
    files.insert("/d.js".into(), leaked);
    bad.deploy(&mut cluster);
    assert_eq!(served(&cluster), "c: b c d");

    let operator = Operator::new(vec![tally()]);
    assert!(operator.roll_back(&mut cluster));
    assert_eq!(
        (served(&cluster), stored_after(&mut cluster, 2)),
        ("b: b c".into(), "abc".into())
    );
    assert!(operator.to(deploys(&cluster)[1]).roll_back(&mut cluster));
    assert_eq!(
        (stored_after(&mut cluster, 8 * 24), served(&cluster)),
        ("ab".into(), "a: a".into())
    );
    cluster.others_agree();
}

#[test]
fn only_immutable_files_and_assets_with_a_hash_outlive_their_deploy() {
    let mut cluster = with_tally(RULES);
    let files = [
        ("/static/main.3f2a9c1b.css", "text/css", true),
        ("/assets/index-b1x2y3z4.js", "text/javascript", true),
        ("/chunk-KXUPZQAB.js", "text/javascript", true),
        ("/logo.3f2a9c1b77.png", "image/png", true),
        ("/robots.txt", "text/plain", false),
        ("/report-20270104.csv", "text/csv", false),
        ("/report-04dec2027.csv", "text/csv", false),
        ("/scan-20270104.png", "image/png", false),
        ("/config-20270104.js", "text/javascript", false),
        ("/my-Settings.js", "text/javascript", false),
    ];
    let app = App::new("shop", RULES).with(tally(), "");
    let mut first = with_pages(&mut cluster, app.clone(), "a");
    let site = first.declared.plugins[0].site.as_mut().unwrap();
    for (path, content_type, _) in files {
        let mut file = site.files["/index.html"].clone();
        file.content_type = content_type.into();
        site.files.insert(path.into(), file);
    }
    first.deploy(&mut cluster);
    with_pages(&mut cluster, app, "b").deploy(&mut cluster);
    let view = cluster.rig.machine.views().latest();
    let site = view.sites().served(&view.sites().digests("tally").unwrap());
    let site = site.unwrap().unwrap();
    for (path, _, outlives) in files {
        assert_eq!(site.files.contains_key(path), outlives, "{path}");
    }
}

#[test]
fn a_cluster_before_version_16_remembers_nothing() {
    let (log, mut rig) = (
        Log::bootstrapped(Vec::new()).with_cluster_version(15),
        Rig::new(),
    );
    rig.follow(&log);
    let time = 2_000_000;
    let mut cluster = Cluster { rig, log, time };
    for secret in [1, 2] {
        App::new("shop", "")
            .with_user("ann", secret)
            .deploy(&mut cluster);
    }
    Operator::new(Vec::new()).plan(&cluster).unwrap_err();
}
