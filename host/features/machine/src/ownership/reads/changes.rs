//! Judges the rows that a call changes, in rounds. The first round sees the state before the call, and each later one also the
//! changes that are allowed so far. So no change can justify itself.

use hostd_schema::{Fields, Link, OwnershipAction};
use hostd_store::{Value, Writes};

use super::{Check, Row, Rule, Verdict};
use crate::Fault;
use crate::ownership::BreachKind;

/// A row that the call inserts, updates or deletes.
struct Change<'a> {
    row: Row<'a>,
    rule: Option<Rule<'a>>,
    /// The old and the new row.
    values: [Option<Value>; 2],
    /// One for each of these.
    verdicts: [Verdict; 2],
    /// The fields that an update changes, except shared ones, each with whether it becomes absent.
    fields: Vec<(&'a str, bool)>,
    /// The positions of the changes that delete a row which the old row references.
    parents: Vec<(usize, &'a Link)>,
    /// Whether its table has a check, or it follows a deletion from one that has. Only then can other changes follow it.
    is_checked: bool,
    /// Whether the checks see it.
    is_applied: bool,
}

impl Change<'_> {
    fn is_allowed(&self) -> bool {
        self.verdicts.iter().all(|it| *it == Verdict::Allowed)
    }

    fn excuses_children(&self) -> bool {
        self.is_checked && self.is_allowed()
    }

    /// Whether it only deletes the row, or clears its references, because of deletions that are allowed.
    fn follows_deletion(&self, all: &[Self]) -> bool {
        let parents = self.parents.iter();
        let links = parents.filter_map(|(at, link)| all[*at].excuses_children().then_some(link));
        let is_cleared = |(field, is_absent): &(&str, bool)| {
            *is_absent && (links.clone().flat_map(|it| &it.declared.fields)).any(|it| it == field)
        };
        links.clone().next().is_some() && self.fields.iter().all(is_cleared)
    }

    fn breach(&self) -> BreachKind {
        let is_refused = self.verdicts.contains(&Verdict::Refused);
        match (&self.verdicts, &self.values) {
            ([Verdict::Unknown(reason), _] | [_, Verdict::Unknown(reason)], _) if !is_refused => {
                let reason = reason.clone();
                BreachKind::Unchecked { reason }
            }
            (_, [None, _]) => BreachKind::Inserted,
            (_, [_, None]) => BreachKind::Deleted,
            _ => BreachKind::Changed {
                fields: self.fields.iter().map(|it| it.0.to_owned()).collect(),
            },
        }
    }
}

impl<'a> Check<'a> {
    pub(super) fn check_changes(&mut self, writes: &Writes) -> Result<(), Fault> {
        let mut changes = self.changes(writes)?;
        let mut allowed = Writes::new();
        for round in 0.. {
            // The rows of a cascade need no question once their parents are allowed.
            for has_parents in [false, true] {
                let turn = |it: &&mut Change<'_>| it.parents.is_empty() != has_parents;
                for change in changes.iter_mut().filter(turn) {
                    self.judge_change(change, &mut allowed)?;
                }
                allow_cascades(&mut changes);
            }
            if changes.iter().all(Change::is_allowed) {
                break;
            }
            if round == 0 {
                let layouts = self.installed.plugin.layouts();
                let outside_tables = writes.iter().filter(|(key, _)| {
                    let own = self.installed.own_key(key);
                    own.is_none_or(|(_, key)| layouts.of_key(key).is_none())
                });
                allowed.extend(outside_tables.map(|(key, value)| (key.clone(), value.clone())));
            }
            let has_news = self.apply_allowed(&mut changes, &mut allowed)?;
            if !has_news && (round > 0 || allowed.is_empty()) {
                break;
            }
        }
        for change in changes.iter().filter(|it| !it.is_allowed()) {
            self.report(&change.row, change.breach());
        }
        Ok(())
    }

    /// In the order of their keys.
    fn changes(&self, writes: &Writes) -> Result<Vec<Change<'a>>, Fault> {
        let mut changes = Vec::new();
        for (key, new) in writes {
            let Some(row) = self.row_at(key) else {
                continue;
            };
            let values = [self.view.layers.get(key)?.map(|it| it.value), new.clone()];
            let rule = self.rule(row.table(), OwnershipAction::Change);
            let (mut fields, mut is_free) = (Vec::new(), rule.is_none());
            if let (Some(rule), [Some(old), Some(new)]) = (rule, &values) {
                fields = self.changed_fields(&row, [old, new]);
                fields.retain(|(name, _)| !rule.frees(OwnershipAction::Change, name));
                is_free = fields.is_empty();
            }
            let verdicts = values.each_ref().map(|value| match value {
                Some(_) if !is_free => Verdict::Refused,
                _ => Verdict::Allowed,
            });
            changes.push(Change {
                is_checked: rule.is_some() || self.has_check(row.table()),
                row,
                rule,
                values,
                verdicts,
                fields,
                parents: Vec::new(),
                is_applied: false,
            });
        }
        if changes.iter().any(|it| it.values[1].is_none()) {
            for at in 0..changes.len() {
                changes[at].parents = self.deleted_parents(&changes[at], &changes);
            }
        }
        Ok(changes)
    }

    fn changed_fields(&self, row: &Row<'a>, values: [&Value; 2]) -> Vec<(&'a str, bool)> {
        let [old, new] = values.map(|it| row.layout.with_defaults(it));
        let (mut was, mut is) = (Fields::default(), Fields::default());
        let split =
            (row.layout.split(&old, &mut was)).and_then(|()| row.layout.split(&new, &mut is));
        if split.is_err() {
            return vec![("(unreadable)", false)];
        }
        let fields = self
            .installed
            .plugin
            .schema()
            .row_fields(row.layout.table());
        (fields.iter().enumerate())
            .filter(|(at, _)| was.get(&old, *at) != is.get(&new, *at))
            .map(|(at, field)| (&*field.name, is.get(&new, at).is_none()))
            .collect()
    }

    fn deleted_parents(&self, change: &Change<'a>, all: &[Change<'a>]) -> Vec<(usize, &'a Link)> {
        let (row, layouts) = (&change.row, self.installed.plugin.layouts());
        let deleted_parent = |link: &'a Link| {
            let (old, order) = (change.values[0].as_ref()?, &row.layout.orders[link.order]);
            let entry = match link.order {
                0 => row.own_key().to_vec(),
                _ => (row.layout.index_keys(order, row.primary_key(), old).ok()?).pop()?,
            };
            let (primary_key, _) = link.parent_key(&entry[order.prefix.len()..]);
            let [_, parent] = layouts.ends(link);
            let space = self.installed.databases[row.database].table_space(parent);
            let key = [&space[..], parent.prefix(), primary_key].concat();
            let at = all.binary_search_by(|it| it.row.key[..].cmp(&key)).ok()?;
            matches!(all[at].values, [Some(_), None]).then_some((at, link))
        };
        let links = layouts.links().iter();
        let own = links.filter(|link| link.child_name() == row.table());
        own.filter_map(deleted_parent).collect()
    }

    fn judge_change(&mut self, change: &mut Change<'_>, allowed: &mut Writes) -> Result<(), Fault> {
        let values = change.values.each_ref().map(Option::as_deref);
        for (verdict, value) in change.verdicts.iter_mut().zip(values) {
            if let Some((rule, value)) = change.rule.zip(value)
                && *verdict != Verdict::Allowed
            {
                let changed = Some((values, &change.fields[..]));
                *verdict = self.ask(rule, &change.row, value, changed, allowed)?;
            }
        }
        Ok(())
    }

    /// Adds the changes that have become allowed to `allowed`. Returns whether there were any.
    fn apply_allowed(&self, all: &mut [Change<'_>], allowed: &mut Writes) -> Result<bool, Fault> {
        let is_new = |it: &&mut Change<'_>| it.is_allowed() && !it.is_applied;
        let mut new: Vec<_> = all.iter_mut().filter(is_new).collect();
        // All old rows go first, because a new row may take the place of one in a unique index.
        for change in &new {
            self.put(allowed, &change.row, None)?;
        }
        for change in &mut new {
            self.put(allowed, &change.row, change.values[1].as_deref())?;
            change.is_applied = true;
        }
        Ok(!new.is_empty())
    }
}

/// Allows the changes that follow from allowed deletions, also along chains of references.
fn allow_cascades(all: &mut [Change<'_>]) {
    let mut has_grown = true;
    while std::mem::take(&mut has_grown) {
        for at in 0..all.len() {
            if !all[at].excuses_children() && all[at].follows_deletion(all) {
                all[at].verdicts.fill(Verdict::Allowed);
                (all[at].is_checked, has_grown) = (true, true);
            }
        }
    }
}
