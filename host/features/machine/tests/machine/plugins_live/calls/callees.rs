//! Callees that are migrated, have tables or databases, or were built by a released hostd.

use std::io::Read as _;
use std::sync::Arc;

use hostd_machine::Engine;
use hostd_protocol::{Command, RejectionCode};

use super::super::cluster::{Cluster, result, tally, tally_keys, tally_steps};
use super::{allow, caller, run, shown};
use crate::common::{Disk, Rig, call, call_once, code, component, engine, integer};

#[test]
fn a_callee_whose_writes_wait_postpones_commands_timers_and_transactions() {
    let mut cluster = Cluster::new(vec![caller('x'), caller('a'), tally()]);
    cluster.call("tally.fill a 0 500").unwrap();
    let principal = || "test".to_owned();
    let session = integer(&cluster.one(Command::OpenSession {
        principal: principal(),
    })) as u64;
    cluster.upgrade(&tally_steps()).unwrap();
    while cluster.call("tally.stamp").is_ok() {
        cluster.one(Command::Work).unwrap();
    }
    let line = "relay-x.run put k 1 try relay-a.run [ try tally.count [ command 1 ] ]";
    let once = call_once(line, session, 1);
    assert_eq!(code(&cluster.one(once.clone())), &RejectionCode::Migrating);
    assert_eq!(run(&mut cluster, "keys call tally.total [ a7 ]"), "[[] 1]");

    let begin = Command::Transaction {
        principal: principal(),
        calls: 2,
        seen: Vec::new(),
    };
    let outcomes = cluster.batch(vec![begin, call("relay-a.run put k 1"), call(line)]);
    assert_eq!(code(&outcomes[0]), &RejectionCode::Migrating);

    run(&mut cluster, "later [ call tally.count [ timer 1 ] ]");
    let wake = |cluster: &mut Cluster| {
        cluster.time += 1_000_000_000;
        integer(&cluster.one(Command::Wake))
    };
    assert_eq!([wake(&mut cluster), wake(&mut cluster)], [1, 1]);
    cluster.work();
    assert_eq!([wake(&mut cluster), wake(&mut cluster)], [1, 0]);
    assert_eq!(integer(&cluster.total("timer")), 1);
    assert_eq!(shown(&cluster.one(once)), "[[1]]");
}

#[test]
fn writes_of_callees_reach_their_migrations_and_new_indexes() {
    let orders = component("tests/fixtures/orders");
    let mut cluster = Cluster::new(vec![caller('x'), tally(), orders]);
    cluster.call("tally.fill b 0 1500").unwrap();
    cluster.call("orders.place-many 1500").unwrap();
    assert_eq!(result(&cluster.upgrade(&tally_keys())), "migrating");
    cluster
        .upgrade(&component("tests/fixtures/orders-next"))
        .unwrap();
    let mut steps = 0;
    while cluster.info().migration.is_some() {
        cluster.one(Command::Work).unwrap();
        steps += 1;
        let script =
            r#"call tally.count [ a 1 ] call orders.place-all [ [{"customer":"ada","total":1}] ]"#;
        assert_eq!(
            run(&mut cluster, script),
            format!("[{steps} [{}]]", 1500 + steps)
        );
    }
    assert!(steps > 1);
    cluster.work();
    assert_eq!(integer(&cluster.total("a")), steps);
    let checked = shown(&cluster.rig.query("orders.check-indexes"));
    assert_eq!(checked, format!("[1.1.0 {}]", 1500 + steps));
}

#[test]
fn callees_exchange_and_empty_their_databases_with_the_command() {
    let tenants = component("tests/fixtures/tenants");
    let mut cluster = Cluster::new(vec![caller('x'), caller('a'), tenants]);
    let swap = "call tenants.swap [ 1 2 ]";
    let values = "call tenants@1.value [ 0 ] call tenants@2.value [ 0 ]";
    let script = format!(
        "call tenants@1.fill [ 0 1 ] try relay-a.run [ {swap} reject ] {values} {swap} {values}"
    );
    assert_eq!(
        run(&mut cluster, &script),
        "[ok !as_asked filled nil ok nil filled]"
    );
    assert_eq!(run(&mut cluster, &format!("{swap} reject")), "!as_asked");
    assert_eq!(run(&mut cluster, values), "[nil filled]");

    // So many keys are not removed one by one: the database gets another key space, here twice.
    let clear = "call tenants@2.fill [ 0 20001 ] call tenants@2.clear [ ]";
    let before = cluster.rig.machine.overlay_bytes();
    assert_eq!(
        run(&mut cluster, &format!("{clear} {clear} {values}")),
        "[ok ok ok ok nil nil]"
    );
    assert!(
        cluster.rig.machine.overlay_bytes() < before + 10_000,
        "no row of them is stored"
    );
    cluster.work();
    assert_eq!(shown(&cluster.rig.query("tenants@2.value after")), "");
}

/// A node of a cluster that hostd 0.2.0 ran, with the plugins of that release.
fn released() -> Rig {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/cluster/stories/data/831100d.tar.zst"
    );
    let archive = zstd::Decoder::new(std::fs::File::open(path).unwrap());
    let mut archive = tar::Archive::new(archive.unwrap());
    let mut files = archive.entries().unwrap().map(Result::unwrap);
    let state = files.find(|file| file.path().unwrap().ends_with("state.redb"));
    let mut bytes = Vec::new();
    state
        .expect("a node's state")
        .read_to_end(&mut bytes)
        .unwrap();
    let engine = Engine::clone(&engine()).with_user_cache();
    Rig::with_engine(Arc::new(engine), Disk::of(bytes))
}

#[test]
#[cfg_attr(
    not(all(target_arch = "x86_64", target_env = "gnu")),
    ignore = "the state is of that target"
)]
fn released_builds_are_callees() {
    let mut rig = released();
    let install = Command::Install {
        principal: "admin".into(),
        component: caller('x'),
    };
    let engine = Engine::identity();
    for command in [Command::Engine { engine }, install] {
        rig.command(0, command).unwrap();
    }
    let mut run = |script: &str| shown(&rig.call(0, &format!("relay-x.run {script}")));
    let tickets = run("call ticket.ticket [ ] call ticket.ticket [ ]");
    let tickets: Vec<i64> = tickets
        .trim_matches(['[', ']'])
        .split(' ')
        .map(|one| one.parse().unwrap())
        .collect();
    assert_eq!(tickets[1], tickets[0] + 1);
    assert_eq!(run("call log.append [ audit a b ] reject"), "!as_asked");
    assert!(run("call log.append [ audit c ] call log.read [ audit 0 ]").contains('c'));
    let script = "call kv@3.set [ k v ] call kv@3.get [ k ] call kv.get [ k ] try kv@3.lpop [ k ] call kv.blpop [ none 0 ]";
    assert_eq!(run(script), "[ok v nil !WRONGTYPE nil]");
    // kv remembers which scripts it has found in its state.
    let evalsha = "kv.evalsha [ 63143b6f8007b98c53ca2149822777b3566f9241 0 ]";
    let script = format!("call kv.script [ load return ] call {evalsha} reject");
    assert_eq!(run(&script), "!as_asked");
    assert_eq!(run(&format!("try {evalsha}")), "[!NOSCRIPT]");

    for rule in ["test write /", "plugin:relay-x write /own"] {
        rig.command(0, allow(rule)).unwrap();
    }
    let outcome = rig.call(
        0,
        "relay-x.run try kv.set [ /own/k v ] try kv.set [ /other v ]",
    );
    assert_eq!(shown(&outcome), "[ok !permission_denied]");
}
