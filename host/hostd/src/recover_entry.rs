//! `hostd recover-entry`: gets a node past a log entry that a bug in hostd fails at.
//!
//! It must not know a running node, or how the files are laid out.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use hostd_archive::Location;
use hostd_backup::{BadCommand, Diagnosis, HistoryError, StoppedNode, Survivor};
use hostd_machine::Engine;
use hostd_protocol::Revision;

use crate::data_dir::{DataDir, compiled};
use crate::recover_cluster::RecoverClusterError::{self, Refused, Usage};
use crate::recover_cluster::{NodeDirectory, confirm, list, open_node, say};
use crate::start_error::StartError;

/// Later commands that are listed without `--all`.
const LISTED_MAX: usize = 20;

/// If all nodes stop at one log entry: show its command, skip it, or save the state before it
#[derive(Debug, Args)]
#[command(after_help = "\
Use this only if all nodes stop at the same entry. If the other nodes work, start this one with --recover instead.

  1. Stop all nodes. Run this command on each. It changes nothing, and names the command that fails.
  2. Run it on each node again, with --skip and that command's revision.
  3. Start the nodes as before. The command is rejected, and all others take effect.

The old directory is renamed, never deleted. Instead of a skip, --snapshot saves the state before the command for a new cluster.")]
pub struct RecoverEntryOptions {
    #[command(flatten)]
    place: NodeDirectory,

    /// Have the command with this revision rejected, such as 812-3. It must fail on this node
    #[arg(long, value_name = "REVISION", conflicts_with = "snapshot")]
    skip: Option<Revision>,

    /// Save the state before the command that fails, for `hostd --restore`
    #[arg(long, value_name = "FILE")]
    snapshot: Option<PathBuf>,

    /// With --snapshot: save the state before this revision [default: the command that fails]
    #[arg(long, value_name = "REVISION", requires = "snapshot")]
    before: Option<Revision>,

    /// List all later commands, and not only the first 20
    #[arg(long)]
    all: bool,

    /// Do not check whether the archive has the command
    #[arg(long)]
    ignore_archive: bool,

    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Finds the command that fails on a stopped node, and does what the options ask for.
///
/// # Errors
/// The node runs, its files cannot be used, another command fails than the one to skip, or the operator does not confirm.
pub async fn run(options: RecoverEntryOptions) -> Result<(), RecoverClusterError> {
    let (id, data) = open_node(&options.place)?;
    let engine = Engine::new(hostd_machine::FEATURES).map_err(StartError::from)?;
    let directory = data.path().to_owned();
    let node = StoppedNode {
        directory: &directory,
        id,
        engine: Arc::new(engine.keep_compiled(compiled(&options.place.data))),
    };
    let log = Survivor::examine(&directory, id, Arc::clone(&node.engine));
    let recovery = Recovery {
        log: log.map_err(|error| unusable(&directory, error))?,
        node,
        options,
    };
    let diagnosis = recovery.diagnose()?;
    match (&recovery.options.snapshot, recovery.options.skip) {
        (Some(file), _) => recovery.save(&diagnosis, file),
        (None, Some(revision)) => recovery.skip(&diagnosis, revision, data).await,
        (None, None) => recovery.advise(&diagnosis),
    }
}

fn unusable(directory: &Path, error: HistoryError) -> RecoverClusterError {
    Refused(match error {
        HistoryError::Absent(reason) => reason,
        error => format!(
            "{}: {error}. Use another node's data. Once the others work, start this node with --recover",
            directory.display()
        ),
    })
}

struct Recovery<'a> {
    node: StoppedNode<'a>,
    log: Survivor,
    options: RecoverEntryOptions,
}

impl Recovery<'_> {
    fn unusable(&self, error: HistoryError) -> RecoverClusterError {
        unusable(self.node.directory, error)
    }

    fn command_line(&self) -> String {
        let (data, id) = (self.options.place.data.display(), self.node.id);
        format!("hostd recover-entry --data '{data}' --node-id {id}")
    }

    fn diagnose(&self) -> Result<Diagnosis, RecoverClusterError> {
        say(&format!(
            "Replaying the log of node {} on a copy of its state.\n",
            self.node.id
        ))?;
        let diagnosis = self.node.diagnose().map_err(|error| self.unusable(error))?;
        say(&match &diagnosis.bad {
            Some(BadCommand { what, reason, .. }) => format!("\nIt fails at {what}:\n  {reason}\n"),
            None => format!(
                "\nNo command fails. The log ends with entry {}.\n",
                self.log.last
            ),
        })?;
        Ok(diagnosis)
    }

    /// Lists the commands from a revision on, and says what becomes of them.
    fn list_from(&self, from: Revision, fate: &str) -> Result<(), RecoverClusterError> {
        let commands = self.node.commands_from(from);
        let commands = commands.map_err(|error| self.unusable(error))?;
        if commands.is_empty() {
            return Ok(say(
                "\nThis node's log has no later commands. That of another node may have some.\n",
            )?);
        }
        let listed = if self.options.all {
            usize::MAX
        } else {
            LISTED_MAX
        };
        let mut text = format!(
            "\nCommands from {from} on in this node's log: {}.\n{fate}\n",
            commands.len()
        );
        for (revision, what) in commands.iter().take(listed) {
            let is_committed = revision.index <= self.log.committed;
            let state = if is_committed {
                "committed"
            } else {
                "perhaps committed"
            };
            let _ = writeln!(text, "  {revision}  {state}  {what}");
        }
        if commands.len() > listed {
            let _ = writeln!(
                text,
                "  and {} more, which --all lists",
                commands.len() - listed
            );
        }
        Ok(say(&text)?)
    }

    fn list_after(&self, revision: Revision) -> Result<(), RecoverClusterError> {
        let position = revision.position + 1;
        let fate = "\
            After a skip they run without the skipped command, so their results can differ. A snapshot lacks them.\n\
            Their clients have had a reply only if some node got past the command that fails.";
        self.list_from(
            Revision {
                position,
                ..revision
            },
            fate,
        )
    }

    fn advise(&self, diagnosis: &Diagnosis) -> Result<(), RecoverClusterError> {
        let command = self.command_line();
        let Some(bad) = &diagnosis.bad else {
            return Ok(say(&format!(
                "If other nodes fail at a command, see what a skip there means for this node:\n\n  {command} --skip REVISION\n"
            ))?);
        };
        let revision = bad.place.revision;
        self.list_after(revision)?;
        Ok(say(&format!(
            "\nTo continue with this command rejected, run this on every node, with its own --data and --node-id:\n\n  \
             {command} --skip {revision}\n\nOr save the state before it, for a new cluster:\n\n  {command} --snapshot \
             before-{revision}.snapshot\n"
        ))?)
    }

    fn save(&self, diagnosis: &Diagnosis, path: &Path) -> Result<(), RecoverClusterError> {
        let bad = diagnosis.bad.as_ref().map(|bad| bad.place.revision);
        let Some(before) = self.options.before.or(bad) else {
            return Err(Usage(
                "no command fails on this node; name a revision with --before".into(),
            ));
        };
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path);
        let file =
            file.map_err(|error| Usage(format!("--snapshot {}: {error}", path.display())))?;
        let end = self.node.save_before(before, file).or_else(|error| {
            fs::remove_file(path)?;
            Err(match error {
                HistoryError::Fault(fault) => Refused(format!(
                    "{fault}. Save an earlier state with --before; the earliest is before {}",
                    diagnosis.checkpoint + 1
                )),
                HistoryError::Log(error) => {
                    Refused(format!("--snapshot {}: {error}", path.display()))
                }
                error => self.unusable(error),
            })
        })?;
        self.list_from(end, "The snapshot lacks them.")?;
        let path = path.display();
        Ok(say(&format!(
            "\n{path} has the state before {end}. Start a new cluster from it, in an empty directory:\n\n  hostd --restore \
             '{path}' --data DIR\n"
        ))?)
    }

    async fn skip(
        &self,
        diagnosis: &Diagnosis,
        revision: Revision,
        data: DataDir,
    ) -> Result<(), RecoverClusterError> {
        match diagnosis.bad.as_ref().map(|bad| bad.place.revision) {
            Some(bad) if bad == revision => {}
            Some(bad) if bad < revision => {
                return Err(Refused(format!(
                    "{bad} fails on this node, before {revision}"
                )));
            }
            Some(bad) => {
                return Err(Refused(format!(
                    "{revision} does not fail on this node, or it has skipped it already. The command that fails is {bad}"
                )));
            }
            None => return Err(Refused(self.why_not(revision)?)),
        }
        self.list_after(revision)?;
        if !self.options.ignore_archive {
            self.check_archive(revision).await?;
        }
        if !self.options.yes {
            confirm(&format!(
                "Command {revision} will be rejected. Do this only if the other nodes fail at it too."
            ))?;
        }
        let replaced = data.replace(|into| self.node.skip(diagnosis, into));
        let (aside, _lock) = replaced.map_err(|error| match error {
            HistoryError::Log(error) => Refused(format!(
                "cannot copy {}: {error}",
                self.node.directory.display()
            )),
            error => self.unusable(error),
        })?;
        say(&format!(
            "\nNode {} now skips {revision}. Its old directory is {}. Keep it for the bug report.\n\n",
            self.node.id,
            aside.display()
        ))?;
        let next = self.diagnose()?;
        if next.bad.is_some() {
            return self.advise(&next);
        }
        Ok(say(
            "\nDo the same on the other nodes, then start all as before. The cluster serves once a majority has the skip.\n\
             Until hostd is fixed, a new command of the same kind can stop it again.\n",
        )?)
    }

    /// Why a command that does not fail on this node is not skipped, and what to do with the node.
    fn why_not(&self, revision: Revision) -> Result<String, RecoverClusterError> {
        if revision.index > self.log.last {
            return Ok(format!(
                "this node's log does not reach {revision}. If the others fail there, skip it on them, and start this node as \
                 before: it gets the entry from them"
            ));
        }
        let fate = "\
            If this node has applied that command, it may have acknowledged them. Nodes that skip it keep only\n\
            those that their own logs have.";
        self.list_from(revision, fate)?;
        Ok(format!(
            "{revision} does not fail on this node. Check the revision. If this node has skipped it already, start it as before. \
             If it has applied the command and the others skip it, start it with --recover once they work"
        ))
    }

    /// Only applied entries are uploaded. So an archive with this one is from a node that got past it, with or without a skip.
    /// Only its key would tell which.
    async fn check_archive(&self, revision: Revision) -> Result<(), RecoverClusterError> {
        let (Some(place), Some(cluster)) = (&self.log.archive, &self.log.cluster) else {
            return Ok(());
        };
        let advice =
            "To skip anyway, add --ignore-archive, and start the nodes with another --backup-to";
        let unread = |error: &dyn std::fmt::Display| {
            Refused(format!(
                "cannot check whether the archive {place} has {revision}: {error}. {advice}"
            ))
        };
        let location: Location = place.parse().map_err(|error| unread(&error))?;
        let timelines = list(&location, cluster)
            .await
            .map_err(|error| unread(&error))?;
        if timelines
            .iter()
            .any(|it| it.timeline().end() > revision.index)
        {
            return Err(Refused(format!(
                "the archive already has {revision}. See who has uploaded it:\n\n  hostctl log show --archive '{place}' --from {}\n\n\
                 If it is skipped there, a node with the skip was started. Then add --ignore-archive, and keep the archive.\n\
                 Otherwise a node has applied it. {advice}",
                revision.index
            )));
        }
        Ok(())
    }
}
