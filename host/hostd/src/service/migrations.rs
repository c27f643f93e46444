//! Requests about upgrades: options, cancellation, and reports.

use hostd_backup::Replays;
use hostd_protocol::dry_run::DryRunReport;
use hostd_protocol::migration::{MigrationChange, MigrationRequest, UpgradeOptions};
use hostd_protocol::{CallError, Command, Rejection, RejectionCode, Reply, Response};
use tokio::time::Instant;

use super::changes::{check_reach, prepare};
use super::core::{Core, unreadable};

pub(super) async fn migration(
    core: &Core,
    replays: &Replays,
    principal: &str,
    request: MigrationRequest,
    deadline: Instant,
) -> Result<Response, CallError> {
    Ok(match request {
        MigrationRequest::Change(change) => {
            Response::Reply(change_migration(core, principal, change, deadline).await?)
        }
        MigrationRequest::Report { plugin } => {
            let report = core
                .current_view()
                .await?
                .plugins()
                .migration_report(&plugin);
            let report = report.map_err(|fault| unreadable(fault, "the report cannot be read"))?;
            Response::MigrationReport(report.map(Box::new))
        }
        MigrationRequest::Trial {
            component,
            last,
            options,
            skip_invariants,
        } => {
            let options = options.skipping_invariants(skip_invariants);
            Response::DryRunReport(
                dry_run(core, replays, component, last, options)
                    .await?
                    .into(),
            )
        }
        MigrationRequest::RollbackTrial {
            digest,
            mut options,
            skip_invariants,
        } => {
            (options.reverts, options.skip_invariants) = (true, skip_invariants);
            let component = core.current_view().await?.component(&digest);
            let component = component.map_err(|it| unreadable(it, "the version cannot be read"))?;
            let component = component.ok_or_else(|| {
                Rejection::new(
                    RejectionCode::NotFound,
                    "the cluster no longer keeps this version",
                )
            })?;
            Response::DryRunReport(
                dry_run(core, replays, component.to_vec(), 0, options)
                    .await?
                    .into(),
            )
        }
        MigrationRequest::Steps { plugin } => {
            let steps = core.current_view().await?.plugins().steps(&plugin);
            Response::Steps(steps.map_err(|fault| unreadable(fault, "the steps cannot be read"))?)
        }
        MigrationRequest::AwaitsVerdict { plugin } => {
            let view = core.current_view().await?;
            let waits = view.plugins().awaited_verdicts().any(|it| it.0 == plugin);
            Response::Reply(Reply::Integer(waits.into()))
        }
    })
}

pub(crate) async fn change_migration(
    core: &Core,
    principal: &str,
    change: MigrationChange,
    deadline: Instant,
) -> Result<Reply, CallError> {
    if let MigrationChange::Activate { digest, .. }
    | MigrationChange::ActivateUnchecked { digest, .. }
    | MigrationChange::Revert { digest, .. } = &change
    {
        prepare(core, principal, *digest, deadline).await?;
        check_reach(core, *digest).await?;
    }
    tracing::info!(principal, ?change, "plugin change asked for");
    let principal = principal.to_owned();
    Ok(core
        .replica
        .write(Command::Migration { principal, change }, deadline)
        .await??)
}

async fn dry_run(
    core: &Core,
    replays: &Replays,
    component: Vec<u8>,
    last: u32,
    options: UpgradeOptions,
) -> Result<DryRunReport, CallError> {
    core.replica.compile(&component).await?;
    let run = replays.with_history(move |history| {
        hostd_replay::dry_run(history, &component, last as usize, options)
    });
    Ok(run.await?)
}
