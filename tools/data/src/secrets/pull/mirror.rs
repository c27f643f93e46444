//! Updates the files of objects that have changed, and removes files whose objects are gone.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hostd_client::Client;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use super::Supervisor;
use super::files::{FileStatus, Files, Staged};
use super::index::{Index, Missing};
use super::triggers::{Trigger, Triggers};
use crate::DataError;
use crate::secrets::names;
use crate::secrets::seal::{Key, SEALED};

/// Bytes of objects that are fetched at the same time. A smaller object counts as `FETCHED_BYTES_MIN`. All of them must
/// arrive within the timeout of one fetch, also over a slow link.
const FETCHED_BYTES_MAX: u64 = 4 << 20;
const FETCHED_BYTES_MIN: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct Mirror {
    source: Arc<Source>,
    index: Arc<Index>,
    triggers: Option<Triggers>,
    supervisor: Arc<dyn Supervisor>,
}

/// Where objects come from, and where their files are written.
#[derive(Debug)]
struct Source {
    client: Client,
    key: Option<Key>,
    /// Time limit of one fetch.
    timeout: Duration,
    files: Arc<Files>,
    /// Memory for objects that are being fetched, in bytes.
    budget: Semaphore,
}

/// The result of an update.
#[derive(Debug, Default)]
pub struct Done {
    /// Number of files that were written.
    pub written: u64,
    /// The size of their objects.
    pub written_bytes: u64,
    /// Number of files that were removed.
    pub removed: u64,
    /// Messages about objects whose files are missing or old.
    pub refused: Vec<String>,
    /// Messages about files that were written and need attention.
    pub doubtful: Vec<String>,
    /// Paths of objects that could not be fetched in this version. Either there is a newer one, which the cluster is
    /// about to report, or the node that was asked does not have this one yet.
    pub(super) outdated: Vec<String>,
}

/// The result of fetching an object.
enum Fetched {
    Staged(Missing, Staged),
    Outdated(String),
    Refused(String),
}

/// Changes for which each trigger runs once.
struct Batch {
    number: u64,
    triggers: Vec<Trigger>,
}

impl Mirror {
    pub(super) fn new(
        client: Client,
        timeout: Duration,
        key: Option<Key>,
        files: Arc<Files>,
        index: Arc<Index>,
        triggers: Option<Triggers>,
        supervisor: Arc<dyn Supervisor>,
    ) -> Self {
        let source = Source {
            client,
            key,
            timeout,
            files,
            budget: Semaphore::new(FETCHED_BYTES_MAX as usize),
        };
        Self {
            source: Arc::new(source),
            index,
            triggers,
            supervisor,
        }
    }

    /// Updates the files of some paths.
    pub(super) async fn settle(&mut self, paths: &BTreeSet<String>) -> Result<Done, DataError> {
        let batch = self.begin()?;
        let mut done = Done::default();
        let (missing, surplus) = self.index.look(&self.source.files, paths)?;
        let (staged, all) = self.fetch(missing, &mut done).await;
        // The changes of one command belong together: until all of its objects are fetched and on disk, no file is
        // replaced.
        all?;
        self.place(staged, surplus, &batch, &mut done)?;
        if !done.refused.is_empty() && done.removed > 0 {
            // The files that prevented others may be removed now.
            self.compare(&batch, &mut done).await?;
        }
        self.end(&batch)?;
        Ok(done)
    }

    /// Updates all files.
    pub(super) async fn settle_all(&mut self) -> Result<Done, DataError> {
        let batch = self.begin()?;
        let mut done = Done::default();
        self.compare(&batch, &mut done).await?;
        self.end(&batch)?;
        Ok(done)
    }

    async fn compare(&self, batch: &Batch, done: &mut Done) -> Result<(), DataError> {
        loop {
            let removed = done.removed;
            done.refused.clear();
            self.write_missing(batch, done).await?;
            // Removals come last, so that a renamed object always has a file.
            self.remove_surplus(batch, done)?;
            if done.refused.is_empty() || done.removed == removed {
                return Ok(());
            }
        }
    }

    /// Runs the triggers that are due, once, and returns the names of those that failed.
    pub(super) async fn run_triggers(&self) -> Result<Vec<String>, DataError> {
        match &self.triggers {
            Some(triggers) => triggers.run_once().await,
            None => Ok(Vec::new()),
        }
    }

    async fn write_missing(&self, batch: &Batch, done: &mut Done) -> Result<(), DataError> {
        let advance = self.supervisor.progress(self.index.count()?);
        let mut after = String::new();
        loop {
            let (missing, looked_at) = self.index.missing(&self.source.files, &after)?;
            let Some(last) = missing.last() else {
                return Ok(());
            };
            after.clone_from(&last.name);
            let (staged, all) = self.fetch(missing, done).await;
            self.place(staged, Vec::new(), batch, done)?;
            all?;
            advance(looked_at);
        }
    }

    fn remove_surplus(&self, batch: &Batch, done: &mut Done) -> Result<(), DataError> {
        let mut after = String::new();
        loop {
            let surplus = self.index.surplus(&after)?;
            let Some(last) = surplus.last() else {
                return Ok(());
            };
            after.clone_from(last);
            self.place(Vec::new(), surplus, batch, done)?;
        }
    }

    fn begin(&self) -> Result<Batch, DataError> {
        let triggers = self.triggers.as_ref();
        Ok(Batch {
            number: triggers.map_or(0, Triggers::next_batch),
            triggers: triggers.map_or(Ok(Vec::new()), Triggers::read)?,
        })
    }

    fn end(&mut self, batch: &Batch) -> Result<(), DataError> {
        match &mut self.triggers {
            Some(triggers) => triggers.placed(batch.number),
            None => Ok(()),
        }
    }

    /// Moves new files to their paths, and removes others. A file that fails is reported, and does not stop the others.
    fn place(
        &self,
        staged: Vec<(Missing, Staged)>,
        surplus: Vec<String>,
        batch: &Batch,
        done: &mut Done,
    ) -> Result<(), DataError> {
        if staged.is_empty() && surplus.is_empty() {
            return Ok(());
        }
        let written = staged.iter().map(|(missing, _)| &*missing.object.path);
        let gone: Vec<_> = surplus.iter().map(|name| self.index.path(name)).collect();
        let changed = written.chain(gone.iter().map(String::as_str));
        let due = batch.triggers.iter();
        let due: Vec<_> = due
            .filter_map(|trigger| trigger.concern(changed.clone()))
            .collect();
        let names = staged.iter().map(|(missing, _)| &*missing.name);
        self.index.claim(names, batch.number, &due)?;

        let files = &self.source.files;
        let (mut placed, mut removed, mut failed) = (Vec::new(), Vec::new(), Vec::new());
        // Files that were claimed above and could not be written.
        let mut disowned = Vec::new();
        let mut refuse = |name: &str, error: io::Error| {
            failed.push(self.index.path(name));
            done.refused
                .push(format!("{}: {error}", files.path(name).display()));
        };
        for name in surplus {
            match files.remove(&name, self.index.is_below_object(&name)?) {
                Ok(()) => removed.push(name),
                Err(error) => refuse(&name, error),
            }
        }
        done.removed += removed.len() as u64;
        for (missing, file) in staged {
            match file.place(&missing.name) {
                Ok(warnings) => {
                    done.doubtful.extend(warnings);
                    if let Some(why) = names::misleads(&missing.name) {
                        let path = &missing.object.path;
                        done.doubtful
                            .push(format!("{path:?} was written, but {why}"));
                    }
                    done.written += 1;
                    done.written_bytes += missing.object.size_bytes;
                    placed.push(missing.name);
                }
                Err(error) => {
                    refuse(&missing.name, error);
                    if !missing.own {
                        disowned.push(missing.name);
                    }
                }
            }
        }
        files.sync(placed.iter().chain(&removed).map(String::as_str))?;
        removed.append(&mut disowned);
        if !removed.is_empty() {
            self.index.release(&removed)?;
        }
        if !failed.is_empty() {
            self.index.withdraw(&failed, batch.number, &due)?;
        }
        Ok(())
    }

    /// Fetches objects until one fails. Those that were fetched before can still be used.
    async fn fetch(
        &self,
        missing: Vec<Missing>,
        done: &mut Done,
    ) -> (Vec<(Missing, Staged)>, Result<(), DataError>) {
        let mut fetches = JoinSet::new();
        for missing in missing {
            fetches.spawn(Arc::clone(&self.source).fetch(missing));
        }
        let (mut staged, mut all) = (Vec::new(), Ok(()));
        while let Some(ended) = fetches.join_next().await {
            match ended {
                Ok(Ok(Fetched::Staged(missing, file))) => staged.push((missing, file)),
                Ok(Ok(Fetched::Outdated(path))) => done.outdated.push(path),
                Ok(Ok(Fetched::Refused(why))) => done.refused.push(why),
                Ok(Err(error)) => {
                    fetches.abort_all();
                    all = all.and(Err(error));
                }
                Err(error) if error.is_cancelled() => {}
                Err(error) => all = Err(io::Error::other(error).into()),
            }
        }
        staged.sort_by(|(one, _), (other, _)| one.name.cmp(&other.name));
        (staged, all)
    }
}

impl Source {
    async fn fetch(self: Arc<Self>, missing: Missing) -> Result<Fetched, DataError> {
        let path = &missing.object.path;
        if let Err(why) = names::check(&missing.name) {
            return Ok(Fetched::Refused(format!(
                "{path:?} cannot be a file: {why}"
            )));
        }
        match missing.found {
            FileStatus::Nothing | FileStatus::File(_) | FileStatus::OtherAccess => {}
            FileStatus::Other => return Ok(self.in_the_way(&missing)),
            FileStatus::Unknown(error) => return Ok(self.refuse(&missing, &error.into())),
        }
        if self.key.is_none() && missing.object.tag.starts_with(SEALED) {
            let why = format!("{path:?} is sealed; name its key file with --unseal");
            return Ok(Fetched::Refused(why));
        }
        let bytes = missing.object.size_bytes;
        let budget = bytes.clamp(FETCHED_BYTES_MIN, FETCHED_BYTES_MAX) as u32;
        let _permit = self
            .budget
            .acquire_many(budget)
            .await
            .map_err(io::Error::other)?;
        let mut bytes = match missing.object.fetch(&self.client, Some(self.timeout)).await {
            Err(error) if error.code() == "not_found" => {
                return Ok(Fetched::Outdated(missing.object.path));
            }
            fetched => fetched?,
        };
        if let Some(key) = &self.key {
            bytes = match key.unseal(&bytes) {
                Ok(unsealed) if key.is_genuine(path, &unsealed, &missing.object.tag) => unsealed,
                Ok(_) => {
                    let why = format!(
                        "{path:?} was sealed for another path, or with a key that is not in the key file"
                    );
                    return Ok(Fetched::Refused(why));
                }
                Err(error) => {
                    let why = format!("{path:?} cannot be unsealed: {error}");
                    return Ok(Fetched::Refused(why));
                }
            };
        }
        let source = Arc::clone(&self);
        let write = move || {
            let foreign = !missing.own && missing.found != FileStatus::Nothing;
            if foreign {
                match source.files.has(&missing.name, &bytes) {
                    Ok(true) => {}
                    Ok(false) => return Ok(source.in_the_way(&missing)),
                    Err(error) => return Ok(source.refuse(&missing, &error)),
                }
            }
            let staged = source
                .files
                .stage(&missing.name, &bytes, missing.object.time_ns)?;
            Ok(Fetched::Staged(missing, staged))
        };
        spawn_blocking(write).await.map_err(io::Error::other)?
    }

    fn refuse(&self, missing: &Missing, error: &io::Error) -> Fetched {
        let file = self.files.path(&missing.name);
        Fetched::Refused(format!("{}: {error}", file.display()))
    }

    fn in_the_way(&self, missing: &Missing) -> Fetched {
        Fetched::Refused(format!(
            "{} is not a file of this mirror, and an object has its name; move it elsewhere",
            self.files.path(&missing.name).display()
        ))
    }
}
