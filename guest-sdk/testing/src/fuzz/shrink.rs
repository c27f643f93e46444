//! Makes the steps of a finding as few and as plain as it can.

use std::time::Duration;

use super::callers::of_login;
use super::input::{Input, Leaf, Origin};
use super::run::{Fault, Run};
use super::step::{Act, Call, Caller, Ending, Step};

/// The steps that all attempts may take together. It is no time, so that the same seed gives the same script.
const STEPS_MAX: usize = 40_000;

/// Each attempt that shows such a fault takes all the fuel of a call.
const EXHAUSTING_STEPS_MAX: usize = 300;

/// In more steps than this, as in those that reach a limit, only neighbours are merged: trying all pairs takes cubic time.
const PAIRED_STEPS_MAX: usize = 14;

/// Two entities hardly have a value of this length by coincidence.
const LONG_VALUE_BYTES: usize = 8;

struct Shrinker<'a> {
    run: &'a mut Run,
    fault: &'a Fault,
    steps: Vec<Step>,
    /// For each login that `steps` make, the id of its step.
    logins: Vec<u64>,
    budget: usize,
}

/// Shrinks the steps that a run has just taken to this fault.
pub(super) fn shrink(run: &mut Run, fault: &Fault) -> Vec<Step> {
    let steps: Vec<_> = run.taken.iter().map(|it| it.0.clone()).collect();
    let mut effective: Vec<_> = run
        .taken
        .iter()
        .filter(|it| it.1)
        .map(|it| it.0.clone())
        .collect();
    effective.extend(steps.last().cloned());
    let budget = if fault.is_out_of_fuel {
        EXHAUSTING_STEPS_MAX
    } else {
        STEPS_MAX
    };
    let mut shrinker = Shrinker {
        logins: run.world.logins.clone(),
        run,
        fault,
        steps,
        budget,
    };
    shrinker.attempt(&effective);
    shrinker.link_to_origins();
    shrinker.use_first_logins();
    loop {
        let before = shrinker.steps.clone();
        // A wait to the nanosecond depends on the number of steps before it.
        shrinker.simplify_values(|act| matches!(act, Act::Advance(_)));
        shrinker.remove_steps();
        shrinker.merge_steps();
        shrinker.join_callers();
        shrinker.simplify_values(|_| true);
        if shrinker.steps == before {
            return before;
        }
    }
}

impl Shrinker<'_> {
    /// Keeps these steps if they show the same fault.
    fn attempt(&mut self, steps: &[Step]) -> bool {
        if self.budget == 0 {
            return false;
        }
        let steps = &self.with_same_logins(steps);
        let shows = self
            .run
            .replay(steps)
            .is_some_and(|it| it.name == self.fault.name);
        // One wait can fire hundreds of timers.
        let cost = self.run.calls.max(steps.len()) + 1;
        self.budget = self.budget.saturating_sub(cost);
        if shows {
            self.steps = self.run.taken.iter().map(|it| it.0.clone()).collect();
            self.logins.clone_from(&self.run.world.logins);
        }
        shows
    }

    /// Gives each caller the number that its login has once other sign-ups are removed or moved.
    fn with_same_logins(&self, steps: &[Step]) -> Vec<Step> {
        let made_by = |step: &Step| {
            let (all, id) = ((1..).zip(&self.logins), step.id);
            all.filter(move |it| *it.1 == id).map(|it| it.0)
        };
        let old: Vec<usize> = steps.iter().flat_map(made_by).collect();
        let mut steps = steps.to_vec();
        for number in callers(&mut steps).filter_map(|it| it.login.as_mut()) {
            *number = old
                .iter()
                .position(|it| it == number)
                .map_or(*number, |it| it + 1);
        }
        steps
    }

    /// Attempts a change, unless that returns `None`.
    fn edit(&mut self, change: impl FnOnce(&mut Vec<Step>) -> Option<()>) -> bool {
        if self.budget == 0 {
            return false;
        }
        let mut steps = self.steps.clone();
        change(&mut steps).is_some() && steps != self.steps && self.attempt(&steps)
    }

    /// Links each long value to the entity that had it first, so that the steps which have only passed it on can go.
    fn link_to_origins(&mut self) {
        let mut steps = self.steps.clone();
        self.run.rewind();
        for step in &mut steps {
            for leaf in step.act.leaves() {
                let value = leaf.text();
                let first = self.run.world.entities.iter().find_map(|entity| {
                    let (field, _) = entity.fields.iter().find(|it| it.1 == value)?;
                    Some((entity.origin.clone(), field.clone()))
                });
                if leaf.link.is_some() && first.is_some() && value.len() >= LONG_VALUE_BYTES {
                    leaf.link = first;
                }
            }
            self.run.take(step.clone());
        }
        self.attempt(&steps);
    }

    /// Lets each user call with its first login, without the steps that make later ones, such as a change of the password.
    fn use_first_logins(&mut self) {
        self.run.replay(&self.steps);
        let users: Vec<_> = (1..).map_while(|it| of_login(self.run, it)).collect();
        let first = |user: &Caller| users.iter().find(|it| it.name == user.name);
        let made = users.iter().zip(&self.logins);
        let later: Vec<_> = made
            .filter(|it| first(it.0) != Some(it.0))
            .map(|it| *it.1)
            .collect();
        self.edit(|steps| {
            steps.retain(|it| !later.contains(&it.id));
            for caller in callers(steps).filter(|it| it.login.is_some()) {
                *caller = first(caller)?.clone();
            }
            Some(())
        });
    }

    fn remove_steps(&mut self) {
        for size in [8, 4, 1, 2, 3, 1] {
            for start in (0..self.steps.len())
                .rev()
                .step_by(if size > 3 { size } else { 1 })
            {
                self.edit(|steps| {
                    (start + size <= steps.len()).then(|| drop(steps.drain(start..start + size)))
                });
            }
        }
    }

    /// Lets one step do the work of two: one order serves for both, or one longer wait. Or both go, as they undo each other.
    fn merge_steps(&mut self) {
        for gone in (0..self.steps.len()).rev() {
            let is_short = self.steps.len() <= PAIRED_STEPS_MAX;
            let is_near = |heir: &usize| *heir != gone && (is_short || heir + 1 == gone);
            for heir in (0..self.steps.len()).filter(is_near) {
                let merge = |steps: &mut Vec<Step>| {
                    let (old, new) = (steps.get(gone)?.clone(), steps.get_mut(heir)?);
                    match (&old.act, &mut new.act) {
                        (Act::Advance(more) | Act::Outage(more), Act::Advance(own)) => {
                            *own += *more;
                        }
                        (Act::Call(one), Act::Call(other)) if one.command == other.command => {}
                        _ => return None,
                    }
                    let new = new.id;
                    steps.remove(gone);
                    let inherit = |origin: &mut Origin| {
                        origin.0 = if origin.0 == old.id { new } else { origin.0 }
                    };
                    for Step { act, .. } in steps {
                        act.origins().into_iter().for_each(inherit);
                    }
                    Some(())
                };
                let remove = |steps: &mut Vec<Step>| {
                    (heir + 1 < gone && gone + 1 < steps.len())
                        .then(|| drop([steps.remove(gone), steps.remove(heir)]))
                };
                if self.edit(merge) || self.edit(remove) {
                    break;
                }
            }
        }
    }

    /// Each change of the caller is a line of the script.
    fn join_callers(&mut self) {
        let mut all = vec![Caller::default()];
        for caller in callers(&mut self.steps) {
            if !all.contains(caller) {
                all.push(caller.clone());
            }
        }
        if self.run.story.host.app().is_some() {
            // That a client can cause a fault matters more than that an admin can.
            let (admin, mut clients) = (all.remove(0), Vec::new());
            super::callers::add_declared(self.run, &mut clients);
            for client in &clients {
                self.edit(|steps| {
                    callers(steps)
                        .filter(|it| **it == admin)
                        .for_each(|it| it.clone_from(client));
                    Some(())
                });
            }
        }
        let fewer = |this: &mut Self, change: &dyn Fn(&mut Vec<Step>)| {
            let before = changes(&mut this.steps);
            this.edit(|steps| {
                change(steps);
                (changes(steps) < before).then_some(())
            });
        };
        for new in &all {
            fewer(self, &|steps| {
                callers(steps).for_each(|it| it.clone_from(new));
            });
            for old in &all {
                fewer(self, &|steps| {
                    callers(steps)
                        .filter(|it| *it == old)
                        .for_each(|it| it.clone_from(new));
                });
            }
            for number in 0..self.steps.len() {
                fewer(self, &|steps| {
                    callers(steps)
                        .skip(number)
                        .take(1)
                        .for_each(|it| it.clone_from(new));
                });
            }
        }
        for from in 0..self.steps.len() {
            for to in 0..self.steps.len() {
                fewer(self, &|steps| {
                    if from.max(to) < steps.len() {
                        let step = steps.remove(from);
                        steps.insert(to, step);
                    }
                });
            }
        }
    }

    fn simplify_values(&mut self, is_wanted: fn(&Act) -> bool) {
        for number in (0..self.steps.len()).rev() {
            let Some(step) = self.steps.get(number).filter(|it| is_wanted(&it.act)) else {
                continue;
            };
            for simpler in simpler(&step.act) {
                if self.edit(|steps| steps.get_mut(number).map(|it| it.act = simpler)) {
                    break;
                }
            }
        }
    }
}

fn callers(steps: &mut [Step]) -> impl Iterator<Item = &mut Caller> {
    steps.iter_mut().filter_map(|step| match &mut step.act {
        Act::Call(Call { caller, .. }) => caller.as_mut(),
        _ => None,
    })
}

fn changes(steps: &mut [Step]) -> usize {
    let first = &mut Caller::default();
    let mut all: Vec<_> = [first].into_iter().chain(callers(steps)).collect();
    all.dedup();
    all.len()
}

/// The same step, each time with one thing plainer.
fn simpler(act: &Act) -> Vec<Act> {
    let mut all = Vec::new();
    match act {
        Act::Outage(duration) => all.push(Act::Advance(*duration)),
        Act::Advance(duration) => {
            let units = [86_400, 3_600, 60, 1].map(|seconds| seconds * 1_000_000_000);
            let units = units
                .into_iter()
                .take_while(|unit| !duration.as_nanos().is_multiple_of(*unit));
            let own = duration.as_nanos();
            let rounded = units.flat_map(|unit| [own.next_multiple_of(unit), own - own % unit]);
            let near = rounded.filter(|it| (1..=(2 * own).max(1_000_000_000)).contains(it));
            all.extend(near.map(|it| Act::Advance(Duration::from_nanos(it as u64))));
        }
        // The body of a refusal is that of an example with another status.
        Act::End(request, Ending::Response(response))
            if response.is_guess && response.status >= 300 =>
        {
            let mut response = response.clone();
            response.body = Input::Leaf(Leaf {
                slot: "".into(),
                ty: std::rc::Rc::default(),
                value: "".into(),
                link: None,
            });
            all.push(Act::End(request.clone(), Ending::Response(response)));
        }
        // What an endpoint sends stays as it is, so that it stays likely.
        Act::Call(Call {
            caller: Some(_), ..
        }) => {
            let mut with = |change: &dyn Fn(&mut Act)| {
                let mut act = act.clone();
                change(&mut act);
                all.push(act);
            };
            for (list, items) in act.clone().lists().iter().enumerate() {
                for item in 0..items.len() {
                    with(&|act| drop(act.lists()[list].remove(item)));
                }
            }
            for (number, leaf) in act
                .clone()
                .leaves()
                .iter()
                .enumerate()
                .filter(|it| it.1.link.is_none())
            {
                let own = leaf.text();
                let plain = match own.parse::<i128>() {
                    Ok(own) => ["1", "2", "10", "100", "1000"]
                        .into_iter()
                        .filter(|it| it.parse().is_ok_and(|it: i128| own <= 0 || it < own))
                        .collect(),
                    Err(_) if own.trim().is_empty() || !own.is_ascii() => vec!["a"],
                    Err(_) => Vec::new(),
                };
                for value in plain {
                    with(&|act| _ = act.leaves()[number].set(value));
                }
            }
        }
        _ => {}
    }
    all
}
