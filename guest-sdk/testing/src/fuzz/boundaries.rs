//! The values and times at which a plugin most likely takes another path.

use std::collections::BTreeSet;
use std::time::Duration;

use hostd_schema::{Missed, Schema, Type, decimal, parse_rfc3339, show_date};

use super::input::{Input, Leaf, plain_name};
use super::run::Run;
use super::step::{Act, Call, Caller, Step};
use super::world::{Entity, digest};

pub(super) const SECOND_NS: u64 = 1_000_000_000;
pub(super) const DAY_NS: i128 = 86_400 * SECOND_NS as i128;

/// One step lets no more time pass, so that a run stays far from the end of the clock.
pub(super) const ADVANCE_MAX: Duration = Duration::from_hours(400 * 24);

/// The ends of months and of a year, a leap day, and the hours before clocks change in Europe and in the USA.
pub(super) const DATES: [&str; 9] = [
    "2025-01-31T12:00:00Z",
    "2025-12-31T23:59:59Z",
    "2028-02-29T12:00:00Z",
    "2025-03-29T22:30:00Z",
    "2025-02-28T23:30:00Z",
    "2025-10-25T22:30:00Z",
    "2025-03-08T12:00:00Z",
    "2025-11-01T12:00:00Z",
    "2025-08-31T00:00:00Z",
];

/// The midnight in UTC of the date with which a text begins.
pub(super) fn day_of(text: &str) -> Option<i128> {
    let date = text.get(..10).filter(|it| it.as_bytes()[4] == b'-')?;
    parse_rfc3339(&format!("{date}T00:00:00Z"))
}

/// Moves a leaf by whole days, if it has a date.
pub(super) fn shift(leaf: &mut Leaf, days: i128) {
    let own = leaf.text();
    if let Some(day) = day_of(&own).and_then(|day| u64::try_from(day + days * DAY_NS).ok()) {
        leaf.set(&format!("{}{}", &show_date(day)[..10], &own[10..]));
    }
}

/// Lets a long time pass: at once, unless a schedule would then catch up on each of its runs.
pub(super) fn leap(schema: &Schema, duration: Duration) -> Act {
    let mut schedules = schema.commands.iter().flat_map(|it| &it.schedule);
    if schedules.any(|it| it.missed == Missed::All) {
        Act::Advance(duration)
    } else {
        Act::Outage(duration)
    }
}

/// Makes steps begin on a later date, and moves the dates in them along. `id` is for the wait.
pub(super) fn begin_on(run: &Run, steps: &mut Vec<Step>, date: &str, id: u64) {
    let ahead = parse_rfc3339(date).unwrap_or(0) - i128::from(run.story.host.now());
    let Ok(nanos) = u64::try_from(ahead) else {
        return;
    };
    for leaf in steps.iter_mut().flat_map(|it| it.act.leaves()) {
        shift(leaf, (ahead + i128::from(SECOND_NS)) / DAY_NS);
    }
    let act = leap(&run.schema, Duration::from_secs(nanos.div_ceil(SECOND_NS)));
    steps.insert(0, Step { id, act });
}

/// The nanoseconds until a value, if it is a date or a Unix time that comes soon enough.
pub(super) fn until(run: &Run, value: &str) -> Option<u64> {
    let time = match value.len() {
        ..10 => return None,
        digits @ (10 | 13 | 19) if value.bytes().all(|it| it.is_ascii_digit()) => {
            value.parse::<i128>().ok()? * 10i128.pow(19 - u32::try_from(digits).ok()?)
        }
        _ => day_of(value).map(|day| parse_rfc3339(value).unwrap_or(day))?,
    };
    let ahead = u64::try_from(time - i128::from(run.story.host.now())).ok()?;
    (ahead > 0 && Duration::from_nanos(ahead) <= ADVANCE_MAX).then_some(ahead)
}

/// The nanoseconds until each time that some entity has, nearest first, each with a digest of what it is the time of.
pub(super) fn deadlines(run: &Run) -> Vec<(u64, u64)> {
    let mut all = Vec::new();
    for entity in &run.world.entities {
        let ahead = |(field, value): &(_, String)| {
            Some((until(run, value)?, digest((field, entity.shape))))
        };
        all.extend(entity.fields.iter().filter_map(ahead));
    }
    all.sort_unstable();
    all.dedup_by_key(|it| it.0);
    all
}

/// A client's call, each time with one value at a boundary. The sender of a webhook sends only what it knows.
pub(super) fn variants(run: &Run, act: &Act) -> Vec<Act> {
    let Act::Call(Call {
        caller: Some(caller),
        ..
    }) = act
    else {
        return Vec::new();
    };
    let mut all = Vec::new();
    let mut with = |change: &dyn Fn(&mut Act)| {
        let mut other = act.clone();
        change(&mut other);
        if other != *act && !all.contains(&other) {
            all.push(other);
        }
    };
    let leaves: Vec<Leaf> = (act.clone().leaves().into_iter().map(|it| it.clone())).collect();
    let rows = rows_in_focus(run, &leaves);
    for (number, leaf) in leaves.iter().enumerate().take(12) {
        if matches!(*leaf.ty, Type::Password(_)) {
            continue;
        }
        let mut values = values(run, leaf, &rows);
        let claims = caller.claims.iter().flatten().map(|it| &*it.1);
        let is_like = |it: &&str| it.contains('@') == leaf.text().contains('@');
        if matches!(*leaf.ty, Type::Text) {
            let own_name = [caller.user()].into_iter().chain(claims).find(is_like);
            values.extend(own_name.map(str::to_owned));
        }
        let equal = leaves.iter().filter(|it| it.ty == leaf.ty).take(3);
        let equal = equal.map(|it| (it.text(), it.link.clone()));
        for (value, link) in values.into_iter().map(|it| (it, None)).chain(equal) {
            with(&|act| {
                let leaf = act.leaves().swap_remove(number);
                if value != leaf.text() && leaf.set(&value) {
                    leaf.link.clone_from(&link);
                }
            });
        }
    }
    if let Some(first) = leaves.iter().find_map(|it| day_of(&it.text())) {
        for days in DATES.map(|it| (day_of(it).unwrap_or(first) - first) / DAY_NS) {
            with(&|act| act.leaves().into_iter().for_each(|it| shift(it, days)));
        }
    }
    for list in 0..act.clone().lists().len() {
        let twice = |items: &mut Vec<Input>| items.extend(items.first().cloned());
        with(&|act| twice(act.lists()[list]));
        with(&|act| act.lists()[list].clear());
    }
    all
}

/// For each value that a call takes from an entity, the same call for the others of its kind, newest first.
pub(super) fn for_others(run: &Run, act: &Act) -> Vec<Vec<Act>> {
    let mut own = act.clone();
    let others = |(number, leaf): (usize, &mut Leaf)| {
        let ((_, kind, _), field) = leaf.link.as_ref()?;
        let mut seen = BTreeSet::from([leaf.text()]);
        let entities = run.world.kinds.get(kind)?.iter().rev();
        let calls = entities.filter_map(|position| {
            let (entity, mut act) = (&run.world.entities[*position], act.clone());
            let value = entity.values(field).find(|it| seen.insert((*it).into()))?;
            act.leaves()[number].link = Some((entity.origin.clone(), field.clone()));
            act.leaves()[number].set(value).then_some(act)
        });
        Some(calls.take(4).collect())
    };
    let is_by_client = matches!(act, Act::Call(call) if call.caller.is_some());
    let leaves = own.leaves().into_iter().filter(|_| is_by_client);
    leaves.enumerate().filter_map(others).collect()
}

/// A client's call with one thing changed: its caller, an entity that it refers to, or a word such as a role.
pub(super) fn neighbours(run: &Run, act: &Act) -> Vec<Act> {
    let Act::Call(
        call @ Call {
            caller: Some(own), ..
        },
    ) = act
    else {
        return Vec::new();
    };
    let mut callers = vec![own];
    for (step, _) in run.taken.iter().rev() {
        if let Act::Call(Call {
            caller: Some(other),
            ..
        }) = &step.act
            && !callers.contains(&other)
        {
            callers.push(other);
        }
    }
    let by = |caller: &Caller| {
        Act::Call(Call {
            caller: Some(caller.clone()),
            ..call.clone()
        })
    };
    let mut all: Vec<_> = callers.into_iter().skip(1).take(4).map(by).collect();
    all.extend(for_others(run, act).into_iter().flatten());
    for (number, leaf) in act.clone().leaves().into_iter().enumerate() {
        if leaf.ty.integers().is_none()
            && (matches!(*leaf.ty, Type::Enum(_)) || run.known.dictionary.has(&leaf.text()))
        {
            for value in values(run, leaf, &[]) {
                let mut other = act.clone();
                other.leaves()[number].link = None;
                other.leaves()[number].set(&value);
                all.push(other);
            }
        }
    }
    all
}

/// The newest rows that were written together with what a call refers to, or else the newest of all.
fn rows_in_focus<'a>(run: &'a Run, leaves: &[Leaf]) -> Vec<&'a Entity> {
    let entities = &run.world.entities;
    let linked = (leaves.iter()).filter_map(|it| run.world.find(&it.link.as_ref()?.0));
    let steps = linked.fold(0, |steps, it| steps | entities[it].steps);
    let mut rows: Vec<_> = entities.iter().filter(|it| it.shape != 0).collect();
    rows.sort_by_key(|it| std::cmp::Reverse((it.steps & steps != 0, it.steps)));
    rows.truncate(4);
    rows
}

fn values(run: &Run, leaf: &Leaf, rows: &[&Entity]) -> Vec<String> {
    let (own, dictionary) = (leaf.text(), &run.known.dictionary);
    match &*leaf.ty {
        Type::Bool => vec!["true".into(), "false".into()],
        Type::Enum(variants) => variants.iter().take(8).map(|it| it.name.clone()).collect(),
        Type::Decimal(scale) => amounts(&own, *scale, rows),
        ty if ty.integers().is_some() && leaf.is_id() => Vec::new(),
        ty if ty.integers().is_some() => amounts(&own, 0, rows),
        _ if day_of(&own).is_some() => {
            let near = [-1, 1].map(|days| {
                let mut leaf = leaf.clone();
                shift(&mut leaf, days);
                leaf.text()
            });
            // Periods that touch each other.
            let fields = rows.iter().flat_map(|it| &it.fields);
            let dates = fields.filter(|it| day_of(&it.1).is_some()).take(4);
            dates.map(|it| it.1.clone()).chain(near).collect()
        }
        Type::Any | Type::Text | Type::Bytes if dictionary.has(&own) => {
            let mut all = dictionary.alternatives(&own);
            all.dedup();
            all.into_iter().take(6).collect()
        }
        Type::Any | Type::Text | Type::Bytes => {
            vec![own.to_uppercase(), own.to_lowercase(), format!("{own} ")]
        }
        _ => Vec::new(),
    }
}

/// The smallest amounts, odd ones, and those around what the rows have and have left.
fn amounts(own: &str, scale: u8, rows: &[&Entity]) -> Vec<String> {
    let parse = |text: &str| decimal::parse(text, scale).filter(|it| it.abs() < 1 << 40);
    let own = parse(own).unwrap_or(1);
    let mut all = vec![0, 1, -1, own + 1, own - 1, own / 3, -own];
    for row in rows {
        let fields = row.fields.iter();
        let fields = fields.filter(|it| !plain_name(&it.0).ends_with("id"));
        let mut numbers: Vec<_> = fields.filter_map(|it| parse(&it.1)).collect();
        numbers.retain(|it| *it > 1);
        numbers.sort_unstable();
        while let Some(most) = numbers.pop() {
            let left = numbers.last().into_iter().chain([&own]).map(|it| most - it);
            let edges = [most].into_iter().chain(left.filter(|it| *it > 0));
            all.extend(edges.flat_map(|it| [it, it + 1]));
            all.push(most / 2 + 1);
        }
    }
    let mut seen = BTreeSet::new();
    let all = all.into_iter().filter(|it| seen.insert(*it)).take(20);
    all.map(|it| decimal::show(it, scale)).collect()
}
