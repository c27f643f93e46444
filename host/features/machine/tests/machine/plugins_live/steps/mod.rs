//! Each migration runs exactly once: named steps, and the guards of conversions.

mod cases;
mod collections;
mod conversions;
mod team;

use std::sync::Arc;

use books::Version;
use hostd_machine::View;
use hostd_protocol::migration::{MigrationChange, UpgradeOptions};
use hostd_protocol::{Command, Limits, Outcome, PluginInfo, TableQuery};
use hostd_schema::{Report, Severity};
use serde_json::Value;

use super::accounting::migration;
use super::cluster::{Cluster, digest, upload};
use crate::common::{Log, Rig, engine};

/// A cluster with the plugin `books`.
struct Books {
    cluster: Cluster,
    running: Version,
}

pub(crate) fn rollback() -> UpgradeOptions {
    let mut options = UpgradeOptions::default();
    options.reverts = true;
    options
}

pub(crate) fn losing(mut options: UpgradeOptions) -> UpgradeOptions {
    options.allow_data_loss = true;
    options
}

impl Books {
    fn new(first: &Version) -> Self {
        Self::at(first, hostd_protocol::cluster_version::VERSION_LATEST)
    }

    fn at(first: &Version, cluster_version: u32) -> Self {
        // With the fuel that a version burns, a few rows take several steps.
        let limits = Limits {
            fuel_per_command: if first.burn > 0 {
                1_000_000
            } else {
                Limits::default().fuel_per_command
            },
            ..Limits::default()
        };
        let log = Log::with_limits(vec![first.component()], limits);
        Self::following(
            log.with_cluster_version(cluster_version),
            first.clone(),
            2_000_000,
        )
    }

    fn following(log: Log, running: Version, time: u64) -> Self {
        let mut rig = Rig::new();
        for (outcomes, ..) in rig.follow(&log).iter().take(1) {
            assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        }
        Self {
            cluster: Cluster { rig, log, time },
            running,
        }
    }

    /// Another cluster with the same state, as after a restore.
    fn copy(&self) -> Self {
        Self::following(
            Log(self.cluster.log.0.clone()),
            self.running.clone(),
            self.cluster.time,
        )
    }

    /// Stops the node at a checkpoint, and starts it again.
    fn restart(&mut self) {
        self.cluster.checkpoint();
        self.cluster.rig = self.cluster.rig.clone_by_snapshot();
    }

    fn view(&self) -> Arc<View> {
        self.cluster.rig.machine.views().latest()
    }

    fn info(&self) -> PluginInfo {
        self.view().plugins().list().remove(0)
    }

    fn write(&mut self, arguments: [Vec<u8>; 2]) -> Outcome {
        self.cluster.one(call(arguments))
    }

    fn put(&mut self, table: &str, rows: impl IntoIterator<Item = Value>) {
        let calls = rows
            .into_iter()
            .map(|row| call(self.running.put(table, &row)))
            .collect();
        for outcome in self.cluster.batch(calls) {
            outcome.unwrap();
        }
    }

    fn select(&self, table: &str, index: Option<&str>) -> Vec<Value> {
        select(&self.cluster, table, index)
    }

    fn rows(&self, table: &str) -> Vec<Value> {
        self.select(table, None)
    }

    fn check(&self, version: &Version) -> Report {
        let plugin = engine().compile(&version.component()).unwrap();
        self.view().plugins().check_upgrade(&plugin).unwrap()
    }

    /// The findings of this severity, in one text.
    fn findings(&self, version: &Version, severity: Severity) -> String {
        let report = self.check(version);
        report
            .of(severity)
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join("\n")
    }

    fn begin(&mut self, version: &Version, options: UpgradeOptions) -> Result<(), String> {
        let component = version.component();
        self.cluster.batch(upload(&component));
        let activation = MigrationChange::activate(digest(&component), true, options);
        let outcome = self.cluster.one(migration(activation));
        if outcome.is_err() {
            let discard = hostd_protocol::PluginChange::Discard {
                digest: digest(&component),
            };
            self.cluster.one(super::cluster::change(discard)).unwrap();
        }
        outcome.map(drop).map_err(|it| it.message)
    }

    /// Does one step of the background work. Returns whether the migration goes on.
    fn step(&mut self) -> bool {
        let work = self.view().audits().next_work().unwrap();
        self.cluster.one(work.unwrap_or(Command::Work)).unwrap();
        self.info().migration.is_some()
    }

    /// Runs a migration to its end. The error says why it has failed.
    fn finish(&mut self, version: &Version) -> Result<(), String> {
        while self.step() {}
        self.cluster.work();
        let info = self.info();
        if info.description.unwrap().version != format!("{}.0.0", version.number) {
            return Err(info.failed.expect("a reason").reason);
        }
        self.running = version.clone();
        Ok(())
    }

    fn deploy_with(&mut self, version: &Version, options: UpgradeOptions) -> Result<(), String> {
        self.begin(version, options)?;
        self.finish(version)
    }

    fn deploy(&mut self, version: &Version) -> Result<(), String> {
        self.deploy_with(version, UpgradeOptions::default())
    }
}

pub(crate) fn call(arguments: [Vec<u8>; 2]) -> Command {
    Command::Call {
        principal: "test".into(),
        plugin: Some("books".into()),
        command: "write".into(),
        arguments: arguments.map(Into::into).into(),
        once: None,
    }
}

pub(super) fn select(cluster: &Cluster, table: &str, index: Option<&str>) -> Vec<Value> {
    let mut query = TableQuery {
        plugin: "books".into(),
        table: table.into(),
        index: index.map(Into::into),
        limit: 1_000,
        ..TableQuery::default()
    };
    let mut rows = Vec::new();
    loop {
        let page = cluster
            .rig
            .machine
            .views()
            .latest()
            .tables()
            .table_page("admin", &query)
            .unwrap()
            .unwrap();
        rows.extend(books::parse(&page.rows));
        query.after = page.next;
        if query.after.is_none() {
            return rows;
        }
    }
}
