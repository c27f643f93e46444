//! Makes a dry run of a plugin's version with the last calls, on one node.

use super::plugins;
use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::{Violation, World};

/// The number of calls that are repeated.
const LAST: u32 = 200;

/// Tests the active version against itself, so no call may have another result, on any node. Calls before its
/// activation were answered by another version and may differ.
pub(crate) struct DryRun;

impl Fault for DryRun {
    fn name(&self) -> &'static str {
        "plugin-dry-run"
    }

    fn begin(&self, world: &mut World, _chance: &mut Chance, _for_ms: u64) {
        let components: Vec<_> = (1..=3)
            .flat_map(|layout| (0..plugins::VARIANTS).map(move |variant| (layout, variant)))
            .filter_map(|(layout, variant)| plugins::component(world, layout, variant))
            .collect();
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        operator.act(world, "plugin-dry-run", move |client| {
            Box::pin(async move {
                let Some(plugin) = plugins::find(&client).await? else {
                    return Ok(());
                };
                let Some(active) = plugin.versions.iter().find(|version| version.active) else {
                    return Ok(());
                };
                let running = components
                    .iter()
                    .find(|component| blake3::hash(component).to_hex().as_str() == active.digest);
                let Some(component) = running else {
                    return Ok(());
                };
                let options = hostd_client::UpgradeOptions::default();
                let report = client
                    .dry_run_report(component.to_vec(), LAST, options)
                    .await?;
                if let Some(refusal) = report.refusal {
                    return Err(refusal.into());
                }
                let run = report.calls;
                let since = active.index;
                mailbox.put(move |world| {
                    world.counters.add("calls tried on a version", run.calls);
                    let steady = run.present == run.candidate && since <= run.checkpoint;
                    if steady && run.differing > 0 {
                        let text = format!(
                            "{} of {} calls have another result with the active version: {:?}",
                            run.differing,
                            run.calls,
                            run.differences.first()
                        );
                        world.fail(Violation::new("dry run", text));
                    }
                });
                Ok(())
            })
        });
    }
}
