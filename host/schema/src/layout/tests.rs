//! Layouts against the decoder, and selections against plain filters.

use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::{Fields, Layouts, Selection, is_cursor};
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
