//! Finds out which command stops this node, also if the process ends without a chance to say so.
//!
//! An entry that has stopped the node is in its log at the next start. So only while those entries are applied, each command
//! is first noted in a file. That needs no sync, because the note only has to outlive the process. New entries cost no write.
//!
//! This module must not know how a command is skipped.

use std::{
    cell::Cell,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use hostd_machine::{Catalogue, Fault, Machine, WorkItem, WorkListener, catch_panic};
use hostd_protocol::{Command, Entry, Revision, codec, text::shortened};
use openraft::EntryPayload;

use crate::types::LogEntry;

/// Name of the file with the note.
pub const ATTEMPT_FILE: &str = "applying";

/// Length of a note. Each one overwrites the last.
const NOTE_BYTES: usize = 32;

thread_local! {
    static IS_GUARDED: Cell<bool> = const { Cell::new(false) };
}

/// Whether a panic of this thread is caught, and reported with the command that has caused it. A panic hook must let it unwind.
pub fn reports_panic() -> bool {
    IS_GUARDED.get()
}

/// Runs work on an entry. A panic becomes a fault, after which the machine must not be used.
pub fn guarded<T>(work: impl FnOnce() -> T) -> Result<T, Fault> {
    IS_GUARDED.set(true);
    let result = catch_panic(work);
    IS_GUARDED.set(false);
    result
}

/// Work on a command that has not finished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attempt {
    /// The command.
    pub place: WorkItem,
    /// How many processes in a row have ended there.
    pub count: u32,
    /// Whether the last of them could report why.
    pub is_reported: bool,
}

/// The note in a node's directory. A node works without it, so errors of the file are ignored.
#[derive(Debug)]
pub struct Attempts {
    path: PathBuf,
    file: OnceLock<Option<File>>,
    /// Where the previous process has ended.
    pub earlier: Option<Attempt>,
}

impl Attempts {
    /// Reads the note that the previous process has left.
    pub fn open(path: &Path) -> Arc<Self> {
        let bytes = fs::read(path).unwrap_or_default();
        let earlier = codec::decode_prefix(&bytes).ok();
        let earlier = earlier.map(|(revision, timer, count, is_reported)| Attempt {
            place: WorkItem { revision, timer },
            count,
            is_reported,
        });
        Arc::new(Self {
            path: path.to_owned(),
            file: OnceLock::new(),
            earlier: earlier.filter(|it| it.count > 0),
        })
    }

    /// Notes each place before a machine works on it.
    pub fn observer(self: &Arc<Self>) -> WorkListener {
        let attempts = Arc::clone(self);
        Arc::new(move |place| attempts.write(attempts.at(place, false)))
    }

    /// This process's attempt at a place.
    pub fn at(&self, place: WorkItem, is_reported: bool) -> Attempt {
        let earlier = self.earlier.filter(|it| it.place == place);
        Attempt {
            place,
            count: earlier.map_or(0, |it| it.count).saturating_add(1),
            is_reported,
        }
    }

    /// Replaces the note. The default attempt clears it.
    pub fn write(&self, attempt: Attempt) {
        let WorkItem { revision, timer } = attempt.place;
        let mut note = codec::encode(&(revision, timer, attempt.count, attempt.is_reported));
        note.resize(NOTE_BYTES, 0);
        if let Some(file) = self
            .file
            .get_or_init(|| hostd_files::create(&self.path).ok())
        {
            drop(file.write_all_at(&note, 0));
        }
    }
}

/// Names a place in an entry for an operator. `machine` knows the plugins.
pub fn describe(entry: &LogEntry, place: WorkItem, machine: &Machine) -> String {
    let view = machine.views().latest();
    let commands = describe_commands(entry, view.catalogue());
    let Revision { index, position } = place.revision;
    let what = commands.get(position as usize).map_or("", String::as_str);
    let owner = machine
        .timer_owner()
        .filter(|_| machine.work_item() == place);
    let timer = match (place.timer, owner) {
        (0, _) => String::new(),
        (number, Some(plugin)) => format!(", in timer number {number}, of the plugin {plugin}"),
        (number, None) => format!(", in timer number {number}"),
    };
    format!("entry {index}, command {index}-{position} ({what}{timer})")
}

/// Each command of an entry in a few words. They never include arguments, which can be secret.
pub fn describe_commands(entry: &LogEntry, plugins: &Catalogue) -> Vec<String> {
    let what = match &entry.payload {
        EntryPayload::Blank => "a new leader's first entry",
        EntryPayload::Membership(_) => "a change of the members",
        EntryPayload::Normal(payload) => match codec::decode(payload.bytes()) {
            Ok(Entry::Batch(batch)) => {
                let commands = batch.commands.iter();
                return commands.map(|it| describe_command(it, plugins)).collect();
            }
            Ok(Entry::Checkpoint { .. }) => "a checkpoint",
            Err(_) => "an entry that this hostd cannot decode",
        },
    };
    vec![what.to_owned()]
}

fn describe_command(command: &Command, plugins: &Catalogue) -> String {
    let (caller, operation) = command.operation();
    let what = if let Command::Call {
        plugin, command, ..
    } = command
    {
        match (plugins.described(plugin.as_deref(), command), plugin) {
            (Some((plugin, known)), _) => format!("call {plugin}.{}", known.name),
            (None, Some(plugin)) => format!("call {plugin}.{command}"),
            (None, None) => format!("call {command}"),
        }
    } else if let Some((kind, details)) = operation.shown {
        format!("{kind}: {details}")
    } else {
        operation.audit.into_owned()
    };
    let what = shortened(&what, 200);
    match caller {
        "" => what.into_owned(),
        caller => format!("{what} by {}", shortened(caller, 100)),
    }
}
