//! Makes a [`Chain`]: follows each table through the steps, and notes where a step does not fit the rows that reach it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Chain, Flow, Lane, Parent, REMOVED, Source, Stage, Work, narrows};
use crate::compare::{Difference, packed_differences, tagged_differences};
use crate::steps::collections::{Collections, is_collection};
use crate::steps::conform::retyped;
use crate::steps::recorded::{imported, imported_fields};
use crate::steps::{Direction, Step, Steps, TableAction, TableChange, seed_rows};
use crate::{Conversion, Field, Finding, Schema, Severity, Type, paths};

struct Builder<'a> {
    steps: &'a Steps,
    direction: Direction,
    /// The position of its oldest step.
    first: usize,
    schema: Schema,
    /// Those of the running version, and of the new one.
    collections: [Collections; 2],
    flows: Vec<Flow>,
    /// The tables of the running version that a step erases, also those that an earlier version has removed.
    erased: BTreeSet<String>,
    /// The tables whose rows a step takes to another one.
    sources: BTreeSet<String>,
}

impl Chain {
    /// The way from `old` to `new` through the steps at these positions. `code` is the version that has them: the new one, or in
    /// a rollback the old one.
    pub fn new(
        versions: [&Schema; 2],
        code: (&Steps, &Schema),
        range: Range<usize>,
        direction: Direction,
    ) -> Self {
        Self::build(versions, code, range, direction, code.0.has_collections())
    }

    /// The way of a rollback from `running` to `earlier`, which takes back the steps from position
    /// `first` on, and counts what it would lose.
    pub fn rollback([running, earlier]: [&Schema; 2], steps: &Steps, first: usize) -> Self {
        let build = |versions, direction| {
            Self::build(
                versions,
                (steps, running),
                first..steps.all.len(),
                direction,
                true,
            )
        };
        build([running, earlier], Direction::Down).guarded(build([earlier, running], Direction::Up))
    }

    fn build(
        versions: [&Schema; 2],
        (steps, code): (&Steps, &Schema),
        range: Range<usize>,
        direction: Direction,
        covers_collections: bool,
    ) -> Self {
        let [mut old, mut new] = versions.map(Schema::clone);
        let mut collections = <[Collections; 2]>::default();
        if covers_collections {
            let [before, after] = steps.recorded_around(range.clone());
            let [from, to] = if direction == Direction::Up {
                [before, after]
            } else {
                [after, before]
            };
            collections = [(&mut old, from), (&mut new, to)].map(|(schema, recorded)| {
                Collections::add_to(schema, recorded.iter().map(|it| (&*it.0, &it.1[..])))
            });
        }
        let old = &old;
        let mut builder = Builder {
            steps,
            direction,
            first: range.start,
            schema: new,
            collections,
            flows: old.tables.iter().map(|it| Flow::stored(old, it)).collect(),
            erased: BTreeSet::new(),
            sources: BTreeSet::new(),
        };
        builder.schema.import(&old.types, "old");
        builder.schema.import(&code.types, "code");
        let (mut recorded, mut names) = (Schema::default(), Vec::new());
        for (number, step) in steps.all.iter().enumerate().take(range.end) {
            builder.schema.import(&step.types, &number.to_string());
            let before = recorded.tables.clone();
            recorded.record(step, number).expect("steps are valid");
            if direction == Direction::Up && range.contains(&number) {
                builder.assume(&before, step);
                builder.step(step, number);
                builder.seed(step, &recorded);
                names.push(step.name.clone());
            }
        }
        for number in range.rev().filter(|_| direction == Direction::Down) {
            builder.step(&steps.all[number], number);
            names.push(steps.all[number].name.clone());
        }
        Self {
            covers_collections,
            ..builder.finish(old, names)
        }
    }
}

impl Steps {
    /// The collections that a version can have without declaring them, with their fields: before these
    /// steps, and after them. One that a step only records may have data already.
    fn recorded_around(&self, range: Range<usize>) -> [Vec<(String, Vec<Field>)>; 2] {
        let steps = &self.all[range.clone()];
        let [mut before, after] = [range.start, range.end].map(|end| {
            let recorded = Schema::recorded_by(&self.all[..end]).expect("steps are valid");
            let changes = || self.all[..end].iter().flat_map(|it| &it.tables);
            let is_exact = |name: &str| {
                changes()
                    .rfind(|it| it.table == name)
                    .is_some_and(|it| it.exact_types)
            };
            let exact = recorded.tables.iter().filter(|it| is_exact(&it.name));
            let exact = exact.map(|it| (it.name.clone(), recorded.row_fields(it).to_vec()));
            let implicit = steps
                .iter()
                .flat_map(Step::subjects)
                .map(|it| (it.to_owned(), Vec::new()));
            exact.chain(implicit).collect::<Vec<_>>()
        });
        let changes = steps
            .iter()
            .flat_map(|it| &it.tables)
            .filter(|it| it.exact_types);
        let created = changes.filter(|it| it.action == TableAction::Create && !it.has_code());
        before.extend(created.map(|it| (it.table.clone(), it.after.clone())));
        [before, after]
    }
}

impl Flow {
    fn stored(schema: &Schema, table: &crate::Table) -> Self {
        let fields = imported_fields(schema.row_fields(table), "old");
        let names = || fields.iter().map(|it| it.name.clone());
        Self {
            name: table.name.clone(),
            key: table.key.clone(),
            lanes: vec![Lane::new(Source::Stored(table.name.clone()), &fields)],
            origin: Some(table.name.clone()),
            origins: names().zip(names()).collect(),
            seen: names().collect(),
            fields,
            ..Self::default()
        }
    }

    fn change(&mut self, work: Work) {
        (self.work, self.is_changed) = (self.work.max(work), true);
    }

    /// Declares that the values at a path may be lost, or with an empty one the rows.
    fn drop(&mut self, path: &str) {
        let (field, rest) = path.split_at(path.find('.').unwrap_or(path.len()));
        match (&self.origin, self.origins.get(field)) {
            (Some(table), _) if path.is_empty() => self.drops.push(table.clone()),
            (Some(table), Some(field)) => self.drops.push(format!("{table}.{field}{rest}")),
            _ => {}
        }
    }

    fn note(&mut self, severity: Severity, path: &str, change: String, advice: &str) {
        self.findings.push(Finding {
            severity,
            place: match path {
                "" => format!("table {}", self.name),
                _ => format!("table {}, field {path}", self.name),
            },
            change,
            advice: advice.to_owned(),
            callers: Vec::new(),
        });
    }

    /// Notes each place at which a value of `old` would be read as something else.
    fn require_readable(&mut self, schema: &Schema, [old, new]: [&[Field]; 2], when: &str) {
        let [old, new] = [old, new].map(|it| Type::Record(it.to_vec()));
        for (path, difference) in retyped((schema, &old), (schema, &new)) {
            let change = format!("{} {when}", difference.describe());
            let advice = "convert it in a step, which `hostctl migration new NAME` writes, with the types that the rows have";
            self.note(Severity::Misreads, &path, change, advice);
        }
    }

    /// Lets stored rows bring along what is left of a removed field. The upgrade's options decide whether they still have it.
    fn revive(&mut self, schema: &Schema, field: &Field) {
        let ty = Box::new(schema.without_option(&field.ty).0.clone());
        let field = Field {
            name: field.name.clone(),
            ty: Type::Option(ty),
            ..Field::default()
        };
        for lane in self.lanes.iter_mut().filter(|it| !it.is_fill) {
            let stages = lane.stages.iter_mut().flat_map(|it| {
                let back = it.back.as_mut().map(|it| &mut it.after);
                [Some(&mut it.after), back].into_iter().flatten()
            });
            for fields in stages.chain([&mut lane.start]) {
                fields.push(field.clone());
            }
        }
        self.fields.push(field);
    }
}

impl Lane {
    pub(in crate::steps) fn new(source: Source, start: &[Field]) -> Self {
        Self {
            source,
            start: start.to_vec(),
            stages: Vec::new(),
            is_fill: false,
            into: String::new(),
        }
    }
}

impl Builder<'_> {
    /// Adds the recorded tables that a step uses and the cluster lacks. They have no rows.
    fn assume(&mut self, recorded: &[crate::Table], step: &Step) {
        for change in &step.tables {
            let parents = change.lookups.values().map(|it| &*it.table);
            for name in parents
                .chain(change.fill_from.as_deref())
                .chain([change.old_name()])
            {
                if let Some(table) = recorded.iter().find(|it| it.name == name)
                    && self.flows.iter().all(|it| it.name != name)
                {
                    self.flows.push(Flow {
                        name: table.name.clone(),
                        key: table.key.clone(),
                        fields: self.schema.row_fields(table).to_vec(),
                        ..Flow::default()
                    });
                }
            }
        }
    }

    fn step(&mut self, step: &Step, number: usize) {
        let is_up = self.direction == Direction::Up;
        let reads_others = |it: &TableChange| it.fill_from.is_some() || !it.lookups.is_empty();
        let before = step
            .tables
            .iter()
            .any(reads_others)
            .then(|| self.flows.clone());
        let mut changed = Vec::new();
        for change in &step.tables {
            let names = [change.old_name(), &change.table];
            let [from, to] = if is_up { names } else { [names[1], names[0]] };
            let at = self.flows.iter().position(|it| it.name == from);
            let mut flow = at.map(|at| self.flows.remove(at)).unwrap_or_default();
            flow.is_named = true;
            match (change.action, is_up) {
                (TableAction::Erase, _) => {
                    self.erased
                        .insert(flow.origin.unwrap_or_else(|| from.into()));
                    continue;
                }
                (TableAction::Remove, true) => continue,
                // The step may only have recorded a table that the earlier version has too.
                (TableAction::Create, false) => {
                    changed.extend(at.map(|_| flow));
                    continue;
                }
                (TableAction::Remove, false) => flow.is_revived = true,
                _ => {}
            }
            to.clone_into(&mut flow.name);
            self.sources
                .extend(change.fill_from.clone().filter(|_| is_up));
            if from != to {
                self.sources.insert(from.to_owned());
                flow.change(Work::Copy);
            }
            let key = if is_up { &change.key } else { &change.old_key };
            if !key.is_empty() && *key != flow.key {
                if !flow.key.is_empty() {
                    flow.change(Work::Copy);
                }
                flow.key.clone_from(key);
            }
            let others = before.as_deref().unwrap_or_default();
            self.change(&mut flow, (step, number, change), others);
            changed.push(flow);
        }
        // A table that was deployed without a step can have the name that another one gets.
        self.flows
            .retain(|it| changed.iter().all(|new| new.name != it.name));
        self.flows.extend(changed);
    }

    /// Adds a step's stage to the lanes of a table. `others` has all tables before the step.
    fn change(
        &self,
        flow: &mut Flow,
        (step, number, change): (&Step, usize, &TableChange),
        others: &[Flow],
    ) {
        let (schema, is_up) = (&self.schema, self.direction == Direction::Up);
        let mut sides =
            [&change.before, &change.after].map(|it| imported_fields(it, &number.to_string()));
        let mut stages = [Direction::Up, Direction::Down].map(|it| self.stage(step, change, it));
        if !is_up {
            sides.reverse();
            stages.reverse();
            self.aim_at_earlier_version(number, change, &mut sides);
        }
        let ([before, after], [(mut stage, input), (mut back, back_input)]) = (sides, stages);
        let has = |fields: &[Field], name: &str| fields.iter().any(|it| it.name == name);
        let source = |name: &String| stage.old_names.get(name).unwrap_or(name).clone();
        back.after.clone_from(&flow.fields);
        for field in after.iter().filter(|it| !has(&before, &source(&it.name))) {
            if flow.seen.insert(field.name.clone()) && !has(&flow.fields, &field.name) {
                flow.revive(schema, field);
            } else if !has(&flow.fields, &field.name) {
                flow.change(Work::Patch);
            }
        }
        let old = flow.fields.clone();
        flow.fields
            .retain(|it| !has(&before, &it.name) && !has(&after, &it.name));
        flow.fields.extend(after.iter().cloned());
        flow.seen.extend(after.iter().map(|it| it.name.clone()));
        let when = &format!("in the step {}", step.name);
        let set = stage.function.as_ref().filter(|_| change.convert);
        let set = set.map(|it| it.1.clone()).unwrap_or_default();
        // The fields as the stage finds them, under their new names.
        let found = flow.fields.iter().filter_map(|field| {
            let kept = old.iter().find(|it| it.name == source(&field.name));
            let found = set.iter().find(|it| it.name == field.name).or(kept)?;
            let name = field.name.clone();
            Some(Field {
                name,
                ..found.clone()
            })
        });
        let (found, new): (Vec<_>, _) = (found.collect(), flow.fields.clone());
        flow.require_readable(schema, [&found, &new], when);
        let [found, after_type] = [found, new].map(Type::Record);
        let differences = tagged_differences((schema, &found), (schema, &after_type));
        if differences.iter().any(|it| it.1.is_of_default()) {
            flow.change(Work::Patch);
        }
        let is_kept = |name: &str| flow.fields.iter().any(|it| source(&it.name) == name);
        let gone = old
            .iter()
            .map(|it| it.name.clone())
            .filter(|it| !is_kept(it));
        let nested = differences
            .into_iter()
            .filter(|it| it.1 == Difference::FieldRemoved);
        let is_renamed = |path: &String| {
            back.old_names
                .keys()
                .any(|it| it.rsplit('.').next() == path.rsplit('.').next())
        };
        let gone: Vec<_> = gone
            .chain(nested.map(|it| it.0).filter(|it| !is_renamed(it)))
            .collect();
        if change.convert {
            flow.require_readable(schema, [&old, &input], when);
            flow.change(if gone.is_empty() {
                Work::Patch
            } else {
                Work::Copy
            });
        }
        for path in gone
            .iter()
            .filter(|it| is_up && !(change.convert && has(&input, it)))
        {
            flow.drop(path);
            let advice = "its values are erased with the migration of its table";
            flow.note(Severity::Breaks, path, REMOVED.into(), advice);
        }
        for path in change
            .drops
            .iter()
            .map(String::as_str)
            .chain(change.deletes_rows.then_some(""))
        {
            flow.drop(path);
        }
        if !stage.old_names.is_empty() {
            flow.change(Work::Copy);
        }
        let origin = |it: &Field| {
            Some((
                it.name.clone(),
                flow.origins.get(&source(&it.name))?.clone(),
            ))
        };
        flow.origins = flow.fields.iter().filter_map(origin).collect();
        stage.after.clone_from(&flow.fields);
        if let Some(source) = others
            .iter()
            .find(|it| Some(&it.name) == change.fill_from.as_ref() && is_up)
        {
            let mut fill = stage.clone();
            fill.is_fill = true;
            fill.lookups = self.parents(flow, change, [&source.fields, &input], others);
            flow.require_readable(schema, [&source.fields, &input], when);
            let (set, new) = (
                fill.function.clone().unwrap_or_default().1,
                flow.fields.clone(),
            );
            flow.require_readable(schema, [&set, &new], when);
            flow.findings.extend(
                source
                    .findings
                    .iter()
                    .filter(|it| it.severity == Severity::Misreads)
                    .cloned(),
            );
            flow.change(Work::Copy);
            stage.function = None;
            flow.lanes
                .iter_mut()
                .for_each(|it| it.stages.push(stage.clone()));
            for mut lane in source.lanes.iter().cloned() {
                lane.is_fill = true;
                lane.stages.push(fill.clone());
                flow.lanes.push(lane);
            }
            return;
        }
        if is_up {
            stage.lookups = self.parents(flow, change, [&old, &input], others);
        } else if !change.lookups.is_empty() {
            let mut problems = Flow::default();
            back.lookups = self.parents(&mut problems, change, [&flow.fields, &back_input], others);
            if !problems.findings.is_empty() || step.changes_what_it_looks_up() {
                // Without its look-ups `up` cannot run, so any change of a row counts as a loss.
                back.function = None;
            }
        }
        stage.back = (!is_up || back.function.is_some()).then(|| Box::new(back));
        flow.lanes
            .iter_mut()
            .for_each(|it| it.stages.push(stage.clone()));
    }

    /// A step also records changes that were deployed before it. Taking it back must leave those, so a field gets the form that
    /// the earlier version has, unless another step is still to change it.
    fn aim_at_earlier_version(
        &self,
        number: usize,
        change: &TableChange,
        [from, to]: &mut [Vec<Field>; 2],
    ) {
        let (mut name, mut later) = (change.old_name(), BTreeSet::new());
        for step in self.steps.all[self.first..number].iter().rev() {
            if let Some(change) = step.tables.iter().find(|it| it.table == name) {
                later.extend(change.before.iter().chain(&change.after).map(|it| &it.name));
                name = change.old_name();
            }
        }
        let table = self.schema.table(name);
        let Some(table) = table.filter(|_| change.action == TableAction::Change) else {
            return;
        };
        let is_renamed = |name: &String| {
            change
                .rename
                .iter()
                .any(|it| it.1 == name && !it.0.contains('.'))
        };
        let added = from.iter().filter(|it| !is_renamed(&it.name));
        let names: BTreeSet<_> = added.chain(&*to).map(|it| it.name.clone()).collect();
        for name in names.iter().filter(|it| !later.contains(it)) {
            to.retain(|it| it.name != *name);
            to.extend(self.schema.field(table, name).cloned());
        }
    }

    /// A stage without its fields and look-ups, and the fields that its function takes.
    fn stage(
        &self,
        step: &Step,
        change: &TableChange,
        direction: Direction,
    ) -> (Stage, Vec<Field>) {
        let function = self.steps.function(step, change, direction);
        let fields = |ty| match self.schema.resolve(&imported(ty, "code")) {
            Type::Record(fields) => fields.clone(),
            _ => Vec::new(),
        };
        let old_names = change.rename.iter().map(|(path, name)| match direction {
            Direction::Up => (new_path(change, path), last_name(path).to_owned()),
            Direction::Down => (path.clone(), name.clone()),
        });
        let stage = Stage {
            step: step.name.clone(),
            table: change.table.clone(),
            old_names: old_names.collect(),
            function: function.map(|(number, it)| (number, fields(&it.output))),
            drops: change.drops.clone(),
            ..Stage::default()
        };
        (
            stage,
            function.map(|it| fields(&it.1.input)).unwrap_or_default(),
        )
    }

    /// The look-ups of a function that takes `input`, for rows with the fields `child`.
    fn parents(
        &self,
        flow: &mut Flow,
        change: &TableChange,
        [child, input]: [&[Field]; 2],
        others: &[Flow],
    ) -> Vec<Parent> {
        let mut parents = Vec::new();
        for (name, lookup) in &change.lookups {
            let parent = others.iter().find(|it| it.name == lookup.table);
            let parent = parent.cloned().unwrap_or_default();
            let find = |name: &String| child.iter().find(|it| it.name == *name).cloned();
            let by: Vec<_> = lookup.fields.iter().filter_map(find).collect();
            let field = input.iter().find(|it| it.name == *name);
            let used = match field.map(|it| self.schema.without_option(&it.ty)) {
                Some((Type::Record(used), true)) => used.clone(),
                _ => Vec::new(),
            };
            let mut stages = parent.lanes.iter().flat_map(|it| &it.stages);
            let problem = if used.is_empty() || by.len() != parent.key.len() || find(name).is_some()
            {
                let advice = "the function's input needs an optional record of that name, which no field of the table has, and \
                              `fields` one field for each of the other table's key";
                Some(advice.to_owned())
            } else {
                let earlier = stages.find(|it| it.is_fill || !it.lookups.is_empty());
                earlier.map(|it| format!("first deploy the commit whose last step is {}", it.step))
            };
            if let Some(advice) = problem {
                let change = format!("cannot look up {name} in the table {}", lookup.table);
                flow.note(Severity::Misreads, "", change, &advice);
                continue;
            }
            flow.require_readable(
                &self.schema,
                [&parent.fields, &used],
                &format!("in the look-up {name}"),
            );
            flow.findings.extend(
                parent
                    .findings
                    .iter()
                    .filter(|it| it.severity == Severity::Misreads)
                    .cloned(),
            );
            parents.push(Parent {
                name: name.clone(),
                by,
                used,
                flow: parent,
            });
        }
        parents
    }

    /// `recorded` has the tables after the step.
    fn seed(&mut self, step: &Step, recorded: &Schema) {
        for change in step.tables.iter().filter(|it| !it.seed.is_empty()) {
            let flow = self.flows.iter_mut().find(|it| it.name == change.table);
            if let Some((flow, table)) = flow.zip(recorded.table(&change.table)) {
                let rows = seed_rows(recorded, change).expect("steps are valid");
                let (start, fields) = (recorded.row_fields(table), flow.fields.clone());
                flow.require_readable(&self.schema, [start, &fields], "for seed rows");
                flow.lanes.push(Lane::new(Source::Seeds(rows), start));
                flow.work = flow.work.max(Work::Patch);
            }
        }
    }

    fn finish(mut self, old: &Schema, steps: Vec<String>) -> Chain {
        let mut chain = Chain {
            schema: Schema::default(),
            direction: self.direction,
            steps,
            work: BTreeMap::new(),
            findings: Vec::new(),
            begins_empty: BTreeSet::new(),
            revives_changed: false,
            covers_collections: false,
            undeclared: BTreeSet::new(),
            prefixes: Vec::new(),
            old: old.clone(),
            old_collections: Collections::default(),
            new_collections: Collections::default(),
            lanes: Vec::new(),
            guard: None,
        };
        let (mut conversions, mut carried) = (Vec::new(), BTreeSet::new());
        for mut flow in std::mem::take(&mut self.flows) {
            let Some(next) = self.schema.table(&flow.name) else {
                if is_collection(&flow.name) && flow.is_changed && self.direction == Direction::Up {
                    let change =
                        "is changed by a step, and the new version does not declare it".into();
                    let advice =
                        "declare it, or record that it is gone with `hostctl migration new NAME`";
                    flow.note(Severity::Misreads, "", change, advice);
                    chain.findings.extend(flow.findings.pop());
                }
                continue;
            };
            carried.extend(flow.origin.clone());
            chain.revives_changed |= flow.is_revived && flow.is_changed;
            if flow.is_changed && old.table(&flow.name).is_none() && !flow.is_revived {
                chain.begins_empty.insert(flow.name.clone());
            }
            self.repack(&mut flow);
            if flow.work == Work::None || flow.lanes.is_empty() {
                continue;
            }
            self.compare_with_next(&mut flow, next);
            if let Some(lane) = flow.lanes.first().filter(|_| flow.origin.is_some()) {
                conversions.push(Conversion {
                    table: flow.origin.clone(),
                    into: Some(flow.name.clone()),
                    drops: flow.drops,
                    old: Type::Record(lane.start.clone()),
                    ..Conversion::default()
                });
            }
            for name in flow.origin.iter().chain([&flow.name]) {
                let work = chain.work.entry(name.clone()).or_default();
                *work = flow.work.max(*work);
            }
            chain.findings.extend(flow.findings);
            let into = |lane| Lane {
                into: flow.name.clone(),
                ..lane
            };
            chain.lanes.extend(flow.lanes.into_iter().map(into));
        }
        for table in &old.tables {
            let name = &table.name;
            let is_erased = self.erased.contains(name);
            if !carried.contains(name) && (is_erased || self.schema.table(name).is_some()) {
                // If only its name is used again, no step declares the loss, and the migration's report refuses it.
                conversions.push(Conversion {
                    table: Some(name.clone()),
                    drops: is_erased.then(|| name.clone()).into_iter().collect(),
                    old: imported(&table.row, "old"),
                    ..Conversion::default()
                });
                chain.work.insert(name.clone(), Work::Copy);
            } else if chain.fills_from(name) || narrows(old, table, &self.schema) {
                chain.work.entry(name.clone()).or_insert(Work::Read);
            }
        }
        // No record says whether an undeclared collection has data, so the migration looks.
        let used = self.sources.iter().chain(&chain.begins_empty);
        for name in used.filter(|it| is_collection(it) && old.table(it).is_none()) {
            chain.work.entry(name.clone()).or_insert(Work::Read);
            chain.undeclared.insert(name.clone());
        }
        for name in self.erased {
            let mut flow = Flow {
                name,
                ..Flow::default()
            };
            let is_moved = is_collection(&flow.name) && chain.fills_from(&flow.name);
            if old.table(&flow.name).is_some() && !is_moved {
                flow.note(
                    Severity::Breaks,
                    "",
                    "is erased".into(),
                    "its rows are deleted for good",
                );
            }
            chain.findings.extend(flow.findings);
            chain.work.insert(flow.name, Work::Copy);
        }
        chain.schema = Schema {
            conversions,
            ..self.schema
        };
        [chain.old_collections, chain.new_collections] = self.collections;
        chain.list_prefixes();
        chain
    }

    /// Decides whether a collection is copied. Its packed values also change where a row would
    /// stay, as with a wider number. A patch cannot hold its empty values.
    fn repack(&self, flow: &mut Flow) {
        let [old, new] = &self.collections;
        let Some(target) = new.get(&flow.name) else {
            return;
        };
        if flow.work == Work::Patch {
            flow.work = Work::Copy;
        }
        let Some(source) = flow.origin.as_ref().and_then(|it| old.get(it)) else {
            return;
        };
        let is_down = self.direction == Direction::Down;
        let (from, to) = (source.packed_type(), target.packed_type());
        let found = packed_differences((old.schema(), &from), (new.schema(), &to));
        if !found
            .iter()
            .any(|it| it.misreads() || (is_down && *it == Difference::FieldRemoved))
        {
            return;
        }
        let has_code = flow
            .lanes
            .iter()
            .flat_map(|it| &it.stages)
            .any(|it| it.function.is_some());
        if old.schema().can_unpack(&from) && new.schema().can_unpack(&to) {
            if flow.is_named || is_down {
                flow.work = Work::Copy;
            }
        } else if flow.work == Work::Copy && !has_code {
            let change = "has another type, whose stored bytes only code can convert".into();
            let advice = format!("write the step with --convert {}", flow.name);
            flow.note(Severity::Misreads, "", change, &advice);
        }
    }

    /// Finds what the new version changes in a table beyond its steps.
    fn compare_with_next(&self, flow: &mut Flow, next: &crate::Table) {
        let (schema, fields) = (&self.schema, flow.fields.clone());
        flow.require_readable(schema, [&fields, schema.row_fields(next)], "without a step");
        if flow.key != next.key {
            let change = format!(
                "has the primary key ({}) without a step",
                next.key.join(", ")
            );
            flow.note(
                Severity::Misreads,
                "",
                change,
                "write one with `hostctl migration new NAME`",
            );
        }
        let found =
            tagged_differences((schema, &Type::Record(fields.clone())), (schema, &next.row));
        for (path, _) in found.iter().filter(|it| it.1 == Difference::FieldRemoved) {
            let advice = "its values are erased with the migration of its table; to rename it, run `hostctl migration new NAME`";
            flow.note(Severity::Breaks, path, REMOVED.into(), advice);
        }
        if self.direction == Direction::Down {
            // The same check as for a step: what the old version has no field for, it would lose.
            let back = Stage {
                after: fields,
                ..Stage::default()
            };
            let stage = Stage {
                table: flow.name.clone(),
                after: schema.row_fields(next).to_vec(),
                back: Some(Box::new(back)),
                ..Stage::default()
            };
            flow.lanes
                .iter_mut()
                .for_each(|it| it.stages.push(stage.clone()));
        }
    }
}

fn last_name(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |it| it.1)
}

/// A path after the renames of a change.
fn new_path(change: &TableChange, path: &str) -> String {
    let name = change
        .rename
        .get(path)
        .map_or(last_name(path), String::as_str);
    match path.rsplit_once('.') {
        Some((outer, _)) => format!("{}.{name}", new_path(change, outer)),
        None => name.to_owned(),
    }
}

/// Checks that each rename names a member on both sides, and keeps its type.
pub(in crate::steps) fn check_renames(step: &Step, change: &TableChange) -> Result<(), String> {
    let schema = &Schema {
        types: step.types.clone(),
        ..Schema::default()
    };
    let sides = [&change.before, &change.after].map(|it| Type::Record(it.clone()));
    let mut targets = BTreeSet::new();
    for path in change.rename.keys() {
        let new_path = new_path(change, path);
        let old = paths::type_at((schema, &sides[0]), path);
        let both = old.zip(paths::type_at((schema, &sides[1]), &new_path));
        let Some((old, new)) = both.filter(|_| targets.insert(new_path.clone())) else {
            return Err(format!(
                "to rename {path}, `before` must have it, and `after` must have {new_path} for it alone"
            ));
        };
        let [old, new] = [old, new].map(|it| (schema, schema.without_option(it).0));
        if !retyped(old, new).is_empty() {
            return Err(format!("{path} changes its type, which needs `convert`"));
        }
    }
    Ok(())
}
