//! `hostctl pull`: mirrors objects of the plugin `secrets` to files.
//!
//! The `index` records the objects that the cluster reports, `mirror` updates the `files` accordingly, then `triggers` run.
//! hostctl can be killed in any of these steps; the next start continues there.

mod access;
mod files;
mod index;
mod mirror;
mod process;
mod triggers;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hostd_client::{ObjectChange, Revision, Tree, TreeItem};
use hostd_protocol::backoff::ExponentialBackoff;
use sd_notify::NotifyState;
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep_until};

use self::access::Access;
use self::files::Files;
use self::index::Index;
use self::mirror::{Done, Mirror};
use self::triggers::Triggers;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::exit::stop::stopped;
use crate::secrets::names;
use crate::secrets::seal::Key;
use crate::{connect, output};

/// How often the cluster reports its progress while no mirrored object changes, in milliseconds. At the start, the first
/// report shows that all objects are known.
const PROGRESS_MS: u32 = 600_000;
const PROGRESS_FIRST_MS: u32 = 1_000;

/// How long changes are collected if they come faster than they can be fetched: the first time, and at most. The asked
/// node may also not have them yet.
const BEHIND: Duration = Duration::from_millis(20);
const BEHIND_MAX: Duration = Duration::from_secs(1);

/// Pauses between attempts that fail.
const BACKOFF: ExponentialBackoff =
    ExponentialBackoff::new(Duration::from_secs(1), Duration::from_mins(5));

/// The shortest time limit for fetching an object.
const FETCH_TIMEOUT: Duration = Duration::from_mins(1);

/// How long a node may take to send an object before another one is asked too, which transfers the same bytes again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The most reasons that are printed at a time.
const REASONS_MAX: usize = 10;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl pull /app /run/app
  hostctl pull /app /run/app --once             update the files once, for cron
  hostctl pull /app /run/app --group www-data --mode 0640
  hostctl pull /app /run/app --triggers-dir /etc/app/triggers
  hostctl pull /app /run/app --unseal key.txt   for objects from `store --seal`

The object /app/tls/key becomes the file /run/app/tls/key.

Runs until you stop it, and updates each file as soon as its object changes. A program that reads a file sees the old \
content or the new one, never a part. hostctl neither overwrites nor removes files that it has \
not written. As a systemd service with Type=notify it counts as started once all files are up to date. On SIGHUP it \
compares all files with their objects.

New files have mode 0600. An update keeps a file's owner, group, mode, ACL and SELinux label, except for what --owner, \
--group and --mode set.

Triggers run a command after changes. Each is a file NAME or NAME.json in --triggers-dir: \
{\"path\": \"/app/tls\", \"command\": \"systemctl reload nginx\"}. The command runs once for all changes that belong \
together at this path or below. HOSTD_CHANGED has the changed paths, one a line (or only the trigger's path, if there \
are very many), and HOSTD_DIR the directory. A command that fails is run again. So is one that takes more than \
5 minutes, after it was ended; \"timeout\": \"30s\" sets another limit, and \"0s\" none.

Exit codes: 0 stopped, or with --once everything is up to date; 1 with --once a file or a trigger failed; 5 not \
allowed; 7 the cluster did not answer at the start.")]
pub(crate) struct Arguments {
    /// Path in the tree, such as /app, or / for everything
    #[arg(value_parser = names::directory)]
    prefix: String,

    /// Directory to write to; it is created if necessary
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// End when the files are up to date
    #[arg(long)]
    once: bool,

    /// Directory with triggers: commands to run after changes
    #[arg(long, value_name = "DIR")]
    triggers_dir: Option<PathBuf>,

    /// Unseal (decrypt) the objects with the keys in this file
    #[arg(long, value_name = "KEY-FILE")]
    unseal: Option<PathBuf>,

    #[command(flatten)]
    access: Access,
}

pub(crate) fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    output::never_wait()?;
    crate::call::watch::show_outages();
    // This thread may block on the disk; the other one serves the connections.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    let once = arguments.once;
    let ended = runtime.block_on(async {
        let stopped = stopped()?;
        let hangup = signal(SignalKind::hangup())?;
        tokio::select! {
            ended = pull(global, arguments, hangup) => ended,
            () = stopped => if once {
                Err(Exit::Failed("stopped before all files were up to date; the next run continues".into()))
            } else {
                Ok(())
            },
        }
    });
    runtime.shutdown_background();
    ended
}

/// A mirror at work.
struct Pull {
    mirror: Mirror,
    index: Arc<Index>,
    tree: Tree,
    /// The cluster's identity.
    cluster: String,
    format: Format,
    /// Ends when all files are up to date, or when something fails.
    once: bool,
    /// Paths of objects that have changed since their files were updated.
    changed: BTreeSet<String>,
    /// Changes are only recorded, and files are not updated yet.
    only_learns: bool,
    /// Set while objects change faster than they can be fetched: until then, changes are only recorded.
    behind: Option<Instant>,
    /// How long the next such pause is.
    behind_for: Duration,
    /// Something has failed since all files were last compared.
    failed: bool,
    /// When to try again what failed, and how long to wait after that.
    again: Option<Instant>,
    backoff: ExponentialBackoff,
    hangup: Signal,
}

async fn pull(global: &Global, arguments: Arguments, hangup: Signal) -> Result<(), Exit> {
    let Arguments {
        prefix, directory, ..
    } = arguments;
    let key = arguments.unseal.as_deref().map(Key::read).transpose()?;
    let client = connect::builder(global)?.attempt_timeout(ATTEMPT_TIMEOUT);
    let client = client.connect().await?;
    let cluster = client.identity().await?;
    let umask = arguments.access.loosen_umask();
    let files = Files::open(&directory, arguments.access)
        .map_err(|error| Exit::Usage(format!("{}: {error}", directory.display())))?;
    let files = Arc::new(files);
    let index = Arc::new(Index::open(&files, &prefix, key.is_some())?);
    files.clean()?;
    files.check_access()?;
    let triggers = arguments.triggers_dir.as_deref();
    let triggers = triggers
        .map(|triggers| {
            Triggers::open(
                triggers,
                &directory,
                Arc::clone(&index),
                arguments.once,
                umask,
            )
        })
        .transpose()?;
    let from = index.reached(&cluster)?;
    let timeout = global.timeout.max(FETCH_TIMEOUT);
    let mut pull = Pull {
        mirror: Mirror::new(
            client.clone(),
            timeout,
            key,
            files,
            Arc::clone(&index),
            triggers,
        ),
        index,
        tree: client.tree(prefix.clone(), from, PROGRESS_FIRST_MS),
        cluster,
        format: global.output,
        once: arguments.once,
        changed: BTreeSet::new(),
        only_learns: false,
        behind: None,
        behind_for: BEHIND,
        failed: false,
        again: None,
        backoff: BACKOFF,
        hangup,
    };
    let known = pull.catch_up(from).await?;
    if arguments.once {
        return pull.finish().await;
    }
    // Does nothing without systemd.
    sd_notify::notify(&[NotifyState::Ready])?;
    pull.tree = client.tree(prefix, known, PROGRESS_MS);
    loop {
        pull.step().await?;
    }
}

impl Pull {
    /// Updates the files with everything that was stored before now. Returns the revision up to which changes are known.
    async fn catch_up(&mut self, from: Option<Revision>) -> Result<Option<Revision>, Exit> {
        let until = Some(self.tree.newest().await?);
        let mut known = from;
        // Of the versions that were stored since the last run only the newest is wanted, so fetch nothing yet.
        self.only_learns = true;
        while known < until {
            known = self.step().await?.or(known);
        }
        self.only_learns = false;
        self.settle_all().await?;
        while self.behind.is_some() || self.failed {
            known = self.step().await?.or(known);
        }
        Ok(known)
    }

    /// Handles the next report of the cluster, or tries again what failed. Returns the revision up to which changes are known,
    /// if that has risen.
    async fn step(&mut self) -> Result<Option<Revision>, Exit> {
        let (behind, again) = (self.behind, self.again);
        let at = |time: Option<Instant>| sleep_until(time.unwrap_or_else(Instant::now));
        let item = tokio::select! {
            item = self.tree.next() => item?,
            () = at(behind), if behind.is_some() => {
                self.settle().await?;
                return Ok(None);
            }
            () = at(again), if again.is_some() => {
                self.settle_all().await?;
                return Ok(None);
            }
            // A signal that arrives during the start is kept until the objects are known.
            _ = self.hangup.recv(), if !self.only_learns => {
                output::note("SIGHUP: comparing all files with their objects");
                self.settle_all().await?;
                return Ok(None);
            }
        };
        match item {
            TreeItem::Begin => self.index.begin()?,
            TreeItem::Present(objects) => self.index.tell(&objects)?,
            TreeItem::Synced(revision) => {
                self.index.finish(&self.cluster, revision)?;
                if !self.only_learns {
                    self.settle_all().await?;
                }
                return Ok(Some(revision));
            }
            TreeItem::Changed(changes, revision) => {
                self.behind_for = BEHIND;
                self.index.change(&changes, &self.cluster, revision)?;
                self.changed
                    .extend(changes.into_iter().map(|change| match change {
                        ObjectChange::Stored(object) => object.path,
                        ObjectChange::Removed(path) => path,
                    }));
                if self.behind.is_none() && !self.only_learns {
                    self.settle().await?;
                }
                return Ok(Some(revision));
            }
            TreeItem::Progress(revision) => {
                self.index.reach(&self.cluster, revision)?;
                return Ok(Some(revision));
            }
        }
        Ok(None)
    }

    /// Updates the files of changed objects.
    async fn settle(&mut self) -> Result<(), Exit> {
        self.behind = None;
        let done = self.mirror.settle(&self.changed).await;
        self.changed.clear();
        self.take(done)
    }

    /// Compares all files with their objects and updates those that differ.
    async fn settle_all(&mut self) -> Result<(), Exit> {
        (self.behind, self.again) = (None, None);
        self.failed = false;
        self.changed.clear();
        let done = self.mirror.settle_all().await;
        self.take(done)?;
        if self.again.is_none() {
            self.backoff = BACKOFF;
        }
        Ok(())
    }

    /// Reports what was done and schedules another attempt for the rest. With `--once`, a failure ends the program.
    fn take(&mut self, done: Result<Done, Exit>) -> Result<(), Exit> {
        let done = match done {
            Err(exit) if !self.once => {
                exit.report();
                self.failed = true;
                self.again = Some(Instant::now() + self.backoff.next_pause());
                return Ok(());
            }
            done => done?,
        };
        tell(&done, self.format)?;
        if !done.refused.is_empty() {
            self.again = Some(Instant::now() + self.backoff.next_pause());
        }
        if !done.outdated.is_empty() {
            self.changed.extend(done.outdated);
            self.behind = Some(Instant::now() + self.behind_for);
            self.behind_for = (self.behind_for * 2).min(BEHIND_MAX);
        }
        Ok(())
    }

    /// Ends a run with `--once`: runs the triggers and reports what failed.
    async fn finish(mut self) -> Result<(), Exit> {
        if self.again.is_some() {
            self.settle_all().await?;
        }
        if self.index.count()? == 0 {
            let prefix = self.index.path("");
            output::warn(&format!("there are no objects below {prefix}"));
        }
        let failed = self.mirror.run_triggers().await?;
        if self.again.is_some() || self.behind.is_some() {
            return Err(Exit::Failed(
                "some files are not up to date; the warnings say why".into(),
            ));
        }
        if !failed.is_empty() {
            return Err(Exit::Failed(format!(
                "all files are up to date, but these triggers failed and run again at the next start: {}",
                failed.join(", ")
            )));
        }
        Ok(())
    }
}

fn tell(done: &Done, format: Format) -> io::Result<()> {
    for reasons in [&done.refused, &done.doubtful] {
        for why in reasons.iter().take(REASONS_MAX) {
            output::warn(why);
        }
        if reasons.len() > REASONS_MAX {
            output::warn(&format!("and {} more", reasons.len() - REASONS_MAX));
        }
    }
    let Done {
        written,
        written_bytes: bytes,
        removed,
        ..
    } = done;
    if *written == 0 && *removed == 0 {
        return Ok(());
    }
    match format {
        Format::Text => output::line(&format!(
            "written {written} ({}), removed {removed}",
            output::size(*bytes)
        )),
        Format::Json => output::json(&json!({
            "written": written,
            "written_bytes": bytes,
            "removed": removed,
        })),
    }
}
