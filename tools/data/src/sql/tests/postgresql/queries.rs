//! Generates queries from templates. `{I}` is an operand of a type, and `«a¦b»` is `a` for hostctl and `b` for PostgreSQL.
//!
//! One operand of a query may get a wrong type. An operand in lower case, such as `{i}`, never does.

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

/// Each type has a letter, its columns and literals, and its expressions. `{X}` is one type for all operands of a template.
const TYPES: [(char, &str, &str); 11] = [
    (
        'I',
        "n; n; small; small; id; «0¦0::bigint»; «2¦2::bigint»; «100¦100::bigint»; «(-7)¦(-7)::bigint»; \
         «(info ->> 'count')¦(info ->> 'count')::bigint»",
        "({I} + {I}); ({I} - {I}); ({I} * {I}); ({I} / nullif({I}, 0)); ({I} / {I}); ({I} % {I}); (-{I}); abs({I}); mod({I}, 5); \
         ({I} & {I}); \
         ({I} + '3'); ({I} + 9223372036854775800); length({T})«¦::bigint»; «instr¦strpos»({T}, {T})«¦::bigint»; \
         «CAST(¦to_integer(»{R}« AS INTEGER)¦)»; «CAST(¦to_integer(»{D}« AS INTEGER)¦)»; «CAST(¦to_integer(»{N}« AS INTEGER)¦)»; \
         «CAST(¦to_integer(»{B}« AS INTEGER)¦)»; «CAST(strftime('%Y', ¦to_integer(extract(year FROM »{s}«) AS INTEGER)¦))»; \
         (SELECT count(*) FROM t o WHERE o.small < t.small); (SELECT o.small FROM t o WHERE o.id = t.small); \
         (SELECT o.id FROM t o WHERE o.word = t.word)",
    ),
    (
        'R',
        "ratio; ratio; «0.5¦0.5::double precision»; «(-2.25)¦(-2.25)::double precision»; «1e3¦1e3::double precision»; \
         «(info ->> 'weight')¦(info ->> 'weight')::float8»",
        "({R} + {R}); ({R} - {I}); ({R} * {R}); ({I} * {R}); ({R} / nullif({R}, 0)); ({I} / {R}); (-{R}); abs({R}); floor({R}); ceil({R}); \
         ({R} * '1.5'); sqrt(abs({R})); ln({R}); CAST({I} AS «REAL¦float8»); CAST({D} AS «REAL¦float8»); CAST({N} AS «REAL¦float8»); \
         (coalesce({r}, 1) / 2); (CASE WHEN {B} THEN {I} ELSE {R} END / 2)",
    ),
    (
        'D',
        "price; price; rate; CAST(15 AS DECIMAL(5, 2)); CAST('0.10' AS NUMERIC); «(info ->> 'cost')¦(info ->> 'cost')::numeric»",
        "({D} + {D}); ({D} - {I}); ({D} * {D}); ({I} * {D}); ({D} * 1.19); ({d} * (1 - 15 / 100.0)); round({d} / nullif({d}, 0), 4); \
         round({d} / {i}, 3); ({D} % {D}); (-{D}); abs({D}); round({d}, 1); round({d}, -1); floor({D}); ceil({D}); trunc({d}); \
         ({D} + '0.5'); \
         CAST({I} AS DECIMAL(10, 2)); CAST({D} AS DECIMAL(6, 1)); CAST({R} AS DECIMAL(12, 3)); CAST({N} AS NUMERIC(8, 2)); \
         CAST({N} AS DECIMAL); CAST({I} AS NUMERIC(4)); CAST(big AS DECIMAL); CASE WHEN {B} THEN {I} ELSE {D} END",
    ),
    (
        'T',
        "word; word; amount; «'a'¦'a'::text»; «'É'¦'É'::text»; (info ->> 'zip')",
        "upper({T}); lower({T}); ({t} || {t}); ({t} || {i}); ({t} || price); ({t} || big); trim({T}); replace({T}, 'a', {T}); \
         substr({T}, 2, 3); \
         CAST({i} AS TEXT); CAST(price AS TEXT); CAST({y} AS TEXT); CAST({u} AS TEXT); CAST({e} AS TEXT); CAST({t} AS VARCHAR(2)); \
         «strftime('%Y-%m', ¦to_char(»{s}«)¦, 'YYYY-MM')»",
    ),
    (
        'N',
        "amount; amount; «'12'¦'12'::text»; (info ->> 'zip')",
        "trim({N}); CAST({i} AS TEXT)",
    ),
    (
        'B',
        "flag; flag; true; false",
        "({X} = {X}); ({X} < {X}); ({X} >= {X}); ({X} <> {X}); ({X} BETWEEN {X} AND {X}); ({X} IN ({X}, {X})); ({X} NOT IN ({X}, NULL)); \
         ({X} IS NOT DISTINCT FROM {X}); ({X} IS NULL); ({X} IN (SELECT {X} FROM t WHERE id < 5)); (({X}, {I}) = ({X}, {I})); \
         ({I} < {R}); ({I} = {D}); ({D} > {I}); ({I} > 1.5); ({D} <= 9.99); ({Y} < {S}); ({S} = {Y}); ({S} IN ({Y}, {S})); ({B} AND {B}); \
         ({B} OR {B}); (NOT {B}); ({B} IS TRUE); ({T} «LIKE¦ILIKE» '%a%'); ({T} «LIKE¦ILIKE» 'é%'); ({I} > '2'); ({D} = '9.990'); \
         ({R} < '1.5'); \
         ({B} = 'true'); ({Y} >= '2026-01-31'); ({S} > '2026-01-31 12:00'); ({E} <= 'PG-13'); \
         ({U} = '0A000000-0000-4000-8000-0000000000FF'); \
         (big > {I}); (big <= {R}); (big = {D}); (big - 1 > 9223372036854775807); (big % 10 = {I}); CAST({N} AS BOOLEAN); \
         ({l} * 3 > 3.3); («time(at)¦date_trunc('second', at)::time» BETWEEN '9:00' AND '12:00'); \
         («strftime('%m', ¦extract(month FROM »{s}) < '10'); («strftime('%d', ¦extract(day FROM »{s}) >= '5'); \
         («strftime('%Y-%m', ¦date_trunc('month', »{s}) >= {y}); \
         ('[true, 1, 1.50]'«¦::jsonb» ->> CAST(id % 3 AS INT) IN ('true', '1.50')); \
         EXISTS (SELECT 1 FROM t o WHERE o.id < 6 AND o.price > t.small)",
    ),
    (
        'S',
        "at; at; CAST('2026-01-31 12:00' AS TIMESTAMP)",
        "CAST({Y} AS TIMESTAMP); CASE WHEN {B} THEN {Y} ELSE {S} END; coalesce({S}, '2026-02-01')",
    ),
    (
        'Y',
        "day; day; «date('2026-01-31')¦date '2026-01-31'»",
        "date({s}); CAST({S} AS DATE); «date(¦(»{y}«, '+7 days')¦ + 7)»; coalesce({Y}, '2026-02-01')",
    ),
    (
        'U',
        "token; CAST('b0000000-0000-4000-8000-000000000000' AS UUID)",
        "CAST(upper(CAST({u} AS TEXT)) AS UUID)",
    ),
    (
        'L',
        "1.1; 0.145; 4.35; 0.1; 0.7",
        "({l} * small); ({l} + {l}); ({l} - id); ({l} * {l}); (SELECT {l}); round({l} * 3, 2); ({l} / 4); (id % {l})",
    ),
    ('E', "rating", "coalesce({E}, 'R')"),
];

/// Expressions of any type.
const CHOICES: &str = "coalesce({X}, {X}); CASE WHEN {B} THEN {X} ELSE {X} END; nullif({X}, {X}); CASE {I} WHEN {I} THEN {X} END; \
    «iif(¦CASE WHEN »{B}«, ¦ THEN »{X}«, ¦ ELSE »{X}«)¦ END»";

/// Wrong operands besides those of other types.
const QUOTED: &str = "'1'; '2.5'; 'abc'; ''; '2026-01-31'; 'true'; ' 7 '; '1e400'; 'NaN'; 'PG'";

/// `{F}` is the table, with or without the rows that have edge values.
const QUERIES: &str = "SELECT {X} FROM {F} ORDER BY t.id; SELECT {X} FROM {F} ORDER BY t.id; SELECT {X} FROM {F} ORDER BY t.id; \
    SELECT {B} FROM {F} ORDER BY id; SELECT {B} FROM {F} ORDER BY id; SELECT id FROM {F} WHERE {B} ORDER BY id; \
    SELECT id FROM {F} ORDER BY coalesce({X}, NULL) NULLS FIRST, id; SELECT DISTINCT {X} FROM {F} ORDER BY 1 NULLS FIRST; \
    SELECT floor(v * 1000), ceil(sum(v) OVER (ORDER BY id) * 1000), price * v FROM (SELECT id, price, {l} AS v FROM {F}) u ORDER BY id; \
    SELECT sum({I}), avg({i}) FROM {F}; SELECT sum({D}), avg({d}) FROM {F}; \
    SELECT sum(v), «avg(v)¦sum(v)::float8 / count(v)» FROM (SELECT {R} AS v FROM {F}) u; SELECT sum(big), avg(big) FROM {F}; \
    SELECT min({T}), max({D}), max({S}), min({E}), max({R}) FROM {F}; SELECT count(DISTINCT {X}), count(*) FILTER (WHERE {B}) FROM {F}; \
    SELECT {X}, count(*), sum({I}) FROM {F} GROUP BY 1 ORDER BY 1 NULLS FIRST; \
    SELECT {X}, count(*) FROM {F} GROUP BY flag ORDER BY flag NULLS FIRST; \
    SELECT flag, sum({D}) FROM {F} GROUP BY flag HAVING sum({I}) > {i} * 0 ORDER BY 1 NULLS FIRST; \
    SELECT sum({D}) OVER (ORDER BY id ROWS 1 PRECEDING), lag({X}) OVER (ORDER BY id) FROM {F} ORDER BY id; \
    SELECT rank() OVER (PARTITION BY {B} ORDER BY {X} NULLS FIRST), sum({I}) OVER (ORDER BY id) FROM {F} ORDER BY id; \
    SELECT {X} FROM {F} UNION SELECT {X} FROM {F} ORDER BY 1 NULLS FIRST; \
    SELECT {I} FROM {F} UNION SELECT {D} FROM {F} ORDER BY 1 NULLS FIRST; \
    SELECT {X} FROM {F} EXCEPT SELECT {X} FROM {F} ORDER BY 1 NULLS FIRST; \
    SELECT v / 2 FROM (SELECT {I} AS v FROM {F} UNION ALL SELECT {R} FROM {F}) u ORDER BY 1 NULLS FIRST; \
    WITH w(id, a, b) AS (SELECT id, {X}, {X} FROM {F}) SELECT a < b, coalesce(a, b) FROM w ORDER BY id; \
    SELECT count(*) FROM (SELECT {X} AS v FROM {F}) a JOIN (SELECT {X} AS v FROM {F}) b USING (v); \
    SELECT v FROM (SELECT {I} AS v FROM {F}) a NATURAL FULL JOIN (SELECT {D} AS v FROM {F}) b ORDER BY 1 NULLS FIRST; \
 \
       WITH RECURSIVE r(k, v) AS (SELECT id, {D}«¦::numeric» FROM t WHERE id = 1 UNION ALL SELECT id, v + {D} FROM r JOIN t ON id = k + 1 WHERE k < 5) \
    SELECT v FROM r ORDER BY k; SELECT column1 * price FROM (VALUES (1), (2)) v, {F} ORDER BY id, column1";

pub(super) struct Generated {
    pub(super) own: String,
    pub(super) postgresql: String,
    /// The operand that has a wrong type, if any.
    pub(super) wrong: Option<String>,
}

struct Generator {
    random: SplitMix64,
    /// The number of operands before the wrong one.
    countdown: Option<usize>,
    wrong: Option<String>,
}

pub(super) fn generate(seed: u64) -> Generated {
    let mut generator = Generator {
        random: SplitMix64::seed_from_u64(seed),
        countdown: None,
        wrong: None,
    };
    generator.countdown = (seed % 2 == 1).then(|| generator.below(4));
    let (template, depth, ty) = (
        generator.pick(QUERIES),
        1 + generator.below(3),
        generator.any_type(),
    );
    let text = generator.fill(template, ty, depth, true);
    Generated {
        own: dialect(&text, 0),
        postgresql: dialect(&text, 1),
        wrong: generator.wrong,
    }
}

/// A generated query with some of its tokens dropped, exchanged or replaced by others of SQL.
pub(super) fn mutant(seed: u64) -> String {
    const TOKENS: &str = "*; t.*; (; ); ,; NULL; (1, 2); (SELECT 1, 2); DISTINCT; OVER (); COLLATE NOCASE; ->> '$.a['; ''; x''; 1e999; \
    0x7; ?; ; \
        printf('%é'); round(price, 99); CAST(1 AS DECIMAL(0, -9)); IN t; IN (); LIMIT 1, 2; GROUP BY 1; UNION VALUES (1); \
        , json_each(info)";
    let query = generate(seed).own.replace('(', "( ").replace(')', " )");
    let mut generator = Generator {
        random: SplitMix64::seed_from_u64(!seed),
        countdown: None,
        wrong: None,
    };
    let mut tokens: Vec<_> = query.split(' ').collect();
    let (at, other) = (generator.below(tokens.len()), generator.below(tokens.len()));
    match generator.below(4) {
        0 => tokens.swap(at, other),
        1 => tokens.insert(at + 1, generator.pick(TOKENS)),
        _ => tokens[at] = generator.pick(TOKENS),
    }
    tokens.join(" ")
}

fn dialect(text: &str, side: usize) -> String {
    let parts = text.split(['«', '»']).enumerate();
    parts
        .map(|(at, part)| {
            if at % 2 == 0 {
                part
            } else {
                part.split('¦').nth(side).unwrap()
            }
        })
        .collect()
}

impl Generator {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn pick(&mut self, list: &'static str) -> &'static str {
        let items: Vec<_> = list.split("; ").collect();
        items[self.below(items.len())]
    }

    fn any_type(&mut self) -> char {
        let letters = b"IIIRRDDDTTBSYUE";
        letters[self.below(letters.len())].into()
    }

    fn fill(&mut self, template: &str, x: char, depth: usize, may_be_wrong: bool) -> String {
        let mut pieces = template.split('{');
        let mut text = pieces.next().unwrap().to_owned();
        for piece in pieces {
            let letter = piece.chars().next().unwrap();
            text += &match letter {
                'F' if self.below(4) == 0 => "t".into(),
                'F' => "(SELECT * FROM t WHERE id <= 6«¦ OFFSET 0») t".into(),
                'X' => self.operand(x, depth, may_be_wrong),
                _ => self.operand(
                    letter.to_ascii_uppercase(),
                    depth,
                    may_be_wrong && letter.is_uppercase(),
                ),
            };
            text += &piece[2..];
        }
        text
    }

    fn operand(&mut self, ty: char, depth: usize, may_be_wrong: bool) -> String {
        if may_be_wrong && let Some(count) = self.countdown {
            self.countdown = count.checked_sub(1);
            if count == 0 {
                let other = self.any_type();
                let text = if other == ty || self.below(6) == 0 {
                    self.pick(QUOTED).into()
                } else {
                    self.operand(other, depth.min(2), false)
                };
                self.wrong = Some(dialect(&text, 0));
                return text;
            }
        }
        let &(_, leaves, expressions) = TYPES.iter().find(|it| it.0 == ty).unwrap();
        let (template, x) = match self.below(8) {
            _ if depth <= 1 && ty != 'B' || depth == 0 => (self.pick(leaves), ty),
            0 => (self.pick(leaves), ty),
            1 => (self.pick(CHOICES), ty),
            _ => (self.pick(expressions), self.any_type()),
        };
        self.fill(template, x, depth.saturating_sub(1), may_be_wrong)
    }
}
