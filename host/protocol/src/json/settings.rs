//! The settings of a plugin as JSON.

use std::fmt::Display;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::operations::date;
use crate::settings::SettingInfo;

/// A setting. A secret one has `null` for its value and its default.
pub fn of_setting<D: Display>(setting: &SettingInfo, format: fn(SystemTime) -> D) -> Value {
    let parsed = |json: Option<&str>| json.and_then(|it| serde_json::from_str::<Value>(it).ok());
    let changed = setting.changed.as_ref();
    json!({
        "name": setting.name,
        "type": setting.type_name,
        "summary": setting.summary,
        "value": parsed(setting.value.as_deref()),
        "default": parsed(setting.default.as_deref()),
        "secret": setting.value.is_none(),
        "set": changed.is_some(),
        "declared": setting.is_declared,
        "changed": changed.map(|(_, time)| date(*time, format)),
        "changed_by": changed.map(|(principal, _)| principal),
    })
}
