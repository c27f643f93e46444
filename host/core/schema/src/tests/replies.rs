//! Replies in the value encoding, and the text of a reply's JSON.

use hostd_protocol::Reply;
use serde_json::{Value, json};

use super::{UTC, load, record, ty};
use crate::reply::{Absent, JsonWriter};
use crate::value::tag;
use crate::{ReplyLimits, Schema, Style, Type, Undecoded, from_hex};

const AMPLE: ReplyLimits = ReplyLimits {
    bytes: 1 << 20,
    fuel: 1 << 20,
};

/// Without the reply's tree, the JSON and the cost must be the same as with it.
fn check_direct_json(schema: &Schema, ty: &Type, bytes: &[u8], limits: ReplyLimits) {
    let (mut direct, mut left) = (limits, limits);
    let styles = &[Style::Int64Numbers, Style::Milliseconds];
    let writer = JsonWriter {
        schema,
        dates: UTC,
        absent: Absent::Null,
        styles,
    };
    let reply = schema.decode_reply(ty, bytes, &mut left);
    let expected = reply.map(|reply| schema.styled_json_text(ty, &reply, UTC, styles));
    assert_eq!(writer.encoded(ty, bytes, &mut direct), expected);
    assert!(expected.is_err() || (direct.bytes, direct.fuel) == (left.bytes, left.fuel));
}

fn decode(written: Value, bytes: &[u8], mut left: ReplyLimits) -> Result<Reply, Undecoded> {
    let nested = json!({"list": {"ref": "Nested"}});
    let schema = load(json!({"types": {"Nested": nested}})).unwrap();
    let ty = ty(written);
    check_direct_json(&schema, &ty, bytes, left);
    schema.decode_reply(&ty, bytes, &mut left)
}

fn field(name: &str, value: &[u8]) -> Vec<u8> {
    [&tag(name)[..], &[value.len() as u8], value].concat()
}

fn map(pairs: &[(&str, Reply)]) -> Reply {
    let pair = |(name, value): &(&str, Reply)| (Reply::Text((*name).into()), value.clone());
    Reply::Map(pairs.iter().map(pair).collect())
}

#[test]
fn an_encoded_reply_has_the_json_of_its_value_and_counts_its_size() {
    let vectors: Value = serde_json::from_str(include_str!("../../vectors.json")).unwrap();
    let schema = load(json!({"types": vectors["types"]})).unwrap();
    let all = ["values", "nullable"].map(|name| vectors[name].as_array().unwrap());
    for vector in all.into_iter().flatten() {
        let (ty, mut left) = (ty(vector["type"].clone()), AMPLE);
        let bytes = from_hex(vector["hex"].as_str().unwrap()).unwrap();
        let reply = schema.decode_reply(&ty, &bytes, &mut left).unwrap();
        let json = schema.reply_json(&ty, &reply, UTC);
        assert_eq!(json, vector["json"], "{vector}");
        let text = schema.reply_json_text(&ty, &reply, UTC);
        assert_eq!(String::from_utf8(text).unwrap(), json.to_string());
        assert_eq!(AMPLE.bytes - left.bytes, reply.size_bytes(), "{vector}");
        check_direct_json(&schema, &ty, &bytes, AMPLE);
    }
}

#[test]
fn a_map_has_the_same_json_in_any_order_of_its_keys() {
    let ty = || json!({"map": ["text", {"option": "bool"}]});
    let pairs: [&[u8]; 3] = [b"\x01a\x02\x01\x01", b"\x01a\x00", b"\x01\"\x02\x01\x00"];
    for bytes in pairs
        .iter()
        .flat_map(|one| pairs.map(|other| [*one, other].concat()))
    {
        assert!(decode(ty(), &bytes, AMPLE).is_ok());
        assert!(decode(ty(), &bytes[..bytes.len() - 1], AMPLE).is_err());
    }
}

#[test]
fn a_record_has_its_fields_in_declared_order_with_nil_for_absent_ones() {
    let mut written = record(&[
        ("z", json!("u64")),
        ("absent", json!({"option": "text"})),
        ("nullable", json!({"option": {"option": "text"}})),
        ("a", json!("timestamp")),
        ("defaulted", json!("u8")),
    ]);
    written["record"][4]["default"] = json!("07");
    let largest = [&[0xff; 8][..], &[0]].concat();
    let bytes = [
        field("a", &[]),
        field("unknown", b"x"),
        field("z", &largest),
    ];
    let expected = map(&[
        ("z", Reply::Text(u64::MAX.to_string())),
        ("absent", Reply::Nil),
        ("a", Reply::Text("1970-01-01T00:00:00Z".into())),
        ("defaulted", Reply::Integer(7)),
    ]);
    assert_eq!(decode(written, &bytes.concat(), AMPLE), Ok(expected));
}

#[test]
fn every_character_that_json_escapes_is_escaped() {
    for byte in 0..0x80 {
        let text = [&[b'a'; 40][..], &[byte], "é".as_bytes()].concat();
        decode(json!("text"), &text, AMPLE).unwrap();
    }
}

#[test]
fn what_is_no_value_of_its_type_is_malformed() {
    let nested = |depth: u8| (0..depth).rev().collect::<Vec<_>>();
    assert!(decode(json!({"ref": "Nested"}), &nested(32), AMPLE).is_ok());
    for (written, bytes) in [
        (json!("text"), vec![0xff]),
        (json!("u8"), vec![0, 1]),
        (json!("bool"), vec![2]),
        (json!("unit"), vec![0]),
        (json!("any"), vec![]),
        (json!({"option": "u8"}), vec![2]),
        (json!({"fixed_bytes": 2}), vec![1]),
        (json!({"list": "u8"}), vec![2, 1]),
        (json!({"tuple": ["u8"]}), vec![0, 0]),
        (record(&[("required", json!("u8"))]), vec![]),
        (record(&[("a", json!("u8"))]), field("a", &[]).repeat(2)),
        (json!({"ref": "Nested"}), nested(33)),
    ] {
        let decoded = decode(written.clone(), &bytes, AMPLE);
        assert_eq!(decoded, Err(Undecoded::Malformed), "{written}");
    }
}

#[test]
fn few_bytes_cannot_stand_for_unlimited_work() {
    let names: Vec<_> = (0..500).map(|number| format!("f{number}")).collect();
    for (absent, bytes, fuel, expected) in [
        (
            json!({"option": "u8"}),
            1 << 20,
            u64::MAX,
            Undecoded::TooLarge,
        ),
        (
            json!({"option": "u8"}),
            usize::MAX,
            1 << 20,
            Undecoded::OutOfFuel,
        ),
        (
            json!({"option": {"option": "u8"}}),
            usize::MAX,
            1 << 20,
            Undecoded::OutOfFuel,
        ),
    ] {
        let fields: Vec<_> = names.iter().map(|name| (&**name, absent.clone())).collect();
        let written = json!({"list": record(&fields)});
        let decoded = decode(written, &[0; 1_000], ReplyLimits { bytes, fuel });
        assert_eq!(decoded, Err(expected));
    }
}

#[test]
fn skipping_unknown_fields_takes_fuel() {
    let limits = ReplyLimits { fuel: 999, ..AMPLE };
    let decoded = decode(record(&[]), &[0; 4_000], limits);
    assert_eq!(decoded, Err(Undecoded::OutOfFuel));
}

#[test]
fn the_text_of_a_record_is_sorted_styled_and_has_each_name_once() {
    let written = ty(record(&[
        ("id", json!("i64")),
        ("at", json!("timestamp")),
        ("bio", json!({"option": "text"})),
        ("name", json!({"option": "text"})),
    ]));
    let reply = map(&[
        ("id", Reply::Integer(1)),
        ("name", Reply::Text("\"".into())),
        ("at", Reply::Text("2026-05-01T10:00:00Z".into())),
        ("id", Reply::Integer(2)),
    ]);
    let schema: Schema = load(json!({})).unwrap();
    let text = |styles| String::from_utf8(schema.styled_json_text(&written, &reply, UTC, styles));
    assert_eq!(
        text(&[]).unwrap(),
        r#"{"at":"2026-05-01T10:00:00Z","bio":null,"id":"2","name":"\""}"#
    );
    assert_eq!(
        text(&[Style::Int64Numbers, Style::Milliseconds]).unwrap(),
        r#"{"at":"2026-05-01T10:00:00.000Z","bio":null,"id":2,"name":"\""}"#
    );
}
