//! What the model does not have: random numbers, times, secrets, migrations as a whole, and timers.

use std::collections::BTreeSet;

use hostd_machine::Engine;
use hostd_protocol::{Command, Limits, PluginChange, RejectionCode, Reply, TableQuery};
use serde_json::{Value, json};

use super::super::cluster::{Cluster, change, result, tally, tally_steps};
use super::plugin::{Rule, Version};
use super::{App, cancel, options, record, table, with_field, write};
use crate::common::{Log, Rig, code, component, integer};

/// A version with the one table `a`.
fn version(number: usize, row: Value) -> Version {
    Version {
        number,
        state_version: 1,
        tables: vec![table('a', row)],
        ..Version::default()
    }
}

fn with_phones(count: u32) -> App {
    let mut app = App::new(&version(1, record(&["phone"])));
    for id in 1..=count {
        app.put('a', &json!({"id": id, "phone": format!("555-{id}")}));
    }
    app
}

/// A version whose conversion keeps the phone, and adds a token.
fn with_token(token: &'static str) -> Version {
    Version {
        state_version: 2,
        conversions: vec![json!({"table": "a", "into": "a", "old": record(&["phone"])})],
        rules: vec![Rule {
            from: 'a',
            into: 'a',
            fields: vec![("phone", "phone")],
            token: Some(token),
            ..Rule::default()
        }],
        ..version(2, with_field(record(&["phone"]), "token", json!("bytes")))
    }
}

#[test]
fn each_row_draws_its_own_random_numbers_also_if_it_is_written_meanwhile() {
    let mut app = with_phones(30);
    let seeds_once = "(if (i64.eqz (global.get $counter)) (then (global.set $counter (call $random)))) (global.get $counter)";
    app.begin(&with_token(seeds_once).component(), options(false, false))
        .unwrap();
    app.0.one(Command::Work).unwrap();
    app.0.checkpoint();
    app.put('a', &json!({"id": 1, "phone": "new"}));
    app.0.work();
    let rows = app.rows('a');
    let tokens: BTreeSet<_> = rows
        .iter()
        .filter_map(|row| row["token"].as_str())
        .collect();
    assert_eq!((tokens.len(), &rows[0]["phone"]), (30, &json!("new")));
    app.0.others_agree_after("write key value");
}

#[test]
fn a_conversion_that_counts_in_its_memory_fails() {
    let counts =
        "(global.set $counter (i64.add (global.get $counter) (i64.const 1))) (global.get $counter)";
    let reason = with_phones(3)
        .upgrade(&with_token(counts), options(true, false))
        .unwrap_err();
    assert!(
        reason.contains("when it is repeated (at the row a/1)"),
        "{reason}"
    );
}

#[test]
fn a_split_by_an_sdk_that_runs_one_conversion_is_refused() {
    let mut next = with_token("(call $random)");
    next.conversions = vec![json!({"table": "a", "old": record(&["phone"])}); 2];
    let reason = with_phones(1)
        .upgrade(&next, options(true, false))
        .unwrap_err();
    assert!(
        reason.contains("table a has several conversions"),
        "{reason}"
    );
}

#[test]
fn a_migration_as_a_whole_accounts_for_what_it_deletes_and_clears() {
    let mut app = with_phones(3);
    let deleted = |id: u32| [app.encode('a', &json!({"id": id}))[0].clone(), Vec::new()];
    let moved = app.encode('a', &json!({"id": 9, "phone": "555-3"}));
    let mut next = Version {
        state_version: 2,
        writes: vec![
            app.encode('a', &json!({"id": 1})),
            deleted(2),
            deleted(3),
            moved,
        ],
        ..version(2, record(&["phone"]))
    };
    let before = app.rows('a');
    let reason = app.upgrade(&next, options(false, false)).unwrap_err();
    assert!(
        reason.contains("lose 1 of 3 rows of a; 1 of 3 values of a.phone."),
        "{reason}"
    );
    assert!(reason.contains(r#"drops = ["a", "a.phone"]"#), "{reason}");
    assert_eq!(app.rows('a'), before);
    next.conversions = vec![json!({"drops": ["a", "a.phone"]})];
    app.upgrade(&next, options(false, false)).unwrap();
    assert_eq!(
        json!(app.rows('a')),
        json!([{"id": 1, "phone": null}, {"id": 9, "phone": "555-3"}])
    );
    assert_eq!(
        app.info().keys,
        3,
        "the sequence goes on after the moved row"
    );
}

#[test]
fn a_removed_field_stays_away_also_over_a_removal_of_the_plugin() {
    let mut app = with_phones(2);
    let (without, again) = (version(2, record(&[])), version(3, record(&["phone"])));
    app.upgrade(&without, options(false, false)).unwrap();
    app.0
        .one(change(PluginChange::Remove {
            plugin: "app".into(),
            purge: false,
        }))
        .unwrap();
    let reason = app.upgrade(&again, options(false, false)).unwrap_err();
    assert!(
        reason.starts_with("table a, field phone was removed"),
        "{reason}"
    );
    app.upgrade(&without, options(false, false)).unwrap();
    app.upgrade(&again, options(true, false)).unwrap();
    assert_eq!(app.rows('a')[1], json!({"id": 2, "phone": null}));
    assert_eq!(app.report().tables["a"].erased, 2);
}

#[test]
fn times_become_timestamps_in_rows_keys_and_indexes_with_one_correction() {
    let with = |number, ty: &str| {
        let row = json!({"record": [
            {"name": "id", "type": ty},
            {"name": "paid", "type": {"option": ty}},
            {"name": "visits", "type": {"list": {"record": [{"name": "at", "type": ty}]}}},
            {"name": "deadline", "type": "time"},
        ]});
        let mut version = version(number, row);
        version.tables[0]["indexes"] = json!([{"name": "by_paid", "fields": ["paid"]}]);
        version
    };
    let correct = |app: &mut App, seconds: i64| {
        app.0
            .one(Command::Dates {
                correction: seconds * 1_000_000_000,
            })
            .unwrap();
        app.0.time += hostd_machine::CORRECTION_NS;
        app.0.one(Command::Wake).unwrap();
    };
    let at = |second: u32| {
        format!(
            "2040-06-01T09:{:02}:{:02}.000000007Z",
            second / 60,
            second % 60
        )
    };
    let row = |second, deadline| json!({"id": at(second), "paid": at(second + 1), "visits": [{"at": at(9)}], "deadline": at(deadline)});
    let mut app = App::new(&with(1, "time"));
    correct(&mut app, -3);
    app.0.batch(
        (0..1_100)
            .map(|second| write(app.encode('a', &row(second, 0))))
            .collect(),
    );
    assert_eq!(
        result(&app.begin(&with(2, "timestamp").component(), options(false, false))),
        "migrating"
    );
    app.0.one(Command::Work).unwrap();
    app.delete('a', &row(0, 0));
    correct(&mut app, 5);
    app.0.work();
    assert_eq!(app.report().time_correction_ns, Some(-3_000_000_000));
    assert_eq!(app.report().tables["a"].rows.after, 1_099);
    assert_eq!(app.report().tables["a"].fields["paid"].changed, 0);
    // Only the field that is still a time has moved with the clock.
    assert_eq!(app.rows('a')[0], row(1, 8));
    for (index, second) in [(None, 1_099), (Some("by_paid".into()), 1_100)] {
        let query = TableQuery {
            index,
            key: vec![at(second)],
            ..TableQuery::default()
        };
        assert_eq!(app.select('a', query), [row(1_099, 8)]);
    }
    let reason = app
        .upgrade(&with(1, "time"), options(true, true))
        .unwrap_err();
    assert!(reason.contains("from timestamp to time"), "{reason}");
    // A later version does not convert them again.
    app.upgrade(&with(3, "timestamp"), options(false, false))
        .unwrap();
    assert_eq!(app.rows('a')[0], row(1, 8));
}

#[test]
fn a_dry_run_has_the_report_with_samples_and_without_secrets() {
    let mut first = version(1, record(&["pin", "phone"]));
    first.tables[0]["row"]["record"][1]["secret"] = true.into();
    let mut app = App::new(&first);
    app.put('a', &json!({"id": 1, "pin": "4711", "phone": "555"}));
    app.0.checkpoint();
    let next = Version {
        state_version: 2,
        conversions: vec![json!({"table": "a", "into": "a", "old": record(&["pin", "phon"])})],
        rules: vec![Rule {
            from: 'a',
            into: 'a',
            fields: vec![("pin", "code")],
            ..Rule::default()
        }],
        ..version(2, record(&["code", "phone"]))
    };
    let mut replay = app.0.rig.machine.replay_source().begin(u64::MAX).unwrap();
    let refused = replay
        .take_over(&next.component(), options(false, false))
        .unwrap()
        .unwrap_err();
    let mut report = replay.report.unwrap();
    let sample = report.samples.remove(0);
    assert_eq!(sample.before[0].json, r#"{"id":1,"phone":"555"}"#);
    assert_eq!(sample.after[0].json, r#"{"id":1,"phone":null}"#);
    assert_eq!(
        app.upgrade(&next, options(false, false)),
        Err(refused.message)
    );
    assert_eq!(app.report(), report);
}

#[test]
fn after_a_cancellation_the_old_version_takes_writes_and_fires_its_timers() {
    let mut cluster = Cluster::new(vec![tally()]);
    assert_eq!(
        code(&cluster.one(cancel("tally"))),
        &RejectionCode::NotFound
    );
    cluster.call("fill a 0 600").unwrap();
    cluster.call("wake-at 9").unwrap();
    cluster.upgrade(&tally_steps()).unwrap();
    while !cluster.info().migration.unwrap().writes_wait {
        cluster.one(Command::Work).unwrap();
    }
    cluster.time += 1_000_000_000;
    cluster.one(Command::Wake).unwrap();
    assert_eq!(code(&cluster.call("count a5 1")), &RejectionCode::Migrating);
    for _ in 0..2 {
        assert_eq!(
            cluster.one(cancel("tally")),
            Ok(Reply::Text("3.0.0".into()))
        );
    }
    assert_eq!(integer(&cluster.call("count a5 1")), 2);
    cluster.time += 1_000_000_000;
    cluster.one(Command::Wake).unwrap();
    assert_eq!(integer(&cluster.total("woken")), 1);
    cluster.others_agree();
}

#[test]
fn a_cancelled_index_build_leaves_no_entry() {
    let mut app = App(Cluster::new(vec![component("tests/fixtures/orders")]));
    for _ in 0..2 {
        app.0.call("place-many 550").unwrap();
    }
    let before = app.info();
    app.0
        .upgrade(&component("tests/fixtures/orders-next"))
        .unwrap();
    app.0.one(Command::Work).unwrap();
    assert!(app.info().keys > before.keys);
    app.0.one(cancel("orders")).unwrap();
    app.0.work();
    assert_eq!(
        (app.info().keys, app.info().digest),
        (before.keys, before.digest)
    );
}

#[test]
fn an_erased_field_can_return_with_another_type_but_not_as_a_required_one() {
    let with = |number, ty| version(number, with_field(record(&[]), "code", ty));
    let mut app = App::new(&with(1, json!("text")));
    app.put('a', &json!({"id": 1, "code": "pin"}));
    app.upgrade(&version(2, record(&[])), options(false, false))
        .unwrap();
    let number = with(4, json!({"option": "u32"}));
    for (next, options) in [
        (&with(3, json!("text")), options(true, false)),
        (&number, options(false, true)),
    ] {
        let reason = app.upgrade(next, options).unwrap_err();
        assert!(reason.contains("would misread"), "{reason}");
    }
    app.upgrade(&number, options(true, false)).unwrap();
    assert_eq!(app.rows('a'), [json!({"id": 1, "code": null})]);
}

#[test]
fn a_conversion_must_read_the_old_values_that_are_to_be_kept() {
    let mut app = with_phones(1);
    app.upgrade(&version(3, record(&[])), options(false, false))
        .unwrap();
    let reads = with_token("(call $random)");
    let mut forgets = reads.clone();
    forgets.conversions[0]["old"] = record(&[]);
    let reason = app.upgrade(&forgets, options(false, true)).unwrap_err();
    assert!(reason.starts_with("a.phone may have values"), "{reason}");
    app.upgrade(&reads, options(false, true)).unwrap();
    assert_eq!(app.rows('a')[0]["phone"], "555-1");
}

#[test]
fn a_migration_as_a_whole_that_moves_rows_must_not_empty_a_field() {
    let mut app = with_phones(1);
    let [key, _] = app.encode('a', &json!({"id": 1}));
    let next = Version {
        state_version: 2,
        writes: vec![
            [key, Vec::new()],
            app.encode('a', &json!({"id": 2, "phone": ""})),
        ],
        ..version(2, record(&["phone"]))
    };
    let reason = app.upgrade(&next, options(false, false)).unwrap_err();
    assert!(reason.contains("lose 1 of 1 values of a.phone"), "{reason}");
}

const NAN: &str = "(i64.reinterpret_f64 (f64.const nan))";

fn floats() -> Value {
    with_field(record([]), "token", json!("f64"))
}

/// Thirty rows, of which the first has the token 1 and the others 2.
fn with_floats(cluster_version: u32) -> App {
    let limits = Limits {
        fuel_per_command: 1_000_000,
        ..Limits::default()
    };
    let log = Log::with_limits(vec![version(1, floats()).component()], limits);
    let (log, mut rig) = (log.with_cluster_version(cluster_version), Rig::new());
    rig.follow(&log);
    let mut app = App(Cluster {
        rig,
        log,
        time: 2_000_000,
    });
    for id in 1..=30_u32 {
        app.put('a', &json!({"id": id, "token": id.min(2)}));
    }
    app
}

fn replacing_floats(token: &'static str) -> Version {
    Version {
        tables: vec![table('a', floats())],
        conversions: vec![json!({"table": "a", "into": "a", "old": floats()})],
        ..with_token(token)
    }
}

#[test]
fn nan_is_a_loss_by_the_cluster_version_in_which_the_migration_begins() {
    for (cluster_version, lost) in [(13, 0), (14, 30)] {
        let (mut app, mut next) = (with_floats(cluster_version), replacing_floats(NAN));
        app.begin(&next.component(), options(false, false)).unwrap();
        app.0.one(Command::Work).unwrap();
        let engine = Engine::identity();
        app.0.one(Command::Engine { engine }).unwrap();
        app.0.checkpoint();
        app.put('a', &json!({"id": 1, "token": 3}));
        app.0.work();
        let token = app.report().tables["a"].fields["token"];
        assert_eq!((token.lost, token.changed), (lost, 30 - lost));
        assert_eq!(app.info().failed.is_some(), lost > 0);
        next.conversions[0]["drops"] = json!(["a.token"]);
        app.upgrade(&next, options(false, false)).unwrap();
        app.0.others_agree_after("write key value");
    }
}

#[test]
fn a_constant_is_judged_by_the_rows_at_the_end_of_the_migration() {
    let (mut app, next) = (with_floats(14), replacing_floats("(i64.const 7)"));
    let reason = app.upgrade(&next, options(false, false)).unwrap_err();
    assert!(reason.contains("all become the same value"), "{reason}");
    app.begin(&next.component(), options(false, false)).unwrap();
    app.0.one(Command::Work).unwrap();
    app.put('a', &json!({"id": 1, "token": 2}));
    app.0.work();
    assert!(app.info().failed.is_none());
}

#[test]
fn nan_is_a_loss_in_a_migration_as_a_whole_also_under_another_key() {
    let mut app = with_floats(14);
    for id in [1, 99] {
        let [key, _] = app.encode('a', &json!({"id": 1, "token": 1}));
        let next = Version {
            state_version: 2,
            writes: vec![
                [key, Vec::new()],
                app.encode('a', &json!({"id": id, "token": "NaN"})),
            ],
            ..version(2, floats())
        };
        let reason = app.upgrade(&next, options(false, false)).unwrap_err();
        assert!(
            reason.contains("1 of 30 values of a.token, which become NaN"),
            "{reason}"
        );
    }
}

#[test]
fn a_migration_as_a_whole_waits_for_its_verdict_from_cluster_version_14_on() {
    let [mut older, mut app] = [13, 14].map(with_floats);
    let row = app.encode('a', &json!({"id": 1, "token": 77}));
    let next = Version {
        state_version: 2,
        writes: vec![row.clone()],
        invariants: vec![json!({"name": "never", "summary": ""})],
        ..version(2, floats())
    };
    older.upgrade(&next, options(false, false)).unwrap();
    assert_eq!(older.info().state_version, 2);
    app.upgrade(&next, options(false, false)).unwrap();
    let waiting = app.0.one(write(row.clone()));
    assert_eq!(code(&waiting), &RejectionCode::Migrating);
    let verdict = app.view().audits().next_work().unwrap().unwrap();
    app.0.one(verdict).unwrap();
    let reason = app.info().failed.unwrap().reason;
    assert!(reason.contains("invariant never is broken"), "{reason}");
    app.0.one(write(row)).unwrap();
}

#[test]
fn wrong_declarations_of_invariants_are_refused_from_cluster_version_14_on() {
    for invariants in [
        vec![json!("solvent")],
        vec![json!({"name": ""})],
        vec![json!({"name": "paid-once"}), json!({"name": "paid_once"})],
    ] {
        let next = Version {
            invariants,
            ..version(2, floats())
        };
        let [older, newer] =
            [13, 14].map(|it| with_floats(it).upgrade(&next, options(false, false)));
        older.unwrap();
        assert!(newer.unwrap_err().contains("schema"));
    }
}
