//! A log entry as the input of a replay, and where a replay can end within it.
//!
//! This module must not know where entries come from.

use std::io;

use hostd_machine::Input;
use hostd_protocol::{Command, Entry, Revision, backup::Target, codec};
use hostd_replica::{
    inspect::EntryPayload,
    types::{LogEntry, StoredMembership, wire},
};

/// The content of a log entry.
pub enum Content {
    /// The first entry of a leader.
    Blank,
    /// A change of the members, encoded.
    Membership(Vec<u8>),
    /// Commands, or a checkpoint.
    Entry(Entry),
}

/// Decodes an entry.
pub fn content(entry: &LogEntry) -> io::Result<Content> {
    Ok(match &entry.payload {
        EntryPayload::Blank => Content::Blank,
        EntryPayload::Membership(membership) => {
            let stored = StoredMembership::new(Some(entry.log_id), membership.clone());
            Content::Membership(wire::encode_membership(&stored))
        }
        // The apply thread may still need the decoded form.
        EntryPayload::Normal(payload) => {
            let decoded = codec::decode(payload.bytes());
            Content::Entry(decoded.map_err(|error| {
                io::Error::other(format!("entry {}: {error}", entry.log_id.index()))
            })?)
        }
    })
}

impl Content {
    /// Without the commands of `entry` from a revision on.
    pub fn before(mut self, entry: &LogEntry, until: Revision) -> Self {
        if let Self::Entry(Entry::Batch(batch)) = &mut self
            && entry.log_id.index() == until.index
        {
            // The skips at its end also hold for the commands that stay.
            let end = batch.commands.len().min(until.position as usize);
            let rest = batch.commands.split_off(end).into_iter();
            let skips = rest.filter(
                |it| matches!(it, Command::Skip { position, .. } if *position < until.position),
            );
            batch.commands.extend(skips);
        }
        self
    }

    /// The content as input of the machine.
    pub fn input(self: &Content) -> Input<'_> {
        match self {
            Content::Blank => Input::Blank,
            Content::Membership(bytes) => Input::Membership(bytes),
            Content::Entry(entry) => Input::Entry(entry.clone()),
        }
    }
}

/// The first revision that the state lacks at a target within this entry. It is never inside a transaction.
///
/// # Errors
/// A message, if the entry has no such command.
#[hostd_planted::site("restore-half-transaction")]
pub fn cut(entry: &LogEntry, target: Target) -> Result<Revision, String> {
    let index = entry.log_id.index();
    let commands = match content(entry).map_err(|error| error.to_string())? {
        Content::Entry(Entry::Batch(batch)) => batch.commands,
        _ => Vec::new(),
    };
    let count = commands.len().max(1) as u32;
    let wanted = match target {
        Target::After(at) | Target::Before(at) if at.position < count => at.position,
        Target::After(Revision {
            position: u32::MAX, ..
        })
        | Target::Latest
        | Target::Date(_) => count - 1,
        Target::After(at) | Target::Before(at) => {
            return Err(format!(
                "there is no revision {at}: that entry ends with {index}-{}",
                count - 1
            ));
        }
    };
    // The positions of a single command, or of a transaction with its calls.
    let mut unit = 0..0_u32;
    while unit.end <= wanted {
        let begun = commands
            .get(unit.end as usize)
            .and_then(|it| it.begins_transaction());
        unit = unit.end..(unit.end + 1).saturating_add(begun.map_or(0, |(_, calls)| calls));
    }
    Ok(match target {
        Target::Before(_) => Revision {
            index,
            position: unit.start,
        },
        _ if unit.end >= count => Revision::start_of(index + 1),
        _ => Revision {
            index,
            position: unit.end,
        },
    })
}
