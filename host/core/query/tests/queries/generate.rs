//! Random schemas, rows and queries. A query is written for both systems at once: `«ours¦theirs»` stands for text that differs.

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::support::{record, ty};

pub(crate) const TABLES: [&str; 3] = ["t0", "t1", "t2"];

/// Each table's fields: name, type, PostgreSQL's type, and values. `r` refers to `t0`.
const FIELDS: [(&str, &str, &str, &[&str]); 13] = [
    ("k", "i32", "int", &["0", "1"]),
    ("id", "i32", "int", &["0", "1", "2", "3", "5", "9", "300"]),
    ("r", "i32", "int", &["0", "1", "2", "3"]),
    (
        "a",
        "i64?",
        "bigint",
        &["-300", "-1", "0", "1", "2", "3", "70000"],
    ),
    ("b", "i32", "int", &["0", "1", "2"]),
    (
        "t",
        "text?",
        "text",
        &["", "a", "A", "ab", "aB", "b", "a%", "a_b", "ß"],
    ),
    (
        "d",
        "money",
        "numeric(28, 2)",
        &[
            "-0.05",
            "0.00",
            "0.10",
            "1.00",
            "2.55",
            "999999999999999.99",
        ],
    ),
    ("e", "Plain?", "plain", &["low", "mid", "high"]),
    ("o", "Ranked", "ranked", &["low", "mid", "high"]),
    ("f", "bool?", "bool", &["true", "false"]),
    ("x", "f64?", "float8", &["-1.5", "0.5", "2.5"]),
    (
        "y",
        "date",
        "date",
        &["1965-03-14", "1969-12-31", "2026-01-31", "2026-02-01"],
    ),
    ("l", "text[]", "text[]", &["a", "A", "b", "c"]),
];

pub(crate) struct Generator {
    random: Xoshiro256PlusPlus,
    /// The primary key of each table.
    keys: [&'static [&'static str]; 3],
    /// The fields that each table's indexes have, so that queries often use them.
    indexed: [Vec<usize>; 3],
    /// Name, type and value.
    pub(crate) arguments: Vec<(String, String, Value)>,
    aliases: usize,
}

/// The aliases that an expression can use, each with its table.
type Scope = Vec<(String, usize)>;

pub(crate) struct Generated {
    /// Without `LIMIT`.
    pub(crate) sql: String,
    pub(crate) limit: String,
    pub(crate) row: Value,
}

/// The text for hostd (0) or PostgreSQL (1).
pub(crate) fn side(text: &str, side: usize) -> String {
    let mut parts = text.split(['«', '»']);
    let mut out = parts.next().unwrap().to_owned();
    while let Some(choice) = parts.next() {
        out += choice.split('¦').nth(side).unwrap();
        out += parts.next().unwrap();
    }
    out
}

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            keys: [&["id"], &["id"], &["k", "id"]],
            indexed: [vec![1], vec![1, 2], vec![0, 1, 2]],
            arguments: Vec::new(),
            aliases: 0,
        }
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    pub(crate) fn schema(&mut self) -> Value {
        let fields: Vec<_> = FIELDS
            .iter()
            .map(|(name, ty, ..)| format!("{name}: {ty}"))
            .collect();
        let mut tables = Vec::new();
        for (number, name) in TABLES.iter().enumerate() {
            let mut indexes = Vec::new();
            for position in 0..self.below(6) {
                let mut parts: Vec<_> = (0..=self.below(3))
                    .map(|_| 2 + self.below(FIELDS.len() - 2))
                    .collect();
                parts.sort_unstable();
                parts.dedup();
                let turn = self.below(parts.len());
                parts.rotate_left(turn);
                self.indexed[number].extend(&parts);
                let mut names: Vec<_> = parts.iter().map(|it| FIELDS[*it].0).collect();
                let mut index = json!({"name": format!("i{position}")});
                let texts: Vec<_> = names.iter().filter(|it| ["t", "l"].contains(it)).collect();
                if !texts.is_empty() && self.one_in(2) {
                    index["ignore_case"] = json!(texts);
                }
                if self.one_in(2) {
                    index["totals"] = json!({"sums": ["d", "b", "a"]});
                }
                if self.one_in(5) {
                    let (field, is) = self.pick(&[
                        ("a", json!("absent")),
                        ("t", json!("present")),
                        ("f", json!({"equal": "01"})),
                    ]);
                    index["where"] = json!([{"field": field, "is": is}]);
                }
                if self.one_in(4) {
                    names.extend(self.keys[number]);
                    index["unique"] = true.into();
                }
                index["fields"] = json!(names);
                if indexes
                    .iter()
                    .all(|it: &Value| it["fields"] != index["fields"])
                {
                    indexes.push(index);
                }
            }
            let references = if number == 1 {
                json!([{"fields": ["r"], "table": "t0"}])
            } else {
                json!([])
            };
            tables.push(json!({"name": name, "row": record(&fields.join("; ")), "key": self.keys[number], "indexes": indexes, "references": references}));
        }
        let variants = |ranks: bool| {
            ["low", "mid", "high"]
                .iter()
                .zip(0..)
                .map(|(name, rank)| json!({"name": name, "rank": ranks.then_some(rank)}))
                .collect::<Value>()
        };
        json!({"tables": tables, "types": {"Plain": {"enum": variants(false)}, "Ranked": {"enum": variants(true)}}})
    }

    fn value(&mut self, field: usize) -> Value {
        let (_, ty, _, values) = FIELDS[field];
        match ty.trim_end_matches('?') {
            _ if ty.ends_with('?') && self.one_in(4) => Value::Null,
            "text[]" => (0..self.below(4)).map(|_| self.pick(values)).collect(),
            "i32" | "i64" | "bool" | "f64" => self.pick(values).parse().unwrap(),
            _ => self.pick(values).into(),
        }
    }

    pub(crate) fn row(&mut self, id: usize) -> Value {
        let mut row: Value = FIELDS
            .iter()
            .enumerate()
            .map(|(field, it)| (it.0, self.value(field)))
            .collect();
        row["id"] = id.into();
        row
    }

    /// The first rows of `t0` always exist, so the references hold.
    pub(crate) fn rows(&mut self) -> Value {
        let table = |name: &'static str| {
            let count = if name == "t0" {
                4 + self.below(12)
            } else {
                self.pick(&[0, 9, 25, 25, 90])
            };
            (name, (0..count).map(|id| self.row(id)).collect::<Value>())
        };
        TABLES.into_iter().map(table).collect()
    }

    /// The statements that give PostgreSQL these rows.
    pub(crate) fn load(rows: &Value) -> String {
        let columns: Vec<_> = FIELDS
            .iter()
            .map(|(name, _, ty, _)| format!("{name} {ty}"))
            .collect();
        let mut sql = "drop schema public cascade; create schema public; create type plain as enum ('high', 'low', 'mid');
            create type ranked as enum ('low', 'mid', 'high');".to_owned();
        for name in TABLES {
            let (columns, rows) = (columns.join(", "), &rows[name]);
            sql += &format!(
                "create table {name} ({columns}); insert into {name} select * from json_populate_recordset(null::{name}, '{rows}'); analyze {name};\n"
            );
        }
        sql
    }

    fn alias(&mut self) -> (String, usize) {
        self.aliases += 1;
        (format!("s{}", self.aliases), self.below(TABLES.len()))
    }

    /// A scalar field, often an indexed one.
    fn field(&mut self, table: usize) -> usize {
        let indexed = self.pick(&self.indexed[table].clone());
        if indexed == FIELDS.len() - 1 || self.one_in(3) {
            self.below(FIELDS.len() - 1)
        } else {
            indexed
        }
    }

    fn argument(&mut self, ty: &str, theirs: &str, value: Value) -> String {
        let text = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        let literal = match &value {
            Value::Null => "null".into(),
            Value::Array(items) => format!(
                "'{{{}}}'",
                items
                    .iter()
                    .map(Value::to_string)
                    .collect::<Vec<_>>()
                    .join(",")
            ),
            value => format!("'{}'", text(value)),
        };
        let name = format!("p{}", self.arguments.len());
        self.arguments.push((name.clone(), ty.into(), value));
        format!("«:{name}¦{literal}::{theirs}»")
    }

    /// A literal or an argument that a field can be compared with.
    fn operand(&mut self, field: usize) -> String {
        let (_, ty, theirs, values) = FIELDS[field];
        if self.one_in(2) {
            let value = self.value(field);
            return self.argument(ty, theirs, value);
        }
        match ty.trim_end_matches('?') {
            "money" if self.one_in(2) => self.pick(&["1", "0.1", "2.549"]).into(),
            "i32" | "i64" | "money" | "f64" | "bool" => self.pick(values).into(),
            _ => format!("'{}'", self.pick(values)),
        }
    }

    fn condition(&mut self, scope: &Scope, depth: usize) -> String {
        let (alias, table) = if self.one_in(4) {
            self.pick(scope)
        } else {
            scope[scope.len() - 1].clone()
        };
        let field = self.field(table);
        let (column, (_, ty, theirs, _)) = (format!("{alias}.{}", FIELDS[field].0), FIELDS[field]);
        let not = self.pick(&["", "", "", "not "]);
        match self.below(if depth < 2 { 21 } else { 15 }) {
            0..4 => format!("{column} = {}", self.operand(field)),
            4 | 5 => format!(
                "{column} {} {}",
                self.pick(&["<", "<=", ">", ">=", "<>"]),
                self.operand(field)
            ),
            6 => format!(
                "{} {} {column}",
                self.operand(field),
                self.pick(&["<", ">=", "="])
            ),
            7 => format!(
                "{column} {not}between {} and {}",
                self.operand(field),
                self.operand(field)
            ),
            8 => format!(
                "{column} {not}in ({}, {}, {})",
                self.operand(field),
                self.operand(field),
                self.operand(field)
            ),
            9 => self
                .pick(&[
                    "#.a is null",
                    "#.t is not null",
                    "#.f",
                    "not #.f",
                    "#.e is null",
                    "#.a + #.b * 2 > #.d",
                    "#.id % 2 = 0",
                ])
                .replace('#', &alias),
            10 => format!("{not}{} = any({alias}.l)", self.operand(5)),
            11 => {
                let items = (0..self.below(4))
                    .map(|_| self.value(field))
                    .filter(|it| !it.is_null())
                    .collect();
                format!(
                    "{not}{column} = any({})",
                    self.argument(
                        &format!("{}[]", ty.trim_end_matches('?')),
                        &format!("{theirs}[]"),
                        items
                    )
                )
            }
            12 => {
                let pattern = if self.one_in(2) {
                    format!("({} || '%')", self.operand(5))
                } else if self.one_in(3) {
                    let escaped = ["'a!_%'", "'!a%'", "'%!%'", "'a!!'", "'!_%'", "'%!_b'"];
                    format!("{} escape '!'", self.pick(&escaped))
                } else {
                    self.pick(&["'a%'", "'%B'", "'_'", "'a_%'", "'%%b%'"])
                        .into()
                };
                format!("{alias}.t {not}«like¦ilike» {pattern}")
            }
            13 => format!("lower({alias}.t) = {}", self.operand(5)),
            14 => {
                let value = if self.one_in(2) {
                    Value::Null
                } else {
                    self.value(field)
                };
                let argument =
                    self.argument(&format!("{}?", ty.trim_end_matches('?')), theirs, value);
                format!(
                    "({argument} is null or {column} {} {argument})",
                    self.pick(&["=", ">="])
                )
            }
            15 | 16 => format!(
                "{not}({} {} {})",
                self.condition(scope, depth + 1),
                self.pick(&["or", "and"]),
                self.condition(scope, depth + 1)
            ),
            17 | 18 => {
                let inner = self.alias();
                let seen = if self.one_in(3) {
                    [&scope[..], std::slice::from_ref(&inner)].concat()
                } else {
                    vec![inner.clone()]
                };
                format!(
                    "{column} {not}in (select {0}.{1} from t{2} {0} where {3})",
                    inner.0,
                    FIELDS[field].0,
                    inner.1,
                    self.condition(&seen, depth + 1)
                )
            }
            _ => format!(
                "{not}exists (select 1 {})",
                self.correlated(scope, depth + 1).0
            ),
        }
    }

    /// `FROM` and `WHERE` of a subquery that depends on an outer row, and its table.
    fn correlated(&mut self, scope: &Scope, depth: usize) -> (String, (String, usize)) {
        let (inner, outer) = (self.alias(), self.pick(scope).0);
        let field = FIELDS[self.field(inner.1)].0;
        let mut text = format!(
            "from t{1} {0} where {0}.{field} = {outer}.{field}",
            inner.0, inner.1
        );
        if self.one_in(2) {
            text += &format!(" and {}", self.condition(&vec![inner.clone()], depth + 1));
        }
        (text, inner)
    }

    /// With its type.
    fn aggregate(&mut self, (alias, table): &(String, usize)) -> (String, String) {
        let (name, own, ..) = FIELDS[self.field(*table)];
        let (text, ty) = match self.below(10) {
            0..3 => ("count(*)".into(), "u32"),
            3 | 4 => ("sum(#.d)".into(), "money?"),
            5 => (
                format!(
                    "sum({})",
                    self.pick(&[
                        "#.a",
                        "#.b",
                        "distinct #.b",
                        "case when #.f then #.b else -1 end"
                    ])
                ),
                "i64?",
            ),
            6 => (
                format!("count({}#.{name})", self.pick(&["", "distinct "])),
                "u32",
            ),
            7 => (
                self.pick(&[
                    "round(avg(#.a), 2)",
                    "round(sum(#.d * #.b) / 7, 2)",
                    "round(sum(#.a * 0.125), 2)",
                ])
                .into(),
                "money?",
            ),
            _ if name == "f" => ("sum(#.x)".into(), "f64?"),
            _ => (format!("{}(#.{name})", self.pick(&["min", "max"])), own),
        };
        (
            text.replace('#', alias),
            format!("{}?", ty.trim_end_matches('?')),
        )
    }

    /// A selected value, with its type.
    fn item(&mut self, scope: &Scope) -> (String, String) {
        let (alias, table) = self.pick(scope);
        let (name, ty, ..) = FIELDS[self.field(table)];
        match self.below(14) {
            5 => {
                let period = self.pick(&["day", "week", "month", "quarter", "year"]);
                (
                    format!("date_trunc('{period}', {alias}.y)«¦::date»"),
                    "date?".into(),
                )
            }
            6 => (
                format!("abs(nullif({alias}.a, 1) - {alias}.d)"),
                "money?".into(),
            ),
            0 => (format!("({})", self.condition(scope, 1)), "bool?".into()),
            1 => {
                let (rest, inner) = self.correlated(scope, 1);
                let (aggregate, ty) = self.aggregate(&inner);
                (format!("(select {aggregate} {rest})"), ty)
            }
            2 => {
                let (rest, inner) = self.correlated(scope, 1);
                let (order, column) = (
                    self.order(&vec![inner.clone()]),
                    format!("{}.{name}", inner.0),
                );
                match self.below(2) {
                    0 => (
                        format!("(select {column} {rest} {order} limit 1)"),
                        format!("{}?", ty.trim_end_matches('?')),
                    ),
                    _ => (
                        format!("array(select {column}«¦::text» as v {rest} {order} limit 3)"),
                        format!("{}?[]", ty.trim_end_matches('?')),
                    ),
                }
            }
            3 => (
                format!("coalesce({alias}.a, {alias}.d, 1.5) - {alias}.a / 2"),
                "money?".into(),
            ),
            4 => (
                format!("case {alias}.e when 'low' then {alias}.t || 'x' when 'mid' then 'm' end"),
                "text?".into(),
            ),
            _ => (
                format!("{alias}.{name}"),
                format!("{}?", ty.trim_end_matches('?')),
            ),
        }
    }

    /// PostgreSQL also gets hostd's place of absent values, and the terms that break its ties.
    fn order_by(&mut self, terms: &[String], ties: &[String]) -> String {
        let (mut all, mut last) = (Vec::new(), "asc nulls first");
        let usual = self.one_in(2);
        for term in terms {
            let is_descending = usual != self.one_in(5);
            last = if is_descending {
                "desc nulls last"
            } else {
                "asc nulls first"
            };
            let (direction, nulls) = last.split_once(' ').unwrap();
            let nulls = if self.one_in(8) {
                self.pick(&["nulls first", "nulls last"]).into()
            } else {
                format!("«¦{nulls}»")
            };
            all.push(format!("{term} {direction} {nulls}"));
        }
        format!(
            "order by {}«¦{}»",
            all.join(", "),
            ties.iter()
                .flat_map(|tie| [", ", tie, " ", last])
                .collect::<String>()
        )
    }

    fn order(&mut self, scope: &Scope) -> String {
        let mut terms = Vec::new();
        let (alias, table) = self.pick(scope);
        for _ in 0..=self.below(2) {
            let (alias, table) = if self.one_in(5) {
                self.pick(scope)
            } else {
                (alias.clone(), table)
            };
            terms.push(match self.field(table) {
                5 if self.one_in(2) => format!("lower({alias}.t)"),
                field => format!("{alias}.{}", FIELDS[field].0),
            });
        }
        let keys = scope.iter().flat_map(|(alias, table)| {
            self.keys[*table]
                .iter()
                .map(move |it| format!("{alias}.{it}"))
        });
        self.order_by(&terms, &keys.collect::<Vec<_>>())
    }

    pub(crate) fn query(&mut self) -> Generated {
        self.arguments.clear();
        let mut scope = vec![self.alias()];
        let mut from = format!("t{1} {0}", scope[0].0, scope[0].1);
        for _ in 0..self.pick(&[0, 0, 0, 1, 1, 2]) {
            let ((alias, mut table), (other, _)) = (self.alias(), self.pick(&scope));
            let mut on = match self.below(3) {
                0 => {
                    table = 0;
                    format!("{alias}.id = {other}.r")
                }
                1 => format!("{alias}.r = {other}.id"),
                _ => format!("{alias}.id = {other}.a"),
            };
            scope.push((alias.clone(), table));
            if self.one_in(4) {
                on += &format!(" and {}", self.condition(&scope, 1));
            }
            from += &format!(
                " {} t{table} {alias} on {on}",
                self.pick(&["join", "join", "left join"])
            );
        }
        let conditions: Vec<_> = (0..self.pick(&[0, 1, 1, 1, 2, 2, 3]))
            .map(|_| {
                let own = vec![self.pick(&scope)];
                self.condition(&own, 0)
            })
            .collect();
        if !conditions.is_empty() {
            from += &format!(" where {}", conditions.join(" and "));
        }
        let mut items = Vec::new();
        if self.one_in(3) {
            let (alias, table) = self.pick(&scope);
            let fields: Vec<_> = (0..self.below(3))
                .map(|_| FIELDS[self.field(table)])
                .collect();
            items.extend(fields.iter().map(|(name, ty, ..)| {
                (
                    format!("{alias}.{name}"),
                    format!("{}?", ty.trim_end_matches('?')),
                )
            }));
            let keys: Vec<_> = items.iter().map(|it| it.0.clone()).collect();
            for _ in 0..=self.below(2) {
                let summed = self.pick(&scope);
                items.push(self.aggregate(&summed));
            }
            if !keys.is_empty() {
                let (having, term) = (
                    self.pick(&["", "", "having count(*) > 1"]),
                    self.pick(&items).0,
                );
                from += &format!(
                    " group by {} {having} {}",
                    keys.join(", "),
                    self.order_by(&[term], &keys)
                );
            }
        } else {
            items.extend((0..=self.below(3)).map(|_| self.item(&scope)));
            items.push((format!("{}.id", scope[0].0), "i32".into()));
            from += &format!(" {}", self.order(&scope));
        }
        let cast = |ty: &str| {
            if ty.ends_with("[]") {
                ""
            } else if ty == "money?" {
                "::numeric(38, 2)::text"
            } else {
                "::text"
            }
        };
        let selected = items
            .iter()
            .enumerate()
            .map(|(number, (text, ty))| format!("«¦(»{text}«¦){}» as c{number}", cast(ty)));
        let row = items
            .iter()
            .enumerate()
            .map(|(number, (_, own))| json!({"name": format!("c{number}"), "type": ty(own)}));
        Generated {
            sql: format!(
                "select {} from {from}",
                selected.collect::<Vec<_>>().join(", ")
            ),
            limit: self
                .pick(&[
                    "",
                    "",
                    " limit 1",
                    " limit 3",
                    " limit 20",
                    " limit 5 offset 2",
                    " offset 1",
                    " limit 4 offset 70",
                    " limit 0",
                ])
                .into(),
            row: json!({"record": row.collect::<Vec<_>>()}),
        }
    }
}
