//! Names of rows for people: the plugin, and the key as its users write it.

use std::collections::BTreeMap;

use hostd_kernel::plugins::catalogue::Record;
use hostd_kernel::plugins::migrations::Migration;
use hostd_protocol::database;
use hostd_store::Table;

use super::{Rows, RowsQuestion};
use crate::Fault;

/// The plugins of a state, by the numbers that keys have.
#[derive(Clone, Debug, Default)]
pub struct Names {
    plugins: BTreeMap<u32, String>,
    spaces: BTreeMap<u32, String>,
}

/// Where a row belongs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLocation {
    /// The table.
    pub table: String,
    /// The plugin, for what belongs to one.
    pub plugin: Option<String>,
    /// The key as the plugin has it. For the machine's own tables, a description.
    pub key: Vec<u8>,
}

impl Rows {
    /// The plugins of this state.
    pub fn names(&self) -> Result<Names, Fault> {
        let mut names = Names::default();
        self.each(Table::Catalogue, |key, value| {
            let record = Record::from_row(value)?;
            let name = String::from_utf8_lossy(key).into_owned();
            names.plugins.insert(record.id, name.clone());
            if let Some(logins) = record.host_space.map(crate::logins::Logins) {
                names.spaces.insert(logins.0, format!("{name} (logins)"));
            }
            for (number, one) in (0..).zip(record.databases()) {
                for space in one.spaces() {
                    names.spaces.insert(space, database::name(&name, number));
                }
                if one.timers != record.id {
                    names
                        .plugins
                        .insert(one.timers, database::name(&name, number));
                }
            }
            Ok(())
        })?;
        self.each(Table::Migration, |key, value| {
            let migration = Migration::from_row(value)?;
            let id = number(key).map(|(id, _)| id);
            if let Some(name) = id.and_then(|id| names.plugins.get(&id)) {
                for (number, space) in (0..).zip(migration.spaces()) {
                    names.spaces.insert(space, database::name(name, number));
                }
            }
            Ok(())
        })?;
        Ok(names)
    }

    fn each(
        &self,
        table: Table,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (start, end) = table.bounds();
        for item in self.base.rows(&start, Some(&end)) {
            let (key, row) = item?;
            visit(&key[1..], &row.value)?;
        }
        Ok(())
    }
}

impl RowsQuestion {
    /// The order in which differing tables are listed. Data of plugins comes first. The machine's
    /// running values come last, because they differ whenever anything else does.
    pub fn tables_in_order(mut tables: Vec<u8>) -> Vec<u8> {
        let rank = |table: u8| match table {
            table if table == Table::Data as u8 => 0,
            table if table == Table::System as u8 => 2,
            _ => 1,
        };
        tables.sort_by_key(|table| (rank(*table), *table));
        tables.dedup();
        tables
    }
}

impl Names {
    /// The table, plugin and key of a row.
    pub fn place(&self, key: &[u8]) -> RowLocation {
        let Some((&table, own)) = key.split_first() else {
            return place("unknown", None, key);
        };
        match table {
            table if table == Table::System as u8 => place("system", None, own),
            table if table == Table::Catalogue as u8 => place("catalogue", None, own),
            table if table == Table::Component as u8 => place("component", None, &hex(own)),
            table if table == Table::Session as u8 => place("session", None, &session(own)),
            table if table == Table::OnceKey as u8 => place("idempotency key", None, &hex(own)),
            table if table == Table::Delivery as u8 => place("delivery", None, &hex(own)),
            table if table == Table::TimerByTime as u8 => {
                let (due, rest) = own.split_at_checked(8).unwrap_or((&[], own));
                let (plugin, id) = owner(&self.plugins, rest);
                let words = [id, b" due ".as_slice(), &long(due)].concat();
                place("timer by time", plugin, &words)
            }
            table if table == Table::TimerById as u8 => {
                let (plugin, id) = owner(&self.plugins, own);
                place("timer", plugin, id)
            }
            table if table == Table::FailedTimer as u8 => {
                let (plugin, id) = owner(&self.plugins, own);
                place("failed timer", plugin, id)
            }
            table if table == Table::Data as u8 => {
                let (plugin, key) = owner(&self.spaces, own);
                place("data", plugin, key)
            }
            table if table == Table::Migration as u8 || table == Table::MigrationReport as u8 => {
                place("migration", owner(&self.plugins, own).0, b"")
            }
            table if table == Table::Writer as u8 || table == Table::KeptTables as u8 => {
                let (plugin, key) = owner(&self.plugins, own);
                place("schema", plugin, key)
            }
            table if table == Table::Sweep as u8 => {
                let (plugin, prefix) = owner(&self.spaces, own);
                place("dropped index", plugin, &hex(prefix))
            }
            table if table == Table::KeptIndexes as u8 => {
                place("indexes", owner(&self.plugins, own).0, b"")
            }
            table if table == Table::Setting as u8 => place("setting", None, own),
            table if table == Table::Zone as u8 => place("time zone", None, own),
            table if table == Table::Schedule as u8 => {
                let (plugin, command) = owner(&self.plugins, own);
                place("schedule", plugin, command)
            }
            table if table == Table::Upload as u8 => place("upload", None, &hex(own)),
            table if table == Table::Site as u8 => place("site", None, &hex(own)),
            table if table == Table::UploadPiece as u8 => place("upload piece", None, &hex(own)),
            _ => outbox(table, own).unwrap_or_else(|| place("unknown", None, key)),
        }
    }

    #[cfg(test)]
    pub(super) fn plugins_for_tests(&mut self, number: u32, name: &str) {
        self.plugins.insert(number, name.into());
        self.spaces.insert(number, name.into());
    }
}

/// A row of the outbox: its endpoint, and its plugin or number. Ordering keys may be private, and are left out.
fn outbox(table: u8, key: &[u8]) -> Option<RowLocation> {
    let tables = [
        (Table::Endpoint, "endpoint"),
        (Table::Backlog, "backlog"),
        (Table::Sender, "backlog"),
        (Table::Request, "request"),
        (Table::FailedRequest, "failed request"),
        (Table::ReadyRequest, "ready request at position"),
        (Table::Lane, "ordering key"),
        (Table::WaitingRequest, "waiting request"),
        (Table::OutboxVersion, "outbox counters"),
        (Table::Flow, "flow of requests"),
        (Table::FlowRequest, "request in a flow"),
        (Table::Run, "run of requests"),
        (Table::AttemptTimes, "first attempt of a request"),
    ];
    let (table, name) = tables.into_iter().find(|(one, _)| *one as u8 == table)?;
    let mut parts = key.splitn(2, |byte| *byte == 0);
    let (endpoint, rest) = (parts.next()?, parts.next().unwrap_or_default());
    Some(match table {
        Table::Request | Table::FailedRequest | Table::ReadyRequest => {
            place(name, None, &[endpoint, b" ", &long(rest)].concat())
        }
        Table::Sender | Table::Lane | Table::WaitingRequest => {
            let plugin = String::from_utf8_lossy(rest.split(|byte| *byte == 0).next()?);
            place(name, Some(plugin.into_owned()), endpoint)
        }
        _ => place(name, None, endpoint),
    })
}

/// The plugin whose number a key begins with, and the rest of the key.
fn owner<'a>(names: &BTreeMap<u32, String>, key: &'a [u8]) -> (Option<String>, &'a [u8]) {
    let Some((number, rest)) = number(key) else {
        return (None, key);
    };
    let unknown = || format!("number {number}");
    (
        Some(names.get(&number).cloned().unwrap_or_else(unknown)),
        rest,
    )
}

fn place(table: &str, plugin: Option<String>, key: &[u8]) -> RowLocation {
    RowLocation {
        table: table.into(),
        plugin,
        key: key.to_vec(),
    }
}

fn number(key: &[u8]) -> Option<(u32, &[u8])> {
    let (number, rest) = key.split_first_chunk()?;
    Some((u32::from_be_bytes(*number), rest))
}

/// A session's number, and the sequence number of one of its commands.
fn session(key: &[u8]) -> Vec<u8> {
    match key.split_at_checked(8) {
        Some((session, [])) => long(session),
        Some((session, sequence)) => {
            [long(session), b" command ".to_vec(), long(sequence)].concat()
        }
        None => hex(key),
    }
}

fn long(bytes: &[u8]) -> Vec<u8> {
    match bytes.try_into() {
        Ok(bytes) => u64::from_be_bytes(bytes).to_string().into_bytes(),
        Err(_) => hex(bytes),
    }
}

fn hex(bytes: &[u8]) -> Vec<u8> {
    hostd_protocol::hex(bytes).into_bytes()
}
