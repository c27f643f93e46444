//! Layouts against the decoder, and selections against plain filters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{Fields, Groups, Layouts, Selection, Total, is_cursor};
use crate::{Dates, Schema, Type, key};

/// A table `t` with the key `id`, and a field `x` that is indexed if it can be.
fn schema(ty: &Value, is_indexed: bool) -> Arc<Schema> {
    let row = json!({"record": [{"name": "id", "type": "u8"}, {"name": "x", "type": ty}]});
    let indexes = Vec::from_iter(is_indexed.then(|| json!({"name": "by_x", "fields": ["x"]})));
    let table = json!({"name": "t", "row": row, "key": ["id"], "indexes": indexes});
    let document =
        json!({"declared": true, "tables": [table], "types": {"Tree": {"list": {"ref": "Tree"}}}});
    let schema: Schema = serde_json::from_value(document).unwrap();
    schema.with_host_tables().unwrap().into()
}

/// The row with the id 0, and these bytes as `x`.
fn row(x: &[u8]) -> Vec<u8> {
    let [id, tag] = ["id", "x"].map(crate::value::tag);
    [&id[..], &[0], &tag, &[x.len() as u8], x].concat()
}

/// Whether the row can be written, and whether it can be read.
fn verdicts(schema: &Arc<Schema>, row: &[u8]) -> (bool, bool) {
    let layouts = Layouts::new(schema);
    let (layout, mut fields) = (layouts.named("t").unwrap(), Fields::default());
    let written = layout.check(row, &mut fields).ok();
    assert_eq!(written, layout.check_any(row, &mut fields).ok(), "steps");
    let read = schema.value_json(&schema.tables[0].row, row, Dates::default());
    (written.is_some(), read.is_ok())
}

fn edgy_bytes(most: usize) -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(
        prop::sample::select(&[0u8, 1, 2, 0x7f, 0x80, 0xff][..]),
        0..most,
    )
}

proptest! {
    #[test]
    fn a_row_can_be_written_if_and_only_if_it_can_be_read(x in prop_oneof![edgy_bytes(4), edgy_bytes(11)]) {
        let types = json!([
            "unit", "bool", "u8", "i8", "u16", "i32", "u64", "i64", "f64", "text", "date", "timestamp", "duration",
            {"fixed_bytes": 2}, {"list": {"option": "bool"}}, {"tuple": ["u8", "text"]}, {"map": ["u8", "i8"]},
            {"record": [{"name": "a", "type": {"option": "u8"}}]}, {"ref": "Tree"}
        ]);
        for ty in types.as_array().unwrap() {
            let (written, read) = verdicts(&schema(ty, false), &row(&x));
            prop_assert_eq!(written, read, "{}", ty);
        }
    }

    #[test]
    fn conditions_select_what_they_say_in_both_forms(x in edgy_bytes(4), given in edgy_bytes(3)) {
        let layouts = Layouts::new(&schema(&json!({"option": "bytes"}), true));
        let layout = layouts.named("t").unwrap();
        let entry = &layout.index_keys(&layout.orders[1], &[0x14], &row(&x)).unwrap()[0];
        let mut encoded = Vec::new();
        key::push(&Type::Bytes, &given, &mut encoded).unwrap();
        let expected = [x == given, x >= given, x > given, x <= given, x < given, x.starts_with(&given)];
        for part in [encoded, [&[0xfe, given.len() as u8], &given[..]].concat()] {
            let selected = b"=[(])^".map(|operator| {
                let conditions = [&[operator], &part[..], b"-"].concat();
                let it = Selection::new(layout, &layout.orders[1], &[], &conditions).unwrap();
                it.reverse && (it.start..it.end).contains(entry)
            });
            prop_assert_eq!(selected, expected);
        }
    }
}

#[test]
fn writing_and_reading_end_at_the_same_depth() {
    let schema = schema(&json!({"ref": "Tree"}), false);
    let nested = |depth: u8| row(&(0..depth).rev().collect::<Vec<_>>());
    assert_eq!(verdicts(&schema, &nested(31)), (true, true));
    assert_eq!(verdicts(&schema, &nested(32)), (false, false));
}

#[test]
fn only_floats_and_lists_get_the_newer_encoding() {
    let types = [
        json!("text"),
        json!({"option": "f32"}),
        json!({"list": "u8"}),
    ];
    assert_eq!(
        types.map(|ty| schema(&ty, true).tables[0].indexes[0].encoding),
        [0, 1, 1]
    );
}

#[test]
fn parts_of_decimals_and_uuids_stay_malformed_for_other_fields() {
    let is_taken = |ty: &Value, conditions: &[u8]| {
        let layouts = Layouts::new(&schema(ty, true));
        let layout = layouts.named("t").unwrap();
        Selection::new(layout, &layout.orders[1], &[], conditions).is_ok()
    };
    for (json, ty, value) in [
        (json!("uuid"), Type::Uuid, &[1; 16][..]),
        (json!({"decimal": 2}), Type::Decimal(2), &[1; 11][..]),
    ] {
        let mut conditions = vec![b'='];
        key::push(&ty, value, &mut conditions).unwrap();
        assert!(is_taken(&json, &conditions));
        assert!(!is_taken(&json!("u64"), &conditions));
    }
}

#[test]
fn a_cursor_without_an_index_is_still_taken() {
    use base64::Engine as _;
    let position = [0x15, 7, 0];
    let bytes = [
        &position[..],
        &crate::value::hash_bytes(&position).to_le_bytes(),
    ]
    .concat();
    let text = format!(
        "c{}",
        base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(bytes)
    );
    let layouts = Layouts::new(&schema(&json!("u8"), true));
    let layout = layouts.named("t").unwrap();
    let select = |index: usize| Selection::new(layout, &layout.orders[index], &[], b"").unwrap();
    let mut selection = select(0);
    assert_eq!(selection.turn_to(text.as_bytes()), Ok(None));
    assert_eq!(selection.start, [layout.prefix(), &position].concat());
    assert!(
        select(1)
            .turn_to(selection.cursor(None).as_bytes())
            .is_err()
    );
    assert!(!is_cursor(&text.as_bytes()[..text.len() - 1]));
}

/// A table `t` with these further properties.
fn related(mut table: Value) -> Result<Schema, String> {
    let fields = json!({"id": "u8", "text": {"option": "text"}, "items": {"list": "u8"}, "amount": {"option": "i8"}});
    let fields = fields
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, ty)| json!({"name": name, "type": ty}));
    table["row"] = json!({"record": fields.collect::<Value>()});
    (table["name"], table["key"]) = (json!("t"), json!(["id"]));
    let mut schema: Schema =
        serde_json::from_value(json!({"declared": true, "tables": [table]})).unwrap();
    schema.index_references();
    schema.with_host_tables()
}

#[test]
fn a_new_default_is_projected_and_its_reference_is_checked_again() {
    let old = related(json!({"references": [{"fields": ["amount"], "table": "t"}]})).unwrap();
    let json = serde_json::to_string(&old)
        .unwrap()
        .replace(r#"{"option":"i8"}"#, r#""i8","default":"07""#);
    let new: Arc<Schema> = Arc::new(serde_json::from_str(&json).unwrap());
    let reference = &old.tables[0].references[0];
    assert!(new.ensures(&new, "t", reference) && !old.ensures(&new, "t", reference));
    let (layouts, [id, amount]) = (Layouts::new(&new), ["id", "amount"].map(crate::value::tag));
    let field = |value| [&amount[..], &[1, value]].concat();
    for (tags, mut row, expected) in [
        (id, vec![], vec![]),
        (amount, vec![], field(7)),
        (amount, field(1), field(1)),
    ] {
        layouts.all()[0].complete(&tags, &mut row, 0).unwrap();
        assert_eq!(row, expected);
    }
}

#[test]
fn mistaken_references_and_totals_are_explained() {
    let reference = |fields, table, on_delete| json!({"references": [{"fields": fields, "table": table, "on_delete": on_delete}]});
    let totals = |totals| json!({"indexes": [{"name": "i", "fields": ["text"], "totals": totals}]});
    for (table, problem) in [
        (reference(json!(["amount"]), "u", "refuse"), "no table `u`"),
        (reference(json!([]), "t", "refuse"), "one field for each"),
        (reference(json!(["x"]), "t", "refuse"), "no field `x`"),
        (
            reference(json!(["items"]), "t", "refuse"),
            ">, but must have the type of `id` in `t`, which is ",
        ),
        (
            reference(json!(["id"]), "t", "absent"),
            "cannot become absent",
        ),
        (totals(json!({"depth": 2})), "at most 1"),
        (totals(json!({"sums": ["text"]})), "cannot sum `text`"),
    ] {
        let error = related(table).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
    let mut table = reference(json!(["amount"]), "t", "absent");
    for (last, indexes) in [("text", 1), ("items", 2)] {
        table["indexes"] = json!([{"name": "i", "fields": ["amount", last]}]);
        assert_eq!(
            related(table.clone()).unwrap().tables[0].indexes.len(),
            indexes
        );
    }
}

/// The table of [`related`], with an index that has these further properties.
fn refined(mut index: Value) -> Result<Schema, String> {
    (index["name"], index["fields"]) = (json!("i"), json!(["amount", "text"]));
    let references = json!([{"fields": ["amount"], "table": "t"}]);
    related(json!({"indexes": [index], "references": references}))
}

fn conditions(all: &[(&str, Value)]) -> Value {
    let all = all
        .iter()
        .map(|(field, is)| json!({"field": field, "is": is}));
    json!({"where": all.collect::<Value>()})
}

#[test]
fn mistaken_conditions_and_case_rules_are_explained() {
    let equal = |field, constant: &str| conditions(&[(field, json!({"equal": constant}))]);
    for (index, problem) in [
        (json!({"ignore_case": ["id"]}), "only its own fields"),
        (json!({"ignore_case": ["text", "text"]}), "each once"),
        (json!({"ignore_case": ["amount"]}), "is i8 and not text"),
        (conditions(&[("x", json!("absent"))]), "no field `x`"),
        (conditions(&[("id", json!("present"))]), "never absent"),
        (
            conditions(&[("text", json!("present")), ("text", json!("absent"))]),
            "two conditions on `text`",
        ),
        (
            conditions(&vec![("text", json!("absent")); 17]),
            "more than 16",
        ),
        (equal("items", ""), "cannot be compared"),
        (equal("text", "x"), "hexadecimal"),
        (equal("text", "ff"), "as its type requires"),
        (equal("text", &"61".repeat(1025)), "1 KiB"),
        (equal("amount", "0001"), "condition on `amount`: "),
    ] {
        let error = refined(index).unwrap_err();
        assert!(
            error.contains("index `i`: ") && error.contains(problem),
            "{error}"
        );
    }
}

#[test]
fn each_rule_has_its_own_entries_and_cursors_and_serves_no_reference() {
    let (absent, present) = (("text", json!("absent")), ("amount", json!("present")));
    let identity = |index| {
        let layouts = Layouts::new(&refined(index).unwrap().into());
        let (layout, order) = (&layouts.all()[0], &layouts.all()[0].orders[1]);
        assert_eq!(
            layouts.links()[0].order,
            if order.refined.is_some() { 2 } else { 1 }
        );
        let cursor = Selection::new(layout, order, &[], b"")
            .unwrap()
            .cursor(None);
        (order.prefix.clone(), cursor)
    };
    let both = identity(conditions(&[absent.clone(), present.clone()]));
    assert_eq!(both, identity(conditions(&[present, absent.clone()])));
    let others = [
        json!({}),
        json!({"ignore_case": ["text"]}),
        conditions(&[absent]),
        conditions(&[("text", json!("present"))]),
        conditions(&[("text", json!({"equal": ""}))]),
        conditions(&[("text", json!({"equal": "61"}))]),
    ];
    let (prefixes, cursors): (BTreeSet<_>, BTreeSet<_>) =
        others.map(identity).into_iter().chain([both]).unzip();
    assert_eq!([prefixes.len(), cursors.len()], [7, 7]);
}

#[test]
fn a_condition_compares_numbers_and_sees_defaults() {
    let layouts = |default: &str| {
        let row = json!({"record": [{"name": "id", "type": "u8"}, {"name": "x", "type": "i32", "default": default}]});
        let index = json!({"name": "i", "fields": ["id"], "where": [{"field": "x", "is": {"equal": "0500"}}]});
        let document = json!({"declared": true, "tables": [{"name": "t", "row": row, "key": ["id"], "indexes": [index]}]});
        let schema: Schema = serde_json::from_value(document).unwrap();
        Layouts::new(&schema.with_host_tables().unwrap().into())
    };
    let (five, six) = (layouts("05"), layouts("06"));
    let [five, six] = [&five, &six].map(|it| &it.all()[0]);
    assert_ne!(five.orders[1].prefix, six.orders[1].prefix);
    let without_x = &row(&[])[..4];
    for (layout, row, count) in [
        (six, &row(&[5])[..], 1),
        (six, &row(&[5, 0, 0]), 1),
        (five, &row(&[5, 1]), 0),
        (five, without_x, 1),
        (six, without_x, 0),
    ] {
        assert_eq!(
            layout
                .index_keys(&layout.orders[1], &[], row)
                .unwrap()
                .len(),
            count
        );
    }
}

#[test]
fn a_lookup_ignores_case_in_each_form_of_its_argument() {
    let layouts = Layouts::new(&refined(json!({"ignore_case": ["text"]})).unwrap().into());
    let (layout, order) = (&layouts.all()[0], &layouts.all()[0].orders[1]);
    let expected = [&order.prefix[..], b"\0\x02i\0\xffa\0"].concat();
    for conditions in [
        &b"=\0=\xfe\x04\xc4\xb0\0A"[..],
        b"=\0=\x02\xc4\xb0\0\xffA\0",
    ] {
        assert_eq!(
            Selection::new(layout, order, &[], conditions)
                .unwrap()
                .start,
            expected
        );
    }
    assert_eq!(order.key_of(b"\0\x02I\0\xffA\0"), expected);
}

proptest! {
    #[test]
    fn totals_have_the_rows_of_their_query(
        rows in prop::collection::vec((prop::option::of("[a\0]{0,2}"), prop::collection::vec(1..3u8, 0..3), any::<Option<i8>>()), 0..8)
    ) {
        let index = json!({"name": "i", "fields": ["text", "items"], "totals": {"sums": ["amount"]}});
        let schema = Arc::new(related(json!({"indexes": [index]})).unwrap());
        let layouts = Layouts::new(&schema);
        let layout = layouts.named("t").unwrap();
        let (order, mut fields) = (&layout.orders[1], Fields::default());
        let (mut stored, mut entries) = (BTreeMap::<_, Total>::new(), Vec::new());
        for (text, items, amount) in rows {
            let row = json!({"id": 0, "text": text, "items": items, "amount": amount});
            let row = schema.encode_json(&layout.table().row, &row, Dates::default()).unwrap();
            layout.split(&row, &mut fields).unwrap();
            let (keys, total) = layout.groups(order, (&row, &fields), &[]).unwrap();
            for key in keys {
                stored.entry(key).or_default().add(&Total::decode(&total.encode()).unwrap(), 1);
            }
            entries.push((layout.index_keys(order, &[0x14], &row).unwrap(), i128::from(amount.unwrap_or(0))));
        }
        let select = |conditions: &[u8]| Selection::new(layout, order, &[], conditions).unwrap();
        prop_assert_eq!(select(b"=\0[\xfe\0").groups(), None);
        let compared = b"=[(])^".map(|operator| vec![operator, 0xfe, 1, b'a']);
        for conditions in compared.iter().map(Vec::as_slice).chain([&b""[..], b"!", b"=\0", b"=\0=\xfe\x01\x02"]) {
            let (selection, mut found) = (select(conditions), Total(vec![0, 0]));
            let groups = match selection.groups().unwrap() {
                Groups::One(key) => stored.range(key.clone()..=key),
                Groups::Range(start, end) => stored.range(start..end),
            };
            groups.for_each(|(_, total)| found.add(total, 1));
            let range = selection.start..selection.end;
            let amounts = entries.iter().filter(|it| it.0.iter().any(|key| range.contains(key))).map(|it| it.1);
            prop_assert_eq!(found.0, [amounts.clone().count() as i128, amounts.sum()]);
        }
    }
}
