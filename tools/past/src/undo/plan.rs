//! Decides for each row whether it is put back: only if it is as the command has left it, and still means the same.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_client::Client;
use hostd_client::write::Expect;
use hostd_data::DataError;
use hostd_data::source::{Source, SourceTable};
use hostd_protocol::past::{ChangeKind, Effects, RowChange, StoredChange};
use hostd_protocol::rows::read::KeyRange;
use hostd_protocol::{Consistency, Revision, database, hex};
use hostd_schema::{Dates, Schema, Secrets, StoredRow, changed_fields};
use serde_json::Value;

/// A row that the command has changed.
pub struct Row {
    pub(super) change: StoredChange,
    /// The schema of the command's time, with today's secrets too.
    pub(super) schema: Arc<Schema>,
    /// Whether it is put back.
    pub verdict: Verdict,
    /// The table's type and the stored row, as they are now.
    pub(super) fingerprint: u64,
    pub(super) expect: Expect,
}

/// What becomes of a row.
#[derive(Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It is put back.
    Undone,
    /// It is as before the command.
    Already,
    /// It stays, for this reason.
    Left(String),
    /// It could be put back, but stays because the undo would not be whole.
    Withheld,
}

impl Row {
    /// The reverse of what the command did to it. It has no secret.
    pub fn reverse(&self, dates: Dates) -> RowChange {
        let Self { change, schema, .. } = self;
        let table = schema.table(&change.table);
        let rows = [&change.new, &change.old].map(|value| {
            Some(StoredRow {
                schema,
                table: table?,
                value: value.as_ref()?,
            })
        });
        let key = table.and_then(|table| schema.key_words(table, &change.key, dates));
        RowChange {
            plugin: change.plugin.clone(),
            table: change.table.clone(),
            key: key.unwrap_or_else(|| vec![hex(&change.key)]),
            kind: match rows {
                [None, _] => ChangeKind::Inserted,
                [_, None] => ChangeKind::Deleted,
                _ => ChangeKind::Updated,
            },
            fields: changed_fields(rows, dates),
        }
    }

    /// Its plugin, perhaps with a database.
    pub fn plugin(&self) -> &str {
        &self.change.plugin
    }

    /// Whether both are in the same table.
    pub(super) fn is_beside(&self, other: &Self) -> bool {
        (&self.change.plugin, &self.change.table) == (&other.change.plugin, &other.change.table)
    }

    fn compare(&mut self, stored: Option<(Revision, &[u8])>) {
        let (revision, value) = stored.unzip();
        let [old, new] =
            [&self.change.old, &self.change.new].map(|row| row.as_ref().map(|it| &it[..]));
        self.expect = revision.map_or(Expect::Absent, Expect::Revision);
        self.verdict = match revision {
            _ if value == old => Verdict::Already,
            _ if value == new => Verdict::Undone,
            Some(revision) => changed_again(revision),
            None => Verdict::Left("deleted since".into()),
        };
    }
}

pub(super) fn changed_again(revision: Revision) -> Verdict {
    Verdict::Left(format!("changed again at {revision}"))
}

/// Leaves the inserted rows that are gone while other rows are still to be put back. What has deleted one may have moved its
/// content elsewhere, so it does not count as undone.
pub(super) fn leave_deleted(rows: &mut [Row]) {
    if rows.iter().any(|it| it.verdict == Verdict::Undone) {
        for row in rows {
            if row.verdict == Verdict::Already && row.expect == Expect::Absent {
                row.verdict = Verdict::Left("deleted since".into());
            }
        }
    }
}

/// Takes the rows out of `effects`, and compares them with those of `source`.
pub(super) async fn rows(
    client: &Client,
    source: &Source,
    effects: &mut Effects,
) -> Result<Vec<Row>, DataError> {
    let mut schemas = BTreeMap::new();
    for (name, json) in &effects.schemas {
        let mut schema: Schema = serde_json::from_str(json).map_err(|_| DataError::unexpected())?;
        // An archive may end before a field became secret.
        if let Some(now) = source.tables(name).unwrap_or_default().first() {
            Secrets::default().add(&mut schema, &Secrets::default().names(&now.schema));
        }
        schemas.insert(&**name, Arc::new(schema));
    }
    let mut rows = Vec::new();
    for change in std::mem::take(&mut effects.rows) {
        let schema = Arc::clone(
            schemas
                .get(database::split(&change.plugin).0)
                .ok_or_else(DataError::unexpected)?,
        );
        let verdict = Verdict::Left("its table is gone".into());
        rows.push(Row {
            change,
            schema,
            verdict,
            fingerprint: 0,
            expect: Expect::Absent,
        });
    }
    for rows in rows.chunk_by_mut(Row::is_beside) {
        let Ok(table) = source.table(&rows[0].change.plugin, &rows[0].change.table) else {
            continue;
        };
        let now = client
            .schema(&table.plugin, Consistency::Linearizable)
            .await?;
        if is_converted(&rows[0].schema, &now, &table.name) {
            for row in rows {
                row.verdict = Verdict::Left("its table was migrated since".into());
            }
        } else {
            compare(source, &table, rows).await?;
            check_types(&table, rows);
        }
    }
    Ok(rows)
}

/// Whether a migration may have given a table's rows another meaning. A version declares only its own conversions.
fn is_converted(then: &Schema, now: &Schema, table: &str) -> bool {
    let mut conversions = now
        .conversions
        .iter()
        .filter(|it| it.from.is_empty() || it.from.contains(&then.state_version))
        .peekable();
    let is_spared = then.state_version.checked_add(1) == Some(now.state_version)
        && conversions.peek().is_some()
        && conversions.all(|it| {
            let tables: Vec<_> = it.table.iter().chain(&it.tables).chain(&it.into).collect();
            (it.job.is_some() || !tables.is_empty()) && tables.iter().all(|it| *it != table)
        });
    let [old_key, key] = [then, now].map(|schema| schema.table(table).map(|it| &it.key));
    let [old_version, version] =
        [then, now].map(|it| it.table_versions.get(table).unwrap_or(&it.state_version));
    old_key != key || (old_version != version && !is_spared)
}

async fn compare(source: &Source, table: &SourceTable, rows: &mut [Row]) -> Result<(), DataError> {
    let row_type = table.schema.row_type(table.table());
    for row in &mut *rows {
        row.fingerprint = row_type;
        row.compare(None);
    }
    let mut scan = table.scan();
    scan.ranges = rows
        .iter()
        .map(|it| KeyRange::prefix(&it.change.key))
        .collect();
    (scan.with_keys, scan.with_revisions) = (true, true);
    let mut batches = source.read(scan);
    while let Some(batch) = batches.next().await? {
        for stored in batch.rows() {
            if let Ok(at) = rows.binary_search_by(|it| it.change.key[..].cmp(stored.key)) {
                rows[at].compare(Some((stored.revision, stored.value)));
            }
        }
    }
    Ok(())
}

/// Leaves the rows whose old bytes the table's present type would read as other values.
fn check_types(table: &SourceTable, rows: &mut [Row]) {
    let then = &rows[0].schema;
    if then
        .table(&table.name)
        .is_some_and(|it| then.row_type(it) == rows[0].fingerprint)
    {
        return;
    }
    let schemas = [then.revealing(), table.schema.revealing()];
    for row in rows.iter_mut().filter(|it| it.verdict == Verdict::Undone) {
        let Some(old) = &row.change.old else { continue };
        let [then, now] = schemas.each_ref().map(|it| {
            it.value_json(&it.table(&table.name)?.row, old, Dates::default())
                .ok()
        });
        if !then
            .zip(now)
            .is_some_and(|(then, now)| is_alike(&then, &now))
        {
            row.verdict =
                Verdict::Left("its old values do not fit the table's present type".into());
        }
    }
}

/// Whether two values differ only by removed fields, absent new ones, and wider numbers.
fn is_alike(then: &Value, now: &Value) -> bool {
    match (then, now) {
        (Value::Object(then), Value::Object(now)) => now
            .iter()
            .all(|(name, now)| is_alike(then.get(name).unwrap_or(&Value::Null), now)),
        (Value::Array(then), Value::Array(now)) => {
            then.len() == now.len() && then.iter().zip(now).all(|(then, now)| is_alike(then, now))
        }
        (Value::Number(number), Value::String(text))
        | (Value::String(text), Value::Number(number)) => number.to_string() == *text,
        _ => then == now || (then.is_f64() && now.is_f64()),
    }
}
