//! Decimals, ordered enums and UUIDs.

use super::*;
use crate::sql::decimal::Decimal;

const TOKEN: &str = "0A000000-0000-4000-8000-0000000000FF";

static FILMS: LazyLock<Source> = LazyLock::new(|| {
    let ranked = |names: &[&str]| {
        let variants = names
            .iter()
            .zip(0..)
            .map(|(name, rank)| json!({"name": name, "rank": rank}));
        json!({"enum": variants.collect::<Vec<_>>()})
    };
    let rating = ranked(&["G", "PG", "PG-13", "R", "NC-17"]);
    let fields = json!([
        {"name": "id", "type": "u32"}, {"name": "price", "type": {"option": {"decimal": 2}}},
        {"name": "rate", "type": {"decimal": 4}}, {"name": "rating", "type": rating}, {"name": "size", "type": ranked(&["S", "L"])},
        {"name": "token", "type": {"option": "uuid"}}, {"name": "fees", "type": {"list": {"decimal": 2}}},
        {"name": "cuts", "type": {"list": rating}}, {"name": "credit", "type": {"decimal": 2}, "default": "f401"},
    ]);
    let indexes = ["price", "rating", "token", "fees", "cuts"]
        .map(|it| json!({"name": it, "fields": [it], "encoding": u8::from(it.ends_with('s'))}));
    let table = json!({"name": "t", "row": {"record": fields}, "key": ["id"], "indexes": indexes});
    let rows = [
        r#"1|9.99|0.1|NC-17|S|0a000000-0000-4000-8000-0000000000ff|["1.50"]|["R"]"#,
        r#"2|27.27|0.2|G|L|b0000000-0000-4000-8000-000000000000|["0.10","0.20"]|["G","R"]"#,
        "3|-0.10|9.99|PG-13|S||[]|[]",
        "4|0|-0.0001|R|L||[]|[]",
        "5||5|PG|S||[]|[]",
        "6|99999999999999999999999999.99|1|G|S||[]|[]",
    ];
    let encode = |columns: &[Column]| {
        let encoded = rows.map(|texts| {
            let mut row = Vec::new();
            for (column, text) in columns
                .iter()
                .zip(texts.split('|'))
                .filter(|it| !it.1.is_empty())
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
        &["films"],
        false,
    )
});

/// Each case is a query, ` => `, and its rows or a part of its refusal.
fn assert_answers(cases: &[&str], fits: fn(&str, &str) -> bool) {
    let wrong = cases.iter().filter_map(|case| {
        let (query, wanted) = case.split_once(" => ").unwrap();
        let got = answer(session(&FILMS, query, false));
        (!fits(&got, wanted)).then(|| format!("{case}, not {got}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn blobs_of_decimals_sort_as_their_numbers() {
    let sorted = "-9e37 -100 -10.5 -10 -1.01 -1 -0.11 -0.1 -1e-38 0 1e-38 0.1 0.11 1 1.01 9.99 10 27.27 9e37";
    let blobs: Vec<_> = sorted
        .split(' ')
        .map(|it| Decimal::parse(it).unwrap().encode())
        .collect();
    assert!(blobs.is_sorted_by(|one, other| one < other));
    assert!(
        blobs
            .iter()
            .all(|it| Decimal::decode(it).unwrap().encode() == *it)
    );
}

#[test]
fn decimals_stay_exact() {
    assert_answers(
        &[
            "SELECT id FROM t ORDER BY price + 0 => 5 3 4 1 2 6",
            "SELECT id FROM t ORDER BY price + 0, id LIMIT 1, 3 -- a, b => 3 4 1",
            "SELECT * FROM (SELECT id FROM t WHERE price > 0 ORDER BY 1 LIMIT min(1, 9),2) LIMIT 0, 1; => 2",
            "SELECT sum(price), min(price), sum(price * id), sum(credit) FROM t => 100000000000000000000000037.15,-0.10,600000000000000000000000064.17,30.00",
            "SELECT id FROM t WHERE price > 99999999999999999999999999.98 => 6",
            "SELECT sum(rate) = 0.3, avg(price), sum(price * rate) FROM t WHERE id < 3 => 1,18.63,6.453000",
            "SELECT avg(price) FROM t WHERE id < 4 => 12.3866666666666667",
            "SELECT price / 7 FROM t WHERE id = 6 => 14285714285714285714285714.284285714286",
            "SELECT sum(price), avg(price), total(price) FROM t WHERE id = 5 => ,,0.00",
            "SELECT -price, abs(price), round(price / 2, 1), floor(price), ceil(price), price / nullif(0, 0), sign(price) FROM t WHERE id = 3 => 0.10,0.10,-0.1,-1,0,,-1",
            "SELECT round(price, -1), price % 5, CAST(price AS INT), CAST(price AS numeric(9, 1)), price * (1 / 2) FROM t WHERE id = 2 => 30,2.27,27,27.3,0.00",
            "SELECT price * (1 + 19 / 100.0), id * 0.1 * price, price * iif(id, 0.5, 1) FROM t WHERE id = 1 => 11.8881,0.999,4.995",
            "SELECT coalesce(price, 0), ifnull(price, 'none'), CASE rate WHEN 5 THEN 1.5 ELSE price END FROM t WHERE id = 5 => 0.00,none,1.50",
            "SELECT '$' || price, printf('%s', price), NOT price, price IS FALSE, price LIKE '%.00' FROM t WHERE id = 4 => $0.00,0.00,1,1,1",
            "SELECT a.id, b.id FROM t a JOIN t b ON a.price = b.rate => 1,3",
            "SELECT id FROM t WHERE id IN (SELECT rate FROM t) AND rate IN ((SELECT id FROM t)) => 5",
            "SELECT id FROM t WHERE (price, id) IN (VALUES (9.990, 1), (0, 3)) AND (rate, id) < (0.1, 2) => 1",
            "SELECT size, sum(rate) s FROM t GROUP BY 1 HAVING s > 9.99 => S,16.0900",
            "SELECT sum(price) OVER (ORDER BY id ROWS 1 PRECEDING), lag(price, 1, 0) OVER (ORDER BY id) FROM t LIMIT 3 => 9.99,0.00 37.26,9.99 27.17,27.27",
            "SELECT sum(price) OVER (ORDER BY id ROWS CURRENT ROW) IS NULL FROM t => 0 0 0 0 1 0",
            "SELECT sum(id) FROM (SELECT id FROM t UNION SELECT rate FROM t) => 31.2899",
            "WITH r(n, s) AS (SELECT 0, 0 UNION ALL SELECT n + 1, s + price FROM r JOIN t ON id = n + 1 WHERE s < 30) SELECT s FROM r => 0.00 9.99 37.26",
            "SELECT * FROM (SELECT id, price * 2 FROM t) JOIN (SELECT id, -rate FROM t) USING (id) WHERE id = 1 => 1,19.98,-0.1000",
            "SELECT * FROM (SELECT 1) UNION SELECT price FROM t WHERE id = 1 => 1.00 9.99",
            "SELECT id FROM t JOIN (SELECT 0 price) USING (price) => 4",
            "WITH a AS (SELECT sum(x) FROM b), b AS (SELECT price x FROM t WHERE id < 3) SELECT * FROM a => 37.26",
            "SELECT sum(fees ->> 0), sum(fees ->> '$[1]' > 0.1) FROM t => 1.60,1",
            "SELECT price + 1 FROM (SELECT price, id AS price FROM t WHERE id = 1) => 10.99",
            "SELECT sum(decimal(value)), decimal(0.10), decimal(sqrt(2.25)) FROM t, json_each(fees) => 1.80,0.10,1.5",
        ],
        |got, wanted| got == wanted,
    );
    let printed = print(
        session(&FILMS, "SELECT sum(credit*2) FROM t", false),
        Style::JsonLines,
    );
    assert_eq!(printed.unwrap().0, "{\"sum(credit*2)\":\"60.00\"}\n");
}

#[test]
fn ordered_enums_and_uuids_compare_as_their_types() {
    assert_answers(
        &[
            "SELECT DISTINCT rating FROM t WHERE rating <= 'PG-13' ORDER BY 1 DESC => PG-13 PG G",
            "SELECT size, max(rating) FROM t GROUP BY 1 HAVING max(rating) >= upper('r') ORDER BY 2 => L,R S,NC-17",
            "SELECT lower(rating) FROM t WHERE rating LIKE 'pg%' ORDER BY rating => pg pg-13",
            "SELECT rating FROM t WHERE id < 3 UNION SELECT 'R' UNION SELECT 'all' ORDER BY 1 => all G R NC-17",
            "SELECT value FROM t, json_each(cuts) WHERE value > 'PG-13' AND cuts ->> 0 < 'NC-17' => R R",
            "SELECT min(CAST(size AS TEXT)), sum(rating COLLATE NOCASE = 'g'), sum(rating = size) FROM t => L,2,0",
            &format!(
                "SELECT min(token) = '{TOKEN}', sum(token = upper(token)), sum(token >= 'B') FROM t => 1,2,1"
            ),
        ],
        |got, wanted| got == wanted,
    );
}

#[test]
fn indexes_fetch_exactly_the_rows_of_a_condition() {
    for (condition, ids) in [
        ("price = 9.990", "1"),
        ("price = 9.991", ""),
        ("price > 9.99", "2 6"),
        ("price > 9.989", "1 2 6"),
        ("price <= -0.001", "3"),
        ("price >= -0.101 AND price < 1e30", "1 2 3 4 6"),
        ("price BETWEEN 0 AND '9.995'", "1 4"),
        ("price IN (0, -0.1, 27.275)", "3 4"),
        ("rating > 'PG-13'", "1 4"),
        ("rating IN ('PG', 'G')", "2 5 6"),
        (&format!("token = '{TOKEN}'"), "1"),
        (&format!("token > '{TOKEN}'"), "2"),
        ("fees MATCH 1.5", "1"),
        ("cuts MATCH 'R'", "1 2"),
    ] {
        let query = format!("SELECT id FROM t WHERE {condition} ORDER BY +id");
        let (csv, report) = print(session(&FILMS, &query, false), Style::Csv).unwrap();
        let rows: Vec<_> = csv.lines().skip(1).collect();
        let fetched: u64 = report.fetched.values().map(|it| it.0).sum();
        assert_eq!(
            (&*rows.join(" "), fetched),
            (ids, rows.len() as u64),
            "{condition}"
        );
    }
}

#[test]
fn what_cannot_be_exact_is_refused() {
    assert_answers(
        &[
            "SELECT price * price FROM t => 38 digits",
            "SELECT sum(a.price * 1e12) FROM t a, t b => 38 digits",
            "SELECT price * sqrt(id) FROM t => write decimal(",
            "SELECT sqrt(price) FROM t => AS REAL",
            "SELECT printf('%.2f', price) FROM t => round(x, 2)",
            "SELECT CAST(price AS INTEGER) FROM t => trunc(x)",
            "SELECT sum(ifnull(price, '')) FROM t => text",
            "SELECT price & 1 FROM t => bits",
            "SELECT price = '9,99' FROM t => no decimal",
            "SELECT count(*) OVER (ORDER BY price RANGE 1 PRECEDING) FROM t => GROUPS",
            "SELECT rating < 'pg' FROM t => 'G', 'PG', 'PG-13'",
            "SELECT rating = 2 FROM t => its variants",
            "SELECT rating < size FROM t => no common order",
            "SELECT token = '0a00' FROM t => no UUID",
        ],
        |got, wanted| got.contains(wanted),
    );
}
