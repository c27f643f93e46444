//! A key whose elements are in rows of their own, so that changing one costs the same however many there are.

use core::cell::RefCell;
use core::ops::{Deref, DerefMut};

use hostd_sdk::prelude::*;

use super::changes::{Changes, Slot};
use super::counts::Counts;
use super::head::{Head, Kind};
use super::read::find;
use super::record::Record;
use super::rows::element_row_key;
use crate::errors;
use crate::expiry::Expiry;
use crate::notifications::Event;

/// A collection, to read it.
#[derive(Debug)]
pub(crate) struct Elements {
    pub(crate) head: Head,
    /// The counts of a sorted set, as far as the command has used them.
    pub(super) counts: RefCell<Option<Counts>>,
}

impl Elements {
    pub(crate) fn new(head: Head) -> Self {
        let counts = RefCell::default();
        Self { head, counts }
    }

    /// The collection at a key, if the key exists.
    pub(crate) fn find(view: &View, key: &[u8], kind: Kind) -> Result<Option<Self>> {
        find(view, key)
            .map(|record| Self::of(record, kind))
            .transpose()
    }

    fn of(record: Record, kind: Kind) -> Result<Self> {
        match record.head {
            Some(head) if head.kind == kind => Ok(Self::new(head)),
            _ => Err(errors::wrong_type()),
        }
    }

    /// The key of a row: the collection's prefix, the part of it to which the row belongs, and the row's own key in
    /// that part.
    pub(crate) fn row_key(&self, part: u8, rest: &[u8]) -> Vec<u8> {
        element_row_key(self.head.id, part, &[rest])
    }
}

/// A collection, to change it. Rows of elements are written at once, and the record with [`Collection::save`].
#[must_use = "the key changes with `save`"]
pub(crate) struct Collection<'ctx> {
    elements: Elements,
    slot: Slot,
    expiry: Option<Expiry>,
    changes: Changes<'ctx>,
}

impl<'ctx> Collection<'ctx> {
    /// The collection at a key; a new one if the key does not exist.
    pub(crate) fn open(ctx: &'ctx Context, key: Key, kind: Kind) -> Result<Self> {
        let mut changes = Changes::new(ctx);
        let (slot, record) = changes.open(key);
        let expiry = record.as_ref().and_then(|record| record.expiry);
        let elements = match record {
            Some(record) => Elements::of(record, kind)?,
            None => Elements::new(changes.new_head(kind)),
        };
        Ok(Self {
            elements,
            slot,
            expiry,
            changes,
        })
    }

    /// The collection at a key, if the key exists.
    pub(crate) fn open_existing(ctx: &'ctx Context, key: Key, kind: Kind) -> Result<Option<Self>> {
        let changes = Changes::new(ctx);
        let (slot, record) = changes.open(key);
        let Some(record) = record else {
            return Ok(None);
        };
        Ok(Some(Self {
            expiry: record.expiry,
            elements: Elements::of(record, kind)?,
            slot,
            changes,
        }))
    }

    /// A new collection that takes the place of whatever the key has, and of its expiry.
    pub(crate) fn replace(ctx: &'ctx Context, key: Key, kind: Kind) -> Self {
        let mut changes = Changes::new(ctx);
        let (slot, _) = changes.open(key);
        let head = changes.new_head(kind);
        Self {
            elements: Elements::new(head),
            slot,
            expiry: None,
            changes,
        }
    }

    pub(crate) fn ctx(&self) -> &'ctx Context {
        self.changes.ctx
    }

    /// Writes the record, also if only elements have changed, so that `WATCH` and subscribers notice. A collection
    /// without elements goes, unless it is a stream. `events` say what the command did.
    pub(crate) fn save(mut self, events: &[Event]) {
        if self.head.count > 0 {
            self.elements.save_counts(self.changes.ctx);
        }
        let Self {
            elements: Elements { head, .. },
            slot,
            expiry,
            mut changes,
        } = self;
        if head.count == 0 && head.kind != Kind::Stream {
            changes.remove(slot, events);
        } else {
            let record = Record {
                head: Some(head),
                ..Record::new(Vec::new(), expiry)
            };
            changes.set(slot, record, events);
        }
        changes.write();
    }

    /// Saves a collection of [`Collection::replace`]. An empty one only removes what the key had.
    pub(crate) fn save_as_result(self, event: Event) {
        let events = (self.head.count > 0).then_some(event);
        self.save(events.as_slice());
    }
}

impl Deref for Collection<'_> {
    type Target = Elements;

    fn deref(&self) -> &Elements {
        &self.elements
    }
}

impl DerefMut for Collection<'_> {
    fn deref_mut(&mut self) -> &mut Elements {
        &mut self.elements
    }
}
