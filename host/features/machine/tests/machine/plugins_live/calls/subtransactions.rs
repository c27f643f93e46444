//! What a call leaves, what it sees, and who learns of it.

use std::collections::BTreeSet;
use std::sync::mpsc;

use hostd_protocol::outbox::{Delivery, Endpoint, HttpResponse, OutboxChange};
use hostd_protocol::{ChangeEvent, Command, Reply};

use super::{cluster, look, run, shown};
use crate::common::call;

#[test]
fn a_callee_sees_what_earlier_calls_wrote_to_it() {
    let mut cluster = cluster("xab");
    run(&mut cluster, "call relay-b.run [ put old 0 put gone 0 ]");
    let script = "put own 1 \
        call relay-a.run [ put k 1 call relay-b.run [ put new 2 delete gone ] ] \
        call relay-a.run [ get k call relay-b.run [ put newest 3 keys ] ] \
        call relay-b.look [ get new get gone keys ]";
    assert_eq!(
        run(&mut cluster, script),
        "[[[]] [1 [[new newest old]]] [2 nil [new newest old]]]"
    );
    assert_eq!(look(&cluster, 'b', "keys"), "[[new newest old]]");
    assert_eq!(look(&cluster, 'x', "keys"), "[[own]]");
    cluster.others_agree_after("relay-x.run call relay-a.run [ put snapshot 1 ]");
}

#[test]
fn a_callee_that_fails_leaves_nothing_and_its_caller_goes_on() {
    let mut cluster = cluster("xab");
    for (end, code) in [("reject", "as_asked"), ("panic", "trapped")] {
        let script = format!(
            "call relay-a.run [ put k kept ] \
             try relay-a.run [ put k lost later [ panic ] call relay-b.run [ put k lost ] {end} ] \
             call relay-a.run [ get k call relay-b.look [ keys ] ]"
        );
        let expected = format!("[[] !{code} [kept [[]]]]");
        assert_eq!(run(&mut cluster, &script), expected);
        let stored = look(&cluster, 'a', "get k call relay-b.look [ keys ]");
        assert_eq!(stored, "[kept [[]]]");
        assert_eq!(cluster.rig.machine.views().latest().next_timer(), None);
    }
    cluster.others_agree_after("relay-x.run try relay-a.run [ panic ]");
}

#[test]
fn a_caller_that_fails_and_any_other_trap_leave_nothing() {
    let mut cluster = cluster("xab");
    let inner = |step| format!("try relay-a.run [ try relay-b.run [ put k 1 {step} ] ]");
    for (end, code) in [
        ("reject".into(), "!as_asked"),
        ("panic".into(), "!trapped"),
        (inner("spin"), "!fuel_exhausted"),
        (inner("descend 1000000 [ ]"), "!trapped"),
    ] {
        let script = format!("put k 1 call relay-a.run [ put k 1 ] {end}");
        assert_eq!(run(&mut cluster, &script), code, "{end}");
        for letter in "xab".chars() {
            assert_eq!(look(&cluster, letter, "keys"), "[[]]", "{end}");
        }
    }
    assert_eq!(run(&mut cluster, &inner("get k")), "[[[1]]]");
}

#[test]
fn calls_have_the_time_of_the_command_and_random_numbers_of_their_own() {
    let mut cluster = cluster("xa");
    let mut distinct = |step: &str| {
        let script = format!("{step} call relay-a.run [ {step} ] call relay-a.look [ {step} ]");
        let results = run(&mut cluster, &script).replace(['[', ']'], "");
        let results = results.split(' ').map(str::to_owned);
        results.collect::<BTreeSet<_>>()
    };
    assert_eq!(distinct("now").len(), 1);
    assert_eq!(distinct("random").len(), 3);
    assert_eq!(
        distinct("who"),
        ["plugin:relay-x".into(), "test".into()].into()
    );
}

#[test]
fn watchers_get_all_plugins_changes_with_one_revision_and_events_in_order() {
    let mut cluster = cluster("xa");
    run(&mut cluster, "call relay-a.run [ put old 1 ]");
    let script = "publish 1 call relay-a.run [ delete old publish 2 ] try relay-a.run [ publish lost reject ] \
        put own 1 publish 3";
    // What a timer's callee removes has not expired.
    run(&mut cluster, &format!("later [ {script} ]"));
    cluster
        .log
        .batch(cluster.time + 5_000_000, vec![Command::Wake]);
    let applied = cluster.rig.apply(cluster.log.0.last().unwrap());
    let [changed] = &applied.changed[..] else {
        panic!("{:?}", applied.changed)
    };
    let changed = changed.read();
    let changes = changed.changes.iter().map(|change| match &change.event {
        ChangeEvent::Put { key, .. } => format!("{} +{}", change.plugin, key.escape_ascii()),
        ChangeEvent::Delete { expired, .. } => format!("{} expired {expired}", change.plugin),
        ChangeEvent::Published { topic, .. } => format!("{} {topic}", change.plugin),
        ChangeEvent::Renewed => unreachable!(),
    });
    assert_eq!(
        changes.collect::<Vec<_>>().join(", "),
        "relay-x +own, relay-a expired false, relay-x 1, relay-a 2, relay-x 3"
    );
    assert_eq!(applied.events.len(), 3);
}

#[test]
fn a_transaction_notices_a_key_that_callees_have_made_and_removed() {
    let mut cluster = cluster("xa");
    let view = cluster.rig.machine.views().latest();
    let seen = view.see(0, b"k").unwrap().unwrap();
    run(&mut cluster, "call relay-a.run [ put k 1 ]");
    run(&mut cluster, "call relay-a.run [ delete k ]");
    let begin = Command::Transaction {
        principal: "test".into(),
        calls: 1,
        seen: vec![seen],
    };
    let outcomes = cluster.batch(vec![begin, call("relay-x.run who")]);
    assert_eq!(outcomes[0], Ok(Reply::Nil));
}

#[test]
fn callees_make_requests_and_handlers_make_calls() {
    let mut cluster = cluster("xa");
    let mut endpoint = Endpoint::new("out", vec!["http://127.0.0.1:1".into()]);
    endpoint.plugins = ["relay-x".into(), "relay-a".into()].into();
    let add = Command::Outbox {
        principal: "admin".into(),
        change: OutboxChange::SetEndpoint(endpoint).into(),
    };
    cluster.one(add).unwrap();
    let (sink, records) = mpsc::channel();
    let sink = Box::new(move |record| sink.send(record).unwrap());
    cluster.rig.machine.record(sink);
    let script = "send [ call relay-a.run [ put first 1 ] ] try relay-a.run [ send [ put lost 1 ] reject ] \
        call relay-a.run [ send [ put second 1 ] ] send [ call relay-a.run [ put third 1 ] ]";
    assert_eq!(run(&mut cluster, script), "[!as_asked []]");
    let requests = records.recv().unwrap().requests;
    let senders: Vec<_> = requests.iter().map(|request| &request.plugin).collect();
    assert_eq!(senders, ["relay-x", "relay-a", "relay-x"]);
    for request in requests {
        let response = HttpResponse {
            status: 200,
            headers: Vec::new(),
            body: Vec::new().into(),
            truncated: false,
        };
        let delivery = Delivery {
            endpoint: request.endpoint,
            id: request.id,
            attempts: 1,
            outcome: Ok(response),
        };
        assert_eq!(shown(&cluster.one(Command::Respond(delivery.into()))), "1");
    }
    assert_eq!(look(&cluster, 'a', "keys"), "[[first second third]]");
}

#[test]
fn the_record_of_a_command_has_its_calls_and_says_which_took_effect() {
    let mut cluster = cluster("xab");
    let (sink, records) = mpsc::channel();
    let sink = Box::new(move |record| sink.send(record).unwrap());
    cluster.rig.machine.record(sink);
    let script = "put x 1 try relay-a.run [ call relay-b.run [ put lost 1 ] reject ] \
        call Relay-A.run [ put a 1 call relay-b.run [ put b 1 ] ] try kv.del [ k ]";
    run(&mut cluster, script);
    let record = records.recv().unwrap();
    let calls = record.nested.iter().map(|call| {
        let keys = call
            .writes
            .iter()
            .map(|one| one.key.escape_ascii().to_string());
        let (keys, outcome) = (keys.collect::<String>(), shown(&call.outcome));
        let (depth, arguments) = (call.depth, call.arguments.len());
        let name = format!("{}.{}", call.plugin, call.command);
        format!(
            "{depth} {name} {arguments} {outcome} ({keys}) {}",
            call.took_effect
        )
    });
    assert_eq!(
        calls.collect::<Vec<_>>(),
        [
            "1 relay-a.run 8 !as_asked () false",
            "2 relay-b.run 3 [] (lost) false",
            "1 relay-a.run 10 [[]] (a) true",
            "2 relay-b.run 3 [] (b) true",
            "1 kv.del 0 !permission_denied () false",
        ]
    );
    assert_eq!(record.writes.len(), 1);
    let fuel: Vec<u64> = record.nested.iter().map(|call| call.fuel).collect();
    assert!(record.fuel > fuel[0] + fuel[2] && fuel[2] > fuel[3] && fuel[3] > 0);
    // The metrics have each unit of fuel once, under the plugin that used it.
    let view = cluster.rig.machine.views().latest();
    let used: Vec<u64> = view
        .catalogue()
        .usage_metrics()
        .map(|(_, one)| one.fuel())
        .collect();
    assert_eq!(
        (used.iter().sum(), used[1]),
        (record.fuel, fuel[1] + fuel[3])
    );
}
