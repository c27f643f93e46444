//! The values that operators have given to the settings of plugins: one row for each, so a live query depends only on those
//! that it reads.
//!
//! A row keeps the type in which its value was written, and no upgrade rewrites it. Instead, a version that would read it as
//! another value is refused, and so is a value that a migrating version would. So a plugin gets the stored bytes as they are.
//!
//! Except for `commands`, `reads` and `imports`, it must not know: how plugins run, and who may change what.

pub(crate) mod imports;
pub mod staged;

use hostd_protocol::TimeNs;
use hostd_schema::{Finding, Report, Setting, SettingType, Settings, Severity};
use hostd_store::{Key, Layers, Revision, Span, Table, Writes, decode, decode_first, prefix_end};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::Fault;

/// The row of a setting that an operator has set.
#[derive(Serialize, Deserialize)]
pub struct Stored {
    /// In the value encoding. It comes first, so that `value` need not decode the rest.
    pub value: ByteBuf,
    /// See [`SettingType::to_stored`].
    ty: ByteBuf,
    /// A value that was set as a secret stays one, whatever later versions declare.
    pub is_secret: bool,
    /// Who has set it.
    pub principal: String,
    /// When it was set.
    pub time: TimeNs,
}

impl Stored {
    /// A value for this setting.
    pub fn new(setting: &Setting, value: Vec<u8>, principal: &str, time: TimeNs) -> Self {
        Self {
            value: value.into(),
            ty: setting.ty.to_stored().into(),
            is_secret: setting.secret,
            principal: principal.to_owned(),
            time,
        }
    }

    /// The type in which the value was written.
    pub fn ty(&self) -> Result<SettingType, Fault> {
        SettingType::from_stored(&self.ty).ok_or_else(|| Fault::Corrupt("setting row".into()))
    }
}

/// A plugin's name is its own until it is purged, also over migrations, which change its key spaces.
pub fn key(plugin: &str, name: &str) -> Key {
    Table::Setting.key(&[plugin.as_bytes(), b".", name.as_bytes()])
}

/// The value in force after the writes `staged`.
pub(crate) fn value(
    layers: &Layers,
    staged: &Writes,
    plugin: &str,
    setting: &Setting,
) -> Result<Vec<u8>, Fault> {
    match layers.get_with(staged, &key(plugin, &setting.name))? {
        Some(row) => Ok(decode_first::<ByteBuf>(&row)?.0.into_vec()),
        None => Ok(setting.default.clone()),
    }
}

/// The stored values of a plugin, sorted by name.
pub fn stored(layers: &Layers, plugin: &str) -> Result<Vec<(String, Stored)>, Fault> {
    let start = key(plugin, "");
    let mut all = Vec::new();
    for item in layers.rows(Span::new(&start, &prefix_end(&start)))? {
        let (key, row) = item?;
        let name = String::from_utf8_lossy(&key[start.len()..]).into_owned();
        all.push((name, decode(&row.value)?));
    }
    Ok(all)
}

/// Makes a stored value secret.
pub fn conceal(
    layers: &mut Layers,
    plugin: &str,
    name: &str,
    revision: Revision,
) -> Result<(), Fault> {
    if let Some(mut stored) = layers.value::<Stored>(&key(plugin, name))? {
        stored.is_secret = true;
        layers.set_value(key(plugin, name), &stored, revision);
    }
    Ok(())
}

/// Removes the values of a plugin that is purged.
pub(crate) fn forget(layers: &Layers, plugin: &str, writes: &mut Writes) -> Result<(), Fault> {
    for (name, _) in stored(layers, plugin)? {
        writes.insert(key(plugin, &name), None);
    }
    Ok(())
}

/// Removes the values that another version would misread.
pub fn forget_misread(layers: &Layers, plugin: &str, next: &Settings) -> Result<Writes, Fault> {
    let mut writes = Writes::new();
    for (name, stored) in stored(layers, plugin)? {
        let old = stored.ty()?;
        if next
            .get(&name)
            .is_some_and(|new| !new.ty.reads(&stored.value, &old))
        {
            writes.insert(key(plugin, &name), None);
        }
    }
    Ok(writes)
}

/// Adds to a report what the next version would make of the stored values.
pub(crate) fn check_upgrade(
    layers: &Layers,
    plugin: &str,
    running: Option<&Settings>,
    next: &Settings,
    component: [u8; 32],
    report: &mut Report,
) -> Result<(), Fault> {
    let staged = staged::of(layers, plugin)?.filter(|it| it.component == component);
    for (name, stored) in stored(layers, plugin)? {
        if staged
            .as_ref()
            .is_some_and(|it| it.rows.contains_key(&name))
        {
            continue;
        }
        let (old, reset) = (
            stored.ty()?,
            format!("hostctl plugin settings {plugin} --reset {name}"),
        );
        let (severity, change, advice) = match next.get(&name) {
            Some(new) if !new.ty.reads(&stored.value, &old) => (
                Severity::Misreads,
                format!(
                    "was set as {}, and the new {} does not hold that value",
                    old.name(),
                    new.ty.name()
                ),
                format!(
                    "set a value that both versions read, or run `{reset}` and set it again afterwards"
                ),
            ),
            None if running.is_some_and(|running| running.get(&name).is_some()) => (
                Severity::Breaks,
                "is removed, so the value that was set has no effect".to_owned(),
                format!("the value is kept for a rollback; to delete it, run `{reset}`"),
            ),
            _ => continue,
        };
        report.findings.push(Finding {
            severity,
            place: format!("setting {name}"),
            change,
            advice,
            callers: Vec::new(),
        });
        report.findings.sort_by_key(|finding| finding.severity);
    }
    Ok(())
}
