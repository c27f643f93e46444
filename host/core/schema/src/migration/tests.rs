use serde_json::{Value, json};

use super::{Ledger, Transition, Wipes};
use crate::{Dates, Language, Schema, Severity, Upgrade};

/// A record with the fields of an object of types.
fn record(fields: Value) -> Value {
    let fields = fields
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, ty)| json!({"name": name, "type": ty}));
    json!({"record": fields.collect::<Value>()})
}

/// A version with the table `t`, which it converts from the type `old`.
fn schema(mut fields: Value, old: Option<Value>) -> Schema {
    fields["id"] = json!("u32");
    let conversion = old.map(|mut old| {
        old["id"] = json!("u32");
        json!({"table": "t", "into": "t", "old": record(old)})
    });
    let tables = [json!({"name": "t", "row": record(fields), "key": ["id"]})];
    serde_json::from_value(
        json!({"declared": true, "tables": tables, "conversions": conversion.as_slice()}),
    )
    .unwrap()
}

fn migration<'a>(old: &'a Schema, new: &'a Schema) -> Transition<'a> {
    Transition {
        old,
        new,
        from: Some(1),
    }
}

fn encode(schema: &Schema, row: &Value) -> (Vec<u8>, Vec<u8>) {
    let (table, dates) = (&schema.tables[0], Dates::default());
    let key = schema
        .parse_key_text(table, &row["id"].to_string(), dates)
        .unwrap();
    (
        [table.prefix(), key].concat(),
        schema.encode_json(&table.row, row, dates).unwrap(),
    )
}

/// The report of a migration that makes the second row of each pair from the first.
fn report(transition: Transition<'_>, rows: &Value) -> Ledger {
    let mut report = Ledger {
        obstacles: crate::Obstacles::default(),
        report: transition.report(),
        wipes: Some(Wipes::default()),
    };
    for pair in rows.as_array().unwrap() {
        let (old, new) = (
            encode(transition.old, &pair[0]),
            encode(transition.new, &pair[1]),
        );
        transition.count(
            &mut report,
            &[(&old.0, &old.1)],
            &[(&new.0, &new.1)],
            1,
            Dates::default(),
        );
    }
    transition.complete(&mut report, false);
    report
}

/// Why a migration stops that keeps these fields, and reads them as `read`.
fn refusal(fields: &Value, read: &Value, rows: &Value) -> String {
    let (old, new) = (
        &schema(fields.clone(), None),
        &schema(fields.clone(), Some(read.clone())),
    );
    let transition = migration(old, new);
    transition
        .refusal(&report(transition, rows), &|it| Language::Go.drops(it))
        .unwrap_or_default()
}

#[test]
fn a_default_in_place_of_an_unread_value_is_a_loss() {
    let rows = json!([[{"id": 1, "plan": "gold"}, {"id": 1, "plan": "free"}], [{"id": 2, "plan": "free"}, {"id": 2, "plan": "free"}]]);
    let fields = json!({"plan": "text"});
    assert_eq!(
        refusal(&fields, &json!({}), &rows),
        "the migration would lose 1 of 2 values of t.plan, which the conversion's old type lacks. Correct it; if the loss is \
         intended, declare it with .Drops(\"t.plan\"), or upgrade with --allow-data-loss"
    );
    assert!(refusal(&fields, &fields, &rows).contains("which all become the same value"));
}

#[test]
fn some_zeros_are_results_and_only_zeros_are_a_loss() {
    let fields = json!({"credit": "u32"});
    let rows = |last: u32| json!([[{"id": 1, "credit": 5}, {"id": 1, "credit": 0}], [{"id": 2, "credit": 500}, {"id": 2, "credit": last}]]);
    assert_eq!(refusal(&fields, &fields, &rows(5)), "");
    assert!(
        refusal(&fields, &fields, &rows(0))
            .contains("2 of 2 values of t.credit, which all become zero")
    );
}

#[test]
fn values_within_lists_maps_and_variants_are_counted() {
    let fields = |line: Value| {
        let line = record(line);
        json!({"lines": {"list": line}, "named": {"map": ["text", line]}, "status": {"enum": [{"name": "paid", "type": line}]}})
    };
    let row = |line: Value| json!({"id": 1, "lines": [line, line], "named": {"a": line}, "status": {"paid": line}});
    let rows = json!([[
        row(json!({"sku": "s", "note": "n"})),
        row(json!({"sku": "s"}))
    ]]);
    let said = refusal(
        &fields(json!({"sku": "text", "note": {"option": "text"}})),
        &fields(json!({"sku": "text"})),
        &rows,
    );
    assert!(said.contains("2 of 2 values of t.lines.note"), "{said}");
    assert!(
        said.contains(r#"("t.lines.note", "t.named.note", "t.status.paid.note")"#),
        "{said}"
    );
}

#[test]
fn a_sequence_goes_on_after_the_last_new_id_unless_the_ids_stay() {
    let (old, new) = (
        &schema(json!({}), None),
        &schema(json!({}), Some(json!({}))),
    );
    let transition = migration(old, new);
    let last_id = |id: u32| {
        let report = report(transition, &json!([[{"id": 7}, {"id": id}]])).report;
        transition.last_id(&report, &encode(new, &json!({"id": id})).0)
    };
    assert_eq!([last_id(7), last_id(1_007)], [None, Some(1_007)]);
}

#[test]
fn a_nested_leftover_is_found_and_erased() {
    let with = schema(
        json!({"cards": {"list": record(json!({"pin": {"option": "text"}}))}}),
        None,
    );
    let without = schema(json!({"cards": {"list": record(json!({}))}}), None);
    let transition = Transition {
        old: &without,
        new: &with,
        from: None,
    };
    assert_eq!(
        transition.leftovers(std::slice::from_ref(&with))[0].place,
        "table t, field cards.pin"
    );
    let (key, row) = encode(&with, &json!({"id": 1, "cards": [{"pin": "4711"}]}));
    let rewrite = |keeps| {
        transition
            .rewrite(&without.tables[0], &row, Dates::default(), keeps)
            .unwrap()
    };
    assert_eq!(
        rewrite(false),
        (
            key.clone(),
            encode(&with, &json!({"id": 1, "cards": [{}]})).1,
            1
        )
    );
    assert_eq!(rewrite(true), (key, row.clone(), 0));
}

#[test]
fn a_misspelt_field_of_a_rename_is_breaking_and_advice_is_in_the_language_of_the_plugin() {
    let text = json!({"option": "text"});
    let old = schema(json!({"phone": text}), None);
    let check = |next: &Schema, language, severity| {
        let upgrade = Upgrade {
            running: Some(&old),
            next,
            writers: std::slice::from_ref(&old),
            state_version: 1,
            migrates: !next.conversions.is_empty(),
            has_timers: false,
            has_requests: false,
            has_other_rows: false,
            has_undeclared_rows: false,
            knows_collections: false,
            accounts: true,
            erases: false,
            knows_defaults: false,
            knows_steps: false,
            chain: None,
            next_state_version: 2,
            removed: None,
            language,
        };
        upgrade
            .check()
            .of(severity)
            .map(ToString::to_string)
            .collect::<String>()
    };
    let misspelt = schema(json!({"mobile": text}), Some(json!({"phon": text})));
    let said = check(&misspelt, Language::TypeScript, Severity::Breaks);
    assert!(
        said.starts_with("table t, field phone is removed")
            && said.ends_with(r#"drops: ["t.phone"]"#),
        "{said}"
    );
    for (language, code) in [
        (Language::Go, "hostd.MigrateTable(\"t\""),
        (Language::TypeScript, "convertTable("),
    ] {
        let said = check(
            &schema(json!({"phone": "u32"}), None),
            language,
            Severity::Misreads,
        );
        assert!(
            said.contains(code) && !said.contains("#[") && !said.contains("Option"),
            "{said}"
        );
    }
}

#[test]
fn dates_that_all_become_the_zero_of_go_are_lost() {
    let fields = json!({"born": "date", "seen": "timestamp"});
    let rows = json!([[
        {"id": 1, "born": "1965-03-14", "seen": "2040-06-01T09:00:00Z"},
        {"id": 1, "born": "0001-01-01", "seen": "0001-01-01T00:00:00Z"},
    ]]);
    assert!(refusal(&fields, &fields, &rows).contains(r#"("t.born", "t.seen")"#));
}

#[test]
fn an_empty_value_that_becomes_none_and_a_value_that_moves_are_not_lost() {
    let (before, text) = (json!({"note": "text"}), json!({"option": "text"}));
    let (old, new) = (
        &schema(before.clone(), None),
        &schema(json!({"note": text, "old_note": text}), Some(before)),
    );
    let transition = migration(old, new);
    let rows = json!([
        [{"id": 1, "note": ""}, {"id": 1}],
        [{"id": 2, "note": "moved"}, {"id": 2, "old_note": "moved"}],
        [{"id": 3, "note": "lost"}, {"id": 3}],
    ]);
    let note = report(transition, &rows).report.tables["t"].fields["note"];
    assert_eq!((note.changed, note.lost), (2, 1));
}

#[test]
fn a_rename_that_does_not_copy_its_values_is_named() {
    let before = json!({"phone": "text"});
    let (old, new) = (
        &schema(before.clone(), None),
        &schema(json!({"mobile": "text"}), Some(before)),
    );
    let transition = migration(old, new);
    let said = |mobile: &str| {
        let rows = json!([[{"id": 1, "phone": "555"}, {"id": 1, "mobile": mobile}]]);
        transition.incomplete_rename(&report(transition, &rows), &|it| Language::Go.drops(it))
    };
    assert_eq!([said("555"), said("+1 555")], [None, None]);
    assert!(
        said("")
            .unwrap()
            .contains("t.phone, and leave the new field t.mobile empty")
    );
}

#[test]
fn a_rename_that_makes_one_value_of_different_ones_is_named() {
    let before = json!({"price": "text"});
    let transition = Transition {
        old: &schema(before.clone(), None),
        new: &schema(json!({"cents": "i32", "currency": "text"}), Some(before)),
        from: Some(1),
    };
    let ledger = |prices: [&str; 2], cents: [i32; 2]| {
        let rows = (0..2).map(|id| json!([{"id": id, "price": prices[id]}, {"id": id, "cents": cents[id], "currency": "EUR"}]));
        report(transition, &rows.collect())
    };
    let said = |ledger: &Ledger| transition.incomplete_rename(ledger, &|it| Language::Go.drops(it));
    assert_eq!(said(&ledger(["4,99", "5,10"], [499, 510])), None);
    assert_eq!(said(&ledger(["4,99", "4,99"], [499, 499])), None);
    let mut wiped = ledger(["4,99", "5,10"], [-1, -1]);
    assert!(
        said(&wiped)
            .unwrap()
            .contains("t.price, and give the new field t.cents the same value")
    );
    wiped.wipes = None;
    assert_eq!(said(&wiped), None, "before cluster version 14");
}

#[test]
fn times_are_converted_for_a_split_if_its_conversions_agree() {
    let old = &schema(json!({"at": "time", "n": "u32"}), None);
    let fields = json!({"at": "timestamp", "n": "u32"});
    let row = |at: &str| json!({"id": 1, "at": at, "n": 2});
    for (other, agrees) in [(json!({"n": "u32"}), true), (json!({"at": "time"}), false)] {
        let mut new = schema(fields.clone(), Some(other));
        new.conversions
            .extend(schema(json!({}), Some(json!({"at": "timestamp"}))).conversions);
        let transition = migration(old, &new);
        assert_eq!(transition.converts_times("t"), agrees);
        if agrees {
            let (_, stored) = encode(old, &row("2040-06-01T09:00:03Z"));
            let (_, rewritten, _) = transition
                .rewrite(&old.tables[0], &stored, Dates(-3_000_000_000), false)
                .unwrap();
            assert_eq!(rewritten, encode(&new, &row("2040-06-01T09:00:00Z")).1);
        }
    }
}

/// Why a conversion of the field `v` stops. A case has its old type and values, and its new name, type and values.
fn refusal_of(case: &Value) -> String {
    let (before, name) = (json!({"v": case[0]}), case[2].as_str().unwrap());
    let (old, new) = (
        &schema(before.clone(), None),
        &schema(json!({name: case[3]}), Some(before)),
    );
    let transition = migration(old, new);
    let ids = 0..case[1].as_array().unwrap().len();
    let rows = ids.map(|id| json!([{"id": id, "v": case[1][id]}, {"id": id, name: case[4][id]}]));
    let ledger = report(transition, &rows.collect());
    transition
        .refusal(&ledger, &|it| Language::Go.drops(it))
        .unwrap_or_default()
}

#[test]
fn one_value_that_becomes_a_placeholder_is_a_loss() {
    let money = record(json!({"amount": "f64"}));
    let texts = [
        "undefined",
        "Ada undefined",
        "$NaN",
        "+Inf",
        "null",
        "[object Object]",
        "Invalid Date",
        "%!d(string=b)",
        "Z\u{fffd}rich",
    ];
    let texts = texts.map(|text| json!(["text", ["a", "b"], "v", "text", ["A", text]]));
    for case in texts.iter().chain(&[
        json!(["text", ["5", "4,99"], "v", "f64", [5, "NaN"]]),
        json!(["text", ["5", "4,99"], "renamed", "f64", [5, "NaN"]]),
        json!(["f64", [1, 0], "v", {"option": "f32"}, [1, "-Infinity"]]),
        json!(["text", ["5", "4,99"], "v", money, [{"amount": 5}, {"amount": "NaN"}]]),
        json!([{"list": "f64"}, [[], ["NaN", 2]], "v", {"list": "f64"}, [[], ["NaN", "NaN"]]]),
        json!(["text", ["5", "x"], "v", {"map": ["text", "f64"]}, [{"a": 5}, {"a": "NaN"}]]),
    ]) {
        let said = refusal_of(case);
        assert!(
            said.contains("lose 1 of 2 values of t.v, which become NaN"),
            "{case}: {said}"
        );
    }
    let nested = refusal_of(&json!([money, [{"amount": 5}], "v", money, [{"amount": "NaN"}]]));
    assert!(nested.contains(r#".Drops("t.v.amount")"#), "{nested}");
}

#[test]
fn different_values_that_all_become_one_are_a_loss() {
    let (plan, money) = (
        json!({"enum": [{"name": "free"}, {"name": "gold"}]}),
        record(json!({"cents": "u32"})),
    );
    for case in [
        json!(["text", ["a", "b"], "v", "i32", [-1, -1]]),
        json!(["text", ["true", "false"], "v", "bool", [true, true]]),
        json!(["text", ["Free", "Gold"], "v", plan, ["free", "free"]]),
        json!(["u32", [1, 2], "v", money, [{"cents": 0}, {"cents": 0}]]),
        json!([{"list": "text"}, [["a"], ["b", "c"]], "v", {"list": "f64"}, [[0], [0, 0]]]),
    ] {
        let said = refusal_of(&case);
        assert!(
            said.contains("2 of 2 values of t.v, which all become the same"),
            "{case}: {said}"
        );
    }
}

#[test]
fn placeholders_and_constants_that_were_there_before_are_no_loss() {
    for case in [
        json!(["text", ["nan", "-inf"], "v", "f64", ["NaN", "-Infinity"]]),
        json!(["f64", ["NaN", 1], "renamed", "f64", ["NaN", 2]]),
        json!(["f64", ["NaN", 1], "v", "text", ["NaN", "1"]]),
        json!(["text", ["UNDEFINED"], "v", "text", ["undefined"]]),
        json!([{"enum": [{"name": "undefined"}]}, ["undefined"], "v", "text", ["undefined"]]),
        json!(["u32", [1, 2], "v", "text", ["info", "x/NaN+y"]]),
        json!(["text", ["eur", "eur"], "v", "text", ["EUR", "EUR"]]),
    ] {
        assert_eq!(refusal_of(&case), "", "{case}");
    }
}
