//! Named steps of migrations beside a model. An operator deploys commits that are several steps apart, and rolls them back,
//! while writes go on. Each step must take effect exactly once, on every row.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use books::{Change, Kind, Model, Project, Version, Write};
use hostd_client::{CallError, CallOptions, RejectionCode, TableQuery, UpgradeOptions};
use hostd_protocol::{PluginChange, hex};
use tokio::time::sleep;

use super::invariants::insist;
use super::{Boxed, User, Workload, lock};
use crate::chance::Chance;
use crate::fixtures::Fixtures;
use crate::world::{CLIENTS, World};

/// The operator. The client after it only reads, because a round can take longer than clients may go without an answer.
pub(super) const OPERATOR: u64 = CLIENTS + 120;

const PLUGIN: &str = "books";

/// The steps of the project, with their tables. A look-up comes first, so that it meets writes to the rows that it reads.
const STEPS: [(Kind, usize); 8] = [
    (Kind::LookUp, 0),
    (Kind::Scale, 1),
    (Kind::Fix, 0),
    (Kind::Seed, 1),
    (Kind::RenameField, 0),
    (Kind::Scale, 0),
    (Kind::Fill, 1),
    (Kind::RenameTable, 0),
];

/// The number of steps in each commit.
const COMMITS: [usize; 5] = [0, 2, 4, 6, 8];

/// A commit, built.
pub(crate) struct Commit {
    project: Project,
    version: Version,
    component: Vec<u8>,
    digest: [u8; 32],
}

/// Compiles all commits.
pub(crate) fn prepare(fixtures: &mut Fixtures) -> Result<()> {
    for (number, count) in (1..).zip(COMMITS) {
        let steps = STEPS[..count].iter().enumerate();
        let project = Project(
            steps
                .map(|(id, &(kind, table))| Change { id, table, kind })
                .collect(),
        );
        let version = project.version(number);
        let component = version.component();
        let digest = fixtures.engine.compile(&component)?.digest();
        fixtures.books.push(Arc::new(Commit {
            project,
            version,
            component,
            digest,
        }));
    }
    Ok(())
}

pub(super) struct Steps {
    commits: Vec<Arc<Commit>>,
    /// `None` while a round has it, and after one that has not ended.
    state: Mutex<Option<State>>,
    broken: Mutex<Option<String>>,
}

struct State {
    chance: Chance,
    model: Model,
    /// The commits that have run, and were not rolled back. The last one runs.
    deployed: Vec<usize>,
    writes: u64,
}

impl Steps {
    pub(super) fn new(world: &World) -> Self {
        let state = State {
            chance: Chance::new(world.seed, "steps"),
            model: Model::default(),
            deployed: Vec::new(),
            writes: 0,
        };
        Self {
            commits: world.fixtures.books.clone(),
            state: Mutex::new(Some(state)),
            broken: Mutex::default(),
        }
    }

    /// Writes through the commit that has run last. Returns `false` if another one has taken over.
    async fn write(&self, user: &User, state: &mut State, running: usize) -> Result<bool> {
        let write = state.model.choose(state.chance.below(u64::MAX));
        self.send(user, state, running, write).await
    }

    async fn send(
        &self,
        user: &User,
        state: &mut State,
        running: usize,
        write: Write,
    ) -> Result<bool> {
        let arguments = state.model.arguments(&self.commits[running].version, write);
        state.writes += 1;
        let options = CallOptions {
            plugin: Some(PLUGIN.into()),
            key: Some(format!("{PLUGIN} {}", state.writes)),
            ..CallOptions::default()
        };
        match insist(|| user.client.call_with("write", &arguments, &options)).await {
            Ok(_) => state.model.write(write),
            Err(CallError::Rejected(it)) if it.code == RejectionCode::Trapped => return Ok(false),
            Err(error) => bail!("{write:?} has failed: {error}"),
        }
        Ok(true)
    }

    /// Writes to the table that a step of the running commit has filled, if there is one. A rollback
    /// without consent must then stop.
    async fn try_to_lose(
        &self,
        user: &User,
        state: &mut State,
        [running, next]: [usize; 2],
    ) -> Result<()> {
        let Some(write) = state.model.choose_new(state.chance.below(u64::MAX)) else {
            return Ok(());
        };
        self.send(user, state, running, write).await?;
        let (client, digest) = (&user.client, self.commits[next].digest);
        let mut options = UpgradeOptions::default();
        (options.reverts, options.allow_breaking) = (true, true);
        insist(|| client.activate_with(digest, true, options, |_| {})).await?;
        loop {
            let (all, _) = insist(|| client.plugins()).await?;
            let plugin = all
                .into_iter()
                .find(|it| it.name == PLUGIN && it.migration.is_none());
            if let Some(plugin) = plugin {
                ensure!(
                    plugin.digest != Some(hex(&digest)),
                    "a rollback has lost {write:?}"
                );
                user.counters.add("rollbacks that stopped", 1);
                return self.compare(user, &state.model).await;
            }
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Deploys a later commit, or rolls back to the one before.
    async fn round(&self, user: &User, state: &mut State) -> Result<()> {
        let (client, running) = (&user.client, state.deployed.last().copied());
        let later = running.map_or(0..1, |it| it + 1..self.commits.len());
        let mut options = UpgradeOptions::default();
        (options.allow_data_loss, options.allow_breaking) = (true, true);
        options.reverts =
            state.deployed.len() > 1 && (later.is_empty() || state.chance.percent(45));
        let next = if options.reverts {
            state.deployed.truncate(state.deployed.len() - 1);
            state.deployed.pop().expect("there are two")
        } else {
            later.start + state.chance.below(later.len().min(3) as u64) as usize
        };
        if let Some(running) = running.filter(|_| options.reverts) {
            self.try_to_lose(user, state, [running, next]).await?;
        }
        let commit = &self.commits[next];
        let activate = || async {
            client.upload(&commit.component, |_| {}).await?;
            client
                .activate_with(commit.digest, true, options, |_| {})
                .await
        };
        if let Err(error) = insist(activate).await {
            bail!("the commit {next} is refused after {running:?}: {error}");
        }
        loop {
            let mut written = 0;
            while let Some(running) = running.filter(|_| written < 6) {
                if !self.write(user, state, running).await? {
                    break;
                }
                user.counters.add("writes beside steps", 1);
                written += 1;
            }
            let (all, _) = insist(|| client.plugins()).await?;
            match all.into_iter().find(|it| it.name == PLUGIN) {
                Some(plugin) if plugin.digest == Some(hex(&commit.digest)) => break,
                Some(plugin) if plugin.migration.is_some() => {}
                other => bail!(
                    "the commit {next} has not taken over: {:?}",
                    other.and_then(|it| it.failed)
                ),
            }
        }
        if running.is_none() {
            // A few rows then take several entries of the log.
            let limit = PluginChange::Limit {
                plugin: Some(PLUGIN.into()),
                values: vec![("fuel_per_command".into(), Some(1_000_000))],
            };
            insist(|| client.change_plugins(limit.clone())).await?;
        }
        let steps = commit.project.0.len().abs_diff(state.model.project.0.len());
        user.counters.add(
            if options.reverts {
                "steps taken back"
            } else {
                "steps run"
            },
            steps as u64,
        );
        state.deployed.push(next);
        state.model.switch(&commit.project);
        self.compare(user, &state.model).await?;
        for _ in 0..if running.is_none() { 30 } else { 2 } {
            ensure!(
                self.write(user, state, next).await?,
                "the commit {next} has stopped to run"
            );
        }
        Ok(())
    }

    async fn compare(&self, user: &User, model: &Model) -> Result<()> {
        for (table, expected) in model.rows() {
            let query = TableQuery {
                plugin: PLUGIN.into(),
                table: table.clone(),
                limit: 100,
                ..TableQuery::default()
            };
            let found = books::parse(&insist(|| user.client.rows(query.clone())).await?.rows);
            ensure!(
                found == expected,
                "the table {table} has {} in place of {}",
                serde_json::json!(found),
                serde_json::json!(expected)
            );
        }
        let ran = insist(|| user.client.migration_steps(PLUGIN)).await?;
        let ran: Vec<_> = ran.into_iter().skip(1).map(|it| it.name).collect();
        let expected: Vec<_> = model.project.0.iter().map(|it| it.name()).collect();
        ensure!(
            ran == expected,
            "the cluster has recorded {ran:?} in place of {expected:?}"
        );
        Ok(())
    }
}

impl Workload for Steps {
    fn name(&self) -> &'static str {
        "steps"
    }

    fn step(self: Arc<Self>, user: User) -> Boxed<User> {
        Box::pin(async move {
            let state = lock(&self.state).take_if(|_| user.number == OPERATOR);
            if let Some(mut state) = state {
                match self.round(&user, &mut state).await {
                    Ok(()) => *lock(&self.state) = Some(state),
                    Err(error) => *lock(&self.broken) = Some(error.to_string()),
                }
            } else {
                user.call("books.write", &["", ""], None).await;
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
