use serde_json::{Value, json};

use super::*;

fn schema(version: &str, mut document: Value) -> Schema {
    document["version"] = json!(version);
    document["declared"] = json!(true);
    serde_json::from_value(document).unwrap()
}

/// A table `t` whose rows have an id and these fields.
fn table(version: &str, fields: &[(&str, Value)]) -> Schema {
    let id = [("id", json!("u64"))];
    let fields = id.iter().chain(fields);
    let fields: Vec<_> = fields
        .map(|(name, ty)| json!({"name": name, "type": ty}))
        .collect();
    let tables = json!([{"name": "t", "row": {"ref": "Row"}, "key": ["id"]}]);
    let types = json!({"Row": {"record": fields}});
    schema(version, json!({"tables": tables, "types": types}))
}

fn variants(kind: &str, names: &[&str]) -> Value {
    let names: Vec<_> = names.iter().map(|name| json!({"name": name})).collect();
    json!({ kind: names })
}

pub(crate) fn parts(writers: &[&Schema]) -> Vec<Schema> {
    let parts = writers.iter().flat_map(|writer| {
        let versioned = |part| Schema {
            version: writer.version.clone(),
            ..part
        };
        writer.stored_parts().map(versioned)
    });
    parts.collect()
}

pub(crate) fn upgrade<'a>(
    running: &'a Schema,
    next: &'a Schema,
    writers: &'a [Schema],
) -> Upgrade<'a> {
    Upgrade {
        running: Some(running),
        next,
        writers,
        state_version: 1,
        migrates: false,
        has_timers: false,
        has_requests: false,
        has_other_rows: false,
        has_undeclared_rows: false,
        knows_collections: false,
        accounts: true,
        erases: false,
        knows_defaults: false,
        knows_steps: false,
        chain: None,
        next_state_version: next.state_version,
        removed: None,
        language: crate::Language::Rust,
    }
}

pub(crate) fn lines(upgrade: &Upgrade<'_>) -> Vec<String> {
    let findings = upgrade.check().findings.into_iter();
    findings
        .map(|one| format!("{:?}: {} {}", one.severity, one.place, one.change))
        .collect()
}

/// The findings if the running version has written all rows.
fn found(running: &Schema, next: &Schema) -> Vec<String> {
    lines(&upgrade(running, next, &parts(&[running])))
}

#[test]
fn new_totals_are_listed_whatever_the_name_of_their_index() {
    let indexed = |name: &str, totals: Value| {
        let mut schema = table("1", &[("x", json!("u64"))]);
        let indexes = json!([{"name": name, "fields": ["x"], "totals": totals}]);
        schema.tables[0].indexes = serde_json::from_value(indexes).unwrap();
        schema
    };
    let old = indexed("x_reference", Value::Null);
    assert!(found(&old, &indexed("by_x", Value::Null)).is_empty());
    assert_eq!(
        found(&old, &indexed("by_x", json!({}))),
        ["Safe: table t, index by_x is new, and is filled while writes go on"]
    );
    assert_eq!(
        found(&old, &indexed("x_reference", json!({}))),
        ["Safe: table t, index x_reference has other totals, and is rebuilt while writes go on"]
    );
}

#[test]
fn an_index_with_another_condition_or_case_rule_is_listed_as_new() {
    let indexed = |mut index: Value| {
        let mut schema = table("1", &[("x", json!({"option": "text"}))]);
        (index["name"], index["fields"]) = (json!("i"), json!(["x"]));
        schema.tables[0].indexes = vec![serde_json::from_value(index).unwrap()];
        schema
    };
    for index in [
        json!({"ignore_case": ["x"]}),
        json!({"where": [{"field": "x", "is": "present"}]}),
    ] {
        let lines = found(&indexed(json!({})), &indexed(index)).join("; ");
        assert!(
            lines.contains("index i is new") && lines.contains("index i is removed"),
            "{lines}"
        );
    }
}

#[test]
fn a_field_changes_only_in_ways_that_read_old_rows() {
    let option = |ty: &str| json!({"option": ty});
    let status = |names: &[&str]| variants("enum", names);
    let cases = [
        (json!("u32"), json!("i64"), "Safe: changes from u32 to i64"),
        (
            json!("i8"),
            json!("u64"),
            "Misreads: changes from i8 to u64",
        ),
        (
            json!("u64"),
            json!("u32"),
            "Misreads: changes from u64 to u32",
        ),
        (
            json!("u64"),
            json!("time"),
            "Misreads: changes from u64 to time",
        ),
        (
            json!("text"),
            json!("bytes"),
            "Misreads: changes from text to bytes",
        ),
        (json!("text"), option("text"), "Safe: is optional now"),
        (
            option("text"),
            json!("text"),
            "Misreads: is not optional any more",
        ),
        (
            json!({"list": "text"}),
            json!({"list": option("text")}),
            "Misreads: changes from text to option<text>",
        ),
        (
            status(&["open", "paid"]),
            status(&["open", "cancelled", "paid"]),
            "Safe: has the new variant cancelled",
        ),
        (
            status(&["open", "paid"]),
            status(&["paid"]),
            "Misreads: lacks the variant open",
        ),
    ];
    for (old, new, expected) in cases {
        let expected = expected.replace(": ", ": table t, field x ");
        let (old, new) = (table("1", &[("x", old)]), table("2", &[("x", new)]));
        assert_eq!(found(&old, &new), [expected]);
    }
}

#[test]
fn a_new_required_field_is_refused_with_what_to_write() {
    let (old, new) = (table("1.0", &[]), table("2.0", &[("x", json!("text"))]));
    let report = upgrade(&old, &new, &parts(&[&old])).check();
    assert_eq!(
        report.findings[0].to_string(),
        "table t, field x is new, and not optional; version 1.0 has stored it in the old way: make it an Option, or set \
         state_version = 2, migrates = [1] in #[plugin] and add #[migrate_key(table = \"t\")] fn convert(old: Old) -> New"
    );
    assert_eq!(upgrade(&old, &new, &[]).check(), Report::default());
}

#[test]
fn a_removed_field_needs_consent_once_and_cannot_return_with_another_type() {
    let first = table("1", &[("x", json!("text"))]);
    let second = table("2", &[]);
    assert_eq!(
        found(&first, &second),
        ["Breaks: table t, field x is removed"]
    );
    let writers = parts(&[&first, &second]);
    assert_eq!(lines(&upgrade(&second, &second, &writers)), [""; 0]);
    let third = table("3", &[("x", json!({"option": "u32"}))]);
    assert_eq!(
        lines(&upgrade(&second, &third, &writers))[0],
        "Misreads: table t, field x changes from text to u32"
    );
    // The second version has written rows without the field.
    assert_eq!(
        lines(&upgrade(&second, &first, &writers)),
        [
            "Misreads: table t, field x is new, and not optional",
            "Warning: table t, field x was removed, and may still have values that version 1 has stored"
        ]
    );
}

#[test]
fn another_primary_key_is_refused() {
    let old = table("1", &[("x", json!("text"))]);
    let mut new = old.clone();
    new.tables[0].key.push("x".into());
    assert_eq!(
        found(&old, &new),
        ["Misreads: table t has the primary key (id, x) in place of (id)"]
    );
}

#[test]
fn a_migration_must_take_the_stored_type() {
    let old = table("1", &[("x", json!("u32"))]);
    let writers = parts(&[&old]);
    for (takes, misreads) in [("u32", false), ("bool", true)] {
        let mut new = table("2", &[("x", json!("text"))]);
        let taken = json!({"table": "t", "old": {"record": [{"name": "x", "type": takes}]}});
        new.conversions = vec![serde_json::from_value(taken).unwrap()];
        let at_once = upgrade(&old, &new, &writers);
        assert!(at_once.check().has(Severity::Misreads));
        let migrating = Upgrade {
            migrates: true,
            ..at_once
        };
        assert_eq!(migrating.check().has(Severity::Misreads), misreads);
    }
}

#[test]
fn the_state_of_a_job_keeps_its_positions_and_widths() {
    let job = |state: Value| {
        schema(
            "1",
            json!({"jobs": [{"name": "j", "key": "unit", "state": state}]}),
        )
    };
    let packed = |names: &[&str]| job(variants("packed_enum", names));
    let old = packed(&["open", "paid"]);
    assert_eq!(
        found(&old, &packed(&["open", "cancelled", "paid"])),
        [
            "Misreads: job j is stored by position, and changes from (open, paid) to (open, cancelled, paid)"
        ]
    );
    assert_eq!(
        found(&old, &packed(&["open", "paid", "cancelled"])),
        ["Safe: job j has the new variant cancelled"]
    );
    assert_eq!(
        found(&job(json!("u32")), &job(json!("u64"))),
        ["Misreads: job j changes from u32 to u64"]
    );
    assert!(found(&old, &packed(&["open", "cancelled"]))[0].starts_with("Misreads"));
    let opaque = job(json!("any"));
    assert_eq!(
        found(&opaque, &opaque),
        ["Unchecked: job j has no declared type"]
    );
    assert_eq!(
        found(&old, &schema("2", json!({}))),
        ["Breaks: job j is removed"]
    );
}

#[test]
fn ids_of_pending_timers_stay_readable() {
    let wakes = |ty: Value| schema("1", json!({"timer": ty}));
    let with_timers = |old: &Schema, new: &Schema| {
        lines(&Upgrade {
            has_timers: true,
            ..upgrade(old, new, &[])
        })
    };
    let (text, number) = (wakes(json!("text")), wakes(json!("u64")));
    assert_eq!(found(&text, &number), [""; 0]);
    assert_eq!(with_timers(&number, &text), [""; 0]);
    let with_value = wakes(json!({"enum": [{"name": "a"}, {"name": "b", "type": "u8"}]}));
    assert!(with_timers(&wakes(variants("enum", &["a"])), &with_value)[0].starts_with("Misreads"));
    assert_eq!(
        with_timers(&text, &number),
        ["Misreads: id of pending timers changes from text to u64"]
    );
    assert_eq!(
        with_timers(&text, &wakes(Value::Null)),
        ["Breaks: pending timers have no handler any more"]
    );
}

#[test]
fn changes_that_break_callers_are_listed() {
    let record = |name: &str| json!({"record": [{"name": name, "type": "text"}]});
    let old = json!({"commands": [
        {"name": "gone"},
        {"name": "get", "arguments": [{"name": "a", "type": "u32"}, {"name": "b", "type": "text"}], "reply": record("x")},
    ]});
    let new = json!({"commands": [
        {"name": "get", "reply": record("y"), "arguments": [
            {"name": "a", "type": "u64"}, {"name": "c", "type": "text", "kind": "optional"},
        ]},
    ]});
    assert_eq!(
        found(&schema("1", old), &schema("2", new)),
        [
            "Breaks: command gone is removed",
            "Breaks: command get, argument b is removed",
            "Breaks: command get, reply, field x is removed",
            "Safe: command get, argument a changes from u32 to u64",
            "Safe: command get, argument c is new, and optional",
            "Safe: command get, reply, field y is new, and not optional",
        ]
    );
}

#[test]
fn what_cannot_be_checked_is_said_and_not_refused() {
    let typed = schema("2", json!({"commands": [{"name": "new"}]}));
    let old = Schema {
        version: "1".into(),
        ..Schema::default()
    };
    let note =
        "Unchecked: version 1 declares no schema, so hostd cannot check its data or its callers";
    assert_eq!(found(&old, &typed), [note]);
    assert_eq!(found(&typed, &old), [note]);
    let with_maps = Upgrade {
        has_other_rows: true,
        has_undeclared_rows: true,
        ..upgrade(&typed, &typed, &[])
    };
    assert!(lines(&with_maps)[0].starts_with("Unchecked: plain keys"));
}

#[test]
fn a_field_that_watchers_would_newly_see_needs_consent() {
    let mut open = table("1", &[("card", json!("text"))]);
    open.tables[0].watchable = true;
    let mut secret = open.clone();
    let Some(crate::Type::Record(fields)) = secret.types.get_mut("Row") else {
        unreachable!()
    };
    fields[1].secret = true;
    assert_eq!(
        found(&secret, &open),
        ["Breaks: table t, field card is not secret any more"]
    );
}

#[test]
fn a_declared_collection_keeps_its_name_and_its_type() {
    let cell =
        |name: &str, ty: &str| schema("1", json!({"state_version": 1, "stored": {name: ty}}));
    let old = cell("Cell fee", "u64");
    let first = |new: &Schema, knows_steps| {
        lines(&Upgrade {
            has_other_rows: true,
            has_undeclared_rows: true,
            knows_steps,
            ..upgrade(&old, new, &[])
        })
        .remove(0)
    };
    let renamed = cell("Cell price", "u64");
    assert!(first(&renamed, true).starts_with("Breaks: Cell fee is removed or renamed"));
    assert!(first(&renamed, false).starts_with("Unchecked"));
    assert!(first(&cell("Cell fee", "i64"), true).starts_with("Misreads: type Cell fee"));
    assert!(first(&old, true).starts_with("Unchecked"));
}

#[test]
fn a_type_that_maps_may_hold_changes_only_with_the_state_version() {
    let status = |names: &[&str]| {
        schema(
            "1",
            json!({"state_version": 1, "stored": {"Status": variants("packed_enum", names)}}),
        )
    };
    let with_maps = |old: &Schema, new: &Schema| {
        lines(&Upgrade {
            has_other_rows: true,
            has_undeclared_rows: true,
            ..upgrade(old, new, &[])
        })
        .remove(0)
    };
    let (old, mut new) = (
        status(&["open", "paid"]),
        status(&["open", "cancelled", "paid"]),
    );
    assert_eq!(
        with_maps(&old, &new),
        "Misreads: type Status is stored by position, and changes from (open, paid) to (open, cancelled, paid)"
    );
    assert_eq!(found(&old, &new), [""; 0]);
    new.state_version = 2;
    assert!(with_maps(&old, &new).starts_with("Unchecked"));
    let longer = status(&["open", "paid", "cancelled"]);
    assert!(with_maps(&old, &longer).starts_with("Unchecked"));
    assert_eq!(
        with_maps(&longer, &old),
        "Breaks: type Status lacks the variant cancelled"
    );
}

#[test]
fn the_data_of_a_removed_plugin_are_checked_as_those_of_one_that_runs() {
    let version = |ty: &str, fields: &[(&str, Value)]| {
        let others = json!({
            "name": "p",
            "state_version": 1,
            "timer": ty,
            "handlers": [{"name": "sent", "context": ty}],
            "stored": {"Value": ty},
        });
        let Schema { tables, types, .. } = table("1", fields);
        Schema {
            tables,
            types,
            ..schema("1", others)
        }
    };
    let old = version("text", &[("owner", json!({"option": "text"}))]);
    let (new, writers) = (version("u64", &[]), parts(&[&old]));
    let running = Upgrade {
        has_timers: true,
        has_requests: true,
        has_other_rows: true,
        has_undeclared_rows: true,
        ..upgrade(&old, &new, &writers)
    };
    let removed = Upgrade {
        running: None,
        removed: Some(&old),
        ..running
    };
    let found = lines(&removed);
    assert_eq!(found, lines(&running));
    assert_eq!(found[3], "Breaks: table t, field owner is removed");
}

#[test]
fn recursive_types_are_compared() {
    let tree = |leaf: &str| {
        table(
            "1",
            &[
                ("children", json!({"list": {"ref": "Row"}})),
                ("leaf", json!(leaf)),
            ],
        )
    };
    assert_eq!(
        found(&tree("text"), &tree("bool")),
        ["Misreads: table t, field leaf changes from text to bool"]
    );
}

#[test]
fn handlers_matter_while_the_plugin_has_requests() {
    let handler = |name, context| json!({"name": name, "context": context});
    let old = json!([handler("charged", "u32"), handler("sent", "text")]);
    let old = schema("1", json!({"handlers": old}));
    let new = schema("2", json!({"handlers": [handler("charged", "u64")]}));
    assert_eq!(found(&old, &new), [""; 0]);
    let with_requests = |next| Upgrade {
        has_requests: true,
        ..upgrade(&old, next, &[])
    };
    assert_eq!(lines(&with_requests(&old)), [""; 0]);
    assert_eq!(
        lines(&with_requests(&new)),
        [
            "Misreads: handler charged, context changes from u32 to u64",
            "Breaks: handler sent is removed",
        ]
    );
}

#[test]
fn a_removed_or_changed_route_breaks_callers() {
    let version = |path: &str, name: &str, value: Value| {
        let mut route = json!({"method": "POST", "path": path});
        route[name] = value;
        let arguments = ["a", "b", "c"].map(|name| json!({"name": name, "type": "text"}));
        schema(
            "1",
            json!({"commands": [{"name": "run", "arguments": arguments, "route": route}]}),
        )
    };
    let at = |path| version(path, "headers", json!([]));
    let changes = |next| {
        found(&at("/{a}/{b}"), &next)
            .join("; ")
            .replace("route POST /{a}/{b}", "it")
    };
    assert_eq!(changes(at("/{A}/{b}")), "");
    assert_eq!(
        changes(at("/x")),
        "Breaks: it is removed; Safe: route POST /x is new"
    );
    assert!(changes(at("/{b}/{a}")).starts_with("Breaks: it, argument a is in another part"));
    assert_eq!(
        changes(version("/{a}/{b}", "headers", json!(["c"]))),
        "Breaks: it, argument c is in another part of the request"
    );
    let signed = version(
        "/{a}/{b}",
        "signature",
        json!({"style": "github", "secret": "s"}),
    );
    assert_eq!(
        changes(signed),
        "Breaks: command run is only for its signed route or its schedule now; Breaks: it is signed in another way"
    );
}
