//! Values, keys and replies.

use hostd_protocol::{Reply, hex};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::{UTC, load, record, ty};
use crate::{Dates, Schema, key};

fn vectors() -> (Schema, Value) {
    let vectors: Value = serde_json::from_str(include_str!("../../vectors.json")).unwrap();
    (load(json!({"types": vectors["types"]})).unwrap(), vectors)
}

fn items(json: &Value) -> &[Value] {
    json.as_array().unwrap()
}

fn unhex(json: &Value) -> Vec<u8> {
    let digits = json.as_str().unwrap();
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn key_of(schema: &Schema, types: &Value, parts: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    for (written, part) in items(types).iter().zip(items(parts)) {
        let written = ty(written.clone());
        let (ty, _) = schema.without_option(&written);
        match part {
            Value::Null => key.push(key::NONE),
            _ => key::push(ty, &schema.encode_json(ty, part, UTC).unwrap(), &mut key).unwrap(),
        }
    }
    key
}

fn keyed_by(fields: &[(&str, Value)]) -> Schema {
    let key: Vec<_> = fields.iter().map(|(name, _)| name).collect();
    load(json!({"tables": [{"name": "t", "row": record(fields), "key": key}]})).unwrap()
}

#[test]
fn values_match_the_vectors() {
    let (schema, vectors) = vectors();
    for vector in items(&vectors["values"]) {
        let (ty, bytes) = (ty(vector["type"].clone()), unhex(&vector["hex"]));
        assert_eq!(
            schema.value_json(&ty, &bytes, UTC).as_ref(),
            Ok(&vector["json"]),
            "{vector}"
        );
        assert_eq!(
            schema.encode_json(&ty, &vector["json"], UTC),
            Ok(bytes),
            "{vector}"
        );
    }
}

#[test]
fn keys_match_the_vectors() {
    let (schema, vectors) = vectors();
    for vector in items(&vectors["keys"]) {
        assert_eq!(
            hex(&key_of(&schema, &vector["types"], &vector["json"])),
            vector["hex"],
            "{vector}"
        );
    }
}

#[test]
fn rows_and_index_entries_match_the_vectors() {
    let (_, vectors) = vectors();
    for vector in items(&vectors["tables"]) {
        let schema = load(json!({"types": vectors["types"], "tables": [vector["table"]]})).unwrap();
        let state_key = unhex(&vector["row_key"]);
        let (table, key) = schema.table_of(&state_key).unwrap();
        assert_eq!([&table.prefix(), key].concat(), state_key);
        let row = schema.encode_json(&table.row, &vector["row"], UTC).unwrap();
        assert_eq!(hex(&row), vector["row_value"]);
        let layouts = crate::Layouts::new(&schema.clone().into());
        let layout = layouts.named(&table.name).unwrap();
        let entries = layout.orders[1..]
            .iter()
            .map(|index| hex(&layout.index_keys(index, key, &row).unwrap().concat()));
        assert_eq!(entries.collect::<Value>(), vector["index_keys"]);
        for (at, index) in table.indexes.iter().enumerate() {
            let entry = schema.index_key(table, index, key, &row).unwrap();
            assert_eq!(hex(&entry), vector["index_keys"][at]);
        }
        let fields = schema
            .key_json(table, &schema.key_text(table, key, UTC).unwrap())
            .unwrap();
        for name in &table.key {
            assert_eq!(fields[name], vector["row"][name]);
        }
    }
}

#[test]
fn key_text_is_escaped_only_where_it_would_be_ambiguous() {
    let text = |fields: &[(&str, Value)], parts: &[&str]| {
        let schema = keyed_by(fields);
        let table = &schema.tables[0];
        let parts: Vec<_> = parts.iter().map(|part| (*part).to_owned()).collect();
        let key = schema
            .encode_key_parts(table, &table.key, &parts, UTC)
            .unwrap();
        schema.key_text(table, &key, UTC)
    };
    let two = [("a", json!("text")), ("b", json!("i8"))];
    assert_eq!(text(&two[..1], &["x/5%"]).unwrap(), "x/5%");
    assert_eq!(text(&two, &["x/5%", "-7"]).unwrap(), "x%2F5%25/-7");
    assert_eq!(text(&two, &["x"]), None);
    assert_eq!(text(&[("a", json!("bytes"))], &["x/"]).unwrap(), "x%2F");
}

#[test]
fn readers_skip_unknown_and_secret_fields_and_need_required_ones() {
    let schema = Schema::default();
    let written = ty(record(&[("a", json!("u8")), ("b", json!("text"))]));
    let bytes = schema
        .encode_json(&written, &json!({"a": 200, "b": "x"}), UTC)
        .unwrap();
    let read = |as_type| {
        schema
            .value_json(&ty(as_type), &bytes, UTC)
            .map_err(|error| error.to_string())
    };
    let wider = record(&[("a", json!("i64")), ("c", json!({"option": "u8"}))]);
    assert_eq!(read(wider), Ok(json!({"a": "200", "c": null})));
    assert_eq!(
        read(json!({"record": [{"name": "b", "type": "text", "secret": true}]})),
        Ok(json!({}))
    );
    assert_eq!(
        read(record(&[("c", json!("u8"))])).unwrap_err(),
        "`c` is missing"
    );
    assert!(read(record(&[("a", json!("i8"))])).is_err());
}

#[test]
fn a_date_beyond_the_clock_is_not_stored_as_another() {
    let encode =
        |date: &str| Schema::default().encode_json(&ty(json!("time")), &json!(date), Dates(0));
    assert!(encode("2554-07-21T23:34:33.709551615Z").is_ok());
    for date in [
        "9999-12-31T00:00:00Z",
        "2555-01-01T00:00:00+01:00",
        "1960-01-01T00:00:00Z",
    ] {
        assert!(
            encode(date)
                .unwrap_err()
                .problem
                .contains("from 1970 to 2554")
        );
    }
}

#[test]
fn times_are_shown_and_read_as_dates() {
    let (schema, time, dates) = (Schema::default(), ty(json!("time")), Dates(5_000_000_000));
    let bytes = schema
        .encode_json(&time, &json!("1970-01-01T01:00:05+01:00"), dates)
        .unwrap();
    assert_eq!(bytes, [0u8; 0]);
    assert_eq!(
        schema.value_json(&time, &bytes, dates).unwrap(),
        "1970-01-01T00:00:05Z"
    );
}

#[test]
fn depth_and_work_are_limited() {
    let schema = load(json!({"types": {"L": {"list": {"ref": "L"}}}})).unwrap();
    let list = ty(json!({"ref": "L"}));
    for (depth, fits) in [(32, true), (33, false)] {
        let json = (0..depth).fold(json!([]), |inner, _| json!([inner]));
        let bytes: Vec<u8> = (0..depth).rev().collect();
        assert_eq!(schema.encode_json(&list, &json, UTC).is_ok(), fits);
        assert_eq!(schema.value_json(&list, &bytes, UTC).is_ok(), fits);
    }
    assert!(
        schema
            .value_json(&list, &[0xff, 0xff, 0xff, 0xff, 0x7f], UTC)
            .is_err()
    );
    let field = |n: u32| json!({"name": n.to_string(), "type": {"option": "u8"}});
    let wide = ty(json!({"list": {"record": (0..1000).map(field).collect::<Value>()}}));
    let error = schema
        .encode_json(&wide, &vec![json!({}); 2000].into(), UTC)
        .unwrap_err();
    assert_eq!(error.problem, "is beyond the limit on items");
}

#[test]
fn replies_follow_their_types_where_they_fit() {
    let (schema, _) = vectors();
    let show = |as_type, reply| schema.reply_json(&ty(as_type), &reply, UTC);
    let text = |text: &str| Reply::Text(text.into());
    assert_eq!(show(json!("unit"), Reply::Ok), json!(null));
    assert_eq!(
        show(json!({"option": "bool"}), Reply::Integer(1)),
        json!(true)
    );
    assert_eq!(show(json!("bytes"), Reply::Bytes(b"a".into())), "YQ==");
    assert_eq!(show(json!("f32"), Reply::Double(0.1f32.into())), json!(0.1));
    assert_eq!(
        show(json!("time"), Reply::Integer(0)),
        "1970-01-01T00:00:00Z"
    );
    assert_eq!(
        show(json!("any"), Reply::Integer(1 << 53)),
        json!(1u64 << 53)
    );
    assert_eq!(
        show(json!("any"), Reply::Integer(i64::MIN)),
        i64::MIN.to_string()
    );
    let mixed = Reply::Array(vec![Reply::Integer(1), Reply::Double(0.5)]);
    assert_eq!(show(json!({"list": "i64"}), mixed), json!(["1", 0.5]));
    let card = Reply::Map(vec![(text("last_digits"), Reply::Integer(7))]);
    assert_eq!(
        show(
            json!({"ref": "Payment"}),
            Reply::Map(vec![(text("card"), card)])
        ),
        json!({"card": {"last_digits": 7, "holder": null}})
    );
}

/// Integers of all lengths.
fn integer() -> impl Strategy<Value = i64> {
    (any::<i64>(), 0..64).prop_map(|(number, shift)| number >> shift)
}

proptest! {
    #[test]
    fn values_round_trip(a in integer(), b: u64, c in prop::num::f64::NORMAL, d: Vec<Option<String>>) {
        let schema = Schema::default();
        let ty = ty(json!({"tuple": ["i64", "u64", "f64", {"list": {"option": "text"}}]}));
        let json = json!([a.to_string(), b.to_string(), c, d]);
        let bytes = schema.encode_json(&ty, &json, UTC).unwrap();
        prop_assert_eq!(schema.value_json(&ty, &bytes, UTC), Ok(json));
    }

    #[test]
    fn times_and_durations_round_trip(nanos: u64) {
        let schema = Schema::default();
        let bytes = schema.encode_json(&ty(json!("u64")), &json!(nanos), UTC).unwrap();
        for ty in [ty(json!("time")), ty(json!("duration"))] {
            let json = schema.value_json(&ty, &bytes, UTC).unwrap();
            prop_assert_eq!(&schema.encode_json(&ty, &json, UTC).unwrap(), &bytes);
        }
    }

    #[test]
    fn keys_sort_as_their_values(
        rows in prop::array::uniform2(("[\\x00a]{0,2}", prop::option::of(integer()), -9.0..9.0f64)),
    ) {
        let types = json!(["text", {"option": "i64"}, "f64"]);
        let [a, b] = rows.each_ref().map(|row| key_of(&Schema::default(), &types, &json!(row)));
        prop_assert_eq!(Some(a.cmp(&b)), rows[0].partial_cmp(&rows[1]));
    }

    #[test]
    fn key_text_round_trips(bytes: Vec<u8>, text in "[\\x00a/%é]{0,5}", number in integer()) {
        let schema = keyed_by(&[("a", json!("bytes")), ("b", json!("text")), ("c", json!("i64"))]);
        let table = &schema.tables[0];
        let mut key = Vec::new();
        key::push(&ty(json!("bytes")), &bytes, &mut key).unwrap();
        key.extend(key_of(&schema, &json!(["text", "i64"]), &json!([text, number])));
        let shown = schema.key_text(table, &key, UTC).unwrap();
        prop_assert_eq!(schema.parse_key_text(table, &shown, UTC), Some(key));
    }

    #[test]
    fn durations_have_the_syntax_of_the_sdk(text in "([0-9]{1,2}|[ .-]|s|ms|h){0,7}") {
        prop_assert_eq!(crate::time::parse_duration(&text), humantime::parse_duration(&text).ok());
    }
}

#[test]
fn absent_fields_do_not_make_json_outgrow_its_value() {
    let name = "n".repeat(60);
    let list = ty(json!({"list": record(&[(&name, json!({"option": "u8"}))])}));
    // Each byte is an empty record, whose `null` would take 68 bytes.
    let json = Schema::default()
        .value_json(&list, &[0; 1_000], UTC)
        .unwrap();
    assert_eq!(items(&json).len(), 1_000);
    assert_eq!(json[0], json!({name: null}));
    assert_eq!(json[999], json!({}));
}
