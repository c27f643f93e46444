//! Runs generated queries here and in a real PostgreSQL. Each must give PostgreSQL's rows, or be refused.
//!
//! `HOSTD_SQL_SEEDS=0-50000` runs other seeds. Each seed is one query, and odd seeds may have an operand of a wrong type.

mod queries;

use cluster_tests::{Postgres, Tool, has};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use self::queries::{Generated, generate, mutant};
use super::*;
use crate::sql::decimal::Decimal;

const SEEDS: &str = "0-1500";

/// The least share of the well-typed queries that PostgreSQL answers, which must be answered here too.
const ANSWERED_PERCENT_MIN: usize = 95;

/// The rows after the sixth have edge values. `-` is NULL.
const ROWS: [&str; 11] = [
    r#"1|1999|2|1|0.5|9.99|0.1|apple|100|true|2026-01-31T12:00:00Z|2026-01-31|0a000000-0000-4000-8000-0000000000ff|NC-17|{"zip":"01234","count":3,"cost":"1.50","weight":2.5}"#,
    r#"2|-7|3|20|-2.25|200|0.15|Éclair|9|false|2026-01-31T12:00:00.5Z|2026-02-01|b0000000-0000-4000-8000-000000000000|G|{"zip":"99","count":-1,"cost":"20.00","weight":4}"#,
    r#"3|100|1|300|3|-0.10|9.99|a| 12 |true|2026-01-31T00:00:00Z|2025-12-31|-|PG-13|{"zip":"1","count":10,"cost":"0.05","weight":0.25}"#,
    "4|-|-|-|-|-|-|-|-|-|-|-|-|-|-",
    r#"5|15|-4|7|1000|27.25|-0.0001|Banana|-3|false|1969-12-31T23:59:59Z|2024-02-29|0a000000-0000-4000-8000-0000000000ff|R|{"zip":"7","count":2,"cost":"9.99","weight":-8}"#,
    r#"6|2|2|2|2|2|2|straße|1|true|2026-02-01T00:00:00Z|2026-01-31|-|PG|{"zip":"0","count":2,"cost":"2.00","weight":2}"#,
    r#"7|0|0|0|0|0|0||9.99|false|2026-01-31T23:59:59Z|1970-01-01|-|G|{"zip":"","count":0,"cost":"0.00","weight":0}"#,
    "8|9223372036854775807|5|18446744073709551615|1e300|99999999999999.99|1|12abc|12abc|true|9999-01-01T00:00:00Z|9999-01-01|-|R|-",
    "9|-9223372036854775808|-1|9223372036854775808|NaN|-1234567.89|-1|%|1e3|false|1000-01-01T00:00:00Z|1000-01-01|-|G|-",
    "10|9007199254740993|7|9223372036854775807|inf|0.01|0.0001|A|true|-|-|-|-|-|-",
    "11|-1|100|9007199254740993|-inf|0.05|0.5|é|99999999999999999999|-|-|-|-|-|-",
];

/// The same table, and the functions in which the manual says that the dialects differ.
const SETUP: &str = "
    CREATE TYPE rating AS ENUM ('G', 'PG', 'PG-13', 'R', 'NC-17');
    CREATE TABLE t (id bigint, n bigint, small bigint, big numeric(20), ratio float8, price numeric(28, 2), rate numeric(28, 4), word text,
        amount text, flag boolean, at timestamp, day date, token uuid, rating rating, info jsonb);
    CREATE FUNCTION to_integer(float8) RETURNS bigint RETURN trunc($1)::bigint;
    CREATE FUNCTION to_integer(numeric) RETURNS bigint RETURN trunc($1)::bigint;
    CREATE FUNCTION to_integer(bigint) RETURNS bigint RETURN $1;
    CREATE FUNCTION to_integer(text) RETURNS bigint RETURN $1::bigint;
    CREATE FUNCTION to_integer(boolean) RETURNS bigint RETURN $1::int;
    CREATE FUNCTION floor(bigint) RETURNS bigint RETURN $1;
    CREATE FUNCTION ceil(bigint) RETURNS bigint RETURN $1;
";

const NUMBERS: &str = "bigint integer numeric double";

/// What PostgreSQL refuses and hostctl may answer: the idiom, the parts of PostgreSQL's message of which one must be there, and the
/// only types that the message may name. docs/reference/sql.md has the same list.
const IDIOMS: [(&str, &[&str], &[&str]); 8] = [
    (
        "booleans are 1 and 0, and numbers are conditions",
        &["boolean"],
        &["boolean", NUMBERS],
    ),
    (
        "times, UUIDs and enums are text for functions of text",
        &[
            "upper(", "lower(", "length(", "btrim(", "replace(", "substr(", "strpos(", "~~",
        ],
        &["text date timestamp uuid rating integer"],
    ),
    ("LIKE takes decimals", &["~~"], &["numeric"]),
    (
        "UUIDs and enums compare with text",
        &["uuid", "rating"],
        &["text uuid rating"],
    ),
    (
        "a literal in quotes is text where PostgreSQL finds no type",
        &["type unknown", "is not unique"],
        &[],
    ),
    (
        "a recursive table has the common type of its parts",
        &["in non-recursive term"],
        &[NUMBERS, "date timestamp"],
    ),
    ("mod takes floats", &["mod(double"], &[NUMBERS]),
    (
        "a column beside aggregates has one value in each group, or stands beside one min or max",
        &["must appear in the GROUP BY"],
        &[],
    ),
];

fn source() -> Source {
    let ratings = ["G", "PG", "PG-13", "R", "NC-17"]
        .iter()
        .zip(0..)
        .map(|(name, rank)| json!({"name": name, "rank": rank}));
    let field = |(name, ty): (&str, serde_json::Value)| json!({"name": name, "type": ty});
    let info = [
        ("zip", json!("text")),
        ("count", json!("i32")),
        ("cost", json!({"decimal": 2})),
        ("weight", json!("f64")),
    ];
    let types = json!(["i64", "i32", "u64", "f64", {"decimal": 2}, {"decimal": 4}, "text", "text", "bool", "timestamp", "date", "uuid",
        {"enum": ratings.collect::<Vec<_>>()}, {"record": info.map(field)}]);
    let names = "n small big ratio price rate word amount flag at day token rating info".split(' ');
    let optional = names
        .clone()
        .zip(types.as_array().unwrap())
        .map(|(name, ty)| (name, json!({"option": ty})));
    let fields: Vec<_> = [("id", json!("u32"))]
        .into_iter()
        .chain(optional)
        .map(field)
        .collect();
    let indexes: Vec<_> = names
        .take(13)
        .map(|it| json!({"name": it, "fields": [it]}))
        .collect();
    let table = json!({"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": indexes});
    let encode = |columns: &[Column]| {
        let encoded = ROWS.map(|texts| {
            let mut row = Vec::new();
            for (column, text) in columns
                .iter()
                .zip(texts.split('|'))
                .filter(|it| it.1 != "-")
            {
                column.push_text(text, &mut row).unwrap();
            }
            row
        });
        encoded.into()
    };
    source_of(
        serde_json::from_value(json!({"tables": [table]})).unwrap(),
        encode,
        &["shop"],
        false,
    )
}

async fn connect(postgres: &Postgres) -> Client {
    // This locale sorts by bytes, and knows the case of all letters.
    postgres
        .sql("CREATE DATABASE shop TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C.UTF-8'")
        .unwrap();
    let url = format!("{}?dbname=shop", postgres.url());
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    let rows = ROWS.map(|it| format!("('{}')", it.replace('|', "', '")).replace("'-'", "NULL"));
    client
        .batch_execute(&format!("{SETUP} INSERT INTO t VALUES {}", rows.join(", ")))
        .await
        .unwrap();
    client
}

fn own_rows(source: &Source, query: &str) -> Result<Vec<Vec<serde_json::Value>>, DataError> {
    let document: serde_json::Value = print(session(source, query, false), Style::Json)?
        .0
        .parse()
        .unwrap();
    let (columns, rows) = (
        document["columns"].as_array().unwrap(),
        document["rows"].as_array().unwrap(),
    );
    Ok(rows
        .iter()
        .map(|row| {
            columns
                .iter()
                .map(|it| row[it.as_str().unwrap()].clone())
                .collect()
        })
        .collect())
}

/// `is_rounded` says whether the query may have a quotient of decimals, whose last digits differ.
fn is_same(own: &serde_json::Value, other: Option<&str>, is_rounded: bool) -> bool {
    let Some(other) = other else {
        return own.is_null();
    };
    let text = own.as_str().map_or_else(|| own.to_string(), str::to_owned);
    let is_close = |(x, y): (f64, f64)| {
        (x - y).abs() <= 1e-12 * x.abs().max(y.abs()) + if is_rounded { 1e-15 } else { 0.0 }
    };
    let decimal = |text: &str| {
        let is_fraction = text.contains('.') && !text.contains('e');
        Decimal::parse(if is_fraction {
            text.trim_end_matches('0')
        } else {
            text
        })
        .map(Decimal::encode)
    };
    (!own.is_null() && text == other)
        || [("true", "t"), ("1", "t"), ("false", "f"), ("0", "f")].contains(&(&text, other))
        || Cell::parse_instant(&text).is_some_and(|it| Some(it) == Cell::parse_instant(other))
        || decimal(&text).is_some_and(|it| Some(it) == decimal(other))
        || ((own.is_f64() || is_rounded)
            && text
                .parse()
                .ok()
                .zip(other.parse().ok())
                .is_some_and(is_close))
}

/// Why hostctl may answer a query for which PostgreSQL has this error.
fn excuse(query: &Generated, error: &tokio_postgres::error::DbError) -> Option<&'static str> {
    let has = |words: &[&str]| words.iter().any(|it| query.own.contains(it));
    let message = error.message();
    let is_branch = |literal: &str| {
        let places = [
            "coalesce(?, ",
            ", ?)",
            ", ?, ",
            "THEN ? ",
            "ELSE ? ",
            "SELECT ? ",
        ]
        .map(|it| it.replace('?', literal));
        places.iter().any(|it| query.own.contains(it))
            && has(&["coalesce(", "CASE ", "iif(", " UNION ", " EXCEPT "])
    };
    // The generator gives PostgreSQL these literals with their types.
    let is_typed_branch = match (message.contains(" text "), message.contains(" bigint ")) {
        (true, _) => ["'a'", "'É'"].into_iter().any(is_branch),
        (_, is_integer) => {
            is_integer
                && is_branch("0")
                && ["date", "timestamp"].iter().any(|it| message.contains(it))
        }
    };
    let quoted = message
        .split('"')
        .nth(1)
        .filter(|_| message.starts_with("invalid input"));
    if quoted.is_some_and(|it| is_branch(&format!("'{it}'")))
        || (is_typed_branch && message.ends_with("cannot be matched"))
    {
        return Some("a branch may be a placeholder");
    }
    if message.starts_with("invalid input syntax for type uuid")
        && has(&[" < ", " <= ", " > ", " >= ", " BETWEEN "])
    {
        return Some("the beginning of a UUID is a bound");
    }
    if error.code().code().starts_with("22") {
        // SQL leaves open whether an operand is computed that cannot change the result.
        let may_skip = has(&[
            " AND ",
            " OR ",
            " IN ",
            "coalesce(",
            "CASE ",
            "iif(",
            " JOIN ",
            " FILTER ",
            " HAVING ",
            ") = (",
        ]);
        return (may_skip && error.position().is_none())
            .then_some("an operand that fails is not needed");
    }
    let types = format!("{NUMBERS} boolean text date timestamp uuid rating");
    let named: Vec<_> = message
        .split(|it: char| !it.is_alphabetic())
        .filter(|word| types.split(' ').any(|it| it == *word))
        .collect();
    if query
        .wrong
        .as_ref()
        .is_some_and(|it| it.starts_with('\'') && has(&[&format!("CASE {it} WHEN")]))
    {
        return Some("a literal in quotes takes the type of the values after WHEN");
    }
    let has_text_and_time =
        named.contains(&"text") && named.iter().any(|it| ["date", "timestamp"].contains(it));
    let is_quoted_time = query.wrong.as_deref() == Some("'2026-01-31'");
    if has_text_and_time
        && (is_quoted_time || has(&["strftime(", " AS TEXT)", "substr(", " || ", " AS VARCHAR"]))
    {
        return Some("text that is made of a time compares with times");
    }
    let fits = |(_, parts, allowed): &&(&str, &[&str], &[&str])| {
        parts.iter().any(|it| message.contains(it))
            && (allowed.is_empty()
                || named
                    .iter()
                    .all(|ty| allowed.iter().any(|it| it.contains(ty))))
    };
    IDIOMS.iter().find(fits).map(|it| it.0)
}

/// How a query has ended, or the difference.
fn outcome(
    source: &Source,
    query: &Generated,
    answer: Result<Vec<SimpleQueryMessage>, tokio_postgres::Error>,
) -> Result<&'static str, String> {
    match (own_rows(source, &query.own), answer) {
        (Err(_), Err(_)) => Ok("both refuse"),
        (Err(_), Ok(_)) => Ok("only hostctl refuses"),
        (Ok(own), Err(error)) => {
            let error = error.as_db_error().unwrap();
            excuse(query, error).ok_or_else(|| format!("{}, but {}", error.message(), json!(own)))
        }
        (Ok(own), Ok(messages)) => {
            let rows = messages.iter().filter_map(|it| {
                if let SimpleQueryMessage::Row(row) = it {
                    Some(row)
                } else {
                    None
                }
            });
            let rows: Vec<Vec<_>> = rows
                .map(|row| (0..row.len()).map(|it| row.get(it)).collect())
                .collect();
            let is_rounded =
                query.own.contains("avg(") || (query.wrong.is_some() && query.own.contains(" / "));
            let mut cells = own.iter().flatten().zip(rows.iter().flatten());
            if own.len() == rows.len() && cells.all(|(own, other)| is_same(own, *other, is_rounded))
            {
                return Ok("equal rows");
            }
            Err(format!("{}, but {}", json!(rows), json!(own)))
        }
    }
}

fn seeds() -> std::ops::RangeInclusive<u64> {
    let seeds = std::env::var("HOSTD_SQL_SEEDS").unwrap_or_else(|_| SEEDS.into());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    first.parse().unwrap()..=last.parse().unwrap()
}

#[test]
fn damaged_queries_cause_no_panic() {
    let source = source();
    // A damaged recursion may never end.
    for query in seeds().map(mutant).filter(|it| !it.contains("RECURSIVE")) {
        let ended =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| own_rows(&source, &query)));
        assert!(
            ended.is_ok_and(|it| !format!("{it:?}").contains("panic")),
            "{query}"
        );
    }
}

#[test]
fn generated_queries_give_the_rows_of_postgresql_or_are_refused() {
    if !has(&[Tool::POSTGRESQL]) {
        return;
    }
    let (postgres, runtime, source) = (
        Postgres::start().unwrap(),
        Runtime::new().unwrap(),
        source(),
    );
    let client = runtime.block_on(connect(&postgres));
    let (mut counts, mut differences) = (BTreeMap::<_, usize>::new(), Vec::new());
    for seed in seeds() {
        let query = generate(seed);
        let compare =
            |text: &str| outcome(&source, &query, runtime.block_on(client.simple_query(text)));
        // The generator's floats include literals, which are exact unless they meet a float. For PostgreSQL, they have this cast.
        let as_decimals = |difference| match query.wrong {
            Some(_) => {
                compare(&query.postgresql.replace("::double precision", "")).map_err(|_| difference)
            }
            None => Err(difference),
        };
        match compare(&query.postgresql).or_else(as_decimals) {
            Ok(outcome) => {
                *counts
                    .entry((
                        if query.wrong.is_some() {
                            "wrong type"
                        } else {
                            "well typed"
                        },
                        outcome,
                    ))
                    .or_default() += 1;
            }
            Err(difference) => {
                differences.push(format!("seed {seed}: {}\n    {difference}", query.own));
            }
        }
    }
    for ((kind, outcome), count) in &counts {
        println!("{count:7} {kind}: {outcome}");
    }
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} differences, the shortest first:\n{}",
        differences.len(),
        differences[..differences.len().min(40)].join("\n")
    );
    let [answered, refused] = ["equal rows", "only hostctl refuses"]
        .map(|it| counts.get(&("well typed", it)).copied().unwrap_or(0));
    assert!(
        100 * answered >= ANSWERED_PERCENT_MIN * (answered + refused),
        "{refused} well-typed queries are refused"
    );
}
