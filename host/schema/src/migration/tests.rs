use hostd_protocol::migration::MigrationReport;
use serde_json::{Value, json};

use super::Transition;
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
fn report(transition: Transition<'_>, rows: &Value) -> MigrationReport {
    let mut report = transition.report();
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
    let transition = Transition {
        old,
        new,
        from: Some(1),
    };
    transition
        .refusal(&report(transition, rows), Language::Go)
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
    assert_eq!(refusal(&fields, &fields, &rows), "");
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
    let transition = Transition {
        old,
        new,
        from: Some(1),
    };
    let last_id = |id: u32| {
        let report = report(transition, &json!([[{"id": 7}, {"id": id}]]));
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
            accounts: true,
            erases: false,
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
    let transition = Transition {
        old,
        new,
        from: Some(1),
    };
    let rows = json!([
        [{"id": 1, "note": ""}, {"id": 1}],
        [{"id": 2, "note": "moved"}, {"id": 2, "old_note": "moved"}],
        [{"id": 3, "note": "lost"}, {"id": 3}],
    ]);
    let note = report(transition, &rows).tables["t"].fields["note"];
    assert_eq!((note.changed, note.lost), (2, 1));
}

#[test]
fn a_rename_that_does_not_copy_its_values_is_named() {
    let before = json!({"phone": "text"});
    let (old, new) = (
        &schema(before.clone(), None),
        &schema(json!({"mobile": "text"}), Some(before)),
    );
    let transition = Transition {
        old,
        new,
        from: Some(1),
    };
    let said = |mobile: &str| {
        let rows = json!([[{"id": 1, "phone": "555"}, {"id": 1, "mobile": mobile}]]);
        transition.incomplete_rename(&report(transition, &rows), Language::Go)
    };
    assert_eq!([said("555"), said("+1 555")], [None, None]);
    assert!(
        said("")
            .unwrap()
            .contains("t.phone, and leave the new field t.mobile empty")
    );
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
        let transition = Transition {
            old,
            new: &new,
            from: Some(1),
        };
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
