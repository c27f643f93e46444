//! The sizes of tables. A node counts each table once, when it is first asked, and the machine then keeps the figures exact.

use std::sync::Arc;
use std::time::Duration;

use hostd_gateway::Caller;
use hostd_protocol::CallError;
use hostd_protocol::rows::sizes::TableSize;
use tokio::time::timeout;

use super::core::lanes::crashed;
use super::core::query::off_thread;
use super::core::{Core, unreadable};

/// How long an answer waits for a count, which then goes on in the background.
const COUNT_WAIT: Duration = Duration::from_secs(1);

/// Counts tables, one plugin at a time. Clones share that turn.
#[derive(Clone, Default)]
pub(super) struct TableCounter(Arc<tokio::sync::Mutex<()>>);

impl TableCounter {
    /// The check of the admin's right has passed a read barrier already.
    pub(super) async fn table_sizes(
        &self,
        core: &Arc<Core>,
        caller: &Caller,
        plugin: &str,
    ) -> Result<Vec<TableSize>, CallError> {
        core.gate.refuse_while_quarantined()?;
        let count = async {
            let only_count = Arc::clone(&self.0).lock_owned().await;
            let (core, caller, plugin) = (Arc::clone(core), caller.clone(), plugin.to_owned());
            let task = tokio::spawn(async move {
                let _only_count = only_count;
                count_tables(&core, &caller, &plugin).await
            });
            task.await.map_err(|_| crashed())?
        };
        if core.views.latest().tables().begin_count(plugin).is_some() {
            timeout(COUNT_WAIT, count).await.unwrap_or(Ok(()))?;
        }
        Ok(core.views.latest().tables().table_sizes(plugin)?)
    }
}

/// Each step is a long query, so that those of other clients get their turns.
async fn count_tables(core: &Core, caller: &Caller, plugin: &str) -> Result<(), CallError> {
    loop {
        let view = core.views.latest();
        let mut rest = view.tables().begin_count(plugin);
        if rest.is_none() {
            return Ok(());
        }
        while let Some(count) = rest {
            let _turn = core.lanes.long.take(caller.key()).await;
            let view = Arc::clone(&view);
            let step = move || {
                let rest = view.tables().continue_count(count);
                rest.map_err(|fault| unreadable(fault, "the state cannot be read"))
            };
            rest = off_thread(step).await?;
        }
    }
}
