//! The settings of plugins, as operators see and change them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::TimeNs;
use crate::text::shortened;

/// Limit for the names and values of one [`SettingsChange`], in bytes.
pub const CHANGE_BYTES_MAX: usize = 1 << 20;

/// Limits for one line of a log: settings that it names, and characters of a name or a value.
const SHOWN_SETTINGS_MAX: usize = 32;
const SHOWN_CHARS_MAX: usize = 128;

/// Changes of one plugin's settings. They take effect together, or not at all.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    /// The plugin's name.
    pub plugin: String,
    /// The new values by name. Settings that are not named stay as they are.
    pub values: Vec<(String, SettingValue)>,
}

/// A new value of a setting. `Debug` leaves it out, because it may be secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingValue {
    /// Removes the stored value, so that the plugin's default holds.
    Default,
    /// As people type it: text without quotes, `250`, `90s`, JSON for a compound type, `null` for no optional value.
    Text(String),
    /// Typed JSON.
    Json(String),
}

/// A setting of a plugin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingInfo {
    /// Its name.
    pub name: String,
    /// Its type for people, such as `list<text>`.
    pub type_name: String,
    /// What it is for; may be empty.
    pub summary: String,
    /// The value in force as typed JSON; `None` if it is secret, or if no declaration says that it is not.
    pub value: Option<String>,
    /// The default as typed JSON; `None` whenever the value is.
    pub default: Option<String>,
    /// Who has set the value, and the date; `None` while the default holds.
    pub changed: Option<(String, TimeNs)>,
    /// Whether the running version declares it. If not, the value is kept for a rollback.
    pub is_declared: bool,
}

impl SettingsChange {
    /// About its size in the log.
    pub fn size_bytes(&self) -> usize {
        let values = self.values.iter();
        let sizes = values.map(|(name, value)| 4 + name.len() + value.text().map_or(0, str::len));
        self.plugin.len() + sizes.sum::<usize>()
    }

    /// One line for logs, such as `shop: fee=250 api_key=(not shown) greeting=(default)`.
    pub fn describe(&self, is_shown: impl Fn(&str) -> bool) -> String {
        let mut words = vec![format!("{}:", shortened(&self.plugin, SHOWN_CHARS_MAX))];
        for (name, value) in self.values.iter().take(SHOWN_SETTINGS_MAX) {
            let short = shortened(name, SHOWN_CHARS_MAX);
            words.push(match value.text() {
                None => format!("{short}=(default)"),
                Some(text) if is_shown(name) => {
                    format!("{short}={}", shortened(text, SHOWN_CHARS_MAX))
                }
                Some(_) => format!("{short}=(not shown)"),
            });
        }
        if let more @ 1.. = self.values.len().saturating_sub(SHOWN_SETTINGS_MAX) {
            words.push(format!("and {more} more"));
        }
        words.join(" ")
    }
}

impl SettingValue {
    fn text(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Text(text) | Self::Json(text) => Some(text),
        }
    }
}

impl fmt::Debug for SettingValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Default => "Default",
            Self::Text(_) => "Text(..)",
            Self::Json(_) => "Json(..)",
        })
    }
}
