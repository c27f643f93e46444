//! Two deployers deploy one application at the same time, and give up some runs halfway. Each run has a rule, a user, an
//! endpoint and pages of its own, and some migrate the plugin.
//!
//! The access rules never have parts of two runs, and a run's rule and pages are only in force on the version that the run
//! declares. The last run leaves nothing of the others, and keeps what was made by hand. Beside them, `rollbacks` takes back the
//! deploys of another application.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, ensure};
use hostd_client::{
    CallError, Candidate, Client, Endpoint, EndpointOptions, PluginChange, PolicyChange,
};
use hostd_protocol::deploy::{Application, Confirmation, DeclaredPlugin, Item, Shown};
use hostd_protocol::site::{Content, File, Site};
use hostd_protocol::{Policy, hex};
use tokio::time::sleep;

use super::{Boxed, User, Workload, lock, rollbacks};
use crate::world::{CLIENTS, World};

pub(super) const NUMBERS: RangeInclusive<u64> = CLIENTS + 83..=ROLLS_BACK;
const OBSERVES: u64 = CLIENTS + 85;
const ROLLS_BACK: u64 = CLIENTS + 86;

const PLUGIN: &str = "tally";

/// The start of the names of a run's items. Its number follows.
const PREFIX: &str = "run-";

const BY_HAND: &str = "by-hand read /";

/// Percentage of the runs that are given up at their migration.
const GIVEN_UP_PERCENT: u32 = 40;

/// Attempts at the last deploy. A cluster that has not reached the cluster version refuses all.
const LAST_ATTEMPTS: u32 = 20;

pub(super) struct Deploys {
    versions: Vec<Arc<[u8]>>,
    /// The versions of the plugin whose deploys are taken back.
    members: Vec<Arc<[u8]>>,
    /// The digest that each run declares, by the name of its items.
    runs: Mutex<BTreeMap<String, String>>,
    broken: Mutex<Option<String>>,
}

/// The runs that have a rule or a user.
fn runs_in(policy: &Policy) -> BTreeSet<&String> {
    let names = policy.rules.keys().chain(policy.users.keys());
    names.filter(|name| name.starts_with(PREFIX)).collect()
}

/// The digest of the version that runs, and the log index of its activation.
async fn running(client: &Client) -> Result<Option<(String, u64)>, CallError> {
    let plugins = client.plugins().await?.0.into_iter();
    let mut versions = plugins
        .filter(|it| it.name == PLUGIN)
        .flat_map(|it| it.versions);
    Ok(versions
        .find(|it| it.active)
        .map(|it| (it.digest, it.index)))
}

/// The plugin with a site. The name is the path of its API, which plans show, and the content of its only file.
fn with_site(digest: [u8; 32], name: &str) -> DeclaredPlugin {
    let page = File {
        content_type: "text/html".into(),
        is_immutable: false,
        plain: Content {
            bytes: name.len() as u64,
            pieces: vec![*blake3::hash(name.as_bytes()).as_bytes()],
        },
        gzip: None,
        brotli: None,
    };
    let mut site = Site::new(format!("/{name}"));
    site.files.insert("/index.html".into(), page);
    DeclaredPlugin {
        site: Some(site),
        ..DeclaredPlugin::new(PLUGIN, Candidate::Stored(digest))
    }
}

impl Deploys {
    pub(super) fn new(world: &World) -> Self {
        Self {
            versions: world.fixtures.tallies[..2].to_vec(),
            members: world.fixtures.members.clone(),
            runs: Mutex::default(),
            broken: Mutex::default(),
        }
    }

    /// A new run's number and application.
    fn declare(&self, digest: [u8; 32]) -> (u64, Application) {
        let mut runs = lock(&self.runs);
        let run = runs.len() as u64 + 1;
        let name = format!("{PREFIX}{run}");
        runs.insert(name.clone(), hex(&digest));
        let rule = format!("{name} call {PLUGIN}.*").parse();
        let endpoint = Endpoint::new(&name, vec!["https://example.org".into()]);
        let mut secret = [0; 32];
        secret[..8].copy_from_slice(&run.to_le_bytes());
        let application = Application {
            name: "shop".into(),
            environment: None,
            plugins: vec![with_site(digest, &name)],
            rules: rule.into_iter().collect(),
            endpoints: vec![(endpoint, EndpointOptions::default())],
            users: [(name, secret)].into(),
        };
        (run, application)
    }

    /// Installs the first version, or upgrades to the second. Returns the application if the run has ended.
    async fn deploy(
        &self,
        user: &mut User,
        may_give_up: bool,
    ) -> Result<Option<Application>, CallError> {
        let client = &user.client;
        let version = &self.versions[usize::from(running(client).await?.is_some())];
        let (run, application) = self.declare(client.upload(version, |_| {}).await?);
        let page = format!("{PREFIX}{run}");
        client.upload_pieces(&[page.as_bytes()], |_| {}).await?;
        let plan = client.plan_deploy(application.clone()).await?;
        let confirmation = Confirmation {
            run,
            last_run: plan.last_run,
            changes: plan.changes,
            allow_breaking: true,
            ..Confirmation::default()
        };
        loop {
            sleep(Duration::from_millis(user.chance.below(150))).await;
            if client
                .deploy(application.clone(), confirmation.clone())
                .await?
                .is_none()
            {
                user.counters.add("deploys done", 1);
                return Ok(Some(application));
            }
            user.counters.add("deploys that waited for a migration", 1);
            self.note(self.observe(user).await);
            if may_give_up && user.chance.percent(GIVEN_UP_PERCENT) {
                user.counters.add("deploys given up", 1);
                return Ok(None);
            }
        }
    }

    /// Deploys, and then gives the first version a state to migrate, or purges the second so that all begins again.
    async fn operate(&self, user: &mut User) -> Result<()> {
        match self.deploy(user, true).await {
            Err(CallError::Rejected(_)) => user.counters.add("deploys refused", 1),
            Err(error) => return Err(error.into()),
            Ok(None) => {}
            Ok(Some(_))
                if user.client.call("tally.version", [""; 0]).await?
                    == hostd_client::Reply::Text("1.0.0".into()) =>
            {
                user.client.call("tally.fill", ["key", "0", "1100"]).await?;
            }
            Ok(Some(_)) => {
                let (plugin, purge) = (PLUGIN.into(), true);
                user.client
                    .change_plugins(PluginChange::Remove { plugin, purge })
                    .await?;
            }
        }
        Ok(())
    }

    async fn observe(&self, user: &User) -> Result<()> {
        let before = running(&user.client).await?;
        let policy = user.client.policy().await?;
        let is_stable = before == running(&user.client).await?;
        let runs = runs_in(&policy);
        ensure!(
            runs.len() <= 1,
            "the access rules have parts of several runs: {runs:?}"
        );
        if let Some((digest, _)) = before.filter(|_| is_stable)
            && let Some(run) = runs.first().filter(|it| policy.rules.contains_key(**it))
        {
            user.counters.add("deployed rules checked", 1);
            ensure!(
                lock(&self.runs)[*run] == digest,
                "the rule of {run} is in force on another version than its own"
            );
        }
        self.observe_pages(user).await
    }

    /// A plan for other pages shows the version and the pages of one state.
    async fn observe_pages(&self, user: &User) -> Result<()> {
        let running = running(&user.client).await?;
        let mut digests = self.versions.iter().map(|it| *blake3::hash(it).as_bytes());
        let Some(digest) = digests.find(|it| running.as_ref().is_some_and(|own| own.0 == hex(it)))
        else {
            return Ok(());
        };
        let application = Application {
            name: "probe".into(),
            plugins: vec![with_site(digest, "probe")],
            ..Application::default()
        };
        let plan = user.client.plan_deploy(application).await?;
        if !plan.versions.is_empty() {
            return Ok(());
        }
        let site = plan
            .changes
            .iter()
            .find(|it| matches!(it.item, Item::Site(_)));
        let Some(Shown::Text(shown)) = site.and_then(|it| it.before.as_ref()) else {
            anyhow::bail!("the plugin runs without the pages of its deploy");
        };
        let runs = lock(&self.runs);
        ensure!(
            runs.iter()
                .any(|(run, own)| shown.contains(&format!("/{run} ")) && *own == hex(&digest)),
            "the pages of a deploy are served with another version than their own: {shown}"
        );
        user.counters.add("deployed pages checked", 1);
        Ok(())
    }

    async fn deploy_last(&self, user: &mut User) -> Result<()> {
        let by_hand = PolicyChange::Allow(vec![BY_HAND.parse()?]);
        user.client.change_policy(by_hand).await?;
        let Some(application) = self.deploy(user, false).await? else {
            return Ok(());
        };
        let (policy, endpoints) = (user.client.policy().await?, user.client.endpoints().await?);
        let mut left = runs_in(&policy);
        let endpoints = endpoints.iter().map(|it| &it.endpoint.name);
        left.extend(endpoints.filter(|name| name.starts_with(PREFIX)));
        ensure!(
            left.iter().copied().eq(application.users.keys()),
            "the last deploy has left {left:?}"
        );
        ensure!(
            policy.lines().any(|it| it.to_string() == BY_HAND),
            "a deploy has removed the rule of somebody else"
        );
        let plan = user.client.plan_deploy(application).await?;
        ensure!(
            plan.is_empty(),
            "a second deploy would change something: {:?}",
            plan.changes
        );
        user.counters.add("last deploys checked", 1);
        Ok(())
    }

    /// Any error but a [`CallError`] is a violation. Returns whether there was none at all.
    fn note(&self, result: Result<()>) -> bool {
        if let Err(error) = &result
            && !error.is::<CallError>()
        {
            lock(&self.broken).get_or_insert(error.to_string());
        }
        result.is_ok()
    }
}

impl Workload for Deploys {
    fn name(&self) -> &'static str {
        "deploys"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let result = match user.number {
                OBSERVES => self.observe(&user).await,
                ROLLS_BACK => rollbacks::round(&mut user, &self.members).await,
                _ => self.operate(&mut user).await,
            };
            self.note(result);
            user
        })
    }

    fn finish(self: Arc<Self>, mut user: User) -> Boxed<()> {
        Box::pin(async move {
            for _ in 0..LAST_ATTEMPTS {
                if self.note(self.deploy_last(&mut user).await) {
                    break;
                }
            }
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)
    }
}
