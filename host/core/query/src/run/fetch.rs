//! Reads the rows of index entries. How it finds them differs between nodes, so it spends no fuel and changes no result.
//!
//! An index of a time or a counter leads to rows that lie next to each other. A scan of the table that runs alongside gets those several
//! times faster than a look-up of each. Other rows are looked up, and are brought into the processor's cache together.

use std::cell::OnceCell;
use std::mem::take;

use hostd_store::{Fault, KeyHashes, Scan, SmallBytes, Span, prefix_end};

use super::State;

/// Look-ups before the first scan, and after one that did not pay.
const FIRST_WAIT: u32 = 64;
const LATER_WAIT: u32 = 1024;

/// A scan earns a credit with each row that is wanted, loses one with each other, and ends without any.
const FIRST_CREDIT: u32 = 8;
const CREDIT_MAX: u32 = 64;

/// Nobody pays for the rows that a scan passes, so it ends at a larger one.
const PASSED_BYTES_MAX: usize = 4 << 10;

/// Reads the rows of one slot.
pub(super) struct Fetcher<'q> {
    state: &'q State<'q>,
    /// What the keys of the rows begin with, and then the primary key of the last one.
    key: Vec<u8>,
    prefix_bytes: usize,
    /// Look-ups until it begins a scan.
    wait: u32,
    alongside: Option<Box<Alongside<'q>>>,
    has_looked_up: bool,
}

struct Alongside<'q> {
    scan: Scan<'q>,
    is_reversed: bool,
    /// Whether the scan's current row is one that may be wanted later.
    is_early: bool,
    credit: u32,
}

impl<'q> Fetcher<'q> {
    pub(super) fn new(state: &'q State<'q>, prefix: [&[u8]; 2]) -> Self {
        let key = prefix.concat();
        Self {
            state,
            prefix_bytes: key.len(),
            key,
            wait: FIRST_WAIT,
            alongside: None,
            has_looked_up: false,
        }
    }

    /// Sets `record`, if the row exists.
    #[inline]
    pub(super) fn fetch(
        &mut self,
        primary_key: &[u8],
        record: &OnceCell<SmallBytes>,
    ) -> Result<(), Fault> {
        // A scan would put rows into a read set that the query has not used.
        if self.wait == 0 && self.state.layers.reads.is_none() {
            self.begin_scan(primary_key)?;
        }
        if let Some(alongside) = &mut self.alongside {
            if alongside.find(self.prefix_bytes, primary_key)? {
                let _ = record.set(take(&mut alongside.scan.current().1.value));
                return Ok(());
            }
            self.alongside.take_if(|it| it.credit == 0);
        }
        self.wait = self
            .wait
            .saturating_sub(u32::from(self.alongside.is_none()));
        self.has_looked_up = true;
        let State { layers, writes, .. } = self.state;
        if let Some(row) = layers.get_with(writes, self.key_of(primary_key))? {
            let _ = record.set(row);
        }
        Ok(())
    }

    /// Whether it has looked up a row since the last call. Then it will probably look up the next ones.
    #[inline]
    pub(super) fn take_look_up(&mut self) -> bool {
        take(&mut self.has_looked_up)
    }

    pub(super) fn prefetch<'k>(&mut self, primary_keys: impl Iterator<Item = &'k SmallBytes>) {
        let (last, mut hashes) = (
            self.key.clone(),
            KeyHashes::with_capacity(primary_keys.size_hint().1.unwrap_or(0)),
        );
        for primary_key in primary_keys {
            hashes.push(self.key_of(primary_key));
        }
        self.key = last;
        self.state.layers.prefetch(hashes);
    }

    #[inline]
    fn key_of(&mut self, primary_key: &[u8]) -> &[u8] {
        self.key.truncate(self.prefix_bytes);
        self.key.extend_from_slice(primary_key);
        &self.key
    }

    /// From this row on, in the direction in which the last one has led to it.
    #[cold]
    fn begin_scan(&mut self, primary_key: &[u8]) -> Result<(), Fault> {
        let (prefix, last) = self.key.split_at(self.prefix_bytes);
        let is_reversed = primary_key < last;
        let [start, end] = if is_reversed {
            [prefix.to_vec(), [prefix, primary_key, &[0]].concat()]
        } else {
            [[prefix, primary_key].concat(), prefix_end(prefix)]
        };
        let span = Span {
            reverse: is_reversed,
            ..Span::new(&start, &end)
        };
        let scan = self.state.layers.scan(self.state.writes, span)?;
        self.alongside = Some(Box::new(Alongside {
            scan,
            is_reversed,
            is_early: false,
            credit: FIRST_CREDIT,
        }));
        self.wait = LATER_WAIT;
        Ok(())
    }
}

impl Alongside<'_> {
    /// Advances to a row. Returns false if the scan has passed it, or does not reach it soon.
    #[inline]
    fn find(&mut self, prefix_bytes: usize, primary_key: &[u8]) -> Result<bool, Fault> {
        while self.credit > 0 {
            self.credit -= 1;
            if !take(&mut self.is_early) {
                match self.scan.advance().transpose()? {
                    Some(true) => {}
                    Some(false) => continue,
                    None => break,
                }
            }
            let (key, row) = self.scan.current();
            let order = key[prefix_bytes..].cmp(primary_key);
            if order.is_eq() {
                self.credit = CREDIT_MAX.min(self.credit + 2);
                return Ok(true);
            } else if row.value.len() > PASSED_BYTES_MAX {
                break;
            } else if order.is_gt() != self.is_reversed {
                self.is_early = true;
                return Ok(false);
            }
        }
        self.credit = 0;
        Ok(false)
    }
}
