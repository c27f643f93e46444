//! The live queries of one client. They are on one stream, so that they move from one revision to the next together. It
//! must not know plugins, nor how calls are sent.

mod serve;
mod shared;
mod table;

use std::sync::{Arc, Weak};
use std::time::Duration;

use hostd_protocol::Call;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use self::serve::{SILENCE_FIRST, Task};
pub(crate) use self::shared::Shared;
use self::table::Table;
use crate::cluster::Cluster;

/// How long a write waits for the live queries to include it.
const SYNC_WITHIN: Duration = Duration::from_millis(250);

/// A client's live queries. While it has none, it has no task and no connection for them.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    running: Mutex<Weak<Running>>,
    runtime: Handle,
}

/// The task, which ends with the last query.
#[derive(Debug)]
struct Running {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// One query. It is cancelled when this is dropped.
#[derive(Debug)]
pub(crate) struct Subscription {
    running: Arc<Running>,
    pub(crate) id: u64,
}

impl Subscription {
    pub(crate) fn shared(&self) -> &Shared {
        &self.running.shared
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared().change(|table| table.remove(self.id));
    }
}

impl Subscriptions {
    /// Its task will run on the present runtime.
    pub(crate) fn new() -> Self {
        Self {
            running: Mutex::default(),
            runtime: Handle::current(),
        }
    }

    pub(crate) fn subscribe(&self, cluster: &Arc<Cluster>, mut call: Call) -> Subscription {
        // So that the node's own error arrives before the client gives it up.
        call.timeout_ms = u32::try_from(SILENCE_FIRST.as_millis() * 9 / 10).unwrap_or(u32::MAX);
        let mut slot = self.running.lock();
        let running = slot.upgrade().unwrap_or_else(|| {
            let shared = Arc::<Shared>::default();
            let task = Task::new(Arc::clone(cluster), Arc::clone(&shared));
            let task = self.runtime.spawn(task.run());
            Arc::new(Running { shared, task })
        });
        *slot = Arc::downgrade(&running);
        let id = running.shared.change(|table| table.add(call));
        Subscription { running, id }
    }

    /// Is awaited between a write's answer and its return. From then on, no query gives an older state.
    pub(crate) async fn sync(&self) {
        let Some(running) = self.running.lock().upgrade() else {
            return;
        };
        let shared = &running.shared;
        if shared.table.lock().is_empty() {
            return;
        }
        let write = shared.change(Table::count_write);
        let mut synced = shared.synced.subscribe();
        // If the node takes longer, the queries wait instead of the write.
        drop(timeout(SYNC_WITHIN, synced.wait_for(|synced| *synced >= write)).await);
        shared.table.lock().require(write);
    }
}
