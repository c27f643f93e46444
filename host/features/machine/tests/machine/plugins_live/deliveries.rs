//! Deliveries of webhooks, and who else can call handlers. Those of `beat` reply how many have taken effect.

use hostd_machine::Engine;
use hostd_protocol::{
    Claims, Command, Limits, Once, PolicyChange, Principal, RejectionCode, Reply,
    cluster_version::VERSION_TYPED_CALLERS,
};

use super::cluster::{Cluster, as_text};
use crate::common::{Log, Rig, call, code, component, integer};

const DAY_NS: u64 = 24 * 3_600 * 1_000_000_000;
const STRIPE: &str = r#"{"signature":"stripe"}"#;

fn cluster(limits: Limits, components: Vec<Vec<u8>>) -> Cluster {
    install(Cluster::with_limits(Vec::new(), limits), components)
}

fn install(mut cluster: Cluster, components: Vec<Vec<u8>>) -> Cluster {
    let mut data = Box::new(hostd_schema::bundled_zones());
    data.zones.retain(|zone| zone.0 == "Europe/Berlin");
    cluster
        .one(Command::Zones {
            principal: None,
            data,
        })
        .unwrap();
    for component in components {
        let principal = String::new();
        cluster
            .one(Command::Install {
                principal,
                component,
            })
            .unwrap();
    }
    cluster
}

fn beat() -> Vec<u8> {
    component("tests/fixtures/beat")
}

/// A call whose last word is also its key.
fn call_as(identity: &str, claims: Option<&str>, line: &str) -> Command {
    let mut call = call(line);
    if let Command::Call {
        principal, once, ..
    } = &mut call
    {
        *principal = as_text(&Principal::new(identity, claims.map(Claims::new).as_ref()));
        *once = line.rsplit(' ').next().map(|word| Once::Key(word.into()));
    }
    call
}

fn delivery(body: &str) -> Command {
    call_as("webhook:stripe", Some(STRIPE), &format!("stripe {body}"))
}

#[test]
fn a_delivery_is_remembered_for_seven_days_also_at_the_limit() {
    let limits = Limits {
        once_keys_max: 2,
        ..Limits::default()
    };
    let mut cluster = cluster(limits, vec![beat()]);
    assert_eq!(integer(&cluster.one(delivery("a"))), 1);
    cluster.time += DAY_NS;
    assert_eq!(integer(&cluster.one(delivery("b"))), 2);
    cluster
        .upgrade(&component("tests/fixtures/beat-next"))
        .unwrap();
    cluster.time += 6 * DAY_NS - 1_000_000_000;
    cluster.checkpoint();
    assert_eq!(code(&cluster.one(delivery("c"))), &RejectionCode::NoSpace);
    assert_eq!(integer(&cluster.one(delivery("a"))), 1);
    cluster.time += 1_000_000_000;
    assert_eq!(integer(&cluster.one(delivery("a"))), 3);
    assert_eq!(integer(&cluster.one(delivery("b"))), 2);
    cluster.time += DAY_NS;
    cluster.checkpoint();
    assert_eq!(integer(&cluster.one(delivery("c"))), 4);
    assert_eq!(integer(&cluster.one(delivery("a"))), 3);
    cluster.others_agree_after("set-broken hooks true");
}

#[test]
fn a_typed_caller_needs_its_version_and_is_the_same_caller_as_before() {
    let log = Log::bootstrapped(Vec::new()).with_cluster_version(VERSION_TYPED_CALLERS - 1);
    let (mut rig, time) = (Rig::new(), 2_000_000);
    rig.follow(&log);
    let mut cluster = install(Cluster { rig, log, time }, vec![beat()]);
    let typed = |body| {
        let mut command = delivery(body);
        if let Command::Call { principal, .. } = &mut command {
            *principal = Principal::new("webhook:stripe", Some(&Claims::new(STRIPE)));
        }
        command
    };
    assert_eq!(integer(&cluster.one(delivery("a"))), 1);
    assert_eq!(
        code(&cluster.one(typed("b"))),
        &RejectionCode::InvalidArgument
    );
    let engine = Engine::identity();
    cluster.one(Command::Engine { engine }).unwrap();
    assert_eq!(integer(&cluster.one(typed("a"))), 1);
    assert_eq!(integer(&cluster.one(typed("b"))), 2);
    // A node that has not applied the new version yet still sends the text.
    assert_eq!(integer(&cluster.one(delivery("b"))), 2);
}

#[test]
fn a_redelivery_from_github_runs_once_across_the_upgrade_from_version_13() {
    let log = Log::bootstrapped(Vec::new()).with_cluster_version(13);
    let (mut rig, time) = (Rig::new(), 2_000_000);
    rig.follow(&log);
    let mut cluster = install(
        Cluster { rig, log, time },
        vec![component("tests/fixtures/web")],
    );
    let github = |line: &str| call_as("webhook:github", Some(r#"{"signature":"github"}"#), line);
    assert_eq!(integer(&cluster.one(github("github old"))), 1);
    let spelt = cluster.one(github(r#"by-body {"baseRef":"a"}"#));
    assert_eq!(spelt, Ok(Reply::Text("2".into())));
    let engine = Engine::identity();
    cluster.one(Command::Engine { engine }).unwrap();
    let spelt = cluster.one(github(r#"by-body {"baseRef":"b"}"#));
    assert_eq!(spelt, Ok(Reply::Text("3b".into())));
    // A key without an id comes from a node that has not seen the upgrade yet.
    for (key, number) in [
        ("old\ta", 1),
        ("new\tb", 4),
        ("new", 4),
        ("new\tc", 5),
        ("new\tb", 4),
    ] {
        assert_eq!(
            integer(&cluster.one(github(&format!("github {key}")))),
            number,
            "{key}"
        );
        cluster.checkpoint();
    }
    cluster.time += 7 * DAY_NS;
    assert_eq!(integer(&cluster.one(github("github old\ta"))), 6);
    assert_eq!(integer(&cluster.one(github("github new"))), 7);
    cluster.others_agree_after("set-broken hooks true");
}

#[test]
fn an_answer_with_an_error_has_no_effect_and_is_not_remembered() {
    let mut cluster = cluster(Limits::default(), vec![beat()]);
    for (asked, status) in [(503, 503), (400, 400), (202, 202), (200, 202), (500, 202)] {
        let outcome = cluster.one(call_as(
            "webhook:stripe",
            Some(STRIPE),
            &format!("answer {asked} a"),
        ));
        let Ok(Reply::Map(fields)) = outcome else {
            panic!("{outcome:?}");
        };
        assert_eq!(fields[0].1, Reply::Integer(status));
        assert_eq!(fields[2].1, Reply::Bytes(b"a 1".to_vec()));
    }
    let at_another_handler = cluster.one(delivery("a"));
    assert_eq!(
        code(&at_another_handler),
        &RejectionCode::Rejected("duplicate".into())
    );
}

#[test]
fn a_handler_runs_only_for_the_signature_that_it_declares() {
    let mut cluster = cluster(Limits::default(), vec![beat()]);
    assert_eq!(integer(&cluster.one(delivery("a"))), 1);
    for refused in [
        call("stripe a"),
        // Users or certificates with such names.
        call_as("webhook:stripe", None, "stripe a"),
        call_as(&format!("webhook:stripe\0{STRIPE}"), None, "stripe a"),
        // Deliveries that were verified for another version of the plugin.
        call_as(
            "webhook:stripe",
            Some(r#"{"signature":"github"}"#),
            "stripe a",
        ),
        call_as("webhook:other", Some(STRIPE), "stripe a"),
        call_as("webhook:stripe", Some(STRIPE), "set-broken hooks true"),
    ] {
        let outcome = cluster.one(refused.clone());
        assert_eq!(
            code(&outcome),
            &RejectionCode::PermissionDenied,
            "{refused:?}"
        );
    }
    cluster
        .one(call_as("webhook:stripe", None, "set-broken hooks false"))
        .unwrap();
    let transaction = Command::transaction("admin".into(), 1, Vec::new());
    let outcomes = cluster.batch(vec![transaction, call("stripe b")]);
    assert_eq!(code(&outcomes[0]), &RejectionCode::PermissionDenied);
    assert_eq!(integer(&cluster.one(delivery("b"))), 2);
}

#[test]
fn no_plugin_calls_a_handler_and_only_admins_call_a_scheduled_one() {
    let mut caller = component("tests/fixtures/caller");
    for (declared, instead) in [
        ("tally.count", "beat.stripe"),
        ("tally.total", "beat.minute"),
    ] {
        while let Some(at) = caller
            .windows(declared.len())
            .position(|it| it == declared.as_bytes())
        {
            caller[at..at + declared.len()].copy_from_slice(instead.as_bytes());
        }
    }
    let mut cluster = cluster(Limits::default(), vec![beat(), caller]);
    let due = "2025-01-01T00:00:00Z";
    for (command, why) in [
        ("stripe", "handles a webhook"),
        ("minute", "runs on a schedule"),
    ] {
        let refused = cluster
            .call(&format!("relay-x.run call beat.{command} [ {due} ]"))
            .unwrap_err();
        assert!(refused.message.contains(why), "{refused}");
    }
    let change = PolicyChange::Allow(vec!["writer write /".parse().unwrap()]);
    cluster
        .one(Command::Policy {
            principal: "admin".into(),
            change,
        })
        .unwrap();
    let by_hand = |identity| call_as(identity, None, &format!("minute {due}"));
    assert_eq!(
        code(&cluster.one(by_hand("writer"))),
        &RejectionCode::PermissionDenied
    );
    cluster.one(by_hand("admin")).unwrap();
}

#[test]
fn exact_routes_and_the_cookie_need_cluster_version_15() {
    for (cluster_version, is_allowed) in [(14, false), (15, true)] {
        let log = Log::bootstrapped(Vec::new()).with_cluster_version(cluster_version);
        let (mut rig, time) = (Rig::new(), 2_000_000);
        rig.follow(&log);
        let mut cluster = install(
            Cluster { rig, log, time },
            vec![component("tests/fixtures/web")],
        );
        let answer = cluster.one(call("post-answer 200 hostd-login hostd_login_a"));
        assert_eq!(answer.is_ok(), is_allowed, "{answer:?}");
        let (principal, component) = (String::new(), component("tests/fixtures/exact"));
        match cluster.one(Command::Install {
            principal,
            component,
        }) {
            // hostd 0.5.0 knows all of its imports, and says the same.
            Err(refusal) => assert!(
                !is_allowed && refusal.message.contains("schema cannot be used"),
                "{refusal}"
            ),
            Ok(_) => assert!(is_allowed),
        }
    }
}
