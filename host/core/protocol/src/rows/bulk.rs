//! Changes of whole tables, and the rows that are [kept](Kept) beside a plugin's tables for them.
//!
//! A replacement [begins](Action::Begin), gets its rows as [batches of an import](Kept::next_step), and is
//! [swapped in](Action::Swap). A swap and an ordinary import both keep what they displace, for a [revert](Action::Revert).

use serde::{Deserialize, Serialize};

use super::write::Step;
use crate::text::shortened;
use crate::{Reply, Revision, TimeNs};

/// The [`Step::run`] that encodes the [destination](Step::destination) of batches that go to staged tables.
pub const STAGED: u32 = u32::MAX;

/// How long rows are kept after their swap or their last batch. Fixed by the cluster version.
pub const KEPT_HOURS: u64 = 24;

/// How many changes a cluster keeps. Fixed by the cluster version.
pub const KEPT_MAX: usize = 256;

/// The code of the rejection for a table that must be empty.
pub const NOT_EMPTY: &str = "not_empty";

/// One bounded step of an action. It is sent again until the action is [done](Phase::Done) or refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BulkChange {
    /// What to do.
    pub action: Action,
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// An idempotency key, which all steps share.
    pub once: String,
}

/// What a [`BulkChange`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Stages empty tables. It discards earlier stagings of any of them.
    Begin {
        /// The tables.
        #[serde(deserialize_with = "crate::call::arguments")]
        tables: Vec<Staged>,
        /// A hash of the rows, by which an interrupted import finds its staging.
        content: [u8; 16],
        /// The number of rows of all tables.
        total: u64,
    },
    /// Checks the references of staged tables, and then replaces the present ones at one revision.
    Swap {
        /// The staging.
        id: Revision,
        /// It is refused if one of the present tables has a row.
        only_if_empty: bool,
    },
    /// Takes back a swap or an import.
    Revert {
        /// What that has kept.
        id: Revision,
        /// What happens if rows were written since.
        later: LaterWrites,
    },
    /// Deletes kept rows.
    Discard(Revision),
    /// Takes consecutive ids from a table's sequence. [`Stepped::rows`] is the last of them.
    Reserve {
        /// The table.
        table: String,
        /// They are also greater than this id.
        above: i64,
        /// Their number.
        count: u64,
    },
}

/// A table that is to be replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Staged {
    /// Its name.
    pub table: String,
    /// Its sequence moves at least to this id at the swap.
    pub sequence: Option<i64>,
}

/// What a revert does about writes that came after the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaterWrites {
    /// It is refused.
    Refuse,
    /// Their rows stay. Only for an [import](Kind::Imported).
    Leave,
    /// They are swapped out with their tables. Only for a [swap](Kind::Replaced).
    Displace,
}

impl BulkChange {
    /// Its verb and subject, for logs.
    pub fn words(&self) -> (&'static str, String) {
        let (verb, rest) = match &self.action {
            Action::Begin { tables, total, .. } => {
                let names = tables.iter().take(64).map(|it| shortened(&it.table, 64));
                let names = names.collect::<Vec<_>>().join(" ");
                ("stage", format!("{names}: {total} rows"))
            }
            Action::Swap { id, .. } => ("replace", format!("with what {id} has staged")),
            Action::Revert { id, later } => match later {
                LaterWrites::Refuse => ("revert", id.to_string()),
                LaterWrites::Leave => ("revert", format!("{id} --partial")),
                LaterWrites::Displace => ("revert", format!("{id} --force")),
            },
            Action::Discard(id) => ("discard", id.to_string()),
            Action::Reserve { table, count, .. } => {
                ("reserve", format!("{}: {count} ids", shortened(table, 64)))
            }
        };
        (verb, format!("{} {rest}", shortened(&self.plugin, 64)))
    }
}

/// What an action is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Nothing has changed yet.
    Checking,
    /// The batches of an import are being taken back.
    Reverting,
    /// It has ended.
    Done,
}

impl Phase {
    /// Its name in logs and progress lines.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Checking => "checking",
            Self::Reverting => "reverting",
            Self::Done => "done",
        }
    }
}

/// The outcome of a [`BulkChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stepped {
    /// How far the action is.
    pub phase: Phase,
    /// The revision of the step. It is the [id](Kept::id) of what the step stages or swaps out.
    pub revision: Revision,
    /// The rows that are checked, or taken back, so far.
    pub rows: u64,
    /// The rows that are [left](LaterWrites::Leave) so far.
    pub left: u64,
}

impl Stepped {
    /// As the reply of a command.
    pub fn to_reply(self) -> Reply {
        let pairs = [
            ("phase", Reply::Text(self.phase.as_str().into())),
            ("revision", Reply::Text(self.revision.to_string())),
            ("rows", Reply::Integer(self.rows as i64)),
            ("left", Reply::Integer(self.left as i64)),
        ];
        Reply::Map(pairs.map(|it| (Reply::Text(it.0.into()), it.1)).into())
    }

    /// The reverse of [`Self::to_reply`].
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        use Reply::{Integer, Text};
        let Reply::Map(pairs) = reply else {
            return None;
        };
        let values: Vec<_> = pairs.iter().map(|it| &it.1).collect();
        let [Text(phase), Text(revision), Integer(rows), Integer(left)] = values[..] else {
            return None;
        };
        let phases = [Phase::Checking, Phase::Reverting, Phase::Done];
        Some(Self {
            phase: phases.into_iter().find(|it| it.as_str() == phase)?,
            revision: revision.parse().ok()?,
            rows: *rows as u64,
            left: *left as u64,
        })
    }
}

/// Why rows are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// They wait for their swap.
    Staged,
    /// A swap has replaced them.
    Replaced,
    /// An ordinary import has overwritten them. The keys that it has inserted are kept too.
    Imported,
}

/// Rows that are kept beside a plugin's tables.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The command that began to keep them.
    pub id: Revision,
    /// Why.
    pub kind: Kind,
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// Their tables.
    pub tables: Vec<String>,
    /// The hash of the imported or staged rows, and how many of them have come.
    pub import: Step,
    /// Their size before compression, if it is known.
    pub bytes: Option<u64>,
    /// The date at which they are deleted.
    pub expires: TimeNs,
}

impl Kept {
    /// The place of the next batch of a staging.
    pub fn next_step(&self) -> Step {
        Step {
            from: self.import.from,
            ..first_step(self.id, self.import.total)
        }
    }
}

/// Where the rows of a batch go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// The table that is in use.
    Table,
    /// The tables of a [staging](Action::Begin).
    Staging,
}

impl Step {
    /// Where the rows of its batch go.
    pub fn destination(self) -> Destination {
        match self.run {
            STAGED => Destination::Staging,
            _ => Destination::Table,
        }
    }
}

/// The place of the first batch of a staging.
pub fn first_step(staging: Revision, total: u64) -> Step {
    Step {
        id: (u128::from(staging.index) << 32 | u128::from(staging.position)).to_be_bytes(),
        run: STAGED,
        from: 0,
        total,
    }
}
