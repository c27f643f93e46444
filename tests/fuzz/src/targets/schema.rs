//! Schemas, and the values, keys and arguments that they describe. An input is a document, a line break, and data.

use hostd_protocol::{
    Access, Argument, ArgumentKind, ArgumentType, CommandDescription, PluginDescription,
};
use hostd_schema::{Dates, ReplyLimits, Schema, Table, Type};
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "schema",
    what: "no schema, value, key or argument causes a panic, and what is accepted can be read back",
    run,
    seeds,
    bytes_max: 4096,
    inputs: 5_000,
};

const DATES: Dates = Dates(0);

fn run(bytes: &[u8]) {
    let mut halves = bytes.splitn(2, |byte| *byte == b'\n');
    let document = String::from_utf8_lossy(halves.next().unwrap_or_default());
    let data = halves.next().unwrap_or_default();
    check_json(data);
    let description = description();
    let Ok(schema) = Schema::new(&description, Some(&document)) else {
        return;
    };
    let command = &schema.commands[0];
    let ty = &command.arguments[0].ty;
    drop(schema.value_json(ty, data, DATES));
    check_reply(&schema, ty, data);
    let arguments = [ByteBuf::from(data)];
    drop(schema.check_arguments_at(
        command,
        &description.commands[0],
        &arguments,
        DATES,
        Some(1 << 60),
    ));
    if let Ok(json) = serde_json::from_slice::<Value>(data) {
        check_value(&schema, ty, &json);
        let named = [("value".to_owned(), json)].into_iter().collect();
        if let Ok(arguments) = schema.positional(command, &named) {
            let checked = schema.check_arguments_at(
                command,
                &description.commands[0],
                &arguments,
                DATES,
                None,
            );
            checked.expect("what is valid by name is valid by position");
        }
    }
    for table in &schema.tables {
        check_table(&schema, table, data);
    }
}

/// The strict reader accepts no more than the library, and reads back what it has read.
fn check_json(data: &[u8]) {
    let Ok(json) = hostd_protocol::json::parse(data) else {
        return;
    };
    serde_json::from_slice::<serde::de::IgnoredAny>(data).expect("it is JSON");
    let again = hostd_protocol::json::parse(json.to_string().as_bytes());
    assert_eq!(again.expect("it has no repeated name"), json);
}

fn check_value(schema: &Schema, ty: &Type, json: &Value) {
    if let Ok(encoded) = schema.encode_json(ty, json, DATES) {
        schema
            .value_json(ty, &encoded, DATES)
            .expect("what was encoded is decoded");
        check_reply(schema, ty, &encoded);
    }
}

/// Takes the data as a plugin's encoded reply.
fn check_reply(schema: &Schema, ty: &Type, data: &[u8]) {
    let (bytes, fuel) = (1 << 16, 1 << 16);
    let mut left = ReplyLimits { bytes, fuel };
    if let Ok(reply) = schema.decode_reply(ty, data, &mut left) {
        assert_eq!(reply.size_bytes(), bytes - left.bytes);
        drop(schema.reply_json(ty, &reply, DATES));
    }
}

/// Takes the data as a row, as a primary key, and as the text of one.
fn check_table(schema: &Schema, table: &Table, data: &[u8]) {
    let is_row = schema.value_json(&table.row, data, DATES).is_ok();
    let layouts = hostd_schema::Layouts::new(&schema.clone().into());
    let layout = layouts.named(&table.name).expect("each table has a layout");
    let is_accepted = layout
        .check(data, &mut hostd_schema::Fields::default())
        .is_ok();
    assert!(is_row || !is_accepted, "a row can be written but not read");
    let filled = layout.with_defaults(data);
    for order in &layout.orders {
        let entries = layout.index_keys(order, b"", data);
        assert!(
            !is_accepted || entries == layout.index_keys(order, b"", &filled),
            "writing a row's defaults changes its entries"
        );
        assert!(
            entries.is_ok() || !is_accepted || order.has_list(),
            "a row has no entry"
        );
        for conditions in [data, b""] {
            if let Ok(mut selection) = hostd_schema::Selection::new(layout, order, b"", conditions)
            {
                let (start, end) = (selection.start.clone(), selection.end.clone());
                let _ = selection.turn_to(data);
                selection.skip_to(data);
                assert!(
                    start <= selection.start && selection.end <= end,
                    "a cursor widens a query"
                );
            }
        }
    }
    if let Some(text) = schema.key_text(table, data, DATES) {
        assert_eq!(
            schema.parse_key_text(table, &text, DATES).as_deref(),
            Some(data)
        );
    }
    if let Some(key) = schema.parse_key_text(table, &String::from_utf8_lossy(data), DATES) {
        assert!(
            schema.key_text(table, &key, DATES).is_some(),
            "a key has no text"
        );
    }
}

fn description() -> PluginDescription {
    PluginDescription {
        name: "fuzz".into(),
        version: String::new(),
        summary: String::new(),
        state_version: 1,
        reads_state_versions: Vec::new(),
        migrates_state_versions: Vec::new(),
        migrates_by_key: false,
        commands: vec![CommandDescription {
            name: "run".into(),
            access: Access::Write,
            arguments: vec![Argument {
                name: "value".into(),
                kind: ArgumentKind::Required,
                value: ArgumentType::Text,
                is_key: false,
                secret: false,
            }],
            summary: String::new(),
            details: String::new(),
            examples: Vec::new(),
        }],
    }
}

/// The test vectors of the encodings.
fn seeds() -> Vec<Vec<u8>> {
    let vectors = include_str!("../../../../host/core/schema/vectors.json");
    let vectors: Value = serde_json::from_str(vectors).expect("the vectors are JSON");
    let list = |name: &str| {
        vectors[name]
            .as_array()
            .expect("the vectors have this list")
    };
    let mut seeds = Vec::new();
    let mut add = |document: &Value, data: &[u8]| {
        seeds.push([document.to_string().as_bytes(), b"\n", data].concat());
    };
    for vector in list("values") {
        let commands = json!([{"name": "run", "arguments": [{"type": vector["type"]}]}]);
        let mut document = json!({"commands": commands});
        if vector["type"].get("ref").is_some() {
            document["types"] = vectors["types"].clone();
        }
        add(&document, vector["json"].to_string().as_bytes());
        add(&document, &unhex(&vector["hex"]));
    }
    for vector in list("tables") {
        let document = json!({"tables": [vector["table"]], "types": vectors["types"]});
        let prefix_bytes = vector["table"]["name"].as_str().map_or(0, str::len) + 3;
        add(&document, &unhex(&vector["row_value"]));
        add(&document, &unhex(&vector["row_key"])[prefix_bytes..]);
        add(&document, b"row%2Fa/7");
    }
    for vector in list("keys") {
        let row = json!({"record": [
            {"name": "id", "type": vector["types"][0]},
            {"name": "price", "type": {"decimal": 2}, "default": "f401"},
        ]});
        let index = json!({"name": "i", "fields": ["price"], "totals": {"sums": ["price"]}});
        let table = json!({"name": "t", "row": row, "key": ["id"], "indexes": [index]});
        let document = json!({"tables": [table], "types": {"Tier": vectors["types"]["Tier"]}});
        add(&document, &unhex(&vector["hex"]));
        // A row that has only an empty `id`.
        add(&document, b"\xe0\x6a\x38\0");
    }
    seeds
}

fn unhex(json: &Value) -> Vec<u8> {
    let digits = json.as_str().expect("hex is a string");
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("these are hex digits");
    (0..digits.len()).step_by(2).map(byte).collect()
}
