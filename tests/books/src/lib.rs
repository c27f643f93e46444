//! The plugin `books`, in any number of versions, and a model of its rows.
//!
//! It has two tables of accounts with a value each, and the table `o`, whose rows refer to the first. Each step that changes
//! values multiplies them by a prime of its own, so a value shows which steps have run on it, and how often.

mod component;

use std::collections::BTreeMap;

use serde_json::{Value, json};

pub use component::{Conversion, Function, Version, field};

/// One for each [`Change::id`].
pub const PRIMES: [i64; 12] = [2, 3, 5, 7, 11, 13, 17, 19, 23, 29, 31, 37];

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// Tells it from all others.
    pub id: usize,
    /// The first or the second table of accounts.
    pub table: usize,
    /// What it does.
    pub kind: Kind,
}

/// What a step does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Multiplies all values.
    Scale,
    /// The same, without a way back.
    ScaleForGood,
    /// Multiplies the values of every fourth account.
    Fix,
    /// Renames the field with the value.
    RenameField,
    /// Renames the table.
    RenameTable,
    /// Copies the values of the first table into a new field of the rows that refer to them.
    LookUp,
    /// Copies the table into a new one.
    Fill,
    /// Adds an account.
    Seed,
    /// Adds an empty table.
    Table,
    /// Adds an optional field to `o`.
    Field,
}

/// A field for a schema.
pub fn member(name: &str, ty: impl Into<Value>) -> Value {
    json!({"name": name, "type": ty.into()})
}

/// A table with the key `id`, and these further fields.
pub fn table(name: &str, fields: &[Value]) -> Value {
    json!({"name": name, "key": ["id"], "row": {"record": ([&[member("id", "u32")], fields].concat())}})
}

/// The change of a step that creates a table.
pub fn create(table: &Value) -> Value {
    json!({"table": table["name"], "action": "create", "key": table["key"], "after": table["row"]["record"]})
}

impl Change {
    /// The name of its step.
    pub fn name(self) -> String {
        format!("{}_s{}", self.id + 1, self.id)
    }

    /// The table that it adds.
    fn new_table(self) -> Value {
        table(&format!("l{}", self.id), &[member("v", "i64")])
    }

    /// The id of the account that it adds.
    fn seed_id(self) -> u32 {
        900 + self.id as u32
    }
}

/// A commit of the project: the steps after the one that creates the tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Project(pub Vec<Change>);

impl Project {
    fn before(&self, at: usize) -> Self {
        Self(self.0[..at].to_vec())
    }

    /// The name of a table of accounts, and of its field with the value.
    pub fn names(&self, table: usize) -> [String; 2] {
        let last = |kind| {
            self.0
                .iter()
                .rfind(|it| (it.table, it.kind) == (table, kind))
        };
        let number = |kind| last(kind).map(|it| it.id.to_string()).unwrap_or_default();
        [
            format!("{}{}", ["a", "b"][table], number(Kind::RenameTable)),
            format!("v{}", number(Kind::RenameField)),
        ]
    }

    /// What it stores for each unit of an account's value.
    pub fn factor(&self, table: usize, id: u32) -> i64 {
        let scales = |it: &&Change| match it.kind {
            Kind::Scale | Kind::ScaleForGood => it.table == table,
            Kind::Fix => it.table == table && id.is_multiple_of(4),
            _ => false,
        };
        self.0
            .iter()
            .filter(scales)
            .map(|it| PRIMES[it.id])
            .product()
    }

    fn tables(&self) -> Vec<Value> {
        let mut tables: Vec<_> = (0..2)
            .map(|number| {
                let [name, value] = self.names(number);
                let mut table = table(&name, &[member(&value, "i64")]);
                table["indexes"] = json!([{"name": "by_value", "fields": [value]}]);
                table
            })
            .collect();
        let mut fields = vec![member("of", "u32")];
        for change in &self.0 {
            match change.kind {
                Kind::LookUp | Kind::Field => {
                    fields.push(member(&format!("c{}", change.id), json!({"option": "i64"})));
                }
                Kind::Fill | Kind::Table => tables.push(change.new_table()),
                _ => {}
            }
        }
        let mut orders = table("o", &fields);
        orders["references"] =
            json!([{"fields": ["of"], "table": self.names(0)[0], "on_delete": "cascade"}]);
        tables.push(orders);
        tables
    }

    /// Its plugin.
    pub fn version(&self, number: u32) -> Version {
        let creates: Vec<_> = Self::default().tables().iter().map(create).collect();
        let mut version = Version {
            number,
            tables: self.tables(),
            steps: vec![json!({"name": "0_initial", "checksum": "0", "tables": creates})],
            burn: 10_000,
            ..Version::default()
        };
        for (at, change) in self.0.iter().enumerate() {
            let table = self
                .before(at)
                .step(*change, &self.before(at + 1), &mut version.functions);
            version
                .steps
                .push(json!({"name": change.name(), "checksum": "0", "tables": [table]}));
        }
        version
    }

    /// The change of a table that leads to `next`. It adds the step's functions.
    fn step(&self, change: Change, next: &Self, functions: &mut Vec<Function>) -> Value {
        let ([name, value], [new_name, new_value]) =
            (self.names(change.table), next.names(change.table));
        let row = [member("id", "u32"), member(&value, "i64")];
        let mut function = |table: &str,
                            direction: &str,
                            [input, output]: [&[Value]; 2],
                            fields: &[(&str, String)]| {
            let step = format!("s{}", change.id);
            functions.push(Function {
                declaration: json!({"step": step, "table": table, "direction": direction, "input": {"record": input}, "output": {"record": output}}),
                fields: fields.iter().map(|it| (it.0.to_owned(), it.1.clone())).collect(),
                keeps: "(i64.const 1)".into(),
            });
        };
        match change.kind {
            Kind::Scale | Kind::ScaleForGood | Kind::Fix => {
                let mut factor = format!("(i64.const {})", PRIMES[change.id]);
                if change.kind == Kind::Fix {
                    factor = format!(
                        "(select {factor} (i64.const 1) (i64.eqz (i64.and {} (i64.const 3))))",
                        field("id")
                    );
                }
                let count = if change.kind == Kind::ScaleForGood {
                    1
                } else {
                    2
                };
                for (direction, operator) in &[("up", "mul"), ("down", "div_u")][..count] {
                    let code = format!("(i64.{operator} {} {factor})", field(&value));
                    function(&name, direction, [&row, &row[1..]], &[(&value, code)]);
                }
                json!({"table": name, "convert": true})
            }
            Kind::RenameField => {
                json!({"table": name, "rename": {&value: new_value}, "before": [row[1]], "after": [member(&new_value, "i64")]})
            }
            Kind::RenameTable => json!({"table": new_name, "renamed_from": name}),
            Kind::LookUp => {
                let ([parent, value], copy) = (self.names(0), format!("c{}", change.id));
                let input = [member(
                    "parent",
                    json!({"option": {"record": [member(&value, "i64")]}}),
                )];
                let output = [member(&copy, json!({"option": "i64"}))];
                function(
                    "o",
                    "up",
                    [&input, &output],
                    &[(&copy, field(&format!("parent.{value}")))],
                );
                function("o", "down", [&row[..1], &row[..1]], &[("id", field("id"))]);
                json!({"table": "o", "convert": true, "lookups": {"parent": {"table": parent, "fields": ["of"]}}, "after": output})
            }
            Kind::Fill => {
                let (new, output) = (
                    format!("l{}", change.id),
                    [member("id", "u32"), member("v", "i64")],
                );
                function(
                    &new,
                    "up",
                    [&row, &output],
                    &[("id", field("id")), ("v", field(&value))],
                );
                json!({"table": new, "action": "create", "key": ["id"], "fill_from": name, "after": output})
            }
            Kind::Table => create(&change.new_table()),
            Kind::Field => {
                json!({"table": "o", "after": [member(&format!("c{}", change.id), json!({"option": "i64"}))]})
            }
            Kind::Seed => {
                let id = change.seed_id();
                json!({"table": name, "seed": [{"id": id, value: self.factor(change.table, id).to_string()}]})
            }
        }
    }
}

/// A write of a client.
#[derive(Clone, Copy, Debug)]
pub enum Write {
    /// Sets the units of an account. It has the table, the id and the units.
    Account(usize, u32, i64),
    /// Deletes an account, with the rows that refer to it.
    Delete(usize, u32),
    /// Lets a row refer to an account of the first table.
    Order(u32, u32),
    /// Sets a row in the table of a step. It has the step's id, the row's id and the value.
    Row(usize, u32, i64),
    /// As `Order`, with the value 1 in the field of the step with this id.
    Note(usize, u32, u32),
}

/// The rows that the plugin must have.
#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The steps that have run.
    pub project: Project,
    /// The units of each account.
    accounts: [BTreeMap<u32, i64>; 2],
    /// The account of each row of `o`, and its copies by their steps.
    orders: BTreeMap<u32, (u32, BTreeMap<usize, i64>)>,
    /// The rows of the tables that steps have added, by these steps.
    filled: BTreeMap<usize, BTreeMap<u32, i64>>,
}

impl Model {
    /// A write that the rows allow, chosen by a random number.
    pub fn choose(&self, random: u64) -> Write {
        let [kind, table, id, other, units, ..] = random.to_le_bytes().map(u32::from);
        let (table, id) = (table as usize % 2, id % 12 + 1);
        let accounts: Vec<_> = self.accounts[0].keys().copied().collect();
        match kind % 8 {
            0 if self.accounts[table].len() > 2 => Write::Delete(table, id),
            1 | 2 if !accounts.is_empty() => {
                Write::Order(id, accounts[other as usize % accounts.len()])
            }
            _ => Write::Account(table, id, i64::from(units % 50 + 1)),
        }
    }

    /// A write to a table or a field that a step has added, if there is one.
    pub fn choose_new(&self, random: u64) -> Option<Write> {
        let [step, id, value, ..] = random.to_le_bytes();
        let is_new = |it: &&Change| matches!(it.kind, Kind::Fill | Kind::Table | Kind::Field);
        let all: Vec<_> = self.project.0.iter().filter(is_new).collect();
        let (step, id) = (
            all[usize::from(step).checked_rem(all.len())?],
            u32::from(id % 12 + 1),
        );
        Some(match step.kind {
            Kind::Field => Write::Note(step.id, id, *self.accounts[0].keys().next()?),
            // No account has such a value, so no step would make this row.
            _ => Write::Row(step.id, id, -1 - i64::from(value)),
        })
    }

    /// The rows of `o` that have a value in the field of a step, each with its account.
    pub fn notes(&self, step: usize) -> Vec<(u32, u32)> {
        let noted = self.orders.iter().filter(|it| it.1.1.contains_key(&step));
        noted.map(|(id, (of, _))| (*id, *of)).collect()
    }

    /// How many rows of the table of the step at this position its `fill` would not make again.
    pub fn unlike_fill(&self, at: usize) -> usize {
        let (change, before) = (self.project.0[at], self.project.before(at));
        let made = |id: &u32| {
            Some(self.accounts[change.table].get(id)? * before.factor(change.table, *id))
        };
        let rows = self.filled[&change.id].iter();
        rows.filter(|(id, value)| made(id) != Some(**value)).count()
    }

    /// The arguments of the command `write` for a version of its project.
    pub fn arguments(&self, version: &Version, write: Write) -> [Vec<u8>; 2] {
        match write {
            Write::Account(table, id, units) => {
                let ([name, value], factor) =
                    (self.project.names(table), self.project.factor(table, id));
                version.put(
                    &name,
                    &json!({"id": id, value: (units * factor).to_string()}),
                )
            }
            Write::Delete(table, id) => version.delete(&self.project.names(table)[0], id),
            Write::Order(id, of) => version.put("o", &json!({"id": id, "of": of})),
            Write::Row(step, id, value) => version.put(
                &format!("l{step}"),
                &json!({"id": id, "v": value.to_string()}),
            ),
            Write::Note(step, id, of) => {
                version.put("o", &json!({"id": id, "of": of, format!("c{step}"): "1"}))
            }
        }
    }

    /// Notes a write that has succeeded.
    pub fn write(&mut self, write: Write) {
        match write {
            Write::Account(table, id, units) => _ = self.accounts[table].insert(id, units),
            Write::Delete(table, id) => {
                self.accounts[table].remove(&id);
                self.orders.retain(|_, it| table != 0 || it.0 != id);
            }
            Write::Order(id, of) => drop(self.orders.insert(id, (of, BTreeMap::new()))),
            Write::Row(step, id, value) => {
                _ = self.filled.entry(step).or_default().insert(id, value);
            }
            Write::Note(step, id, of) => drop(self.orders.insert(id, (of, [(step, 1)].into()))),
        }
    }

    /// Notes that another commit has taken over. The steps of one must begin with those of the other.
    pub fn switch(&mut self, next: &Project) {
        for undone in self.project.0.iter().skip(next.0.len()) {
            self.orders
                .values_mut()
                .for_each(|it| _ = it.1.remove(&undone.id));
            // The rows of any other table come back with it.
            if undone.kind == Kind::Fill {
                self.filled.remove(&undone.id);
            }
        }
        for (at, change) in next.0.iter().enumerate().skip(self.project.0.len()) {
            let stored = |table: usize| -> BTreeMap<_, _> {
                let all = self.accounts[table].iter();
                all.map(|(id, units)| (*id, units * next.before(at).factor(table, *id)))
                    .collect()
            };
            let (first, own) = (stored(0), stored(change.table));
            match change.kind {
                Kind::LookUp => self
                    .orders
                    .values_mut()
                    .for_each(|it| _ = it.1.insert(change.id, first[&it.0])),
                Kind::Fill => drop(self.filled.insert(change.id, own)),
                Kind::Table => _ = self.filled.entry(change.id).or_default(),
                Kind::Seed => {
                    _ = self.accounts[change.table]
                        .entry(change.seed_id())
                        .or_insert(1);
                }
                _ => {}
            }
        }
        self.project = next.clone();
    }

    /// The rows of each table in the order of their keys, as typed JSON without absent fields.
    pub fn rows(&self) -> BTreeMap<String, Vec<Value>> {
        let mut tables = BTreeMap::new();
        for (number, accounts) in self.accounts.iter().enumerate() {
            let [name, value] = self.project.names(number);
            let row = |(id, units): (&u32, &i64)| json!({"id": id, &value: (units * self.project.factor(number, *id)).to_string()});
            tables.insert(name, accounts.iter().map(row).collect());
        }
        let has_run = |step: usize| self.project.0.iter().any(|it| it.id == step);
        for (step, rows) in self.filled.iter().filter(|it| has_run(*it.0)) {
            let rows = rows
                .iter()
                .map(|(id, value)| json!({"id": id, "v": value.to_string()}));
            tables.insert(format!("l{step}"), rows.collect());
        }
        let orders = self.orders.iter().map(|(id, (of, copies))| {
            let mut row = json!({"id": id, "of": of});
            for (step, value) in copies {
                row[format!("c{step}")] = value.to_string().into();
            }
            row
        });
        tables.insert("o".into(), orders.collect());
        tables
    }
}

/// Rows in typed JSON, as the model has them.
pub fn parse(rows: &[String]) -> Vec<Value> {
    let parse = |text: &String| {
        let mut row: serde_json::Map<_, _> = serde_json::from_str(text).unwrap();
        row.retain(|_, value| !value.is_null());
        row.into()
    };
    rows.iter().map(parse).collect()
}
