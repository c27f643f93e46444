//! Parses and checks a query as `hostctl sql` does. With `EXPLAIN` before it, SQLite compiles the checker's SQL but does not run it, so
//! a query that would never end is harmless.

use std::sync::{Arc, LazyLock};

use arbitrary::Unstructured;
use hostd_data::DataError;
use hostd_data::source::{Fetch, Source};
use hostd_data::sql::{self, Printer, Query, Style};
use hostd_protocol::Limits;
use hostd_protocol::rows::read::{Contents, PluginTables, TableState};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "sql",
    what: "any query is refused in its own terms, or the type checker writes SQL that SQLite accepts",
    run,
    seeds,
    bytes_max: 256,
    inputs: 1_000,
};

/// In these templates, `#` is an expression.
const QUERIES: &str = "SELECT # FROM t; SELECT #, # FROM shop.t WHERE # ORDER BY # LIMIT 1, 2; \
    SELECT DISTINCT # FROM t GROUP BY # HAVING #; SELECT # FROM t UNION SELECT # FROM t ORDER BY 1; \
    SELECT # FROM (SELECT *, # AS x FROM t) t, json_each(list) WHERE x = value; \
    SELECT * FROM (SELECT # AS x FROM t) FULL JOIN (SELECT # AS x FROM t) USING (x); \
    WITH r(x) AS (SELECT # FROM t UNION SELECT coalesce(x, #) FROM r, t) SELECT x FROM r";

const EXPRESSIONS: &str = "# + #; # * #; # / #; # % #; - #; (#); # || #; # < #; (# = #); (# IS #); (# AND #); (NOT #); \
    (# BETWEEN # AND #); (# IN (#, #)); (# IN (SELECT # FROM t)); ((#, #) < (#, #)); (# LIKE #); (list MATCH #); # -> #; # ->> #; \
    # COLLATE nocase; CASE # WHEN # THEN # ELSE # END; coalesce(#, #); nullif(#, #); iif(#, #, #); max(#, #); (SELECT # FROM t); \
    CAST(# AS INTEGER); CAST(# AS DECIMAL(9, 2)); CAST(# AS REAL); CAST(# AS TEXT); CAST(# AS DATE); round(#, #); abs(#); mod(#, #); \
    sqrt(#); substr(#, #); printf('%s %d', #, #); date(#, #); strftime('%Y-%m', #); strftime('%H', #); time(#); unixepoch(#); \
    sum(#); avg(#) FILTER (WHERE #); min(#); lag(#, 1, #) OVER (ORDER BY #); count(*) OVER (ORDER BY # RANGE 1 PRECEDING)";

const OPERANDS: &str = "u64; i64; f64; text; bool; date; timestamp; duration; bytes; uuid; decimal; list; rank; NULL; true; 0; 2; -1.5; \
    1e30; 0.1234567890123456789; 18446744073709551615; 0x10; x'00'; ''; '7'; 'é'; 'low'; '1h'; '9:00'; '2026-01-31'; '$[0]'";

/// Names that only the checker's SQL has.
const INTERNAL_NAMES: [&str; 3] = ["hostd_", ".column", "subquery\""];

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread()
        .build()
        .expect("it needs no resources")
});

/// The table `shop.t`, whose fields are named after their types.
static SOURCE: LazyLock<Source> = LazyLock::new(|| {
    let field = |name: &str, ty: Value| json!({"name": name, "type": ty});
    let names = "u64 i64 f64 text bool date timestamp duration bytes uuid".split(' ');
    let mut fields: Vec<_> = names.map(|name| field(name, name.into())).collect();
    fields.extend([
        field("decimal", json!({"decimal": 2})),
        field("list", json!({"list": {"decimal": 2}})),
        field(
            "rank",
            json!({"enum": [{"name": "low", "rank": 0}, {"name": "high", "rank": 1}]}),
        ),
    ]);
    let indexes = ["date", "decimal", "text"].map(|it| json!({"name": it, "fields": [it]}));
    let table = json!({"name": "t", "row": {"record": fields}, "key": ["u64"], "indexes": indexes});
    let plugin = PluginTables {
        name: "shop".into(),
        schema: json!({"tables": [table]}).to_string(),
        limits: Limits::default(),
        databases: vec![vec![TableState {
            sequence: None,
            rows: None,
        }]],
    };
    let contents = Contents {
        plugins: vec![plugin],
        ..Contents::default()
    };
    let fetch: Fetch = Arc::new(|_| unreachable!("EXPLAIN reads no rows"));
    Source::new(contents, false, fetch).expect("it is a schema")
});

/// Picks one of the templates, and fills it.
fn generate(templates: &str, depth: usize, choices: &mut Unstructured<'_>) -> String {
    let templates: Vec<_> = templates.split("; ").collect();
    let mut pieces = choices
        .choose(&templates)
        .unwrap_or(&templates[0])
        .split('#');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let is_nested = depth < 4 && choices.arbitrary().unwrap_or(false);
        text += &generate(
            if is_nested { EXPRESSIONS } else { OPERANDS },
            depth + 1,
            choices,
        );
        text += piece;
    }
    text
}

/// An input that begins with ASCII is the query. Others are choices, because few changes of a query's bytes get past the parser.
fn run(bytes: &[u8]) {
    let text = match bytes {
        [0x80..=0xff, choices @ ..] => generate(QUERIES, 0, &mut Unstructured::new(choices)),
        _ => String::from_utf8_lossy(bytes).into(),
    };
    let query = Query::new(&format!("EXPLAIN {text}"));
    let mut printer = Printer::new(Style::Csv, String::new(), |_: &[u8]| Ok(()));
    match sql::run(
        SOURCE.clone(),
        RUNTIME.handle().clone(),
        query,
        false,
        &mut printer,
    ) {
        Ok(_) => {}
        Err(DataError::Call(refusal)) => {
            let (message, own) = (refusal.message(), text.to_ascii_lowercase());
            let is_internal = |name: &&str| {
                message.contains(*name) && !own.contains(name.trim_matches(['.', '"']))
            };
            assert!(!INTERNAL_NAMES.iter().any(is_internal), "{text}: {message}");
            let is_generated = bytes.first().is_some_and(|it| !it.is_ascii());
            assert!(
                !(is_generated && message.contains("syntax error")),
                "{text}: {message}"
            );
        }
        Err(error) => panic!("{text}: {error:?}"),
    }
}

/// Each expression with operands of one type, and as many random choices.
fn seeds() -> Vec<Vec<u8>> {
    let (mut random, mut seeds) = (crate::mutate::Random::new(1), Vec::new());
    for expression in EXPRESSIONS.split("; ") {
        for operand in ["i64", "decimal", "text", "timestamp"] {
            seeds.push(format!("SELECT {} FROM t", expression.replace('#', operand)).into());
            seeds.push([vec![0x80], random.bytes(40)].concat());
        }
    }
    seeds
}
