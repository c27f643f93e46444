//! The rows of logins: their bounds, their end, and what is kept of their tokens.

use std::sync::Arc;

use hostd_machine::{Budget, Engine, Input, Position, Query, QueryTime, View, login_has_ended};
use hostd_protocol::cluster_version::{VERSION_LOGINS, VERSION_STRICT, VERSION_TYPED_CALLERS};
use hostd_protocol::logins::UserLogins;
use hostd_protocol::{
    Command, Once, Outcome, PluginChange, PolicyChange, Principal, RejectionCode, Reply,
};

use super::cluster::{Cluster, as_text, change};
use super::deploys::App;
use super::request_ids::restored;
use crate::common::{Log, Rig, call, call_once, code, component, integer};

const SECOND: u64 = 1_000_000_000;

fn accounts() -> Vec<u8> {
    component("tests/fixtures/accounts")
}

fn view(rig: &Rig) -> Arc<View> {
    rig.machine.views().latest()
}

pub(super) fn token(outcome: Outcome) -> String {
    match outcome {
        Ok(Reply::Text(token)) => token,
        other => panic!("expected a token, got {other:?}"),
    }
}

pub(super) fn works(rig: &Rig, token: &str) -> bool {
    view(rig).logins().find(token, 0).unwrap().is_some()
}

fn keys(cluster: &Cluster) -> u64 {
    view(&cluster.rig).plugins().list()[0].keys
}

/// A call as a node logs it for a client with this token.
fn with_token(rig: &Rig, token: &str, line: &str) -> Command {
    let login = view(rig).logins().find(token, 0).unwrap().unwrap();
    let mut command = call(line);
    if let Command::Call { principal, .. } = &mut command {
        *principal = Principal::new(&login.identity, Some(&login.claims));
        if rig.machine.cluster_version() < VERSION_TYPED_CALLERS {
            *principal = as_text(principal);
        }
    }
    command
}

pub(super) fn allow(rules: &[&str]) -> Command {
    let rules = rules.iter().map(|rule| rule.parse().unwrap());
    Command::Policy {
        principal: "admin".into(),
        change: PolicyChange::Allow(rules.collect()),
    }
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::new(vec![accounts()]);
    let rules = [
        "test admin",
        "jwt::accounts:* call accounts.leave",
        "jwt::accounts:* exact call accounts.note {sub}",
    ];
    cluster.one(allow(&rules)).unwrap();
    cluster
}

#[test]
fn a_write_is_checked_when_it_is_applied_and_the_log_has_no_token() {
    let mut cluster = cluster();
    let token = token(cluster.call("enter 42 60"));
    let lines = ["note 7 a", "note 42 a", "leave", "note 42 b"];
    let outcomes = cluster.batch(
        lines
            .map(|line| with_token(&cluster.rig, &token, line))
            .into(),
    );
    assert_eq!(*code(&outcomes[0]), RejectionCode::PermissionDenied);
    assert_eq!(
        outcomes[1..],
        [Ok(Reply::Ok), Ok(Reply::Ok), Err(login_has_ended())]
    );
    let commands = cluster.log.0.last().unwrap();
    assert!(!format!("{commands:?}").contains(&token[20..]));
    cluster.others_agree_after("enter 1 60");
}

#[test]
fn a_read_that_may_be_after_the_expiry_needs_the_exact_time() {
    let mut cluster = cluster();
    cluster
        .one(allow(&["jwt::accounts:* call accounts.me"]))
        .unwrap();
    let token = token(cluster.call("enter 42 60"));
    let view = view(&cluster.rig);
    let login = view.logins().find(&token, 0).unwrap().unwrap();
    let query = Query {
        principal: &login.identity,
        claims: Some(&login.claims),
        plugin: None,
        command: "me",
        arguments: &[],
    };
    let read = |time| {
        view.query_at(time, query, Budget::Short)
            .unwrap()
            .map(|it| it.0)
    };
    assert!(matches!(
        read(QueryTime::UpTo(login.expires - 1)),
        Some(Ok(_))
    ));
    assert_eq!(read(QueryTime::UpTo(u64::MAX)), None);
    assert_eq!(
        read(QueryTime::At(login.expires)),
        Some(Err(login_has_ended()))
    );
}

#[test]
fn a_user_has_few_logins_and_expired_ones_go() {
    let mut cluster = cluster();
    let oldest = token(cluster.call("enter 42 3600"));
    cluster.call("enter 42 1").unwrap();
    let others: Vec<_> = (0..30)
        .map(|_| token(cluster.call("enter 42 60")))
        .collect();
    let full = keys(&cluster);
    cluster.time += 2 * SECOND;
    cluster.call("enter 42 60").unwrap();
    assert!(works(&cluster.rig, &oldest), "an expired login goes first");
    cluster.call("enter 42 60").unwrap();
    assert!(!works(&cluster.rig, &oldest) && works(&cluster.rig, &others[0]));
    cluster
        .one(allow(&["jwt::accounts:* call accounts.enter"]))
        .unwrap();
    let renewal = with_token(&cluster.rig, &others[0], "enter 42 60");
    cluster.one(renewal).unwrap();
    assert!(works(&cluster.rig, &others[0]), "the caller's login stays");
    assert!(!works(&cluster.rig, &others[1]));
    assert_eq!(keys(&cluster), full);
    cluster.time += 61 * SECOND;
    cluster.checkpoint();
    assert_eq!(keys(&cluster), 1, "only the counts of ended logins stay");
}

#[test]
fn logins_share_the_quota_of_their_plugin_which_refuses_no_logout() {
    let mut cluster = cluster();
    let token = token(cluster.call("enter 42 60"));
    let limit = |keys| {
        let (plugin, values) = (
            Some("accounts".into()),
            vec![("keys_max".into(), Some(keys))],
        );
        change(PluginChange::Limit { plugin, values })
    };
    cluster.one(limit(keys(&cluster))).unwrap();
    for refused in [
        call("enter 7 60"),
        with_token(&cluster.rig, &token, "note 42 a"),
    ] {
        assert_eq!(*code(&cluster.one(refused)), RejectionCode::NoSpace);
    }
    cluster.one(limit(1)).unwrap();
    assert_eq!(
        cluster.one(with_token(&cluster.rig, &token, "leave")),
        Ok(Reply::Ok)
    );
}

#[test]
fn an_admin_a_removal_and_a_restore_end_logins() {
    let mut cluster = cluster();
    let [one, other] = ["enter 1 60", "enter 2 60"].map(|line| token(cluster.call(line)));
    let end = |principal: &str| Command::EndLogins {
        principal: principal.into(),
        logins: UserLogins {
            plugin: "accounts".into(),
            user: "1".into(),
        },
    };
    assert_eq!(
        *code(&cluster.one(end("default"))),
        RejectionCode::PermissionDenied
    );
    assert_eq!(integer(&cluster.one(end("admin"))), 1);
    assert!(!works(&cluster.rig, &one) && works(&cluster.rig, &other));

    cluster.checkpoint();
    let mut successor = restored(&cluster.rig, "successor");
    assert!(!works(&successor, &other));
    let new = token(successor.call(cluster.time + 1, "enter 2 60"));
    successor.machine.publish();
    assert!(works(&successor, &new));

    let generations = view(&cluster.rig).logins().generations().unwrap();
    let (plugin, purge) = ("accounts".into(), false);
    cluster
        .one(change(PluginChange::Remove { plugin, purge }))
        .unwrap();
    cluster.upgrade(&accounts()).unwrap();
    assert!(!works(&cluster.rig, &other));
    let after = view(&cluster.rig).logins().generations().unwrap();
    assert!(generations.iter().zip(after).all(|(old, new)| *old != new));
    assert!(cluster.work() > 0, "the rows are deleted");
}

#[test]
fn no_retry_and_no_replay_shows_a_token() {
    let mut cluster = cluster();
    let principal = "test".into();
    let session = integer(&cluster.one(Command::OpenSession { principal })).cast_unsigned();
    let mut keyed = call("enter 42 60");
    if let Command::Call { once, .. } = &mut keyed {
        *once = Some(Once::Key("guessed".into()));
    }
    for command in [keyed, call_once("enter 42 60", session, 1)] {
        token(cluster.one(command.clone()));
        assert_eq!(*code(&cluster.one(command)), RejectionCode::ReplyForgotten);
    }
    let mut replay = cluster.rig.machine.replay_source().begin(0).unwrap();
    let mut shown = String::new();
    for (index, entry) in (1..).zip(&cluster.log.0) {
        let (applied, records) = replay
            .apply(Position { term: 1, index }, Input::Entry(entry.clone()))
            .unwrap();
        let outcomes: Vec<_> = records.into_iter().map(|it| it.outcome).collect();
        shown = format!("{shown}{:?}", (applied.outcomes, outcomes));
    }
    assert_eq!(shown.matches("hostd_login_").count(), 4, "{shown}");
    assert_eq!(shown.matches("hostd_login_***").count(), 4, "{shown}");
}

fn at_version(fixture: &str, cluster_version: u32, rules: &[&str]) -> Cluster {
    let log = Log::bootstrapped(vec![component(&format!("tests/fixtures/{fixture}"))]);
    let (mut rig, log) = (Rig::new(), log.with_cluster_version(cluster_version));
    rig.follow(&log);
    let time = SECOND;
    let mut cluster = Cluster { rig, log, time };
    cluster.one(allow(rules)).unwrap();
    cluster
}

#[test]
fn a_visitors_reply_with_a_new_secret_is_not_kept() {
    for version in [VERSION_STRICT - 1, VERSION_STRICT] {
        let mut cluster = at_version("wasi", version, &["* call wasi.*"]);
        let uuid = "7d0c5f0e3b9a4c1e8f26a5b4d3c2e1f0";
        for (who, line, key, is_kept) in [
            ("default", "draw-bytes 16", "1", version < VERSION_STRICT),
            ("default", "draw-bytes 16", uuid, true),
            ("default", "times", "2", true),
            ("backend", "draw-bytes 16", "3", true),
        ] {
            let mut keyed = call(line);
            if let Command::Call {
                principal, once, ..
            } = &mut keyed
            {
                (*principal, *once) = (who.into(), Some(Once::Key(key.into())));
            }
            let first = cluster.one(keyed.clone()).unwrap();
            let expected = is_kept.then_some(first);
            assert_eq!(
                cluster.one(keyed).map_err(|it| it.code),
                expected.ok_or(RejectionCode::ReplyForgotten),
                "{who} {line}"
            );
        }
    }
}

#[test]
fn an_answer_that_clears_the_cookie_ends_only_its_login() {
    for version in [VERSION_STRICT - 1, VERSION_STRICT] {
        let rules = ["test admin", "jwt::careless:* call careless.*"];
        let mut cluster = at_version("careless", version, &rules);
        let [own, other] = ["ada", "bob"].map(|name| {
            let line = format!("sign-up {name} first-secret");
            token(cluster.one(crate::passwords::sealed(&cluster.rig, &line)))
        });
        for (line, stays) in [("dissolve 1", true), ("leave", version < VERSION_STRICT)] {
            cluster.one(with_token(&cluster.rig, &own, line)).unwrap();
            assert_eq!(works(&cluster.rig, &own), stays, "{line}");
            assert!(works(&cluster.rig, &other));
        }
    }
}

#[test]
fn the_user_007_cannot_name_the_integer_key_7() {
    let rules = ["test admin", "jwt:* exact call careless.join {subject}"];
    let mut cluster = at_version("careless", VERSION_STRICT, &rules);
    for (line, expected) in [
        ("join 7 ada", RejectionCode::PermissionDenied),
        ("join 007 ada", RejectionCode::InvalidArgument),
    ] {
        let mut command = call(line);
        if let Command::Call { principal, .. } = &mut command {
            *principal = "jwt:007".into();
        }
        assert_eq!(*code(&cluster.one(command)), expected);
    }
}

#[test]
fn a_plan_says_what_rules_reach_and_whose_data_users_would_get() {
    let mut cluster = Cluster::new(Vec::new());
    let rules = "ci admin;jwt::accounts:* read notes/{sub};jwt::staff:* read notes/{sub}";
    let app = App::new("app", rules).with(accounts(), "");
    let plan = app.plan(&cluster);
    let notes: String = plan.changes.iter().map(|it| &*it.note).collect();
    assert!(notes.contains("reaches accounts (table notes)"), "{notes}");
    let warnings = plan.warnings.concat();
    assert!(warnings.contains("users 42 of both") && !warnings.contains("earlier issuer"));
    let earlier = ["ci admin", "jwt::accounts:1 observe"];
    cluster.one(allow(&earlier)).unwrap();
    assert!(
        app.plan(&cluster)
            .warnings
            .concat()
            .contains("earlier issuer")
    );
}

#[test]
fn a_name_that_no_issuer_can_have_and_an_older_cluster_refuse_the_plugin() {
    // The code has the name as text, or as a constant in LEB128.
    let forms = |name: [u8; 8]| {
        let bits = u64::from_le_bytes(name);
        [
            name,
            std::array::from_fn(|at| (bits >> (7 * at)).to_le_bytes()[0] | 0x80),
        ]
    };
    let mut renamed = accounts();
    for (old, new) in forms(*b"accounts").iter().zip(forms(*b"acc_unts")) {
        while let Some(at) = renamed.windows(8).position(|it| it == old) {
            renamed[at..at + 8].copy_from_slice(&new);
        }
    }
    let refused = Cluster::new(Vec::new()).upgrade(&renamed).unwrap_err();
    assert!(refused.message.contains("is an issuer"), "{refused}");

    let (mut rig, log) = (
        Rig::new(),
        Log::bootstrapped(Vec::new()).with_cluster_version(VERSION_LOGINS - 1),
    );
    rig.follow(&log);
    let mut older = Cluster {
        rig,
        log,
        time: SECOND,
    };
    assert!(older.upgrade(&accounts()).is_err());
    assert!(older.one(allow(&["jwt:* read {sub}"])).is_err());
    let engine = Engine::identity();
    older.one(Command::Engine { engine }).unwrap();
    older.upgrade(&accounts()).unwrap();
}
