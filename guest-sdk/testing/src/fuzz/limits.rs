//! Drives counts to their limits: repeats a call with fresh values until it is refused, and then each step that follows from it.
//! So all invitations are pending before the first is accepted.

use std::collections::{BTreeMap, BTreeSet};

use hostd_schema::Type;

use super::boundaries::{day_of, shift};
use super::callers::of_login;
use super::input::{Leaf, numbered};
use super::run::Run;
use super::search::{Interest, Search, Stop, Task};
use super::step::{Act, Call, Caller, Step};

/// How often a call is repeated at first, and later if that has met no limit.
pub(super) const FEW: usize = 12;
const MANY: usize = 102;

/// The most steps that are repeated along with the call, including it.
const STEPS_MAX: usize = 4;

/// The numbers in fresh values begin here, above those in scripts.
const FIRST_NUMBER: usize = 200;

/// What differs between the copies of a call, besides the texts that it brings up.
#[derive(Clone, Copy, Hash, PartialEq)]
pub(super) enum Fresh {
    Texts,
    Caller,
    /// Its numbers and dates, such as a seat or a night.
    Numbers,
}

/// One of the repetitions of some steps.
#[derive(Clone, Default)]
struct Repetition {
    /// Its steps and logins, by those of the script.
    ids: BTreeMap<u64, u64>,
    logins: BTreeMap<usize, usize>,
    number: usize,
}

/// How the copies of a call differ from it.
pub(super) struct Renaming {
    fresh: Fresh,
    names: BTreeSet<String>,
}

/// `ada` for `ada@example.com` and for `shop:ada`.
fn stem(text: &str) -> &str {
    let local = text.split('@').next().unwrap_or(text);
    local.rsplit(':').next().unwrap_or(local)
}

fn caller(act: &mut Act) -> Option<&mut Caller> {
    match act {
        Act::Call(Call { caller, .. }) => caller.as_mut(),
        _ => None,
    }
}

fn is_number(leaf: &Leaf) -> bool {
    leaf.link.is_none() && leaf.ty.integers().is_some() || day_of(&leaf.text()).is_some()
}

impl Renaming {
    /// The ways to repeat a client's call that writes.
    pub(super) fn all(run: &Run, mut act: Act) -> Vec<Self> {
        let Some(caller) = caller(&mut act).cloned() else {
            return Vec::new();
        };
        let is_name = |leaf: &Leaf| {
            matches!(*leaf.ty, Type::Any | Type::Text | Type::Bytes | Type::Uuid)
                && leaf.link.is_none()
                && !is_number(leaf)
                && !run.known.dictionary.has(&leaf.text())
        };
        let has_numbers = act.leaves().iter().any(|it| is_number(it));
        let leaves = act.leaves().into_iter().filter(|it| is_name(it));
        let names: BTreeSet<_> = leaves.map(|it| stem(&it.text()).to_owned()).collect();
        let is_renamable = caller.login.is_none() && caller.claims.is_some();
        let ways = [
            (Fresh::Texts, true),
            (Fresh::Caller, is_renamable),
            (Fresh::Numbers, has_numbers),
        ];
        let renaming = |(fresh, _)| {
            let mut names = names.clone();
            names.extend((fresh == Fresh::Caller).then(|| stem(&caller.name).into()));
            Self { fresh, names }
        };
        let ways = ways.into_iter().filter(|it| it.1 && run.writes(&act));
        ways.map(renaming).collect()
    }

    pub(super) fn fresh(&self) -> Fresh {
        self.fresh
    }

    /// The step as it is in this repetition. It equals the step if it has nothing to do with the repeated ones.
    fn apply(&self, run: &Run, mut act: Act, repetition: &Repetition) -> Act {
        let (ids, number) = (&repetition.ids, repetition.number);
        let rename = |text: &str| (self.names.contains(stem(text))).then(|| numbered(text, number));
        for leaf in act.leaves() {
            let is_linked = leaf
                .link
                .as_ref()
                .is_some_and(|it| ids.contains_key(&it.0.0));
            if !is_linked && let Some(name) = rename(&leaf.text()).filter(|_| !is_number(leaf)) {
                leaf.link = None;
                leaf.set(&name);
            }
            if self.fresh == Fresh::Numbers && ids.is_empty() && is_number(leaf) {
                let distance = (number - FIRST_NUMBER + 1) as i128;
                leaf.link = None;
                match leaf.text().parse::<i128>() {
                    Ok(own) => _ = leaf.set(&(own + distance).to_string()),
                    Err(_) => shift(leaf, 7 * distance),
                }
            }
        }
        for origin in act.origins() {
            origin.0 = ids.get(&origin.0).copied().unwrap_or(origin.0);
        }
        match caller(&mut act) {
            Some(caller) if caller.login.is_some() => log_in(run, caller, &repetition.logins),
            Some(caller) if caller.claims.is_some() => {
                let claims = caller.claims.iter_mut().flatten().map(|it| &mut it.1);
                for text in claims.chain([&mut caller.name]) {
                    *text = rename(text).unwrap_or_else(|| text.clone());
                }
            }
            _ => {}
        }
        act
    }
}

fn log_in(run: &Run, caller: &mut Caller, logins: &BTreeMap<usize, usize>) {
    let number = caller.login.and_then(|it| logins.get(&it));
    if let Some(other) = number.and_then(|it| of_login(run, *it)) {
        *caller = other;
    }
}

impl Search {
    /// Runs a script, and makes the call at this position `times` times.
    pub(super) fn repeat_in(
        &mut self,
        (script, at): (usize, usize),
        renaming: Renaming,
        times: usize,
    ) -> Result<(), Stop> {
        let steps = self.generators[0].model.scripts[script].clone();
        self.replay(&steps[..at])?;
        // The logins of the copies shift the numbers of the script's own.
        let mut logins: BTreeMap<_, _> = (1..=self.run.logins()).map(|it| (it, it)).collect();
        let mut all = repetitions(times, 0);
        let mut repeated = 0;
        for (position, step) in steps.iter().enumerate().skip(at) {
            let (mut own, before) = (step.clone(), self.run.logins());
            if let Some(caller) = caller(&mut own.act) {
                log_in(&self.run, caller, &logins);
            }
            let has_succeeded = self.take(own)?;
            let login = (self.run.logins() > before).then_some(logins.len() + 1);
            logins.extend(login.map(|it| (it, self.run.logins())));
            let follows = all.first().is_some_and(|first| {
                position == at || renaming.apply(&self.run, step.act.clone(), first) != step.act
            });
            if has_succeeded && follows && repeated < STEPS_MAX && self.run.writes(&step.act) {
                repeated += 1;
                for repetition in &mut all {
                    let shared = logins.iter().filter(|it| Some(*it.0) != login);
                    let missing = shared.filter(|it| it.0 != it.1);
                    for (script, own) in missing {
                        repetition.logins.entry(*script).or_insert(*own);
                    }
                }
                let count = self.repeat(step, &renaming, &mut all, login)?;
                if position == at {
                    all.truncate(count);
                }
                if (1..times).contains(&count) && self.is_new(("limit", self.behaviour, count)) {
                    self.add_site(&steps[position + 1..], Interest::Limit);
                }
            }
            if all.is_empty() {
                return Ok(());
            }
        }
        self.settle(2, (0, 0))?;
        if let (FEW, Act::Call(call)) = (all.len(), &steps[at].act)
            && self.is_new(("many", &call.command))
        {
            self.planned
                .push_back(Task::Repeat((script, at), renaming, MANY));
        }
        Ok(())
    }

    /// Repeats an earlier call a few times. Returns how often it has succeeded.
    pub(super) fn fill_up(&mut self, step: &Step, renaming: &Renaming) -> Result<usize, Stop> {
        let mut all = repetitions(FEW, self.run.taken.len());
        self.repeat(step, renaming, &mut all, None)
    }

    /// Takes the copies of a step until one is refused, and returns how many came before that. `login` is the one that it makes.
    fn repeat(
        &mut self,
        step: &Step,
        renaming: &Renaming,
        all: &mut [Repetition],
        login: Option<usize>,
    ) -> Result<usize, Stop> {
        let mut count = 0;
        for repetition in all {
            let mut act = renaming.apply(&self.run, step.act.clone(), repetition);
            if caller(&mut act).is_none() {
                // Another service gives each of its events and objects a new id.
                let leaves = act.leaves().into_iter();
                for leaf in leaves.filter(|it| it.link.is_none() && it.is_id()) {
                    if !self.run.known.dictionary.has(&leaf.text()) {
                        leaf.set(&numbered(&leaf.text(), 10_000 + self.run.taken.len()));
                    }
                }
            }
            // An invariant that counts rows gets slow as they grow, and an excess stays.
            self.run.defers_invariants = count >= FEW;
            if !self.take_new(act)? {
                break;
            }
            count += 1;
            repetition.ids.insert(step.id, self.last_id);
            (repetition.logins).extend(login.map(|it| (it, self.run.logins())));
        }
        self.check_deferred().map(|()| count)
    }
}

fn repetitions(times: usize, skipped: usize) -> Vec<Repetition> {
    let repetition = |number| Repetition {
        number: FIRST_NUMBER + skipped + number,
        ..Repetition::default()
    };
    (0..times).map(repetition).collect()
}
