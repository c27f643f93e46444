//! Finds a moment in a timeline, and reads its objects.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use hostd_archive::{Archive, Identities, Name, Object, ReadError, RowSet, Store, Timeline, wait};
use hostd_protocol::{
    Revision, TimeNs,
    backup::{Point, Target},
};
use hostd_replica::{
    inspect::{Head, read_entries, read_part},
    types::{LogEntry, time_of},
};
use parking_lot::Mutex;

use super::error::ArchiveError;
use crate::entry::cut;

/// Counters that another thread can show.
#[derive(Debug, Default)]
pub struct ArchiveProgress {
    /// Objects that were listed.
    pub listed: AtomicU64,
    /// Size of the objects that were read.
    pub read_bytes: AtomicU64,
    /// What `read_bytes` will be at the end of the work that is planned so far.
    pub planned_bytes: AtomicU64,
    /// Log entries that were replayed.
    pub replayed: AtomicU64,
    /// The date that a replay to the newest state has reached, or 0.
    pub reached_date: AtomicU64,
    /// Log entries that it still has to replay.
    pub entries_left: AtomicU64,
    /// Long work that the replay waits for.
    pub activity: parking_lot::Mutex<Option<&'static str>>,
}

/// Where an archive is read.
#[derive(Clone)]
pub struct ArchiveSource {
    /// The store.
    pub store: Arc<dyn Store>,
    /// Private keys for encrypted objects.
    pub identities: Identities,
    /// The identity of a cluster, or its first digits. A dot and the digits of a branch can follow.
    pub timeline: Option<String>,
    /// Counts the work.
    pub progress: Arc<ArchiveProgress>,
}

/// One timeline of an archive, as it was listed.
pub struct ArchiveReader {
    pub(super) archive: Archive,
    /// Where it is, and how far reading has come.
    pub source: ArchiveSource,
    pub(super) timeline: Timeline,
    /// The objects that are missing, or were found damaged.
    problems: Vec<String>,
    pub(super) id: String,
    /// For a branch that the operator has not chosen: the first entry in which the branches differ.
    pub(super) unsettled_fork: Option<u64>,
    /// The hashes of the states at which the objects that were read can meet others, by their ends.
    joints: Mutex<BTreeMap<u64, u64>>,
    /// Whether objects were taken out of the timeline since this was last reset.
    pub(crate) has_changed: bool,
}

impl ArchiveReader {
    pub(super) fn new(archive: Archive, source: ArchiveSource, timeline: Timeline) -> Self {
        Self {
            id: archive.cluster.to_string(),
            archive,
            source,
            problems: timeline.missing().iter().map(ToString::to_string).collect(),
            timeline: timeline.bridged(),
            unsettled_fork: None,
            joints: Mutex::default(),
            has_changed: false,
        }
    }

    /// What `--timeline` takes for it: the cluster, and after a dot the branch, if there are several.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Whether it is one of several branches, of which the operator has chosen none.
    pub fn is_forked(&self) -> bool {
        self.unsettled_fork.is_some()
    }

    /// The identity of its cluster.
    pub fn cluster(&self) -> &str {
        &self.archive.cluster
    }

    /// Its objects, without those that were found damaged.
    pub fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// The objects that are missing, or were found damaged so far. Their paths begin at the archive's location.
    pub fn problems(&self) -> Vec<String> {
        let fork = self.unsettled_fork.map(|index| {
            format!("log has several histories from revision {index} on, because copies of the cluster have uploaded to it")
        });
        let path = |problem| format!("{}/{problem}", self.cluster());
        self.problems.iter().chain(&fork).map(path).collect()
    }

    /// The first revision that the state at a target lacks.
    pub fn resolve(&mut self, target: Target) -> Result<Revision, ArchiveError> {
        let end = self.timeline.end();
        match target {
            _ if end == 0 => Err(self.unavailable(0)),
            Target::Latest => Ok(Revision::start_of(end)),
            Target::Date(date) => self.resolve_date(date),
            Target::Before(at) if at.position == 0 && at.index <= end => Ok(at),
            Target::After(at) | Target::Before(at) if at.index >= end => Err(self.after_end()),
            Target::After(at) if at.position == u32::MAX => Ok(at.next()),
            Target::After(at) | Target::Before(at) => {
                let mut found = Ok(at);
                self.walk(at.index..at.index + 1, |entry| {
                    found = cut(entry, target);
                    Ok::<_, ArchiveError>(false)
                })?;
                found.map_err(ArchiveError::Unclear)
            }
        }
    }

    fn resolve_date(&mut self, date: TimeNs) -> Result<Revision, ArchiveError> {
        let time = |correction: i64| date.saturating_sub_signed(correction);
        let newest = self.timeline.correction();
        let found = self.resolve_time(time(newest))?;
        // The times during which each earlier correction was in force.
        let mut periods = BTreeMap::<i64, Range<TimeNs>>::new();
        let mut timed = self
            .timeline
            .segments_from(0)
            .filter(|it| it.first_time > 0)
            .peekable();
        while let Some(it) = timed.next() {
            let period = periods.entry(it.correction).or_insert(it.first_time..0);
            period.end = timed.peek().map_or(it.last_time, |next| next.first_time);
        }
        drop(timed);
        for (correction, period) in periods {
            if correction != newest
                && period.contains(&time(correction))
                && let Ok(other) = self.resolve_time(time(correction))
                && other != found
            {
                return Err(ArchiveError::Unclear(format!(
                    "that time is ambiguous, because the cluster's dates were corrected: it is revision {} by the \
                     corrected dates, and {} by those shown then. Name a revision",
                    found.previous().index,
                    other.previous().index
                )));
            }
        }
        Ok(found)
    }

    fn resolve_time(&mut self, time: TimeNs) -> Result<Revision, ArchiveError> {
        let later = self
            .timeline
            .segments_from(0)
            .filter(|it| it.last_time > time);
        let Some(segment) = later.min_by_key(|it| it.first) else {
            let end = self.timeline.end();
            return match self.last_time() {
                last if last == time => Ok(Revision::start_of(end)),
                last if last < time => Err(self.after_end()),
                _ => Err(self.unavailable(end)),
            };
        };
        let mut end = segment.first;
        let walked = self.walk(segment.first..segment.last + 1, |entry| {
            end = entry.log_id.index();
            Ok::<_, ArchiveError>(time_of(entry) <= Some(time))
        });
        // Otherwise it only adds entries of Raft's own, and a restore can do without it.
        if segment.first_time <= time {
            walked?;
        }
        let has_earlier = self
            .timeline
            .segments_from(0)
            .any(|it| (1..=time).contains(&it.first_time));
        // After a gap, the first later entry says nothing of what happened until that time.
        let base = self.timeline.base_of(end);
        let base = base.and_then(|base| self.timeline.checkpoints(base..base + 1).next());
        match base {
            Some((base, since)) if since <= time && (base > 0 || has_earlier) => {
                Ok(Revision::start_of(end))
            }
            _ => {
                let mut all = self.timeline.checkpoints(0..end + 1);
                Err(self.unavailable(all.rfind(|it| it.1 <= time).map_or(0, |it| it.0)))
            }
        }
    }

    fn last_time(&self) -> TimeNs {
        let times = self.timeline.segments_from(0).map(|it| it.last_time);
        times
            .chain(self.timeline.sets().map(|it| it.time))
            .max()
            .unwrap_or(0)
    }

    fn after_end(&self) -> ArchiveError {
        ArchiveError::AfterEnd(self.timeline.point((self.timeline.end(), self.last_time())))
    }

    /// The error for the state that has this end.
    pub fn unavailable(&self, end: u64) -> ArchiveError {
        ArchiveError::Unavailable {
            problems: self.problems(),
            coverage: Box::new(self.timeline.coverage()),
            nearest: self.nearest(end),
            parent: self
                .parent_advice()
                .filter(|_| end <= self.timeline.start()),
        }
    }

    /// The timelines of the clusters that were restored from this one, or from one of those.
    pub(crate) fn descendants(&self) -> Result<Vec<Self>, ArchiveError> {
        let mut all = Vec::new();
        for cluster in hostd_archive::wait(self.archive.descendants())? {
            let mut source = self.source.clone();
            source.timeline = Some(cluster.to_string());
            all.extend(source.timelines()?);
        }
        Ok(all)
    }

    /// Where the moments before a restored cluster's first one are.
    pub fn parent_advice(&self) -> Option<String> {
        let (parent, _) = self.timeline.parent()?;
        Some(format!(
            "the cluster was restored from timeline {parent}; for its moments, name the archive and add --timeline {parent}"
        ))
    }

    /// The checkpoints around the state that has this end.
    pub(super) fn nearest(&self, end: u64) -> Vec<Point> {
        let next = end.saturating_add(1);
        let before = self.timeline.checkpoints(1..next).next_back();
        let both = before
            .into_iter()
            .chain(self.timeline.checkpoints(next..u64::MAX).next());
        both.map(|it| self.timeline.point(it)).collect()
    }

    /// Takes damaged objects out of the timeline. Returns any other error.
    pub fn exclude(
        &mut self,
        errors: impl IntoIterator<Item = ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let mut gone = BTreeMap::new();
        for error in errors {
            match &error {
                ArchiveError::Read(read @ ReadError::Object(name, _)) if read.is_loss() => {
                    gone.insert(name.clone(), error.to_string());
                }
                _ => return Err(error),
            }
        }
        if !gone.is_empty() {
            self.has_changed = true;
            self.timeline = self
                .timeline
                .without(|name| gone.contains_key(name))
                .bridged();
            // What the cluster has pruned since the listing is not lost.
            let start = wait(self.archive.list_start())?.start();
            if start > self.timeline.start() {
                self.timeline.insert(Name::Start(start), 0);
            }
            gone.retain(|name, _| name.is_needed_from(start));
            self.problems.extend(gone.into_values());
        }
        Ok(())
    }

    /// The contents of objects, or with `decrypts` off only their names once the checksums are compared.
    pub(super) fn read(
        &self,
        names: impl Iterator<Item = Name>,
        decrypts: bool,
    ) -> impl Iterator<Item = Result<(Name, Vec<u8>), ReadError>> {
        let size = |name: &Name| self.timeline.size_of(name).unwrap_or(0);
        let sized = names.map(move |name| (name.clone(), size(&name)));
        let objects = self
            .archive
            .read(sized, decrypts.then_some(&self.source.identities));
        objects.map(move |object| {
            let object = object?;
            let progress = &self.source.progress;
            progress.read_bytes.fetch_add(size(&object.name), Relaxed);
            self.join(&object)?;
            Ok((object.name, object.content))
        })
    }

    /// Fails unless an object is of the same history as those that were read before it.
    #[hostd_planted::site("restore-joins-any-objects")]
    fn join(&self, object: &Object) -> Result<(), ReadError> {
        let (end, mut joints) = (object.name.end(), self.joints.lock());
        let first = match object.name {
            Name::Log(segment) => segment.first,
            _ => end,
        };
        let own = |at| object.hashes.at(at, end);
        if joints
            .range(first..=end)
            .any(|(at, hash)| own(*at).is_some_and(|it| it != *hash))
        {
            let how = "it does not continue the objects before it, so a copy of the cluster has uploaded one of them";
            return Err(ReadError::damaged(object.name.clone(), how));
        }
        let checkpoints = self.timeline.checkpoints(first..end).map(|(end, _)| end);
        joints.extend(
            checkpoints
                .chain([first, end])
                .filter_map(|at| Some((at, own(at)?))),
        );
        Ok(())
    }

    /// Announces objects that are going to be read.
    pub(super) fn plan(&self, names: impl Iterator<Item = Name>) {
        let bytes: u64 = names.filter_map(|name| self.timeline.size_of(&name)).sum();
        let progress = &self.source.progress;
        progress
            .planned_bytes
            .fetch_max(progress.read_bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// Visits log entries in order. Ends early if `visit` returns false.
    pub fn walk<E: From<ArchiveError>>(
        &mut self,
        mut entries: Range<u64>,
        mut visit: impl FnMut(&LogEntry) -> Result<bool, E>,
    ) -> Result<(), E> {
        while !entries.is_empty() {
            let mut failed = None;
            for segment in self.segments(self.timeline.segments_of(entries.clone()).map(Name::Log))
            {
                let Ok(segment) = segment.map_err(|error| failed = Some(error.into())) else {
                    break;
                };
                for entry in &segment {
                    if entry.log_id.index() == entries.start
                        && entries.next().is_some()
                        && !visit(entry)?
                    {
                        return Ok(());
                    }
                }
            }
            if failed.is_none() && !entries.is_empty() {
                return Err(self.unavailable(entries.start).into());
            }
            self.exclude(failed)?;
        }
        Ok(())
    }

    pub(super) fn segments(
        &self,
        names: impl Iterator<Item = Name>,
    ) -> impl Iterator<Item = Result<Vec<LogEntry>, ReadError>> {
        self.read(names, true).map(|object| match object? {
            (name @ Name::Log(segment), content) => {
                read_entries(segment, &content).map_err(|error| ReadError::damaged(name, error))
            }
            _ => Ok(Vec::new()),
        })
    }

    /// The parts of these sets, in order.
    pub fn parts<'a>(
        &'a self,
        sets: &'a [RowSet],
    ) -> impl Iterator<Item = Result<Part, ReadError>> {
        let names = || sets.iter().flat_map(|set| self.timeline.parts(*set));
        self.plan(names());
        self.read(names(), true).map(|object| {
            let (name, content) = object?;
            let Name::Rows { set, is_last, .. } = name else {
                unreachable!("sets have only rows");
            };
            match read_part(set, &content) {
                Ok((head, frames)) => Ok(Part {
                    name,
                    head,
                    frames: frames.into_iter().map(Vec::from).collect(),
                    is_last,
                }),
                Err(error) => Err(ReadError::damaged(name, error)),
            }
        })
    }
}

/// The content of an object with rows.
pub struct Part {
    pub(crate) name: Name,
    pub(crate) head: Head,
    /// Chunks of a snapshot, or encoded changed rows.
    pub frames: Vec<Vec<u8>>,
    pub(crate) is_last: bool,
}
