//! Generated queries give PostgreSQL's answers, their pages fit together, and each write that changes one is in its read set.
//!
//! `HOSTD_QUERY_SEEDS` sets the number of schemas.

use std::collections::BTreeMap;

use cluster_tests::{Postgres, Tool, has};
use hostd_store::{WriteSet, WrittenKeys};
use serde_json::{Value, json};

use crate::generate::{Generated, Generator, TABLES, side};
use crate::support::{Data, Declared, declare, stored, ty};

const QUERIES: usize = 60;

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("HOSTD_QUERY_SEEDS").map_or(25, |it| it.parse().unwrap())
}

/// The query with all scans allowed, and its arguments. With `avoids_scans`, it has none if it is accepted so: that can be another plan.
fn declared(
    generator: &Generator,
    schema: &Value,
    (query, limit): (&Generated, &str),
    is_paged: bool,
    avoids_scans: bool,
) -> (Declared, Value) {
    let sql = side(&query.sql, 0) + limit;
    let fields = generator
        .arguments
        .iter()
        .map(|(name, own, _)| json!({"name": name, "type": ty(own)}));
    let fields: Vec<_> = fields
        .chain(is_paged.then(|| json!({"name": "after", "type": {"option": "text"}})))
        .collect();
    let mut query = json!({"sql": sql, "row": query.row, "arguments": {"record": fields}, "returns": if is_paged { "page" } else { "rows" }});
    let without_scans = avoids_scans
        .then(|| declare(schema, query.clone()).ok())
        .flatten();
    query["scans"] = TABLES
        .iter()
        .filter(|it| sql.contains(&format!("{it} s")))
        .copied()
        .collect();
    let declared = without_scans.unwrap_or_else(|| {
        declare(schema, query).unwrap_or_else(|problem| panic!("{problem}\n{sql}"))
    });
    (
        declared,
        generator
            .arguments
            .iter()
            .map(|(name, _, value)| (name.clone(), value.clone()))
            .collect(),
    )
}

/// PostgreSQL gives each scalar as text.
fn as_text(json: &Value) -> Value {
    match json {
        Value::Array(items) => items.iter().map(as_text).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, it)| (name.clone(), as_text(it)))
            .collect(),
        Value::Number(number) => number.to_string().trim_end_matches(".0").into(),
        Value::Bool(truth) => truth.to_string().into(),
        other => other.clone(),
    }
}

#[test]
fn answers_are_those_of_postgresql() {
    if !has(&[Tool::POSTGRESQL]) {
        return;
    }
    let (postgres, mut plans, mut filled) = (Postgres::start().unwrap(), String::new(), 0);
    for seed in seeds() {
        let mut generator = Generator::new(seed);
        let (schema, rows) = (generator.schema(), generator.rows());
        let (mut data, mut script, mut ours) = (
            Data::new(&stored(&schema, &rows)),
            Generator::load(&rows),
            Vec::new(),
        );
        // A write sees its own rows, and trusts no reference.
        let mut written = Data::new(&BTreeMap::new());
        written.writes = stored(&schema, &rows)
            .iter()
            .map(|(key, value)| (key[..].into(), Some(value[..].into())))
            .collect();
        (written.reads_rows, written.is_live) = (seed % 2 == 0, false);
        for _ in 0..QUERIES {
            let query = generator.query();
            script += &format!(
                "select coalesce(jsonb_agg(q), '[]') from ({}{}) q;\n",
                side(&query.sql, 1),
                query.limit
            );
            let answers = [(&mut data, false), (&mut written, true)].map(|(data, is_written)| {
                let (declared, arguments) = declared(
                    &generator,
                    &schema,
                    (&query, &query.limit),
                    false,
                    is_written != (seed % 3 == 0),
                );
                let context = format!(
                    "seed {seed}: {}{}\n{arguments}\n{}",
                    side(&query.sql, 0),
                    query.limit,
                    declared.query().explain()
                );
                plans += &context;
                (
                    data.run(&declared, &arguments)
                        .map(|ran| as_text(&ran.json)),
                    context,
                )
            });
            ours.push(answers);
        }
        let file = postgres.write("queries.sql", &script).unwrap();
        let output = postgres
            .psql()
            .args(["-vON_ERROR_STOP=1", "-f"])
            .arg(file)
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "seed {seed}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let theirs: Vec<Value> = str::from_utf8(&output.stdout)
            .unwrap()
            .lines()
            .map(|it| it.parse().unwrap())
            .collect();
        assert_eq!(theirs.len(), QUERIES);
        for (answers, expected) in ours.into_iter().zip(theirs) {
            filled += usize::from(expected != json!([]));
            for (answer, context) in answers {
                assert_eq!(
                    answer.map(|it| it.to_string()),
                    Ok(expected.to_string()),
                    "{context}"
                );
            }
        }
    }
    assert!(
        filled > seeds().count() * QUERIES / 3,
        "only {filled} answers have rows"
    );
    for kind in [
        "read totals",
        "backwards",
        "index only",
        "left join",
        "look up",
        "stops early",
        "aggregate, stops early",
        "reads all rows first",
        "if :p",
    ] {
        assert!(plans.contains(kind), "no plan has `{kind}`");
    }
}

#[test]
fn pages_have_each_row_once_and_a_closed_page_has_the_same() {
    for seed in seeds() {
        let mut generator = Generator::new(1000 + seed);
        let (schema, rows) = (generator.schema(), generator.rows());
        let mut data = Data::new(&stored(&schema, &rows));
        data.reads_rows = seed % 3 == 0;
        for _ in 0..QUERIES / 2 {
            let query = generator.query();
            let (whole, arguments) = declared(&generator, &schema, (&query, ""), false, false);
            let expected = data.run(&whole, &arguments).unwrap().json;
            let size = 1 + expected.as_array().unwrap().len() / 5;
            let (paged, mut arguments) = declared(
                &generator,
                &schema,
                (&query, &format!(" limit {size}")),
                true,
                seed % 2 == 0,
            );
            let context = format!(
                "seed {seed}: {}\n{arguments}\n{}",
                side(&query.sql, 0),
                paged.query().explain()
            );
            let mut page = |cursor: Option<String>| {
                arguments["after"] = json!(cursor);
                data.run(&paged, &arguments).expect(&context).json
            };
            let (mut found, mut after) = (Vec::new(), None::<String>);
            loop {
                let open = page(after.clone());
                found.extend(open["rows"].as_array().unwrap().clone());
                let Some(next) = open["next"].as_str() else {
                    break;
                };
                assert_eq!(
                    page(Some(format!("{}.{next}", after.unwrap_or_default()))),
                    open,
                    "{context}"
                );
                after = Some(next.into());
                assert!(found.len() <= 6 * size, "the pages do not end: {context}");
            }
            assert_eq!(Value::from(found), expected, "{context}");
        }
    }
}

/// A live query runs again only if a write touches its read set, so it equals a fresh one exactly if this holds.
#[test]
fn a_write_outside_of_the_read_set_changes_no_result() {
    let (mut spared, mut changed) = (0, 0);
    for seed in seeds() {
        let mut generator = Generator::new(2000 + seed);
        let (schema, mut rows) = (generator.schema(), generator.rows());
        let mut state = stored(&schema, &rows);
        let (mut data, mut live) = (Data::new(&state), Vec::new());
        for number in 0..QUERIES / 4 {
            let query = generator.query();
            let limit = if number % 3 == 0 {
                " limit 3"
            } else {
                &query.limit
            };
            let (declared, arguments) =
                declared(&generator, &schema, (&query, limit), number % 3 == 0, true);
            live.push((
                data.run(&declared, &arguments).unwrap(),
                declared,
                arguments,
                side(&query.sql, 0) + limit,
            ));
        }
        for _ in 0..12 {
            let (table, id) = (TABLES[generator.below(3)], generator.below(20));
            let table = rows[table].as_array_mut().unwrap();
            table.retain(|row| row["id"] != id);
            table.extend((id < 4 || generator.below(3) > 0).then(|| generator.row(id)));
            let old = std::mem::replace(&mut state, stored(&schema, &rows));
            let keys = old
                .keys()
                .chain(state.keys())
                .filter(|key| old.get(*key) != state.get(*key));
            let written = WriteSet::Keys(WrittenKeys(keys.map(|key| key[..].into()).collect()));
            data = Data::new(&state);
            for (last, declared, arguments, sql) in &mut live {
                let fresh = data.run(declared, arguments).unwrap();
                if last.reads.is_touched_by(&written) {
                    changed += usize::from(last.json != fresh.json);
                    *last = fresh;
                } else {
                    spared += 1;
                    assert_eq!(
                        last.json,
                        fresh.json,
                        "seed {seed}: {sql}\n{}",
                        declared.query().explain()
                    );
                }
            }
        }
    }
    assert!(
        spared > 2 * changed && changed > seeds().count(),
        "{spared} runs were spared, and {changed} results changed"
    );
}
