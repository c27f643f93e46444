//! Webhooks and schedules of one plugin, while an operator changes its version and the time zones. The plugin has a row
//! for each delivery and each run, which `deliveries` and `schedules` check. A follower of logs gets no line twice.

mod deliveries;
mod schedules;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use hostd_client::read::{KeyRange, Open, Scan};
use hostd_client::{CallError, Client, PluginChange};
use hostd_protocol::Revision;
use hostd_protocol::plugin_logs::{LogsQuery, Place};
use hostd_schema::{Dates, Schema};
use serde_json::Value;
use tokio::time::sleep;

use self::deliveries::Deliveries;
use super::{Boxed, User, Workload, lock};
use crate::fixtures::Fixtures;
use crate::world::{CLIENTS, World};

const OPERATOR: u64 = CLIENTS + 69;
/// The others send deliveries.
pub(super) const NUMBERS: RangeInclusive<u64> = OPERATOR..=OPERATOR + 2;

const PLUGIN: &str = "beat";
const PAUSE: Duration = Duration::from_millis(200);

/// Compiles both versions of the plugin, and gives the nodes their secrets.
pub(crate) fn prepare(fixtures: &mut Fixtures, plugins: &Path) -> Result<()> {
    fixtures.beats = fixtures.compile(plugins, &["beat.wasm", "beat-next.wasm"])?;
    fixtures.webhook_secrets = Some(deliveries::write_secrets(&fixtures.directory)?);
    Ok(())
}

#[derive(Default)]
pub(super) struct Triggers {
    versions: Vec<Arc<[u8]>>,
    is_installed: AtomicBool,
    deliveries: Deliveries,
    /// The cursor of the logs, and the revisions of the failures in them.
    logs: Mutex<(Option<String>, Vec<Revision>)>,
    /// The rows of deliveries and of runs at the end.
    rows: Mutex<[Vec<Value>; 2]>,
}

impl Triggers {
    pub(super) fn new(world: &World) -> Self {
        Self {
            versions: world.fixtures.beats.clone(),
            deliveries: Deliveries::new(world.net.local.clone()),
            ..Self::default()
        }
    }

    async fn activate(&self, user: &mut User) -> Result<(), CallError> {
        let component = user.chance.pick(&self.versions).expect("there are two");
        let (plugins, _) = user.client.plugins().await?;
        let replace = plugins.iter().any(|it| it.name == PLUGIN);
        // Otherwise the node logs all zones, which are much larger than the rest of the state.
        if !replace && user.chance.percent(90) {
            schedules::update_zones(user).await?;
        }
        let digest = user.client.upload(component, |_| {}).await?;
        user.client
            .change_plugins(PluginChange::Activate { digest, replace })
            .await?;
        self.is_installed.store(true, Ordering::Relaxed);
        user.counters.add("activations under schedules", 1);
        Ok(())
    }

    async fn follow_logs(&self, client: &Client) -> Result<(), CallError> {
        let after = lock(&self.logs).0.clone();
        let query = LogsQuery {
            plugin: "hostile".into(),
            after,
            since: None,
            tail: None,
            level: None,
        };
        let answer = client.plugin_logs(query).await?;
        let (cursor, revisions) = &mut *lock(&self.logs);
        *cursor = Some(answer.cursor);
        revisions.extend(answer.lines.iter().filter_map(|line| match line.place {
            Place::Write(revision) if line.code.is_some() => Some(revision),
            _ => None,
        }));
        Ok(())
    }

    async fn operate(&self, user: &mut User) -> Result<(), CallError> {
        if !self.is_installed.load(Ordering::Relaxed) || user.chance.percent(20) {
            return self.activate(user).await;
        }
        if user.chance.percent(20) {
            return schedules::update_zones(user).await;
        }
        let is_broken = user.chance.percent(25).to_string();
        user.call("beat.set-broken", &["hooks", &is_broken], None)
            .await;
        user.call("hostile.unreachable", &[], None).await;
        self.follow_logs(&user.client).await
    }
}

async fn rows(client: &Client, table: &str) -> Result<Vec<Value>, CallError> {
    let open = Open {
        at: None,
        secrets: false,
        purpose: "simulation".into(),
    };
    let (snapshot, contents) = client.read_snapshot(open).await?.expect("the present");
    let plugin = contents.plugins.iter().find(|it| it.name == PLUGIN);
    let schema: Schema =
        serde_json::from_str(&plugin.expect("it is installed").schema).expect("a schema");
    let row_type = &schema.table(table).expect("the fixture has it").row;
    let (mut rows, mut rest) = (Vec::new(), Some(KeyRange::prefix(&[])));
    while let Some(range) = rest {
        let scan = Scan {
            plugin: PLUGIN.into(),
            table: table.into(),
            ranges: vec![range],
            batch_rows: 1_000,
            ..Scan::default()
        };
        let batch = snapshot.batch(scan).await?;
        let decoded = batch
            .rows()
            .map(|row| schema.value_json(row_type, row.value, Dates::default()));
        rows.extend(decoded.map(|row| row.expect("a row")));
        rest = batch.rest;
    }
    snapshot.close().await;
    Ok(rows)
}

impl Workload for Triggers {
    fn name(&self) -> &'static str {
        "triggers"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.number == OPERATOR {
                // The checks hold whether or not a change takes effect.
                drop(self.operate(&mut user).await);
                sleep(PAUSE).await;
            } else if self.is_installed.load(Ordering::Relaxed) {
                self.deliveries.step(&mut user).await;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, mut user: User) -> Boxed<()> {
        Box::pin(async move {
            while !self.is_installed.load(Ordering::Relaxed)
                && self.activate(&mut user).await.is_err()
            {
                sleep(PAUSE).await;
            }
            schedules::mark_end(&user).await;
            loop {
                if let Ok(runs) = rows(&user.client, "runs").await
                    && schedules::have_passed_end(&runs)
                    && let Ok(deliveries) = rows(&user.client, "deliveries").await
                {
                    *lock(&self.rows) = [deliveries, runs];
                    return;
                }
                sleep(PAUSE).await;
            }
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        let [deliveries, runs] = &*lock(&self.rows);
        self.deliveries.judge(deliveries)?;
        schedules::judge(runs)?;
        let mut seen = BTreeSet::new();
        if let Some(again) = lock(&self.logs).1.iter().find(|it| !seen.insert(**it)) {
            return Err(format!("the logs have shown the failure at {again} twice"));
        }
        world.counters.add("scheduled runs", runs.len() as u64);
        world.counters.add("failures in logs", seen.len() as u64);
        Ok(())
    }
}
