//! Checks the encodings of values, keys and rows against the vectors that the host is tested with.

use core::fmt::{Debug, Write as _};
use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{KeyField, Lookup, Row};
use crate::prelude::*;
use crate::{Argument, Date, Decimal, Timestamp, Value};

#[derive(Debug, PartialEq, Record)]
enum Status {
    Open,
    Paid,
    SoldOut,
}

#[derive(Debug, PartialEq, Record)]
enum Payment {
    Cash,
    Voucher(String),
    Card {
        last_digits: u16,
        holder: Option<String>,
    },
    Split(i32, i32),
}

#[derive(Debug, PartialEq, Record)]
struct Id(u64);

#[derive(Debug, PartialEq, Record)]
struct Ticket(Option<i64>);

#[derive(Debug, PartialEq, Record)]
#[table(name = "orders")]
#[index(by_customer = (buyer, created), unpaid = (status, created), unique(by_ticket = ticket))]
struct Order {
    #[key]
    id: Id,
    #[rename("customer")]
    buyer: String,
    seats: Vec<String>,
    status: Status,
    created: Time,
    ticket: Ticket,
}

#[derive(Debug, PartialEq, Record)]
#[index(by_holder = holder)]
struct Seats {
    #[key]
    row: String,
    #[key]
    number: u16,
    holder: Option<String>,
}

#[derive(Debug, PartialEq, Record)]
struct Tree<T> {
    value: T,
    children: Vec<Tree<T>>,
}

const NOON: Time = Time::from_secs(1_738_324_800);

fn orders() -> [Order; 2] {
    [
        Order {
            id: Id(42),
            buyer: "ada".into(),
            seats: vec!["a1".into(), "a2".into()],
            status: Status::Paid,
            created: NOON,
            ticket: Ticket(Some(7)),
        },
        Order {
            id: Id(u64::MAX),
            buyer: String::new(),
            seats: Vec::new(),
            status: Status::Open,
            created: Time::EPOCH,
            ticket: Ticket(None),
        },
    ]
}

fn hex(bytes: &[u8]) -> Json {
    let mut text = String::new();
    for byte in bytes {
        write!(text, "{byte:02x}").unwrap();
    }
    text.into()
}

/// The vectors of a section that have `wanted` at `pointer`. There must be `count` of them.
fn vectors(section: &str, pointer: &str, wanted: &Json, count: usize) -> Vec<Json> {
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../host/core/schema/vectors.json"
    );
    let file: Json = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let mut vectors = file[section].as_array().unwrap().clone();
    vectors.retain(|vector| vector.pointer(pointer) == Some(wanted));
    assert_eq!(vectors.len(), count, "{wanted}");
    vectors
}

/// Takes the values of all vectors of a type, in the file's order.
fn values<T: Value + Debug>(ty: impl Into<Json>, values: &[T]) {
    let vectors = vectors("values", "/type", &ty.into(), values.len());
    for (vector, value) in vectors.iter().zip(values) {
        let bytes = value.to_bytes();
        assert_eq!(hex(&bytes), vector["hex"], "{vector}");
        // As text, so that NaN equals itself and 0.0 is not -0.0.
        let decoded = T::decode(&bytes);
        assert_eq!(format!("{decoded:?}"), format!("{:?}", Some(value)));
    }
}

fn lookups<F>(types: Json, keys: &[impl Lookup<F>]) {
    let vectors = vectors("keys", "/types", &types, keys.len());
    for (vector, key) in vectors.iter().zip(keys) {
        let mut bytes = Vec::new();
        key.write_lookup(&mut bytes);
        assert_eq!(hex(&bytes), vector["hex"], "{vector}");
    }
}

fn keys<T: KeyField>(ty: impl Into<Json>, keys: &[T]) {
    lookups::<T>(json!([ty.into()]), keys);
}

fn rows<R: Row>(rows: &[R]) {
    let vectors = vectors("tables", "/table/name", &R::TABLE.name.into(), rows.len());
    for (vector, row) in vectors.iter().zip(rows) {
        assert_eq!(hex(&row.to_bytes()), vector["row_value"]);
    }
}

#[test]
fn scalars_match_the_vectors() {
    values("unit", &[()]);
    values("bool", &[false, true]);
    values("u8", &[0u8, 1, 127, 128, 255]);
    values("i8", &[-128i8, -1]);
    values("u16", &[256, u16::MAX]);
    values("i16", &[-129, i16::MIN]);
    values("u32", &[u32::MAX]);
    values("i32", &[i32::MIN, i32::MAX]);
    values("u64", &[0, u64::MAX / 2, 1 << 63, u64::MAX]);
    values("i64", &[-1, -256, i64::MIN]);
    values("f32", &[1.5f32]);
    let infinity = f64::INFINITY;
    values(
        "f64",
        &[0.0, -0.0, 0.1, -2.5, infinity, -infinity, f64::NAN],
    );
    values("text", &["", "héllo"].map(String::from));
    values("bytes", &[vec![], vec![0u8, 255, 1]]);
    values("bytes", &[vec![], vec![0, 255, 1]].map(Key));
    values(json!({"fixed_bytes": 4}), &[[1, 2, 3, 4]]);
    let later = NOON + Duration::from_nanos(123_456_789);
    values("time", &[Time::EPOCH, NOON, later]);
    values("duration", &[0, 5_400_000, 1500].map(Duration::from_millis));
}

/// Reads the values of a type from the text of its vectors.
fn by_text<T: KeyField + Argument + Debug>(ty: impl Into<Json>, count: usize) {
    let ty = ty.into();
    let parse = |vector: &Json| {
        let text = vector["json"].as_str().unwrap();
        T::parse(text.into()).unwrap()
    };
    let all: Vec<T> = vectors("values", "/type", &ty, count)
        .iter()
        .map(parse)
        .collect();
    values(ty.clone(), &all);
    keys(ty, &all);
}

#[test]
fn timestamps_and_dates_match_the_vectors() {
    by_text::<Timestamp>("timestamp", 10);
    by_text::<Date>("date", 5);
    arguments::<Timestamp>("timestamp", 17);
}

#[test]
fn decimals_match_the_vectors() {
    by_text::<Decimal<2>>(json!({"decimal": 2}), 8);
    arguments::<Decimal<2>>(json!({"decimal": 2}), 12);
}

#[cfg(feature = "uuid")]
#[test]
fn uuids_match_the_vectors() {
    by_text::<crate::Uuid>("uuid", 1);
    arguments::<crate::Uuid>("uuid", 3);
}

#[test]
fn an_ordered_enum_matches_the_vectors() {
    #[derive(Debug, Record)]
    #[ordered]
    enum Tier {
        Bronze,
        Silver,
        Gold,
    }

    values(json!({"ref": "Tier"}), &[Tier::Gold]);
    keys(json!({"ref": "Tier"}), &[Tier::Bronze, Tier::Gold]);
}

fn arguments<T: Argument + ToString>(ty: impl Into<Json>, count: usize) {
    for vector in vectors("arguments", "/type", &ty.into(), count) {
        let parsed = T::parse(vector["given"].as_str().unwrap().into());
        assert_eq!(
            json!(parsed.ok().map(|value| value.to_string())),
            vector["canonical"],
            "{vector}"
        );
    }
}

#[test]
fn containers_match_the_vectors() {
    let text = String::from;
    values(json!({"option": "u32"}), &[None, Some(0u32), Some(5)]);
    values(json!({"list": "u32"}), &[vec![], vec![0u32, 1, 300]]);
    values(json!({"list": "text"}), &[vec!["x".repeat(130)]]);
    let options = vec![None, Some(0), Some(-1)];
    values(json!({"list": {"option": "i32"}}), &[options]);
    let tuple = (text("a"), Box::new(-2), true);
    values(json!({"tuple": ["text", "i32", "bool"]}), &[tuple]);
    let map = BTreeMap::from([(text("a"), 1i64), (text("b"), -1)]);
    values(json!({"map": ["text", "i64"]}), &[BTreeMap::new(), map]);
}

#[test]
fn records_match_the_vectors() {
    values(json!({"ref": "Status"}), &[Status::Open, Status::SoldOut]);
    let card = |last_digits, holder| Payment::Card {
        last_digits,
        holder,
    };
    let payments = [
        Payment::Cash,
        Payment::Voucher("x1".into()),
        card(1234, None),
        card(0, Some(String::new())),
        Payment::Split(1, -1),
    ];
    values(json!({"ref": "Payment"}), &payments);
    values(json!({"ref": "Order"}), &orders());
    let tree = |value, children| Tree { value, children };
    values(json!({"ref": "Tree"}), &[tree(1, vec![tree(2, vec![])])]);
}

#[test]
fn keys_match_the_vectors() {
    keys(
        "i64",
        &[i64::MIN, -65536, -256, -255, -1, 0, 1, 255, 256, i64::MAX],
    );
    keys("u64", &[Id(u64::MAX)]);
    keys("bool", &[false, true]);
    keys("text", &["", "a\0b", "héllo"].map(String::from));
    keys("bytes", &[vec![0u8, 255, 1]]);
    keys(json!({"fixed_bytes": 4}), &[[1, 2, 3, 4]]);
    keys("f64", &[f64::NEG_INFINITY, -2.5, 0.0, 1.5, f64::INFINITY]);
    keys("f32", &[1.5f32]);
    keys("time", &[NOON]);
    keys("duration", &[Duration::from_mins(90)]);
    keys(json!({"ref": "Status"}), &[Status::SoldOut]);
    keys(json!({"option": "i64"}), &[None, Some(7i64)]);
    lookups::<(String, u16)>(json!(["text", "u16"]), &[("a", 7)]);
    let types = json!(["text", {"option": "text"}, "bool"]);
    lookups::<(String, Option<String>, bool)>(types, &[("a", None, &true)]);
}

#[test]
fn rows_match_the_vectors() {
    rows(&orders());
    let seat = |row: &str, number, holder: Option<&str>| Seats {
        row: row.into(),
        number,
        holder: holder.map(String::from),
    };
    rows(&[seat("row-a", 7, Some("ada")), seat("b", 0, None)]);
}

#[test]
fn a_record_reads_fields_by_name() {
    #[derive(Debug, PartialEq, Record)]
    struct Later {
        note: Option<String>,
        ticket: Option<i64>,
        customer: Option<String>,
        id: i64,
    }
    let [order, too_large] = orders().map(|order| order.to_bytes());
    let later = Later {
        note: None,
        ticket: Some(7),
        customer: Some("ada".into()),
        id: 42,
    };
    assert_eq!(Order::decode(&later.to_bytes()), None);
    assert_eq!(Later::decode(&order), Some(later));
    assert_eq!(Later::decode(&order[..order.len() - 1]), None);
    assert_eq!(Later::decode(&too_large), None);
}

#[test]
fn bytes_of_another_type_are_not_a_value() {
    assert_eq!(u8::decode(&[0, 1]), None);
    assert_eq!(u64::decode(&[0xff]), None);
    assert_eq!(u64::decode(&[1; 9]), None);
    assert_eq!(bool::decode(&[2]), None);
    assert_eq!(String::decode(&[0xff]), None);
    assert_eq!(Option::<u8>::decode(&[0]), None);
    assert_eq!(<(u8, u8)>::decode(&[0, 0, 0]), None);
    assert_eq!(Vec::<u16>::decode(&[0xff; 6]), None);
    assert_eq!(Status::decode(&Payment::Cash.to_bytes()), None);
}

#[test]
fn lengths_of_several_bytes_are_read_back() {
    for length in [127, 128, 16_383, 16_384, 1 << 21] {
        let pair = (vec![7u8; length], true);
        assert!(Value::decode(&pair.to_bytes()) == Some(pair), "{length}");
    }
}

#[test]
fn only_compound_arguments_come_encoded() {
    #[derive(Debug, PartialEq, Record)]
    struct Tags(Vec<String>);
    #[derive(Debug, PartialEq, Record)]
    struct Blob(Vec<u8>);

    assert_eq!(Status::parse("sold_out".into()), Ok(Status::SoldOut));
    assert_eq!(
        Status::parse("x".into()),
        Err("one of open, paid, sold_out")
    );
    assert_eq!(Id::parse("42".into()), Ok(Id(42)));
    assert_eq!(Payment::parse(Payment::Cash.to_bytes()), Ok(Payment::Cash));
    let compound = [Id::IS_COMPOUND, Blob::IS_COMPOUND, Tags::IS_COMPOUND];
    assert_eq!(compound, [false, false, true]);
}
