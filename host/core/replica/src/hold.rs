//! Keeps a node out of its cluster while it is not known that its directory may serve, and saves what was found.
//!
//! A node that is held dials no member, takes no part in Raft, and writes nothing to the archive. It still answers probes.
//! This module must not know how that is decided: see [`crate::directory`].

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::advice;

/// The file of a [`Record`]. Most directories never get one.
const RECORD_FILE: &str = "placement.json";

/// An operator puts this file into a node's directory to say that the node has moved, and is no copy.
pub const CONFIRMED_FILE: &str = "move-confirmed";

/// Why a node is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// Another machine may run with the same directory and the same advertised address, or a later copy of it may have run.
    Twin,
    /// The directory was last used at another address.
    Moved,
    /// Its log has contradicted the leader's.
    Contradicted,
}

/// What a directory knows about itself beyond its log. Older releases ignore it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// The log that this is about.
    pub(crate) incarnation: u64,
    /// The address at which it has last served, if the membership may have another.
    pub(crate) address: Option<String>,
    /// How often all members have moved at once. Nodes of different generations refuse each other, because those of the
    /// later one may be copies, unless the flags of each name the other.
    pub(crate) generation: u32,
    /// The address and the incarnation with which it has asked to take its own place.
    pub(crate) moving: Option<(String, u64)>,
    /// The new address at which it has started, and not served yet. A confirmation holds only there.
    pub(crate) arrived_at: Option<String>,
    /// The address at which it was found to be a copy. It stays one when its original is down.
    pub(crate) copy_at: Option<String>,
    /// Index of its last entry when it last went on at a new address, although nothing has excluded the old disks.
    pub(crate) moved_after: Option<u64>,
    /// It has last served with `--recover`. So that flag is no answer to what has happened since.
    pub(crate) had_recover: bool,
    /// A member has said that it is removed. It never serves again.
    pub(crate) is_removed: bool,
}

/// Whether this node is held, and as whom it appears to the others.
pub(crate) struct Hold {
    directory: PathBuf,
    record: Mutex<Record>,
    incarnation: AtomicU64,
    doubt: watch::Sender<Option<Doubt>>,
    reason: Mutex<Option<String>>,
    /// The addresses of `--peers` or `--join`.
    named: OnceLock<Vec<String>>,
}

impl Hold {
    /// Reads the record beside a log with this incarnation. The node is held until it is released.
    pub(crate) fn open(directory: &Path, incarnation: u64) -> io::Result<Self> {
        let file = directory.join(RECORD_FILE);
        let named =
            |why: &dyn std::fmt::Display| io::Error::other(format!("{}: {why}", file.display()));
        let found: Record = match std::fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map_err(|error| named(&format!("{error}. {}", advice::DAMAGED_RECORD)))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => Record::default(),
            Err(error) => return Err(named(&error)),
        };
        let is_own = found.incarnation == incarnation
            || found.moving.as_ref().is_some_and(|it| it.1 == incarnation);
        let record = if is_own {
            found
        } else {
            Record {
                incarnation,
                ..Record::default()
            }
        };
        Ok(Self {
            directory: directory.to_owned(),
            incarnation: AtomicU64::new(record.incarnation),
            record: Mutex::new(record),
            doubt: watch::Sender::new(Some(Doubt::Twin)),
            reason: Mutex::default(),
            named: OnceLock::new(),
        })
    }

    pub(crate) fn record(&self) -> Record {
        self.record.lock().clone()
    }

    /// Changes the record, durably.
    pub(crate) fn save(&self, change: impl FnOnce(&mut Record)) -> io::Result<()> {
        let mut record = self.record.lock();
        let mut changed = record.clone();
        change(&mut changed);
        if changed != *record {
            let text = serde_json::to_string(&changed)?;
            hostd_files::replace_file(&self.directory.join(RECORD_FILE), &text, 0o600)?;
            *record = changed;
        }
        Ok(())
    }

    pub(crate) fn set_named(&self, addresses: &[String]) {
        self.named.get_or_init(|| addresses.to_vec());
    }

    /// The addresses that the operator has given as those of members.
    pub(crate) fn named(&self) -> &[String] {
        self.named.get().map_or(&[], Vec::as_slice)
    }

    pub(crate) fn generation(&self) -> u32 {
        self.record.lock().generation
    }

    /// That of the record, or the new one while the node moves.
    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::Relaxed)
    }

    pub(crate) fn appear_as(&self, incarnation: u64) {
        self.incarnation.store(incarnation, Ordering::Relaxed);
    }

    /// Whether the node asks to replace its own earlier incarnation.
    pub(crate) fn is_moving(&self) -> bool {
        self.incarnation() != self.record.lock().incarnation
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.directory.join(CONFIRMED_FILE).exists()
    }

    /// A confirmation is for one move, and must not be copied with the directory.
    pub(crate) fn use_confirmation(&self) -> io::Result<()> {
        match std::fs::remove_file(self.directory.join(CONFIRMED_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub(crate) fn doubt(&self) -> Option<Doubt> {
        *self.doubt.borrow()
    }

    /// Changes can be awaited.
    pub(crate) fn doubts(&self) -> watch::Receiver<Option<Doubt>> {
        self.doubt.subscribe()
    }

    /// `None` releases the node.
    pub(crate) fn set(&self, doubt: Option<Doubt>) {
        self.doubt.send_replace(doubt);
    }

    pub(crate) fn explain(&self, reason: &str) {
        *self.reason.lock() = Some(reason.to_owned());
    }

    /// Why the node is held, if it is.
    pub(crate) fn reason(&self) -> Option<String> {
        self.doubt()?;
        let first = || "this node asks the other members whether its directory may serve".into();
        Some(self.reason.lock().clone().unwrap_or_else(first))
    }
}
