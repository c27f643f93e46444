//! The machine accepts hashes and verdicts only from a node.

use hostd_machine::HashCost;
use hostd_protocol::cluster_version::{VERSION_STRICT, VERSION_TYPED_CALLERS};
use hostd_protocol::{Command, Limits, Outcome, Principal, RejectionCode, Reply};
use hostd_schema::FoundPassword;

use crate::common::{Log, Rig, call, component};
use crate::plugins_live::cluster::as_text;

/// A call as a node logs it.
pub(crate) fn sealed(rig: &Rig, line: &str) -> Command {
    sealed_with(rig, line, HashCost::OF_TESTS, 7)
}

fn sealed_with(rig: &Rig, line: &str, cost: HashCost, salt: u8) -> Command {
    let (mut logged, view) = (call(line), rig.machine.views().latest());
    if let Command::Call {
        principal,
        command,
        arguments,
        ..
    } = &mut logged
    {
        let command = view.catalogue().command(None, command).unwrap();
        let all = view.passwords().find(&command, arguments).unwrap();
        *arguments = FoundPassword::replace(&all, arguments, |found| {
            let task = view
                .passwords()
                .task(&command, principal.identity(), found)
                .unwrap();
            task.run(cost, &[salt; 16]).0
        });
        *principal = principal.with_passwords(&FoundPassword::places(&all));
        if view.cluster_version() < VERSION_TYPED_CALLERS {
            *principal = as_text(principal);
        }
    }
    logged
}

fn with_ada(password: &str) -> Rig {
    let mut rig = Rig::new();
    let plugins = ["passwords", "caller"].map(|it| component(&format!("tests/fixtures/{it}")));
    rig.follow(&Log::with_limits(plugins.into(), Limits::default()));
    let sign_up = sealed(
        &rig,
        &format!(r#"sign-up {{"id":1,"email":"ada","password":"{password}"}}"#),
    );
    rig.command(1, sign_up).unwrap();
    rig
}

fn message(outcome: Outcome) -> String {
    outcome.unwrap_err().message
}

/// A node logs a client's own bytes for an argument that becomes a password only with the next upgrade.
#[test]
fn a_verdict_counts_only_at_a_place_that_a_node_has_marked() {
    let mut rig = with_ada("first-secret");
    let right = sealed(&rig, "log-in ada first-secret");
    let other_place = Principal::from("test").with_passwords(r#"["attempt users",0,[]]"#);
    for forged in ["test".into(), other_place] {
        let mut command = right.clone();
        if let Command::Call { principal, .. } = &mut command {
            *principal = forged;
        }
        assert!(message(rig.command(2, command)).contains("send it again"));
    }
    assert_eq!(rig.command(3, right), Ok(Reply::Integer(1)));
}

#[test]
fn an_attempt_does_not_match_a_password_that_has_changed_meanwhile() {
    let late = sealed(&with_ada("first-secret"), "log-in ada first-secret");
    assert!(message(with_ada("other-secret").command(2, late)).contains("no such email"));
}

/// For a node, a hash with the cost of tests is as outdated as an imported one.
#[test]
fn overlapping_logins_match_although_the_first_replaces_the_hash() {
    let (mut rig, line) = (with_ada("first-secret"), "log-in ada first-secret");
    let [first, second] = [1, 2].map(|salt| sealed_with(&rig, line, HashCost::OF_NODES, salt));
    assert_eq!(rig.command(2, first), Ok(Reply::Integer(1)));
    assert_eq!(rig.command(3, second.clone()), Ok(Reply::Integer(1)));
    assert!(message(with_ada("other-secret").command(2, second)).contains("no such email"));
}

fn careless(cluster_version: u32) -> Rig {
    let mut rig = Rig::new();
    let log = Log::bootstrapped(vec![component("tests/fixtures/careless")]);
    rig.follow(&log.with_cluster_version(cluster_version));
    rig
}

fn run(rig: &mut Rig, line: &str) -> Outcome {
    let command = sealed(rig, line);
    rig.command(1, command)
}

#[test]
fn a_strict_command_that_ignores_its_attempt_fails() {
    let mut rig = careless(VERSION_STRICT);
    run(&mut rig, "sign-up ada first-secret").unwrap();
    for (password, fails) in [("first-secret", true), ("wrong", true), ("", false)] {
        let body = format!(r#"{{"name":"ada","password":"{password}"}}"#);
        let ignored = run(&mut rig, &format!("peek false {body}")).map_err(|it| it.code);
        assert_eq!(ignored.err(), fails.then_some(RejectionCode::Trapped));
        run(&mut rig, &format!("peek true {body}")).unwrap();
    }
}

#[test]
fn a_strict_command_that_changes_or_removes_a_hash_must_end_logins() {
    for version in [VERSION_STRICT - 1, VERSION_STRICT] {
        let mut rig = careless(version);
        for (line, is_mistake) in [
            ("sign-up ada first-secret", false),
            ("reset ada other-secret true", false),
            ("reset ada third-secret false", true),
            ("join 1 ada", false),
            ("dissolve 1", true),
        ] {
            match run(&mut rig, line) {
                Ok(_) => assert!(!is_mistake || version < VERSION_STRICT, "{line}"),
                Err(trap) => {
                    assert!(is_mistake && version == VERSION_STRICT, "{line}: {trap}");
                    assert!(trap.message.contains("`logOutAll`"), "{trap}");
                }
            }
        }
    }
}

#[test]
fn the_replacement_of_an_outdated_hash_needs_no_logout() {
    let mut rig = careless(VERSION_STRICT);
    run(&mut rig, "sign-up ada first-secret").unwrap();
    let line = r#"enter {"name":"ada","password":"first-secret"}"#;
    let login = sealed_with(&rig, line, HashCost::OF_NODES, 1);
    rig.command(2, login).unwrap();
}

#[test]
fn a_command_makes_no_login_after_a_wrong_attempt() {
    let mut rig = careless(VERSION_STRICT);
    let mut run = |line: &str| {
        let command = sealed(&rig, line);
        rig.command(1, command)
    };
    run("sign-up ada first-secret").unwrap();
    run("log-in ada first-secret").unwrap();
    for line in ["log-in ada wrong", "log-in eve first-secret"] {
        let trap = run(line).unwrap_err();
        assert_eq!(trap.code, RejectionCode::Trapped);
        assert!(trap.message.contains("`matches`"), "{}", trap.message);
    }
    assert_eq!(rig.call(2, "log-out ada"), Ok(Reply::Integer(2)));
}

#[test]
fn a_plugin_cannot_call_a_command_with_a_password() {
    let outcome = with_ada("first-secret").call(2, "run call passwords.log-in [ ada right ]");
    assert!(message(outcome).contains("only clients can call it"));
}
