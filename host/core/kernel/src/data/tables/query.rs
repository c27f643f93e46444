//! Reads rows in the order of an index, and packs them as in `wit/tables.wit`.

use hostd_protocol::{Rejection, RejectionCode};
use hostd_query::MadeCursor;
use hostd_schema::{Covering, Fields, Layout, Selection, project};
use hostd_store::{Key, Layers, Scan, Span, Step, Value, Writes};

use super::access::{
    ENTRY_FUEL, KEY_FUEL, REMOVED_FUEL, Rules, STEP_FUEL, Scratch, Stop, Tables, spend,
};
use super::loops::{RETURNABLE_MAX, Rewind, Rewound, Then};
use super::refusals;

/// Size from which a batch of a query is handed over. Fixed by the cluster version, as the fuel is.
const BATCH_BYTES: usize = 64 << 10;

/// A command often changes the rows that it has queried, so this many of each batch are remembered.
const NOTED_MAX: usize = 32;

/// Goes through the keys of a selection.
struct Walk<'a> {
    selection: &'a Selection<'a>,
    scan: Scan<'a>,
    /// Set if the command has written since this loop began.
    rewind: Option<Rewind>,
    keys_only: bool,
    /// Set if the entries have all wanted fields.
    covering: Option<Covering<'a>>,
    layers: &'a Layers,
    writes: &'a Writes,
    fuel: &'a mut u64,
    /// Its `key` is what the keys of the table's rows begin with.
    scratch: &'a mut Scratch,
}

/// What a walk knows of a row.
enum Found {
    Row(Value),
    PrimaryKey(Value),
}

/// What a loop's command has done to a row.
enum Since {
    Same,
    Changed(Value),
    /// It is deleted, or no longer meets the conditions.
    Left,
}

impl Walk<'_> {
    #[inline]
    fn step(&mut self) -> Result<Option<Step>, Stop> {
        let Some(rewind) = &mut self.rewind else {
            return Ok(self.scan.step().transpose()?);
        };
        let (number, past) = (rewind.number, (&self.scratch.loops, self.layers));
        match rewind.step(past, self.selection, &mut self.scan)? {
            Some(Rewound::Added(key, row)) if self.meets(number, &key, &row.value)? => {
                Ok(Some(Step::Row(key, row)))
            }
            Some(Rewound::Added(..)) => Ok(Some(Step::Removed)),
            Some(Rewound::Step(step)) => Ok(Some(step)),
            None => Ok(None),
        }
    }

    /// Whether a loop gets a key that its body has added. Plugins that are not strict can use a table as a queue of work, so they
    /// get new rows, but none that has only moved.
    fn meets(&mut self, number: u32, key: &Key, value: &[u8]) -> Result<bool, Stop> {
        if self.scratch.rules == Rules::Strict || self.scratch.loops.has_ended(number) {
            return Ok(false);
        }
        let row = self.row_key(key, value);
        let loops = &self.scratch.loops;
        let is_new = matches!(loops.then(number, &row, self.layers)?, Then::Absent)
            && !loops.arrived.contains(&row);
        if is_new {
            self.scratch.mistake = Some(format!(
                "a loop over the table '{}' has met a row that its own body has added. In a strict plugin it does not; to work \
                 through new rows too, take the first row again and again",
                self.selection.layout.table().name
            ));
        }
        Ok(is_new)
    }

    fn row_key(&self, key: &Key, value: &[u8]) -> Key {
        match self.selection.order.index {
            Some(_) => [&self.scratch.key[..], value].concat().into(),
            None => key.clone(),
        }
    }

    /// What has become of the row of an entry since this loop began.
    fn since(&mut self, number: u32, key: &Key, value: &[u8]) -> Result<Since, Stop> {
        let row_key = self.row_key(key, value);
        if !matches!(
            self.scratch.loops.then(number, &row_key, self.layers)?,
            Then::Value(_)
        ) {
            return Ok(Since::Same);
        }
        let Some(row) = self.layers.get_with(self.writes, &row_key)? else {
            return Ok(Since::Left);
        };
        let verdict = self.selection.has_row(value, &row);
        let (stays, steps) =
            verdict.map_err(|it| refusals::misuse(self.selection.layout, "a row", &it))?;
        spend(self.fuel, KEY_FUEL + row.len() + steps)?;
        Ok(if stays {
            Since::Changed(row)
        } else {
            Since::Left
        })
    }

    fn next(&mut self) -> Result<Option<(Key, Found)>, Stop> {
        while let Some(step) = self.step()? {
            let Step::Row(key, row) = step else {
                spend(self.fuel, REMOVED_FUEL)?;
                continue;
            };
            // Rows in memory have their values at hand even where only keys are asked for.
            let value_bytes = if self.keys_only { 0 } else { row.value.len() };
            spend(self.fuel, STEP_FUEL + key.len() + value_bytes)?;
            self.scratch.rows_read += 1;
            let changed = match self.rewind.as_ref().map(|it| it.number) {
                None => None,
                Some(number) => match self.since(number, &key, &row.value)? {
                    Since::Same => None,
                    Since::Changed(row) => Some(row),
                    Since::Left => continue,
                },
            };
            if !self.selection.filters()
                && let Some(row) = changed
            {
                return Ok(Some((key, Found::Row(row))));
            }
            if self.selection.order.index.is_none() {
                let scanned = &mut self.scratch.scanned;
                if !self.keys_only && scanned.len() < NOTED_MAX && self.layers.is_worth_noting(&row)
                {
                    scanned.push((key.clone(), row.value.clone()));
                }
                return Ok(Some((key, Found::Row(row.value))));
            }
            if !self.selection.filters() {
                return Ok(Some((key, Found::PrimaryKey(row.value))));
            }
            let whole = self.row(&row.value)?;
            let verdict = self.selection.accepts(&key, &row.value, &whole);
            let (is_accepted, steps) = verdict
                .map_err(|invalid| refusals::misuse(self.selection.layout, "a row", &invalid))?;
            spend(self.fuel, steps)?;
            if is_accepted {
                return Ok(Some((key, Found::Row(changed.unwrap_or(whole)))));
            }
        }
        Ok(None)
    }

    fn row(&mut self, primary_key: &[u8]) -> Result<Value, Stop> {
        let row_key = &mut self.scratch.key;
        let shared = row_key.len();
        row_key.extend_from_slice(primary_key);
        let then = (self.rewind.as_ref())
            .map(|it| (self.scratch.loops).then(it.number, &row_key[..].into(), self.layers));
        let row = match then.transpose()? {
            Some(Then::Value(row)) => Some(row),
            _ => self.layers.get_with(self.writes, row_key)?,
        };
        row_key.truncate(shared);
        let row = row.ok_or_else(|| {
            let table = self.selection.layout;
            let (name, key) = (&table.table().name, table.key_text(primary_key));
            let message =
                format!("the row '{key}' of the table '{name}' is in an index, but does not exist");
            Rejection::new(RejectionCode::Trapped, message)
        })?;
        spend(self.fuel, KEY_FUEL + row.len())?;
        Ok(row)
    }

    /// The next row, after its key in the index.
    #[inline]
    fn next_row(&mut self) -> Result<Option<(Key, Value)>, Stop> {
        Ok(match self.next()? {
            None => None,
            Some((key, Found::Row(row))) => Some((key, row)),
            Some((key, Found::PrimaryKey(primary_key))) if let Some(covering) = &self.covering => {
                let record = covering.record(&key, &primary_key);
                let record =
                    record.map_err(|it| refusals::misuse(self.selection.layout, "a row", &it))?;
                spend(self.fuel, ENTRY_FUEL + record.len())?;
                Some((key, record.into()))
            }
            Some((key, Found::PrimaryKey(primary_key))) => Some((key, self.row(&primary_key)?)),
        })
    }

    /// Packs the next row, and returns its key in the index.
    fn pack_next(&mut self, out: &mut Packer<'_>) -> Result<Option<Key>, Stop> {
        let Some((key, row)) = self.next_row()? else {
            return Ok(None);
        };
        out.push(Some(&row), self.fuel)?;
        Ok(Some(key))
    }
}

/// Packs the wanted fields of rows.
pub(crate) struct Packer<'a> {
    table: &'a Layout,
    fields: &'a [u8],
    bytes_max: u64,
    pub(crate) bytes: Vec<u8>,
}

impl Packer<'_> {
    pub(crate) fn push(&mut self, row: Option<&[u8]>, fuel: &mut u64) -> Result<(), Stop> {
        self.bytes.extend_from_slice(&u32::MAX.to_le_bytes());
        let (start, Some(row)) = (self.bytes.len(), row) else {
            return Ok(());
        };
        if self.fields.is_empty() {
            self.bytes.extend_from_slice(row);
        } else {
            let misuse = |invalid| refusals::misuse(self.table, "a row", &invalid);
            let count = project(row, self.fields, &mut self.bytes).map_err(misuse)?;
            let steps = self
                .table
                .complete(self.fields, &mut self.bytes, start)
                .map_err(misuse)?;
            spend(fuel, count * self.fields.len() + steps)?;
        }
        let length = (self.bytes.len() - start) as u32;
        self.bytes[start - 4..start].copy_from_slice(&length.to_le_bytes());
        if self.bytes.len() as u64 > self.bytes_max {
            let name = &self.table.table().name;
            let message = format!(
                "these rows of the table '{name}' need more memory than a plugin may have; ask for fewer"
            );
            return Err(Rejection::new(RejectionCode::MemoryExceeded, message).into());
        }
        Ok(())
    }

    fn after(self, first: &[u8]) -> Vec<u8> {
        [&(first.len() as u32).to_le_bytes(), first, &self.bytes].concat()
    }
}

impl Tables<'_> {
    pub(crate) fn packer<'p>(
        &self,
        table: &'p Layout,
        fields: &'p [u8],
    ) -> Result<Packer<'p>, Stop> {
        // A record has at most 1024 fields, and a tag three bytes.
        if fields.len() > 3 << 10 {
            return Err(Rejection::new(
                RejectionCode::Trapped,
                "the plugin asked for too many fields",
            )
            .into());
        }
        Ok(Packer {
            table,
            fields,
            bytes_max: self.limits.memory_bytes_max,
            bytes: Vec::with_capacity(1 << 10),
        })
    }

    /// The keys that meet these conditions, from a position on.
    pub(crate) fn select<'t>(
        &mut self,
        table: &'t Layout,
        index: u32,
        conditions: &[u8],
        position: &[u8],
    ) -> Result<Selection<'t>, Stop> {
        spend(&mut self.fuel, KEY_FUEL + 8 * conditions.len())?;
        let order = table.orders.get(index as usize).ok_or_else(|| {
            let message = format!("the table '{}' has no such index", table.table().name);
            Rejection::new(RejectionCode::Trapped, message)
        })?;
        spend(&mut self.fuel, order.fold_steps * conditions.len())?;
        let is_strict = self.scratch.rules == Rules::Strict;
        let selection = Selection::by_rules(table, order, &self.space, conditions, is_strict);
        let mut selection =
            selection.map_err(|invalid| refusals::misuse(table, "a query", &invalid))?;
        if let Some(mistake) = selection.mistake.take() {
            self.scratch.mistake = Some(mistake);
        }
        match position {
            [] => self.scratch.premature.note_query(&selection),
            _ if self.scratch.rules == Rules::Unguarded => selection.skip_to(position),
            _ => self.scratch.loops.resume(&mut selection, position),
        }
        Ok(selection)
    }

    /// `fields` has the tags of the wanted fields, or is empty for all.
    fn walk<'w>(
        &'w mut self,
        selection: &'w Selection<'w>,
        fields: &[u8],
        keys_only: bool,
    ) -> Result<Walk<'w>, Stop> {
        self.begin_key(selection.layout.prefix());
        self.scratch.scanned.clear();
        let number = selection.loop_number();
        let rewind = (number.filter(|_| self.scratch.loops.has_writes())).map(Rewind::to);
        // The value of an entry leads to the row that may have changed.
        let keys_only = keys_only && rewind.is_none();
        let may_cover = self.scratch.rules != Rules::Unguarded
            && !self.scratch.must_read_rows
            && rewind.is_none();
        let covering = may_cover.then(|| selection.covering(fields)).flatten();
        let span = Span {
            reverse: selection.reverse,
            keys_only,
            skips_front: self.scratch.rules != Rules::Unguarded,
            ..Span::new(&selection.start, &selection.end)
        };
        Ok(Walk {
            selection,
            scan: self.layers.scan(self.writes, span)?,
            rewind,
            keys_only,
            covering,
            layers: self.layers,
            writes: self.writes,
            fuel: &mut self.fuel,
            scratch: self.scratch,
        })
    }

    pub(crate) fn count(&mut self, selection: &Selection<'_>, limit: u32) -> Result<u32, Stop> {
        if let Some(groups) = selection.groups() {
            return Ok(self.total(groups, 0, limit.into())?.clamp(0, limit.into()) as u32);
        }
        let mut walk = self.walk(selection, &[], !selection.filters())?;
        let mut count = 0;
        while count < limit && walk.next()?.is_some() {
            count += 1;
        }
        Ok(count)
    }

    /// The sum of the field with this tag.
    pub(crate) fn sum(&mut self, selection: &Selection<'_>, tag: &[u8]) -> Result<i128, Stop> {
        let table = selection.layout;
        let field = table.summable(tag).ok_or_else(|| {
            let name = &table.table().name;
            let message =
                format!("only integers, decimals and durations of the table '{name}' have sums");
            Rejection::new(RejectionCode::Trapped, message)
        })?;
        if let Some((groups, place)) = selection.groups().zip(selection.order.place_of_sum(field)) {
            return self.total(groups, place, i128::MAX);
        }
        let (mut walk, mut fields, mut sum) =
            (self.walk(selection, tag, false)?, Fields::default(), 0i128);
        while let Some((_, row)) = walk.next_row()? {
            let amount = (table.split(&row, &mut fields))
                .and_then(|()| table.amount((&row, &fields), field))
                .map_err(|invalid| refusals::misuse(table, "a row", &invalid))?;
            sum = sum.wrapping_add(amount);
        }
        Ok(sum)
    }

    /// The position at which the query goes on, and a batch of rows. `can_write` has the table's id if the command is a write.
    pub(crate) fn query(
        &mut self,
        selection: &Selection<'_>,
        fields: &[u8],
        limit: u32,
        can_write: Option<u32>,
    ) -> Result<Vec<u8>, Stop> {
        let mut rows = self.packer(selection.layout, fields)?;
        let looped = can_write.filter(|_| self.scratch.rules != Rules::Unguarded);
        let is_returnable = looped.is_some() && (2..=RETURNABLE_MAX).contains(&limit);
        let mut walk = self.walk(selection, fields, false)?;
        let (mut last, mut batch) = (None, Vec::new());
        for _ in 0..limit {
            last = walk.pack_next(&mut rows)?;
            batch.extend(last.iter().filter(|_| is_returnable).cloned());
            if last.is_none() || rows.bytes.len() >= BATCH_BYTES {
                break;
            }
        }
        drop(walk);
        for (key, row) in self.scratch.scanned.drain(..) {
            self.layers.note_scanned(&key, row);
        }
        // The last batch of a loop has a position too if a part of it can be given back.
        let passed = last.as_ref().or(batch.last().filter(|_| batch.len() > 1));
        let mut position = passed
            .map(|it| selection.position(Some(it)))
            .unwrap_or_default();
        if let Some(table) = looped.filter(|_| !position.is_empty()) {
            position = (self.scratch.loops).note_batch(
                table,
                selection,
                batch,
                &position[..],
                last.is_none(),
            );
        }
        Ok(rows.after(&position))
    }

    /// The next cursor, and the rows of a page.
    pub(crate) fn page(
        &mut self,
        mut selection: Selection<'_>,
        fields: &[u8],
        cursor: &[u8],
        limit: u32,
    ) -> Result<Vec<u8>, Stop> {
        if let Some(field) = selection.secret_in_cursor() {
            self.scratch.danger = Some(format!(
                "the cursor of this page of the table '{}' shows the secret field `{field}` to the caller; page over an index \
                 without it, or fix it with `eq`",
                selection.layout.table().name
            ));
        }
        let end = selection
            .turn_to(cursor)
            .map_err(|message| Rejection::new(RejectionCode::InvalidArgument, message))?;
        let mut rows = self.packer(selection.layout, fields)?;
        let is_strict = self.scratch.rules == Rules::Strict;
        let mut room = self.limits.reply_bytes_max as usize / 2;
        let mut walk = self.walk(&selection, fields, false)?;
        // A live page that has outgrown its limit is split in the middle, so that both halves have room for more.
        let kept = if end.is_some() {
            limit.div_ceil(2)
        } else {
            limit
        };
        let (mut last, mut bytes, mut is_full) = (None, 0, false);
        for count in 1..=limit {
            let start = rows.bytes.len();
            let Some(key) = walk.pack_next(&mut rows)? else {
                return Ok(rows.after(end.unwrap_or_default()));
            };
            // Large rows end a page early, or no client could get past them.
            if is_strict {
                room = room.saturating_sub(selection.layout.reply_bytes(&rows.bytes[start + 4..]));
                is_full = room == 0 && count > 1;
            }
            if is_full {
                break;
            }
            if count <= kept {
                (last, bytes) = (Some(key), rows.bytes.len());
            }
        }
        if !is_full && walk.next()?.is_none() {
            return Ok(rows.after(end.unwrap_or_default()));
        }
        drop(walk);
        rows.bytes.truncate(bytes);
        let text = selection.cursor(last.as_deref());
        if let Some(last) = last.filter(|_| self.scratch.must_read_rows) {
            self.note_cursor(&text, &selection, last)?;
        }
        Ok(rows.after(text.as_bytes()))
    }

    /// Tells the caller which fields of which row a cursor shows.
    #[cold]
    fn note_cursor(&mut self, text: &str, of: &Selection<'_>, last: Key) -> Result<(), Stop> {
        let fields = of.fields_in_cursor(&last);
        let row = if of.order.index.is_some() {
            let primary_key = self.layers.get_with(self.writes, &last)?;
            let primary_key = primary_key.unwrap_or_default();
            Key::from([&self.space[..], of.layout.prefix(), &primary_key].concat())
        } else {
            last
        };
        let sources = fields.into_iter().map(|it| (row.clone(), it.to_owned()));
        self.scratch.cursors.push(MadeCursor {
            text: text.to_owned(),
            sources: sources.collect(),
        });
        Ok(())
    }
}
