mod types;

use std::io::Write as _;
use std::sync::Arc;

use hostd_client::write::Expect;
use hostd_protocol::Limits;
use hostd_schema::{Cell, Column, Dates, Layout, Layouts, Schema};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::check::{Check, Checked};
use super::duplicates::Duplicates;
use super::input::{FileOptions, Input};
use crate::DataError;
use crate::files::read::{DateOrder, Decimal, Dialect, Options, QuotedNull, Spelling, options};
use crate::files::save::writer::Writer;
use crate::observer::Silent;

/// The options that these words of `hostctl table import` stand for.
fn reading(words: &str) -> Options {
    fn one_of<T: Copy + std::fmt::Debug>(all: &[T], name: &str) -> Option<T> {
        let is_it = |it: &T| format!("{it:?}").eq_ignore_ascii_case(&name.replace('-', ""));
        let found = all.iter().copied().find(is_it);
        assert!(found.is_some(), "{name}");
        found
    }
    use Dialect::{Csv, Mysql, MysqlBatch, MysqlQuoted, Plain, Postgres};
    let (mut all, mut words) = (Options::default(), words.split_whitespace());
    while let Some(option) = words.next() {
        let mut value = || words.next().unwrap();
        match option {
            "--dialect" => {
                all.dialect = one_of(
                    &[Csv, Plain, Postgres, Mysql, MysqlQuoted, MysqlBatch],
                    value(),
                );
            }
            "--columns" => all.columns.extend(value().split(',').map(String::from)),
            "--rename" => all.rename.push(options::renaming(value()).unwrap()),
            "--ignore" => all.ignore.push(value().into()),
            "--ignore-line" => all.ignore_line.push(value().parse().unwrap()),
            "--encoding" => all.encoding = Some(options::encoding(value()).unwrap()),
            "--delimiter" => all.delimiter = Some(options::delimiter(value()).unwrap()),
            "--date-order" => {
                all.date_order = one_of(&[DateOrder::Dmy, DateOrder::Mdy, DateOrder::Ymd], value());
            }
            "--years-from" => all.years_from = Some(value().parse().unwrap()),
            "--timezone" => all.timezone = Some(options::zone(value()).unwrap()),
            "--null" => all.null.push(value().into()),
            "--quoted-null" => {
                all.quoted_null = one_of(&[QuotedNull::Text, QuotedNull::Absent], value());
            }
            "--bytes" => {
                all.bytes = one_of(&[Spelling::Base64, Spelling::Hex, Spelling::Text], value());
            }
            "--unix-time" => all.unix_time = Some(options::time_unit(value()).unwrap()),
            "--read" => all.per_column.push(value().parse().unwrap()),
            "--decimal" => all.decimal = one_of(&[Decimal::Point, Decimal::Comma], value()),
            "--new-ids" => all.new_ids = true,
            "--trim" => all.trim = true,
            "--keep-apostrophes" => all.keep_apostrophes = true,
            "--remove-apostrophes" => all.remove_apostrophes = true,
            _ => panic!("{option}"),
        }
    }
    all
}

struct Table {
    schema: Arc<Schema>,
    layouts: Layouts,
    columns: Vec<Column>,
}

impl Table {
    fn new() -> Self {
        Self::with_fields(vec![json!({"name": "id", "type": "u64"})])
    }

    /// With these before the optional ones. `id` is the key.
    fn with_fields(mut fields: Vec<Value>) -> Self {
        let types = json!({
            "name": "text", "email": "text", "unit_price": "f64", "ratio": "f32", "count": "i64", "paid": "bool", "day": "date",
            "at": "timestamp", "time": "time", "nap": "duration", "photo": "bytes", "digest": {"fixed_bytes": 3}, "pin": "u16",
            "status": {"enum": [{"name": "open"}, {"name": "-closed"}]},
            "origin": {"enum": [{"name": "wild"}, {"name": "zoo", "type": "text"}]},
            "nested": {"map": ["text", {"list": {"tuple": [{"option": "f64"}, "u64"]}}]},
            "keeper": {"record": [{"name": "name", "type": "text"}, {"name": "phone", "type": "text", "secret": true}]},
        });
        for (name, ty) in types.as_object().unwrap() {
            fields.push(json!({"name": name, "type": {"option": ty}, "secret": name == "pin"}));
        }
        let index = json!({"name": "by_email", "fields": ["email"], "unique": true});
        let table =
            json!({"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": [index]});
        let schema: Arc<Schema> =
            Arc::new(serde_json::from_value(json!({"tables": [table]})).unwrap());
        Self {
            layouts: Layouts::new(&schema),
            columns: Column::all(&schema, &schema.tables[0], Dates(0), true),
            schema,
        }
    }

    fn layout(&self) -> &Layout {
        self.layouts.named("t").unwrap()
    }

    fn encode(&self, row: &Value) -> Vec<u8> {
        self.schema
            .encode_json(&self.schema.tables[0].row, row, Dates(0))
            .unwrap()
    }

    fn check(&self, content: &[u8], options: &str) -> Result<Checked, DataError> {
        let mut file = NamedTempFile::new().unwrap();
        file.write_all(content).unwrap();
        let input = Input::open(FileOptions {
            file: file.path().into(),
            reading: reading(options),
            ..FileOptions::default()
        })?;
        let limits = Limits {
            value_bytes_max: 10_000,
            ..Limits::default()
        };
        Check {
            layout: self.layout(),
            columns: &self.columns,
            limits: &limits,
            expect: Expect::Any,
        }
        .run(&input, &Silent)
    }

    fn rows(&self, content: &[u8], options: &str) -> Vec<Vec<u8>> {
        let spool = self.check(content, options).unwrap().spool;
        let parts: Vec<_> = spool
            .batches(0)
            .flat_map(|batch| batch.unwrap().parts)
            .collect();
        parts
            .iter()
            .flat_map(|(_, rows)| rows.each())
            .map(|it| it.unwrap().bytes.to_vec())
            .collect()
    }

    #[track_caller]
    fn assert_reads(&self, content: &[u8], options: &str, field: &str, values: &Value) {
        let row = |it: &Vec<u8>| {
            self.schema
                .value_json(&self.schema.tables[0].row, it, Dates(0))
                .unwrap()
        };
        let read: Value = self
            .rows(content, options)
            .iter()
            .map(|it| row(it)[field].clone())
            .collect();
        assert_eq!(read, *values, "{} {options}", content.escape_ascii());
    }

    #[track_caller]
    fn assert_refuses(&self, content: &[u8], options: &str, reason: &str) {
        let refusal = format!("{:?}", self.check(content, options).err());
        assert!(
            refusal.contains(reason),
            "{}: {refusal}",
            content.escape_ascii()
        );
    }

    /// As CSV, JSONL and SQLite.
    fn export(&self, rows: &[Vec<u8>], secrets: bool) -> [Vec<u8>; 3] {
        let columns = Column::all(&self.schema, &self.schema.tables[0], Dates(0), secrets);
        let mut writer = Writer::new(self.layout(), &columns, secrets);
        let (mut csv, mut jsonl, file) = (Vec::new(), Vec::new(), NamedTempFile::new().unwrap());
        let database = rusqlite::Connection::open(file.path()).unwrap();
        database.execute_batch("BEGIN").unwrap();
        let mut insert = writer.create(&database).unwrap();
        writer.csv_header(&mut csv);
        for row in rows {
            writer.csv(row, &mut csv).unwrap();
            writer.jsonl(row, &mut jsonl).unwrap();
            writer.sqlite(row, &mut insert).unwrap();
        }
        database.execute_batch("COMMIT").unwrap();
        [csv, jsonl, std::fs::read(file.path()).unwrap()]
    }
}

fn random_row(seed: u64) -> Value {
    let mut random = SplitMix64::seed_from_u64(seed);
    let mut next = || random.next_u64();
    let pieces: Vec<_> = "=|+|-|@|'|'|\t|\r|\n| |\"|,|;|\0|\u{feff}|\u{a0}|＝|é|id|NULL|007|1.5"
        .split('|')
        .collect();
    let texts: [String; 3] = [(); 3].map(|()| {
        (0..next() % 4)
            .map(|_| pieces[next() as usize % pieces.len()])
            .collect()
    });
    let floats = [f64::from_bits(next()), f32::from_bits(next() as u32).into()].map(|any| {
        let all = json!([any, any, "NaN", "Infinity", "-Infinity", -0.0, 1.234, 1e20]);
        all[next() as usize % 8].clone()
    });
    let (days, bytes) = ((next() % 3_652_059) as i32 - 719_162, next().to_le_bytes());
    let mut row = json!({
        "name": texts[0], "unit_price": floats[0], "ratio": floats[1], "count": next() as i64 >> (next() % 64), "paid": next() < 1 << 63,
        "day": Cell::Date(days).to_string(),
        "at": Cell::Timestamp(i128::from(days) * 86_400_000_000_000 + i128::from(next() >> 18)).to_string(),
        "time": Cell::Timestamp(next().into()).to_string(),
        "nap": Cell::Duration(next()).to_string(),
        "photo": Cell::Bytes(&bytes[..next() as usize % 4]).to_string(),
        "digest": Cell::Bytes(&bytes[5..]).to_string(),
        "pin": next() as u16,
        "status": (["open", "-closed"][next() as usize % 2]),
        "origin": json!(["wild", {"zoo": texts[1]}])[next() as usize % 2],
        "nested": {&texts[2]: [[floats[0], next()], [null, 0]]},
        "keeper": {"name": texts[1], "phone": texts[2]},
    });
    row.as_object_mut().unwrap().retain(|_, _| next() % 5 > 0);
    row["id"] = [seed, !seed][seed as usize % 2].into();
    row
}

#[test]
fn export_and_import_give_equal_rows_and_no_formulas() {
    let table = Table::new();
    let rows: Vec<_> = (0..1_000)
        .map(|seed| table.encode(&random_row(seed)))
        .collect();
    let files = table.export(&rows, true);
    for (format, file) in files.iter().enumerate() {
        let again = table.rows(file, "");
        assert_eq!(again.len(), rows.len());
        for (seed, (again, row)) in again.iter().zip(&rows).enumerate() {
            assert_eq!(
                again,
                row,
                "format {format}, seed {seed}: {}",
                random_row(seed as u64)
            );
        }
    }
    for record in csv::Reader::from_reader(&files[0][..]).records() {
        for cell in &record.unwrap() {
            let is_formula =
                cell.starts_with(['\t', '\r']) || cell.trim().starts_with(['=', '+', '-', '@']);
            assert!(
                !is_formula || cell.parse().is_ok_and(f64::is_finite),
                "{cell:?}"
            );
        }
    }
}

#[test]
fn secrets_that_an_export_leaves_out_are_omitted_and_not_absent() {
    let table = Table::new();
    let rows: Vec<_> = (0..100)
        .map(|seed| table.encode(&random_row(seed)))
        .collect();
    let pin = table.columns.iter().position(|it| it.is_secret).unwrap();
    for file in table.export(&rows, false) {
        assert!(!String::from_utf8_lossy(&file).contains("phone"));
        let spool = table.check(&file, "").unwrap().spool;
        let parts = spool.batches(0).flat_map(|batch| batch.unwrap().parts);
        let parts: Vec<_> = parts
            .map(|(omitted, rows)| (omitted, rows.count()))
            .collect();
        assert_eq!(parts, [(vec![pin], 100)]);
    }
}

#[test]
fn only_null_erases_an_optional_secret() {
    let table = Table::new();
    let pin = table.columns.iter().position(|it| it.is_secret).unwrap();
    for (cell, stays) in [("", true), ("\"\"", true), ("NULL", false)] {
        let checked = table.check(format!("id,pin\n1,{cell}\n").as_bytes(), "--null NULL");
        assert_eq!(checked.unwrap().omitted.contains(&pin), stays, "{cell}");
    }
}

#[test]
fn files_as_spreadsheets_save_them_give_the_same_rows() {
    let table = Table::new();
    let expected = [
        json!({"id": 1, "name": "Zoë", "unit_price": 1.234, "day": "2025-02-01"}),
        json!({"id": 2000, "unit_price": -1234.5, "day": "2025-01-31"}),
    ]
    .map(|row| table.encode(&row));
    let plain = "id,name,unit_price,day\n1,Zoë,1.234,2025-02-01\n2000,,-1234.5,2025-01-31\n";
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let files: &[(Vec<u8>, &str)] = &[
        (plain.trim_end().into(), ""),
        (plain.replace('\n', "\r").into(), ""),
        (plain.replace('\n', ",\r\n,,,,\r\n \r\n").into(), ""),
        (plain.replace(',', ", ").into(), ""),
        (plain.replace(",Zoë", ", Zoë ").into(), "--trim"),
        (plain.replace(",,", ",NULL,").into(), "--null NULL"),
        (format!("\"{}\"", plain.replace(',', "\",\"").replace('\n', "\"\n\"")).into(), "--quoted-null absent"),
        (format!("sep=~\n{}", plain.replace(',', "~")).into(), ""),
        (format!("\"Orders, 2025\nName,Ada\n\n{plain}Total,,3,\n").into(), "--ignore-line 7"),
        (plain.replace("name", "Kunde").replace('\n', ",x\n").into(), "--rename kunde=name --ignore x"),
        (utf16(&format!("\u{feff}{}", plain.replace(',', "\t")), u16::to_le_bytes), ""),
        (utf16(&format!("\u{feff}{}", plain.replace('\n', "\r\n")), u16::to_be_bytes), ""),
        (utf16(plain, u16::to_be_bytes), "--encoding utf-16be"),
        (encoding_rs::WINDOWS_1252.encode(plain).0.into(), "--encoding windows-1252"),
        ("\u{feff}Day;ID;NAME ;Unit Price\r\n01.02.2025;1;Zoë;1,234\r\n31.01.2025;2.000;;−1\u{a0}234,5\r\n".into(), ""),
        (plain.replace("2025-02-01", "2/1/25").into(), "--date-order mdy --years-from 1950"),
        (plain.replace("2025-02-01", "1 Feb 2025 0:00").replace("2000", "\"2,000.0\"").into(), ""),
    ];
    for (file, options) in files {
        assert_eq!(
            table.rows(file, options),
            expected,
            "{}",
            file.escape_ascii()
        );
    }
    let row = json!({"id": 1, "at": "2025-01-31T05:30:00Z", "paid": true, "status": "open", "nap": "90m", "name": "'tis "});
    let file = b"id,at,paid,status,nap,name\n1,1/31/2025 12:30 AM,WAHR,OPEN,1:30:00,'tis \n";
    assert_eq!(table.rows(file, "--timezone -05:00"), [table.encode(&row)]);
}

#[test]
fn a_refusal_names_the_place_and_the_remedy() {
    let long = |field: &str, bytes| format!("id,{field}\n1,{}\n", "x".repeat(bytes)).into_bytes();
    let cases: &[(&[u8], &str, &str)] = &[
        (
            b"id,day\n1,01/02/2025\n",
            "line 2, column 2 (day): '01/02/2025'",
            "--date-order",
        ),
        (
            b"id,day\n1,13/02/2025\n2,02/13/2025\n",
            "line 3, column 2",
            "order than line 2",
        ),
        (b"id,day\n1,2025-02-29\n", "line 2, column 2", "no day"),
        (b"id,day\n1,45688\n", "line 2, column 2", "serial number"),
        (
            b"id,at\n1,2025-01-31 12:00\n",
            "line 2, column 2",
            "--timezone",
        ),
        (b"id;ratio\n1;1.234\n", "line 2, column 2", "--decimal"),
        (
            b"id;ratio\n1;1.5\n2;1,5\n",
            "line 3, column 2",
            "mark than line 2",
        ),
        (b"id,count\n1,1.000\n", "line 2, column 2", "--decimal"),
        (b"id,ratio\n1,1e-60\n", "line 2, column 2", "in range"),
        (b"id,ratio,name\n1,1,5,\n", "line 2, column 4", "quotes"),
        (b"id\n1.23E+15\n", "line 2, column 1", "digits may be lost"),
        (
            b"id,name\n1,\"a\nb\"\n-2,c\n",
            "line 4, column 1",
            "in range",
        ),
        (b"id,name\n1,\"a\n2,b\n", "line 2, column 2", "never closed"),
        (
            b"id,name\n1,\"a\n2,\"b\"\n",
            "line 2, column 2",
            "a quote is missing",
        ),
        (b"id,name,paid\n1,a", "line 2, column 3", "cut"),
        (b"id,name\n1,Zo\xeb\n", "line 2, character 5", "--encoding"),
        (b"i\0d\0\n\0", "zero bytes", "--encoding utf-16le"),
        (b"\xff\xfe\0\0i\0\0\0", "zero bytes", "save it as UTF-8"),
        (b"id,nmae\n1,a\n", "line 1, column 2", "--rename 'nmae'"),
        (b"id,name,Name\n", "line 1, column 3", "twice"),
        (b"id,\n1,a\n", "line 2, column 2", "--ignore 2"),
        (b"name\na\n", "primary key `id`", "--rename"),
        (
            b"id,pin\n1,hunter2\n",
            "line 2, column 2 (pin)",
            "the value must be",
        ),
        (
            b"id\n1\n2\n01\n",
            "line 4",
            "key (id) is the same as in line 2",
        ),
        (
            b"id,email\n1,a\n2,\n3,\n4,a\n",
            "line 5",
            "by_email (email) is the same as in line 2",
        ),
        (&long("name", 10_000), "line 2", "value_bytes_max"),
        (&long("email", 5_000), "line 2", "key_bytes_max"),
        (b"{\"id\":1,\"id\":2}\n", "line 1, column 2", "twice"),
        (b"{\"id\":1}\n{\"id\":", "line 2", "cut"),
        (b"{\"name\":\"a\"}\n", "line 1", "`id` is missing"),
        (b"PK\x03\x04", "xlsx", "CSV UTF-8"),
        (b"", "empty", "header"),
    ];
    let table = Table::new();
    for (file, place, remedy) in cases {
        let Err(DataError::Invalid(_, reasons)) = table.check(file, "") else {
            panic!("{} is not refused", file.escape_ascii());
        };
        assert!(
            reasons[0].contains(place) && reasons[0].contains(remedy),
            "{}: {reasons:?}",
            file.escape_ascii()
        );
    }
}

#[test]
fn text_formats_of_databases_keep_their_values() {
    let (table, names) = (
        Table::new(),
        json!([null, "", "\"a\tb\nc\rd\\", "'@' ", "\\N"]),
    );
    for (file, dialect) in [
        (
            "1\t\\N\n2\t\n3\t\"a\\tb\\nc\\rd\\\\\n4\t'@' \n5\t\\\\N\n",
            "postgres",
        ),
        (
            "1\t\\N\n2\t\n3\t\"a\\\tb\\\nc\rd\\\\\n4\t'@' \n5\t\\\\N\n",
            "mysql",
        ),
        (
            "1\tNULL\n2\t\n3\t\"a\\tb\\nc\rd\\\\\n4\t'@' \n5\t\\\\N\n",
            "mysql-batch",
        ),
        (
            "1,\\N\n2,\"\"\n3,\"\\\"a\tb\\\nc\rd\\\\\"\n4,\"'@' \"\n5,\"\\\\N\"\n",
            "mysql-quoted",
        ),
    ] {
        table.assert_refuses(file.as_bytes(), "", "--columns");
        table.assert_refuses(file.as_bytes(), "--columns id,name", "--dialect");
        table.assert_reads(
            file.as_bytes(),
            &format!("--columns id,name --dialect {dialect}"),
            "name",
            &names,
        );
    }
    for (file, field, values) in [
        ("id,photo\n1,\\x00ff\n2,\\x\n", "photo", json!(["AP8=", ""])),
        ("id,nap\n1,\"1 day, 2:00:00\"\n", "nap", json!(["26h"])),
        (
            "id,at\n1,1890-01-01 00:53:28+00:53:28\n",
            "at",
            json!(["1890-01-01T00:00:00Z"]),
        ),
        ("id,nap\n1,1 day 02:00:00\n", "nap", json!(["26h"])),
        (
            "[{\"id\":1,\"paid\":1},\n{\"id\":2,\"paid\":0}]\n",
            "paid",
            json!([true, false]),
        ),
        (
            "\"id\",\"name\"\n\"1\",\"\"\n\"2\",\n",
            "name",
            json!(["", null]),
        ),
        (
            "\"id\",\"name\",\"day\"\n\"1\",\"\",\"\"\n",
            "name",
            json!([null]),
        ),
    ] {
        table.assert_reads(file.as_bytes(), "", field, &values);
    }
    table.assert_refuses(b"[{\"id\":1},\n", "", "cut");
}

#[test]
fn another_format_of_the_same_database_is_noticed() {
    let (table, file) = (Table::new(), b"id,name\n1,\"a\"\n");
    table.assert_refuses(file, "--dialect postgres", "--dialect csv");
    table.assert_reads(
        file,
        "--dialect postgres --delimiter ,",
        "name",
        &json!(["\"a\""]),
    );
    let checked = table.check(b"id\tname\n1\tNULL\n", "--dialect mysql");
    assert!(format!("{:?}", checked.unwrap().warnings).contains("mysql-batch"));
}

#[test]
fn the_end_marker_of_pg_dump_is_no_row() {
    let (table, options) = (Table::new(), "--dialect postgres --columns id,name");
    table.assert_reads(b"1\ta\n\\.\n\n\n", options, "name", &json!(["a"]));
    table.assert_refuses(b"1\ta\n\\.\n2\tb\n", options, "ends the data");
}

#[test]
fn a_value_with_two_meanings_needs_its_option() {
    let (table, file) = (Table::new(), NamedTempFile::new().unwrap());
    for (file, option, field, value) in [
        (
            "\"id\",\"name\"\n\"1\",\"\"\n",
            "--quoted-null text",
            "name",
            "",
        ),
        (
            "id,name\n1,'@' is missing\n",
            "--keep-apostrophes",
            "name",
            "'@' is missing",
        ),
        (
            "id,name,paid\n1,\"'@'\",1\n",
            "--keep-apostrophes",
            "name",
            "'@'",
        ),
        ("id,name\n1,'+49\n", "--remove-apostrophes", "name", "+49"),
        ("id;name\n1;NULL\n", "--dialect csv", "name", "NULL"),
        ("id\tname\n1\tC:\\new\n", "--dialect csv", "name", "C:\\new"),
        (
            "id\tname\r\n1\ta\\nb\r\n",
            "--dialect postgres",
            "name",
            "a\nb",
        ),
        ("id,photo\n1,00ff\n", "--bytes hex", "photo", "AP8="),
        ("id,photo\n1,0xFF\n", "--bytes hex", "photo", "/w=="),
        ("id,photo\n1,00ff\n", "--bytes base64", "photo", "00ff"),
        ("id;photo\n1;word\n", "--bytes text", "photo", "d29yZA=="),
        (
            "{\"id\":1,\"digest\":\"000000\"}\n",
            "--bytes hex",
            "digest",
            "AAAA",
        ),
    ] {
        table.assert_refuses(file.as_bytes(), "", option.split(' ').next().unwrap());
        table.assert_reads(file.as_bytes(), option, field, &json!([value]));
    }
    let database = rusqlite::Connection::open(file.path()).unwrap();
    database
        .execute_batch(
            "CREATE TABLE t(id, photo BLOB); INSERT INTO t VALUES (1, 'AP8='), (2, x'00ff')",
        )
        .unwrap();
    let file = std::fs::read(file.path()).unwrap();
    table.assert_refuses(&file, "", "--bytes");
    table.assert_reads(&file, "--bytes text", "photo", &json!(["QVA4PQ==", "AP8="]));
}

#[test]
fn an_export_needs_no_option_and_its_reading_is_told() {
    let (table, file) = (Table::new(), b"id,name,email,photo\n1,\"'+49\",NULL,AAAA\n");
    let row = json!({"id": 1, "name": "+49", "email": "NULL", "photo": "AAAA"});
    assert_eq!(table.rows(file, ""), [table.encode(&row)]);
    assert_eq!(table.check(file, "").unwrap().warnings.len(), 3);
}

#[test]
fn an_option_that_names_nothing_is_refused() {
    let table = Table::new();
    for file in ["id,name\n1,a\n", "{\"id\":1,\"name\":\"a\"}\n"] {
        for (option, reason) in [
            ("--ignore nmae", "--ignore names the column 'nmae'"),
            ("--ignore 3", "--ignore names the column '3'"),
            ("--rename nmae=email", "--rename names the column 'nmae'"),
            ("--rename name=emial", "--rename names the field 'emial'"),
            ("--ignore-line 3", "--ignore-line names line 3"),
        ] {
            table.assert_refuses(file.as_bytes(), option, reason);
        }
    }
    table.assert_refuses(b"1,a\n", "--columns id,nmae", "no field 'nmae'");
    table.assert_refuses(b"id,name\n", "--columns id,name", "is a header");
}

#[test]
fn an_empty_key_needs_quotes_and_a_list_needs_json() {
    let table = Table::with_fields(vec![
        json!({"name": "id", "type": "text"}),
        json!({"name": "tags", "type": {"list": "text"}}),
    ]);
    for (file, reason) in [
        (
            "id,tags\n,[]\n",
            "line 2, column 1 (id): the primary key is empty",
        ),
        ("id,tags\na,\"bug, ui\"\n", "must be JSON, such as ["),
    ] {
        let refusal = format!("{:?}", table.check(file.as_bytes(), "").err());
        assert!(refusal.contains(reason), "{refusal}");
    }
    let rows = [table.encode(&json!({"id": "", "tags": []}))];
    for file in table.export(&rows, true) {
        assert_eq!(table.rows(&file, ""), rows);
    }
}

#[test]
fn a_last_row_of_totals_is_refused() {
    let table = Table::with_fields(vec![json!({"name": "id", "type": "text"})]);
    let file = b"id,count\nada,1\nbob,2\nTotal,3\n";
    table.assert_refuses(file, "", "use --ignore-line 4");
    assert_eq!(table.rows(file, "--ignore-line 4").len(), 2);
    assert_eq!(table.rows(b"id,count\nTotal,3\nada,1\n", "").len(), 2);
}

#[test]
fn lines_are_counted_wherever_a_chunk_ends() {
    let table = Table::new();
    for shift in 65_520..65_536 {
        let file = " ".repeat(shift - 9) + "\r\nid,name\r\n1,€\r\n1,€\r\n";
        let refusal = format!("{:?}", table.check(file.as_bytes(), "").err());
        assert!(
            refusal.contains("line 4: the primary key (id) is the same as in line 3"),
            "{refusal}"
        );
    }
}

#[test]
fn duplicates_are_found_among_keys_on_disk() {
    let (mut duplicates, mut found) = (Duplicates::new(tempfile::tempfile().unwrap()), Vec::new());
    for line in 1..=200_001u64 {
        duplicates
            .add(3, &(line % 200_000).to_le_bytes(), line)
            .unwrap();
    }
    duplicates
        .find(|order, first, later| found.push((order, first, later)))
        .unwrap();
    assert_eq!(found, [(3, 1, 200_001)]);
}
