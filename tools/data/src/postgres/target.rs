//! One connection to the target. The table `_hostd_export` there says which tables are an export's, and which revision they
//! have. It changes in the transaction of their rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use hostd_protocol::rows::feed::FeedPage;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row};

use super::stop::Stop;
use super::table::{Column, Table, list, path};
use crate::DataError;
use crate::quoted;
use crate::source::Source;

/// Without changes the revision is stored this often. So `updated_at` shows that the follower lives, and it continues from a
/// recent entry.
const HEARTBEAT: Duration = Duration::from_millis(500);

/// A `regclass` tells a table from a later one with the same name, and stays right in a dump.
const STATE_COLUMNS: &str = "table_name text PRIMARY KEY, plugin text NOT NULL, cluster text NOT NULL, revision text NOT NULL,
    updated_at timestamptz NOT NULL, next_index bigint NOT NULL, relation regclass NOT NULL, shape text NOT NULL,
    columns text[] NOT NULL";

/// The tables that the feed can bring up to date.
#[derive(Default)]
pub(super) struct Kept {
    pub(super) names: BTreeSet<String>,
    /// The first log entry that their rows lack.
    pub(super) next_index: Option<u64>,
    /// Whether no table is to be loaded or removed.
    pub(super) is_all: bool,
}

/// A constraint that a load adds once all tables are at the same revision.
pub(super) struct Constraint {
    pub(super) statement: String,
    /// The beginning of the message if it fails.
    pub(super) context: String,
}

pub(super) struct Target {
    pub(super) client: Client,
    pub(super) schema: String,
    plugin: String,
    /// `None` if the export is of all tables.
    table: Option<String>,
    /// The path of `_hostd_export`.
    state: String,
    /// The first log entry that the committed or just loaded rows lack.
    pub(super) next_index: u64,
    pub(super) is_in_transaction: bool,
    /// What the open transaction adds before it commits.
    pub(super) constraints: Vec<Constraint>,
    committed: Instant,
}

impl Target {
    pub(super) fn new(client: Client, schema: &str, plugin: &str, table: Option<&str>) -> Self {
        Self {
            client,
            schema: schema.into(),
            plugin: plugin.into(),
            table: table.map(super::table::name),
            state: path(schema, "_hostd_export"),
            next_index: 0,
            is_in_transaction: false,
            constraints: Vec::new(),
            committed: Instant::now(),
        }
    }

    /// Excludes other exports of the same tables until the connection ends.
    pub(super) async fn lock(&self) -> Result<(), Stop> {
        let Self { schema, plugin, .. } = self;
        let all = lock_key(&[schema, plugin]);
        let query = match &self.table {
            None => format!("SELECT pg_try_advisory_lock({all})"),
            Some(table) => format!(
                "SELECT pg_try_advisory_lock_shared({all}) AND pg_try_advisory_lock({})",
                lock_key(&[schema, plugin, table])
            ),
        };
        if self.client.query_one(&query, &[]).await?.try_get(0)? {
            return Ok(());
        }
        self.client
            .batch_execute("SELECT pg_advisory_unlock_all()")
            .await?;
        Err(Stop::Transient(format!(
            "another export of {plugin} is writing to the schema {schema} (stop it, or choose another --schema)"
        )))
    }

    /// The rows of `_hostd_export` for the existing tables that this export may write, by name. Fails if another table is in
    /// the way of one of `tables`.
    pub(super) async fn owned(&self, tables: &[Table]) -> Result<BTreeMap<String, Row>, Stop> {
        let Self {
            schema,
            plugin,
            state,
            ..
        } = self;
        let mut owned = BTreeMap::new();
        if self.exists(state).await? {
            let query = format!(
                "SELECT * FROM {state} WHERE plugin = $1 AND table_name = coalesce($2, table_name)
                 AND relation = to_regclass(format('%I.%I', $3::text, table_name))"
            );
            for row in self
                .client
                .query(&query, &[plugin, &self.table, schema])
                .await?
            {
                owned.insert(row.try_get("table_name")?, row);
            }
        }
        for table in tables {
            if !owned.contains_key(&table.name) && self.exists(&table.path).await? {
                return Err(Stop::Other(DataError::Failed(format!(
                    "PostgreSQL has a table {schema}.{} that no export of {plugin} has made; rename it, or choose another --schema",
                    table.name
                ))));
            }
        }
        Ok(owned)
    }

    async fn exists(&self, path: &str) -> Result<bool, Stop> {
        let row = self
            .client
            .query_one("SELECT to_regclass($1) IS NOT NULL", &[&path])
            .await?;
        Ok(row.try_get(0)?)
    }

    /// Makes the schema, the enums of the tables and `_hostd_export`, unless they exist.
    pub(super) async fn prepare(&self, tables: &[Table]) -> Result<(), Stop> {
        let (client, schema) = (&self.client, &self.schema);
        // Exports of two tables may begin together.
        client
            .batch_execute(&format!(
                "BEGIN; SELECT pg_advisory_xact_lock({})",
                lock_key(&[schema])
            ))
            .await?;
        // `IF NOT EXISTS` would need the right to make one.
        if client
            .execute("SELECT FROM pg_namespace WHERE nspname = $1", &[schema])
            .await?
            == 0
        {
            client
                .batch_execute(&format!("CREATE SCHEMA {}", quoted(schema)))
                .await?;
        }
        for Column { ty, labels, .. } in tables.iter().flat_map(|it| &it.columns) {
            if let Some(labels) = labels
                && client
                    .execute("SELECT WHERE to_regtype($1) IS NULL", &[ty])
                    .await?
                    > 0
            {
                client
                    .batch_execute(&format!("CREATE TYPE {ty} AS ENUM ({labels})"))
                    .await?;
            }
        }
        let create = format!(
            "CREATE TABLE IF NOT EXISTS {} ({STATE_COLUMNS}); COMMIT",
            self.state
        );
        Ok(client.batch_execute(&create).await?)
    }

    /// The tables that are of this cluster, in their present shapes, and at the same revision.
    pub(super) async fn kept(&self, tables: &[Table], cluster: &str) -> Result<Kept, Stop> {
        let owned = self.owned(tables).await?;
        let index = |table: &Table| {
            let row = owned.get(&table.name)?;
            let has = |column: &str, value: &str| row.try_get(column).ok() == Some(value);
            let index = row.try_get("next_index").ok().map(i64::cast_unsigned);
            index.filter(|_| has("cluster", cluster) && has("shape", &table.shape))
        };
        let next_index = tables.iter().filter_map(index).max();
        let kept = tables
            .iter()
            .filter(|it| next_index.is_some() && index(it) == next_index);
        let names: BTreeSet<_> = kept.map(|it| it.name.clone()).collect();
        let filled = owned
            .values()
            .filter(|row| row.try_get("shape").ok() != Some(""));
        let is_all = filled.count() == tables.len() && names.len() == tables.len();
        Ok(Kept {
            names,
            next_index,
            is_all,
        })
    }

    /// Notes that a table has the rows of a read snapshot. `shape` is empty for one that the plugin no longer has.
    pub(super) async fn note_loaded(
        &self,
        name: &str,
        shape: &str,
        columns: &[String],
        source: &Source,
    ) -> Result<(), Stop> {
        self.forget(name).await?;
        let insert = format!(
            "INSERT INTO {} VALUES ($1, $2, $3, $4, now(), $5, to_regclass($6), $7, $8)",
            self.state
        );
        let (contents, path) = (source.contents(), path(&self.schema, name));
        let index = contents.until.index.cast_signed();
        self.client
            .execute(
                &insert,
                &[
                    &name,
                    &self.plugin,
                    &contents.cluster,
                    &source.revision(),
                    &index,
                    &path,
                    &shape,
                    &columns,
                ],
            )
            .await?;
        Ok(())
    }

    pub(super) async fn forget(&self, name: &str) -> Result<(), Stop> {
        let delete = format!("DELETE FROM {} WHERE table_name = $1", self.state);
        self.client.execute(&delete, &[&name]).await?;
        Ok(())
    }

    /// Writes a page of the feed. The transaction stays open until a page ends with a state that the cluster has had.
    pub(super) async fn apply(&mut self, tables: &[Table], page: &FeedPage) -> Result<(), Stop> {
        if !self.is_in_transaction {
            if page.tables.is_empty() && self.committed.elapsed() < HEARTBEAT {
                return Ok(());
            }
            self.client.batch_execute("BEGIN").await?;
            self.is_in_transaction = true;
        }
        for table in tables {
            if let Some(changes) = page.tables.get(&table.source.name) {
                let delete = |keys: &str| {
                    format!(
                        "DELETE FROM {} WHERE ({}) IN ({keys})",
                        table.path,
                        list("", table.key())
                    )
                };
                self.write(table, &table.key(), &changes.deleted, delete)
                    .await?;
                let all: Vec<_> = table.columns.iter().collect();
                self.write(table, &all, &changes.put, |rows| table.upsert(rows))
                    .await?;
            }
        }
        if page.next.is_consistent() && page.next.index >= self.next_index {
            self.commit(tables, page.next.index).await?;
        }
        Ok(())
    }

    /// Runs the statement that is made of a query for these rows. They are sent as one array for each column.
    async fn write(
        &self,
        table: &Table,
        columns: &[&Column],
        rows: &[impl AsRef<[u8]>],
        statement: impl FnOnce(&str) -> String,
    ) -> Result<(), Stop> {
        if rows.is_empty() {
            return Ok(());
        }
        let mut arrays = vec![Vec::new(); columns.len()];
        for row in rows {
            for (array, value) in arrays.iter_mut().zip(table.values(columns, row.as_ref())?) {
                array.push(value);
            }
        }
        let items = (1..)
            .zip(columns)
            .map(|(number, it)| format!("unnest(${number}::text[])::{}", it.ty));
        let statement = statement(&format!("SELECT {}", items.collect::<Vec<_>>().join(", ")));
        let arrays = arrays.iter().map(|array| array as &dyn ToSql);
        let written = self.client.execute_raw(&statement, arrays).await;
        written.map_err(|error| Stop::of(&format!("PostgreSQL, table {}", table.name), &error))?;
        Ok(())
    }

    async fn commit(&mut self, tables: &[Table], next_index: u64) -> Result<(), Stop> {
        let update = format!(
            "UPDATE {} SET next_index = $1, revision = ($1::bigint - 1)::text, updated_at = now()
             WHERE next_index = $2 AND relation IN (SELECT to_regclass(unnest($3::text[])))",
            self.state
        );
        let paths: Vec<_> = tables.iter().map(|table| &table.path).collect();
        let [new, old] = [next_index, self.next_index].map(u64::cast_signed);
        if self.client.execute(&update, &[&new, &old, &paths]).await? != tables.len() as u64 {
            return Err(Stop::Reload(
                "a table was dropped or replaced in PostgreSQL".into(),
            ));
        }
        self.constrain_and_commit().await?;
        (self.next_index, self.is_in_transaction, self.committed) =
            (next_index, false, Instant::now());
        Ok(())
    }

    pub(super) async fn constrain_and_commit(&mut self) -> Result<(), Stop> {
        if !self.constraints.is_empty() {
            // PostgreSQL alters no table whose rows have deferred checks pending.
            self.client
                .batch_execute("SET CONSTRAINTS ALL IMMEDIATE")
                .await?;
        }
        for Constraint { statement, context } in std::mem::take(&mut self.constraints) {
            let added = self.client.batch_execute(&statement).await;
            added.map_err(|error| Stop::of(&context, &error))?;
        }
        Ok(self.client.batch_execute("COMMIT").await?)
    }

    pub(super) async fn roll_back(&mut self) -> Result<(), Stop> {
        self.constraints.clear();
        if std::mem::take(&mut self.is_in_transaction) {
            self.client.batch_execute("ROLLBACK").await?;
        }
        Ok(())
    }
}

/// The number of an advisory lock.
fn lock_key(names: &[&str]) -> i64 {
    let hash = blake3::derive_key("hostd table export", names.join("\0").as_bytes());
    i64::from_le_bytes(std::array::from_fn(|byte| hash[byte]))
}
