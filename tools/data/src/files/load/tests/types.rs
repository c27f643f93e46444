//! Decimals, UUIDs, arrays, zones, Unix times, and rows without ids or defaults.

use super::*;

const TOKEN: &str = "0a000000-0000-4000-8000-0000000000ff";

fn table() -> Table {
    let types = json!({
        "total": {"decimal": 2}, "rate": {"decimal": 3}, "token": "uuid", "words": {"list": {"option": "text"}},
        "grid": {"list": {"list": {"decimal": 3}}}, "flags": {"list": "bool"}, "blobs": {"list": "bytes"}, "seen": {"list": "timestamp"},
    });
    let optional = types
        .as_object()
        .unwrap()
        .iter()
        .map(|(name, ty)| json!({"name": name, "type": {"option": ty}}));
    let required = [
        json!({"name": "id", "type": "u8"}),
        json!({"name": "credit", "type": {"decimal": 2}, "default": "f401"}),
    ];
    Table::with_fields(required.into_iter().chain(optional).collect())
}

fn csv(field: &str, text: &str) -> Vec<u8> {
    format!("id;{field}\n1;\"{}\"\n", text.replace('"', "\"\"")).into()
}

fn jsonl(field: &str, value: &str) -> Vec<u8> {
    format!(r#"{{"id":1, "words": ["\",:1"] , "{field}" : {value}}}"#).into()
}

fn sqlite(field: &str, value: &str) -> Vec<u8> {
    let file = NamedTempFile::new().unwrap();
    let create =
        format!("PRAGMA synchronous = OFF; CREATE TABLE t AS SELECT 1 id, {value} {field}");
    rusqlite::Connection::open(file.path())
        .unwrap()
        .execute_batch(&create)
        .unwrap();
    std::fs::read(file.path()).unwrap()
}

type Format = fn(&str, &str) -> Vec<u8>;

#[test]
fn decimals_and_uuids_come_back_from_each_export() {
    let table = table();
    let rows = [
        json!({"id": 1, "total": "-99999999999999999999999999.99", "rate": "1.234", "token": TOKEN, "grid": [["-0.001"]]}),
        json!({"id": 2, "total": "0", "rate": "100", "credit": "-0.1"}),
    ].map(|it| table.encode(&it));
    let files = table.export(&rows, true);
    assert!(!files[0].contains(&b'\''));
    for file in files {
        assert_eq!(table.rows(&file, ""), rows);
    }
}

#[test]
fn values_are_read_exactly() {
    let (table, berlin) = (table(), "--timezone europe/berlin");
    let check = |format: Format, field, text: &str, options, value: Value| {
        table.assert_reads(&format(field, text), options, field, &json!([value]));
    };
    check(csv, "total", "−1.234,5", "", json!("-1234.50"));
    check(csv, "total", "+.500", "", json!("0.50"));
    check(
        jsonl,
        "total",
        "12345678901234567890123456.78",
        "",
        json!("12345678901234567890123456.78"),
    );
    check(jsonl, "total", "-1500E-4", "", json!("-0.15"));
    check(sqlite, "total", "0.99", "", json!("0.99"));
    check(sqlite, "total", "7", "", json!("7.00"));
    check(
        csv,
        "token",
        &format!("{{{TOKEN}}}").to_uppercase(),
        "",
        json!(TOKEN),
    );
    check(
        sqlite,
        "token",
        &format!("unhex('{TOKEN}', '-')"),
        "",
        json!(TOKEN),
    );
    check(
        csv,
        "at",
        "2025-03-30 01:59",
        berlin,
        json!("2025-03-30T00:59:00Z"),
    );
    check(
        csv,
        "at",
        "2025-03-30 03:00",
        berlin,
        json!("2025-03-30T01:00:00Z"),
    );
    check(
        csv,
        "at",
        "2025-10-26 01:59",
        berlin,
        json!("2025-10-25T23:59:00Z"),
    );
    check(
        csv,
        "at",
        "2025-10-26 03:00",
        berlin,
        json!("2025-10-26T02:00:00Z"),
    );
    check(
        csv,
        "at",
        "-1500",
        "--read at:unix-time=ms",
        json!("1969-12-31T23:59:58.500Z"),
    );
    check(
        jsonl,
        "at",
        "1700000000.123456789",
        "--unix-time s",
        json!("2023-11-14T22:13:20.123456789Z"),
    );
    check(
        sqlite,
        "day",
        "86400",
        "--read day:unix-time=s",
        json!("1970-01-02"),
    );
    check(sqlite, "at", "0", "--unix-time s --null 0", Value::Null);
    check(
        csv,
        "words",
        r#"{a b,"",NULL,"NULL"," \"\\,}"}"#,
        "",
        json!(["a b", "", null, "NULL", " \"\\,}"]),
    );
    check(csv, "words", "{}", "", json!([]));
    check(
        csv,
        "grid",
        "{{1.234},{-2}}",
        "",
        json!([["1.234"], ["-2.000"]]),
    );
    check(csv, "flags", "{t,f}", "", json!([true, false]));
    check(
        csv,
        "blobs",
        r#"{"\\x00ff","\\x"}"#,
        "",
        json!(["AP8=", ""]),
    );
    check(
        csv,
        "seen",
        r#"{"2025-01-31 13:00:00+01"}"#,
        "",
        json!(["2025-01-31T12:00:00Z"]),
    );
}

#[test]
fn what_would_be_rounded_or_guessed_is_refused() {
    let unknown = options::zone("America/NewYork").unwrap_err();
    assert!(unknown.contains("no time zone has this name"));
    let (table, berlin) = (table(), "--timezone Europe/Berlin");
    for (file, options, reason) in [
        (csv("total", "0.995"), "", "rounds nothing"),
        (csv("total", &"9".repeat(27)), "", "26 digits"),
        (csv("total", "1.23E+15"), "", "exponent"),
        (csv("total", "$12,000.50"), "", "COLUMN::numeric"),
        (csv("rate", "1.234"), "", "--decimal"),
        (
            jsonl("total", "0.10000000000000000001"),
            "",
            "rounds nothing",
        ),
        (sqlite("total", "0.1 + 0.2"), "", "0.30000000000000004"),
        (sqlite("total", "12345678901234567890"), "", "(total)"),
        (sqlite("at", "1700000000"), "", "--unix-time"),
        (csv("at", "1700000000000"), "--unix-time s", "9999"),
        (csv("day", "20250131"), "--unix-time s", "midnight"),
        (csv("at", "2025-03-30 02:00"), berlin, "skip"),
        (csv("at", "2025-10-26 02:00"), berlin, "twice"),
        (csv("words", "{a,}"), "", "array"),
        (csv("words", "{a}b"), "", "array"),
        (csv("words", "{{a}}"), "", "dimensions"),
        (csv("flags", "{NULL}"), "", "flags[0]"),
        (csv("name", "a"), "--new-ids", "--ignore id"),
        (b"name\na\n".into(), "", "--new-ids"),
    ] {
        table.assert_refuses(&file, options, reason);
    }
}

#[test]
fn a_whole_number_is_not_rounded_and_a_name_is_not_repeated() {
    let table = table();
    for format in [csv, jsonl, sqlite] as [Format; 3] {
        for (field, number) in [("unit_price", "9007199254740993"), ("ratio", "16777217")] {
            table.assert_refuses(&format(field, number), "", "is a whole number");
            let padded = format(field, "100000000000000000000");
            table.assert_reads(&padded, "", field, &json!([1e20]));
        }
    }
    for format in [csv, jsonl] as [Format; 2] {
        for (field, value, reason) in [
            ("unit_price", "100000000000000000001", "is a whole number"),
            (
                "nested",
                r#"{"a": [[100000000000000000001, 1]]}"#,
                "is a whole number",
            ),
            ("keeper", r#"{"name": "a", "name": "b"}"#, "repeats a name"),
        ] {
            table.assert_refuses(&format(field, value), "", reason);
        }
    }
}

#[test]
fn option_for_one_column_replaces_that_for_all() {
    let table = table();
    let file = b"id;At;time;day;name;count;total;rate\n1;1718000000123;1718003600;01/02/2025;-;-1;1,5;2.500\n";
    let options = "--unix-time ms --read time:unix-time=s --read day:date-order=mdy --read count:null=-1 --decimal point \
                   --read total:decimal=comma";
    for (field, value) in [
        ("at", json!("2024-06-10T06:13:20.123Z")),
        ("time", json!("2024-06-10T07:13:20Z")),
        ("day", json!("2025-01-02")),
        ("count", Value::Null),
        ("total", json!("1.50")),
        ("rate", json!("2.500")),
    ] {
        table.assert_reads(file, options, field, &json!([value]));
    }
    for format in [csv as Format, jsonl, sqlite] {
        table.assert_reads(
            &format("nap", "90000000"),
            "--read nap:duration=us",
            "nap",
            &json!(["1m30s"]),
        );
    }
    let zones = "--timezone UTC --read at:timezone=+01:00";
    table.assert_reads(
        &csv("at", "2025-01-31 13:00"),
        zones,
        "at",
        &json!(["2025-01-31T12:00:00Z"]),
    );
    table.assert_reads(
        &sqlite("count", "-1"),
        "--read count:null=-1",
        "count",
        &json!([null]),
    );
    table.assert_reads(
        &sqlite("name", "'?'"),
        "--read name:null=?",
        "name",
        &json!([null]),
    );
    table.assert_reads(
        &csv("name", "?"),
        "--read name:null=?",
        "name",
        &json!(["?"]),
    );
    table.assert_refuses(file, "--read when:trim", "names no column");
    table.assert_refuses(
        file,
        "--read count:unix-time=s",
        "only for a field that is a date",
    );
}

#[test]
fn unix_times_around_1970_need_the_option_for_their_column() {
    let table = table();
    for (times, unit) in [
        ("1718003600", "ms"),
        ("1718003600000", "us"),
        ("2460000", "s"),
        ("1718000000123\n2,1718003600", "ms"),
    ] {
        let file = format!("id,at\n1,{times}\n");
        table.assert_refuses(
            file.as_bytes(),
            &format!("--unix-time {unit}"),
            "--read 'at:unix-time=UNIT'",
        );
        table
            .check(file.as_bytes(), &format!("--read at:unix-time={unit}"))
            .unwrap();
    }
    table
        .check(b"id,at\n1,0\n2,86400\n3,631152000\n", "--unix-time s")
        .unwrap();
}

#[test]
fn a_unix_time_of_zero_may_be_a_placeholder() {
    let table = table();
    for file in [
        b"id,at\n1,0\n2,2026-01-01T10:00:00Z\n".to_vec(),
        b"id,at\n1,0\n2,1718000000123\n".to_vec(),
        sqlite("at", "0"),
    ] {
        table.assert_refuses(&file, "--unix-time ms", "--read 'at:null=0'");
        table.check(&file, "--read at:unix-time=ms").unwrap();
        table
            .check(&file, "--unix-time ms --read at:null=0")
            .unwrap();
    }
}

#[test]
fn decimals_are_rounded_only_on_request() {
    let table = table();
    for (value, rounded) in [
        ("19.99 + 0.2", "20.19"),
        ("100.1 - 100", "0.10"),
        ("0.1 + 0.2 - 0.3", "0.00"),
        ("-0.995", "-1.00"),
        ("1.004", "1.00"),
    ] {
        let file = sqlite("total", value);
        table.assert_refuses(&file, "", "--read 'total:round=2'");
        table.assert_reads(&file, "--read total:round=2", "total", &json!([rounded]));
        let warnings = table.check(&file, "--read total:round=2").unwrap().warnings;
        assert_eq!(warnings, ["rounding changes values: 1 of `total`"]);
    }
    table.assert_reads(
        &jsonl("total", "1255e-3"),
        "--read total:round=2",
        "total",
        &json!(["1.26"]),
    );
    table.assert_refuses(&csv("nap", "1 year"), "", "no fixed length");
}

#[test]
fn rows_need_neither_ids_nor_fields_with_defaults() {
    let (table, file) = (table(), b"name\na\n\na\n");
    table.assert_reads(file, "--new-ids", "id", &json!([1, 2]));
    table.assert_reads(file, "--new-ids", "credit", &json!(["5.00", "5.00"]));
    assert!(!table.check(file, "--new-ids").unwrap().is_partial);
}

#[test]
fn row_without_id_and_values_is_imported_or_reported() {
    let table = table();
    for file in [&b"name,count\na,1\n,\n\nb,2\n"[..], b"name\na\n\nb\n"] {
        let names = json!(["a", null, "b"]);
        table.assert_reads(file, "--new-ids --dialect csv", "name", &names);
        let warnings = table.check(file, "--new-ids").unwrap().warnings;
        assert!(format!("{warnings:?}").contains("left out, first in line 3"));
    }
}
