//! The sources of a scan, and their merge.

use crate::cache::ranges::CachedRows;
use crate::memtable::Added;
use crate::row::batch::{Accepts, Batch};
use crate::tree::Stored;
use crate::{Fault, Key, Row};

/// What a layer has for a key.
pub(super) enum Found {
    Row(Row),
    /// A row on disk. It is decoded only if no layer covers it.
    Stored(Stored),
    Tombstone {
        is_step: bool,
    },
}

impl Found {
    pub(super) fn of(row: Option<Row>, is_step: bool) -> Self {
        row.map_or(Self::Tombstone { is_step }, Self::Row)
    }
}

pub(super) type Item = Result<(Key, Found), Fault>;

/// Keys in the order of the scan.
pub(super) trait Source {
    fn next(&mut self) -> Option<Item>;

    /// Moves its next rows into a batch, up to a tombstone or a key that is not accepted. It may stop earlier.
    fn read_ahead(&mut self, _: &mut Batch, _: Accepts<'_>) -> Result<(), Fault> {
        Ok(())
    }
}

/// A source that does not read ahead.
pub(super) struct Items<I>(pub(super) I);

impl<I: Iterator<Item = Item>> Source for Items<I> {
    fn next(&mut self) -> Option<Item> {
        self.0.next()
    }
}

impl Source for CachedRows<'_> {
    fn next(&mut self) -> Option<Item> {
        Iterator::next(self).map(|item| item.map(|(key, row)| (key, Found::Stored(row))))
    }

    fn read_ahead(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        self.fill(batch, accepts)
    }
}

/// With whether its tombstones are steps.
impl Source for (Added<'_>, bool) {
    fn next(&mut self) -> Option<Item> {
        let (key, row) = self.0.next()?;
        Some(Ok((key, Found::of(row, self.1))))
    }

    fn read_ahead(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        self.0.fill(batch, accepts);
        Ok(())
    }
}

/// Merges sources. If several have a key, the first one decides.
pub(super) struct Merge<'a> {
    /// Each with its next item, if that is read already.
    sources: Vec<(Box<dyn Source + 'a>, Option<Item>)>,
    reverse: bool,
}

impl<'a> Merge<'a> {
    pub(super) fn new(reverse: bool) -> Self {
        let sources = Vec::with_capacity(3);
        Self { sources, reverse }
    }

    pub(super) fn add(&mut self, source: Box<dyn Source + 'a>) {
        self.sources.push((source, None));
    }

    /// The source whose known item comes first, and its key. A fault comes before all keys.
    #[inline]
    fn first(&self) -> Option<(usize, Option<&Key>)> {
        let mut first: Option<(usize, &Key)> = None;
        for (index, (_, head)) in self.sources.iter().enumerate() {
            match head {
                None => {}
                Some(Err(_)) => return Some((index, None)),
                Some(Ok((key, _))) => {
                    let is_earlier = |best| if self.reverse { key > best } else { key < best };
                    if first.is_none_or(|(_, best)| is_earlier(best)) {
                        first = Some((index, key));
                    }
                }
            }
        }
        first.map(|(index, key)| (index, Some(key)))
    }
}

impl Source for Merge<'_> {
    #[inline]
    fn next(&mut self) -> Option<Item> {
        // The rows of most ranges come from one source.
        if let [(only, head)] = &mut self.sources[..] {
            let next = head.take().or_else(|| only.next());
            if next.is_none() {
                // Asked again, the rows on disk would go on to the next partition.
                self.sources.clear();
            }
            return next;
        }
        self.sources.retain_mut(|(source, head)| {
            if head.is_none() {
                *head = source.next();
            }
            head.is_some()
        });
        let (index, _) = self.first()?;
        let next = self.sources[index].1.take()?;
        if let Ok((key, _)) = &next {
            for (_, head) in &mut self.sources[index + 1..] {
                head.take_if(|other| matches!(other, Ok((other, _)) if other == key));
            }
        }
        Some(next)
    }

    /// The source of the last item goes on until the next key of another.
    fn read_ahead(&mut self, batch: &mut Batch, accepts: Accepts<'_>) -> Result<(), Fault> {
        let (reverse, first) = (self.reverse, self.first().map(|(_, key)| key.cloned()));
        let mut unread = self.sources.iter_mut().filter(|(_, head)| head.is_none());
        match (unread.next(), unread.next(), first) {
            (Some((source, _)), None, None) => source.read_ahead(batch, accepts),
            (Some((source, _)), None, Some(Some(end))) => source.read_ahead(batch, &|key| {
                (if reverse { *key > *end } else { *key < *end }) && accepts(key)
            }),
            _ => Ok(()),
        }
    }
}
