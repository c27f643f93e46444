//! `--audit-every`: a node checks the invariants of all plugins in its own state. So nothing is replicated or handed over,
//! and an operator chooses the nodes that do the work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::invariants::{Checked, Verdict};
use hostd_replica::{Replica, WriterMode};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Audits use at most a tenth of one core.
const PAUSE_FACTOR: u32 = 9;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The last regular audit of a plugin.
#[derive(Clone)]
pub(crate) struct LastAudit {
    /// When its state was the current one.
    pub(crate) begun: Instant,
    pub(crate) checked: Vec<Checked>,
}

/// The results of this node's regular audits. Clones are the same.
#[derive(Clone, Default)]
pub(crate) struct RegularAudits(Arc<Mutex<BTreeMap<String, LastAudit>>>);

impl RegularAudits {
    /// By plugin.
    pub(crate) fn last(&self) -> BTreeMap<String, LastAudit> {
        self.0.lock().clone()
    }

    /// Audits now, and then once in each period, until it is dropped.
    pub(crate) async fn run(self, replica: Replica, mode: WriterMode, period: Duration) {
        let views = replica.views();
        loop {
            let round = Instant::now();
            // An old or a wrong state says nothing about the cluster's.
            if replica.read_barrier(round + BARRIER_TIMEOUT).await.is_err() || replica.quarantined()
            {
                sleep(RETRY_PAUSE).await;
                continue;
            }
            let plugins = super::plugins(&views.latest());
            self.0.lock().retain(|name, _| plugins.contains(name));
            for plugin in plugins {
                let (view, begun) = (views.latest(), Instant::now());
                let revision = view.position().map_or(0, |it| it.index);
                let checked = super::check(view, &plugin, replica.now(), &mode, PAUSE_FACTOR).await;
                let before = self.0.lock().get(&plugin).map(|it| it.checked.clone());
                for changed in super::changed(&before.unwrap_or_default(), &checked) {
                    log(&plugin, changed, revision);
                }
                self.0.lock().insert(plugin, LastAudit { begun, checked });
            }
            sleep(period.saturating_sub(round.elapsed())).await;
        }
    }
}

/// Without keys and messages: they are data, which only admins may see.
fn log(plugin: &str, checked: &Checked, revision: u64) {
    let invariant = checked.name.as_str();
    match checked.verdict() {
        Verdict::Holds => tracing::info!(plugin, invariant, revision, "an invariant holds again"),
        verdict => tracing::warn!(
            plugin,
            invariant,
            revision,
            "an invariant is {verdict}; `hostctl plugin audit {plugin}` says why"
        ),
    }
}
