//! The history of changes: what the last deploys, upgrades and rollbacks have replaced, and the
//! steps of a rollback that wait for a migration.
//!
//! Changes are numbered across the cluster, and stored in one list for each application. A plugin
//! that no application declares has a list of its own. So a busy application pushes out no changes
//! of another.
//!
//! The encodings and the numbers here are fixed by the cluster version.

use std::collections::{BTreeMap, BTreeSet};

use hostd_kernel::data::settings;
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::deploy::{Item, Step};
use hostd_protocol::outbox::{Endpoint, EndpointOptions};
use hostd_protocol::rollback::ChangeKind;
use hostd_protocol::site::Digest;
use hostd_protocol::{Policy, TimeNs};
use hostd_store::{Key, Layers, Revision, Table, decode_with, encode, encode_with};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::records;
use crate::outbox::endpoints;
use crate::{Fault, sites};

/// The length of a list before cluster version 17, and from then on.
pub(super) const DEPLOYS_MAX: usize = 5;
pub(super) const CHANGES_MAX: usize = 12;

/// The name of the list for a plugin that no application declares. No application has a space.
pub(super) fn own_list(plugin: &str) -> String {
    format!("plugin {plugin}")
}

/// Gives out the number of a change.
pub(super) fn next_number(layers: &mut Layers, revision: Revision) -> Result<u64, Fault> {
    let key = Table::System.key(&[b"last change"]);
    let number = layers.value::<u64>(&key)?.unwrap_or_default() + 1;
    layers.set_value(key, &number, revision);
    Ok(number)
}

/// One list of changes.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct History {
    /// The newest is last.
    pub(super) deploys: Vec<PastDeploy>,
    /// The run of the last complete rollback, by which a retry of it is recognised.
    pub(super) rolled_back: u64,
    pub(super) waiting: Option<Waiting>,
}

/// A change, together with the unfinished ones of its kind directly before it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct PastDeploy {
    /// It is 0 before cluster version 17. The numbers and kinds follow the list in its row.
    #[serde(skip)]
    pub(super) number: u64,
    #[serde(skip)]
    pub(super) kind: ChangeKind,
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
        let Some(row) = layers.get(&Self::key(application))? else {
            return Ok(Self::default());
        };
        let (mut history, labels): (Self, Option<Vec<_>>) = decode_with(&row.value)?;
        for (deploy, label) in history.deploys.iter_mut().zip(labels.unwrap_or_default()) {
            (deploy.number, deploy.kind) = label;
        }
        Ok(history)
    }

    pub(super) fn save(&self, layers: &mut Layers, application: &str, revision: Revision) {
        let labels: Vec<_> = self.deploys.iter().map(|it| (it.number, it.kind)).collect();
        let row = encode_with(self, self.is_numbered().then_some(&labels));
        layers.set(Self::key(application), Some(row.into()), revision);
    }

    pub(super) fn forget(layers: &mut Layers, list: &str, revision: Revision) -> Result<(), Fault> {
        if layers.revision(&Self::key(list))?.is_some() {
            layers.set(Self::key(list), None, revision);
        }
        Ok(())
    }

    /// Whether it is of cluster version 17. Its oldest change is then only a target.
    pub(super) fn is_numbered(&self) -> bool {
        self.deploys.iter().any(|it| it.number > 0)
    }

    /// Drops the oldest changes.
    pub(super) fn trim(&mut self) {
        let max = if self.is_numbered() {
            CHANGES_MAX
        } else {
            DEPLOYS_MAX
        };
        self.deploys.drain(..self.deploys.len().saturating_sub(max));
    }

    /// The digests of the sites to which rollbacks can return. They cannot go past a version that is no longer kept.
    pub(super) fn sites(&self, catalogue: &Catalogue) -> BTreeSet<Digest> {
        let (mut sites, mut lost) = (BTreeSet::new(), BTreeSet::new());
        // What a rollback has taken back is deleted, because it may have been deployed by mistake.
        let deploys = self.deploys.iter().filter(|it| !it.kind.is_rollback());
        // Within a deploy, plugins sort before sites.
        for value in deploys.rev().flat_map(|it| &it.values) {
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
    pub(super) fn is_in_force(&self, now: &Values<'_>) -> Result<bool, Fault> {
        for (item, before) in &self.values {
            // A user's new secret is set before any migration.
            let is_early = matches!(item, Item::User(_)) && before.is_some();
            if !is_early && now.get(item)? == *before {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A digest of what the steps of a rollback rely on: the present values of the items, and which applications declare them. It
    /// leaves out the version and the site of the plugin that migrates, which change with its takeover.
    pub(super) fn fingerprint(&self, now: &Values<'_>, migrating: &str) -> Result<Digest, Fault> {
        let (records, mut hasher) = (records(now.layers)?, blake3::Hasher::new());
        for item in self.values.keys() {
            if !matches!(item, Item::User(_))
                && !matches!(item, Item::Plugin(name) | Item::Site(name) if name == migrating)
            {
                let owners = records.values().filter(|it| it.items.contains(item));
                hasher.update(&encode(&(now.get(item)?, owners.count())));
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

impl Values<'_> {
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
