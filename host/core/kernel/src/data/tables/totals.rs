//! Keeps and reads the counts and sums of indexes. A row counts exactly while its entries are in the index, so totals are
//! filled and deleted together with those.

use std::collections::BTreeMap;

use hostd_schema::{Fields, Groups, Layout, Order, Total};
use hostd_store::{Key, Span, Step, Value};

use super::access::{ENTRY_FUEL, KEY_FUEL, REMOVED_FUEL, STEP_FUEL, Stop, Tables, spend};

/// What some writes add to totals, by the keys of those.
#[derive(Default)]
pub(super) struct Deltas(BTreeMap<Key, Total>);

impl Deltas {
    /// Counts a row so many times. One that cannot be read has no entries, and does not count.
    pub(super) fn add(
        &mut self,
        table: &Layout,
        order: &Order,
        space: &[u8],
        row: (&[u8], &Fields),
        times: i128,
    ) {
        if let Ok((keys, total)) = table.groups(order, row, space) {
            for key in keys {
                self.0.entry(key.into()).or_default().add(&total, times);
            }
        }
    }

    /// Those that change something.
    pub(super) fn into_changes(self) -> impl Iterator<Item = (Key, Total)> {
        self.0.into_iter().filter(|(_, delta)| !delta.is_zero())
    }
}

/// A stored total after a change. A group without rows has none.
pub(super) fn changed(stored: Option<&[u8]>, delta: &Total) -> Option<Value> {
    let mut total = decode(stored.unwrap_or_default());
    total.add(delta, 1);
    (!total.is_zero()).then(|| total.encode().into())
}

/// Other bytes come only from a migration's raw writes, or from before cluster version 15. `hostctl verify` finds them.
pub fn decode(stored: &[u8]) -> Total {
    Total::decode(stored).unwrap_or_default()
}

/// Fuel of finding a row's groups in an index that is partial, ignores case or is over a list. It is due also where no total
/// changes in the end. Each item of a list has its own groups.
fn groups_fuel(table: &Layout, order: &Order, row: (&[u8], &Fields)) -> usize {
    let mut fuel = order.condition_steps;
    if let Some(depth) = order
        .depth
        .filter(|_| order.has_list() || order.fold_steps > 0)
    {
        let _ = table.entries(order, row, &[], &mut Vec::new(), |entry, _| {
            fuel += (depth + 1) * (ENTRY_FUEL + entry.len()) + order.fold_steps * entry.len();
        });
    }
    fuel
}

impl Tables<'_> {
    /// Replaces one row by another in the totals. The positions of the new row's fields are in the scratch memory.
    #[hostd_planted::site("keep-old-sum")]
    pub(super) fn update_totals(
        &mut self,
        table: &Layout,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
    ) -> Result<(), Stop> {
        let (scratch, mut deltas) = (&mut *self.scratch, Deltas::default());
        let old = old.filter(|row| table.split(row, &mut scratch.old).is_ok());
        let (old, new) = (
            old.map(|row| (row, &scratch.old)),
            new.map(|row| (row, &scratch.new)),
        );
        for order in table.orders.iter().filter(|order| order.depth.is_some()) {
            if old
                .zip(new)
                .is_some_and(|(old, new)| order.counts_alike(old, new))
            {
                continue;
            }
            for (row, times) in [(old, -1), (new, 1)] {
                if let Some(row) = row {
                    spend(&mut self.fuel, groups_fuel(table, order, row))?;
                    deltas.add(table, order, &self.space, row, times);
                }
            }
            for (key, delta) in std::mem::take(&mut deltas).into_changes() {
                let stored = self.layers.get_for_update(self.writes, &key, true)?;
                let bytes = stored.as_ref().map_or(0, |it| it.len());
                spend(&mut self.fuel, 2 * (KEY_FUEL + key.len()) + bytes)?;
                // A declared query notes the totals that it reads, and not the rows behind them.
                if scratch.notes_writes {
                    scratch.premature.note_removal(&key);
                }
                self.writes.insert(key, changed(stored.as_deref(), &delta));
            }
        }
        Ok(())
    }

    /// Adds up one number of some totals. It may stop once it has `enough`.
    pub(super) fn total(
        &mut self,
        groups: Groups,
        place: usize,
        enough: i128,
    ) -> Result<i128, Stop> {
        let number = |stored: &[u8]| decode(stored).0.get(place).copied().unwrap_or(0);
        let (start, end) = match groups {
            Groups::One(key) => return Ok(self.get(&key.into())?.as_deref().map_or(0, number)),
            Groups::Range(start, end) => (start, end),
        };
        let (mut scan, mut sum) = (self.layers.scan(self.writes, Span::new(&start, &end))?, 0);
        while sum < enough
            && let Some(step) = scan.step()
        {
            let Step::Row(key, row) = step? else {
                spend(&mut self.fuel, REMOVED_FUEL)?;
                continue;
            };
            spend(&mut self.fuel, STEP_FUEL + key.len() + row.value.len())?;
            self.scratch.rows_read += 1;
            sum = sum.wrapping_add(number(&row.value));
        }
        Ok(sum)
    }
}
