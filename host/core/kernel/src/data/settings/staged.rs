//! The settings that a deploy holds ready for a version that has not taken over yet. Only its migration reads them, so the
//! running version keeps its own values, also if the migration fails.

use std::collections::BTreeMap;

use hostd_protocol::deploy::StagedSettings;
use hostd_store::{Key, Layers, Revision, Table, Writes};

use crate::Fault;
use crate::data::settings;

fn key() -> Key {
    Table::System.key(&[b"staged settings"])
}

/// By the name of their plugin.
fn all(layers: &Layers) -> Result<BTreeMap<String, StagedSettings>, Fault> {
    Ok(layers.value(&key())?.unwrap_or_default())
}

/// The settings that wait for a plugin's next version.
pub fn of(layers: &Layers, plugin: &str) -> Result<Option<StagedSettings>, Fault> {
    Ok(all(layers)?.remove(plugin))
}

/// The changes of a plugin's rows at the takeover.
pub fn writes(layers: &Layers, plugin: &str) -> Result<Writes, Fault> {
    let mut writes = Writes::new();
    for (name, row) in of(layers, plugin)?.into_iter().flat_map(|it| it.rows) {
        writes.insert(
            settings::key(plugin, &name),
            row.map(|it| it.into_vec().into()),
        );
    }
    Ok(writes)
}

/// Replaces the staged settings of a plugin.
pub fn stage(
    layers: &mut Layers,
    plugin: &str,
    staged: StagedSettings,
    revision: Revision,
) -> Result<(), Fault> {
    let mut all = all(layers)?;
    all.insert(plugin.to_owned(), staged);
    layers.set_value(key(), &all, revision);
    Ok(())
}

/// Applies the settings whose version has taken over, and drops those whose version never will. `active` and `migrating` give the
/// component that a plugin runs, and the one to which it migrates.
pub fn settle(
    layers: &mut Layers,
    active: impl Fn(&str) -> Option<[u8; 32]>,
    migrating: impl Fn(&str) -> Option<[u8; 32]>,
    revision: Revision,
) -> Result<(), Fault> {
    let mut all = all(layers)?;
    let has_ended =
        |plugin: &String, staged: &mut StagedSettings| migrating(plugin) != Some(staged.component);
    let ended: Vec<_> = all.extract_if(.., has_ended).collect();
    for (plugin, staged) in &ended {
        if active(plugin) == Some(staged.component) {
            let writes = writes(layers, plugin)?;
            layers.merge(writes, revision)?;
        }
    }
    if !ended.is_empty() {
        layers.set_value(key(), &all, revision);
    }
    Ok(())
}
