//! The past that a node has: its log, and its retained checkpoints.

use std::{
    ops::Range,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use hostd_machine::{Catalogue, Replay, View};
use hostd_protocol::{
    CallError, Failure, FailureCode, LogPage, Revision, TimeNs,
    backup::Target,
    past::{Answer, Question},
};
use hostd_replica::{
    quarantined,
    types::{LogEntry, position, time_of},
};
use tokio::{
    sync::Mutex,
    time::{sleep, timeout},
};

use super::answer::StateAt;
use super::filter::{heads, may_switch};
use super::inquiry::{Cache, Inquiry};
use super::source::{Entries, Extent, Result, Source, Touch, entries_of};
use hostd_backup::{History, HistoryError, READ_BYTES, Replays, content, cut};

/// How long a question waits for those before it.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// An unused cache is dropped after this time, or up to twice as long: it keeps the disk space of an old checkpoint.
const CACHE_IDLE: Duration = Duration::from_secs(30);

/// By how much a client's "now" may be ahead of the cluster's.
const AHEAD_NS_MAX: TimeNs = 5_000_000_000;

/// Answers questions from a node's own log, one at a time.
#[derive(Clone, Default)]
pub struct NodePast(Arc<Mutex<Option<Kept>>>);

#[derive(Default)]
struct Kept {
    cache: Cache,
    is_idle: bool,
}

impl NodePast {
    /// Answers an admin, whom a query sees as its caller.
    pub fn answer<'a>(
        &'a self,
        replays: &'a Replays,
        identity: &str,
        question: Question,
    ) -> BoxFuture<'a, std::result::Result<Answer, CallError>> {
        let identity = identity.to_owned();
        Box::pin(async move {
            match question {
                // It waits for no replay.
                Question::Secrets => Ok(Answer::Secrets(
                    replays.replica.views().latest().catalogue().secret_names(),
                )),
                _ if replays.replica.quarantined() && !matches!(question, Question::Log(_)) => {
                    Err(quarantined().into())
                }
                _ => {
                    self.inquire(replays, move |it| it.answer(&identity, &question))
                        .await
                }
            }
        })
    }

    /// The first revision that the state at a target lacks, and that state; or else the node's oldest moment.
    pub fn state<'a>(
        &'a self,
        replays: &'a Replays,
        target: Target,
    ) -> BoxFuture<'a, std::result::Result<StateAt, CallError>> {
        Box::pin(self.inquire(replays, move |it| it.state(target)))
    }

    /// About `count` lines of the log, from the entry at `from` on, of `plugin` only if one is named.
    pub fn page<'a>(
        &'a self,
        replays: &'a Replays,
        from: u64,
        plugin: Option<String>,
        count: u32,
    ) -> BoxFuture<'a, std::result::Result<LogPage, CallError>> {
        Box::pin(self.inquire(replays, move |it| it.log_page(from, plugin.clone(), count)))
    }

    async fn inquire<T: Send + 'static>(
        &self,
        replays: &Replays,
        ask: impl Fn(&mut Inquiry<'_>) -> Result<T> + Send + 'static,
    ) -> std::result::Result<T, CallError> {
        // The thread has the turn, because it goes on when the client leaves.
        let Ok(mut turn) = timeout(TURN_TIMEOUT, Arc::clone(&self.0).lock_owned()).await else {
            let message =
                "this node already replays its log for another request; try again in a moment";
            return Err(Failure::new(FailureCode::Overloaded, message).into());
        };
        if turn.is_none() {
            *turn = Some(Kept::default());
            tokio::spawn(drop_when_idle(Arc::downgrade(&self.0)));
        }
        let (views, date) = (replays.replica.views(), replays.replica.date());
        let asked = replays.with_history(move |history| {
            let (kept, now) = (turn.get_or_insert_default(), views.latest());
            kept.is_idle = false;
            let secrets = now.catalogue().secret_names();
            let mut log = OwnLog {
                history,
                now,
                date,
                plugins: Vec::new(),
            };
            let mut inquiry = Inquiry::new(&mut log, &secrets, &mut kept.cache)?;
            match ask(&mut inquiry) {
                Err(HistoryError::Moved) => Err(HistoryError::Moved),
                answer => Ok(answer),
            }
        });
        Ok(asked.await??)
    }
}

async fn drop_when_idle(kept: Weak<Mutex<Option<Kept>>>) {
    loop {
        sleep(CACHE_IDLE).await;
        let Some(kept) = kept.upgrade() else { return };
        let mut kept = kept.lock().await;
        if kept
            .take_if(|it| std::mem::replace(&mut it.is_idle, true))
            .is_some()
        {
            return;
        }
    }
}

struct OwnLog<'a> {
    history: &'a History,
    now: Arc<View>,
    /// Today's date.
    date: TimeNs,
    /// The plugins for the parts of the interval that was asked for last.
    plugins: Vec<(Range<u64>, Arc<Catalogue>)>,
}

impl OwnLog<'_> {
    fn entries(&self) -> Range<u64> {
        let end = self.history.last() + 1;
        self.history
            .reader
            .first()
            .map_or(end, |first| first.min(end))..end
    }

    fn entry(&mut self, index: u64) -> Result<LogEntry> {
        Entries::new(index..index + 1)
            .next(self)?
            .ok_or(HistoryError::Moved)
    }

    /// The plugins for the interval of an entry: those at its start until they may have changed, then those at its end.
    fn plugins_around(&mut self, index: u64) -> Result<Vec<(Range<u64>, Arc<Catalogue>)>> {
        let (extent, history) = (self.extent()?, self.history);
        let load = |end| -> Result<Arc<Catalogue>> {
            let plugins = history.replay_source.catalogue(end)?;
            plugins.map(Arc::new).ok_or(HistoryError::Moved)
        };
        let Some(Range { start, end }) = extent.interval_of(index) else {
            let oldest = extent.checkpoints[0].0;
            return Ok(vec![(0..oldest, load(oldest)?)]);
        };
        let before = load(start)?;
        let after = if end == extent.end {
            self.now.shared_catalogue()
        } else {
            load(end)?
        };
        if before.lasts_until(&after) {
            return Ok(vec![(start..end, after)]);
        }
        let (mut entries, mut switch) = (Entries::new(start..end), start);
        while let Some(entry) = entries.next(self)? {
            if heads(&entry)?.iter().any(may_switch) {
                break;
            }
            switch += 1;
        }
        let after = Arc::new(after.with_removed_since(&before));
        Ok(vec![(start..switch, before), (switch..end, after)])
    }

    /// The first revision that the state at a target lacks.
    fn resolve(&mut self, extent: &Extent, target: Target) -> Result<Revision> {
        let absent = |message| Err(HistoryError::Absent(message));
        match target {
            Target::Latest => Ok(Revision::start_of(extent.end)),
            Target::Date(date) if date > self.date.saturating_add(AHEAD_NS_MAX) => {
                absent("that time is in the future; `latest` names the newest moment".into())
            }
            Target::Date(date) => {
                let time = date.saturating_sub_signed(extent.correction);
                Ok(Revision::start_of(extent.end_at(self, time)?))
            }
            Target::Before(at) if at.position == 0 && at.index <= extent.end => Ok(at),
            Target::After(at) | Target::Before(at) if at.index >= extent.end => absent(format!(
                "the log ends before that, with revision {}",
                extent.end - 1
            )),
            Target::After(at) if at.position == u32::MAX => Ok(at.next()),
            Target::After(at) | Target::Before(at) if at.index < self.entries().start => Ok(at),
            Target::After(at) | Target::Before(at) => {
                cut(&self.entry(at.index)?, target).or_else(absent)
            }
        }
    }
}

impl Source for OwnLog<'_> {
    fn extent(&self) -> Result<Extent> {
        let entries = self.entries();
        let mut checkpoints = self.history.replay_source.checkpoints()?;
        checkpoints.retain(|it| (entries.start..=entries.end).contains(&it.0));
        if checkpoints.is_empty() {
            return Err(HistoryError::Moved);
        }
        Ok(Extent {
            checkpoints,
            end: entries.end,
            logged: vec![entries],
            correction: self.now.schema_dates().0,
            is_node: true,
        })
    }

    fn read(&mut self, entries: Range<u64>) -> Result<Vec<LogEntry>> {
        Ok(self.history.reader.read(entries, READ_BYTES)?)
    }

    fn end_at(&mut self, time: TimeNs) -> Result<u64> {
        let (mut left, mut end) = (self.entries(), 0);
        while !left.is_empty() {
            let middle = left.start.midpoint(left.end);
            // Raft's own entries have no time.
            let (mut next, mut found) = (middle, None);
            while found.is_none() && next < left.end {
                found = time_of(&self.entry(next)?);
                next += 1;
            }
            if found.is_some_and(|found| found <= time) {
                (left.start, end) = (next, next);
            } else {
                left.end = middle;
            }
        }
        Ok(end)
    }

    fn begin(&mut self, end: u64) -> Result<Replay> {
        let replay = self.history.replay_source.begin(end)?;
        let is_there = replay.position().map_or(0, |it| it.index + 1) == end;
        is_there.then_some(replay).ok_or(HistoryError::Moved)
    }

    fn is_reproduced(&mut self) -> Result<bool> {
        Ok(true)
    }

    fn touches(&mut self, interval: Range<u64>, keys: [&[u8]; 2]) -> Result<Option<[Touch; 2]>> {
        let source = &self.history.replay_source;
        let mut after = source.revisions(interval.end, keys)?;
        // The newest state ends the last interval. If it is newer than that, it only tells what has stayed as it was.
        let before = source.revisions(interval.start, keys)?;
        if after.is_none()
            && self
                .now
                .position()
                .is_some_and(|it| it.index + 1 >= interval.end)
        {
            let rows = [self.now.stored(keys[0])?, self.now.stored(keys[1])?];
            let now = rows.map(|row| row.map(|(revision, _)| revision));
            after = before.filter(|before| *before == now && now[1].is_some());
        }
        Ok(before.zip(after).map(|(before, after)| {
            [0, 1].map(|key| match after[key] {
                revision if revision == before[key] => Touch::Same,
                Some(_) => Touch::Written,
                None => Touch::Removed,
            })
        }))
    }

    fn plugins_at(&mut self, index: u64) -> Result<Option<Arc<Catalogue>>> {
        if !self.plugins.iter().any(|it| it.0.contains(&index)) {
            self.plugins = self.plugins_around(index)?;
        }
        let part = self.plugins.iter().find(|it| it.0.contains(&index));
        Ok(part.map(|it| Arc::clone(&it.1)))
    }

    fn state_at(&mut self, target: Target) -> Result<Option<(Revision, Arc<View>)>> {
        let extent = self.extent()?;
        let until = self.resolve(&extent, target)?;
        let Some(interval) = extent.interval_of(until.index) else {
            return Ok(None);
        };
        let mut replay = self.begin(interval.start)?;
        let mut entries = Entries::new(entries_of(&(Revision::start_of(interval.start)..until)));
        while let Some(entry) = entries.next(self)? {
            let content = content(&entry)?.before(&entry, until);
            replay.apply(position(&entry.log_id), content.input())?;
        }
        let view = replay.view();
        if view.cluster_version() == 0 {
            let message = "the cluster was not bootstrapped yet at that moment; name a later one";
            return Err(HistoryError::Absent(message.into()));
        }
        Ok(Some((until, view)))
    }
}
