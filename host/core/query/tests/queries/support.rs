use std::cell::Cell;
use std::collections::BTreeMap;

use hostd_protocol::{PluginDescription, Rejection, RejectionCode};
use hostd_query::{MadeCursor, Queries, Query, QueryProblem, State, Stop, Usage};
use hostd_schema::{Dates, Fields, Layouts, Schema, Total, Type};
use hostd_store::{Layers, ReadSet, Revision, Store, Writes, space_prefix};
use serde_json::{Value, json};

/// A record type of `name: type` pairs. A type is JSON or a scalar's name, and `?` after it makes it optional.
pub(crate) fn record(fields: &str) -> Value {
    let field = |text: &str| {
        let (name, ty) = text.split_once(": ").unwrap();
        let (name, secret) = name
            .strip_prefix("secret ")
            .map_or((name, false), |it| (it, true));
        json!({"name": name.trim(), "type": self::ty(ty), "secret": secret})
    };
    json!({"record": fields.split("; ").filter(|it| !it.is_empty()).map(field).collect::<Vec<_>>()})
}

pub(crate) fn ty(text: &str) -> Value {
    match text.trim() {
        text if let Some(inner) = text.strip_suffix('?') => json!({"option": ty(inner)}),
        text if let Some(item) = text.strip_suffix("[]") => json!({"list": ty(item)}),
        text if text.contains(": ") => record(text),
        "money" => json!({"decimal": 2}),
        name if name.starts_with(char::is_uppercase) => json!({"ref": name}),
        text => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
    }
}

/// A blog, with an index of each kind.
pub(crate) fn blog() -> Value {
    let index = |name: &str, fields: &[&str]| json!({"name": name, "fields": fields});
    json!({"tables": [
        {"name": "users", "row": record("id: u32; name: text; bio: text?; secret token: text?; team: u32?"), "key": ["id"],
         "indexes": [{"name": "by_name", "fields": ["name"], "unique": true, "ignore_case": ["name"]}, index("by_team", &["team"])]},
        {"name": "posts", "key": ["id"], "references": [{"fields": ["author"], "table": "users"}],
         "row": record("id: u32; author: u32; editor: u32?; title: text; tags: text[]; price: money; state: State; score: f64; at: timestamp"),
         "indexes": [{"name": "by_author", "fields": ["author", "id"], "totals": {"depth": 1, "sums": ["price"]}}, index("by_tag", &["tags"]),
                     index("by_time", &["at"]), {"name": "edited", "fields": ["editor"], "where": [{"field": "editor", "is": "present"}]}]},
        {"name": "follows", "row": record("follower: u32; author: u32"), "key": ["follower", "author"]}],
      "types": {"State": {"enum": [{"name": "draft"}, {"name": "public"}]}, "User": record("id: u32; name: text")}})
}

/// A schema with one query.
pub(crate) struct Declared {
    schema: Schema,
    queries: Queries,
    arguments: Type,
    result: Type,
}

pub(crate) fn schema(document: &Value) -> Schema {
    let description = PluginDescription {
        name: "test".into(),
        version: "1".into(),
        summary: String::new(),
        state_version: 1,
        reads_state_versions: Vec::new(),
        migrates_state_versions: Vec::new(),
        migrates_by_key: false,
        commands: Vec::new(),
    };
    Schema::new(&description, Some(&document.to_string()))
        .and_then(Schema::with_host_tables)
        .unwrap()
}

/// `query` lacks its name, and may lack its arguments and what it returns.
pub(crate) fn declare(document: &Value, mut query: Value) -> Result<Declared, Box<QueryProblem>> {
    for (name, default) in [
        ("name", json!("q")),
        ("arguments", record("")),
        ("returns", json!("rows")),
    ] {
        query
            .as_object_mut()
            .unwrap()
            .entry(name)
            .or_insert(default);
    }
    let (schema, rows) = (schema(document), json!({"list": query["row"]}));
    let result = match query["returns"].as_str() {
        Some("one") => json!({"option": query["row"]}),
        Some("page") => {
            json!({"record": [{"name": "rows", "type": rows}, {"name": "next", "type": {"option": "text"}}]})
        }
        _ => rows,
    };
    let queries = Queries::new(
        &json!({"planner": 1, "queries": [query]}).to_string(),
        &schema,
    )?;
    let [arguments, result] =
        [query["arguments"].clone(), result].map(|it| serde_json::from_value(it).unwrap());
    Ok(Declared {
        schema,
        queries,
        arguments,
        result,
    })
}

/// The stored keys and values of rows by their tables, with index entries and totals.
pub(crate) fn stored(document: &Value, tables: &Value) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let schema = schema(document).into();
    let (layouts, space) = (Layouts::new(&schema), space_prefix(1));
    let (mut all, mut totals) = (BTreeMap::new(), BTreeMap::<_, Total>::new());
    for layout in layouts.all() {
        for row in tables[&layout.table().name]
            .as_array()
            .into_iter()
            .flatten()
        {
            let row = schema
                .encode_json(&layout.table().row, row, Dates::default())
                .unwrap();
            let (mut fields, mut key) = (Fields::default(), Vec::new());
            layout.split(&row, &mut fields).unwrap();
            layout.push_primary_key((&row, &fields), &mut key).unwrap();
            for order in &layout.orders[1..] {
                let entries = layout.index_keys(order, &key, &row).unwrap();
                all.extend(
                    entries
                        .iter()
                        .map(|entry| ([&space[..], entry].concat(), key.clone())),
                );
                if let Ok((groups, total)) = layout.groups(order, (&row, &fields), &space) {
                    for group in groups {
                        totals.entry(group).or_default().add(&total, 1);
                    }
                }
            }
            all.insert([&space[..], layout.prefix(), &key].concat(), row);
        }
    }
    all.extend(totals.into_iter().map(|(key, total)| (key, total.encode())));
    all
}

pub(crate) struct Data {
    layers: Layers,
    pub(crate) writes: Writes,
    pub(crate) reads_rows: bool,
    /// Whether a run has a read set.
    pub(crate) is_live: bool,
    pub(crate) fuel: u64,
    pub(crate) memory_bytes_max: usize,
    /// What the node's budget of reads has left.
    pub(crate) spare_bytes: Cell<usize>,
}

/// A result with what it took.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) json: Value,
    pub(crate) rows_read: u64,
    pub(crate) fuel: u64,
    pub(crate) reads: ReadSet,
    pub(crate) cursor: Option<MadeCursor>,
}

impl Data {
    pub(crate) fn new(stored: &BTreeMap<Vec<u8>, Vec<u8>>) -> Self {
        let mut layers = Layers::new(Store::in_memory().base());
        for (key, value) in stored {
            layers.set(key[..].into(), Some(value[..].into()), Revision::default());
        }
        Self {
            layers,
            writes: Writes::new(),
            reads_rows: false,
            is_live: true,
            fuel: 1 << 32,
            memory_bytes_max: 1 << 28,
            spare_bytes: usize::MAX.into(),
        }
    }

    pub(crate) fn run(&mut self, declared: &Declared, arguments: &Value) -> Result<Ran, String> {
        let Declared { schema, result, .. } = declared;
        let arguments = schema
            .encode_json(&declared.arguments, arguments, Dates::default())
            .unwrap();
        self.layers.reads = self.is_live.then(Box::default);
        let cursor = Cell::new(None);
        let on_cursor = |made| cursor.set(Some(made));
        let state = State {
            layers: &self.layers,
            writes: &self.writes,
            space_of: &|_| space_prefix(1),
            on_read: None,
            on_cursor: self.reads_rows.then_some(&on_cursor),
            references_hold: self.writes.is_empty(),
            reads_rows: self.reads_rows,
            memory_bytes_max: self.memory_bytes_max,
            reserve: &|bytes| {
                let left = self.spare_bytes.get().checked_sub(bytes);
                let full =
                    || Rejection::new(RejectionCode::MemoryExceeded, "the budget is used up");
                left.map(|left| self.spare_bytes.set(left)).ok_or_else(full)
            },
            page_bytes_max: 64 << 10,
        };
        let mut usage = Usage {
            fuel: self.fuel,
            rows_read: 0,
        };
        let bytes = declared
            .query()
            .run(&arguments, &state, &mut usage)
            .map_err(|stop| match stop {
                Stop::Refused(rejection) => rejection.to_string(),
                other => format!("{other:?}"),
            })?;
        Ok(Ran {
            json: schema.value_json(result, &bytes, Dates::default()).unwrap(),
            cursor: cursor.take(),
            rows_read: usage.rows_read,
            fuel: self.fuel - usage.fuel,
            reads: self
                .layers
                .reads
                .take()
                .unwrap_or_default()
                .into_inner()
                .finish(),
        })
    }
}

impl Declared {
    pub(crate) fn query(&self) -> &Query {
        &self.queries.all()[0]
    }
}
