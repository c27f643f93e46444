//! Which schemas are refused, and what the host adds to the others.

use std::collections::BTreeMap;

use hostd_protocol::ArgumentKind;
use serde_json::{Value, json};

use super::{description, load, record};
use crate::{Schema, value};

fn table(id: Value, indexes: Value) -> Value {
    let row = record(&[("id", id), ("tags", json!({"list": {"list": "text"}}))]);
    json!({"tables": [{"name": "t", "row": row, "key": ["id"], "indexes": indexes}]})
}

fn topic(payload: Value) -> Value {
    json!({"topics": [{"name": "a.b", "payload": payload}], "types": {"Wide": {"list": "u128"}}})
}

#[test]
fn errors_name_the_place() {
    let twins = json!([{"name": "a", "fields": ["id"]}, {"name": "b", "fields": ["id"]}]);
    for (document, start) in [
        (
            json!({"summary": "x".repeat(1 << 20)}),
            "the schema is larger than 1 MiB",
        ),
        (json!({"tables": 1}), "the schema is malformed"),
        (json!({"calls": ["get"]}), "call `get`: it must be"),
        (
            json!({"calls": ["kv@3.get"]}),
            "call `kv@3.get`: it must be",
        ),
        (
            json!({"calls": ["shop.run"]}),
            "call `shop.run`: a plugin cannot",
        ),
        (
            json!({"calls": ["a.b", "a.b"]}),
            "there are two calls `a.b`",
        ),
        (
            json!({"calls": vec!["a.b"; 257]}),
            "there are more than 256 calls",
        ),
        (
            json!({"handlers": [{"context": "u8"}]}),
            "handler ``: a name must",
        ),
        (
            json!({"handlers": [{"name": "paid"}]}),
            "handler `paid`: rows, payloads, contexts",
        ),
        (
            json!({"name": "other"}),
            "`name` differs from the description",
        ),
        (
            json!({"commands": [{"name": "x"}]}),
            "command `x` is not in the description",
        ),
        (
            json!({"commands": [{"name": "run", "arguments": [{}]}]}),
            "command `run`: the number of arguments",
        ),
        (
            json!({"types": {"A": {"list": {"ref": "B"}}}}),
            "type `A`: there is no type `B`",
        ),
        (
            json!({"types": {"A": {"option": {"ref": "A"}}}}),
            "type `A`: references form a cycle",
        ),
        (
            json!({"types": {"A": {"enum": [{"name": "x"}, {"name": "x"}]}}}),
            "type `A`: there are two variants `x`",
        ),
        (
            json!({"tables": [{"name": "T"}]}),
            "table `T`: its name may contain only",
        ),
        (
            topic(json!({"option": {"option": "u8"}})),
            "topic `a.b`: an option cannot contain an option",
        ),
        (
            topic(json!({"ref": "Wide"})),
            "topic `a.b`: type `Wide`: rows, payloads",
        ),
        (
            table(json!("f64"), json!([])),
            "table `t`: primary key: field `id` cannot be a float",
        ),
        (
            table(json!("u8"), json!([{"name": "i", "fields": ["x"]}])),
            "table `t`: index `i`: the row has no field `x`",
        ),
        (
            table(json!("u8"), json!([{"name": "i", "fields": ["tags"]}])),
            "table `t`: index `i`: field `tags` has a type",
        ),
        (
            table(json!("u8"), twins),
            "table `t`: index `b` has the same prefix as index `a`",
        ),
    ] {
        let error = load(document).unwrap_err();
        assert!(error.starts_with(start), "{error}");
    }
}

#[test]
fn declared_limits_are_those_of_a_plugin_and_within_their_range() {
    load(json!({"limits": {"fuel_per_command": 5_000_000_000_u64}})).unwrap();
    for (limits, start) in [
        (json!({"fuel": 1}), "`limits` may name only"),
        (json!({"plugins_max": 1}), "`limits` may name only"),
        (
            json!({"memory_bytes_max": 1_u64 << 40}),
            "memory_bytes_max must be between",
        ),
    ] {
        let error = load(json!({"limits": limits})).unwrap_err();
        assert!(error.starts_with(start), "{error}");
    }
}

#[test]
fn fields_with_the_same_tag_are_refused() {
    let mut seen = BTreeMap::new();
    let mut names = (0..1 << 25).map(|n| format!("f{n}"));
    let collision = |name: String| Some((seen.insert(value::tag(&name), name.clone())?, name));
    let (a, b) = names.find_map(collision).unwrap();
    let error = load(topic(record(&[(&a, json!("u8")), (&b, json!("u8"))]))).unwrap_err();
    assert!(error.contains("have the same tag"), "{error}");
}

#[test]
fn an_argument_that_contains_a_secret_field_is_secret() {
    let document = json!({
        "commands": [{"name": "run", "arguments": [{"type": {"ref": "Cards"}}, {"type": "text"}]}],
        "types": {
            "Cards": {"list": {"ref": "Card"}},
            "Card": {"record": [{"name": "number", "type": "text", "secret": true}]},
        },
    });
    let description = description(&[("a", ArgumentKind::Required), ("b", ArgumentKind::Required)]);
    let schema = Schema::new(&description, Some(&document.to_string())).unwrap();
    let arguments = &schema.command("RUN").unwrap().arguments;
    assert!(arguments[0].secret && !arguments[1].secret);
}

#[test]
fn the_raw_query_is_secret_if_it_contains_a_secret_argument() {
    for (path, is_secret) in [("/", true), ("/{pin}", false)] {
        let document = json!({"commands": [{
            "name": "run", "route": {"method": "POST", "path": path},
            "arguments": [{"type": "text", "secret": true}, {"type": "text"}],
        }]});
        let description = description(&["pin", "raw-query"].map(|it| (it, ArgumentKind::Required)));
        let schema = Schema::new(&description, Some(&document.to_string())).unwrap();
        assert_eq!(schema.commands[0].arguments[1].secret, is_secret);
    }
}

#[test]
fn a_topic_covers_the_names_below_it() {
    let schema = load(topic(json!("u8"))).unwrap();
    assert!(schema.topic_of("a.b").is_some() && schema.topic_of("a.b/c/d").is_some());
    assert!(schema.topic_of("a.bc").is_none());
}
