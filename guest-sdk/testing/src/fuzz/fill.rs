//! Fills the slots of a call or a response with values that belong together.

use hostd_schema::Type;

use super::input::{Leaf, Name, numbered};
use super::model::{Choice, Column, Columns, Model, SURE, Slot, Source};
use super::step::Caller;
use super::values::{PASSWORD, Values};
use super::world::World;

/// The weight of all fields together, however many have a slot's value.
const FIELDS_WEIGHT: f64 = 20.0;

/// New ids begin here, above those in scripts.
const FIRST_ID: usize = 10;

/// The choice that has filled a slot.
pub(super) type Chosen = ((Name, Name), usize);

pub(super) struct Filler<'a> {
    pub(super) values: Values<'a>,
    pub(super) world: &'a World,
    pub(super) columns: &'a Columns,
    /// Whether it prefers the likeliest fields even more, and leaves out unlikely values.
    pub(super) is_careful: bool,
    /// The entities that the step is about, each with the field that it has taken.
    pub(super) focus: Vec<(usize, Name)>,
    pub(super) chosen: Vec<Chosen>,
}

impl Filler<'_> {
    /// Fills a slot of a call. A client may send anything, but the sender of a webhook sends what it knows. Returns false if
    /// that knows nothing yet.
    pub(super) fn fill(
        &mut self,
        model: &mut Model,
        command: &Name,
        leaf: &mut Leaf,
        is_webhook: bool,
    ) -> bool {
        if matches!(*leaf.ty, Type::Password(_)) {
            // No row shows a password, so attempts match only if few are in use: the example's, and one for all accounts.
            let own = leaf.text();
            let all = [
                &own, &own, &own, &own, PASSWORD, PASSWORD, PASSWORD, PASSWORD, "a", "",
            ];
            return leaf.set(self.values.random.one_of(all));
        }
        let user = self
            .values
            .random
            .pick(&model.callers)
            .map(|it| it.name.clone());
        let slot = model.slot(command, leaf);
        self.add_choices(slot, leaf, is_webhook);
        let is_field = |it: &&Choice| matches!(it.source, Source::Field(_));
        let fields: f64 = slot
            .choices
            .iter()
            .filter(is_field)
            .map(|it| it.prior)
            .sum();
        let weights = slot.choices.iter().map(|choice| match &choice.source {
            Source::Field((kind, _)) if !self.world.kinds.contains_key(kind) => 0.0,
            Source::Field((kind, _)) => {
                let is_focused = self
                    .focus
                    .iter()
                    .any(|it| self.world.entities[it.0].kind() == kind);
                let bonus = match (is_focused, is_webhook) {
                    (false, _) => 1.0,
                    (true, false) => 3.0,
                    (true, true) => 100.0,
                };
                let is_sure = self.is_careful && choice.prior >= SURE;
                let care = if is_sure && !is_webhook { 4.0 } else { 1.0 };
                choice.weight() * bonus * care * (FIELDS_WEIGHT / fields).min(1.0)
            }
            Source::Extreme | Source::Alternative if self.is_careful && choice.prior < 1.0 => 0.0,
            _ => choice.weight(),
        });
        let Some(number) = self.values.random.weighted(weights) else {
            return false;
        };
        self.chosen
            .push(((command.clone(), leaf.slot.clone()), number));
        leaf.link = None;
        let value = match &slot.choices[number].source {
            Source::Kept => None,
            Source::Example => self.values.random.pick(&slot.examples).cloned(),
            Source::Alternative => self.values.random.pick(&slot.alternatives).cloned(),
            Source::Fresh => Some(numbered(
                &leaf.text(),
                FIRST_ID + self.values.random.below(90),
            )),
            Source::Usual => Some(self.values.usual(leaf)),
            Source::Extreme => Some(self.values.extreme(&leaf.ty)),
            Source::Boundary => self.boundary(),
            Source::User => user,
            Source::Field(column) => {
                return self.link(leaf, column, is_webhook).is_some() || !is_webhook;
            }
        };
        if let Some(value) = value {
            leaf.set(&value);
        }
        true
    }

    fn add_choices(&self, slot: &mut Slot, leaf: &Leaf, is_webhook: bool) {
        let (schema, dictionary) = (self.values.schema, self.values.dictionary);
        let is_text = matches!(*leaf.ty, Type::Any | Type::Text | Type::Bytes);
        if slot.choices.is_empty() {
            let is_reference = slot
                .evidence
                .keys()
                .any(|it| slot.fit(schema, &leaf.slot, it) >= SURE);
            let is_constant = slot.examples.iter().any(|it| dictionary.has(it));
            let (is_id, is_number) = (leaf.is_id() && !is_constant, leaf.ty.integers().is_some());
            if is_text && !is_id {
                let examples = slot.examples.iter().cloned().chain([leaf.text()]);
                slot.alternatives = examples
                    .flat_map(|it| dictionary.alternatives(&it))
                    .collect();
            }
            let when = |is_so: bool, prior: f64| if is_so { prior } else { 0.0 };
            let is_open = is_constant || slot.examples.is_empty() || is_webhook;
            let alternative = when(
                !slot.alternatives.is_empty(),
                if is_open { 6.0 } else { 0.2 },
            );
            let priors = match (is_webhook, is_reference, is_id) {
                (true, true, _) => vec![(Source::Kept, when(!is_id, 0.5))],
                (true, false, true) => vec![(Source::Fresh, 8.0), (Source::Kept, 0.3)],
                (true, false, false) => vec![
                    (Source::Kept, 6.0),
                    (Source::Example, 1.0),
                    (Source::Alternative, alternative),
                    (Source::Usual, when(!is_text, 4.0)),
                ],
                (false, ..) => vec![
                    (Source::Kept, when(!slot.examples.is_empty(), 4.0) + 2.0),
                    (Source::Example, when(!slot.examples.is_empty(), 3.0)),
                    (Source::Alternative, alternative),
                    (Source::Fresh, when(is_id, 1.0)),
                    (Source::Usual, if is_text { 0.7 } else { 4.0 }),
                    (Source::Extreme, 0.25),
                    (Source::Boundary, when(is_number && !is_id, 2.0)),
                    (Source::User, when(is_text, 0.3)),
                ],
            };
            slot.choices
                .extend(priors.into_iter().map(|it| Choice::new(it.0, it.1)));
        }
        for (column, value) in &self.columns.all[slot.columns..] {
            let fit = slot.fit(schema, &leaf.slot, column);
            let least = if is_webhook && !slot.examples.is_empty() {
                SURE
            } else {
                0.1
            };
            let was_sent = column.0.starts_with("response") || column.0.starts_with("endpoint");
            let prior = if was_sent == is_webhook {
                fit
            } else {
                fit / 3.0
            };
            if fit >= least && leaf.takes(value) {
                slot.choices
                    .push(Choice::new(Source::Field(column.clone()), prior));
            }
        }
        slot.columns = self.columns.all.len();
    }

    /// Takes the value of some entity. It is mostly one that the step is about already, or that was written with it, or lately.
    fn link(&mut self, leaf: &mut Leaf, (kind, field): &Column, is_strict: bool) -> Option<()> {
        let (entities, all) = (&self.world.entities, self.world.kinds.get(kind)?);
        let latest = all.iter().map(|it| entities[*it].steps).max()?;
        let near = if is_strict { 1_000.0 } else { 8.0 };
        let weights = all.iter().map(|position| {
            let entity = &entities[*position];
            let mut weight = if entity.steps == latest { 3.0 } else { 1.0 };
            for (other, taken) in &self.focus {
                weight *= match (other == position, taken == field) {
                    // As with the two accounts of a transfer.
                    (true, true) => 0.3,
                    (true, false) => near,
                    _ if entities[*other].kind() != kind
                        && entities[*other].steps & entity.steps != 0 =>
                    {
                        near
                    }
                    _ => 1.0,
                };
            }
            entity.values(field).next().map_or(0.0, |_| weight)
        });
        let position = all[self.values.random.weighted(weights)?];
        let values: Vec<_> = entities[position].values(field).collect();
        leaf.set(self.values.random.pick(&values)?).then(|| {
            leaf.link = Some((entities[position].origin.clone(), field.clone()));
            self.focus.push((position, field.clone()));
        })
    }

    fn boundary(&mut self) -> Option<String> {
        let random = &mut *self.values.random;
        let entity = match random.pick(&self.focus).filter(|_| random.percent(60)) {
            Some((position, _)) => &self.world.entities[*position],
            None => random.pick(&self.world.entities)?,
        };
        let numbers: Vec<i64> = entity.fields.iter().flat_map(|it| it.1.parse()).collect();
        let number = i128::from(*random.pick(&numbers)?);
        Some(
            random
                .one_of([number, number, number - 1, number + 1, number * 2])
                .to_string(),
        )
    }

    /// Mostly the caller of the example, or one whom the step's entities name.
    pub(super) fn caller(&mut self, callers: &[Caller], example: Option<&Caller>) -> Caller {
        let weights = callers.iter().map(|caller| {
            let mut fields = self
                .focus
                .iter()
                .flat_map(|it| &self.world.entities[it.0].fields);
            let is_named = fields
                .any(|it| it.1.trim_start_matches("jwt:") == caller.name || it.1 == caller.user());
            let is_alike = example.is_none_or(|it| it.claims.is_some() == caller.claims.is_some());
            let weights = [
                (is_named, 6.0),
                (Some(caller) == example, 4.0),
                (is_alike, 1.0),
            ];
            0.1 + weights.iter().filter(|it| it.0).map(|it| it.1).sum::<f64>()
        });
        let chosen = self.values.random.weighted(weights);
        chosen.map(|it| callers[it].clone()).unwrap_or_default()
    }
}
