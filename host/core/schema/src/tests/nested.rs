//! The arguments of nested calls.

use hostd_protocol::ArgumentKind::{self, Flag, Keyword, Optional, Repeated, Required};
use hostd_protocol::Reply::{self, Array, Bytes, Double, Integer, Map, Nil};
use serde_json::{Value, json};

use super::{description, record};
use crate::{ABSENT, Dates, Schema};

/// Dates are a second ahead of the cluster's clock.
const DATES: Dates = Dates(1_000_000_000);

fn text(text: &str) -> Reply {
    Reply::Text(text.into())
}

fn map<const N: usize>(pairs: [(&str, Reply); N]) -> Reply {
    Map(pairs.map(|(name, value)| (text(name), value)).into())
}

/// The words that a client would send, or the error. A command whose types are all null has no schema.
fn words(arguments: &[(&str, ArgumentKind, Value)], value: Reply) -> String {
    let kinds: Vec<_> = arguments.iter().map(|one| (one.0, one.1.clone())).collect();
    let types: Value = arguments.iter().map(|one| json!({"type": one.2})).collect();
    let document = json!({"commands": [{"name": "run", "arguments": types}]}).to_string();
    let is_declared = arguments.iter().any(|one| !one.2.is_null());
    let plugin = description(&kinds);
    let schema = Schema::new(&plugin, is_declared.then_some(&document)).unwrap();
    let (command, description) = (&schema.commands[0], &plugin.commands[0]);
    let words = match schema.nested_arguments(command, description, &value, DATES) {
        Ok(words) => words,
        Err(invalid) => return invalid.to_string(),
    };
    let checked = schema.check_arguments_at(command, description, &words, DATES, Some(1 << 60));
    assert_eq!(checked.map(drop), Ok(()));
    let shown = words.iter().map(|word| match &word[..] {
        ABSENT => "-".into(),
        word => String::from_utf8_lossy(word),
    });
    shown.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_value_becomes_what_a_client_sends_for_its_type() {
    let order = record(&[
        ("id", json!("u64")),
        ("at", json!("time")),
        ("card", json!("bytes")),
        ("paid", json!("bool")),
        ("note", json!({"option": "text"})),
    ]);
    let value = map([
        ("at", Integer(0)),
        ("card", Bytes(vec![255])),
        ("id", Integer(7)),
        ("paid", Integer(1)),
    ]);
    let typed = r#"{"at":"1970-01-01T00:00:01Z","card":"/w==","id":"7","paid":true}"#;
    for (ty, value, expected) in [
        (json!("i64"), Integer(-7), "-7"),
        (json!("u8"), Double(3.0), "3"),
        (json!("f64"), Double(0.1), "0.1"),
        (json!("bool"), Integer(1), "1"),
        (json!("time"), Integer(5), "1000000005"),
        (json!("time"), text("-5m"), "-5m"),
        (
            json!("time"),
            text("10000000000000000000"),
            "2286-11-20T17:46:41Z",
        ),
        (json!("duration"), Integer(90_000_000_000), "1m30s"),
        (json!("duration"), text("7d"), "7d"),
        (order, value, typed),
        (json!("bytes"), map([("n", Integer(1))]), r#"{"n":1}"#),
        (Value::Null, Array(vec![text("a"), Nil]), r#"["a",null]"#),
        (json!("text"), Nil, "`one` is missing"),
        (json!("text"), Reply::Ok, "`one` must be a value"),
    ] {
        assert_eq!(
            words(&[("one", Required, ty)], Array(vec![value])),
            expected
        );
    }
}

#[test]
fn nil_leaves_out_an_optional_argument_or_a_keyword() {
    let typed = [
        ("first", Optional, json!("text")),
        ("second", Optional, json!("duration")),
        ("ttl", Keyword("TTL".into()), json!("duration")),
        ("force", Flag("FORCE".into()), json!("bool")),
    ];
    for (value, expected) in [
        (Reply::Ok, ""),
        (text("a"), "a"),
        (Array(vec![Nil, Nil]), ""),
        (Array(vec![Nil, Integer(1)]), "- 1ns"),
        (Array(vec![Nil, Nil, text("ttl"), Integer(2)]), "ttl 2ns"),
        (Array(vec![text("TTL"), Nil, text("FORCE")]), "FORCE"),
        (map([("second", Integer(1)), ("ttl", Nil)]), "- 1ns"),
        (
            map([("force", Integer(1)), ("ttl", Integer(2))]),
            "TTL 2ns FORCE",
        ),
        (map([("force", Integer(0))]), ""),
        (map([("third", Nil)]), "`third` is not a known argument"),
    ] {
        assert_eq!(words(&typed, value), expected);
    }
    let untyped = typed.map(|(name, kind, _)| (name, kind, Value::Null));
    assert_eq!(
        words(&untyped, Array(vec![Nil, Integer(1)])),
        "`second` cannot follow an argument that is absent"
    );
}

#[test]
fn repeated_arguments_alternate() {
    let pairs = [
        ("name", Repeated, json!("text")),
        ("ttl", Repeated, json!("duration")),
    ];
    let names = Array(vec![text("a"), text("b")]);
    let named = map([
        ("name", names),
        ("ttl", Array(vec![Integer(1), Integer(2)])),
    ]);
    let positional = Array(vec![text("a"), Integer(1), text("b"), Integer(2)]);
    for value in [named, positional] {
        assert_eq!(words(&pairs, value), "a 1ns b 2ns");
    }
}

#[test]
fn too_many_arguments_are_refused_before_they_are_converted() {
    let arguments = [("numbers", Repeated, Value::Null)];
    let many = || Array(vec![Double(1e308); hostd_protocol::ARGUMENTS_MAX + 1]);
    for value in [many(), map([("numbers", many())])] {
        assert!(words(&arguments, value).contains("too many arguments"));
    }
}
