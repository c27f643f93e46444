//! Lets a loop over a query go once through the rows that it had when it began, whatever its body writes.
//!
//! A plugin fetches rows in batches, and says nothing when it leaves a loop. So the host numbers the loops, hands the number over
//! with the position, and logs what the command's writes replace. After a write, an SDK gives the rest of its batch back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included};

use hostd_schema::Selection;
use hostd_store::{Key, Layers, Row, Scan, Step, Value, Writes};

use crate::Fault;

/// Begins a position that has the number of its loop. No part of a key begins with this byte.
const NUMBERED: u8 = 0xff;

/// The most rows of a batch that can be given back. Fixed by the cluster version.
pub(super) const RETURNABLE_MAX: u32 = 64;

/// The loops of the running command.
#[derive(Default)]
pub(super) struct Loops {
    /// The number of a loop is its position here, from 1.
    all: Vec<Loop>,
    /// The tables that have had one. Only their writes are logged.
    tables: Vec<u32>,
    /// By key and by the newest loop at that time: what the first write has replaced.
    replaced: BTreeMap<(Key, u32), Replaced>,
    /// The keys that `update` has given to existing rows.
    pub(super) arrived: BTreeSet<Key>,
}

#[derive(Default)]
struct Loop {
    /// The keys of its last batch, unless that is too large to be given back.
    batch: Vec<Key>,
    /// Whether a batch has reached the end of its range.
    has_ended: bool,
}

enum Replaced {
    /// The command had not written the key.
    Stored,
    Written(Option<Value>),
}

/// What a key had when a loop began.
pub(super) enum Then {
    Unchanged,
    Absent,
    Value(Value),
}

impl Loops {
    pub(super) fn clear(&mut self) {
        if !self.all.is_empty() {
            *self = Self::default();
        }
    }

    pub(super) fn has(&self, table: u32) -> bool {
        self.tables.contains(&table)
    }

    /// Narrows a selection to what follows a position: [`NUMBERED`], the loop's number, how many rows of its last batch are
    /// given back, and the position in the index.
    pub(super) fn resume(&self, selection: &mut Selection<'_>, position: &[u8]) {
        let [NUMBERED, a, b, c, d, unread, rest @ ..] = position else {
            return selection.skip_to(position);
        };
        let number = u32::from_le_bytes([*a, *b, *c, *d]);
        let batch = self.get(number).map_or(&[][..], |it| &it.batch);
        let read = (batch.iter().rev().nth((*unread).into()))
            .filter(|it| *unread > 0 && selection.has_key(it));
        let position = read.map(|key| selection.position(Some(key)));
        selection.resume(number, position.as_deref().unwrap_or(rest));
    }

    fn get(&self, number: u32) -> Option<&Loop> {
        self.all.get((number as usize).checked_sub(1)?)
    }

    /// Whether a loop has seen the end of its range, and so gets no row that is added later.
    pub(super) fn has_ended(&self, number: u32) -> bool {
        self.get(number).is_none_or(|it| it.has_ended)
    }

    /// Notes a batch, and returns the position for the next. It begins a loop unless the selection continues one.
    pub(super) fn note_batch(
        &mut self,
        table: u32,
        selection: &Selection<'_>,
        batch: Vec<Key>,
        position: &[u8],
        has_ended: bool,
    ) -> Vec<u8> {
        let known = selection.loop_number().filter(|it| self.get(*it).is_some());
        let number = known.unwrap_or_else(|| {
            if !self.has(table) {
                self.tables.push(table);
            }
            self.all.push(Loop::default());
            self.all.len() as u32
        });
        let own = &mut self.all[number as usize - 1];
        own.batch = batch;
        own.has_ended |= has_ended;
        [&[NUMBERED][..], &number.to_le_bytes(), &[0], position].concat()
    }

    /// Logs a write before it is made.
    pub(super) fn note(&mut self, key: &Key, writes: &Writes) {
        let replaced = || {
            writes
                .get(key)
                .cloned()
                .map_or(Replaced::Stored, Replaced::Written)
        };
        (self.replaced.entry((key.clone(), self.all.len() as u32))).or_insert_with(replaced);
    }

    /// Whether the rows can differ from what any loop has begun with.
    pub(super) fn has_writes(&self) -> bool {
        !self.replaced.is_empty()
    }

    pub(super) fn then(&self, number: u32, key: &Key, layers: &Layers) -> Result<Then, Fault> {
        let mut since = self
            .replaced
            .range((key.clone(), number)..=(key.clone(), u32::MAX));
        let value = match since.next() {
            None => return Ok(Then::Unchanged),
            Some((_, Replaced::Written(value))) => value.clone(),
            Some((_, Replaced::Stored)) => layers.get_with(&Writes::new(), key)?,
        };
        Ok(value.map_or(Then::Absent, Then::Value))
    }

    /// The first written key of a selection after the one that is passed.
    fn next_written(&self, selection: &Selection<'_>, passed: Option<&Key>) -> Option<&Key> {
        let (start, end) = (&selection.start[..], &selection.end[..]);
        let found = if selection.reverse {
            let end = passed.cloned().unwrap_or_else(|| end.into());
            self.replaced.range(..(end, 0)).next_back()
        } else {
            let from = match passed {
                Some(key) => Excluded((key.clone(), u32::MAX)),
                None => Included((start.into(), 0)),
            };
            self.replaced
                .range((from, std::ops::Bound::Unbounded))
                .next()
        };
        found
            .map(|((key, _), _)| key)
            .filter(|key| (start..end).contains(&&key[..]))
    }
}

/// Merges a scan with the keys that were written since a loop began.
pub(super) struct Rewind {
    pub(super) number: u32,
    /// The scan's next row.
    ahead: Option<(Key, Row)>,
    is_scanned: bool,
    passed: Option<Key>,
}

/// A step of a [`Rewind`].
pub(super) enum Rewound {
    Step(Step),
    /// A key that did not exist when the loop began.
    Added(Key, Row),
}

impl Rewind {
    pub(super) fn to(number: u32) -> Self {
        Self {
            number,
            ahead: None,
            is_scanned: false,
            passed: None,
        }
    }

    pub(super) fn step(
        &mut self,
        (loops, layers): (&Loops, &Layers),
        selection: &Selection<'_>,
        scan: &mut Scan<'_>,
    ) -> Result<Option<Rewound>, Fault> {
        if self.ahead.is_none() && !self.is_scanned {
            match scan.step().transpose()? {
                Some(Step::Row(key, row)) => self.ahead = Some((key, row)),
                Some(Step::Removed) => return Ok(Some(Rewound::Step(Step::Removed))),
                None => self.is_scanned = true,
            }
        }
        let written = loops.next_written(selection, self.passed.as_ref());
        let keys = self.ahead.iter().map(|(key, _)| key).chain(written);
        let next = if selection.reverse {
            keys.max()
        } else {
            keys.min()
        };
        let Some(key) = next.cloned() else {
            return Ok(None);
        };
        let now = self.ahead.take_if(|(ahead, _)| *ahead == key);
        self.passed = Some(key.clone());
        Ok(Some(match (loops.then(self.number, &key, layers)?, now) {
            (Then::Value(value), _) => Rewound::Step(Step::Row(
                key,
                Row {
                    value,
                    ..Row::default()
                },
            )),
            (Then::Unchanged, Some((_, row))) => Rewound::Step(Step::Row(key, row)),
            (Then::Absent, Some((_, row))) => Rewound::Added(key, row),
            (_, None) => Rewound::Step(Step::Removed),
        }))
    }
}
