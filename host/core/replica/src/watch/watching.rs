//! One watch: first the initial snapshot, if that was requested, and then the changes.

use std::future::Future;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use hostd_machine::{InitialSnapshotCursor, View, Views};
use hostd_protocol::{Failure, FailureCode, Revision, Start, Subject, Watch, WatchItem};
use tokio::time::{Instant, Sleep, sleep_until};

use super::hub::{Cursor, Hub};

/// Bytes of the initial snapshot that are sent together.
const INITIAL_SNAPSHOT_PAGE_BYTES: usize = 256 << 10;

/// The shortest time between two progress messages.
const PROGRESS_MIN: Duration = Duration::from_secs(1);

/// The initial snapshot must be sent within this time, because it is held on disk meanwhile.
const INITIAL_SNAPSHOT_TIMEOUT: Duration = Duration::from_mins(10);

/// A watch: a stream of messages for a watcher. It ends with an error.
#[derive(Debug)]
pub struct Watching {
    cursor: Cursor,
    phase: Phase,
    progress: Option<Progress>,
    /// The last progress that was sent.
    notified: Revision,
}

enum Phase {
    Begin(Option<InitialSnapshot>),
    InitialSnapshot(InitialSnapshot),
    Changes,
    Over,
}

struct InitialSnapshot {
    view: Arc<View>,
    plugin: Option<String>,
    /// `None` for all of them.
    database: Option<u32>,
    prefix: Vec<u8>,
    cursor: InitialSnapshotCursor,
    until: Instant,
}

#[derive(Debug)]
struct Progress {
    every: Duration,
    timer: Pin<Box<Sleep>>,
}

impl std::fmt::Debug for Phase {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Phase::Begin(_) => "Begin",
            Phase::InitialSnapshot(_) => "InitialSnapshot",
            Phase::Changes => "Changes",
            Phase::Over => "Over",
        })
    }
}

impl Watching {
    /// Begins a watch of the changes that are applied here.
    ///
    /// # Errors
    /// `compacted` when it would begin too far back; `invalid_argument` when there is no such plugin, or none of
    /// its keys may be watched.
    pub(crate) fn begin(hub: &Arc<Hub>, views: &Views, mut watch: Watch) -> Result<Self, Failure> {
        let view = views.latest();
        if let Some(plugin) = &mut watch.plugin {
            plugin.make_ascii_lowercase();
        }
        check(&view, &watch)
            .map_err(|reason| Failure::new(FailureCode::InvalidArgument, reason))?;
        let progress = (watch.progress_ms > 0)
            .then(|| PROGRESS_MIN.max(Duration::from_millis(u64::from(watch.progress_ms))));
        let (start, snapshot) = match (watch.start, &watch.subject) {
            (Start::From(revision), _) => (Some(revision), None),
            (Start::Present, Subject::Keys(prefix)) => {
                let applied = view.position();
                let next = applied.map_or(0, |position| position.index + 1);
                let snapshot = InitialSnapshot {
                    view,
                    plugin: watch.scope().0.map(str::to_owned),
                    database: watch.scope().1,
                    prefix: prefix.to_vec(),
                    cursor: InitialSnapshotCursor::default(),
                    until: Instant::now() + INITIAL_SNAPSHOT_TIMEOUT,
                };
                (Some(Revision::start_of(next)), Some(snapshot))
            }
            (Start::Now | Start::Present, _) => (None, None),
        };
        let cursor = hub.watch(watch, start)?;
        Ok(Self {
            progress: progress.map(|every| Progress::new(every, cursor.number())),
            notified: cursor.start(),
            phase: Phase::Begin(snapshot),
            cursor,
        })
    }

    /// The next message. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Result<WatchItem, Failure> {
        poll_fn(|context| self.poll_item(context)).await
    }

    fn poll_item(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchItem, Failure>> {
        let start = self.cursor.start();
        match &mut self.phase {
            Phase::Begin(snapshot) => {
                self.phase = snapshot
                    .take()
                    .map_or(Phase::Changes, Phase::InitialSnapshot);
                Poll::Ready(Ok(WatchItem::Begin(start)))
            }
            Phase::InitialSnapshot(snapshot) => match snapshot.next() {
                Ok(Some(item)) => Poll::Ready(Ok(item)),
                Ok(None) => {
                    self.phase = Phase::Changes;
                    Poll::Ready(Ok(WatchItem::Synced(start)))
                }
                Err(failure) => Poll::Ready(Err(failure)),
            },
            Phase::Changes | Phase::Over => self.poll_change(context),
        }
    }

    fn poll_change(&mut self, context: &mut Context<'_>) -> Poll<Result<WatchItem, Failure>> {
        if let Poll::Ready(next) = self.cursor.poll_next(context) {
            return Poll::Ready(next.map(|changed| {
                self.notified = changed.revision.next();
                WatchItem::Changed(changed)
            }));
        }
        let Some(progress) = &mut self.progress else {
            return Poll::Pending;
        };
        while progress.poll_due(context).is_ready() {
            let until = self.cursor.notified_until();
            if let Some(until) = until.filter(|until| *until > self.notified) {
                self.notified = until;
                return Poll::Ready(Ok(WatchItem::Progress(until)));
            }
        }
        Poll::Pending
    }
}

/// Checks that a watch names what there is. The error says what is missing.
fn check(view: &View, watch: &Watch) -> Result<(), String> {
    let (Some(plugin), database) = watch.scope() else {
        return Ok(());
    };
    let Some(count) = view.watches().database_count(plugin) else {
        return Err(format!(
            "there is no plugin '{plugin}'; `hostctl plugin list` shows those that there are"
        ));
    };
    if let Some(database) = database.filter(|database| *database >= count) {
        return Err(format!("plugin '{plugin}' has no database {database}"));
    }
    if matches!(watch.subject, Subject::Keys(_)) && !view.watches().shows_keys(plugin) {
        return Err(format!(
            "plugin '{plugin}' has no keys that can be watched; its author declares them (docs/reference/plugins/tables.md)"
        ));
    }
    Ok(())
}

impl Stream for Watching {
    type Item = Result<WatchItem, Failure>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if matches!(self.phase, Phase::Over) {
            return Poll::Ready(None);
        }
        self.poll_item(context).map(|item| {
            if item.is_err() {
                self.phase = Phase::Over;
            }
            Some(item)
        })
    }
}

impl InitialSnapshot {
    fn next(&mut self) -> Result<Option<WatchItem>, Failure> {
        if Instant::now() > self.until {
            return Err(Failure::new(
                FailureCode::Overloaded,
                format!(
                    "the client did not read the present state within {} s; watch again",
                    INITIAL_SNAPSHOT_TIMEOUT.as_secs()
                ),
            ));
        }
        if self.cursor == InitialSnapshotCursor::END {
            return Ok(None);
        }
        let plugin = self.plugin.as_deref();
        let page = self
            .view
            .watches()
            .initial_snapshot(
                plugin,
                self.database,
                &self.prefix,
                &self.cursor,
                INITIAL_SNAPSHOT_PAGE_BYTES,
            )
            .map_err(|fault| {
                tracing::error!(%fault, "cannot read this node's state");
                Failure::new(
                    FailureCode::Fault,
                    "this node cannot read its state; ask another node",
                )
            })?;
        self.cursor = page.next.unwrap_or(InitialSnapshotCursor::END);
        Ok((!page.keys.is_empty()).then_some(WatchItem::Present(page.keys)))
    }
}

impl Progress {
    /// The first time differs from watch to watch, so that they do not all wake at once.
    fn new(every: Duration, number: u64) -> Self {
        let share = u32::try_from(number % 64).expect("less than 64");
        let first = every / 2 + every * share / 128;
        Self {
            every,
            timer: Box::pin(sleep_until(Instant::now() + first)),
        }
    }

    fn poll_due(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let due = self.timer.as_mut().poll(context);
        if due.is_ready() {
            let next = Instant::now() + self.every;
            self.timer.as_mut().reset(next);
        }
        due
    }
}
