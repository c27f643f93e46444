//! Arguments by position and by name.

use hostd_protocol::ArgumentKind::{self, Flag, Keyword, Optional, Repeated, Required};
use hostd_protocol::CommandDescription;
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::{UTC, description, record};
use crate::{ABSENT, Dates, Route, Schema};

struct Run(Schema, CommandDescription);

fn words(words: &[&[u8]]) -> Vec<ByteBuf> {
    words.iter().map(|word| ByteBuf::from(*word)).collect()
}

impl Run {
    fn new(arguments: &[(&str, ArgumentKind, Value)]) -> Self {
        let kinds: Vec<_> = arguments
            .iter()
            .map(|(name, kind, _)| (*name, kind.clone()))
            .collect();
        let types: Value = arguments
            .iter()
            .map(|(.., ty)| json!({"type": ty}))
            .collect();
        let document = json!({"commands": [{"name": "run", "arguments": types}]});
        let mut description = description(&kinds);
        let schema = Schema::new(&description, Some(&document.to_string())).unwrap();
        Self(schema, description.commands.remove(0))
    }

    fn check(&self, given: &[&[u8]]) -> Result<Option<Vec<ByteBuf>>, String> {
        let checked =
            self.0
                .check_arguments_at(&self.0.commands[0], &self.1, &words(given), UTC, None);
        checked.map_err(|rejection| rejection.message)
    }

    fn named(&self, named: Value) -> Result<Vec<ByteBuf>, String> {
        let words = self
            .0
            .positional(&self.0.commands[0], named.as_object().unwrap());
        words.map_err(|error| error.to_string())
    }
}

#[test]
fn scalars_have_the_syntax_of_the_sdk() {
    let cases: [(Value, &[&str], &[&str]); 8] = [
        (
            json!("i64"),
            &["0", "-9223372036854775808"],
            &["", "-", "+1", "01", "-0", "1.0", "9223372036854775808"],
        ),
        (
            json!("u64"),
            &["18446744073709551615"],
            &["-1", "18446744073709551616"],
        ),
        (json!("f64"), &["1e3", "-inf"], &["1e999", "nan"]),
        (json!("bool"), &["true", "0"], &["yes"]),
        (
            json!("duration"),
            &["1h30m", "1000y"],
            &["", "5", "-5m", "18446744073709551615s 1000ms"],
        ),
        (
            json!("time"),
            &["now", "-5m", "5m", "1500", "2025-01-01 00:00:00"],
            &["", "-1", "soon", "1960-01-01T00:00:00Z"],
        ),
        (json!({"enum": [{"name": "open"}]}), &["open"], &["paid"]),
        (json!({"fixed_bytes": 2}), &["ab"], &["a"]),
    ];
    for (ty, valid, invalid) in cases {
        let run = Run::new(&[("x", Required, ty)]);
        for text in valid {
            assert_eq!(run.check(&[text.as_bytes()]), Ok(None), "{text}");
        }
        for text in invalid {
            assert!(run.check(&[text.as_bytes()]).is_err(), "{text}");
        }
    }
}

#[test]
fn arguments_are_checked_wherever_they_stand() {
    let run = Run::new(&[
        ("count", Optional, json!("u8")),
        ("at", Keyword("AT".into()), json!("time")),
    ]);
    let usage = "; usage: run [count] [AT at]";
    assert_eq!(
        run.check(&[b"256"]),
        Err(format!("`count` must be an integer from 0 to 255{usage}"))
    );
    assert_eq!(
        run.check(&[b"x"]),
        Err(format!("`count` must be an integer in range{usage}"))
    );
    assert_eq!(run.check(&[ABSENT, b"at", b"now"]), Ok(None));
    assert_eq!(
        run.check(&[b"at", b"2025-01-31T14:00:00.5+02:00"]),
        Ok(Some(words(&[b"at", b"2025-01-31T12:00:00.500000000Z"])))
    );
}

#[test]
fn compound_arguments_reach_the_guest_encoded() {
    let run = Run::new(&[("n", Required, json!({"list": "u8"}))]);
    assert!(run.0.needs_host());
    assert_eq!(run.check(&[b"[0, 7]"]), Ok(Some(words(&[&[0, 1, 7]]))));
    let run = Run::new(&[(
        "order",
        Required,
        record(&[("seats", json!({"list": "text"}))]),
    )]);
    for (json, problem) in [
        (
            r#"{"seats": ["a", "b", 3]}"#,
            "`order.seats[2]` must be text",
        ),
        (r#"{"seat": []}"#, "`order.seat` is not a known field"),
        ("{}", "`order.seats` is missing"),
        ("{", "`order` must be valid JSON"),
    ] {
        assert_eq!(
            run.check(&[json.as_bytes()]),
            Err(format!("{problem}; usage: run order"))
        );
    }
}

#[test]
fn names_become_positions() {
    let run = Run::new(&[
        ("key", Required, json!("bytes")),
        ("note", Optional, json!("text")),
        ("raw-data", Optional, json!("bytes")),
        ("ttl", Keyword("EX".into()), json!("u64")),
        ("new", Flag("NX".into()), json!("any")),
    ]);
    assert_eq!(
        run.named(json!({"key": "k", "raw_data": "YQ==", "ttl": 5, "new": true})),
        Ok(words(&[b"k", ABSENT, b"a", b"EX", b"5", b"NX"]))
    );
    assert_eq!(
        run.named(json!({"key": "k", "note": null, "new": false})),
        Ok(words(&[b"k"]))
    );
    for (named, problem) in [
        (json!({}), "`key` is missing"),
        (json!({"kye": "k"}), "`kye` is not a known argument"),
        (
            json!({"key": "k", "note": "ex"}),
            "`note` cannot be one of the command's keywords",
        ),
        (
            json!({"key": "k", "ttl": 1.5}),
            "`ttl` must be an integer in range",
        ),
        (
            json!({"raw-data": "", "raw_data": ""}),
            "`raw_data` is given twice",
        ),
    ] {
        assert_eq!(run.named(named).unwrap_err(), problem);
    }
}

#[test]
fn repeated_arguments_alternate() {
    let run = Run::new(&[("a", Repeated, json!("text")), ("b", Repeated, json!("i8"))]);
    assert_eq!(
        run.named(json!({"a": ["x", "y"], "b": [1, 2]})),
        Ok(words(&[b"x", b"1", b"y", b"2"]))
    );
    assert_eq!(
        run.named(json!({"a": ["x"], "b": [1, 2]})).unwrap_err(),
        "`b` must have as many items as `a`"
    );
    assert_eq!(
        run.named(json!({"a": []})).unwrap_err(),
        "`a` must be an array with at least one item"
    );
    assert!(run.check(&[b"x", b"1", b"y", b"z"]).is_err());
}

#[test]
fn a_plugin_without_a_schema_gets_its_arguments_as_they_are() {
    let mut description = description(&[("a", Optional), ("b", Optional)]);
    let run = Run(
        Schema::new(&description, None).unwrap(),
        description.commands.remove(0),
    );
    assert_eq!(
        run.named(json!({"a": "x", "b": {"base64": "/w=="}})),
        Ok(words(&[b"x", b"\xff"]))
    );
    assert_eq!(
        run.named(json!({"b": 1})).unwrap_err(),
        "`b` can only be given together with `a`"
    );
}

#[test]
fn a_plain_name_stays_valid_when_an_enum_gets_a_variant_with_a_value() {
    let status = json!({"enum": [{"name": "open"}, {"name": "paid", "type": "u8"}]});
    let run = Run::new(&[("status", Required, status)]);
    let as_json = run.check(&[br#""open""#]).unwrap();
    assert_eq!(run.check(&[b"open"]), Ok(as_json));
    assert!(run.check(&[b"lost"]).is_err());
}

#[test]
fn an_argument_reaches_the_plugin_as_in_the_vectors() {
    let vectors: Value = serde_json::from_str(include_str!("../../vectors.json")).unwrap();
    for vector in vectors["arguments"].as_array().unwrap() {
        let run = Run::new(&[("at", Required, vector["type"].clone())]);
        let checked = run.check(&[vector["given"].as_str().unwrap().as_bytes()]);
        let canonical = vector["canonical"]
            .as_str()
            .map(|text| Some(words(&[text.as_bytes()])));
        assert_eq!(checked.ok(), canonical, "{vector}");
        assert!(run.0.needs_version_13() != run.0.needs_version_14());
    }
}

#[test]
fn a_time_or_duration_that_does_not_fit_is_refused_only_by_the_exact_check() {
    let (dates, now) = (Dates(3_000_000_000), 1_800_000_000_000_000_000);
    let cases: [(Value, &[&str], &[&str]); 3] = [
        (
            json!("time"),
            &[
                "0",
                "now",
                "-50y",
                "500y",
                "1970-01-01 00:00:03",
                "2554-07-21T23:34:33.709551615Z",
            ],
            &[
                "1",
                "-60y",
                "550y",
                "9999-01-01T00:00:00Z",
                "2555-01-01T00:00:00+01:00",
                "2016-12-31T23:59:60Z",
            ],
        ),
        (json!("duration"), &["584y"], &["585y"]),
        (
            json!({"list": "time"}),
            &[r#"["2040-06-01t09:00:00z"]"#],
            &[
                r#"["1970-01-01T00:00:02Z"]"#,
                r#"["2040-06-01T09:00:00.0000000001Z"]"#,
            ],
        ),
    ];
    for (ty, fitting, others) in cases {
        let Run(schema, description) = Run::new(&[("value", Required, ty)]);
        for text in fitting.iter().chain(others) {
            let (command, given) = (&schema.commands[0], words(&[text.as_bytes()]));
            let passes = |exact_at| {
                schema
                    .check_arguments_at(command, &description, &given, dates, exact_at)
                    .is_ok()
            };
            assert_eq!(
                [None, Some(now)].map(passes),
                [true, fitting.contains(text)],
                "{text}"
            );
        }
    }
}

#[test]
fn only_a_signed_route_skips_unknown_fields() {
    let description = super::description(&[("body", hostd_protocol::ArgumentKind::Required)]);
    let check = |signature: serde_json::Value, body: &str| {
        let document = json!({"commands": [{
            "name": "run",
            "arguments": [{"type": super::record(&[("id", json!("u8"))])}],
            "route": {"method": "POST", "path": "/", "signature": signature},
        }]});
        let schema = Schema::new(&description, Some(&document.to_string())).unwrap();
        schema.check_arguments(
            &schema.commands[0],
            &description.commands[0],
            &[Vec::from(body).into()],
            UTC,
        )
    };
    let (signed, more) = (
        json!({"style": "github", "secret": "s"}),
        r#"{"id": 7, "more": {}}"#,
    );
    assert_eq!(
        check(signed, more).unwrap(),
        check(json!(null), r#"{"id": 7}"#).unwrap()
    );
    assert!(check(json!(null), more).is_err());
}

#[test]
fn a_signed_route_takes_fields_in_other_spellings() {
    use crate::UnknownFields::{MatchOrSkip, Skip};
    let description = super::description(&[("body", hostd_protocol::ArgumentKind::Required)]);
    let fields = ["paymentIntent", "id", "ID"].map(|name| (name, json!({"option": "u8"})));
    let document = json!({"commands": [{
        "name": "run",
        "arguments": [{"type": {"list": super::record(&fields)}}],
        "route": {"method": "POST", "path": "/", "signature": {"style": "stripe", "secret": "s"}},
    }]});
    let schema = Schema::new(&description, Some(&document.to_string())).unwrap();
    let check = |members: &str, unknown| {
        let body = [Vec::from(format!("[{{{members}}}]")).into()];
        let (command, described) = (&schema.commands[0], &description.commands[0]);
        schema.check_arguments_by(command, described, &body, UTC, (None, unknown))
    };
    for (sent, meant) in [
        (r#""payment_intent": 1"#, r#""paymentIntent": 1"#),
        (r#""Payment-Intent": 1"#, r#""paymentIntent": 1"#),
        (
            r#""payment_intent": 1, "paymentIntent": 2"#,
            r#""paymentIntent": 2"#,
        ),
        (r#""payment_intent": null, "payment": 1"#, ""),
        (r#""id": 1"#, r#""id": 1"#),
    ] {
        assert_eq!(
            check(sent, MatchOrSkip).unwrap(),
            check(meant, Skip).unwrap(),
            "{sent}"
        );
    }
    for sent in [r#""payment_intent": 1, "PaymentIntent": 2"#, r#""Id": 1"#] {
        let refused = check(sent, MatchOrSkip).unwrap_err();
        assert!(refused.message.contains("is ambiguous"), "{refused}");
    }
    assert_eq!(check(r#""payment_intent": 1"#, Skip), check("", Skip));
}

#[test]
fn nan_is_refused_at_any_depth_by_routes_and_strict_plugins_from_version_16_on() {
    let Run(mut schema, description) = Run::new(&[("rates", Required, json!({"list": "f32"}))]);
    let mut check = |text: &[u8], version, (is_strict, has_route): (bool, bool)| {
        (schema.commands[0].strict, schema.commands[0].route) =
            (is_strict, has_route.then(Route::default));
        let (command, given) = (&schema.commands[0], words(&[text]));
        let checked = schema.check_call(command, &description, &given, (0, UTC), version);
        checked.err().map(|rejection| rejection.message)
    };
    for kind in [(true, false), (false, true)] {
        let refusal = check(br#"[1, "NaN"]"#, 16, kind).unwrap();
        assert!(refusal.contains("`rates[1]` must be a number, and not NaN"));
        assert_eq!(check(br#"[1, "NaN"]"#, 15, kind), None);
        assert_eq!(check(br#"["Infinity"]"#, 16, kind), None);
    }
    assert_eq!(check(br#"[1, "NaN"]"#, 16, (false, false)), None);
}
