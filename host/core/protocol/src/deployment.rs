//! The part of a [deploy](crate::deploy) that is in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::migration::MigrationChange;
use crate::outbox::OutboxChange;
use crate::settings::SettingsChange;
use crate::site::Publication;
use crate::{PluginChange, PolicyChange, Rule};

/// The code with which a [`Deployment`] is rejected if the cluster has changed since it was planned.
pub const OUTDATED: &str = "outdated";

/// The log's command for a deploy. No other command runs between its steps.
///
/// It ends at a step that is rejected, or that begins a migration, with the outcome of that step. The earlier steps stay in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The application's name.
    pub application: String,
    /// The number of changes of plugins, settings, rules, users and endpoints in the state for which it was planned. With any
    /// other number, it is rejected as [`OUTDATED`].
    pub changes_seen: u64,
    /// The steps.
    pub steps: Vec<Step>,
}

/// A step of a [`Deployment`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Records what the application declares, and the run that deploys it.
    Record(u64, BTreeSet<Item>),
    /// Makes the value of a setting secret. It has the names of the plugin and of the setting.
    Conceal(String, String),
    /// As [`Command::Plugin`](crate::Command::Plugin).
    Plugin(PluginChange),
    /// As [`Command::Migration`](crate::Command::Migration).
    Migration(MigrationChange),
    /// As [`Command::Settings`](crate::Command::Settings).
    Settings(Box<SettingsChange>),
    /// As [`Command::Policy`](crate::Command::Policy).
    Policy(PolicyChange),
    /// As [`Command::Outbox`](crate::Command::Outbox).
    Outbox(Box<OutboxChange>),
    /// Gives a version of a plugin its site.
    Site(Box<Publication>),
    /// Remembers the values of the items that this run changes, for a rollback. From cluster version 16 on.
    Remember(u64, BTreeSet<Item>),
    /// Ends the rollback of this run. Without [`Step::GoBack`], it forgets the last deploy. If an earlier step begins a migration, the steps after that one wait
    /// in the state, and are applied when it takes over. From cluster version 16 on.
    TakenBack(u64),
    /// Holds settings ready for the version of this plugin that a later step activates. From cluster version 17 on.
    Stage(String, Box<StagedSettings>),
    /// As [`Step::Remember`], for a rollback. From cluster version 17 on.
    GoBack {
        /// The run.
        run: u64,
        /// The number of the change to which it goes.
        to: u64,
        /// The items that it changes.
        items: BTreeSet<Item>,
    },
}

/// The settings that change when a version takes over. The state keeps them, so their encoding is fixed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StagedSettings {
    /// BLAKE3 of the version's component.
    pub component: [u8; 32],
    /// The new rows by the name of their setting; `None` resets it. `Debug` leaves them out, because they may be secret.
    pub rows: BTreeMap<String, Option<ByteBuf>>,
}

impl fmt::Debug for StagedSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.rows.keys()).finish()
    }
}

/// Something that an application can declare, without its value. The state keeps it, so its encoding is fixed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Item {
    /// The environment whose values the application has, by name. It exists only in the application's record.
    Environment(String),
    /// A plugin, by name.
    Plugin(String),
    /// A setting, by the names of its plugin and of itself.
    Setting(String, String),
    /// A limit, by the names of its plugin and of itself.
    Limit(String, String),
    /// An endpoint, by name.
    Endpoint(String),
    /// A user, by name.
    User(String),
    /// An access rule.
    Rule(Rule),
    /// A site, by the name of its plugin.
    Site(String),
}

impl Item {
    /// Its kind and its name, such as `setting` and `shop.fee`.
    pub fn words(&self) -> (&'static str, String) {
        match self {
            Self::Environment(name) => ("environment", name.clone()),
            Self::Plugin(name) => ("plugin", name.clone()),
            Self::Setting(plugin, name) => ("setting", format!("{plugin}.{name}")),
            Self::Limit(plugin, name) => ("limit", format!("{plugin}.{name}")),
            Self::Endpoint(name) => ("endpoint", name.clone()),
            Self::User(name) => ("user", name.clone()),
            Self::Rule(rule) => ("rule", rule.to_string()),
            Self::Site(plugin) => ("site", plugin.clone()),
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, name) = self.words();
        write!(formatter, "{kind} {name}")
    }
}
