//! A migration accounts for the data: nothing is lost, revived or changed unless its report says so.

mod cases;
mod model;
mod partial;
pub(crate) mod plugin;

use std::sync::Arc;

use hostd_machine::View;
use hostd_protocol::migration::{MigrationChange, MigrationReport, UpgradeOptions};
use hostd_protocol::{Command, Limits, Outcome, PluginInfo, TableQuery};
use serde_json::{Value, json};

use super::cluster::{Cluster, digest, upload};
use plugin::Version;

/// A record with an id and these optional texts.
pub(crate) fn record<'a>(fields: impl IntoIterator<Item = &'a &'a str>) -> Value {
    let fields = fields
        .into_iter()
        .map(|name| json!({"name": name, "type": {"option": "text"}}));
    let id = json!({"name": "id", "type": "u32"});
    json!({"record": std::iter::once(id).chain(fields).collect::<Value>()})
}

pub(crate) fn with_field(mut record: Value, name: &str, ty: Value) -> Value {
    record["record"]
        .as_array_mut()
        .unwrap()
        .push(json!({"name": name, "type": ty}));
    record
}

pub(crate) fn table(name: char, row: Value) -> Value {
    json!({"name": name, "row": row, "key": ["id"]})
}

/// A plugin that needs cluster version 13 only for its schema.
pub(super) fn with_timestamp() -> Vec<u8> {
    let row = with_field(record([]), "at", json!("timestamp"));
    let version = Version {
        state_version: 1,
        tables: vec![table('a', row)],
        ..Version::default()
    };
    version.component()
}

pub(crate) fn options(allow_data_loss: bool, keep_old_values: bool) -> UpgradeOptions {
    let mut options = UpgradeOptions::default();
    (options.allow_data_loss, options.keep_old_values) = (allow_data_loss, keep_old_values);
    options
}

pub(crate) fn migration(change: MigrationChange) -> Command {
    Command::Migration {
        principal: "admin".into(),
        change,
    }
}

pub(crate) fn cancel(plugin: &str) -> Command {
    migration(MigrationChange::Cancel {
        plugin: plugin.into(),
    })
}

fn write(pair: [Vec<u8>; 2]) -> Command {
    Command::Call {
        principal: "test".into(),
        plugin: None,
        command: "write".into(),
        arguments: pair.map(Into::into).into(),
        once: None,
    }
}

/// A cluster with the plugin `app`.
struct App(Cluster);

impl App {
    fn new(first: &Version) -> Self {
        let limits = Limits {
            fuel_per_command: 1_000_000,
            ..Limits::default()
        };
        Self(Cluster::with_limits(vec![first.component()], limits))
    }

    fn view(&self) -> Arc<View> {
        self.0.rig.machine.views().latest()
    }

    fn info(&self) -> PluginInfo {
        self.view().plugins().list().remove(0)
    }

    fn report(&self) -> MigrationReport {
        self.view()
            .plugins()
            .migration_report("app")
            .unwrap()
            .expect("a report")
    }

    /// The key and the value of a row, as the running version stores it.
    fn encode(&self, table: char, row: &Value) -> [Vec<u8>; 2] {
        let view = self.view();
        let (schema, dates) = (
            view.tables().schema_named("app").unwrap(),
            view.schema_dates(),
        );
        let table = schema.table(&table.to_string()).unwrap();
        let id = row["id"].to_string().replace('"', "");
        let key = [
            table.prefix(),
            schema.parse_key_text(table, &id, dates).unwrap(),
        ]
        .concat();
        [key, schema.encode_json(&table.row, row, dates).unwrap()]
    }

    fn put(&mut self, table: char, row: &Value) {
        self.0.one(write(self.encode(table, row))).unwrap();
    }

    fn delete(&mut self, table: char, row: &Value) {
        let [key, _] = self.encode(table, row);
        self.0.one(write([key, Vec::new()])).unwrap();
    }

    fn rows(&self, table: char) -> Vec<Value> {
        self.select(table, TableQuery::default())
    }

    fn select(&self, table: char, query: TableQuery) -> Vec<Value> {
        let query = TableQuery {
            plugin: "app".into(),
            table: table.into(),
            limit: 1_000,
            ..query
        };
        let page = self
            .view()
            .tables()
            .table_page("admin", &query)
            .unwrap()
            .unwrap();
        page.rows
            .iter()
            .map(|row| serde_json::from_str(row).unwrap())
            .collect()
    }

    fn begin(&mut self, component: &[u8], options: UpgradeOptions) -> Outcome {
        self.0.batch(upload(component));
        self.0.one(migration(MigrationChange::Activate {
            digest: digest(component),
            replace: true,
            options,
        }))
    }

    /// The error says why the version was refused, or why its migration has failed.
    fn upgrade(&mut self, version: &Version, options: UpgradeOptions) -> Result<(), String> {
        self.begin(&version.component(), options)
            .map_err(|refused| refused.message)?;
        self.0.work();
        self.info()
            .failed
            .map_or(Ok(()), |failed| Err(failed.reason))
    }
}
