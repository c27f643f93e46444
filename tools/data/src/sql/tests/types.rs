//! What the type checker converts, refuses and leaves alone. `postgresql` compares many more queries.

use super::*;

/// Each case is a query, ` => `, and its rows or a part of its refusal.
fn assert_answers(cases: &[&str], fits: fn(&str, &str) -> bool) {
    let wrong = cases.iter().filter_map(|case| {
        let (query, wanted) = case.split_once(" => ").unwrap();
        let got = answer(session(&SHOP, query, false));
        (!fits(&got, wanted)).then(|| format!("{case}, not {got}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn coercions_have_the_meaning_of_postgresql() {
    assert_answers(
        &[
            "SELECT CAST(1999 AS DECIMAL(10, 2)) / 100, decimal('200.00') * (1 - CAST(15 AS DECIMAL(5, 2)) / 100) => 19.99,170.0000",
            "SELECT CAST('1.239' AS NUMERIC(10, 2)), CAST(0.1 + 0.2 AS DECIMAL), CAST(sqrt(2) AS DECIMAL(65, 3)) => 1.24,0.3,1.414",
            "SELECT 10 > '9', 1 + '2', CAST('yes' AS BOOLEAN), CAST('abc' AS VARCHAR(2)) => 1,3,1,ab",
            "SELECT count(*) FROM t WHERE flag = 'true' AND big = '18446744073709551615' AND id < 0 => 0",
            "SELECT 18446744073709551615 - 1, 18446744073709551615 % 10, 18446744073709551615 > 1e30 => 18446744073709551614,5,0",
            "SELECT sum(big > exp(50)), sum(big > 9e999 - 9e999), sum(big > sqrt(2)) FROM t WHERE id < 5 => 0,0,4",
            "SELECT 99999999999999999999 + 1, '#' || 9223372036854775808 => 100000000000000000000,#9223372036854775808",
            "SELECT sum(old), avg(old), max(old) + 1, round(max(old)), 9e999 - 9e999 FROM t => NaN,NaN,NaN,NaN,NaN",
            "SELECT avg(column1) FROM (VALUES (9223372036854775807), (2), (-9223372036854775807), (0)) => 0.5",
            "SELECT coalesce(1, 2.5) / 2, 5.5 % 2, round(1250.0, -2), round(2.675, 2) => 0.5,1.5,1300.0,2.68",
            "SELECT upper('éß'), lower('É'), 'ÉCLAIR' LIKE 'é%', like('é', 'É') => Éß,é,1,1",
            "SELECT lower('İpek'), 'İpek' LIKE 'i%' => ipek,1",
            "SELECT strftime('%w', '2026-01-31') IN (0, 6), max(date('2026-01-31'), datetime('2026-01-30 12:00')) => 1,2026-01-31T00:00:00Z",
            r#"SELECT '{"a":5}' ->> 'a' = '5', '{"a":5}' ->> 'a' > 4.5, '[1.5]' ->> 0 * 2 => 1,1,3.0"#,
        ],
        |got, wanted| got == wanted,
    );
}

#[test]
fn coercions_without_a_meaning_are_refused() {
    assert_answers(
        &[
            "SELECT id FROM t WHERE word > 50 => CAST(word AS DECIMAL)",
            "SELECT sum(word) FROM t => CAST(word AS DECIMAL)",
            "SELECT 1 FROM t JOIN (SELECT 'a' n) USING (n) => is text",
            "SELECT n FROM t UNION SELECT word FROM t => is text",
            "SELECT id FROM t WHERE word => not a condition",
            "SELECT id FROM t WHERE word < at => CAST(word AS TIMESTAMP)",
            "SELECT length(n) FROM t => CAST(n AS TEXT)",
            "SELECT CAST('12abc' AS INTEGER) => is no integer",
            "SELECT CAST(1e19 AS INTEGER) => is no integer",
            "SELECT CAST(1000 AS DECIMAL(5, 2)) => does not fit",
            "SELECT CAST(1 AS money) => there is no type money",
            "SELECT 9223372036854775807 + 1 => AS DECIMAL",
            "SELECT -n FROM t => AS DECIMAL",
            "SELECT 1e308 * 10 => range of floats",
            "SELECT 1 / 0 => nullif",
            "SELECT mod(1, 0) => nullif",
            "SELECT new % 2 FROM t => mod(x, y)",
            "SELECT sqrt(-1) => undefined",
            "SELECT ln(0) => undefined",
            "SELECT floor('x') => is no float",
            "SELECT 1.5 & 1 => AS INTEGER",
            "SELECT printf('%d', 1.5) => AS INTEGER",
            "SELECT printf('%d %d', 1) => one argument for each",
            "SELECT date('2026-02-30') => is no time",
            "SELECT date(word) FROM t => is no time",
            "SELECT date('2026-01-31', '+1 dya') => has no result",
            "SELECT date(1700000000) => 'unixepoch'",
            "SELECT word, count(*) FROM t GROUP BY flag => add it to GROUP BY",
            "SELECT *, count(*) FROM t => add it to GROUP BY",
            "SELECT (SELECT o.id) FROM t o GROUP BY flag => add it to GROUP BY",
            "SELECT (SELECT id FROM t) => several rows",
            "SELECT (1, 2) = (SELECT id, n FROM t) => several rows",
            "SELECT id FROM t ORDER BY 'word' => sorts nothing",
            "SELECT coalesce(n, 'none') > 5 FROM t => text in others",
            r#"SELECT '{"a":"5"}' ->> 'a' > 4 => CAST(x AS DECIMAL)"#,
            r#"SELECT sum(value) FROM json_each('[1, "2"]') => CAST(x AS DECIMAL)"#,
            r#"SELECT '[10]' ->> 0 < '["9"]' ->> 0 => CAST(x AS DECIMAL)"#,
            "SELECT '[10]' ->> 0 < '9' => is no text",
            "SELECT tags ->> 0 > 5 FROM t => is text",
            "SELECT '[10]' -> 0 > '5' => ->>",
            "SELECT changes() => cannot call",
        ],
        |got, wanted| got.contains(wanted),
    );
}

#[test]
fn literals_with_a_point_are_exact() {
    assert_answers(
        &[
            "SELECT 100 * 1.1 > 110, round(3 * 0.145, 2), floor(4.35 * 100), 0.1 + 0.2, 0.3 / 0.1, mod(0.3, \
             0.1) => 0,0.44,435.0,0.3,3.0,0.0",
            "SELECT sum(id * 1.1), avg(id * 0.1), total(id * 0.1) FROM t WHERE id < 3 => 3.3,0.1,0.3",
            "SELECT count(*) FROM t WHERE id * 1.1 > 3.3 AND id < 5 => 1",
            "WITH v(r) AS (VALUES (1.1), (2)) SELECT r * 3, decimal('10.00') * r FROM v => 3.3,11.000 6.0,20.000",
            "SELECT (SELECT 1.1) * 3, CASE WHEN true THEN 1.1 ELSE 1 END * 3, decimal(3) * (SELECT 1 / 4.0) => 3.3,3.3,0.75",
            "WITH r(x) AS (SELECT 0.1 UNION ALL SELECT x + 0.1 FROM r WHERE x < 0.3) SELECT x FROM r => 0.1 0.2 0.3",
            "SELECT CAST(1.1 AS REAL) * 3, x * 3 FROM (SELECT 1.1 x UNION SELECT sqrt(4)) LIMIT 1 => 3.3000000000000003,3.3000000000000003",
            "SELECT 1.0 / 3 * 3, 1.0 / 3e20 > 0, round(sqrt(x * x * x), 3), round(decimal(3) * x, 2) \
             FROM (SELECT 100.0 * 1 / 3 x) => 1.0,1,192.45,100.00",
        ],
        |got, wanted| got == wanted,
    );
    let query = "SELECT 3 * 1.1 a, 5.5 % 2 b, sum(r) c FROM (SELECT 0.19 r)";
    let printed = print(session(&SHOP, query, false), Style::JsonLines);
    assert_eq!(printed.unwrap().0, "{\"a\":3.3,\"b\":1.5,\"c\":0.19}\n");
}

#[test]
fn digits_beyond_a_float_are_kept_or_refused() {
    assert_answers(
        &[
            "SELECT CAST(0.1234567890123456789 AS DECIMAL), 1.0000000000000000001 - 1 > 0 => 0.1234567890123456789,1",
            "SELECT 9007199254740993 * 1.0 - 9007199254740992, round(12345678 * 1.0825 * 0.975 * 1.19, 2) => 1.0,15505808.91",
            "SELECT 1000000000000000001 > 1e18, sum(big > 9.2e18), sum(big + 0 = 1.8446744073709552e19) FROM t WHERE id < 5 => 1,4,0",
            "SELECT round(100.0 * 9007199254740993 / 9e15), CAST(0.1 + 1e-30 AS REAL), x * 2 = 2e20 FROM (SELECT 1e20 x) => 100.0,0.1,1",
            "SELECT pi() = 3.14159265358979323846, 2 * 3.14159265358979323846 * sqrt(1), \
             sin(3.141592653589793 / 2) => 1,6.283185307179586,1.0",
            "SELECT '[1.5]' ->> 0 * 1.1 * 2, coalesce(nullif(1.5, 1.5), 'none') => 3.3,none",
        ],
        |got, wanted| got == wanted,
    );
    assert_answers(
        &[
            "SELECT 0.1234567890123456789 => AS DECIMAL",
            "SELECT 1.0000000000000000001 > 1 => AS DECIMAL",
            "SELECT id FROM t WHERE n = 9007199254740993.0 => AS DECIMAL",
            "SELECT 1e14 + 0.001 => AS DECIMAL",
            "SELECT 9007199254740993 * 1.0 => AS DECIMAL",
            "SELECT sum(column1) FROM (VALUES (1e14), (0.001)) => AS DECIMAL",
            "SELECT big FROM t UNION SELECT 1.5 => AS DECIMAL",
            "SELECT 1.00000000000000000000000000000000000000001 > 1 => 38 digits",
        ],
        |got, wanted| got.contains(wanted),
    );
}

#[test]
fn literals_in_quotes_are_read_as_the_other_side() {
    assert_answers(
        &[
            "SELECT j ->> 0 = 'true', j ->> 0 = '1', j ->> 0 = true, j ->> 0 FROM (SELECT '[true]' j) => 1,0,1,1",
            r#"SELECT j ->> 'n' IN ('true'), json_extract(j, '$.f') = '1.50' FROM (SELECT '{"n":1,"f":1.50}' j) => 0,1"#,
            r#"SELECT sum(value = 'false'), ('["A"]' ->> 0) COLLATE NOCASE = 'a' FROM json_each('[false, 0, "false"]') => 2,1"#,
            r#"SELECT tags = '["b", "a", "b"]', tags -> 0 = '"b"', coalesce(tags, 'none') = 'none' FROM t WHERE id = 2 => 1,1,0"#,
            "SELECT time(at) BETWEEN '08:00' AND '12:00', time(at) = '12:00', time(at) > '9:00', time(at) < '24:00' \
             FROM t WHERE id = 1 => 1,1,1,1",
            "SELECT x > '9:00', x = time(at, 'subsec'), x > lower('9:30'), nullif(x, '0:00'), max(time(at), '9:00') \
             FROM (SELECT at, strftime('%H:%M', at) x FROM t WHERE id = 1) => 1,1,1,12:00,12:00:00",
            "SELECT strftime('%H', at) >= '9', strftime('%d', at) < '5', strftime('%m', at) = '1', strftime('%Y%m%d', \
             at) < '202602' FROM t WHERE id = 1 => 1,0,1,1",
            "SELECT x >= date('2026-02-01'), x >= '2026-02-01', x > '2026-02-01', x = '2026-02' \
             FROM (SELECT strftime('%Y-%m', '2026-02-10') x) => 1,1,0,1",
            "SELECT x > '1h', x = '2 hours', x - '30m' = '90m', x > '0', coalesce(x, 'none') \
             FROM (SELECT duration('2h') x) => 1,1,1,1,7200000000000",
            "SELECT datetime('2026-01-31', (duration('1500ms') / 1e9) || ' seconds', 'subsec') = '2026-01-31 00:00:01.5' => 1",
            "SELECT x * 2 > '3h', 2 * x = '4h', x % '90m' = '30m', x / 2 = duration('1h'), x / duration('1h') = '2', x / 1e9 > '0' \
             FROM (SELECT duration('2h') x) => 1,1,1,1,1,1",
            "SELECT 1 < 2 IS NULL, 1 IN (1 < 2), 1 BETWEEN 0 AND 2 = (1 < 2), CASE true WHEN 1 < 2 THEN 7 END => 0,1,1,7",
            "SELECT (1 < 2) < 5, 1 < 2 = true, 1 = 1 = true => 1,1,1",
        ],
        |got, wanted| got == wanted,
    );
}

#[test]
fn refusals_say_what_to_write() {
    assert_answers(
        &[
            r#"SELECT '{"a":"de"}' -> 'a' = 'de' => ->>"#,
            "SELECT coalesce('[true]' ->> 0, 'false') = 'true' => CAST(x AS BOOLEAN)",
            "SELECT id FROM t WHERE tags = '{a,b}' => tags MATCH 'item'",
            "SELECT id FROM t WHERE tags IN ('{}') => tags MATCH 'item'",
            "SELECT time(at) > 9 FROM t => '09:00'",
            "SELECT time(at) > 'noon' FROM t => '09:00'",
            "SELECT time(at) > CAST(9 AS TEXT) FROM t => '09:00'",
            "SELECT duration('1h') < '1 month' => up to weeks",
            "SELECT at + duration('1h') FROM t => 'subsec'",
            "SELECT decimal(1) * x FROM (SELECT 9007199254740993 * 1.1 x) => too many digits",
            "SELECT id FROM t WHERE 1 < id < 5 => BETWEEN",
            "SELECT id FROM t WHERE id = n = parent => AND",
            "SELECT id FROM t WHERE 1 < id = 5 => parentheses",
            "SELECT id FROM t WHERE 1 = id < 5 => parentheses",
            "SELECT id FROM t WHERE flag = id IN (1, 2) => parentheses",
            "SELECT id FROM t WHERE flag = id NOT IN (SELECT 1) => parentheses",
            "SELECT id FROM t WHERE flag = id BETWEEN 1 AND 2 => parentheses",
            "SELECT id FROM t WHERE id BETWEEN 1 AND 2 < 3 => parentheses",
            "SELECT duration('1h') * 2 > '3600' => '1h30m'",
            "SELECT mod(duration('1h'), 7) > '3600' => '1h30m'",
            "SELECT duration('1h') / 2 > '3600' => without quotes",
            "SELECT x > '1h' FROM (SELECT round(1.5 * duration('1h')) x) => duration('1h')",
            "SELECT datetime(at, (duration('1h') * 2) || ' seconds') FROM t => / 1e9",
            "SELECT at::date FROM t => CAST(x AS DATE)",
            "SELECT EXTRACT(year FROM at) FROM t => strftime",
            "SELECT date_trunc('month', at) FROM t => 'start of month'",
            "SELECT now() - interval '1 day' => '+7 days'",
            "SELECT now() => datetime('now')",
            "SELECT date '2026-01-31' => only the part in quotes",
            "SELECT word ILIKE 'a' FROM t => write LIKE",
            "SELECT least(1, 2) => min(a, b)",
            "SELECT 1 FROM t WHERE 'a' = any(word) => list MATCH value",
            "SELECT array(SELECT id FROM t) => json_group_array",
            "SELECT position('a' IN word) FROM t => instr(text, part)",
        ],
        |got, wanted| got.contains(wanted),
    );
}

#[test]
fn idioms_of_sqlite_stay() {
    assert_answers(
        &[
            "SELECT sum(flag), sum(id > 0), round(100.0 * sum(flag = 1) / count(*), 1), total(id) FROM t => 15,39,37.5,780.0",
            "SELECT 7 / 2, 7 / 2.0, round(5), CAST(2.9 AS INTEGER), coalesce(avg(NULL), 0), 0x10 | 1 => 3,3.5,5.0,2,0,17",
            "SELECT id, max(parent * 100 + id) FROM t => 34,634",
            "SELECT count(*) FROM t ORDER BY id => 40",
            "SELECT a.parent, count(*) FROM t a JOIN t b ON b.parent = a.id WHERE a.id < 2 GROUP BY b.parent => 0,6 1,6",
            "SELECT t.id / 20 + 1, count(*) FROM t GROUP BY (id / 20) => 1,20 2,20",
            "SELECT id / 20 half, count(*) n FROM t WHERE half = 1 GROUP BY half HAVING count(*) > 1 ORDER BY -half => 1,20",
            "SELECT 5 five, count(*) FROM t GROUP BY five => 5,40",
            "SELECT CASE WHEN id < 10 THEN id ELSE '10+' END FROM t WHERE id IN (9, 10) => 9 10+",
            "SELECT id FROM t WHERE id < 2 UNION ALL SELECT 'Total' ORDER BY id DESC => Total 1 0",
            r#"SELECT "count(*)" + 1 FROM (SELECT count(*) FROM t) => 41"#,
            "SELECT 'A' IN (SELECT 'a' COLLATE NOCASE), count(*) FROM t WHERE word IN (SELECT 'AB' COLLATE NOCASE) => 1,3",
            "WITH p(since) AS (SELECT '2026-01-31 12:00') SELECT at >= since FROM t, p WHERE id = 1 => 1",
            "WITH d(x) AS (SELECT '2026-01-30' UNION ALL SELECT date(x, '+1 day') FROM d WHERE x < '2026-01-31') SELECT x FROM d => 2026-01-30 2026-01-31",
            "SELECT lower('2026-01-31t13:00+01') COLLATE instant = at, json_array(at) ->> 0 COLLATE instant > '2026-01-31 12:01' FROM t WHERE id = 1 => 1,0",
            "WITH w AS (SELECT 1) SELECT id FROM t WHERE id IN w => 1",
            "SELECT at >= strftime('%Y-%m-01', at), strftime('%s', at) - strftime('%s', seen), datetime(0, 'unixepoch') FROM t WHERE id = 1 => 1,3600,1970-01-01 00:00:00",
            "SELECT json_array(json_array(min(id))), json_group_array(DISTINCT 2) FROM t => [[0]],[2]",
            "SELECT key, value ->> 'cents' + 1 FROM t, json_each(cards) WHERE t.id = 1 => 0,8",
            "SELECT sum(id) OVER w, count(*) OVER (ORDER BY id RANGE 1 PRECEDING) FROM t WHERE id < 2 WINDOW w AS (ORDER BY id DESC) ORDER BY id => 1,1 1,2",
            "SELECT count(*), min(j.n) FROM (t a JOIN (SELECT 1 one) ON a.id = one) j => 1,-1",
            "SELECT * FROM (SELECT 1 a, 2 b) RIGHT JOIN (SELECT 3 c, 4 a) USING (a) => 4,,3",
            "SELECT printf('%05.1f%% of %,d', 2.5, 1000), group_concat(id, '-' ORDER BY id DESC) FROM t WHERE id < 2 => \"002.5% of 1,000\",1-0",
        ],
        |got, wanted| got == wanted,
    );
    assert!(
        answer(session(
            &SHOP,
            "EXPLAIN QUERY PLAN SELECT id + 1 FROM t WHERE id = '7'",
            false
        ))
        .contains("shop.t by key")
    );
}
