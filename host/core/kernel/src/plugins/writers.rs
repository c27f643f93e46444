//! Remembers in which shapes a plugin's rows were written, so that a version that would misread any of them is refused.
//!
//! A shape gets a row with the first write in it. The row stays until its table is empty or migrated.
//!
//! It must not know: how a version is activated, and what happens to one that is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_protocol::cluster_version::{
    VERSION_COLLECTION_STEPS, VERSION_LASTING_REMOVAL, VERSION_RELATIONS, VERSION_STEPS,
};
use hostd_protocol::migration::UpgradeOptions;
use hostd_schema::steps::{
    Chain, PLAIN_KEYS, PLAIN_KEYS_FROM, Work, collection_name, stored_prefix,
};
use hostd_schema::{
    COUNTER_TAG, Finding, INDEX_TAG, JOB_TAG, Language, Layouts, ROW_TAG, Report, SEQUENCE_TAG,
    Schema, Severity, Upgrade,
};
use hostd_store::{Key, Layers, Span, Table, Writes, prefix_end};

use super::catalogue::{Catalogue, Installed, Record};
use super::migrations::Moving;
use crate::Fault;
use crate::data::keyspace::databases::Database;
use crate::sandbox::{Engine, Plugin, Shape};

fn row_key(plugin: u32, shape: &Shape) -> Key {
    Table::Writer.key(&[&plugin.to_be_bytes(), &shape.prefix, &shape.digest])
}

/// Shapes that are known to have their rows, by plugin and digest. It spares each command a look-up for each table.
#[derive(Default)]
pub(crate) struct NotedShapes(BTreeSet<(u32, u128)>);

impl NotedShapes {
    #[inline]
    fn contains(&mut self, layers: &mut Layers, plugin: u32, shape: &Shape) -> bool {
        if layers.take_removal(Table::Writer) {
            self.0.clear();
        }
        self.0
            .contains(&(plugin, u128::from_le_bytes(shape.digest)))
    }

    fn has_row(&mut self, layers: &mut Layers, plugin: u32, shape: &Shape) -> Result<bool, Fault> {
        if !self.contains(layers, plugin, shape) {
            if layers.revision(&row_key(plugin, shape))?.is_none() {
                return Ok(false);
            }
            self.0.insert((plugin, u128::from_le_bytes(shape.digest)));
        }
        Ok(true)
    }
}

/// Adds the rows for shapes in which a command is the first to write to these databases of a plugin.
pub(crate) fn note(
    layers: &mut Layers,
    noted: &mut NotedShapes,
    plugin: u32,
    databases: &[Database],
    shapes: &[Shape],
    writes: &mut Writes,
) -> Result<(), Fault> {
    // Checking a shape is cheaper than finding the shape of a write.
    if shapes.len() <= 2 * writes.len()
        && shapes.iter().all(|it| noted.contains(layers, plugin, it))
    {
        return Ok(());
    }
    let (mut last, mut new) = (None::<&Shape>, Vec::new());
    for (key, write) in &*writes {
        let Some((_, own)) = write.as_ref().and_then(|_| key.split_first_chunk::<5>()) else {
            continue;
        };
        let is_noted = last.is_some_and(|last| own.starts_with(&last.prefix));
        let is_own = || databases.iter().any(|one| one.own_key(key).is_some());
        if matches!(own, [ROW_TAG | JOB_TAG, ..])
            && !is_noted
            && is_own()
            && let Some(shape) = shapes.iter().find(|shape| own.starts_with(&shape.prefix))
        {
            last = Some(shape);
            if !noted.has_row(layers, plugin, shape)? {
                new.push(shape);
            }
        }
    }
    for shape in new {
        writes.insert(row_key(plugin, shape), Some(shape.json.clone()));
    }
    Ok(())
}

/// Adds the row for the running version's shape of the table with this prefix.
pub fn note_table(installed: &Installed, prefix: &[u8], writes: &mut Writes) {
    note_shape(installed.id, &installed.plugin, prefix, writes);
}

/// The same for any version of the plugin with this id.
pub(crate) fn note_shape(plugin: u32, version: &Plugin, prefix: &[u8], writes: &mut Writes) {
    for shape in version.shapes().iter().filter(|it| it.prefix == prefix) {
        writes.insert(row_key(plugin, shape), Some(shape.json.clone()));
    }
}

/// The shapes in which a plugin has written, with their rows' keys.
fn all(layers: &Layers, plugin: u32) -> Result<Vec<(Key, Schema)>, Fault> {
    let start = Table::Writer.key(&[&plugin.to_be_bytes()]);
    let mut shapes = Vec::new();
    for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
        let (key, row) = item?;
        shapes.push((key, decode(&row.value)?));
    }
    Ok(shapes)
}

fn decode(json: &[u8]) -> Result<Schema, Fault> {
    serde_json::from_slice(json).map_err(|_| Fault::Corrupt("schema row".into()))
}

/// The shapes of the running version that have rows without a known writer: jobs from before there were schemas. That
/// version reads them, so they count as its own.
fn unnoted<'a>(
    layers: &Layers,
    record: &Record,
    running: Option<&'a Plugin>,
) -> Result<Vec<&'a Shape>, Fault> {
    let mut shapes = Vec::new();
    for shape in running.into_iter().flat_map(Plugin::shapes) {
        let noted = Table::Writer.key(&[&record.id.to_be_bytes(), &shape.prefix]);
        if !layers.has_rows(&noted, &prefix_end(&noted))?
            && record.has_rows(layers, &shape.prefix)?
        {
            shapes.push(shape);
        }
    }
    Ok(shapes)
}

/// Whether rows of a shape's table, or its jobs, exist.
fn is_in_use(layers: &Layers, record: &Record, shape: &Schema) -> Result<bool, Fault> {
    Shape::prefix_of(shape).map_or(Ok(false), |prefix| record.has_rows(layers, &prefix))
}

/// The shapes of all versions that have written rows that may still exist.
pub fn in_use(
    layers: &Layers,
    record: &Record,
    running: Option<&Plugin>,
) -> Result<Vec<Schema>, Fault> {
    let mut rows = all(layers, record.id)?;
    for shape in unnoted(layers, record, running)? {
        rows.push((row_key(record.id, shape), decode(&shape.json)?));
    }
    let mut writers = Vec::new();
    for (_, shape) in rows {
        if is_in_use(layers, record, &shape)? {
            writers.push(shape);
        }
    }
    Ok(writers)
}

fn kept_key(plugin: u32) -> Key {
    Table::KeptTables.key(&[&plugin.to_be_bytes()])
}

/// What is kept of the schema of a version that is removed: all that describes stored data.
pub(crate) fn kept_schema(schema: &Schema, cluster_version: u32) -> Schema {
    if cluster_version >= VERSION_LASTING_REMOVAL {
        return Schema {
            commands: Vec::new(),
            not_passwords: Vec::new(),
            table_versions: BTreeMap::new(),
            ..schema.clone()
        };
    }
    let mut kept = Schema {
        declared: schema.declared,
        ..Schema::default()
    };
    for part in schema.stored_parts() {
        kept.tables.extend(part.tables);
        kept.types.extend(part.types);
    }
    for (kept, table) in kept.tables.iter_mut().zip(&schema.tables) {
        kept.references.clone_from(&table.references);
    }
    kept
}

/// Stores a result of [`kept_schema`], or with `None` forgets it.
pub(crate) fn keep_tables(
    layers: &Layers,
    plugin: u32,
    kept: Option<&Schema>,
    writes: &mut Writes,
) -> Result<(), Fault> {
    let row = kept.map(|kept| serde_json::to_vec(kept).expect("a schema is JSON").into());
    if layers.get_with(writes, &kept_key(plugin))? != row {
        writes.insert(kept_key(plugin), row);
    }
    Ok(())
}

/// The schema of the version that runs, or what is kept of the one that ran last.
pub(crate) fn last_schema(
    layers: &Layers,
    catalogue: &Catalogue,
    record: &Record,
) -> Result<Arc<Schema>, Fault> {
    if let Some(running) = catalogue.by_id(record.id) {
        return Ok(Arc::clone(running.plugin.schema()));
    }
    let kept = layers
        .get(&kept_key(record.id))?
        .map(|row| decode(&row.value));
    Ok(Arc::new(kept.transpose()?.unwrap_or_default()))
}

/// How a version is to take over.
#[derive(Clone, Copy)]
pub struct Takeover<'a> {
    /// The version.
    pub next: &'a Plugin,
    /// Whether its conversions migrate the data.
    pub migrates: bool,
    /// The steps that do so instead.
    pub chain: Option<&'a Chain>,
    /// Those of a migration that accounts for the data.
    pub options: Option<UpgradeOptions>,
}

impl<'a> Takeover<'a> {
    /// The version's schema, with the conversions that would run.
    pub(crate) fn schema(self) -> &'a Schema {
        self.chain.map_or(self.next.schema(), |it| &it.schema)
    }
}

/// Compares a version with the one that runs or ran last, and with all that have written rows that may still exist.
pub fn check(
    engine: &Engine,
    layers: &Layers,
    catalogue: &Catalogue,
    takeover: Takeover<'_>,
    cluster_version: u32,
) -> Result<Report, Fault> {
    let Takeover {
        next,
        migrates,
        chain,
        options,
    } = takeover;
    let accounts = options.is_some();
    let name = &next.description().name;
    let Some(record) = catalogue.record(name) else {
        return Ok(Report::default());
    };
    let running = catalogue.get(name).map(|running| &*running.plugin);
    let writers = in_use(layers, record, running)?;
    let last = last_schema(layers, catalogue, record)?;
    let tags = [COUNTER_TAG, JOB_TAG, ROW_TAG, INDEX_TAG, SEQUENCE_TAG].map(|it| vec![it]);
    let has_other_rows = !migrates && has_rows_outside(layers, record, tags.to_vec())?;
    let typed = [&tags[..], &typed_prefixes(&last, chain)].concat();
    let mut has_timers = false;
    for database in record.databases() {
        let timers = Table::TimerById.key(&[&database.timers.to_be_bytes()]);
        let jobs = [&timers[..], &[JOB_TAG]].concat();
        has_timers |= layers.has_rows(&timers, &jobs)?
            || layers.has_rows(&prefix_end(&jobs), &prefix_end(&timers))?;
    }
    let upgrade = Upgrade {
        removed: running.is_none().then_some(&*last),
        knows_defaults: cluster_version >= VERSION_RELATIONS,
        running: catalogue.schema(name).map(|schema| &**schema),
        knows_steps: cluster_version >= VERSION_STEPS,
        knows_collections: cluster_version >= VERSION_COLLECTION_STEPS,
        chain,
        next: takeover.schema(),
        next_state_version: next.description().state_version,
        writers: &writers,
        state_version: record.state_version,
        migrates: migrates || chain.is_some(),
        accounts,
        erases: options.is_some_and(|options| !options.keep_old_values),
        // Older nodes know only this one, and a refusal is part of the state.
        language: if accounts {
            next.language()
        } else {
            Language::Rust
        },
        has_timers,
        has_requests: (engine.extensions.handler.as_ref())
            .map_or(Ok(false), |it| (it.is_awaited)(layers, name))?,
        has_other_rows,
        has_undeclared_rows: has_other_rows && has_rows_outside(layers, record, typed)?,
    };
    let mut report = upgrade.check();
    if let Some(running) =
        running.filter(|_| next.description().state_version == record.state_version)
    {
        lost_collections(layers, record, running, takeover, &mut report)?;
    }
    unset_counters(layers, record, chain, &mut report)?;
    crate::data::settings::check_upgrade(
        layers,
        name,
        running.map(|it| &*it.settings),
        &next.settings,
        next.digest(),
        &mut report,
    )?;
    Ok(report)
}

/// Finds the collections with data that only the running version names. One that is renamed
/// begins empty, so a counter would give out its numbers again.
fn lost_collections(
    layers: &Layers,
    record: &Record,
    running: &Plugin,
    Takeover { next, chain, .. }: Takeover<'_>,
    report: &mut Report,
) -> Result<(), Fault> {
    // An older build does not list the names that it uses without a declaration.
    let is_listed = !next.collections.is_empty() || !record.keeps(&next.digest());
    let used: BTreeSet<_> = next
        .collections
        .iter()
        .filter_map(|it| collection_name(it))
        .collect();
    for place in running.collections.iter().filter(|_| is_listed) {
        let Some(name) = collection_name(place) else {
            continue;
        };
        // A step that erases it has a finding of its own.
        let copying =
            chain.filter(|it| it.work_of(&name) == Work::Copy && it.old().table(&name).is_some());
        let new_name = copying.map_or(Some(&*name), |it| it.new_name(&name));
        if new_name.is_some_and(|it| !used.contains(it))
            && record.has_rows(layers, &stored_prefix(&name))?
            && report.findings.iter().all(|it| it.place != *place)
        {
            report.findings.push(Finding {
                severity: Severity::Breaks,
                place: place.clone(),
                change: match new_name.filter(|it| *it != name) {
                    Some(other) => format!("is renamed to {other}, which the new version does not use"),
                    None => "is removed or renamed, so its data cannot be read".into(),
                },
                advice: if chain.is_some_and(Chain::is_guarded) {
                    "its data stay for a later version that uses it".into()
                } else {
                    format!(
                        "keep its name, or rename it in a step: `hostctl migration new NAME --rename {name}=…`. Otherwise it \
                         begins empty, and a counter at 0"
                    )
                },
                callers: Vec::new(),
            });
        }
    }
    Ok(())
}

/// Finds the counters that steps convert, and that are at 0. No build can check their names.
fn unset_counters(
    layers: &Layers,
    record: &Record,
    chain: Option<&Chain>,
    report: &mut Report,
) -> Result<(), Fault> {
    let names = chain
        .iter()
        .flat_map(|chain| chain.work.keys().filter(|it| chain.new_name(it).is_some()));
    for name in names {
        let prefix = stored_prefix(name);
        if prefix.first() == Some(&COUNTER_TAG) && !record.has_rows(layers, &prefix)? {
            report.findings.push(Finding {
                severity: Severity::Warning,
                place: name.clone(),
                change: "is 0 in this cluster, so no step changes it".into(),
                advice: "if it should have a value, check its name in the step".into(),
                callers: Vec::new(),
            });
        }
    }
    Ok(())
}

/// What the keys of the collections begin with whose types a version declares, or that steps copy.
fn typed_prefixes(schema: &Schema, chain: Option<&Chain>) -> Vec<Vec<u8>> {
    let copied = chain
        .iter()
        .flat_map(|it| &it.work)
        .filter(|it| *it.1 == Work::Copy);
    let declared = schema.stored.keys().filter_map(|it| collection_name(it));
    let prefixes = |name: String| match &*name {
        PLAIN_KEYS => (PLAIN_KEYS_FROM..=u8::MAX).map(|it| vec![it]).collect(),
        _ => vec![stored_prefix(&name)],
    };
    declared
        .chain(copied.map(|it| it.0.clone()))
        .flat_map(prefixes)
        .collect()
}

/// Whether a plugin has a key that begins with none of these prefixes.
fn has_rows_outside(
    layers: &Layers,
    record: &Record,
    mut prefixes: Vec<Vec<u8>>,
) -> Result<bool, Fault> {
    prefixes.sort_unstable();
    let (mut gaps, mut start) = (Vec::new(), Vec::new());
    for prefix in &prefixes {
        gaps.extend((start < *prefix).then(|| (start.clone(), Some(&prefix[..]))));
        if *prefix != [u8::MAX] {
            start = start.max(prefix_end(prefix));
        }
    }
    gaps.extend(
        prefixes
            .last()
            .is_none_or(|it| *it != [u8::MAX])
            .then_some((start, None)),
    );
    for database in record.databases() {
        for (start, end) in &gaps {
            for (start, end) in database.ranges(&Layouts::default(), start, *end) {
                if layers.has_rows(&start, &end)? {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

/// The changes of these rows when a version takes over. `record` has the key spaces on which it runs.
pub(crate) fn take_over(
    layers: &Layers,
    record: &Record,
    next: &Plugin,
    migration: Option<(&Installed, &Moving)>,
) -> Result<Writes, Fault> {
    let transition = migration.map(|(installed, moving)| moving.transition(installed));
    let migrated_from = transition.and_then(|transition| transition.from);
    let accounting = migration.and_then(|(_, moving)| moving.row.accounting.as_ref());
    let is_rewritten =
        |prefix: &[u8]| accounting.is_some_and(|it| it.rewritten_table(prefix).is_some());
    let is_converted = |shape: &Schema| match (shape.tables.first(), shape.jobs.first()) {
        (Some(table), _) => {
            is_rewritten(&table.prefix())
                || transition.is_some_and(|it| it.is_converted(&table.name))
        }
        (None, Some(job))
            if transition.is_some_and(|it| it.is_converted(&format!("job/{}", job.name))) =>
        {
            true
        }
        (None, job) => transition
            .iter()
            .flat_map(|it| &it.new.conversions)
            .any(|one| {
                one.job.as_ref() == job.map(|job| &job.name)
                    && migrated_from.is_some_and(|version| one.converts(version))
            }),
    };
    let (mut writes, mut narrowed) = (Writes::new(), Vec::new());
    for (key, shape) in all(layers, record.id)? {
        let prefix = Shape::prefix_of(&shape).unwrap_or_default();
        let is_read = |it: &Chain| {
            shape
                .tables
                .iter()
                .any(|table| it.work_of(&table.name) == Work::Read)
        };
        let is_checked = migration.is_some_and(|(_, it)| match &it.chain {
            Some(chain) if it.row.partial.is_none() => is_read(chain),
            _ => it.row.passes(&prefix) && !it.row.replaces(&prefix),
        });
        let is_used = is_in_use(layers, record, &shape)?;
        if is_checked || is_converted(&shape) || !is_used {
            writes.insert(key, None);
        }
        if is_checked && is_used {
            narrowed.push((prefix, shape.narrowed(next.schema())));
        }
    }
    // Their rows are where they were, and have only such values as the next version reads.
    for (prefix, shape) in narrowed {
        let json = serde_json::to_vec(&shape).expect("a schema is JSON");
        let digest = blake3::hash(&json);
        let key = Table::Writer.key(&[&record.id.to_be_bytes(), &prefix, &digest.as_bytes()[..16]]);
        writes.insert(key, Some(json.into()));
    }
    // A migration may have written to any that it replaces.
    for shape in next
        .shapes()
        .iter()
        .filter(|shape| migrated_from.is_some() || is_rewritten(&shape.prefix))
        .filter(|shape| migration.is_some_and(|(_, it)| it.row.replaces(&shape.prefix)))
    {
        if record.has_rows(layers, &shape.prefix)? {
            writes.insert(row_key(record.id, shape), Some(shape.json.clone()));
        }
    }
    Ok(writes)
}

/// Removes the rows of a plugin whose state is purged.
pub(crate) fn forget(layers: &Layers, plugin: u32, writes: &mut Writes) -> Result<(), Fault> {
    writes.extend(all(layers, plugin)?.into_iter().map(|(key, _)| (key, None)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hostd_store::{Revision, Store, Value};

    #[test]
    fn a_shape_whose_row_was_removed_is_no_longer_noted() {
        let (store, mut noted) = (Store::in_memory(), NotedShapes::default());
        let mut layers = Layers::new(store.base());
        let shape = Shape {
            prefix: vec![ROW_TAG],
            digest: [1; 16],
            json: Value::default(),
        };
        for has_row in [false, true, false, true] {
            let writes = Writes::from([(row_key(1, &shape), has_row.then(Value::default))]);
            layers.merge(writes, Revision::default()).unwrap();
            assert_eq!(noted.has_row(&mut layers, 1, &shape).unwrap(), has_row);
            assert!(!noted.has_row(&mut layers, 2, &shape).unwrap());
        }
        layers.set(row_key(1, &shape), None, Revision::default());
        assert!(!noted.has_row(&mut layers, 1, &shape).unwrap());
    }
}
