//! Deploys: an [`Application`] is compared with the cluster, and the confirmed [`Plan`] is applied.
//!
//! The node that answers makes the plan, from one state. To apply it, the node plans again, checks that the result has only
//! confirmed changes, and logs a [`Deployment`]. So a request can be repeated at any time, and on any node.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use crate::deployment::{Deployment, Item, OUTDATED, StagedSettings, Step};
use crate::migration::UpgradeOptions;
use crate::outbox::{Endpoint, EndpointOptions};
use crate::settings::SettingValue;
use crate::site::{Digest, Site};
use crate::{Candidate, PluginDescription, Rule};

/// What an application declares.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    /// The name under which the cluster records what it has declared.
    pub name: String,
    /// The environment whose values these are.
    pub environment: Option<String>,
    /// Its plugins.
    pub plugins: Vec<DeclaredPlugin>,
    /// Its access rules.
    pub rules: BTreeSet<Rule>,
    /// Its endpoints.
    pub endpoints: Vec<(Endpoint, EndpointOptions)>,
    /// BLAKE3 of each user's secret.
    pub users: BTreeMap<String, [u8; 32]>,
}

/// A plugin of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredPlugin {
    /// The name that its component must have.
    pub name: String,
    /// Its code. To apply a plan, it must be stored.
    pub component: Candidate,
    /// Its settings.
    pub settings: BTreeMap<String, SettingValue>,
    /// The settings that are never shown, even if the plugin does not mark them as secret.
    pub secrets: BTreeSet<String>,
    /// Its own limits.
    pub limits: BTreeMap<String, u64>,
    /// Its site. To apply a plan, the pieces of the files must be stored.
    pub site: Option<Site>,
}

impl DeclaredPlugin {
    /// A plugin without settings, limits and site.
    pub fn new(name: impl Into<String>, component: Candidate) -> Self {
        Self {
            name: name.into(),
            component,
            settings: BTreeMap::new(),
            secrets: BTreeSet::new(),
            limits: BTreeMap::new(),
            site: None,
        }
    }
}

/// What a deploy does to an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Makes it.
    Add,
    /// Gives it another value.
    Change,
    /// Removes it. A plugin's data stays.
    Remove,
    /// Only records that the application declares it: it exists with the declared value.
    Adopt,
    /// Only records that the application no longer declares it: it is gone, or another application declares it.
    Release,
    /// Nothing, although it is no longer declared: removing it would lose data. A later deploy removes it.
    Defer,
}

impl Action {
    /// Its name in logs and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Change => "change",
            Self::Remove => "remove",
            Self::Adopt => "adopt",
            Self::Release => "release",
            Self::Defer => "defer",
        }
    }
}

/// The value of an item, as it may be shown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shown {
    /// A version, a number, or typed JSON.
    Text(String),
    /// A secret.
    Secret,
    /// The settings of an endpoint.
    Endpoint(Box<(Endpoint, EndpointOptions)>),
}

/// One line of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// What happens.
    pub action: Action,
    /// To what.
    pub item: Item,
    /// The value in the cluster, if it has one.
    pub before: Option<Shown>,
    /// The declared value, if it has one.
    pub after: Option<Shown>,
    /// A reason or a consequence; may be empty.
    pub note: String,
}

/// What a deploy would do. It contains no secret, apart from the URLs of endpoints, which admins can list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The run that has changed the application last; 0 if none has.
    pub last_run: u64,
    /// The changes, sorted by item.
    pub changes: Vec<Change>,
    /// The versions that are activated, in their order.
    pub versions: Vec<Version>,
    /// The calls between plugins that work now and would fail: a `hostd_schema::Report` as JSON.
    pub broken_calls: String,
    /// Why it cannot be applied.
    pub problems: Vec<String>,
    /// What the operator should know.
    pub warnings: Vec<String>,
    /// The pieces of files that must be uploaded before it is applied.
    pub missing_pieces: Vec<Digest>,
}

impl Plan {
    /// Whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.changes.iter().all(|it| it.action == Action::Defer)
    }
}

/// A version of a plugin that a plan activates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// What it says about itself.
    pub description: PluginDescription,
    /// BLAKE3 of its component.
    pub digest: [u8; 32],
    /// Its check against the stored data, and against the plugins and rules after the deploy: a `hostd_schema::Report` as JSON.
    pub report: String,
    /// Whether a dry run can try it now: another version runs, and no earlier step has to make way for it.
    pub can_be_tried: bool,
}

/// An operator's consent to a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// A random number other than 0, which identifies this run.
    pub run: u64,
    /// [`Plan::last_run`].
    pub last_run: u64,
    /// [`Plan::changes`].
    pub changes: Vec<Change>,
    /// Versions and rules may break callers.
    pub allow_breaking: bool,
    /// What upgrades may do to stored data.
    pub options: UpgradeOptions,
    /// [`UpgradeOptions::skip_invariants`], which is not part of their encoding.
    pub skip_invariants: bool,
}

/// A request about a deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployRequest {
    /// What the cluster is to have.
    pub application: Application,
    /// Without it, the answer is [`Response::Plan`](crate::Response::Plan), and nothing changes. With it, the answer is the
    /// outcome of a [`Deployment`].
    pub confirmation: Option<Confirmation>,
}
