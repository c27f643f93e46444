//! Triggers: commands that run after files have changed.
//!
//! The index keeps the changed paths until a trigger's command has succeeded, also when hostctl is stopped. Triggers run
//! beside the mirror and beside each other: a slow command delays the mirror only for a moment, and one that hangs is ended
//! and run again.
//!
//! A command must not see half of a change, such as a new certificate with the old key. So each trigger has a lock. The mirror
//! holds it from before it changes a file at the trigger's path until all files there are up to date, and a command holds it
//! for its first seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use humantime::format_duration;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use tokio::process::Command;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::index::Index;
use super::process::Processes;
use super::{BACKOFF, Options, Supervisor};
use crate::DataError;
use crate::input;

/// The time limit of a command whose trigger has none. systemd allows a service three minutes to restart.
const TIMEOUT: Duration = Duration::from_mins(5);

/// After this time the user is told that a command still runs.
const SLOW: Duration = Duration::from_secs(30);

/// For so long after a command has begun, the files at its path do not change.
const STEADY: Duration = Duration::from_secs(5);

/// The content of a trigger's file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Trigger {
    #[serde(skip)]
    name: String,
    /// The object or directory whose changes start the command.
    path: String,
    /// A shell command.
    command: String,
    /// The command's time limit, if it is not [`TIMEOUT`].
    #[serde(default, deserialize_with = "time_limit")]
    timeout: Option<Duration>,
}

/// Reads a time limit. Zero means that there is none.
fn time_limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(deserializer).unwrap_or_default();
    match hostd_schema::parse_duration(&text) {
        Some(Duration::ZERO) => Ok(Some(Duration::MAX)),
        Some(limit) => Ok(Some(limit)),
        None => Err(D::Error::custom(
            "timeout: write a time such as 500ms, 10s or 1m, in quotes",
        )),
    }
}

/// Runs the commands.
#[derive(Debug)]
struct Runner {
    directory: PathBuf,
    /// Where the mirrored files are.
    mirror: PathBuf,
    index: Arc<Index>,
    /// The last batch that an earlier process recorded. Batches up to this one are run together.
    left: u64,
    /// The umask that hostctl was started with.
    umask: u32,
    processes: Processes,
    /// By the name of the trigger.
    locks: Mutex<BTreeMap<String, Arc<AsyncMutex<()>>>>,
    supervisor: Arc<dyn Supervisor>,
}

#[derive(Debug)]
pub(super) struct Triggers {
    runner: Arc<Runner>,
    /// The last batch whose files are all up to date.
    placed: watch::Sender<u64>,
    /// Triggers that must not run now.
    held: BTreeMap<String, OwnedMutexGuard<()>>,
    /// Triggers that have a task. The tasks end when this is dropped.
    served: BTreeSet<String>,
    tasks: JoinSet<()>,
    /// Files about which the user was warned.
    warned: Mutex<BTreeSet<String>>,
    once: bool,
}

impl Triggers {
    /// Reads the triggers of a directory. With `once` they run only when [`run_once`](Self::run_once) is called.
    pub(super) fn open(
        directory: &Path,
        options: &Options,
        index: &Arc<Index>,
        umask: u32,
        supervisor: &Arc<dyn Supervisor>,
    ) -> Result<Self, DataError> {
        let refuse =
            |why: &str| DataError::Usage(format!("--triggers-dir {}: {why}", directory.display()));
        let real = directory.canonicalize();
        let real = real.map_err(|error| refuse(&error.to_string()))?;
        let mirror = options.directory.canonicalize()?;
        if real.starts_with(&mirror) {
            return Err(refuse(
                "it is inside the mirrored directory, where everybody who may store objects could add commands",
            ));
        }
        let (_, left) = index.triggers()?;
        Ok(Self {
            runner: Arc::new(Runner {
                directory: real,
                mirror,
                index: Arc::clone(index),
                left,
                umask,
                processes: Processes::default(),
                locks: Mutex::default(),
                supervisor: Arc::clone(supervisor),
            }),
            placed: watch::Sender::new(left),
            held: BTreeMap::new(),
            served: BTreeSet::new(),
            tasks: JoinSet::new(),
            warned: Mutex::default(),
            once: options.once,
        })
    }

    /// The number of the next batch.
    pub(super) fn next_batch(&self) -> u64 {
        *self.placed.borrow() + 1
    }

    /// All triggers as their files are now. If a file cannot be read, its trigger is due for every change, and the
    /// error is reported when it runs.
    pub(super) fn read(&self) -> io::Result<Vec<Trigger>> {
        let mut triggers = Vec::new();
        for entry in std::fs::read_dir(&self.runner.directory)? {
            let file = entry?;
            if !file.path().is_file() || is_hidden(&file.file_name()) {
                continue;
            }
            let Some(name) = name(&file.file_name()) else {
                self.warn_once(
                    &file.file_name().to_string_lossy(),
                    "it is not run, because a trigger's file is named NAME or NAME.json",
                );
                continue;
            };
            let trigger = self.runner.read(&name).unwrap_or_else(|_| Trigger {
                name,
                ..Trigger::default()
            });
            let mirrored = self.runner.index.path("");
            if !trigger.overlaps(&mirrored) {
                let why = format!(
                    "it never runs, because its path {:?} is outside of {mirrored}",
                    trigger.path
                );
                self.warn_once(&trigger.name, &why);
            }
            triggers.push(trigger);
        }
        Ok(triggers)
    }

    /// Warns about a file unless the user was warned about it before.
    fn warn_once(&self, name: &str, why: &str) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.insert(name.to_owned()) {
            self.runner.warn(name, why);
        }
    }

    /// Keeps a trigger from running, because files at its path are about to change. Waits for a command that has just begun.
    pub(super) async fn hold(&mut self, name: &str) {
        if !self.held.contains_key(name) {
            let guard = self.runner.lock(name).await;
            self.held.insert(name.to_owned(), guard);
        }
    }

    /// A batch has ended: runs its triggers, and those of earlier batches that have not succeeded. But a trigger waits while
    /// one of the `unsettled` paths, whose files are not up to date, is at its path.
    pub(super) async fn placed(
        &mut self,
        batch: u64,
        triggers: &[Trigger],
        unsettled: &BTreeSet<String>,
    ) -> Result<(), DataError> {
        let is_waiting = |it: &&Trigger| unsettled.iter().any(|path| it.is_for(path));
        let waiting: Vec<_> = triggers.iter().filter(is_waiting).collect();
        let due = self.runner.index.triggers()?.0;
        for trigger in &waiting {
            self.hold(&trigger.name).await;
        }
        self.held
            .retain(|name, _| waiting.iter().any(|it| it.name == *name));
        self.placed.send_replace(batch);
        if self.once {
            return Ok(());
        }
        for name in due {
            if self.served.insert(name.clone()) {
                let runner = Arc::clone(&self.runner);
                self.tasks
                    .spawn(runner.serve(name, self.placed.subscribe()));
            }
        }
        Ok(())
    }

    /// The names of the triggers that wait for files.
    pub(super) fn waiting(&self) -> Vec<String> {
        self.held.keys().cloned().collect()
    }

    /// Runs all triggers that are due and do not wait for files. Returns the names of those that failed, which stay due.
    pub(super) async fn run_once(&self) -> Result<Vec<String>, DataError> {
        let batch = *self.placed.borrow();
        let run = async |name: String| loop {
            match self.runner.step(&name, batch, self.runner.left).await {
                Ok(true) => {}
                Ok(false) => return None,
                Err(why) => {
                    self.runner.warn(&name, &why);
                    return Some(name);
                }
            }
        };
        let mut due = self.runner.index.triggers()?.0;
        due.retain(|name| !self.held.contains_key(name));
        let ended = join_all(due.into_iter().map(run)).await;
        Ok(ended.into_iter().flatten().collect())
    }
}

impl Drop for Triggers {
    /// Ends the commands, which would otherwise run beside those of the next start.
    fn drop(&mut self) {
        self.tasks.abort_all();
        self.runner.processes.stop();
    }
}

/// The name of a trigger in this file; `None` if the file is something else, such as a backup.
fn name(file: &OsStr) -> Option<String> {
    let name = file.to_str()?;
    let stem = match name.rsplit_once('.') {
        Some((stem, ending)) if ending.eq_ignore_ascii_case("json") => stem,
        _ => name,
    };
    (!stem.is_empty() && !stem.contains('.')).then(|| name.to_owned())
}

/// Whether a file is hidden or a backup of an editor.
fn is_hidden(file: &OsStr) -> bool {
    let name = file.to_string_lossy();
    name.starts_with(['.', '#']) || name.ends_with('~')
}

impl Trigger {
    /// Whether changes below this prefix can start the trigger.
    fn overlaps(&self, prefix: &str) -> bool {
        let directory = format!("{}/", self.path.strip_suffix('/').unwrap_or(&self.path));
        self.path.is_empty() || prefix.starts_with(&directory) || directory.starts_with(prefix)
    }

    /// The trigger's name and the changed paths that it is for; `None` if there are none.
    pub(super) fn concern<'a>(
        &self,
        paths: impl Iterator<Item = &'a str>,
    ) -> Option<(String, String)> {
        let paths: Vec<_> = paths.filter(|path| self.is_for(path)).collect();
        (!paths.is_empty()).then(|| (self.name.clone(), paths.join("\n")))
    }

    fn is_for(&self, path: &str) -> bool {
        let rest = path.strip_prefix(self.path.strip_suffix('/').unwrap_or(&self.path));
        self.path.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

impl Runner {
    /// Runs a trigger whenever paths have changed for it, again and again until it succeeds.
    async fn serve(self: Arc<Self>, name: String, mut placed: watch::Receiver<u64>) {
        let mut backoff = BACKOFF;
        let mut together = self.left;
        loop {
            let last = *placed.borrow_and_update();
            match self.step(&name, last, together).await {
                Ok(true) => backoff = BACKOFF,
                Ok(false) => {
                    if placed.changed().await.is_err() {
                        return;
                    }
                }
                Err(why) => {
                    let pause = backoff.next_pause();
                    self.warn(&name, &format!("{why}; next attempt in {pause:?}"));
                    sleep(pause).await;
                    // The next run is for everything that has changed meanwhile.
                    together = *placed.borrow();
                }
            }
        }
    }

    /// Runs a trigger for the first batch up to `last` that is due, together with all others up to `together`.
    /// `false` when there is none.
    async fn step(&self, name: &str, last: u64, together: u64) -> Result<bool, String> {
        let text = |error: redb::Error| error.to_string();
        let due = self.index.due(name, last, together).map_err(text)?;
        let Some(due) = due else {
            return Ok(false);
        };
        match self.read(name) {
            Ok(trigger) if due.paths.is_empty() => self.run(&trigger, &trigger.path).await?,
            Ok(trigger) => {
                // Its file may have changed since the paths were recorded.
                if let Some((_, paths)) = trigger.concern(due.paths.lines()) {
                    self.run(&trigger, &paths).await?;
                }
            }
            // Its file was removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error.to_string()),
        }
        self.index.done(name, due.batch).map_err(text)?;
        Ok(true)
    }

    async fn lock(&self, name: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(locks.entry(name.to_owned()).or_default())
        };
        lock.lock_owned().await
    }

    async fn run(&self, trigger: &Trigger, paths: &str) -> Result<(), String> {
        let steady = self.lock(&trigger.name).await;
        let script = format!("umask {:o}; {}", self.umask, trigger.command);
        let mut command = Command::new("sh");
        command
            .args(["-c", &script])
            .env("HOSTD_CHANGED", paths)
            .env("HOSTD_DIR", &self.mirror)
            .stdin(Stdio::null())
            .stdout(self.supervisor.trigger_output());
        let limit = trigger.timeout.unwrap_or(TIMEOUT);
        let mut running = pin!(self.processes.run(&mut command, limit));
        let quick = async {
            if let Ok(ended) = timeout(STEADY, &mut running).await {
                return ended;
            }
            drop(steady);
            (&mut running).await
        };
        let ended = if let Ok(ended) = timeout(SLOW, quick).await {
            ended
        } else {
            let why = format!("its command still runs after {SLOW:?}");
            self.warn(&trigger.name, &why);
            running.await
        };
        match ended {
            Ok(Some(status)) if status.success() => Ok(()),
            Ok(Some(status)) => Err(format!("its command ended with {status}")),
            Ok(None) => Err(format!(
                "its command was ended after {}, the trigger's \"timeout\"",
                format_duration(limit)
            )),
            Err(error) => Err(format!("its command cannot be run with sh: {error}")),
        }
    }

    fn warn(&self, name: &str, why: &str) {
        self.supervisor.warn(&format!("trigger {name}: {why}"));
    }

    fn read(&self, name: &str) -> io::Result<Trigger> {
        let text = input::text_file(&self.directory.join(name))?;
        let trigger: Trigger = serde_json::from_str(&text)?;
        if trigger.command.trim().is_empty() {
            return Err(io::Error::other("its command is empty"));
        }
        Ok(Trigger {
            name: name.to_owned(),
            ..trigger
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trigger_runs_for_its_path_and_all_paths_below() {
        let concern = |path: &str| {
            let trigger = Trigger {
                name: "reload".into(),
                path: path.into(),
                ..Trigger::default()
            };
            let changed = ["/app/tls/cert", "/app/tls/key", "/app/tlsx"];
            trigger.concern(changed.into_iter()).map(|(_, paths)| paths)
        };
        let all = "/app/tls/cert\n/app/tls/key\n/app/tlsx";
        for (path, paths) in [
            ("", Some(all)),
            ("/", Some(all)),
            ("/app", Some(all)),
            ("/app/tls", Some("/app/tls/cert\n/app/tls/key")),
            ("/app/tls/", Some("/app/tls/cert\n/app/tls/key")),
            ("/app/tls/key", Some("/app/tls/key")),
            ("/app/tl", None),
            ("/app/tls/key/x", None),
            ("tls", None),
        ] {
            assert_eq!(concern(path).as_deref(), paths, "{path}");
        }
    }

    #[test]
    fn a_timeout_is_a_time_with_its_unit_and_zero_is_no_limit() {
        let read = |value: &str| {
            let file = format!(r#"{{"path": "/", "command": "true", "timeout": {value}}}"#);
            serde_json::from_str::<Trigger>(&file).map(|trigger| trigger.timeout.unwrap())
        };
        assert_eq!(read(r#""2m""#).unwrap(), Duration::from_mins(2));
        assert_eq!(read(r#""0s""#).unwrap(), Duration::MAX);
        for bad in ["30", r#""30""#, r#""""#] {
            let refused = read(bad).unwrap_err().to_string();
            assert!(refused.starts_with("timeout: write a time"), "{refused}");
        }
    }

    #[test]
    fn trigger_files_are_named_name_or_name_json() {
        let named = |file: &str| name(OsStr::new(file)).is_some();
        assert!(named("reload") && named("reload.json") && named("RELOAD.JSON"));
        for file in ["reload.bak", "reload.json.txt", ".json", "reload.json.off"] {
            assert!(!named(file), "{file}");
        }
        let hidden = |file: &str| is_hidden(OsStr::new(file));
        assert!(hidden(".reload.swp") && hidden("reload~") && !hidden("reload.txt"));
    }

    #[test]
    fn a_trigger_outside_of_the_mirror_is_recognised() {
        let overlaps = |path: &str, prefix: &str| {
            let trigger = Trigger {
                path: path.into(),
                ..Trigger::default()
            };
            trigger.overlaps(prefix)
        };
        for path in ["", "/", "/app", "/app/", "/app/tls/key"] {
            assert!(overlaps(path, "/app/"), "{path}");
            assert!(overlaps(path, "/"), "{path}");
        }
        for path in ["/ap", "/apps", "app", "/other", "\\app"] {
            assert!(!overlaps(path, "/app/"), "{path}");
        }
    }
}
