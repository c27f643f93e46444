//! Migrations of plugins: their reports, and their cancellation.

use hostd_protocol::dry_run::DryRunReport;
use hostd_protocol::migration::{
    MigrationChange, MigrationReport, MigrationRequest, RanStep, UpgradeOptions,
};
use hostd_protocol::{CallError, Reply, Response};

use crate::client::{Client, check_component_size, migration_request};
use crate::failure;

impl Client {
    /// Ends a plugin's migration or index build. The old version goes on. Returns the version that does not take over.
    pub async fn cancel_migration(&self, plugin: &str) -> Result<String, CallError> {
        let plugin = plugin.to_owned();
        let request = MigrationRequest::Change(MigrationChange::Cancel { plugin });
        match self.ask(migration_request(request)).await? {
            Response::Reply(Reply::Text(version)) => Ok(version),
            _ => Err(failure::unexpected()),
        }
    }

    /// The report of a plugin's last migration, if that has counted all rows. It may have stopped because of a loss.
    pub async fn migration_report(
        &self,
        plugin: &str,
    ) -> Result<Option<MigrationReport>, CallError> {
        let plugin = plugin.to_owned();
        let request = migration_request(MigrationRequest::Report { plugin });
        match self.ask(request).await? {
            Response::MigrationReport(report) => Ok(report.map(|report| *report)),
            _ => Err(failure::unexpected()),
        }
    }

    /// The named steps that have run on a plugin's data, the oldest first.
    pub async fn migration_steps(&self, plugin: &str) -> Result<Vec<RanStep>, CallError> {
        let plugin = plugin.to_owned();
        match self
            .ask(migration_request(MigrationRequest::Steps { plugin }))
            .await?
        {
            Response::Steps(steps) => Ok(steps),
            _ => Err(failure::unexpected()),
        }
    }

    /// Whether a plugin's migration has converted all rows, and waits for the check of the new version's invariants.
    pub async fn migration_awaits_verdict(&self, plugin: &str) -> Result<bool, CallError> {
        let plugin = plugin.to_owned();
        let request = migration_request(MigrationRequest::AwaitsVerdict { plugin });
        match self.ask(request).await? {
            Response::Reply(Reply::Integer(waits)) => Ok(waits != 0),
            _ => Err(failure::unexpected()),
        }
    }

    /// Tries a new version of a plugin on one node, without any effect: migrates the state, checks the invariants, and
    /// repeats the `last` logged calls. Waits for the compilation as [`Client::activate`] does.
    pub async fn dry_run_report(
        &self,
        component: Vec<u8>,
        last: u32,
        options: UpgradeOptions,
    ) -> Result<DryRunReport, CallError> {
        check_component_size(&component)?;
        self.ask_trial(MigrationRequest::Trial {
            component,
            last,
            options,
            skip_invariants: options.skip_invariants,
        })
        .await
    }

    /// Tries the rollback to a kept version on one node, without any effect. The report's refusal
    /// counts what the rollback would lose.
    pub async fn dry_run_rollback(
        &self,
        digest: [u8; 32],
        options: UpgradeOptions,
    ) -> Result<DryRunReport, CallError> {
        self.ask_trial(MigrationRequest::RollbackTrial {
            digest,
            options,
            skip_invariants: options.skip_invariants,
        })
        .await
    }

    async fn ask_trial(&self, request: MigrationRequest) -> Result<DryRunReport, CallError> {
        match self
            .ask_compiling(migration_request(request), |_| {})
            .await?
        {
            Response::DryRunReport(report) => Ok(*report.0),
            _ => Err(failure::unexpected()),
        }
    }
}
