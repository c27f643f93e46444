//! What data tools read of a view: its tables, and batches of their rows. The caller has checked that an admin asks.

use hostd_protocol::rows::read::{
    Batch, Contents, KeyRange, PluginTables, RANGES_MAX, Scan, TableState,
};
use hostd_protocol::text::{one_line, shortened};
use hostd_protocol::{Rejection, RejectionCode, Revision, database};
use hostd_schema::{Layout, Order, Projection, Schema};
use hostd_store::space_prefix;

use super::TablesReader;
use crate::Fault;
use crate::view::View;

/// A batch ends with the row that makes it this large.
const BATCH_BYTES: usize = 1 << 20;

/// It also ends when the node has read so many bytes for it. A look-up through an index counts as `SEEK_BYTES`.
const READ_BYTES: usize = 8 << 20;
const SEEK_BYTES: usize = 1 << 10;

/// A scan that asks for more rows of one range bypasses the block cache.
const CACHED_ROWS_MAX: u32 = 1024;

/// No record has more fields.
const FIELDS_MAX: usize = 1024;

impl TablesReader<'_> {
    /// Log index of the last checkpoint. Views with the same one share their memory.
    pub fn last_checkpoint(&self) -> Option<u64> {
        self.view.checkpoint
    }

    /// Its plugins and tables. `until` is the first revision that it lacks, if that may be inside its last entry.
    pub fn contents(&self, until: Option<Revision>) -> Result<Contents, Fault> {
        let mut plugins = Vec::new();
        for installed in self.view.catalogue.installed() {
            let whole = installed.plugin.schema();
            let schema = Schema {
                name: whole.name.clone(),
                version: whole.version.clone(),
                state_version: whole.state_version,
                tables: whole.tables.clone(),
                // The first command tells an import that the plugin is strict.
                commands: whole.commands[..usize::from(whole.is_strict())].to_vec(),
                types: whole.types.clone(),
                ..Schema::default()
            };
            let mut databases = Vec::new();
            for database in installed.databases.iter() {
                let tables = schema.tables.iter().map(|table| {
                    let space = space_prefix(database.space_of(&table.prefix()));
                    let key = [&space[..], &table.sequence_key()].concat();
                    let last = self.view.layers.get(&key)?;
                    Ok(TableState {
                        sequence: last
                            .and_then(|row| row.value.first_chunk().copied())
                            .map(i64::from_le_bytes),
                        rows: self
                            .view
                            .sizes
                            .get(&[&space[..], &table.prefix()].concat())
                            .map(|it| it.count),
                    })
                });
                databases.push(tables.collect::<Result<_, Fault>>()?);
            }
            plugins.push(PluginTables {
                name: installed.name.to_string(),
                schema: serde_json::to_string(&schema).expect("a schema is JSON"),
                limits: (*installed.limits).clone(),
                databases,
            });
        }
        plugins.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(Contents {
            cluster: self.view.cluster.clone().unwrap_or_default(),
            until: until.unwrap_or(Revision::start_of(
                self.view.position.map_or(0, |it| it.index + 1),
            )),
            date: self.view.date(self.view.time),
            time_correction_ns: self.view.schema_dates().0,
            plugins,
        })
    }

    /// The first batch of a scan, with or without secret fields.
    pub fn batch(&self, scan: &Scan, secrets: bool) -> Result<Result<Batch, Rejection>, Fault> {
        match Reader::new(self.view, scan, secrets) {
            Ok(reader) => reader.read(),
            Err(rejection) => Ok(Err(rejection)),
        }
    }
}

/// A scan whose names are resolved.
struct Reader<'a> {
    view: &'a View,
    scan: &'a Scan,
    schema: &'a Schema,
    layout: &'a Layout,
    order: &'a Order,
    space: [u8; 5],
    projection: Projection,
    batch: Batch,
    read_bytes: usize,
}

impl<'a> Reader<'a> {
    fn new(view: &'a View, scan: &'a Scan, secrets: bool) -> Result<Self, Rejection> {
        if scan.ranges.len() > RANGES_MAX
            || scan.fields.as_ref().is_some_and(|it| it.len() > FIELDS_MAX)
        {
            let message = format!("a scan has at most {RANGES_MAX} ranges and {FIELDS_MAX} fields");
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        let schema = view.tables().schema_named(&scan.plugin)?;
        let found = view.catalogue.get(&schema.name).and_then(|installed| {
            let number = database::split(&scan.plugin).1.unwrap_or(0);
            let layout = installed.plugin.layouts().named(&scan.table)?;
            let space = installed
                .databases
                .get(number as usize)?
                .space_of(layout.prefix());
            let order = layout.orders.get(usize::from(scan.order))?;
            // In a state of the past, only the schema has the secrets of today, and not the layout.
            Some((space, schema.table(&scan.table)?, layout, order))
        });
        let (space, table, layout, order) = found.ok_or_else(|| {
            let message = format!(
                "{0} has no such database, table or index; `hostctl data {0}` lists its tables",
                schema.name
            );
            Rejection::new(RejectionCode::NotFound, message)
        })?;
        // An older client does not see these properties in the schema, and would take the index for all rows in exact order.
        if let Some(index) = order.index.as_ref().filter(|index| !index.is_plain()) {
            let message = format!(
                "the index {} of {} is partial or ignores case, so it cannot be scanned; upgrade hostctl",
                index.name, table.name
            );
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        let mut sorted_by = table
            .key
            .iter()
            .chain(order.index.iter().flat_map(|it| &it.fields));
        let is_secret = |name: &&String| {
            schema
                .row_fields(table)
                .iter()
                .any(|it| it.secret && it.name == **name)
        };
        if !secrets && let Some(name) = sorted_by.find(is_secret) {
            let message = format!(
                "these rows of {} are sorted by the secret field {name}; add --secrets",
                table.name
            );
            return Err(Rejection::new(RejectionCode::PermissionDenied, message));
        }
        Ok(Self {
            view,
            scan,
            schema,
            layout,
            order,
            space: space_prefix(space),
            projection: Projection::new(schema, table, scan.fields.as_deref(), secrets),
            batch: Batch::of(scan),
            read_bytes: 0,
        })
    }

    fn read(mut self) -> Result<Result<Batch, Rejection>, Fault> {
        let (scan, layers) = (self.scan, &self.view.layers);
        let prefix = [&self.space[..], &self.order.prefix].concat();
        let is_long = scan.ranges.len() == 1 && scan.batch_rows > CACHED_ROWS_MAX;
        for range in &scan.ranges {
            let [start, end] = [&range.start, &range.end].map(|key| [&prefix[..], key].concat());
            let mut outcome = Ok(Ok(()));
            layers.visit(
                [&start, &end],
                scan.reverse,
                is_long,
                |key, revision, value| {
                    let key = &key[prefix.len()..];
                    if self.is_full() {
                        self.batch.rest = Some(rest(range, key, scan.reverse));
                        return false;
                    }
                    let added = match self.order.index {
                        None => Ok(self.add(key, revision, value)),
                        Some(_) => self.look_up(value),
                    };
                    if matches!(added, Ok(Ok(()))) {
                        return true;
                    }
                    outcome = added;
                    false
                },
            )?;
            if let Err(rejection) = outcome? {
                return Ok(Err(rejection));
            }
            if self.batch.rest.is_some() {
                break;
            }
            self.batch.finished += 1;
        }
        Ok(Ok(self.batch))
    }

    fn is_full(&self) -> bool {
        self.batch.count >= self.scan.batch_rows.max(1)
            || self.batch.bytes().len() >= BATCH_BYTES
            || self.read_bytes >= READ_BYTES
    }

    fn look_up(&mut self, primary_key: &[u8]) -> Result<Result<(), Rejection>, Fault> {
        self.read_bytes += SEEK_BYTES;
        let key = [&self.space[..], self.layout.prefix(), primary_key].concat();
        Ok(match self.view.layers.get_uncached(&key)? {
            Some(row) => self.add(primary_key, row.revision, &row.value),
            None => Err(self.unreadable(primary_key, "the index has it, but the table does not")),
        })
    }

    #[inline]
    fn add(&mut self, key: &[u8], revision: Revision, row: &[u8]) -> Result<(), Rejection> {
        self.read_bytes += key.len() + row.len();
        let pushed = self.batch.push(key, revision, |out| {
            self.projection.push(self.schema, row, out)
        });
        pushed.map_err(|error| self.unreadable(key, &error.to_string()))
    }

    #[cold]
    fn unreadable(&self, primary_key: &[u8], problem: &str) -> Rejection {
        let message = format!(
            "the row {}/{} cannot be read: {problem}; `hostctl table put` replaces it",
            self.scan.table,
            one_line(&shortened(&self.layout.key_text(primary_key), 64)),
        );
        Rejection::new(RejectionCode::Rejected("unreadable_row".into()), message)
    }
}

/// What is left of a range from a key on, with that key.
fn rest(range: &KeyRange, key: &[u8], reverse: bool) -> KeyRange {
    let mut rest = range.clone();
    if reverse {
        rest.end = [key, &[0]].concat();
    } else {
        rest.start = key.into();
    }
    rest
}
