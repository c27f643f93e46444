//! What a node tells while it starts: health checks, and the progress of long steps. It must not know what a step does.
//!
//! Progress is measured as the bytes and processor time of the process. So it covers every step, also those within libraries.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use hostd_files::system;
use hostd_gateway::{StartingNode, StartingPort};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::config::NodeConfig;
use crate::{environment, open_files};

/// Time between two reports.
pub(crate) const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// Work between two reports that counts as progress. Health checks and log lines take less.
const PROGRESS_BYTES_MIN: u64 = 64 << 10;
const PROGRESS_CPU_SECONDS_MIN: f64 = 0.1;

/// The step that a start is at. Clones share it. The default reports to nobody.
#[derive(Clone, Default)]
pub(crate) struct Progress(Arc<Mutex<Option<Step>>>);

#[derive(Clone)]
struct Step {
    activity: &'static str,
    /// `None` for a step that waits, and logs its reasons itself.
    file: Option<PathBuf>,
    begun: Instant,
    before: Work,
}

impl Progress {
    /// Logs long steps until all clones are dropped. `advanced` gets a line whenever one has made progress.
    pub(crate) fn report(advanced: impl Fn(&str) + Send + 'static) -> Self {
        let progress = Self::default();
        tokio::spawn(report(Arc::downgrade(&progress.0), Work::now, advanced));
        progress
    }

    /// Begins work on a file. `activity` continues "the node is".
    pub(crate) fn work(&self, activity: &'static str, file: &Path) {
        self.begin(activity, Some(file.to_owned()));
    }

    /// Begins to wait for something outside this node.
    pub(crate) fn wait(&self, activity: &'static str) {
        self.begin(activity, None);
    }

    fn begin(&self, activity: &'static str, file: Option<PathBuf>) {
        let before = file.as_ref().map(|_| Work::now()).unwrap_or_default();
        *self.0.lock() = Some(Step {
            activity,
            file,
            begun: Instant::now(),
            before,
        });
    }

    /// Opens the TCP port for health checks. `None` if nobody can know its number, or if it cannot be opened: the node then
    /// tries again after it has locked its data, which gives the better error for a node that runs already.
    pub(crate) fn open_port(&self, config: &NodeConfig) -> Option<StartingPort> {
        if config.listen.port() == 0 {
            return None;
        }
        let (own, step) = (config.clone(), Arc::clone(&self.0));
        let node = StartingNode {
            require: config.tls.require,
            proxies: config.web.proxies(),
            connections_max: open_files::connections_max(),
            credentials: Box::new(move || early_credentials(&own)),
            activity: Box::new(move || step.lock().as_ref().map_or("starting", |it| it.activity)),
        };
        StartingPort::bind(config.listen, node).ok()
    }
}

/// The certificates, if the node can have them without another node. The start reports their errors when it gets to them.
fn early_credentials(config: &NodeConfig) -> Option<hostd_pki::Credentials> {
    hostd_pki::check_clock().ok()?;
    if config.cluster.token.is_none() {
        environment::provision(config).ok()?;
    }
    config.certificate_files().load().ok()
}

async fn report(
    current: Weak<Mutex<Option<Step>>>,
    measure: impl Fn() -> Work,
    advanced: impl Fn(&str),
) {
    let mut last = measure();
    loop {
        sleep(PROGRESS_EVERY).await;
        let Some(step) = current.upgrade().map(|step| step.lock().clone()) else {
            return;
        };
        let now = measure();
        let recent = now.since(std::mem::replace(&mut last, now));
        let Some(Step {
            activity,
            file: Some(file),
            begun,
            before,
        }) = step
        else {
            continue;
        };
        let (seconds, done) = (begun.elapsed().as_secs(), now.since(before));
        let mib = |bytes: u64| Some(bytes >> 20).filter(|mib| *mib > 0);
        let (read_mib, written_mib) = (mib(done.read_bytes), mib(done.written_bytes));
        let file_mib = file.metadata().ok().and_then(|it| mib(it.len()));
        tracing::info!(file = %file.display(), file_mib, read_mib, written_mib, seconds, "still {activity}");
        if recent.is_progress() {
            let read = done.read_bytes >> 20;
            advanced(&format!("{activity} ({seconds} s, {read} MiB read)"));
        }
    }
}

/// What this process has done. All is zero where the system does not say it.
#[derive(Clone, Copy, Default)]
struct Work {
    read_bytes: u64,
    written_bytes: u64,
    cpu_seconds: f64,
}

impl Work {
    fn now() -> Self {
        let [read_bytes, written_bytes] = system::io_bytes().unwrap_or_default();
        Self {
            read_bytes,
            written_bytes,
            cpu_seconds: system::cpu_seconds().into_iter().flatten().sum(),
        }
    }

    fn since(self, before: Self) -> Self {
        Self {
            read_bytes: self.read_bytes.saturating_sub(before.read_bytes),
            written_bytes: self.written_bytes.saturating_sub(before.written_bytes),
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
        }
    }

    fn is_progress(self) -> bool {
        self.read_bytes + self.written_bytes >= PROGRESS_BYTES_MIN
            || self.cpu_seconds >= PROGRESS_CPU_SECONDS_MIN
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_step_that_works_counts_as_progress() {
        let (progress, work, reports) = (
            Progress::default(),
            Cell::new(Work::default()),
            Cell::new(0),
        );
        let count = |_: &str| reports.set(reports.get() + 1);
        let reporter = report(Arc::downgrade(&progress.0), || work.get(), count);
        let reports_after = async |read_bytes, cpu_seconds| {
            work.set(Work {
                read_bytes,
                written_bytes: 0,
                cpu_seconds,
            });
            sleep(PROGRESS_EVERY).await;
            reports.take()
        };
        let start = async {
            sleep(PROGRESS_EVERY / 2).await;
            progress.work("opening the state", Path::new("state.redb"));
            assert_eq!(reports_after(1 << 20, 0.0).await, 1);
            assert_eq!(reports_after(1 << 20, 0.01).await, 0, "the disk hangs");
            assert_eq!(reports_after(1 << 20, 3.0).await, 1);
            progress.wait("waiting for other nodes");
            assert_eq!(reports_after(2 << 20, 6.0).await, 0);
            drop(progress);
        };
        tokio::join!(reporter, start);
    }
}
