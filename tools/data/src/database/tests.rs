//! Designs for SQLite files. The story `moving_in` has PostgreSQL, and imports.

use serde_json::{Value, json};

use super::{Database, Location, Loss};
use crate::files::read::Options;
use crate::observer::Silent;

async fn open(sql: &str) -> (Database, rusqlite::Connection, tempfile::TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let address = directory.path().join("old.sqlite");
    let writer = rusqlite::Connection::open(&address).unwrap();
    writer
        .execute_batch(&format!("PRAGMA synchronous = OFF; {sql}"))
        .unwrap();
    let location = Location {
        address,
        schema: None,
        password_file: None,
    };
    (
        Database::open(location, &Silent).await.unwrap(),
        writer,
        directory,
    )
}

/// The tables as a schema's document has them, and the gaps.
async fn design(sql: &str) -> (Value, String) {
    let (database, _writer, _directory) = open(sql).await;
    let design = database.design(&Options::default(), &Silent).await.unwrap();
    (
        json!(design.schema.tables),
        design.gaps.lines(Loss::Other).join("\n"),
    )
}

#[tokio::test]
async fn declared_type_counts_if_the_values_agree() {
    for (declared, values, ty, gap) in [
        ("NUMERIC(10, 2)", "(0.1), (7)", json!({"decimal": 2}), ""),
        (
            "DECIMAL(10,2)",
            "(0.1 + 0.2)",
            json!({"decimal": 2}),
            "round=N",
        ),
        (
            "DECIMAL(10,2)",
            "(0.125)",
            json!({"decimal": 2}),
            "round them",
        ),
        (
            "decimal",
            "(19.99 + 0.2), (100.1 - 100), (0.1 + 0.2 - 0.3)",
            json!({"decimal": 2}),
            "round=N",
        ),
        (
            "decimal",
            "(1234567890123.01), (1e-10)",
            json!({"decimal": 10}),
            "no scale",
        ),
        ("NUMERIC", "(1.125), (2)", json!({"decimal": 3}), "no scale"),
        ("NUMERIC", "(1e40)", json!("f64"), "too few digits"),
        ("REAL", "(4.99)", json!("f64"), "for money"),
        ("UNSIGNED BIG INT", "(1)", json!("i64"), ""),
        ("INT", "('one')", json!("text"), "their type"),
        ("INT", "(1), ('')", json!("i64"), "mixed"),
        ("INT", "(1 << 53), (0.5)", json!("f64"), "their type"),
        ("", "((1 << 53) + 1), (0.5)", json!("text"), "would round"),
        ("BOOLEAN", "(0), ('t')", json!("bool"), ""),
        ("BOOLEAN", "(2)", json!("i64"), "their type"),
        ("DATE", "('2024-02-29')", json!("date"), ""),
        ("DATE", "('0000-00-00')", json!("text"), "their type"),
        (
            "DATE",
            "('2024-02-29 10:00:00')",
            json!("timestamp"),
            "their type",
        ),
        (
            "DATE",
            "('2024-02-29 00:00+05:00')",
            json!("timestamp"),
            "their type",
        ),
        ("DATETIME", "(1700000000)", json!("i64"), "--unix-time"),
        ("UUID", "(zeroblob(16))", json!("uuid"), ""),
        (
            "TEXT",
            "(CAST(x'ff' AS TEXT))",
            json!("bytes"),
            "their type",
        ),
        ("", "(x'00')", json!("bytes"), ""),
    ] {
        let sql = format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v {declared} NOT NULL); INSERT INTO t (v) VALUES {values}"
        );
        let (tables, gaps) = design(&sql).await;
        assert_eq!(tables[0]["row"]["record"][1]["type"], ty, "{sql}");
        assert!(
            gaps.contains(gap) && gaps.is_empty() == gap.is_empty(),
            "{sql}: {gaps}"
        );
    }
}

#[tokio::test]
async fn options_for_single_columns_decide_their_types() {
    let (database, _writer, _directory) = open(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, made DATETIME NOT NULL, ends INT NOT NULL, price REAL NOT NULL,
             age INT NOT NULL, sum decimal NOT NULL);
         INSERT INTO t VALUES (1, 1718000000123, 1718003600, 4.99, '?', 19.99 + 0.2), (2, '2024-01-01 10:00Z', 0, 1, 7, 1)",
    )
    .await;
    let given = ["t.ends:unix-time=s", "t.price:round=2", "t.age:null=?"];
    let mut reading = Options {
        unix_time: Some(1_000_000),
        per_column: given.map(|it| it.parse().unwrap()).into(),
        ..Options::default()
    };
    let design = database.design(&reading, &Silent).await.unwrap();
    let types = design
        .schema
        .row_fields(&design.schema.tables[0])
        .iter()
        .map(|it| &it.ty);
    assert_eq!(
        json!(types.collect::<Vec<_>>()),
        json!(["i64", "timestamp", "timestamp", {"decimal": 2}, {"option": "i64"}, {"decimal": 2}])
    );
    assert_eq!(
        design.column_options,
        [&given[..], &["t.sum:round=2"]].concat()
    );
    reading.per_column.push("t.gone:trim".parse().unwrap());
    assert!(database.design(&reading, &Silent).await.is_err());
}

#[tokio::test]
async fn uuids_and_durations_of_django_are_announced() {
    let tables = "CREATE TABLE plan (id char(32) NOT NULL PRIMARY KEY, trial bigint NOT NULL DEFAULT 1000, hash varchar(32) NOT NULL);
        CREATE TABLE seat (id bigint NOT NULL PRIMARY KEY, plan char(32) NOT NULL REFERENCES plan, up bigint NOT NULL REFERENCES seat);
        INSERT INTO plan VALUES (hex(zeroblob(16)), 1500000, hex(zeroblob(16)))";
    assert!(!design(tables).await.1.contains("Django"));
    let sql = format!("{tables}; CREATE TABLE django_migrations (id integer PRIMARY KEY)");
    let (tables, gaps) = design(&sql).await;
    let types = [0, 1, 2].map(|at| &tables[1]["row"]["record"][at]["type"]);
    assert_eq!(json!(types), json!(["uuid", "i64", "text"]));
    let ends: Vec<_> = gaps
        .lines()
        .filter_map(|it| it.rsplit(' ').next())
        .collect();
    assert_eq!(ends, ["plan.trial", "seat.plan"], "{gaps}");
    assert!(gaps.contains("duration=us"), "{gaps}");

    let (database, _writer, _directory) = open(&sql).await;
    let reading = Options {
        per_column: vec!["plan.trial:duration=us".parse().unwrap()],
        ..Options::default()
    };
    let design = database.design(&reading, &Silent).await.unwrap();
    let trial = &design.schema.row_fields(&design.schema.tables[1])[1];
    assert_eq!(
        (json!(trial.ty), &trial.default),
        (json!("duration"), &None)
    );
    assert!(
        !design
            .gaps
            .lines(Loss::Other)
            .concat()
            .contains("duration=us")
    );
}

#[tokio::test]
async fn options_that_the_import_would_refuse_are_refused() {
    let (database, _writer, _directory) = open(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, email TEXT, price TEXT); INSERT INTO t VALUES (1, 'a@x', '4.995'), (2, NULL, 'none')",
    )
    .await;
    for (given, is_accepted) in [
        ("t.email:round=2", false),
        ("t.email:unix-time=s", false),
        ("t.email:timezone=UTC", false),
        ("t.price:round=2", false),
        ("t.price:round=2 t.price:null=none", true),
    ] {
        let reading = Options {
            per_column: given.split(' ').map(|it| it.parse().unwrap()).collect(),
            ..Options::default()
        };
        assert_eq!(
            database.design(&reading, &Silent).await.is_ok(),
            is_accepted,
            "{given}"
        );
    }
}

#[tokio::test]
async fn postgresql_loses_only_the_large_objects_that_no_column_names() {
    if !cluster_tests::has(&[cluster_tests::Tool::POSTGRESQL]) {
        return;
    }
    let postgres = cluster_tests::Postgres::start().unwrap();
    let sql = "CREATE TABLE t (id int PRIMARY KEY, body oid, email text);
        INSERT INTO t VALUES (1, lo_from_bytea(0, 'a'), 'a@x'), (2, NULL, '')";
    postgres.sql(sql).unwrap();
    for (given, wanted) in [
        ("t.body:pointer=follow", "Ok([])"),
        ("t.body:pointer=keep", "1 in the database"),
        ("t.email:round=2", "t.email has words"),
    ] {
        let location = Location {
            address: postgres.url().into(),
            schema: None,
            password_file: None,
        };
        let reading = Options {
            per_column: vec![given.parse().unwrap()],
            ..Options::default()
        };
        let database = Database::open(location, &Silent).await.unwrap();
        let design = database.design(&reading, &Silent).await;
        let said = format!("{:?}", design.map(|it| it.gaps.lines(Loss::Data)));
        assert!(said.contains(wanted), "{given}: {said}");
    }
}

#[tokio::test]
async fn only_constants_are_defaults() {
    for (column, default) in [
        ("NUMERIC(4,2) DEFAULT 1.2", json!("78")),
        ("NUMERIC(4,2) DEFAULT 1.234", Value::Null),
        ("INT DEFAULT (-1)", json!("ff")),
        ("TEXT DEFAULT 'a''::b'", json!("61273a3a62")),
        ("TEXT DEFAULT ('a' || 'b')", Value::Null),
        ("TEXT DEFAULT CURRENT_TIMESTAMP", Value::Null),
    ] {
        let (tables, gaps) = design(&format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, v {column} NOT NULL)"
        ))
        .await;
        assert_eq!(
            tables[0]["row"]["record"][1]["default"], default,
            "{column}"
        );
        assert_eq!(gaps.ends_with(": t.v"), default.is_null(), "{column}");
    }
}

#[tokio::test]
async fn keys_and_references_are_found_however_they_are_spelt() {
    let (tables, gaps) = design(
        "CREATE TABLE Berth (No INT, PierId INT, Code TEXT UNIQUE COLLATE NOCASE, PRIMARY KEY (PierId, No)) WITHOUT ROWID;
         CREATE TABLE [Boat Log] (a INT, b INT, [references] TEXT REFERENCES berth (code), row_id INT REFERENCES gone CHECK(a > 0),
             FOREIGN KEY (A, B) REFERENCES BERTH ON DELETE CASCADE, FOREIGN KEY (a, b) REFERENCES berth (NO, pierid) ON DELETE SET NULL);
         CREATE TABLE Kühl (name TEXT PRIMARY KEY, code INT NOT NULL UNIQUE); INSERT INTO Kühl VALUES (NULL, 1);
         CREATE INDEX few ON Berth (Code) WHERE No > 1; CREATE INDEX low ON Berth (lower(Code)); CREATE INDEX again ON Berth (Code);
         CREATE VIEW v AS SELECT 1; CREATE VIRTUAL TABLE words USING fts5(text)",
    )
    .await;
    let keys: Vec<_> = tables
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["key"])
        .collect();
    assert_eq!(
        json!(keys),
        json!([["pier_id", "no"], ["row_id_2"], ["code"]])
    );
    assert_eq!(
        tables[0]["indexes"],
        json!([{"name": "by_code", "fields": ["code"], "unique": true, "ignore_case": ["code"]}])
    );
    assert_eq!(
        tables[1]["references"],
        json!([
            {"fields": ["a", "b"], "table": "berth", "on_delete": "cascade"},
            {"fields": ["b", "a"], "table": "berth", "on_delete": "absent"},
        ])
    );
    assert_eq!(
        gaps,
        "lost data: virtual tables are left out, with their rows: words
lost data: virtual tables' content tables are left out: words_content
lost rule: checks are left out: Boat Log
lost rule: foreign keys to anything but the primary key of one of these tables are left out: Boat Log.references, Boat Log.row_id
collations are left out: Berth
indexes ignore the case of all letters of Unicode, and the import refuses rows that then collide: sqlite_autoindex_Berth_1 on Berth(Code)
indexes with conditions that hostd cannot express are left out: few on Berth(Code)
renamed: Kühl to ku00fchl
there is no usable primary key, so a unique index becomes it: Kühl.code
there is no usable primary key, so the import numbers the rows: Boat Log.row_id_2
views are left out: v"
    );
}

#[tokio::test]
async fn unique_index_is_carried_over_or_listed_as_a_lost_rule() {
    for (index, expected) in [
        (
            r#"("mail") WHERE "gone" IS NULL"#,
            "(mail) where gone is absent",
        ),
        (
            r#"(mail) WHERE NOT ("gone" IS NULL)"#,
            "(mail) where gone is present",
        ),
        (
            r#"((LOWER("mail")) DESC, "rank") WHERE ("live" AND "rank" = -1)"#,
            "(lower(mail), rank) where live = true and rank = -1",
        ),
        (
            r#"(upper(MAIL)) WHERE NOT "t"."live""#,
            "(lower(mail)) where live = false",
        ),
        (
            "(mail COLLATE NOCASE) WHERE live = 't' AND live IS NOT NULL",
            "(lower(mail)) where live = true",
        ),
        (
            "(nick) WHERE 'a''::b' = `mail` AND live IS FALSE",
            r#"(lower(nick)) where live = false and mail = "a'::b""#,
        ),
        ("(lower(mail), mail)", "(mail)"),
        ("(mail) WHERE gone IS NULL OR live", ""),
        ("(mail) WHERE NOT (rank = 1)", ""),
        ("(mail) WHERE rank", ""),
        ("(mail) WHERE rank = 1.5", ""),
        ("(mail) WHERE rank = id", ""),
        ("(mail) WHERE rank = 1 AND rank = 2", ""),
        ("(mail) WHERE weight = 1", ""),
        ("(mail) WHERE nick = 'a'", ""),
        ("(mail) WHERE mail COLLATE NOCASE = 'a'", ""),
        ("(lower(trim(mail)))", ""),
        ("(lower(rank))", ""),
    ] {
        let (database, _writer, _directory) = open(&format!(
            "CREATE TABLE t (id INTEGER PRIMARY KEY, mail varchar(9), nick TEXT COLLATE NOCASE, gone datetime, live bool,
                 rank INT, weight REAL);
             CREATE UNIQUE INDEX rule ON t {index}"
        ))
        .await;
        let design = database.design(&Options::default(), &Silent).await.unwrap();
        let table = &design.schema.tables[0];
        let found = table
            .indexes
            .iter()
            .filter(|it| it.unique)
            .map(|it| design.schema.index_text(table, it));
        assert_eq!(
            found.collect::<String>().replace("\"-1\"", "-1"),
            expected,
            "{index}"
        );
        let lost = design.gaps.lines(Loss::Rule).concat();
        assert_eq!(
            lost.contains("duplicates will be accepted: rule on t("),
            expected.is_empty(),
            "{index}: {lost}"
        );
    }
}

#[tokio::test]
async fn import_names_a_table_that_sqlite_takes_for_a_shadow_table() {
    let (database, _writer, _directory) = open(
        "CREATE TABLE t (a); CREATE TABLE notes_content (body); CREATE VIRTUAL TABLE notes USING fts5(body, content = notes_content)",
    )
    .await;
    let warnings = database.catalog().await.unwrap().gaps.lines(Loss::Data);
    assert!(warnings.iter().any(|it| it.ends_with(": notes_content")));
}

#[tokio::test]
async fn sequence_counts_deleted_rows_but_no_later_writes() {
    let (database, writer, _directory) =
        open("PRAGMA journal_mode = WAL; CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES (7); DELETE FROM t").await;
    let catalog = database.catalog().await.unwrap();
    writer.execute_batch("INSERT INTO t VALUES (8)").unwrap();
    assert_eq!(
        database.last_id(&catalog.tables[0], &[]).await.unwrap(),
        Some(7)
    );
}

#[tokio::test]
async fn orphans_are_announced() {
    let sql = "PRAGMA foreign_keys = OFF; CREATE TABLE t (id INTEGER PRIMARY KEY, up INT REFERENCES t); INSERT INTO t VALUES (1, 2)";
    assert!(design(sql).await.1.ends_with("lists them: t to t"));
}
