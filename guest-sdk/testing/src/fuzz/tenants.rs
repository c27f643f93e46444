//! Makes two tenants of one sequence: each step is taken twice, the second time with other users and other names.
//!
//! The copies advance together. So whenever one of them accepts an invitation, the other has one that is still open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hostd_schema::Type;

use super::callers;
use super::input::{Leaf, Name, Origin, plain_name};
use super::model::SURE;
use super::renaming::{Renaming, Style};
use super::run::{Run, Saved};
use super::search::{Search, Stop};
use super::step::{Act, Call, Caller, Ending, Step};

/// How many sets of values one step is tried with, and how many once it has succeeded with other rows than the original.
const ATTEMPTS_MAX: usize = 32;
const IMPROVEMENTS_MAX: usize = 6;

/// A sequence as two tenants have run it.
#[derive(Default)]
pub(super) struct Tenants {
    pub(super) pairs: Vec<Pair>,
    /// The end users of the first tenant who have no login.
    subjects: Vec<Caller>,
    /// For each tenant, the number in this run of each login of the original.
    logins: [Vec<Option<usize>>; 2],
    /// The ids of the second tenant's steps, by those of the first. Both share a step that is missing here, such as a wait.
    ids: BTreeMap<u64, u64>,
    renaming: Renaming,
}

/// The two copies of a step.
pub(super) struct Pair {
    /// Each is `None` unless it is a call that has succeeded.
    pub(super) calls: [Option<Call>; 2],
    /// The states before the first copy, before the second, and after both.
    pub(super) states: [Saved; 3],
    pub(super) has_effect: bool,
    /// How many rows there are after both.
    pub(super) rows: usize,
}

/// A step as it went with one tenant.
struct Original {
    step: Step,
    /// For each leaf, the fields that had its value, with the likeliest source first.
    sources: Vec<Vec<(Origin, Name)>>,
    made: Made,
    logins: usize,
}

/// The kinds of the entities that a step has added, each with the names of its fields.
type Made = Vec<(Name, BTreeSet<Name>)>;

impl Search {
    /// Runs a sequence for two tenants, without the steps that fail for one.
    pub(super) fn two_tenants(&mut self, steps: &[Step]) -> Result<Tenants, Stop> {
        let mut tenants = Tenants::default();
        let mut originals = Vec::new();
        self.run.rewind();
        for step in steps.iter().filter(|it| it.act != Act::Restart) {
            if let Act::Call(Call {
                caller: Some(caller),
                ..
            }) = &step.act
                && caller.claims.is_some()
                && caller.login.is_none()
                && !tenants.subjects.contains(caller)
            {
                tenants.subjects.push(caller.clone());
                tenants
                    .renaming
                    .add_user(caller, &self.run.known.dictionary);
            }
            originals.extend(self.original(step.clone())?);
        }
        self.run.rewind();
        for original in &originals {
            let before = self.run.save();
            let (first, between, second) =
                if matches!(original.step.act, Act::Call(_) | Act::End(..)) {
                    self.last_id += 1;
                    tenants.ids.insert(original.step.id, self.last_id);
                    let first = self.copy(&mut tenants, original, 0)?;
                    (
                        first,
                        self.run.save(),
                        self.copy(&mut tenants, original, 1)?,
                    )
                } else {
                    self.take(original.step.clone())?;
                    (None, self.run.save(), None)
                };
            tenants.pairs.push(Pair {
                calls: [first, second],
                states: [before, between, self.run.save()],
                has_effect: self.run.taken.last().is_some_and(|it| it.1),
                rows: self
                    .run
                    .world
                    .entities
                    .iter()
                    .filter(|it| it.shape != 0)
                    .count(),
            });
        }
        let logins = tenants.logins[1].iter().flatten();
        let users = logins.filter_map(|it| callers::of_login(&self.run, *it));
        let users = users.chain(tenants.users(&self.run, 1));
        self.crossings.second_tenant = Arc::new(users.map(|it| it.identity()).collect());
        Ok(tenants)
    }

    /// `None` if the step fails.
    fn original(&mut self, mut step: Step) -> Result<Option<Original>, Stop> {
        self.run.resolve(&mut step.act);
        let (owner, request) = match &step.act {
            Act::Call(call) => (call.command.clone(), None),
            Act::End(request, _) => (request.1.clone(), Some(request.clone())),
            _ => Default::default(),
        };
        let leaves = step.act.leaves().into_iter();
        let sources = leaves
            .map(|leaf| self.sources(&owner, request.as_ref(), leaf))
            .collect();
        let logins = self.run.world.logins.len();
        let made = self.entities_of(step.clone())?;
        let logins = self.run.world.logins.len() - logins;
        Ok(made.map(|made| Original {
            step,
            sources,
            made,
            logins,
        }))
    }

    /// The fields that have the value of a leaf. It is linked to the first if that is hardly a coincidence.
    fn sources(
        &self,
        owner: &Name,
        request: Option<&Origin>,
        leaf: &mut Leaf,
    ) -> Vec<(Origin, Name)> {
        let (run, value) = (&self.run, leaf.text());
        let slot = self.generators[0]
            .model
            .slots
            .get(&(owner.clone(), leaf.slot.clone()));
        let mut all = Vec::new();
        // An endpoint knows only the request.
        let entities = run.world.entities.iter().rev();
        for entity in entities.filter(|it| request.is_none_or(|own| *own == it.origin)) {
            for (field, _) in entity.fields.iter().filter(|it| it.1 == value) {
                let fit = slot.map_or(0.0, |it| {
                    it.fit(
                        &run.schema,
                        &leaf.slot,
                        &(entity.kind().clone(), field.clone()),
                    )
                });
                // The `id` of `delete-post` is that of a post, even if a user has the same.
                let is_named =
                    plain_name(owner).contains(plain_name(entity.kind()).trim_end_matches('s'));
                all.push((
                    fit + f64::from(is_named) / 2.0,
                    (entity.origin.clone(), field.clone()),
                ));
            }
        }
        all.sort_by(|a, b| b.0.total_cmp(&a.0));
        let is_special = value.contains(char::is_alphabetic) && !run.known.dictionary.has(&value);
        let best = all
            .first()
            .filter(|it| it.0 >= SURE || is_special || leaf.link.is_some());
        leaf.link = best.map(|it| it.1.clone());
        all.into_iter().map(|it| it.1).collect()
    }

    /// Takes a step, and returns what it has added; `None` if it fails.
    fn entities_of(&mut self, step: Step) -> Result<Option<Made>, Stop> {
        let known = self.run.world.entities.len();
        Ok(self.take(step)?.then(|| {
            let new = self.run.world.entities[known..].iter();
            let mut made: Made = new
                .map(|it| {
                    (
                        it.kind().clone(),
                        it.fields.iter().map(|it| it.0.clone()).collect(),
                    )
                })
                .collect();
            made.sort();
            made
        }))
    }

    /// Takes a step for one tenant, with the first values with which it does what the original did. Returns it if it is a call
    /// that has succeeded.
    fn copy(
        &mut self,
        tenants: &mut Tenants,
        original: &Original,
        tenant: usize,
    ) -> Result<Option<Call>, Stop> {
        let id = [original.step.id, tenants.ids[&original.step.id]][tenant];
        let (before, logins) = (self.run.save(), self.run.world.logins.len());
        let (mut best, mut left) = (None, ATTEMPTS_MAX);
        for act in tenants.attempts(&self.run, original, tenant) {
            if let Some(made) = self.entities_of(Step {
                id,
                act: act.clone(),
            })? {
                let is_same = made == original.made || matches!(act, Act::End(..));
                if is_same || best.is_none() {
                    best = Some((act, self.run.save()));
                }
                left = left.min(if is_same { 1 } else { IMPROVEMENTS_MAX });
            }
            self.run.restore(&before);
            left -= 1;
            if left == 0 {
                break;
            }
        }
        if let Some((act, after)) = &mut best {
            self.run.restore(after);
            for (old, new) in original.step.act.clone().leaves().iter().zip(act.leaves()) {
                if tenant == 1 && new.link.is_none() {
                    tenants.renaming.note(&old.text(), &new.text());
                }
            }
        }
        let made = (logins + 1..=self.run.world.logins.len()).map(Some);
        tenants.logins[tenant].extend(made.chain(std::iter::repeat(None)).take(original.logins));
        Ok(match best {
            Some((Act::Call(call), _)) => Some(call),
            _ => None,
        })
    }
}

impl Tenants {
    /// The end users of a tenant who can call now, each once.
    pub(super) fn users(&self, run: &Run, tenant: usize) -> Vec<Caller> {
        let mut users = self.subjects.clone();
        if tenant == 1 {
            users = users.iter().map(|it| self.renaming.user(it)).collect();
        }
        let logins = self.logins[tenant].iter().flatten();
        for user in logins.filter_map(|it| callers::of_valid_login(run, *it)) {
            if users.iter().all(|it| it.name != user.name) {
                users.push(user);
            }
        }
        users
    }

    /// The forms that a step may have for a tenant, with the likeliest first.
    fn attempts(&self, run: &Run, original: &Original, tenant: usize) -> Vec<Act> {
        let Some(mut act) = self.addressed(run, original.step.act.clone(), tenant) else {
            return Vec::new();
        };
        let is_from_client = matches!(&act, Act::Call(call) if call.caller.is_some());
        let leaves = act.leaves().into_iter().zip(&original.sources);
        let values: Vec<_> = leaves
            .map(|(leaf, sources)| self.values(run, leaf, sources, (tenant, is_from_client)))
            .collect();
        let likeliest: Vec<_> = values.iter().map(|it| &it.0[0]).collect();
        let plainest: Vec<_> = values.iter().map(|it| &it.1).collect();
        let mut all = Vec::new();
        let mut add = |leaves: &[&Leaf]| {
            act.leaves()
                .into_iter()
                .zip(leaves)
                .for_each(|(own, new)| own.clone_from(new));
            if !all.contains(&act) {
                all.push(act.clone());
            }
        };
        for rank in 0..values
            .iter()
            .map(|it| it.0.len())
            .max()
            .unwrap_or(1)
            .min(ATTEMPTS_MAX)
        {
            for base in [&likeliest, &plainest] {
                add(base);
                for (position, (others, _)) in values.iter().enumerate().take(ATTEMPTS_MAX) {
                    let mut leaves = base.clone();
                    leaves[position] = others
                        .get(rank + usize::from(base == &likeliest))
                        .unwrap_or(leaves[position]);
                    add(&leaves);
                }
            }
        }
        all
    }

    /// A step with the tenant's caller, or for the tenant's request.
    fn addressed(&self, run: &Run, mut act: Act, tenant: usize) -> Option<Act> {
        match &mut act {
            Act::Call(Call {
                caller: Some(caller),
                ..
            }) => match caller.login {
                Some(number) => {
                    *caller = callers::of_login(run, (*self.logins[tenant].get(number - 1)?)?)?;
                }
                None if tenant == 1 && caller.claims.is_some() => {
                    *caller = self.renaming.user(caller);
                }
                None => {}
            },
            Act::End(request, ending) => {
                *request = self.counterparts(run, request, tenant).into_iter().next()?;
                // No script has this response with these values, so the handler may reject it.
                if let Ending::Response(response) = ending {
                    response.is_guess = true;
                }
            }
            _ => {}
        }
        Some(act)
    }

    /// The values that a leaf may have for a tenant, with the likeliest first, and the value without a new name.
    fn values(
        &self,
        run: &Run,
        leaf: &Leaf,
        sources: &[(Origin, Name)],
        (tenant, is_from_client): (usize, bool),
    ) -> (Vec<Leaf>, Leaf) {
        let with = |text: &str, link| {
            let mut new = Leaf {
                link,
                ..leaf.clone()
            };
            new.set(text).then_some(new)
        };
        let (own, unchanged) = (
            leaf.text(),
            Leaf {
                link: None,
                ..leaf.clone()
            },
        );
        if matches!(*leaf.ty, Type::Password(_)) {
            return (vec![unchanged.clone()], unchanged);
        }
        let mut linked = Vec::new();
        for (origin, field) in sources {
            for origin in self.counterparts(run, origin, tenant) {
                let entity = run.world.find(&origin).map(|it| &run.world.entities[it]);
                // A list has several values in one field.
                let values: Vec<_> = entity.iter().flat_map(|it| it.values(field)).collect();
                let likely = [
                    self.renaming.known(&own),
                    Style::Longer.value(&own),
                    own.clone(),
                ];
                let value = likely
                    .iter()
                    .map(String::as_str)
                    .find(|it| values.contains(it))
                    .or(values.first().copied());
                linked.extend(value.and_then(|it| with(it, Some((origin, field.clone())))));
            }
        }
        let is_text = matches!(*leaf.ty, Type::Any | Type::Text | Type::Bytes | Type::Uuid);
        let known = (tenant == 1 && is_text)
            .then(|| self.renaming.known(&own))
            .filter(|it| *it != own);
        let styles = [Style::Longer, Style::SameLength]
            .into_iter()
            .filter(|_| tenant == 1);
        let mut fresh: Vec<_> = styles
            .filter_map(|it| with(&it.value(&own), None))
            .collect();
        let mut all: Vec<_> = linked
            .iter()
            .take(usize::from(leaf.link.is_some()))
            .cloned()
            .collect();
        all.extend(known.and_then(|it| with(&it, None)));
        let plainest = all.first().unwrap_or(&unchanged).clone();
        // The sender of a webhook has its own words for everything but ids.
        let is_name = is_from_client && Renaming::is_name(&own) || leaf.is_id();
        if is_text && is_name && !run.known.dictionary.has(&own) {
            all.extend(fresh.drain(..fresh.len().min(1)));
        }
        all.extend([unchanged].into_iter().chain(linked).chain(fresh));
        let mut seen = BTreeSet::new();
        all.retain(|it| seen.insert(it.text()));
        (all, plainest)
    }

    /// The entities that may be to a tenant what this one was in the original.
    fn counterparts(&self, run: &Run, (step, kind, number): &Origin, tenant: usize) -> Vec<Origin> {
        let all = if let Some(second) = self.ids.get(step) {
            // The first tenant may have made a row that both use.
            vec![([*step, *second][tenant], *number), (*step, *number)]
        } else {
            // Timers have served the tenants in turn, or one after the other.
            let made = run
                .world
                .entities
                .iter()
                .filter(|it| it.origin.0 == *step && it.kind() == kind);
            [
                2 * number + tenant,
                number + tenant * made.count() / 2,
                *number,
            ]
            .map(|it| (*step, it))
            .into()
        };
        let all = all
            .into_iter()
            .map(|(step, number)| (step, kind.clone(), number));
        let most = if self.ids.contains_key(step) { 1 } else { 3 };
        all.filter(|it| run.world.find(it).is_some())
            .take(most)
            .collect()
    }
}
