//! The history of changes, and rollbacks to one of them. A rollback has a plan and a confirmation,
//! as a [deploy](crate::deploy) does.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::TimeNs;
use crate::deploy::{Confirmation, Item, Plan};
use crate::site::Digest;

/// What has made a change. The state keeps it, so its encoding is fixed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChangeKind {
    /// A deploy before cluster version 17, which did not record the changes by hand beside it.
    #[default]
    Earlier,
    /// A deploy of an application.
    Deploy,
    /// An installation, upgrade or removal of one plugin.
    Plugin,
    /// A rollback of an application, to the change with this number.
    Rollback(u64),
    /// A rollback of one plugin.
    PluginRollback,
}

impl ChangeKind {
    /// Whether it went back. By default, a rollback takes back the newest change of another kind.
    pub fn is_rollback(self) -> bool {
        matches!(self, Self::Rollback(_) | Self::PluginRollback)
    }
}

/// An entry of the history of changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastChange {
    /// Its position among all changes of the cluster, from 1. It is 0 before cluster version 17.
    pub number: u64,
    /// What has made it.
    pub kind: ChangeKind,
    /// Its date.
    pub time: TimeNs,
    /// Who has made it; empty if the cluster does not know.
    pub principal: String,
    /// `None` for a plugin that no application declared then.
    pub application: Option<String>,
    /// The items that it has changed.
    pub items: Vec<Item>,
    /// For each plugin among them, the component that ran before; `None` if none did.
    pub replaced: BTreeMap<String, Option<Digest>>,
}

/// What is rolled back. Without a named change, the target is the one before the newest deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The cluster's only application.
    Only,
    /// The application with this name.
    Application(String),
    /// The application that declares the plugin with this name.
    Plugin(String),
    /// The application of the change with this number, which is the target.
    Change(u64),
}

/// A request about a rollback. Repeating it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackRequest {
    /// What is rolled back.
    pub subject: Subject,
    /// Without it, the answer is [`Response::RollbackPlan`](crate::Response::RollbackPlan), and nothing changes. With it, the
    /// answer is the outcome of a [`Deployment`](crate::deploy::Deployment). Breaking changes are always allowed.
    pub confirmation: Option<Confirmation>,
}

/// What a rollback would do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackPlan {
    /// The application's name.
    pub application: String,
    /// Its environment after the rollback.
    pub environment: Option<String>,
    /// The date of the oldest change that is taken back.
    pub deployed_at: TimeNs,
    /// Who made that change.
    pub deployed_by: String,
    /// What it does.
    pub plan: Plan,
}
