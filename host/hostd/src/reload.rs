//! Reads certificate files again when they change, or on SIGHUP. New connections use the new certificates. If these
//! cannot be used, the node keeps the present ones, and the log says why. It must not know how certificates are
//! renewed.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use hostd_gateway::Listeners;
use hostd_pki::{CurrentCredentials, PkiError, Validity};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::config::{NodeConfig, PkiFiles};

/// How often the files are looked at.
const LOOK: Duration = Duration::from_secs(2);

/// A task that watches the files and waits for SIGHUP, until it is dropped.
#[derive(Debug)]
pub(crate) struct Reload(JoinHandle<()>);

/// Notices SIGHUP from the beginning of a node's start, and keeps it until [`Reload`] runs.
#[derive(Debug)]
pub(crate) struct Hangup(Option<Signal>);

impl Hangup {
    pub(crate) fn listen() -> Self {
        let hangup = signal(SignalKind::hangup()).inspect_err(|error| {
            tracing::warn!(%error, "this process cannot receive SIGHUP; it still finds certificate files that change");
        });
        Self(hangup.ok())
    }

    async fn next(&mut self) {
        match &mut self.0 {
            Some(hangup) => {
                hangup.recv().await;
            }
            None => std::future::pending().await,
        }
    }
}

impl Reload {
    /// `current` must have been read just now: only later changes of the files are noticed.
    pub(crate) fn start(
        config: &NodeConfig,
        hangup: Hangup,
        current: CurrentCredentials,
        doors: Listeners,
    ) -> Self {
        let files = config.certificate_files();
        let taken = files.prints();
        Self(tokio::spawn(watch(files, taken, hangup, current, doors)))
    }
}

impl Drop for Reload {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Changes when a file is replaced or written, and when a certificate in it becomes valid that came too early.
type Print = Option<(u64, u64, Option<SystemTime>, usize)>;

fn print_of(path: &Path) -> Print {
    let found = std::fs::metadata(path).ok()?;
    let begun = Validity::in_file(path)
        .into_iter()
        .filter(Validity::has_begun)
        .count();
    Some((found.ino(), found.len(), found.modified().ok(), begun))
}

impl PkiFiles {
    fn prints(&self) -> Vec<Print> {
        let own = [&self.ca, &self.cert, &self.key];
        let client = self
            .client
            .iter()
            .flat_map(|shown| [&shown.cert, &shown.key]);
        own.into_iter()
            .chain(client)
            .map(|path| print_of(path))
            .collect()
    }
}

async fn watch(
    files: PkiFiles,
    mut taken: Vec<Print>,
    mut hangup: Hangup,
    current: CurrentCredentials,
    doors: Listeners,
) {
    let mut seen = taken.clone();
    loop {
        let asked = tokio::select! {
            () = sleep(LOOK) => false,
            () = hangup.next() => true,
        };
        let found = files.prints();
        // A certificate and its key are two files. Once nothing has changed between two looks, both are there.
        let settled = found == seen;
        seen.clone_from(&found);
        if asked || (settled && found != taken) {
            taken = found;
            if let Err(error) = take_up(&files, &current, &doors) {
                tracing::warn!(%error, "the new certificates cannot be used; the node keeps the present ones");
            }
        }
    }
}

/// Uses the files' certificates for all new connections. If that fails, nothing changes.
fn take_up(
    files: &PkiFiles,
    current: &CurrentCredentials,
    doors: &Listeners,
) -> Result<(), PkiError> {
    let present = current.get();
    let next = files.load()?.or_valid_public_certificate(&present);
    present.fit_successor(&next)?;
    next.peer_config(None)?;
    doors.replace_credentials(&next)?;
    let warnings = next.warnings().to_vec();
    tracing::info!(until = %next.not_after(), "certificates read again: new connections use them");
    current.replace(next);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(())
}
