//! Takes many ids from a table's sequence at once, for imported rows that have none.

use hostd_protocol::rows::write::{Part, Purpose, Write};

use super::{Bulk, Halt, Next, Pending, Waiting, invalid};
use crate::tables::reads::edits::NamedTable;

impl Bulk<'_> {
    pub(super) fn reserve_ids(
        &self,
        plugin: &str,
        table: &str,
        above: i64,
        count: u64,
    ) -> Result<Next, Halt> {
        let place = NamedTable::find(self.catalogue, plugin, table)?;
        let key = [&place.space[..], &place.layout.table().sequence_key()].concat();
        let stored = self
            .cx
            .layers
            .get(&key)?
            .and_then(|row| row.value.first_chunk().copied());
        let last = stored
            .map_or(0, i64::from_le_bytes)
            .max(above)
            .max(0)
            .checked_add_unsigned(count);
        let last = last.ok_or_else(|| invalid(format!("the table '{table}' has no further id")))?;
        let part = Part {
            plugin: plugin.into(),
            table: table.into(),
            row_type: place
                .installed
                .plugin
                .schema()
                .row_type(place.layout.table()),
            sequence: Some(last),
            ..Part::default()
        };
        let write = Write {
            purpose: Purpose::Put,
            once: None,
            parts: vec![part],
        };
        Ok(Next::Write(
            write,
            Pending(Waiting::Reservation(last as u64)),
        ))
    }
}
