//! Deploys, planned on a view and applied through the log, as a node does it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hostd_machine::Plugin;
use hostd_machine::policy::{self, Action};
use hostd_protocol::deploy::{Application, Confirmation, DeclaredPlugin, Deployment, Plan};
use hostd_protocol::json::of_reply;
use hostd_protocol::migration::MigrationChange;
use hostd_protocol::outbox::{Endpoint, EndpointOptions, OutboxChange, Selection};
use hostd_protocol::settings::SettingValue;
use hostd_protocol::{
    Access, Candidate, Command, CommandDescription, Policy, PolicyChange, Rejection, RejectionCode,
    Reply,
};
use serde_json::json;

use super::cluster::{Cluster, digest, tally, tally_again, tally_keys, upload};
use super::settings::set;
use crate::common::{Log, Rig, component, engine};

/// An application with its components.
#[derive(Clone, Default)]
pub(super) struct App {
    pub(super) declared: Application,
    pub(super) components: Vec<Vec<u8>>,
}

impl App {
    /// Rules are separated by semicolons.
    pub(super) fn new(name: &str, rules: &str) -> Self {
        let mut app = Self::default();
        app.declared.name = name.into();
        app.declared.rules = rules
            .split_terminator(';')
            .map(|it| it.parse().unwrap())
            .collect();
        app
    }

    /// Each value is `NAME=VALUE`: a limit if its name ends with `_max`, and a secret if it begins with `hunter`.
    pub(super) fn with(mut self, component: Vec<u8>, values: &str) -> Self {
        let name = engine()
            .compile(&component)
            .unwrap()
            .description()
            .name
            .clone();
        let mut plugin = DeclaredPlugin::new(name, Candidate::Stored(digest(&component)));
        for (name, value) in values
            .split_whitespace()
            .filter_map(|it| it.split_once('='))
        {
            if name.ends_with("_max") {
                plugin.limits.insert(name.into(), value.parse().unwrap());
                continue;
            }
            plugin
                .settings
                .insert(name.into(), SettingValue::Text(value.into()));
            plugin
                .secrets
                .extend(value.starts_with("hunter").then(|| name.to_owned()));
        }
        self.declared.plugins.push(plugin);
        self.components.push(component);
        self
    }

    pub(super) fn with_user(mut self, name: &str, secret: u8) -> Self {
        self.declared.users.insert(name.into(), [secret; 32]);
        self
    }

    pub(super) fn with_endpoint(mut self, name: &str, plugin: &str) -> Self {
        let mut endpoint = Endpoint::new(name, vec!["https://example.org".into()]);
        endpoint.plugins.insert(plugin.into());
        self.declared
            .endpoints
            .push((endpoint, EndpointOptions::default()));
        self
    }

    fn versions(&self) -> Vec<Arc<Plugin>> {
        self.components
            .iter()
            .map(|it| engine().compile(it).unwrap())
            .collect()
    }

    pub(super) fn plan(&self, cluster: &Cluster) -> Plan {
        let view = cluster.rig.machine.views().latest();
        view.deploys()
            .plan_deploy("ci", &self.declared, &self.versions())
            .unwrap()
    }

    pub(super) fn lines(&self, cluster: &Cluster) -> Vec<String> {
        let changes = self.plan(cluster).changes.into_iter();
        changes
            .map(|it| format!("{} {}", it.action.as_str(), it.item))
            .collect()
    }

    pub(super) fn confirm(&self, cluster: &mut Cluster) -> Run {
        static RUNS: AtomicU64 = AtomicU64::new(1);
        let plan = self.plan(cluster);
        for mut piece in self.components.iter().flat_map(|it| upload(it)) {
            if let Command::Plugin { principal, .. } = &mut piece {
                *principal = "ci".into();
            }
            cluster.one(piece).unwrap();
        }
        let confirmation = Confirmation {
            run: RUNS.fetch_add(1, Ordering::Relaxed),
            last_run: plan.last_run,
            changes: plan.changes,
            allow_breaking: true,
            ..Confirmation::default()
        };
        Run(self.clone(), confirmation)
    }

    pub(super) fn deploy(&self, cluster: &mut Cluster) {
        let run = self.confirm(cluster);
        while !run.advance(cluster).unwrap() {
            cluster.work();
        }
        assert!(self.plan(cluster).is_empty(), "{:?}", self.lines(cluster));
    }
}

pub(super) struct Run(App, Confirmation);

impl Run {
    fn next(&self, cluster: &Cluster) -> Result<Option<Deployment>, Rejection> {
        let view = cluster.rig.machine.views().latest();
        view.deploys()
            .confirmed_deploy("ci", &self.0.declared, &self.0.versions(), &self.1)
            .unwrap()
    }

    /// Applies the steps up to a migration. Returns whether the deploy is done.
    pub(super) fn advance(&self, cluster: &mut Cluster) -> Result<bool, Rejection> {
        while let Some(deployment) = self.next(cluster)? {
            if cluster.one(command(deployment))? != Reply::Ok {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn refusal(&self, cluster: &mut Cluster) -> String {
        match self.advance(cluster).unwrap_err().code {
            RejectionCode::Rejected(code) => code,
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) fn command(deployment: Deployment) -> Command {
    Command::Deploy {
        principal: "ci".into(),
        deployment: Box::new(deployment),
    }
}

pub(super) fn allow(cluster: &mut Cluster, rule: &str) {
    let (principal, change) = (
        "ci".into(),
        PolicyChange::Allow(vec![rule.parse().unwrap()]),
    );
    cluster.one(Command::Policy { principal, change }).unwrap();
}

pub(super) fn policy(cluster: &Cluster) -> Policy {
    Policy::clone(cluster.rig.machine.views().latest().policy())
}

pub(super) fn rules(cluster: &Cluster) -> String {
    let lines: Vec<_> = policy(cluster).lines().map(|it| it.to_string()).collect();
    lines.join("; ")
}

pub(super) fn tariff(version: &str) -> Vec<u8> {
    component(&format!("tests/fixtures/tariff{version}"))
}

/// A cluster in which the first version of `tally` has been deployed with these rules, and has a key.
pub(super) fn with_tally(rules: &str) -> Cluster {
    let mut cluster = Cluster::new(vec![tally()]);
    cluster.call("count apples 3").unwrap();
    App::new("shop", rules)
        .with(tally(), "")
        .deploy(&mut cluster);
    cluster
}

#[test]
fn what_the_file_lacks_is_removed_and_what_others_made_stays() {
    let mut cluster = Cluster::new(vec![tally()]);
    let full = App::new("shop", "test write /; ann read a").with(tariff(""), "fee=7 keys_max=50");
    full.clone()
        .with_user("ann", 1)
        .with_endpoint("hooks", "tariff")
        .deploy(&mut cluster);
    cluster.call("charge").unwrap();
    cluster.one(set("hold=3")).unwrap();
    allow(&mut cluster, "bob read b");

    let less = App::new("shop", "test write /").with(tariff(""), "");
    let expected = [
        "remove setting tariff.fee",
        "remove limit tariff.keys_max",
        "remove endpoint hooks",
        "remove user ann",
        "remove rule ann read a",
    ];
    assert_eq!(less.lines(&cluster), expected);
    less.deploy(&mut cluster);
    assert_eq!(of_reply(&cluster.call("charge").unwrap()), json!([250, 3]));

    App::new("shop", "").deploy(&mut cluster);
    assert_eq!(rules(&cluster), "admin admin; bob read b; ci admin");
    assert_eq!(
        cluster.rig.machine.views().latest().descriptions()[..].len(),
        1
    );
    full.deploy(&mut cluster);
    assert_eq!(of_reply(&cluster.call("tariff.total").unwrap()), 257);
    cluster.others_agree_after("charge");
}

#[test]
fn an_item_of_two_applications_goes_with_the_last_and_has_one_value() {
    let mut cluster = Cluster::new(vec![tally()]);
    allow(&mut cluster, "ann read a");
    let [one, two] = ["one", "two"].map(|name| App::new(name, "ann read a").with(tally(), ""));
    assert_eq!(
        one.lines(&cluster),
        ["adopt plugin tally", "adopt rule ann read a"]
    );
    one.deploy(&mut cluster);
    assert_eq!(
        two.plan(&cluster).changes[0].note,
        "the application one declares it too"
    );
    two.deploy(&mut cluster);
    let newer = App::new("two", "ann read a").with(tally_again("1.1.0"), "");
    assert!(newer.plan(&cluster).problems[0].contains("the application one declares it too"));
    assert_eq!(newer.confirm(&mut cluster).refusal(&mut cluster), "changed");

    App::new("one", "").deploy(&mut cluster);
    assert_eq!(rules(&cluster), "ann read a; ci admin");
    newer.deploy(&mut cluster);
    App::new("two", "").deploy(&mut cluster);
    assert_eq!(rules(&cluster), "ci admin");
}

#[test]
fn neither_the_deployer_nor_the_operator_is_locked_out() {
    for (declared, expected) in [
        ("", ""),
        ("ann read a", "admin admin; ann read a; ci admin"),
        ("boss admin", "boss admin; ci admin"),
    ] {
        assert_eq!(rules(&with_tally(declared)), expected);
    }
    for (old, new) in [("ci admin", ""), ("ci admin; boss admin", "boss admin")] {
        let problems = App::new("shop", new).plan(&with_tally(old)).problems;
        assert!(problems[0].contains("from ci, who deploys"), "{problems:?}");
    }
}

/// The calls that a policy allows, among some that the rules of the next test tell apart.
fn allowed(policy: &Policy) -> BTreeSet<String> {
    let mut allowed = BTreeSet::new();
    for identity in ["ann", "bob", "jwt:al"] {
        for (name, access) in [
            ("total", Access::Read),
            ("count", Access::Write),
            ("new", Access::Write),
        ] {
            let command = &CommandDescription {
                name: name.into(),
                access,
                arguments: Vec::new(),
                summary: String::new(),
                details: String::new(),
                examples: Vec::new(),
            };
            for (plugin, key) in [
                ("tally", "a"),
                ("tally", "a/1"),
                ("tally", "b"),
                ("kv", "a"),
            ] {
                let keys = &[key.as_bytes()];
                if policy::allows(
                    policy,
                    identity,
                    Action::Call {
                        plugin,
                        command,
                        keys,
                    },
                ) {
                    allowed.insert(format!("{identity} {plugin}.{name} {key}"));
                }
            }
        }
    }
    allowed
}

#[test]
fn during_a_migration_only_what_both_sets_of_rules_allow_is_allowed() {
    let all = [
        "",
        "ann call tally.*",
        "ann call tally.count a",
        "* read /",
        "ann write a",
        "ann exact read a",
        "jwt:* call tally.*",
    ];
    for (old, new) in all.iter().flat_map(|old| all.map(|new| (old, new))) {
        let mut cluster = with_tally(old);
        let before = allowed(&policy(&cluster));
        let run = App::new("shop", new)
            .with(tally_keys(), "")
            .confirm(&mut cluster);
        assert!(!run.advance(&mut cluster).unwrap());
        let during = allowed(&policy(&cluster));
        cluster.work();
        assert!(run.advance(&mut cluster).unwrap());
        let after = allowed(&policy(&cluster));
        assert!(
            during.is_subset(&(&before & &after)),
            "{old} -> {new}: {during:?}"
        );
        // A rule that only widens or narrows causes no outage.
        if before.is_subset(&after) || after.is_subset(&before) {
            assert_eq!(during, &before & &after, "{old} -> {new}");
        }
    }
}

#[test]
fn an_old_secret_never_meets_new_rules_nor_a_new_user_old_code() {
    let mut cluster = with_tally("ci admin");
    let app = |component| App::new("shop", "ci admin").with(component, "");
    app(tally())
        .with_user("ann", 1)
        .with_user("old", 2)
        .deploy(&mut cluster);
    let next = app(tally_keys()).with_user("ann", 3).with_user("new", 4);
    assert!(!next.confirm(&mut cluster).advance(&mut cluster).unwrap());
    assert_eq!(policy(&cluster).users, [("ann".to_owned(), [3; 32])].into());
}

#[test]
fn an_interrupted_deploy_is_finished_or_taken_back_by_the_next() {
    let next = App::new("shop", "bob call tally.*")
        .with(tally_keys(), "keys_max=9")
        .with_endpoint("hooks", "tally");
    for has_taken_over in [false, true] {
        let mut cluster = with_tally("ann call tally.*");
        assert!(!next.confirm(&mut cluster).advance(&mut cluster).unwrap());
        if has_taken_over {
            cluster.work();
        }
        next.deploy(&mut cluster);
        assert_eq!(rules(&cluster), "admin admin; bob call tally.* /; ci admin");
    }

    let mut cluster = with_tally("ann call tally.*");
    let paused = next.confirm(&mut cluster);
    assert!(!paused.advance(&mut cluster).unwrap());
    App::new("shop", "ann call tally.*")
        .with(tally(), "")
        .deploy(&mut cluster);
    cluster.work();
    assert_eq!(paused.refusal(&mut cluster), "overtaken");
    let (info, view) = (cluster.info(), cluster.rig.machine.views().latest());
    assert_eq!((info.state_version, info.limits), (1, Vec::new()));
    assert!(view.outbox().endpoints().unwrap().is_empty());
    assert_eq!(rules(&cluster), "admin admin; ann call tally.* /; ci admin");
}

#[test]
fn a_plan_is_not_applied_to_a_cluster_that_has_changed() {
    let mut cluster = Cluster::new(Vec::new());
    let app = |values| App::new("shop", "").with(tariff(""), values);
    app("fee=1").deploy(&mut cluster);
    let [first, second] = ["fee=2", "fee=1 hold=2"].map(|it| app(it).confirm(&mut cluster));
    let delayed = second.next(&cluster).unwrap().unwrap();
    assert!(first.advance(&mut cluster).unwrap());
    assert!(cluster.one(command(delayed)).is_err());
    assert_eq!(second.refusal(&mut cluster), "overtaken");

    // A change by hand refuses steps that are under way. It refuses the run only if that would undo it.
    for (by_hand, is_applied) in [("hold=9", true), ("fee=9", false)] {
        app("fee=2").deploy(&mut cluster);
        let run = app("fee=3").confirm(&mut cluster);
        let delayed = run.next(&cluster).unwrap().unwrap();
        cluster.one(set(by_hand)).unwrap();
        assert!(cluster.one(command(delayed)).is_err());
        assert_eq!(run.advance(&mut cluster).is_ok(), is_applied);
    }
    assert_eq!(
        of_reply(&cluster.rig.query("quote").unwrap()),
        json!([9, 9])
    );
}

#[test]
fn a_failed_migration_ends_its_run_and_not_the_next() {
    let mut cluster = with_tally("");
    cluster.call("count reject 1").unwrap();
    let next = App::new("shop", "").with(tally_keys(), "");
    let run = next.confirm(&mut cluster);
    assert!(!run.advance(&mut cluster).unwrap());
    cluster.work();
    assert_eq!(run.refusal(&mut cluster), "migration_failed");
    cluster.call("drop-name reject").unwrap();
    next.deploy(&mut cluster);
}

#[test]
fn settings_change_when_their_version_takes_over_and_not_if_it_fails() {
    let mut cluster = Cluster::new(Vec::new());
    let read = |cluster: &Cluster, line| of_reply(&cluster.rig.query(line).unwrap());
    let first = App::new("shop", "").with(tariff(""), "fee=1 hold=5 api_key=hunter1");
    first.deploy(&mut cluster);
    cluster.call("charge").unwrap();
    let next = App::new("shop", "").with(tariff("-next"), "fee=2 hold=1h api_key=hunter2");
    assert!(!next.confirm(&mut cluster).advance(&mut cluster).unwrap());
    assert_eq!(read(&cluster, "quote"), json!([1, 5]));
    let (principal, plugin) = ("ci".into(), "tariff".into());
    let change = MigrationChange::Cancel { plugin };
    cluster
        .one(Command::Migration { principal, change })
        .unwrap();
    cluster.work();
    assert_eq!(read(&cluster, "quote"), json!([1, 5]));
    assert_eq!(
        read(&cluster, "has-key hunter1"),
        read(&cluster, "has-key wrong")
    );
    cluster.others_agree_after("charge");

    // No further command of the deploy follows, and a later change by hand stays.
    assert!(!next.confirm(&mut cluster).advance(&mut cluster).unwrap());
    cluster.checkpoint();
    cluster.one(set("fee=3")).unwrap();
    cluster.work();
    assert_eq!(read(&cluster, "quote"), json!([3, "1h"]));
}

#[test]
fn settings_follow_the_version_and_secret_ones_are_never_shown() {
    let mut cluster = Cluster::new(Vec::new());
    let first = App::new("shop", "").with(tariff(""), "fee=1 hold=5 mode=open api_key=hunter1");
    first.deploy(&mut cluster);
    cluster.call("charge").unwrap();
    // `hold` gets another type, `mode` is gone, and `api_key` is no longer marked as secret.
    let next = App::new("shop", "").with(tariff("-next"), "fee=2 hold=1h api_key=hunter2");
    let plan = next.plan(&cluster);
    assert!(!plan.versions[0].report.contains("setting"), "{plan:?}");
    next.deploy(&mut cluster);
    assert_eq!(
        of_reply(&cluster.rig.query("quote").unwrap()),
        json!([2, "1h"])
    );
    assert_eq!(of_reply(&cluster.rig.query("migrated").unwrap()), 2);

    let listed = cluster
        .rig
        .machine
        .views()
        .latest()
        .settings()
        .of_plugin("tariff");
    let literal = App::new("shop", "").with(tariff("-next"), "api_key=open");
    let shown = format!("{plan:?} {listed:?} {:?}", literal.plan(&cluster));
    assert!(!shown.contains("hunter"), "{shown}");
}

#[test]
fn calls_between_plugins_are_checked_against_the_cluster_after_the_deploy() {
    let mut cluster = Cluster::new(Vec::new());
    let caller = |rules| App::new("shop", rules).with(component("tests/fixtures/caller"), "");
    let rule = "plugin:relay-x call tally.*";
    let both = caller(rule).with(tally(), "");
    let versions = both.plan(&cluster).versions;
    assert_eq!(versions[0].description.name, "tally");
    assert!(!versions[1].report.contains("tally"), "{versions:?}");
    both.deploy(&mut cluster);
    for (next, why) in [
        (caller(rule), "tally is not installed"),
        (caller("").with(tally(), ""), "no access rule"),
    ] {
        assert!(next.plan(&cluster).broken_calls.contains(why));
        let mut run = next.confirm(&mut cluster);
        run.1.allow_breaking = false;
        assert_eq!(run.refusal(&mut cluster), "changed");
    }
    assert!(
        !App::new("shop", "")
            .plan(&cluster)
            .broken_calls
            .contains("tally")
    );
}

#[test]
fn an_endpoint_stays_until_its_requests_have_ended() {
    let mut cluster = Cluster::new(Vec::new());
    let without = App::new("shop", "").with(component("tests/fixtures/sender"), "");
    without
        .clone()
        .with_endpoint("api", "mails")
        .deploy(&mut cluster);
    cluster.call("upload 10").unwrap();
    assert_eq!(without.lines(&cluster), ["defer endpoint api"]);
    without.clone().with_user("ann", 1).deploy(&mut cluster);
    let page = cluster
        .rig
        .machine
        .views()
        .latest()
        .outbox()
        .ready_requests("api", 0, 1);
    let (endpoint, ids) = ("api".into(), vec![page.unwrap()[0].id]);
    let (principal, change) = (
        "ci".into(),
        Box::new(OutboxChange::Drop(Selection { endpoint, ids })),
    );
    cluster.one(Command::Outbox { principal, change }).unwrap();
    assert_eq!(
        without.lines(&cluster),
        ["remove endpoint api", "remove user ann"]
    );
}

#[test]
fn deploys_need_an_admin_and_cluster_version_15() {
    let empty = || {
        command(Deployment {
            application: "shop".into(),
            changes_seen: 0,
            steps: Vec::new(),
        })
    };
    let mut log = Log::bootstrapped(Vec::new()).with_cluster_version(14);
    log.batch(2_000_000, vec![empty()]);
    let refusal = Rig::new().follow(&log).remove(1).0.remove(0).unwrap_err();
    assert!(refusal.message.contains("cannot deploy"), "{refusal}");

    let mut cluster = Cluster::new(Vec::new());
    let change = PolicyChange::Allow(vec!["ci write /".parse().unwrap()]);
    let principal = "admin".into();
    cluster.one(Command::Policy { principal, change }).unwrap();
    assert_eq!(
        cluster.one(empty()).unwrap_err().code,
        RejectionCode::PermissionDenied
    );
}

#[test]
fn each_application_has_its_own_environment() {
    let mut cluster = Cluster::new(Vec::new());
    let app = |name, environment: &str| {
        let mut app = App::new(name, "");
        app.declared.environment = Some(environment.into());
        app
    };
    let (production, staging) = (app("shop", "production"), app("shop", "staging"));
    app("other", "production").deploy(&mut cluster);
    assert_eq!(production.lines(&cluster), ["add environment production"]);
    production.deploy(&mut cluster);
    assert_eq!(
        staging.lines(&cluster),
        ["remove environment production", "add environment staging"]
    );
    staging.deploy(&mut cluster);
}

#[test]
fn a_plan_warns_of_what_is_probably_not_meant() {
    let cluster = with_tally("ann call tally.total");
    let warnings = |app: App| app.plan(&cluster).warnings.join("\n");
    let app = |rules, component, values| App::new("shop", rules).with(component, values);
    for (app, expected) in [
        (
            app("bakend read /", tally(), "").with_user("backend", 1),
            "no rule names the user backend",
        ),
        (
            app("", tally(), "keys_max=0"),
            "tally.keys_max is 0, and the plugin has",
        ),
        (
            app("", tally(), "data_bytes_max=1"),
            "tally.data_bytes_max is 1, and the plugin has",
        ),
        (
            app("ann call tally.count", tally_keys(), ""),
            "neither the old `ann call tally.total /` nor the new `ann call tally.count /`",
        ),
    ] {
        let found = warnings(app);
        assert!(found.contains(expected), "{expected}: {found}");
    }
    let wider = app(
        "ann call tally.*",
        tally_keys(),
        "keys_max=9 data_bytes_max=9999",
    );
    assert_eq!(warnings(wider.with_user("ann", 1)), "");
    assert_eq!(warnings(app("ann call tally.count", tally(), "")), "");
}
