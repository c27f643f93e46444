//! Takes many ids from a table's sequence at once, for imported rows that have none.

use hostd_protocol::rows::bulk::{Phase, Stepped};
use hostd_protocol::rows::write::{Part, Purpose, Write};

use super::{Halt, invalid, stepped};
use crate::data::tables::reads::edits::Place;
use crate::machine::Machine;
use crate::time::Moment;

impl Machine {
    pub(super) fn reserve_ids(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        (plugin, table): (&str, &str),
        above: i64,
        count: u64,
    ) -> Result<Stepped, Halt> {
        let place = Place::find(&self.state.catalogue, plugin, table)?;
        let key = [&place.space[..], &place.layout.table().sequence_key()].concat();
        let stored = self
            .state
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
        self.edit_rows(moment, principal, &write)??;
        Ok(stepped(moment, Phase::Done, last as u64))
    }
}
