//! Runs the commands of triggers. Each has its own process group, so that it can be ended with all that it has started.

use std::collections::HashSet;
use std::io;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::process::Command;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The time between SIGTERM and SIGKILL, and how often the processes are looked at meanwhile.
const GRACE: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(10);

/// The commands that run.
#[derive(Debug, Default)]
pub(super) struct Processes(Mutex<Running>);

#[derive(Debug, Default)]
struct Running {
    groups: HashSet<Pid>,
    stopped: bool,
}

impl Processes {
    /// Runs a command. `None` if it was ended at its time limit. What a command leaves in the background when it exits
    /// by itself, such as a server that it has started, keeps running.
    pub(super) async fn run(
        &self,
        command: &mut Command,
        limit: Duration,
    ) -> io::Result<Option<ExitStatus>> {
        let stopped = || io::Error::other("hostctl stops");
        let (mut child, group) = {
            let mut running = self.running();
            if running.stopped {
                return Err(stopped());
            }
            let child = command.process_group(0).spawn()?;
            let group = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
            let group = group.ok_or_else(|| io::Error::other("the shell has no process id"))?;
            running.groups.insert(group);
            (child, group)
        };
        // A task of its own reaps the shell, also when nobody waits for it any more: SIGKILL does not end a process whose
        // disk hangs.
        let waiting = tokio::spawn(async move { child.wait().await });
        let status = timeout(limit, waiting).await.ok().transpose()?;
        if status.is_none() {
            spawn_blocking(move || end(vec![group])).await?;
        }
        let mut running = self.running();
        running.groups.remove(&group);
        if running.stopped {
            // It may have handled SIGTERM and exited with 0, without having done its work.
            return Err(stopped());
        }
        status.transpose()
    }

    /// Ends all commands, and starts no further ones.
    pub(super) fn stop(&self) {
        let groups = {
            let mut running = self.running();
            running.stopped = true;
            running.groups.drain().collect()
        };
        end(groups);
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends SIGTERM to process groups, and SIGKILL to those that are left after [`GRACE`].
fn end(mut groups: Vec<Pid>) {
    let send = |groups: &[Pid], signal| {
        for group in groups {
            // It fails if the group has just ended.
            let _ = kill_process_group(*group, signal);
        }
    };
    send(&groups, Signal::TERM);
    // A command that reads from the terminal is suspended.
    send(&groups, Signal::CONT);
    let deadline = Instant::now() + GRACE;
    while !groups.is_empty() && Instant::now() < deadline {
        std::thread::sleep(POLL);
        groups.retain(|group| test_kill_process_group(*group).is_ok());
    }
    send(&groups, Signal::KILL);
}
