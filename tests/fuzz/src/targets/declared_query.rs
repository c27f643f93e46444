//! Parses, checks, plans and runs a plugin's declared query.

use std::sync::LazyLock;

use hostd_query::{Queries, State, Stop, Usage};
use hostd_schema::{Dates, Layouts, Schema, Type};
use hostd_store::{Layers, Store, Writes, space_prefix};
use serde_json::{Value, json};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "declared_query",
    what: "any query is refused at a place of its text, or gives a value of its type",
    run,
    seeds,
    bytes_max: 512,
    inputs: 5_000,
};

/// A byte from 128 on stands for one of these, because few changes of letters get past the parser.
const WORDS: &str = "select from where and or not in is null as join left on group by having order desc limit offset case when then else end \
    exists between like escape '!' any( array( count( sum( min( avg( round( coalesce( lower( (select t u. id n s l d :x , ( ) * = < - / % || 0 2 1.5 \
    9999999999999999999999999999 'a%' 'é' true";

const SEEDS: [&str; 8] = [
    "select id from t where n >= :x and s like 'a%' order by n desc, s limit 2 offset 1",
    "select count(*) from t where :x is null or n = :x group by s having sum(d) > 1.5",
    "select u.id from t left join t u on u.id = t.n and u.n <> :x where 'a' = any(t.l)",
    "select round(avg(d * n) , 0) from t where id in (select n from t where id < :x)",
    "select case s when 'a' then n % 2 else -id / :x end from t order by 1 nulls last",
    "select (select max(id) from t u where u.s = lower(t.s || 'é')) from t limit coalesce(:x, 3)",
    "select coalesce(n, :x) from t where not exists (select 1 from t u where u.n between t.id and 3)",
    "select count(distinct s) from t /* all */ where n not in (1, 2, :x) -- the end",
];

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let types = [
        ("id", json!("i32")),
        ("n", json!({"option": "i64"})),
        ("s", json!("text")),
        ("l", json!({"list": "text"})),
        ("d", json!({"decimal": 2})),
    ];
    let fields = types.map(|(name, ty)| json!({"name": name, "type": ty}));
    let indexes = json!([{"name": "n", "fields": ["n", "s"]}, {"name": "s", "fields": ["s"], "ignore_case": ["s"]}, {"name": "l", "fields": ["l"]}]);
    let table = json!({"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": indexes});
    serde_json::from_value(json!({"tables": [table]})).expect("it is a schema")
});

static ROWS: LazyLock<Writes> = LazyLock::new(|| {
    let (layouts, mut writes) = (Layouts::new(&SCHEMA.clone().into()), Writes::new());
    let table = &layouts.all()[0];
    for (id, n, s) in [
        (0, json!(null), ""),
        (1, json!(i64::MIN), "a"),
        (2, json!(1), "Aé"),
        (3, json!(1), "a"),
    ] {
        let row = json!({"id": id, "n": n, "s": s, "l": [s], "d": "-0.05"});
        let (row, mut key) = (
            SCHEMA
                .encode_json(&table.table().row, &row, Dates::default())
                .expect("it is a row"),
            Vec::new(),
        );
        hostd_schema::encoding::key::push_integer(id, &mut key);
        let entries = table.orders[1..]
            .iter()
            .flat_map(|order| table.index_keys(order, &key, &row).expect("it is a row"));
        for (own, value) in entries
            .map(|entry| (entry, &key))
            .chain([([table.prefix(), &key].concat(), &row)])
        {
            writes.insert(
                [&space_prefix(1)[..], &own].concat().into(),
                Some(value[..].into()),
            );
        }
    }
    writes
});

static STORE: LazyLock<Store> = LazyLock::new(Store::in_memory);

fn run(bytes: &[u8]) {
    let words: Vec<_> = WORDS.split_whitespace().collect();
    let word = |byte: &u8| match byte.checked_sub(128) {
        Some(number) => format!(" {} ", words[usize::from(number) % words.len()]),
        None => char::from(*byte).into(),
    };
    let (sql, row) = (
        bytes.iter().map(word).collect::<String>(),
        json!({"option": {"decimal": 2}}),
    );
    let arguments = json!({"record": [{"name": "x", "type": {"option": "i32"}}]});
    let query = json!({"name": "q", "sql": sql, "arguments": arguments, "row": row, "returns": "rows", "scans": ["t"]});
    let queries = match Queries::new(
        &json!({"planner": 1, "queries": [query]}).to_string(),
        &SCHEMA,
    ) {
        Ok(queries) => queries,
        Err(problem) => {
            let (line, marked) = problem.line();
            return assert!(
                line.get(marked).is_some() && !problem.to_string().is_empty(),
                "{sql}"
            );
        }
    };
    let (query, layers) = (&queries.all()[0], Layers::new(STORE.base()));
    assert!(query.explain().to_string().starts_with("q\n"));
    let state = State {
        layers: &layers,
        writes: &ROWS,
        space_of: &|_| space_prefix(1),
        on_read: None,
        on_cursor: None,
        references_hold: true,
        reads_rows: false,
        memory_bytes_max: 1 << 20,
        reserve: &|_| Ok(()),
        page_bytes_max: 1 << 20,
    };
    let ty = |json: Value| serde_json::from_value::<Type>(json).expect("it is a type");
    let (arguments, result) = (ty(arguments), ty(json!({"list": row})));
    for x in [json!(null), json!(0), json!(2)] {
        let given = SCHEMA
            .encode_json(&arguments, &json!({"x": x}), Dates::default())
            .expect("it fits");
        match query.run(
            &given,
            &state,
            &mut Usage {
                fuel: 10_000_000,
                rows_read: 0,
            },
        ) {
            Ok(bytes) => drop(
                SCHEMA
                    .value_json(&result, &bytes, Dates::default())
                    .expect(&sql),
            ),
            Err(Stop::Refused(rejection)) => {
                assert!(!rejection.message.contains("has met"), "{sql}: {rejection}");
            }
            Err(Stop::OutOfFuel) => {}
            Err(Stop::Fault(fault)) => panic!("{sql}: {fault}"),
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let short = |word: &str| match WORDS.split_whitespace().position(|it| it == word) {
        Some(number) => vec![128 + number as u8],
        None => format!(" {word} ").into(),
    };
    SEEDS
        .iter()
        .flat_map(|sql| {
            [
                sql.as_bytes().to_vec(),
                sql.split(' ').flat_map(short).collect(),
            ]
        })
        .collect()
}
