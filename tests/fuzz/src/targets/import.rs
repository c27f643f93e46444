//! Reads a file as `hostctl table import` does.

use std::io::Cursor;
use std::sync::LazyLock;

use hostd_schema::{Cell, Column, Dates, Schema};
use serde_json::{Value, json};

use super::Target;
use crate::files::csv;
use crate::files::read::{self, Findings, Notation, Options, Row, Rows, Stop};

pub(super) const TARGET: Target = Target {
    name: "import",
    what: "any CSV or JSONL file is refused or gives valid rows, and any exported text is read back",
    run,
    seeds,
    bytes_max: 512,
    inputs: 2_000,
};

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let optional = |name: &str, ty: Value| json!({"name": name, "type": {"option": ty}});
    let names = [
        "text",
        "u64",
        "f32",
        "bool",
        "date",
        "timestamp",
        "duration",
        "bytes",
        "uuid",
    ];
    let mut fields = Vec::from(names.map(|name| optional(name, name.into())));
    fields.push(optional("decimal", json!({"decimal": 2})));
    fields.push(optional("list", json!({"list": "i8"})));
    serde_json::from_value(json!({"tables": [{"name": "t", "row": {"record": fields}}]}))
        .expect("it is a schema")
});

fn rows_of(file: &[u8]) -> Vec<Value> {
    let (table, dates) = (&SCHEMA.tables[0], Dates::default());
    let columns = Column::all(&SCHEMA, table, dates, true);
    let (options, mut notation) = (Options::default(), Notation::default());
    for _ in 0..columns.len() {
        let mut all = Vec::new();
        let mut sink = |row: Row<'_>, _: &mut Findings| {
            all.push(
                SCHEMA
                    .value_json(&table.row, row.value, dates)
                    .expect("the row is valid"),
            );
            Ok(())
        };
        let mut rows = Rows::new(&columns, &[], &options, &mut notation, &mut sink);
        let ended = match file {
            [b'{', ..] => read::jsonl::read(Cursor::new(file), &mut rows),
            _ => read::csv::read(Cursor::new(file), &mut rows),
        };
        if !matches!(ended, Err(Stop::Settled)) {
            return all;
        }
    }
    panic!("the file is read again without end");
}

fn run(bytes: &[u8]) {
    rows_of(bytes);
    let (text, mut file) = (String::from_utf8_lossy(bytes), b"text,u64\n".to_vec());
    csv::push_row(&mut file, &[Cell::Text(&text), Cell::Absent], true);
    let texts: Vec<_> = rows_of(&file)
        .iter()
        .map(|row| row["text"].clone())
        .collect();
    assert_eq!(texts, [&*text]);
}

fn seeds() -> Vec<Vec<u8>> {
    let files = [
        "text,u64,list\n\"a\"\"\n\",\"1,000.0\",[1]\n'=1,7,\n",
        "\u{feff}sep=;\r\nTitle\r\nF32;Date;\r\n1.234;01.02.2025;\r\n;;\r\n−1 234,5;31.01.2025;",
        "timestamp\tduration\rJan 2, 2025 1:02:03.5 PM +01:00\t1:30:00\r2025-01-31T12:00:00Z\t1h\r",
        "bool|bytes|f32\nWAHR|AA==|1.5e-3\n",
        "u\x006\x004\0\n\x001\0",
        "{\"text\":null,\"u64\":\"7\",\"list\":[1]}\n{\"date\":\"2025-01-31\"}\n",
        "decimal;list\n-1.234,5;{1,\"2\"}\n",
        "{\"list\":\"{}\", \"decimal\":-1.5e1}\n",
        "''=1",
    ];
    files.map(Vec::from).into()
}
