//! The machine checks access rules for each command, even if the gateway has checked them before.

use crate::common::{Log, Rig, call, code, hostile};
use hostd_machine::policy::{Action, admit, allows};
use hostd_protocol::{
    Command, Once, Outcome, PluginChange, PolicyChange, RejectionCode, Reply, Rule,
};

fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]));
    rig
}

/// A call by this principal.
fn by(principal: &str, line: &str) -> Command {
    let Command::Call {
        plugin,
        command,
        arguments,
        once,
        ..
    } = call(line)
    else {
        unreachable!()
    };
    Command::Call {
        principal: principal.into(),
        plugin,
        command,
        arguments,
        once,
    }
}

fn change(principal: &str, change: PolicyChange) -> Command {
    Command::Policy {
        principal: principal.into(),
        change,
    }
}

fn rules(lines: &[&str]) -> Vec<Rule> {
    lines.iter().map(|line| line.parse().unwrap()).collect()
}

fn allow(principal: &str, lines: &[&str]) -> Command {
    change(principal, PolicyChange::Allow(rules(lines)))
}

fn revoke(principal: &str, lines: &[&str]) -> Command {
    change(principal, PolicyChange::Revoke(rules(lines)))
}

fn denied(outcome: &Outcome) -> bool {
    matches!(outcome, Err(rejection) if rejection.code == RejectionCode::PermissionDenied)
}

#[test]
fn a_call_needs_a_rule_at_the_time_when_it_is_applied() {
    let mut rig = rig();
    assert!(rig.command(10, by("alice", "put /a 1")).is_ok());
    let added = rig.command(11, allow("root", &["alice call hostile.put /a"]));
    let text = |line: &str| Reply::Text(line.into());
    assert_eq!(
        added,
        Ok(Reply::Array(vec![
            text("alice call hostile.put /a"),
            text("root admin")
        ]))
    );
    assert!(rig.command(12, by("alice", "put /a/b 1")).is_ok());
    assert!(denied(&rig.command(13, by("alice", "put /ab 1"))));
    assert!(denied(&rig.command(14, by("bob", "put /a 1"))));
    assert!(rig.command(15, by("root", "put /ab 1")).is_ok());
    rig.command(16, revoke("root", &["alice call hostile.put /a"]))
        .unwrap();
    assert!(denied(&rig.command(17, by("alice", "put /a/b 2"))));
    // Within one entry too, each command sees the rules that the command before it left.
    let mut log = Log::default();
    log.batch(
        20,
        vec![
            by("alice", "put /a 3"),
            allow("root", &["alice write /a"]),
            by("alice", "put /a 4"),
        ],
    );
    let outcomes = rig.apply(&log.0[0]).outcomes;
    assert!(denied(&outcomes[0]) && outcomes[2].is_ok(), "{outcomes:?}");
}

#[test]
fn other_commands_than_calls_need_rights_too() {
    let mut rig = rig();
    rig.command(10, allow("root", &["alice write /"])).unwrap();
    let open = |who: &str| Command::OpenSession {
        principal: who.into(),
    };
    assert!(rig.command(11, open("alice")).is_ok());
    assert!(denied(&rig.command(12, open("bob"))));
    let remove = |who: &str| Command::Plugin {
        principal: who.into(),
        change: PluginChange::Remove {
            plugin: "hostile".into(),
            purge: false,
        },
    };
    assert!(denied(&rig.command(13, remove("alice"))));
    assert!(denied(&rig.command(14, allow("alice", &["alice admin"]))));
    assert!(rig.command(15, remove("root")).is_ok());
}

/// The refusal is not kept for retries, so the call runs once a rule allows it.
#[test]
fn a_refused_call_can_be_repeated_with_the_same_key() {
    let mut rig = rig();
    rig.command(10, allow("root", &["alice read /"])).unwrap();
    let Command::Call {
        principal,
        plugin,
        command,
        arguments,
        ..
    } = by("alice", "put /a 1")
    else {
        unreachable!()
    };
    let keyed = Command::Call {
        principal,
        plugin,
        command,
        arguments,
        once: Some(Once::Key("order 7".into())),
    };
    assert!(denied(&rig.command(11, keyed.clone())));
    rig.command(12, allow("root", &["alice write /"])).unwrap();
    assert!(rig.command(13, keyed).is_ok());
}

#[test]
fn rules_and_users_survive_restarts_and_travel_in_snapshots() {
    let mut rig = rig();
    rig.command(10, allow("root", &["alice read /a"])).unwrap();
    let secret = [7; 32];
    let user = PolicyChange::PutUser {
        name: "alice".into(),
        secret,
    };
    rig.command(11, change("root", user)).unwrap();
    rig.checkpoint(12);
    let known = |rig: &Rig| {
        let view = rig.machine.views().latest();
        let user = hostd_machine::policy::user_of(view.policy(), &secret);
        (view.policy().lines().count(), user.map(str::to_owned))
    };
    let copy = rig.clone_by_snapshot();
    assert_eq!(known(&copy), (2, Some("alice".into())));
    let mut rig = rig.restart();
    assert_eq!(known(&rig), (2, Some("alice".into())));
    assert!(denied(&rig.command(20, by("bob", "put /a 1"))));
}

#[test]
fn malformed_rules_are_refused() {
    let mut rig = rig();
    let bad = Rule {
        identity: "two words".into(),
        grant: hostd_protocol::Grant::Admin,
    };
    let outcome = rig.command(10, change("root", PolicyChange::Allow(vec![bad])));
    assert_eq!(*code(&outcome), RejectionCode::InvalidArgument);
    assert!(rig.machine.views().latest().policy().rules.is_empty());
}

#[test]
fn exact_rules_begin_with_their_cluster_version_and_outlast_a_restart() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]).with_cluster_version(12));
    let exact = || allow("root", &["alice exact call hostile.put a"]);
    let refused = rig.command(10, exact()).unwrap_err();
    assert!(refused.message.contains("knows no exact rules"));
    let engine = hostd_machine::Engine::identity();
    rig.command(11, Command::Engine { engine }).unwrap();
    rig.command(12, exact()).unwrap();
    rig.checkpoint(0);
    rig = rig.restart();
    assert!(rig.command(13, by("alice", "put a 1")).is_ok());
    assert!(denied(&rig.command(14, by("alice", "put a/5 1"))));
}

/// Whether the node and the machine together make an admin of a user, or of a certificate that was issued in this second.
fn is_admin(rig: &Rig, name: &str, issued: Option<u64>) -> bool {
    let view = rig.machine.views().latest();
    admit(view.policy(), name, issued).is_ok() && allows(view.policy(), name, Action::Administer)
}

fn put_user(name: &str, secret: u8) -> Command {
    let (name, secret) = (name.into(), [secret; 32]);
    change("admin", PolicyChange::PutUser { name, secret })
}

#[test]
fn a_new_cluster_gives_certificates_and_users_no_rights() {
    let mut rig = rig();
    rig.command(10, put_user("ann", 1)).unwrap();
    assert_eq!(rig.machine.views().latest().policy().lines().count(), 0);
    assert!(!is_admin(&rig, "ann", None) && !is_admin(&rig, "bob", Some(0)));
    for command in [allow, revoke].map(|it| it("admin", &["prometheus observe"])) {
        rig.command(11, command).unwrap();
        assert!(denied(&rig.command(11, by("prometheus", "put /a 1"))));
        assert!(is_admin(&rig, "admin", Some(u64::MAX)));
        for open in ["default", "plugin:shop", "webhook:shop"] {
            let view = rig.machine.views().latest();
            assert!(allows(view.policy(), open, Action::Enter), "{open}");
        }
    }
    let forged = allow("admin", &["before-upgrade:2999-01-01T00:00:00Z admin"]);
    assert_eq!(
        *code(&rig.command(12, forged)),
        RejectionCode::InvalidArgument
    );
}

#[test]
fn an_upgrade_writes_down_the_rights_of_older_certificates_and_users() {
    const SECOND: u64 = 1_000_000_000;
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]).with_cluster_version(16));
    rig.command(10, put_user("old", 1)).unwrap();
    assert!(is_admin(&rig, "ci", Some(u64::MAX)));
    let engine = hostd_machine::Engine::identity();
    let now = 1_800_000_000 * SECOND;
    rig.command(now, Command::Engine { engine }).unwrap();
    rig.command(now, put_user("new", 2)).unwrap();
    rig.command(now, put_user("old", 3)).unwrap();
    rig.checkpoint(now);
    let mut rig = rig.restart();
    let rule = "before-upgrade:2027-01-15T08:00:00Z admin";
    let view = rig.machine.views().latest();
    assert_eq!(view.policy().lines().collect::<Vec<_>>(), rules(&[rule]));
    let admins = |rig: &Rig| {
        let (older, newer) = (Some(1_800_000_000), Some(1_800_000_001));
        [
            ("old", None),
            ("ci", older),
            ("new", None),
            ("ci", newer),
            ("default", None),
        ]
        .map(|(name, issued)| is_admin(rig, name, issued))
    };
    assert_eq!(admins(&rig)[..4], [true, true, false, false]);
    assert!(rig.command(now, by("default", "put /a 1")).is_ok());

    let lockout = rig.command(now, revoke("ops", &[rule]));
    assert_eq!(*code(&lockout), RejectionCode::Rejected("lockout".into()));
    let own = rig
        .clone_by_snapshot()
        .command(now, allow("ops", &["ops observe"]));
    assert!(format!("{own:?}").contains("ops admin"));

    // Another client's rules take nothing from them. Their own do, for good.
    let added = rig.command(now, allow("ops", &["node-2 peer"])).unwrap();
    assert!(format!("{added:?}").contains("ops admin"));
    assert_eq!(admins(&rig), [true, true, false, false, false]);
    assert!(!allows(
        rig.machine.views().latest().policy(),
        "node-3",
        Action::Join(3)
    ));
    for command in [allow, revoke].map(|it| it("ops", &["ci observe"])) {
        rig.command(now, command).unwrap();
        assert_eq!(admins(&rig), [true, false, false, false, false]);
    }
    rig.command(now, revoke("ops", &[rule])).unwrap();
    assert_eq!(admins(&rig), [false; 5]);
}

#[test]
fn an_issuer_replaces_only_the_newest_one_of_its_name_and_the_record_travels_in_snapshots() {
    let add = |name: &str, issuer: &str, replaces: &str| {
        let (name, issuer, replaces) = (name.into(), issuer.into(), vec![replaces.into()]);
        change(
            "",
            PolicyChange::AddIssuer {
                name,
                issuer,
                replaces,
            },
        )
    };
    let mut rig = rig();
    rig.command(10, allow("root", &["root admin"])).unwrap();
    rig.command(11, add("", "a", "")).unwrap();
    rig.checkpoint(12);
    let mut rig = rig.clone_by_snapshot();
    for (name, issuer, replaces, is_added) in [
        ("", "b", "", false),
        ("staff", "b", "", true),
        ("", "b", "a", true),
        ("", "a", "", true),
        ("", "c", "a", false),
    ] {
        let outcome = rig.command(13, add(name, issuer, replaces));
        assert_eq!(outcome.is_ok(), is_added, "{name} {issuer} {replaces}");
    }
}
