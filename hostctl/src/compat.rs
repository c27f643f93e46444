//! What hostctl asks of a cluster that is too old for today's request.

use hostd_client::{CallError, Client, DryRunReport, MigrationDryRun, UpgradeOptions};

use crate::output;

/// A dry run before cluster version 14.
pub(crate) async fn dry_run(
    client: &Client,
    component: &[u8],
    last: u32,
    options: UpgradeOptions,
) -> Result<DryRunReport, CallError> {
    output::note(
        "this cluster is too old to check invariants, or to name the commands that were never replayed",
    );
    let options = options.skipping_invariants(false);
    let run = match client.dry_run_with(component.to_vec(), last, options).await {
        Err(error) if error.code() == "unsupported" => MigrationDryRun {
            report: None,
            calls: Ok(client.dry_run(component.to_vec(), last).await?),
        },
        run => run?,
    };
    Ok(run.into())
}
