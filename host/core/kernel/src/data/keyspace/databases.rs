//! The databases of a plugin. Each is a key space with timers, so one is emptied or exchanged by changing its numbers.
//!
//! It must not know: plugins' code, the catalogue, and who may use which database.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_store::Revision;
use serde::{Deserialize, Serialize};

use super::usage::Usage;

/// Where a database has its rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    /// The key space of all that has not moved.
    pub space: u32,
    /// The number under which its timers are kept. A migration changes the key space, but not this.
    pub timers: u32,
    /// The command that last replaced all its rows at once.
    pub since: Revision,
    /// The key space that it had until then, and since when.
    pub before: (u32, Revision),
    /// By prefix, the tables, sequences and collections that have moved. It follows the databases in the plugin's row.
    #[serde(skip)]
    pub moved: BTreeMap<Vec<u8>, Moved>,
}

/// Where some keys of a database are, and since which log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moved {
    /// The table's key space.
    pub space: u32,
    /// The log index at which the table came there.
    pub index: u64,
}

impl Database {
    /// An empty database. Key spaces, timers and plugins share one sequence of numbers.
    pub(crate) fn new(number: u32) -> Self {
        Self {
            space: number,
            timers: number,
            since: Revision::default(),
            before: (0, Revision::default()),
            moved: BTreeMap::new(),
        }
    }

    /// The part that is its own of what is counted under a number, if any is.
    pub(crate) fn share(&self, number: u32, usage: Usage) -> Option<Usage> {
        let timers = if self.timers == number {
            usage.timers
        } else {
            0
        };
        match (self.space == number, self.timers == number) {
            (true, _) => Some(Usage { timers, ..usage }),
            (false, true) => Some(Usage {
                timers,
                ..Usage::default()
            }),
            (false, false) => None,
        }
    }
}

/// A plugin's databases, as a running command sees them.
#[derive(Clone, Debug)]
pub struct Selection {
    /// All databases of the plugin, by number.
    pub all: Arc<[Database]>,
    /// The number of the one in use.
    pub selected: u32,
    /// The next number for a key space.
    pub next_number: u32,
    /// The command has changed `all`.
    pub is_changed: bool,
}

impl Selection {
    /// Before the command has changed any.
    pub fn new(all: Arc<[Database]>, selected: u32, next_number: u32) -> Self {
        Self {
            all,
            selected,
            next_number,
            is_changed: false,
        }
    }

    /// The selected database.
    pub fn get(&self) -> &Database {
        &self.all[self.selected as usize]
    }

    /// Replaces the selected database by an empty one.
    pub(crate) fn renew(&mut self) {
        Arc::make_mut(&mut self.all)[self.selected as usize] = Database::new(self.next_number);
        self.next_number += 1;
        self.is_changed = true;
    }

    pub(crate) fn swap(&mut self, one: u32, other: u32) {
        if one != other {
            Arc::make_mut(&mut self.all).swap(one as usize, other as usize);
            self.is_changed = true;
        }
    }
}
