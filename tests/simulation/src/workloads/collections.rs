//! Steps that convert a map, a list, a cell and a counter. An operator upgrades and rolls back while
//! writes go on. After each switch, the plugin must have exactly the acknowledged writes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use hostd_client::{CallOptions, Reply, UpgradeOptions};
use hostd_protocol::{PluginChange, hex};
use tokio::time::sleep;

use super::invariants::insist;
use super::{Boxed, User, Workload, lock};
use crate::chance::Chance;
use crate::fixtures::Fixtures;
use crate::world::{CLIENTS, World};

/// The operator. The client after it only reads, because a round can take longer than clients may go
/// without an answer.
pub(super) const OPERATOR: u64 = CLIENTS + 124;

const PLUGIN: &str = "poll";

/// The number of keys in the map. It is large enough that their migration needs several log
/// entries, so that writes and faults happen while it runs.
const PAGES: u64 = 500;

/// Compiles both versions.
pub(crate) fn prepare(fixtures: &mut Fixtures, plugins: &Path) -> Result<()> {
    fixtures.polls = fixtures.compile(plugins, &["poll.wasm", "poll-typed.wasm"])?;
    Ok(())
}

pub(super) struct Collections {
    versions: Vec<Arc<[u8]>>,
    /// `None` while a round has it, and after one that has not ended.
    model: Mutex<Option<Model>>,
    broken: Mutex<Option<String>>,
}

struct Model {
    chance: Chance,
    votes: BTreeMap<u64, i64>,
    notes: u64,
    writes: u64,
    rounds: usize,
}

impl Model {
    async fn call(&mut self, user: &User, command: &str, arguments: &[String]) -> Result<Reply> {
        self.writes += 1;
        let options = CallOptions {
            plugin: Some(PLUGIN.into()),
            key: Some(format!("{PLUGIN} {}", self.writes)),
            ..CallOptions::default()
        };
        Ok(insist(|| user.client.call_with(command, arguments, &options)).await?)
    }

    async fn vote(&mut self, user: &User, first: u64, count: u64) -> Result<()> {
        let votes = [-7, -1, 2, 30][self.chance.below(4) as usize];
        let arguments = [first.to_string(), count.to_string(), votes.to_string()];
        self.call(user, "vote", &arguments).await?;
        self.votes
            .extend((first..first + count).map(|page| (page, votes)));
        Ok(())
    }

    /// Both versions have these commands.
    async fn write(&mut self, user: &User) -> Result<()> {
        let page = self.chance.below(PAGES + 20);
        self.vote(user, page, 1).await?;
        self.notes += 1;
        self.call(user, "note", &[format!("note {page}")]).await?;
        Ok(())
    }

    async fn compare(&mut self, user: &User) -> Result<()> {
        let weighted: i64 = self.votes.iter().map(|it| *it.0 as i64 * it.1).sum();
        let expected = format!("{} {weighted} {1} {1}", self.votes.len(), self.notes);
        let found = self.call(user, "summary", &[]).await?;
        ensure!(
            found == Reply::Text(expected.clone()),
            "the collections have {found:?} in place of {expected}"
        );
        Ok(())
    }
}

impl Collections {
    pub(super) fn new(world: &World) -> Self {
        let model = Model {
            chance: Chance::new(world.seed, "collections"),
            votes: BTreeMap::new(),
            notes: 0,
            writes: 0,
            rounds: 0,
        };
        Self {
            versions: world.fixtures.polls.clone(),
            model: Mutex::new(Some(model)),
            broken: Mutex::default(),
        }
    }

    /// Installs the first version, or switches to the one that does not run.
    async fn round(&self, user: &User, model: &mut Model) -> Result<()> {
        let (client, is_first) = (&user.client, model.rounds == 0);
        let component = &self.versions[model.rounds % 2];
        let digest = *blake3::hash(component).as_bytes();
        let mut options = UpgradeOptions::default();
        (options.allow_breaking, options.reverts) =
            (true, !is_first && model.rounds.is_multiple_of(2));
        insist(|| async {
            client.upload(component, |_| {}).await?;
            client.activate_with(digest, true, options, |_| {}).await
        })
        .await?;
        if is_first {
            model.vote(user, 0, PAGES).await?;
            let limit = PluginChange::Limit {
                plugin: Some(PLUGIN.into()),
                values: vec![("fuel_per_command".into(), Some(1_000_000))],
            };
            insist(|| client.change_plugins(limit.clone())).await?;
        }
        loop {
            model.write(user).await?;
            let (all, _) = insist(|| client.plugins()).await?;
            match all.into_iter().find(|it| it.name == PLUGIN) {
                Some(plugin) if plugin.digest == Some(hex(&digest)) => break,
                Some(plugin) if plugin.migration.is_some() => {
                    user.counters.add("writes beside collections", 1);
                }
                other => bail!(
                    "the version has not taken over: {:?}",
                    other.and_then(|it| it.failed)
                ),
            }
        }
        user.counters
            .add("switches of collections", u64::from(!is_first));
        model.rounds += 1;
        model.compare(user).await
    }
}

impl Workload for Collections {
    fn name(&self) -> &'static str {
        "collections"
    }

    fn step(self: Arc<Self>, user: User) -> Boxed<User> {
        Box::pin(async move {
            let model = lock(&self.model).take_if(|_| user.number == OPERATOR);
            if let Some(mut model) = model {
                match self.round(&user, &mut model).await {
                    Ok(()) => *lock(&self.model) = Some(model),
                    Err(error) => *lock(&self.broken) = Some(error.to_string()),
                }
            } else {
                user.call("poll.status", &["none"], None).await;
            }
            sleep(Duration::from_millis(100)).await;
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)
    }
}
