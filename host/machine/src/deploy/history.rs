//! What the last deploys of an application have replaced, and the steps of a rollback that wait for a migration.
//!
//! The encodings and the numbers here are fixed by the cluster version.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::deploy::{Item, Step};
use hostd_protocol::outbox::{Endpoint, EndpointOptions};
use hostd_protocol::site::Digest;
use hostd_protocol::{Policy, TimeNs};
use hostd_store::{Key, Layers, Revision, Table, encode};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::records;
use crate::Fault;
use crate::data::settings;
use crate::outbox::endpoints;
use crate::plugins::catalogue::Catalogue;
use crate::sites;
use crate::state::State;

/// Finished deploys of one application that can be taken back.
pub(super) const DEPLOYS_MAX: usize = 5;

/// The way back of one application.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    /// The newest is last.
    pub(super) deploys: Vec<PastDeploy>,
    /// The run of the last complete rollback, by which a retry of it is recognised.
    pub(super) rolled_back: u64,
    pub(super) waiting: Option<Waiting>,
}

/// A deploy, together with the unfinished ones directly before it.
#[derive(Serialize, Deserialize)]
pub(super) struct PastDeploy {
    /// The last of these runs, with its principal and its time.
    pub(super) run: u64,
    pub(super) principal: String,
    pub(super) time: TimeNs,
    /// The time of the first of them.
    pub(super) began: TimeNs,
    pub(super) is_finished: bool,
    /// Whether the cluster had no access rules before.
    pub(super) was_open: bool,
    /// The items of the application's record before.
    pub(super) items: BTreeSet<Item>,
    /// The changed items with their values before; `None` for those that did not exist.
    pub(super) values: BTreeMap<Item, Option<Value>>,
}

/// The value of an item. It has no `Debug`, because it may be secret.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Value {
    /// The digest of a plugin's component, or of a site.
    Digest(Digest),
    /// The row of a setting.
    Setting(ByteBuf),
    Limit(u64),
    Endpoint(Box<(Endpoint, EndpointOptions)>),
    /// A rule, or a user without its secret.
    Exists,
}

/// The rest of a rollback, which is applied when the migration of `plugin` to `component` takes over.
#[derive(Serialize, Deserialize)]
pub(super) struct Waiting {
    pub(super) plugin: String,
    pub(super) component: Digest,
    pub(super) principal: String,
    pub(super) steps: Vec<Step>,
    /// [`PastDeploy::fingerprint`] when the migration began.
    pub(super) fingerprint: Digest,
}

impl History {
    fn key(application: &str) -> Key {
        Table::System.key(&[b"deploys of ", application.as_bytes()])
    }

    pub(super) fn of(layers: &Layers, application: &str) -> Result<Self, Fault> {
        Ok(layers.value(&Self::key(application))?.unwrap_or_default())
    }

    pub(super) fn save(&self, layers: &mut Layers, application: &str, revision: Revision) {
        layers.set_value(Self::key(application), self, revision);
    }

    /// The digests of the sites to which rollbacks can return. They cannot go past a version that is no longer kept.
    pub(super) fn sites(&self, catalogue: &Catalogue) -> BTreeSet<Digest> {
        let (mut sites, mut lost) = (BTreeSet::new(), BTreeSet::new());
        // Within a deploy, plugins sort before sites.
        for value in self.deploys.iter().rev().flat_map(|it| &it.values) {
            match value {
                (Item::Plugin(name), Some(Value::Digest(digest)))
                    if !catalogue.record(name).is_some_and(|it| it.keeps(digest)) =>
                {
                    lost.insert(name);
                }
                (Item::Site(name), Some(Value::Digest(digest))) if !lost.contains(name) => {
                    sites.insert(*digest);
                }
                _ => {}
            }
        }
        sites
    }
}

impl PastDeploy {
    /// Whether each item has another value by now, so that no step of the deploy is left.
    pub(super) fn is_in_force(&self, state: &State) -> Result<bool, Fault> {
        for (item, before) in &self.values {
            // A user's new secret is set before any migration.
            let is_early = matches!(item, Item::User(_)) && before.is_some();
            if !is_early && Values::of(state).get(item)? == *before {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A digest of what the steps of a rollback rely on: the present values of the items, and which applications declare them. It
    /// leaves out the version and the site of the plugin that migrates, which change with its takeover.
    pub(super) fn fingerprint(&self, state: &State, migrating: &str) -> Result<Digest, Fault> {
        let (records, mut hasher) = (records(&state.layers)?, blake3::Hasher::new());
        for item in self.values.keys() {
            if !matches!(item, Item::User(_))
                && !matches!(item, Item::Plugin(name) | Item::Site(name) if name == migrating)
            {
                let owners = records.values().filter(|it| it.items.contains(item));
                hasher.update(&encode(&(Values::of(state).get(item)?, owners.count())));
            }
        }
        Ok(*hasher.finalize().as_bytes())
    }
}

/// Reads the values of items, in the machine's state or in a view.
pub(super) struct Values<'a> {
    pub(super) layers: &'a Layers,
    pub(super) catalogue: &'a Catalogue,
    pub(super) policy: &'a Policy,
}

impl<'a> Values<'a> {
    pub(super) fn of(state: &'a State) -> Self {
        Self {
            layers: &state.layers,
            catalogue: &state.catalogue,
            policy: &state.policy,
        }
    }

    pub(super) fn get(&self, item: &Item) -> Result<Option<Value>, Fault> {
        let record = |plugin| self.catalogue.record(plugin);
        Ok(match item {
            Item::Environment(_) => None,
            Item::Plugin(plugin) => record(plugin).and_then(|it| it.active).map(Value::Digest),
            Item::Site(plugin) => sites::last_digest(self.layers, plugin)?.map(Value::Digest),
            Item::Setting(plugin, name) => {
                let row = self.layers.get(&settings::key(plugin, name))?;
                row.map(|it| Value::Setting(it.value.to_vec().into()))
            }
            Item::Limit(plugin, name) => {
                let mut limits = record(plugin).into_iter().flat_map(|it| &it.limits);
                limits.find(|it| it.0 == *name).map(|it| Value::Limit(it.1))
            }
            Item::Endpoint(name) => {
                let options = endpoints::options(self.layers, name)?.unwrap_or_default();
                let endpoint = endpoints::settings(self.layers, name)?;
                endpoint.map(|it| Value::Endpoint(Box::new((it, options))))
            }
            Item::User(name) => self.policy.users.get(name).map(|_| Value::Exists),
            Item::Rule(rule) => {
                let grants = self.policy.rules.get(&rule.identity);
                (grants.is_some_and(|it| it.contains(&rule.grant))).then_some(Value::Exists)
            }
        })
    }
}

/// The plugin that an item is, or belongs to.
pub(super) fn plugin_of(item: &Item) -> Option<&String> {
    match item {
        Item::Plugin(plugin)
        | Item::Setting(plugin, _)
        | Item::Limit(plugin, _)
        | Item::Site(plugin) => Some(plugin),
        Item::Environment(_) | Item::Endpoint(_) | Item::User(_) | Item::Rule(_) => None,
    }
}
