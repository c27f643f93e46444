//! Finds the values of hidden rows that a call shows. A value that may be in an output is a *suspect*. The call runs again on a state
//! in which that value is replaced by a mark, and shows it if the mark reaches an output.

use std::collections::{BTreeMap, BTreeSet};

use hostd_schema::OwnershipAction::See;
use hostd_schema::{Layout, TOTALS_TAG, Type};
use hostd_store::{Key, Span, Value, Writes, prefix_end};
use serde_bytes::ByteBuf;

use super::outputs::{Output, Scalar};
use super::runs::Ran;
use super::{Check, Row, Rule, Verdict, over_limit};
use crate::Fault;
use crate::access::policy::{self, Action};
use crate::ownership::BreachKind;

/// The most rows of one table that are judged for a call.
const ROWS_MAX: usize = 1_000;

/// The most runs with marks for a call.
const RERUNS_MAX: u32 = 200;

/// A field is not tried in further rows once its marks have [steered](Effect::Steers) the call this often.
const STEERS_MAX: u32 = 3;

/// By how much marks differ from numbers. A number must move with both, because one can be chance. They are small, so that the call
/// takes the same path, and fit every integer type.
const STEPS: [u8; 2] = [37, 101];

/// The first key of a range, and the first key behind it.
type KeyRange = (Vec<u8>, Vec<u8>);

/// The outputs of a run, by the names of their places.
type Outputs = BTreeMap<String, Output>;

/// A row that the call has read, and that the caller may not see.
struct Hidden<'a> {
    row: Row<'a>,
    rule: Rule<'a>,
    value: Vec<u8>,
}

struct Suspect<'a> {
    hidden: &'a Hidden<'a>,
    /// Its position among the scalars of its row.
    position: usize,
    field: &'a str,
    ty: &'a Type,
    bytes: Vec<u8>,
    scalar: Scalar,
}

impl<'a> Suspect<'a> {
    fn column(&self) -> (&'a str, &'a str) {
        (self.hidden.row.table(), self.field)
    }

    fn is_text(&self) -> bool {
        matches!(self.ty, Type::Text | Type::Bytes)
    }

    /// With `keeps_text`, a text stands before and after its mark. So a search for its start, its end or any part still finds it.
    fn mark(&self, step: u8, keeps_text: bool) -> Option<Vec<u8>> {
        let mark = self.ty.mark(&self.bytes, step)?;
        Some(if keeps_text && self.is_text() {
            [&self.bytes[..], &mark, &self.bytes].join(&b' ')
        } else {
            mark
        })
    }
}

/// What the caller has sent, and its own name and claims.
struct Known {
    lowercase: Output,
    sent_numbers: Vec<i128>,
}

impl Known {
    fn has(&self, Suspect { scalar, .. }: &Suspect<'_>) -> bool {
        (scalar.number()).is_some_and(|it| self.sent_numbers.contains(&it))
            || scalar.is_word_in(&self.lowercase)
    }
}

/// What the mark of one suspect does to a call.
enum Effect {
    /// It reaches the output with this name.
    Shows(String),
    /// It makes the call take another path, as the mark of a field in a filter does.
    Steers,
    None,
}

/// What the call has really done.
struct Real<'r> {
    ran: &'r Ran,
    /// The keys of the rows that it has written and that the caller may see.
    visible: BTreeSet<Key>,
    outputs: Outputs,
}

impl<'a> Check<'a> {
    pub(super) fn check_sight(&mut self, ran: &mut Ran, sent: &[ByteBuf]) -> Result<(), Fault> {
        let hidden = self.hidden_rows(ran)?;
        if hidden.is_empty() {
            return Ok(());
        }
        let mut real = Real {
            visible: self.visible_rows(&mut ran.writes)?,
            ran,
            outputs: Outputs::new(),
        };
        real.outputs = self.outputs(real.ran, &real);
        let known = self.known(sent);
        let numbers: BTreeSet<_> = real.outputs.values().flat_map(Output::numbers).collect();
        let may_have_sum = real.ran.outcome.is_ok() && !numbers.is_empty();
        let may_be_shown = |scalar: &Scalar| match scalar.number() {
            Some(it) => may_have_sum || numbers.contains(&it),
            None => real.outputs.values().any(|it| scalar.occurs_in(it)),
        };
        let suspects = self.suspects(&hidden, |it| may_be_shown(&it.scalar) && !known.has(it));
        // One try clears all suspects of most calls. A group that changes an output is split by field, and then halved.
        let (mut groups, mut reruns) = (vec![Vec::from_iter(&suspects)], 0);
        let mut settled = self.check_cursors(&hidden, &real, &known);
        let mut steers = BTreeMap::new();
        while let Some(mut group) = groups.pop() {
            group.retain(|it| !settled.contains(&it.column()));
            let Some(&first) = group.first() else {
                continue;
            };
            let (row, column) = (&first.hidden.row, first.column());
            reruns += 1;
            let too_many = (reruns > RERUNS_MAX)
                .then(|| over_limit(&format!("needs more than {RERUNS_MAX} tries with marks")));
            if let Some(reason) = too_many.or_else(|| self.lack_of_fuel()) {
                self.add(row.table(), None, BreachKind::Unchecked { reason });
            } else if group.len() > 1 {
                if self.changes_outputs(&group, &real)? {
                    let (mut own, mut rest): (Vec<_>, Vec<_>) =
                        group.into_iter().partition(|it| it.column() == column);
                    if rest.is_empty() {
                        rest = own.split_off(own.len() / 2);
                    }
                    groups.extend([rest, own]);
                }
            } else {
                let mut effect = self.effect_of(first, false, &real)?;
                if first.is_text() && !matches!(effect, Effect::Shows(_)) {
                    effect = self.effect_of(first, true, &real)?;
                }
                let count = steers.entry(column).or_insert(0);
                *count += u32::from(matches!(effect, Effect::Steers));
                if let Effect::Shows(place) = effect {
                    settled.insert(column);
                    let field = first.field.to_owned();
                    self.report(row, BreachKind::Shown { field, place });
                } else if *count == STEERS_MAX {
                    settled.insert(column);
                }
            }
        }
        Ok(())
    }

    /// Reports the hidden values in the cursors that reach an output, and returns their tables and fields. Marks would not find
    /// them, because a mark moves its row away from the page's end.
    fn check_cursors<'h>(
        &mut self,
        hidden: &'h [Hidden<'h>],
        real: &Real<'h>,
        known: &Known,
    ) -> BTreeSet<(&'h str, &'h str)>
    where
        'a: 'h,
    {
        let by_key: BTreeMap<_, _> = hidden.iter().map(|it| (&it.row.key, it)).collect();
        let mut shown = BTreeSet::new();
        for cursor in &real.ran.cursors {
            let has_it = |(_, output): &(_, &Output)| output.count(&cursor.text) > 0;
            let Some((place, _)) = real.outputs.iter().rfind(has_it) else {
                continue;
            };
            for (key, field) in &cursor.sources {
                let Some(&hidden) = by_key.get(key).filter(|it| !it.rule.frees(See, field)) else {
                    continue;
                };
                let values = self.suspects(std::slice::from_ref(hidden), |it| it.field == field);
                let is_known = !values.is_empty() && values.iter().all(|it| known.has(it));
                if !is_known && shown.insert((hidden.row.table(), field.as_str())) {
                    let (field, place) = (field.clone(), place.clone());
                    self.report(&hidden.row, BreachKind::Shown { field, place });
                }
            }
        }
        shown
    }

    /// A mark can make the row public, or the caller's own. Then the call is right to show it.
    fn is_allowed_in(&mut self, hidden: &Hidden<'_>, state: &mut Writes) -> Result<bool, Fault> {
        let value = state
            .get(&hidden.row.key)
            .cloned()
            .flatten()
            .unwrap_or_default();
        Ok(self.ask(hidden.rule, &hidden.row, &value, None, state)? == Verdict::Allowed)
    }

    /// Texts get both kinds of marks: a call can cut off a mark inside a text, and an equal row can take the place of one without.
    fn changes_outputs(&mut self, group: &[&Suspect<'_>], real: &Real<'_>) -> Result<bool, Fault> {
        let has_text = group.iter().any(|it| it.is_text());
        for keeps_text in [false, true].into_iter().take(1 + usize::from(has_text)) {
            // Equal steps would cancel out in a difference.
            let steps = (STEPS[0]..STEPS[0] + 64).cycle();
            let ran = self.run_call(&mut self.marked(group, steps, keeps_text)?)?;
            if self.outputs(&ran, real) != real.outputs {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn hidden_rows(&mut self, ran: &mut Ran) -> Result<Vec<Hidden<'a>>, Fault> {
        let (installed, mut hidden) = (self.installed, Vec::new());
        let ranges = std::mem::take(&mut ran.reads).into_ranges();
        for layout in installed.plugin.layouts().all() {
            let Some(rule) = self.rule(&layout.table().name, See) else {
                continue;
            };
            let mut rows = BTreeMap::new();
            for database in installed.databases.iter() {
                self.add_rows_read(
                    layout,
                    &database.table_space(layout)[..],
                    &ranges,
                    &ran.writes,
                    &mut rows,
                )?;
            }
            if rows.len() > ROWS_MAX {
                let reason = over_limit(&format!("reads more than {ROWS_MAX} of its rows"));
                self.add(&layout.table().name, None, BreachKind::Unchecked { reason });
            }
            for (key, value) in rows.into_iter().take(ROWS_MAX) {
                let Some(row) = self.row_at(&key) else {
                    continue;
                };
                let mut verdict = self.ask(rule, &row, &value, None, &mut Writes::new())?;
                if verdict != Verdict::Allowed && !ran.writes.is_empty() {
                    let new = ran.writes.get(&key).cloned().flatten();
                    let new = new.as_deref().unwrap_or(&value);
                    match self.ask(rule, &row, new, None, &mut ran.writes)? {
                        Verdict::Refused => {}
                        after => verdict = after,
                    }
                }
                match verdict {
                    Verdict::Allowed => {}
                    Verdict::Unknown(reason) => self.report(&row, BreachKind::Unchecked { reason }),
                    Verdict::Refused => {
                        let value = layout.with_defaults(&value).into_owned();
                        hidden.push(Hidden { row, rule, value });
                    }
                }
            }
        }
        Ok(hidden)
    }

    /// Adds the rows of a table that are in some ranges of keys, or are summed by a total there. It stops after [`ROWS_MAX`] + 1.
    fn add_rows_read(
        &self,
        layout: &Layout,
        space: &[u8],
        ranges: &[KeyRange],
        writes: &Writes,
        rows: &mut BTreeMap<Key, Value>,
    ) -> Result<(), Fault> {
        let layers = &self.view.layers;
        let first = [space, layout.prefix()].concat();
        let last = prefix_end(&first);
        for (start, end) in ranges {
            let (start, end) = (start.max(&first), end.min(&last));
            if start < end && rows.len() <= ROWS_MAX {
                for found in layers.rows(Span::new(start, end))?.take(ROWS_MAX + 1) {
                    let (key, row) = found?;
                    rows.insert(key, row.value);
                }
            }
        }
        let has_sums =
            |index: &hostd_schema::Index| index.totals.iter().any(|it| !it.sums.is_empty());
        for order in layout
            .orders
            .iter()
            .filter(|it| it.index.iter().any(has_sums))
        {
            let entries = [space, &order.prefix].concat();
            let group = |total: &[u8]| match total.strip_prefix(&entries[..])? {
                [TOTALS_TAG, _, fields @ ..] => Some([&entries, fields].concat()),
                _ => None,
            };
            // hostd itself reads the totals that a write changes.
            for (total, end) in ranges.iter().filter(|it| writes.get(&it.0[..]).is_none()) {
                let Some(start) = group(total).filter(|_| rows.len() <= ROWS_MAX) else {
                    continue;
                };
                let is_one = end.strip_suffix(&[0]) == Some(total);
                let mut end =
                    group(if is_one { total } else { end }).unwrap_or_else(|| entries.clone());
                end.push(TOTALS_TAG);
                for entry in layers.rows(Span::new(&start, &end))?.take(ROWS_MAX + 1) {
                    let key = Key::from([&first[..], &entry?.1.value].concat());
                    rows.extend(layers.get(&key)?.map(|row| (key, row.value)));
                }
            }
        }
        Ok(())
    }

    /// The keys of the written rows that the caller may see afterwards. Those of tables without any check are not among them.
    fn visible_rows(&mut self, writes: &mut Writes) -> Result<BTreeSet<Key>, Fault> {
        let written = writes.iter();
        let written = written.filter_map(|(key, value)| self.row_at(key).zip(value.clone()));
        let mut visible = BTreeSet::new();
        for (row, value) in written.collect::<Vec<_>>() {
            let is_open = self.has_check(row.table()) && self.declared(row.table(), See).is_none();
            let verdict = match self.rule(row.table(), See) {
                Some(rule) => self.ask(rule, &row, &value, None, writes)?,
                None if is_open => Verdict::Allowed,
                None => Verdict::Refused,
            };
            match verdict {
                Verdict::Allowed => drop(visible.insert(row.key)),
                Verdict::Refused => {}
                Verdict::Unknown(reason) => self.report(&row, BreachKind::Unchecked { reason }),
            }
        }
        Ok(visible)
    }

    fn outputs(&self, ran: &Ran, real: &Real<'_>) -> Outputs {
        let (schema, dates) = (self.installed.plugin.schema(), self.view.schema_dates());
        let (command, mut outputs) = (self.call.target.spec.declared(), Outputs::new());
        match &ran.outcome {
            Ok(reply) => {
                let output = outputs.entry("the reply".into()).or_default();
                let is_response = schema.replies_with_response(command);
                if !is_response {
                    output.add_json(&schema.reply_json(&command.reply, reply, dates));
                }
                output.add_raw(reply, is_response);
            }
            Err(rejection) => {
                let output = outputs.entry("the rejection".into()).or_default();
                output.add_text(&rejection.message);
            }
        }
        for event in &ran.events {
            let (plugin, key) = (&*event.plugin, event.topic.as_bytes());
            let may_watch = |(identity, _): &(String, _)| {
                policy::allows(&self.view.policy, identity, Action::ReadRow { plugin, key })
            };
            if !self.callers.iter().any(may_watch) {
                continue;
            }
            let schema = self.view.catalogue.schema(plugin).unwrap_or(schema);
            let topic = schema.topic_of(&event.topic);
            let place = topic.map_or("an event".into(), |it| format!("an event of {}", it.name));
            let output = outputs.entry(place).or_default();
            output.add_text(&event.topic);
            match topic.map(|it| schema.value_json(&it.payload, &event.payload, dates)) {
                Some(json) => output.add_json(&json.unwrap_or_default()),
                None => output.add_bytes(&event.payload),
            }
        }
        for (key, value) in &ran.writes {
            let Some((row, value)) = self.row_at(key).zip(value.as_ref()) else {
                continue;
            };
            // A mark can be a part of the key. The row then stands for one that only the real run has written.
            let stands_for = |other: &Key| {
                other.starts_with(&key[..key.len() - row.primary_key().len()])
                    && !ran.writes.contains_key(other)
            };
            let is_visible = real.visible.contains(key)
                || (!real.ran.writes.contains_key(key) && real.visible.iter().any(stands_for));
            let rule = self.rule(row.table(), See);
            let json = schema.value_json(&row.layout.table().row, value, dates);
            let json = json.unwrap_or_default();
            for (field, value) in json.as_object().into_iter().flatten() {
                if is_visible || rule.is_some_and(|it| it.frees(See, field)) {
                    let place = format!("a row of {}", row.table());
                    outputs.entry(place).or_default().add_json(value);
                }
            }
        }
        outputs
    }

    fn known(&self, sent: &[ByteBuf]) -> Known {
        let mut known = Output::default();
        for argument in sent {
            known.add_bytes(argument);
        }
        let sent_numbers = known.numbers();
        for (identity, claims) in &self.callers {
            known.add_text(identity);
            known.add_text(claims.as_ref().map_or("", |it| &it.json));
        }
        Known {
            lowercase: known.to_lowercase(),
            sent_numbers,
        }
    }

    /// The wanted values of hidden rows, except for those of public fields.
    fn suspects<'h>(
        &self,
        all: &'h [Hidden<'h>],
        is_wanted: impl Fn(&Suspect<'h>) -> bool,
    ) -> Vec<Suspect<'h>>
    where
        'a: 'h,
    {
        let (schema, dates) = (self.installed.plugin.schema(), self.view.schema_dates());
        let mut suspects = Vec::new();
        for hidden in all {
            let mut count = 0;
            // The plugin cannot read past a malformed value either.
            let _ = schema.map_scalars(
                hidden.row.layout.table(),
                &hidden.value,
                |field, ty, bytes| {
                    count += 1;
                    if !hidden.rule.frees(See, &field.name) {
                        let suspect = Suspect {
                            scalar: Scalar::new(schema, ty, bytes, dates)?,
                            hidden,
                            position: count - 1,
                            field: &field.name,
                            ty,
                            bytes: bytes.to_vec(),
                        };
                        suspects.extend(Some(suspect).filter(&is_wanted));
                    }
                    None
                },
            );
        }
        suspects
    }

    /// The writes that replace suspects by marks. A row keeps its key and its index entries, so that the call still finds it.
    fn marked(
        &self,
        suspects: &[&Suspect<'_>],
        mut steps: impl Iterator<Item = u8>,
        keeps_text: bool,
    ) -> Result<Writes, Fault> {
        let (schema, mut writes) = (self.installed.plugin.schema(), Writes::new());
        for own in suspects.chunk_by(|one, other| std::ptr::eq(one.hidden, other.hidden)) {
            let Hidden { row, value, .. } = own[0].hidden;
            let table = row.layout.table();
            let marks = own.iter().zip(&mut steps);
            let marks =
                marks.filter_map(|(it, step)| Some((it.position, it.mark(step, keeps_text)?)));
            let marks: BTreeMap<_, _> = marks.collect();
            let with_marks = |is_wanted: &dyn Fn(&String) -> bool| {
                let mut positions = 0..;
                let marked = schema.map_scalars(table, value, |field, _, _| {
                    let mark = marks.get(&positions.next()?);
                    mark.filter(|_| is_wanted(&field.name)).cloned()
                });
                marked.unwrap_or_else(|_| value.clone())
            };
            let totals = table.indexes.iter().flat_map(|it| &it.totals);
            let sums: Vec<_> = totals.flat_map(|it| &it.sums).collect();
            if !sums.is_empty() {
                let summed =
                    with_marks(&|field| sums.contains(&field) && !table.key.contains(field));
                self.put(&mut writes, row, Some(&summed))?;
            }
            writes.insert(row.key.clone(), Some(with_marks(&|_| true).into()));
        }
        Ok(writes)
    }

    fn effect_of(
        &mut self,
        suspect: &Suspect<'_>,
        keeps_text: bool,
        real: &Real<'_>,
    ) -> Result<Effect, Fault> {
        let (schema, dates) = (self.installed.plugin.schema(), self.view.schema_dates());
        let scalar = &suspect.scalar;
        let code = |ran: &Ran| ran.outcome.as_ref().err().map(|it| it.code.clone());
        let mut places = Vec::from_iter(&real.outputs);
        for step in STEPS
            .into_iter()
            .take(1 + usize::from(scalar.number().is_some()))
        {
            let mark = suspect.mark(step, keeps_text);
            let Some(mark) = mark.and_then(|it| Scalar::new(schema, suspect.ty, &it, dates)) else {
                return Ok(Effect::None);
            };
            let mut state = self.marked(&[suspect], std::iter::once(step), keeps_text)?;
            let ran = self.run_call(&mut state)?;
            let marked = self.outputs(&ran, real);
            places.retain(|(place, real)| {
                (marked.get(*place)).is_some_and(|it| scalar.flows(&mark, step, real, it))
            });
            if marked == real.outputs {
                return Ok(Effect::None);
            }
            if code(&ran) != code(real.ran) || self.is_allowed_in(suspect.hidden, &mut state)? {
                return Ok(Effect::Steers);
            }
            if places.is_empty() {
                // The marks of many numbers can displace a maximum before the row is tried that has it.
                return Ok(scalar.number().map_or(Effect::Steers, |_| Effect::None));
            }
        }
        // The reply and the rejection sort last.
        Ok((places.pop()).map_or(Effect::None, |(place, _)| Effect::Shows(place.clone())))
    }
}
