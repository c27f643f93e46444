//! What a new recording contains. Each part takes the usual way and the ways that fail.

mod deploys;
mod logins;
mod passwords;
mod queries;
mod refusals;
mod steps;

use hostd_protocol::erasure::Round;
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::outbox::{Delivery, Endpoint, HttpResponse, OutboxChange, Selection};
use hostd_protocol::rows::bulk::{self, Action, BulkChange, LaterWrites, Phase, Staged, Stepped};
use hostd_protocol::rows::write::{self, Expect, Keep, Part, Purpose, Write};
use hostd_protocol::timers::{JobCancellation, TimerQuery};
use hostd_protocol::{
    Batch, Claims, Command, Entry, Limits, Once, Outcome, PluginChange, PolicyChange, Principal,
    RejectionCode, Revision, Skipped, TimerAction, TimerChange,
};
use serde_json::{Value, json};

use super::{Step, TARGET, instructions, open};
use crate::common::{Disk, Rig, call, call_once, component, integer};
use crate::plugins_live::accounting::plugin::{Rule, Version};
use crate::plugins_live::accounting::{self, cancel, migration, options, table, with_field};
use crate::plugins_live::cluster::{activate, change, digest, upload};
use crate::plugins_live::settings::set;

const SECOND_NS: u64 = 1_000_000_000;

/// Runs the scenario with the newest cluster version.
pub(super) fn record() -> Vec<Step> {
    let mut log = Recorder {
        rig: open(&crate::common::engine(), Disk::default()),
        steps: Vec::new(),
        time: 1_800_000_000 * SECOND_NS,
    };
    let engine = crate::common::engine().with_target_name(TARGET);
    let identity = engine.honours().last();
    log.one(Command::Bootstrap {
        cluster: "recorded".into(),
        engine: identity.expect("a version").clone(),
        limits: Limits {
            fuel_per_command: 20_000_000,
            ..Limits::default()
        },
    });
    for part in [
        single_instructions,
        tables,
        traps_and_limits,
        timers,
        jobs,
        request_ids,
        nested_calls_and_outbox,
        migrations,
        tables_in_the_host,
        rows_of_an_admin,
        converted_values,
        joins_and_removed_fields,
        bad_status,
        schedules,
        webhooks,
        settings,
        verdicts,
        relations,
        refined_indexes,
        exact_routes,
        loops_and_ranges,
        whole_tables,
        cancelled_jobs,
        rate_limits,
        refusals::record,
        logins::record,
        passwords::record,
        deploys::record,
        steps::record,
        queries::record,
        erasure,
        access_rules,
    ] {
        part(&mut log);
        log.checkpoint();
    }
    log.steps
}

fn single_instructions(log: &mut Recorder) {
    // The real `orders` inherits a timer from it, and has no handler.
    log.activate(&instructions::component("orders"));
    instructions::calls().for_each(|line| log.calls(&line));
}

fn tables(log: &mut Recorder) {
    log.install("orders");
    log.wake_after(0);
    log.calls(
        "place-many 550; place-many 550; place ada 5 a@x; pay 2; note hello; remove-order 9; pay 9",
    );
    log.calls(
        r#"place-all [{"customer":"bo","total":6}]; place-all [{"total":1}]; place ada 4294967296"#,
    );
    log.one(Command::Dates {
        correction: -3_000_000_000,
    });
    log.calls("place ada 7; order 1; orders-of ada");
    log.install("orders-broken");
    // A unique index fails, and then is built beside writes.
    log.calls("set-email 3 a@x");
    log.install("orders-next");
    log.work();
    log.calls("set-email 3");
    log.install("orders-next");
    log.one(Command::Work);
    log.calls("pay 4; remove-order 5; set-email 1090 b@x");
    log.work();
    log.calls("place bo 1 b@x; cancel 6");
    // The first rollback would misread a variant.
    log.install("orders");
    log.remove("orders", true);
    log.install("orders");
    log.calls("place twin 1; place twin 2; place-many 550; place-many 550; note kept");
    // A field comes, goes and returns.
    for version in ["orders-next", "orders", "orders-next", "orders"] {
        log.install(version);
        log.work();
    }
    // Two rows get the same key at the first attempt.
    log.install("orders-migrated");
    log.work();
    log.calls("remove-order 1");
    log.install("orders-migrated");
    log.one(Command::Work);
    log.calls("pay 3; remove-order 4; place late 8");
    log.work();
    log.calls("order 3; place ada 9");
    log.install("orders");
    log.remove("orders", false);
    log.install("orders-broken");
    log.activate(b"not a component");
}

fn verdicts(log: &mut Recorder) {
    log.install("audited");
    // The fee of the migration overdraws the account at the first attempt.
    for call in ["audited.open 1 0", "audited.mint 1 5"] {
        log.calls(call);
        log.install("audited-next");
        log.work();
    }
    log.remove("audited", true);
}

/// The retry gets its first reply until the second round drops that. A round that another has overtaken changes nothing.
fn erasure(log: &mut Recorder) {
    log.install("tally");
    log.keyed("erased", None, "tally.count erased 1");
    let mut follows = 0;
    for _ in 0..3 {
        let round = Command::Erase(Round {
            follows,
            waited_ns: 3_600 * SECOND_NS,
            held_since: u64::MAX,
        });
        log.batch(vec![round; 2]);
        follows = log.steps.len() as u64;
        log.keyed("erased", None, "tally.count erased 1");
    }
    log.remove("tally", true);
}

/// It comes last, because the other parts have no rules.
fn access_rules(log: &mut Recorder) {
    log.install("hostile");
    let rules = ["test exact call hostile.put a", "test write b"];
    for principal in ["admin", "test", "default"] {
        log.one(Command::Policy {
            principal: principal.into(),
            change: PolicyChange::Allow(rules.map(|rule| rule.parse().unwrap()).into()),
        });
    }
    log.calls("put a 1; put a/5 1; put b/5 1; put it's 1; count");
    for rule in [
        "jwt:* write a",
        "jwt::b:* write b",
        "jwt::b:* admin",
        "jwt::*:al write a",
    ] {
        log.one(Command::Policy {
            principal: "admin".into(),
            change: PolicyChange::Allow(vec![rule.parse().unwrap()]),
        });
    }
    for mut command in ["put a 2", "put b 2"].map(call) {
        if let Command::Call { principal, .. } = &mut command {
            *principal = "jwt::b:al".into();
        }
        log.one(command);
    }
}

fn traps_and_limits(log: &mut Recorder) {
    log.install("hostile");
    log.calls(
        "count; count; nan; draw; draws 100; time; address; hash-order; hoard 3000000; spin 1000; recurse 100;
         panic; count; unreachable; read-out-of-bounds; write-out-of-bounds; spin-out-of-bounds 1000; spin-forever;
         recurse-forever; hoard 100000000; std-time; reject; miss; malformed two; deep-reply 1000; large-key 5000;
         large-value 8400000; large-timer 5000; put a 1; delete a; fill 50; walk VALUES; empty; walk; host-calls 10;
         publish 3 10; log 2 10; put a; spin x; no-such-command",
    );
    log.calls("recurse 40000; recurse 50000");
    let (position, part) = (0, Skipped::Work);
    log.batch(vec![
        call("count"),
        call("count"),
        Command::Skip { position, part },
    ]);
}

fn timers(log: &mut Recorder) {
    for id in [
        "plain", "panic", "reject", "forever", "again", "past", "fork-2", "draw-1", "gated-1",
    ] {
        log.calls(&format!("timer {id} 500"));
    }
    log.calls("storm 300");
    for seconds in [0, 1, 0, 0] {
        log.wake_after(seconds);
    }
    log.calls("cancel again; cancel past; put gated-1 open");
    for action in [TimerAction::Retry, TimerAction::Drop] {
        log.one(Command::Timers {
            principal: "admin".into(),
            change: TimerChange {
                action,
                plugin: "hostile".into(),
                ids: None,
            },
        });
        log.work();
        log.wake_after(1);
    }
    // A handler without space is tried again, until it counts as failed.
    log.calls("timer draw-2 0");
    log.limit("hostile", "keys_max", Some(1));
    for _ in 0..8 {
        log.wake_after(40);
    }
    log.calls("timer plain 0");
    log.remove("hostile", false);
    log.wake_after(1);
}

fn jobs(log: &mut Recorder) {
    log.install("tables");
    log.calls(
        "tables.fill 0 20; tables.note one; tables.note two; expire 1 1s; expire 1 3s; expire 2 1s",
    );
    log.wake_after(2);
    log.wake_after(2);
    log.remove("tables", false);
}

fn request_ids(log: &mut Recorder) {
    log.install("tally");
    for line in [
        "tally@1.count a 1",
        "tally@1.count a 1",
        "tally@2.count a 1",
        "count a 1",
        "tally@1.count b 1",
    ] {
        log.keyed("one", None, line);
    }
    for plugin in ["tally@1", "tally@1", "tally@2"] {
        log.keyed("two", Some(plugin), "count a 1");
    }
    let principal = || "test".to_owned();
    let session = integer(log.one(Command::OpenSession {
        principal: principal(),
    })) as u64;
    for keys_max in [Some(1), None] {
        log.limit("tally", "keys_max", keys_max);
        log.keyed("full", None, "count c 1");
        log.one(call_once("count d 1", session, 1));
        log.checkpoint();
    }
    for (session, sequence) in [
        (session, 2),
        (session, 2),
        (session, 9_000),
        (session + 1, 1),
    ] {
        log.one(call_once("count e 1", session, sequence));
    }
    let transaction = Command::transaction(principal(), 2, Vec::new());
    log.batch(vec![transaction, call("count f 1"), call("count f x")]);
    log.one(Command::CloseSession {
        principal: principal(),
        session,
    });
    log.one(call_once("count e 1", session, 3));
    for _ in 0..3 {
        log.wake_after(700);
        log.keyed("one", None, "tally@1.count a 1");
    }
}

fn nested_calls_and_outbox(log: &mut Recorder) {
    log.install("caller");
    log.calls("run call tally.count [ n 1 ] who now random; run call tally.count [ n 1 ] reject");
    log.calls("run try tally.count [ n x ] try kv.get [ n ] try tally.stamp [ ]; run send [ ]");
    let endpoint = Endpoint {
        plugins: ["relay-x".to_owned()].into(),
        ..Endpoint::new("out", vec!["https://example.com".into()])
    };
    let plain = || OutboxChange::SetEndpoint(endpoint.clone());
    let with = |name: &str| {
        OutboxChange::SetEndpointWith(endpoint.clone(), [(name, "a")].into_iter().collect())
    };
    for change in [
        plain(),
        with("unknown"),
        with("oauth-scope"),
        with("secret-url"),
        plain(),
    ] {
        log.outbox(change);
    }
    log.calls("run send [ put answered yes ]; run send [ panic ]; run send [ send [ ] ]");
    log.checkpoint();
    for (id, status) in [(1, 200), (1, 200), (2, 401), (3, 409)] {
        log.respond("out", id, status);
    }
}

fn migrations(log: &mut Recorder) {
    log.calls("tally.fill k 0 1200; wake-at 500");
    for name in ["reject", "trap"] {
        log.calls(&format!("count {name} 1"));
        log.install("tally-keys");
        log.work();
        log.calls(&format!("drop-name {name}"));
    }
    log.limit("tally", "data_bytes_max", Some(10_000));
    log.install("tally-keys");
    log.work();
    log.limit("tally", "data_bytes_max", None);
    // After these steps, each is in the middle of the keys. Writes go on beside the first, and wait for the second.
    for (version, steps) in [("tally-keys", 1), ("tally-steps", 6)] {
        log.install(version);
        for _ in 0..steps {
            log.one(Command::Work);
        }
        log.calls("count k1 1; drop-name k10; count z 1");
        log.keyed(version, None, "count y 1");
        log.wake_after(1);
        log.install("tally");
        log.install(version);
        log.work();
        log.keyed(version, None, "count y 1");
        log.calls("stamp; count k1 1; wake-at 500");
    }
    log.install("tally");
}

fn tables_in_the_host(log: &mut Recorder) {
    // The last post does not fit into the shared buffer.
    for (version, id, size) in [("posts-own", 1, 1), ("posts", 2, 2), ("posts", 3, 2_100)] {
        log.install(version);
        log.work();
        let post = json!({"id": id, "slug": "s".repeat(size), "score": -0.0, "labels": ["a", "l".repeat(size)]});
        log.calls(&format!("posts.put {post}"));
    }
    log.calls(
        "probe; renumber 2 4; renumber 4 1; posts.delete 3; author ada a@x b@x; author bo b@x; inflate cy photo 20000;
         inflate cy name 5000; inflate cy email 5000; inflate cy emails 5000; inflate cy mentors 200",
    );
}

fn rows_of_an_admin(log: &mut Recorder) {
    let import = |from| {
        Purpose::Import(write::Step {
            from,
            total: 3,
            ..write::Step::default()
        })
    };
    let stale = Revision::start_of(1);
    for (purpose, expect, posts) in [
        (Purpose::Put, Expect::Present, &[(1, "ss"), (4, "s")][..]),
        (Purpose::Put, Expect::Any, &[(5, "e"), (6, "s")]),
        (Purpose::Put, Expect::Absent, &[(1, "a")]),
        (import(2), Expect::Absent, &[(8, "h")]),
        (import(0), Expect::AbsentOrSkip, &[(1, "a"), (7, "g")]),
        (import(0), Expect::AbsentOrSkip, &[(1, "a"), (7, "g")]),
        (import(2), Expect::Absent, &[(8, "h")]),
        (Purpose::Undo(stale), Expect::Revision(stale), &[(8, "i")]),
        (Purpose::Undo(stale), Expect::Any, &[(8, "h"), (99, "z")]),
        (Purpose::Delete, Expect::Any, &[(7, ""), (70, "")]),
    ] {
        let rows = posts
            .iter()
            .map(|(id, slug)| json!({"id": id, "slug": slug, "labels": [slug]}));
        log.write_rows(["posts", "posts"], purpose, expect, rows);
    }
    log.remove("posts", false);
}

/// Conversions that give all rows the same value, which may or may not count as a loss.
fn converted_values(log: &mut Recorder) {
    let row = |ty: &str| with_field(accounting::record([]), "token", json!(ty));
    for (ty, token) in [
        ("f64", "(i64.reinterpret_f64 (f64.const nan))"),
        ("f64", "(i64.reinterpret_f64 (f64.const inf))"),
        ("f64", "(i64.reinterpret_f64 (f64.const 7))"),
        ("f64", "(i64.const 0)"),
        // The text "Infinity".
        ("text", "(i64.const 0x7974696e69666e49)"),
    ] {
        let first = Version {
            state_version: 1,
            tables: vec![table('a', row("text"))],
            ..Version::default()
        };
        log.activate(&first.component());
        log.put_rows(
            "a",
            (1..=30).map(|id| json!({"id": id, "token": format!("{id},99")})),
        );
        let next = Version {
            number: 2,
            state_version: 2,
            tables: vec![table('a', row(ty))],
            conversions: vec![json!({"table": "a", "into": "a", "old": row("text")})],
            rules: vec![Rule {
                from: 'a',
                into: 'a',
                token: Some(token),
                ..Rule::default()
            }],
            ..Version::default()
        };
        log.limit("app", "fuel_per_command", Some(1_000_000));
        log.activate(&next.component());
        log.one(Command::Work);
        log.put_rows("a", [json!({"id": 1, "token": "meanwhile"})]);
        log.work();
        log.upgrade(&next, options(true, false));
        log.remove("app", true);
    }
}

fn joins_and_removed_fields(log: &mut Recorder) {
    let row = |fields: &[&str], at: &str| with_field(accounting::record(fields), "at", json!(at));
    let mails = accounting::record(&["mail"]);
    let version = |number, row| Version {
        number,
        state_version: 1,
        tables: vec![table('a', row), table('b', mails.clone())],
        ..Version::default()
    };
    log.activate(&version(1, row(&["phone"], "time")).component());
    log.put_rows(
        "a",
        (1..=3).map(|id| json!({"id": id, "phone": "555", "at": "2040-06-01T09:00:00Z"})),
    );
    log.put_rows("b", (2..=4).map(|id| json!({"id": id, "mail": "a@x"})));
    for (number, fields, consent) in [
        (2, &[][..], options(false, false)),
        (3, &["phone"], options(false, false)),
        (3, &["phone"], options(false, true)),
        (4, &[], options(false, false)),
        (5, &["phone"], options(true, false)),
    ] {
        log.upgrade(&version(number, row(fields, "time")), consent);
    }
    log.upgrade(&version(6, row(&[], "timestamp")), options(false, false));
    let old = with_field(row(&[], "timestamp"), "b", json!({"option": mails}));
    let mut joined = Version {
        number: 7,
        state_version: 2,
        tables: vec![table('a', row(&["mail"], "timestamp"))],
        conversions: vec![json!({"tables": ["a", "b"], "into": "a", "old": old})],
        rules: vec![Rule {
            from: 'a',
            into: 'a',
            join: Some('b'),
            fields: vec![("at", "at"), ("mail", "mail")],
            ..Rule::default()
        }],
        ..Version::default()
    };
    log.activate(&joined.component());
    log.one(cancel("app"));
    // One row is joined to no other.
    log.upgrade(&joined, options(false, false));
    joined.conversions[0]["drops"] = json!(["b"]);
    log.upgrade(&joined, options(false, false));
}

fn bad_status(log: &mut Recorder) {
    log.install("charges");
    log.outbox(OutboxChange::SetEndpoint(Endpoint {
        plugins: ["charges".to_owned()].into(),
        ..Endpoint::new("payments", vec!["https://example.com".into()])
    }));
    log.calls("charges.pay 7 900");
    for status in [401, 402] {
        for id in 1..=6 {
            let endpoint = "payments".into();
            log.one(Command::FirstAttempt { endpoint, id });
            log.respond("payments", id, status);
        }
        log.outbox(OutboxChange::Retry(Selection {
            endpoint: "payments".into(),
            ids: (1..=6).collect(),
        }));
        log.checkpoint();
    }
    // The first has no effect, because the pauses have changed since.
    log.batch(
        [0, u64::MAX]
            .map(|after| Command::PauseMoved { after })
            .into(),
    );
    log.outbox(OutboxChange::Resume(None));
}

fn schedules(log: &mut Recorder) {
    // It is refused while the cluster has no time zones.
    log.install("beat");
    for rules in ["Europe/Berlin", "UTC"] {
        let mut data = Box::new(hostd_schema::bundled_zones());
        data.zones.retain(|zone| zone.0 == rules);
        data.zones[0].0 = "Europe/Berlin".into();
        let principal = Some("admin".into());
        log.one(Command::Zones { principal, data });
        log.install("beat");
        log.wake_after(70);
        log.calls("set-broken changed true");
    }
    log.install("beat-next");
    log.wake_after(5);
    log.remove("beat", true);
    log.install("web");
    log.wake_after(3 * 86_400);
    log.calls("local Europe/Berlin 2027-03-28T01:30:00Z; start-of Europe/Berlin 2027-03-28; start-of Mars 2027-03-28");
}

fn settings(log: &mut Recorder) {
    log.install("tariff");
    for change in ["fee=300 hold=5 api_key=k", "hold=6 fee=19.99", "fees=1"] {
        log.one(set(change));
        log.calls("tariff.charge");
    }
    // It is refused while `hold` has a value, and its migration refuses a new one.
    log.install("tariff-next");
    log.one(set("hold mode=closed"));
    log.install("tariff-next");
    log.one(set("hold=5"));
    log.work();
    log.calls("tariff.migrated");
    log.remove("tariff", true);
}

fn relations(log: &mut Recorder) {
    log.install("sales-loose");
    log.calls("sales.customer 1 gold 2; sales.order 1 1 9.99 3; sales.order 2 1 -0.5 1; sales.order 3 1 0.001 0");
    // The first upgrade finds an orphan.
    for version in ["sales", "sales", "sales-next"] {
        log.install(version);
        log.work();
        log.calls("sales.customer 2 bronze; sales.token 2; sales.reorder 1");
    }
    log.calls("sales.order 3 7 1 0; sales.drop-customer 1; sales.drop-customer 2; sales.renumber 1 5; sales.drop-order 1");
    log.remove("sales", true);
}

fn refined_indexes(log: &mut Recorder) {
    log.install("members-loose");
    log.calls("members.member 1 A İẞΣ@X owner; members.member 2 A ißσ@x guest; members.member 3 A Ⱥς@x owner 300");
    // The first upgrade finds a duplicate.
    for _ in 0..2 {
        log.install("members");
        log.work();
        log.calls("members.member 2 A ißσ@x guest 44");
    }
    log.calls(
        "members.member 2 A ißσ@x guest; members.member 3 A Ⱥς@x owner; members.member 1 A İẞΣ@x guest; members.member 3 A Ⱥς@x owner;
         members.find A IßΣ@x; members.starting A ⱥ; members.list A I; members.size A; members.groups A; members.with-parts X ⱥς;
         members.drop-member 1",
    );
    let row = json!({"id": 4, "team": "A", "mail": "ⱥς@X", "parts": [], "role": "guest"});
    log.write_rows(["members", "members"], Purpose::Put, Expect::Any, [row]);
    log.remove("members", true);
}

fn exact_routes(log: &mut Recorder) {
    log.install("exact");
    for name in ["Ada", "", "!2000", "!9000"] {
        let id = name.len();
        log.calls(&format!(
            r#"exact.add-person {{"id":{id},"name":"{name}","joined":"2025-01-31T12:00:00Z"}}"#
        ));
    }
    log.calls(r#"exact.change-person 3 {"bio":null}; exact.echo-change {"name":"a"}; exact.enter hostd_login_a; exact.enter a"#);
    log.remove("exact", true);
}

fn loops_and_ranges(log: &mut Recorder) {
    log.activate(&component("tests/conformance/model/rust"));
    let ops = |kind: &str, ids: std::ops::Range<i32>| {
        let item = |id: i32| json!({"id": id, "price": (id != 3).then_some(id), "tags": []});
        let ops = ids.map(|id| json!({"kind": kind, "by": 7, "item": item(id)}));
        json!({"ops": ops.collect::<Value>()})
    };
    let plan = json!({"order": "price", "to": {"value": 100, "closed": true}, "prefix": "", "reverse": false});
    let (fill, next, raise) = (ops("put", 1..12), ops("next", 0..2), ops("raise", 0..2));
    log.calls(&format!(
        "model.change {fill}; model.change {next}; model.walk {plan} {raise}; model.load 1 0 0 0 15"
    ));
    log.remove("model", true);
}

fn whole_tables(log: &mut Recorder) {
    let customers = ["sales", "customers"];
    let row = |id: u64| json!({"id": id, "name": "", "tier": "gold"});
    let newest = |log: &Recorder| {
        let kept = log.rig.machine.views().latest().bulk().kept_rows();
        kept.last().unwrap().id
    };
    log.install("sales");
    log.calls("sales.customer 1 gold; sales.order 1 1 9.99 3");
    // The first staging lacks the customer of the order.
    for first in [2, 1] {
        let (table, sequence) = ("customers".into(), Some(9));
        log.bulk(Action::Begin {
            tables: vec![Staged { table, sequence }],
            content: [first as u8; 16],
            total: 2,
        });
        let id = newest(log);
        let staged = Purpose::Import(bulk::first_step(id, 2));
        log.write_rows(customers, staged, Expect::Any, [first, 3].map(row));
        for only_if_empty in [true, false] {
            log.bulk(Action::Swap { id, only_if_empty });
        }
    }
    log.calls("sales.customer 4 bronze");
    let id = newest(log);
    for later in [LaterWrites::Refuse, LaterWrites::Displace] {
        log.bulk(Action::Revert { id, later });
    }
    log.bulk(Action::Discard(newest(log)));
    log.bulk(Action::Reserve {
        table: "customers".into(),
        above: 20,
        count: 2,
    });
    let import = Purpose::Import(write::Step {
        total: 3,
        ..write::Step::default()
    });
    log.write_rows(customers, import, Expect::Any, [1, 21, 22].map(row));
    log.calls("sales.customer 22 bronze");
    let id = newest(log);
    for later in [LaterWrites::Refuse, LaterWrites::Leave] {
        log.bulk(Action::Revert { id, later });
    }
    log.calls("sales.token 1; sales.token 21; sales.token 22");
    log.remove("sales", true);
}

fn cancelled_jobs(log: &mut Recorder) {
    log.activate(&component("plugins/recipes/fanout"));
    log.calls("fanout.join news ada bob cy; fanout.send news hello BATCH 1");
    log.wake_after(0);
    let query = TimerQuery::new(Some("fanout"), false);
    let page = log.rig.machine.views().latest().timers().page(&query, 0);
    let jobs = JobCancellation {
        plugin: "fanout".into(),
        ids: vec![page.unwrap().unwrap().timers.remove(0).id],
    };
    // The second time, the job has ended.
    for jobs in [jobs.clone(), jobs] {
        let principal = "admin".into();
        log.one(Command::CancelJobs { principal, jobs });
        log.wake_after(1);
    }
    log.remove("fanout", true);
}

fn rate_limits(log: &mut Recorder) {
    // It imports `pending`.
    log.activate(&component("plugins/recipes/branch"));
    let endpoint = Endpoint {
        plugins: ["branch".to_owned()].into(),
        ..Endpoint::new("warehouse", vec!["https://example.com".into()])
    };
    for rate in ["100/s", "often"] {
        let options = [("rate", rate)].into_iter().collect();
        log.outbox(OutboxChange::SetEndpointWith(endpoint.clone(), options));
    }
    log.remove("branch", true);
}

fn webhooks(log: &mut Recorder) {
    let deliver = |log: &mut Recorder, style: &str, body: &str| {
        let mut command = call(&format!("{style} {body}"));
        if let Command::Call {
            principal, once, ..
        } = &mut command
        {
            let claims = json!({"signature": style}).to_string();
            *principal = Principal::new(&format!("webhook:{style}"), Some(&Claims::new(claims)));
            *once = Some(Once::Key(blake3::hash(body.as_bytes()).to_string()));
        }
        log.one(command);
    };
    log.calls("github unsigned; set-broken hooks true");
    deliver(log, "github", "add");
    log.calls("set-broken hooks false");
    // The last round comes after the deliveries are forgotten.
    for days in [0, 6, 2] {
        log.wake_after(days * 86_400);
        for style in ["github", "stripe", "standard"] {
            for body in ["add", "remove", "add"] {
                deliver(log, style, body);
            }
        }
    }
    log.remove("web", false);
}

struct Recorder {
    rig: Rig,
    steps: Vec<Step>,
    time: u64,
}

impl Recorder {
    fn apply(&mut self, entry: Entry) -> &[Outcome] {
        self.time += 1_000_000;
        let step = Step::apply(&mut self.rig, entry);
        println!("{}", step.describe());
        self.steps.push(step);
        &self.steps.last().unwrap().outcomes
    }

    fn batch(&mut self, commands: Vec<Command>) -> &[Outcome] {
        self.apply(Entry::Batch(Batch {
            time: self.time,
            seed: u128::from(self.time).to_le_bytes(),
            commands,
        }))
    }

    fn one(&mut self, command: Command) -> &Outcome {
        &self.batch(vec![command])[0]
    }

    fn checkpoint(&mut self) {
        self.apply(Entry::Checkpoint {
            time: self.time,
            previous: None,
        });
    }

    /// Calls that are separated by semicolons, each in an entry of its own.
    fn calls(&mut self, lines: &str) {
        for line in lines.split(';') {
            self.one(call(line));
        }
    }

    /// A call with an idempotency key.
    fn keyed(&mut self, key: &str, name: Option<&str>, line: &str) {
        let mut command = call(line);
        if let Command::Call { plugin, once, .. } = &mut command {
            (*plugin, *once) = (name.map(Into::into), Some(Once::Key(key.into())));
        }
        self.one(command);
    }

    fn install(&mut self, fixture: &str) {
        self.activate(&component(&format!("tests/fixtures/{fixture}")));
    }

    fn activate(&mut self, component: &[u8]) {
        // It is uploaded only if the cluster lacks it, which keeps the recording small.
        let outcome = self.one(activate(component));
        if matches!(outcome, Err(rejection) if rejection.code == RejectionCode::NotFound) {
            self.batch(upload(component));
            self.one(activate(component));
        }
    }

    fn upgrade(&mut self, version: &Version, options: UpgradeOptions) {
        let component = version.component();
        self.batch(upload(&component));
        self.one(migration(MigrationChange::Activate {
            digest: digest(&component),
            replace: true,
            options,
        }));
        self.work();
    }

    fn put_rows(&mut self, table: &str, rows: impl IntoIterator<Item = Value>) {
        self.write_rows(["app", table], Purpose::Put, Expect::Any, rows);
    }

    /// An admin's write, and its retry.
    fn write_rows(
        &mut self,
        [plugin, table]: [&str; 2],
        purpose: Purpose,
        expect: Expect,
        rows: impl IntoIterator<Item = Value>,
    ) {
        let view = self.rig.machine.views().latest();
        let (schema, dates) = (
            view.tables().schema_named(plugin).unwrap(),
            view.schema_dates(),
        );
        let table = schema.table(table).unwrap();
        let mut part = Part {
            plugin: plugin.into(),
            table: table.name.clone(),
            row_type: schema.row_type(table),
            keep: (purpose == Purpose::Put).then(Keep::default),
            ..Part::default()
        };
        for row in rows {
            if purpose == Purpose::Delete {
                let key = schema.parse_key_text(table, &row["id"].to_string(), dates);
                part.rows.delete(&key.unwrap(), expect);
            } else {
                let row = schema.encode_json(&table.row, &row, dates);
                part.rows.put(&row.unwrap(), expect);
            }
        }
        let command = Command::Rows {
            principal: "admin".into(),
            write: Box::new(Write {
                purpose,
                once: Some(self.time.to_string()),
                parts: vec![part],
            }),
        };
        self.batch(vec![command; 2]);
    }

    /// Repeats the step of an action until it is done or refused.
    fn bulk(&mut self, action: Action) {
        let command = Command::Bulk {
            principal: "admin".into(),
            change: Box::new(BulkChange {
                action,
                plugin: "sales".into(),
                once: self.time.to_string(),
            }),
        };
        while let Ok(reply) = self.one(command.clone())
            && Stepped::from_reply(reply).unwrap().phase != Phase::Done
        {}
    }

    fn outbox(&mut self, change: OutboxChange) {
        self.one(Command::Outbox {
            principal: "admin".into(),
            change: Box::new(change),
        });
    }

    fn respond(&mut self, endpoint: &str, id: u64, status: u16) {
        self.one(Command::Respond(Box::new(Delivery {
            endpoint: endpoint.into(),
            id,
            attempts: 2,
            outcome: Ok(HttpResponse {
                status,
                headers: Vec::new(),
                body: b"body".to_vec().into(),
                truncated: false,
            }),
        })));
    }

    fn remove(&mut self, plugin: &str, purge: bool) {
        let plugin = plugin.into();
        self.one(change(PluginChange::Remove { plugin, purge }));
        self.work();
    }

    fn limit(&mut self, plugin: &str, name: &str, value: Option<u64>) {
        self.one(change(PluginChange::Limit {
            plugin: Some(plugin.into()),
            values: vec![(name.into(), value)],
        }));
    }

    /// Finishes background work. The checkpoint before it has the rows of an unfinished migration.
    fn work(&mut self) {
        self.checkpoint();
        while let Some(command) = self
            .rig
            .machine
            .views()
            .latest()
            .audits()
            .next_work()
            .unwrap()
        {
            self.one(command);
        }
        self.checkpoint();
    }

    fn wake_after(&mut self, seconds: u64) {
        self.time += seconds * SECOND_NS;
        self.one(Command::Wake);
        self.checkpoint();
    }
}
