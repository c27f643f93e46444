//! Decimals, UUIDs, ordered enums and defaults.

use hostd_protocol::Reply;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{UTC, load};
use crate::compare::tests::{lines, parts, upgrade};
use crate::decimal::{self, UNITS_MAX};
use crate::{Cell, Column, Fields, Layouts, Ledger, Schema, Transition, Type, Upgrade, key};

/// A table with an id, and with an indexed field `x` unless `x` is null.
fn document(mut x: Value) -> Value {
    let (mut fields, mut indexes) = (vec![json!({"name": "id", "type": "u8"})], Vec::new());
    if !x.is_null() {
        x["name"] = "x".into();
        fields.push(x);
        indexes.push(json!({"name": "by_x", "fields": ["x"]}));
    }
    json!({"tables": [{"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": indexes}]})
}

fn table(x: Value) -> Schema {
    load(document(x)).unwrap()
}

fn cents(default: &str) -> Schema {
    table(json!({"type": {"decimal": 2}, "default": default}))
}

fn ordered(names: &str) -> Value {
    let variant = |(rank, name)| json!({"name": name, "rank": rank});
    json!({"type": {"enum": names.chars().enumerate().map(variant).collect::<Value>()}})
}

fn row(schema: &Schema, json: Value) -> Vec<u8> {
    schema
        .encode_json(&schema.tables[0].row, &json, UTC)
        .unwrap()
}

/// The worst finding, if it is not safe.
fn worst(upgrade: &Upgrade<'_>) -> String {
    let first = lines(upgrade)
        .into_iter()
        .find(|it| !it.starts_with("Safe"));
    first.unwrap_or_default().replace("table t, field x ", "")
}

proptest! {
    #[test]
    fn decimals_keep_their_values_and_their_order(
        numbers in [(-UNITS_MAX..=UNITS_MAX, 0..94), (-UNITS_MAX..=UNITS_MAX, 0..94)],
        scale in 0..=28u8,
    ) {
        let (schema, ty) = (Schema::default(), Type::Decimal(scale));
        let units = numbers.map(|(units, shift): (i128, i32)| units >> shift);
        let keys = units.map(|units| {
            let (json, mut key) = (json!(decimal::show(units, scale)), Vec::new());
            let value = schema.encode_json(&ty, &json, UTC).unwrap();
            assert_eq!(schema.value_json(&ty, &value, UTC), Ok(json));
            key::push(&ty, &value, &mut key).unwrap();
            assert_eq!(key::part_bytes(&key), Some(key.len()));
            assert_eq!(key::take(&ty, &mut &key[..]), Ok(value));
            key
        });
        prop_assert_eq!(keys[0].cmp(&keys[1]), units[0].cmp(&units[1]));
    }
}

#[test]
fn a_number_is_a_decimal_only_if_it_is_an_integer() {
    let (schema, ty) = (Schema::default(), Type::Decimal(2));
    let encode = |text| schema.encode_json(&ty, &serde_json::from_str(text).unwrap(), UTC);
    assert_eq!(encode("1"), Ok(vec![100]));
    for text in ["0.10000000000000000001", "100000000000000000001"] {
        assert!(encode(text).unwrap_err().problem.contains("quotes"));
    }
    assert_eq!(schema.reply_json(&ty, &Reply::Integer(1), UTC), 1);
}

#[test]
fn every_reader_takes_a_missing_field_as_its_default() {
    let (old, schema) = (row(&table(Value::Null), json!({"id": 1})), cents("05"));
    let (table, whole) = (&schema.tables[0], json!({"id": 1, "x": "0.05"}));
    let new = row(&schema, whole.clone());
    assert_eq!(schema.value_json(&table.row, &old, UTC), Ok(whole));
    assert_eq!(row(&schema, json!({"id": 1})), new);
    assert_eq!(schema.with_defaults(table, &old), new);
    assert_eq!(
        Column::all(&schema, table, UTC, false)[1].cell(None),
        Ok(Cell::Decimal(5, 2))
    );
    let layouts = Layouts::new(&schema.clone().into());
    let layout = layouts.named("t").unwrap();
    layout.check(&old, &mut Fields::default()).unwrap();
    let entries = |row| layout.index_keys(&layout.orders[1], &[], row).unwrap();
    assert_eq!(entries(&old), entries(&new));
}

#[test]
fn a_hidden_secret_is_not_shown_as_its_default() {
    let schema = table(json!({"type": "u8", "default": "05", "secret": true}));
    for (secrets, cell) in [(false, Cell::Absent), (true, Cell::Integer(5))] {
        assert_eq!(
            Column::all(&schema, &schema.tables[0], UTC, secrets)[1].cell(None),
            Ok(cell)
        );
    }
}

#[test]
fn wrong_scales_ranks_and_defaults_are_refused() {
    for (x, problem) in [
        (json!({"type": {"decimal": 29}}), "more than 28 digits"),
        (
            json!({"type": {"enum": [{"name": "a", "rank": 1}]}}),
            "the ranks 0, 1",
        ),
        (
            json!({"type": "uuid", "default": "", "secret": true}),
            "not encoded",
        ),
        (json!({"type": "u8", "default": "5"}), "hexadecimal"),
        (json!({"type": "time", "default": ""}), "use a timestamp"),
        (
            json!({"type": {"option": "u8"}, "default": ""}),
            "make it required",
        ),
    ] {
        assert!(
            load(document(x)).unwrap_err().contains(problem),
            "{problem}"
        );
    }
    let endless = json!({"record": [{"name": "a", "type": {"ref": "A"}, "default": ""}]});
    assert!(
        load(json!({"types": {"A": endless}}))
            .unwrap_err()
            .contains("too deeply")
    );
}

#[test]
fn an_index_has_another_id_with_other_ranks_or_defaults() {
    let schemas = [
        table(json!({"type": "u8"})),
        cents(""),
        cents("05"),
        table(ordered("ab")),
        table(ordered("ba")),
    ];
    let ids = schemas.map(|it| it.tables[0].index_prefix(&it.tables[0].indexes[0]));
    assert_eq!(std::collections::BTreeSet::from(ids).len(), 5);
}

#[test]
fn a_primary_key_takes_new_variants_only_at_the_end() {
    let keyed = |names| {
        let mut schema = table(ordered(names));
        schema.tables[0].key = vec!["x".into()];
        schema
    };
    let old = keyed("ba");
    assert_eq!(old.key_text(&old.tables[0], &[0x15, 1], UTC).unwrap(), "a");
    let to = |names| worst(&upgrade(&old, &keyed(names), &parts(&[&old])));
    assert_eq!(to("bac"), "");
    assert_eq!(
        to("bca"),
        "Misreads: is in the primary key, and sorts in another way"
    );
}

#[test]
fn another_order_of_variants_is_reported() {
    let [old, new] = ["ab", "ba"].map(|names| table(ordered(names)));
    let found = lines(&upgrade(&old, &new, &parts(&[&old])));
    assert!(
        found.contains(&"Safe: table t, field x sorts in another way".into()),
        "{found:?}"
    );
}

#[test]
fn a_default_stays_while_rows_may_lack_its_field() {
    let (none, five, seven) = (table(Value::Null), cents("05"), cents("07"));
    let required = table(json!({"type": {"decimal": 2}}));
    let optional = table(json!({"type": {"option": {"decimal": 2}}}));
    let mills = table(json!({"type": {"decimal": 3}, "default": "05"}));
    for (writer, running, next, expected) in [
        (&none, &none, &five, ""),
        (&none, &five, &five, ""),
        (&none, &five, &seven, "Misreads: has another default"),
        (&none, &five, &mills, "Misreads: has another default"),
        (&none, &five, &required, "Misreads: has no default any more"),
        (&five, &five, &seven, ""),
        (&required, &five, &required, ""),
        (
            &optional,
            &optional,
            &five,
            "Breaks: has a default in place of absent values",
        ),
        (&optional, &five, &five, ""),
        (
            &optional,
            &five,
            &optional,
            "Breaks: is optional in place of its default",
        ),
    ] {
        assert_eq!(worst(&upgrade(running, next, &parts(&[writer]))), expected);
    }
    let writers = parts(&[&none]);
    let reinstall = Upgrade {
        running: None,
        removed: Some(&five),
        ..upgrade(&five, &seven, &writers)
    };
    assert_eq!(worst(&reinstall), "Misreads: has another default");
    let refused = Upgrade {
        knows_defaults: true,
        ..upgrade(&none, &required, &writers)
    };
    assert!(
        refused.check().findings[0]
            .advice
            .contains("#[default_value(")
    );
}

#[test]
fn a_conversion_and_its_report_see_the_old_default() {
    let (none, old) = (table(Value::Null), cents("05"));
    let converting = |scale: u8| {
        let mut new = document(json!({"type": {"decimal": scale}}));
        new["conversions"] = json!([{"table": "t", "old": new["tables"][0]["row"]}]);
        load(new).unwrap()
    };
    let (new, writers) = (converting(2), parts(&[&none]));
    let to = |new| {
        worst(&Upgrade {
            migrates: true,
            ..upgrade(&old, new, &writers)
        })
    };
    assert_eq!(to(&new), "");
    let mills = converting(3);
    assert_eq!(
        to(&mills),
        "Misreads: changes from decimal(2) to decimal(3)"
    );
    let transition = Transition {
        old: &old,
        new: &new,
        from: Some(1),
    };
    let (key, stored) = (old.tables[0].prefix(), row(&none, json!({"id": 1})));
    let filled = transition.with_defaults((&key, &stored)).unwrap();
    assert_eq!(filled, row(&new, json!({"id": 1, "x": "0.05"})));
    let mut ledger = Ledger::default();
    transition.count(&mut ledger, &[(&key, &stored)], &[(&key, &filled)], 1, UTC);
    let counts = ledger.report.tables["t"].fields["x"];
    assert_eq!((counts.before, counts.after, counts.changed), (1, 1, 0));
}
