//! End users call plugins, which learn their subjects and claims. Live queries depend on what a plugin has asked.

use hostd_machine::{Budget, Dependencies, Engine, Query, QueryTime};
use hostd_protocol::cluster_version::VERSION_END_USERS;
use hostd_protocol::{Claims, Command, Once, PolicyChange, Principal};
use serde_bytes::ByteBuf;

use super::{Cluster, allow, caller, cluster, shown};
use crate::common::{Log, Rig, call, engine, hostile};
use crate::plugins_live::cluster::as_text;

const ADA: &str = "jwt:auth0|5f";
const CLAIMS: Option<&str> = Some(r#"{"email":"ada@example.com","roles":["staff"]}"#);

fn by(identity: &str, claims: Option<&str>, line: &str) -> Command {
    let mut command = call(line);
    if let Command::Call { principal, .. } = &mut command {
        *principal = as_text(&Principal::new(identity, claims.map(Claims::new).as_ref()));
    }
    command
}

fn with_id(mut command: Command, id: Once) -> Command {
    if let Command::Call { once, .. } = &mut command {
        *once = Some(id);
    }
    command
}

fn open_cluster(letters: &str) -> Cluster {
    let mut cluster = cluster(letters);
    for rule in [
        "jwt:* call relay-x.*",
        "jwt::staff:* call relay-x.*",
        "* write /",
    ] {
        cluster.one(allow(rule)).unwrap();
    }
    cluster
}

fn with_query<T>(script: &str, run: impl FnOnce(Query<'_>) -> T) -> T {
    let arguments: Vec<_> = script.split(' ').map(ByteBuf::from).collect();
    run(Query {
        principal: ADA,
        claims: CLAIMS.map(Claims::new).as_ref(),
        plugin: Some("relay-x"),
        command: "look",
        arguments: &arguments,
    })
}

/// Runs a script as a live query of Ada.
fn live(cluster: &Cluster, script: &str) -> (String, Dependencies) {
    let view = cluster.rig.machine.views().latest();
    let ran = with_query(script, |query| view.query_tracked(query, Budget::Full));
    let (outcome, _, dependencies) = ran.unwrap();
    (shown(&outcome), dependencies)
}

#[test]
fn writes_and_reads_see_subject_and_claims_and_callees_do_not() {
    let mut cluster = open_cluster("xa");
    let own = "who subject claim email claim roles claim name";
    let script = format!("{own} call relay-a.look [ who subject claim email ]");
    let expected =
        r#"[jwt:auth0|5f auth0|5f ada@example.com ["staff"] nil [plugin:relay-x nil nil]]"#;
    let write = by(ADA, CLAIMS, &format!("relay-x.run {script}"));
    let begin = Command::transaction(ADA.into(), 1, Vec::new());
    let outcomes = cluster.batch(vec![write.clone(), begin, write]);
    let outcomes: Vec<_> = outcomes.iter().map(shown).collect();
    assert_eq!(outcomes, [expected, "ok", expected]);
    assert_eq!(live(&cluster, &script).0, expected);
    for (identity, expected) in [
        ("ada", "[nil nil]"),
        ("jwt:bob", "[bob nil]"),
        ("jwt::staff:bob", "[:staff:bob nil]"),
    ] {
        let write = by(identity, None, "relay-x.run subject claim email");
        assert_eq!(shown(&cluster.one(write)), expected);
    }
    cluster.others_agree_after("relay-x.run put a 1");
}

#[test]
fn a_retry_with_other_claims_gets_the_first_outcome() {
    let mut cluster = open_cluster("x");
    let principal = ADA.to_owned();
    let session = shown(&cluster.one(Command::OpenSession { principal }));
    let numbered = Once::Session {
        session: session.parse().unwrap(),
        sequence: 1,
        acknowledged: 0,
    };
    for id in [numbered, Once::Key("key".into())] {
        for claims in [CLAIMS, Some(r#"{"email":"new"}"#), None] {
            let write = with_id(by(ADA, claims, "relay-x.run claim email"), id.clone());
            assert_eq!(shown(&cluster.one(write)), "[ada@example.com]");
        }
    }
}

#[test]
fn a_live_query_depends_only_on_what_it_has_asked() {
    let cluster = open_cluster("xa");
    let now = cluster.rig.machine.time();
    let depends = |script: &str| {
        let (reply, on) = live(&cluster, script);
        (reply, on.asked_caller, on.has_read_clock, on.deadline)
    };
    assert_eq!(
        depends("get a keys"),
        ("[nil []]".into(), false, false, None)
    );
    assert_eq!(depends("claim name"), ("[nil]".into(), true, false, None));
    assert_eq!(depends("subject"), ("[auth0|5f]".into(), true, false, None));
    let (soon, later) = (now + 1, now + 9);
    assert_eq!(
        depends(&format!(
            "passed {now} passed {later} call relay-a.look [ passed {soon} ]"
        )),
        ("[1 0 [0]]".into(), false, false, Some(soon))
    );

    // An ordinary read waits for the log only if the time may have come meanwhile.
    let view = cluster.rig.machine.views().latest();
    let is_answered = |latest| {
        let ask = |query: Query<'_>| view.query_at(QueryTime::UpTo(latest), query, Budget::Full);
        with_query(&format!("passed {later}"), ask)
            .unwrap()
            .is_some()
    };
    assert!(is_answered(later - 1) && !is_answered(later));
}

#[test]
fn end_users_begin_with_their_cluster_version() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]).with_cluster_version(VERSION_END_USERS - 1));
    let mut time = 2_000_000;
    let mut run = |rig: &mut Rig, command| {
        time += 1_000;
        shown(&rig.command(time, command))
    };
    let put = |key: &str| by("jwt:al", None, &format!("put {key} 1"));
    let user = || Command::Policy {
        principal: "admin".into(),
        change: PolicyChange::PutUser {
            name: "jwt:al".into(),
            secret: [7; 32],
        },
    };
    assert_eq!(run(&mut rig, put("any")), "ok");
    assert_eq!(run(&mut rig, user()), "[]");
    run(&mut rig, allow("jwt:al write {subject}"));
    assert_eq!(run(&mut rig, put("{subject}")), "ok");
    assert_eq!(run(&mut rig, put("al")), "!permission_denied");

    let engine = Engine::identity();
    assert_eq!(run(&mut rig, Command::Engine { engine }), "ok");
    for _ in ["running", "restarted"] {
        assert_eq!(run(&mut rig, put("al")), "ok");
        for refused in [put("{subject}"), put("alice"), user()] {
            assert_eq!(run(&mut rig, refused), "!permission_denied");
        }
        rig.checkpoint(0);
        rig = rig.restart();
    }
}

#[test]
fn an_end_user_gets_nothing_in_a_cluster_without_rules() {
    let mut cluster = cluster("x");
    let principal = ADA.to_owned();
    for command in [
        by(ADA, CLAIMS, "run who"),
        Command::OpenSession { principal },
    ] {
        assert_eq!(shown(&cluster.one(command)), "!permission_denied");
    }
    assert_eq!(live(&cluster, "who").0, "!permission_denied");
    let view = cluster.rig.machine.views().latest();
    let spec = view.catalogue().command(None, "look").unwrap().spec;
    assert!(view.authorize(ADA, &spec, &[ByteBuf::from("who")]).is_err());
}

#[test]
fn only_a_plugin_that_asks_imports_claims_and_deadlines() {
    let imports = |component: &[u8]| {
        [&b"hostd:plugin/claims"[..], b"hostd:plugin/deadlines"]
            .map(|name| component.windows(name.len()).any(|part| part == name))
    };
    assert_eq!(imports(&caller('x')), [true; 2]);
    assert_eq!(imports(&hostile()), [false; 2]);
    let oldest = engine().compile(&hostile()).unwrap().cluster_version_min();
    assert!(oldest < VERSION_END_USERS);
}
