//! Chooses what happens next.

use std::time::Duration;

use hostd_schema::{Command, Type};

use super::boundaries::{ADVANCE_MAX, SECOND_NS, deadlines};
use super::fill::{Chosen, Filler};
use super::input::{Input, Name, numbered};
use super::model::{Columns, Model};
use super::random::Random;
use super::run::Run;
use super::step::{Act, Call, Ending, Response};
use super::values::Values;

#[derive(Clone, Copy)]
enum Move {
    /// The command at this position of the schema.
    Call(usize),
    /// An earlier call again, as by a client that retries or a webhook that is delivered twice.
    Repeat,
    End,
    Wait,
    Retry,
    Settings,
    Restart,
}

/// The steps for one version of the plugin.
pub(super) struct Generator {
    pub(super) model: Model,
    columns: Columns,
    /// The moves of this run, with their weights.
    moves: Vec<(Move, f64)>,
    /// How many percent of its requests are undelivered, and how many are refused.
    failures: (usize, usize),
    /// How the last step was filled.
    chosen: Vec<Chosen>,
    /// Whether calls refer to entities that exist, nearly always.
    is_careful: bool,
}

impl Generator {
    pub(super) fn new(model: Model) -> Self {
        Self {
            model,
            columns: Columns::default(),
            moves: Vec::new(),
            failures: (0, 0),
            chosen: Vec::new(),
            is_careful: false,
        }
    }

    /// Leaves out some moves and prefers others, which reaches states that an even mix does not (swarm testing).
    pub(super) fn shuffle(&mut self, run: &Run, random: &mut Random) {
        let commands = run
            .schema
            .commands
            .iter()
            .enumerate()
            .map(|(number, command)| {
                let weight = match (&command.schedule, command.signature(), command.writes) {
                    (Some(_), ..) => 0.0,
                    (_, Some(_), _) => 3.0,
                    (.., true) => 1.0,
                    (.., false) => 0.2,
                };
                (Move::Call(number), weight)
            });
        self.moves = commands.collect();
        let calls = self.moves.iter().map(|it| it.1).sum::<f64>().max(1.0);
        let others = [
            (Move::Repeat, 0.15),
            (Move::End, 0.3),
            (Move::Wait, 0.2),
            (Move::Retry, 0.04),
            (Move::Settings, 0.01),
            (Move::Restart, 0.000_3),
        ];
        self.moves
            .extend(others.map(|(it, share)| (it, share * calls)));
        self.failures = random.one_of([(4, 8), (12, 22), (12, 22), (80, 5), (4, 80)]);
        // With few calls, what is under way runs to its end, such as the last of several retries.
        let calls = random.one_of([1.0, 1.0, 1.0, 0.1]);
        for (kind, weight) in &mut self.moves {
            *weight *= if matches!(kind, Move::Call(_) | Move::Repeat) {
                calls
            } else {
                1.0
            };
            *weight *= random.one_of([0.0, 1.0, 1.0, 1.0, 3.0]);
        }
    }

    /// Learns which fields the entities of this run have.
    pub(super) fn note_columns(&mut self, run: &Run) {
        /// The keys of maps make new paths without end.
        const COLUMNS_MAX: usize = 2_000;
        let newest = run.world.kinds.values().filter_map(|all| all.last());
        for entity in newest.map(|it| &run.world.entities[*it]) {
            for (field, value) in &entity.fields {
                let column = (entity.kind().clone(), field.clone());
                if self.columns.all.len() < COLUMNS_MAX && self.columns.seen.insert(column.clone())
                {
                    self.columns.all.push((column, value.clone()));
                }
            }
        }
    }

    /// Learns from the result of the last step.
    pub(super) fn reward(&mut self, has_succeeded: bool) {
        for (slot, number) in self.chosen.drain(..) {
            let choice = &mut self.model.slots.entry(slot).or_default().choices[number];
            choice.tries += 1.0;
            choice.successes += f64::from(has_succeeded);
        }
    }

    /// `None` if the chosen move is not possible now.
    pub(super) fn next(&mut self, run: &Run, random: &mut Random) -> Option<Act> {
        self.chosen.clear();
        let (chosen, _) = self.moves[random.weighted(self.moves.iter().map(|it| it.1))?];
        match chosen {
            Move::Call(number) => self.call(run, random, &run.schema.commands[number]),
            Move::Repeat => {
                let calls = run
                    .taken
                    .iter()
                    .filter(|it| it.1 && matches!(it.0.act, Act::Call(_)));
                let act = random.pick(&calls.collect::<Vec<_>>())?.0.act.clone();
                let changes = random.one_of([0, 0, 35]);
                self.fill(run, random, act, changes)
            }
            Move::End => self.end(run, random, self.failures),
            Move::Wait => Some(self.wait(run, random)),
            Move::Retry => {
                let host = &run.story.host;
                let endpoint = random.pick(&host.endpoints())?.clone();
                (!host.failed_requests(&endpoint).is_empty()).then_some(Act::Retry(endpoint))
            }
            Move::Settings => random.pick(&self.model.settings).cloned(),
            Move::Restart => Some(Act::Restart),
        }
    }

    /// A call that has a good chance to get past the command's first checks.
    pub(super) fn likely_call(
        &mut self,
        run: &Run,
        random: &mut Random,
        command: &Command,
    ) -> Option<Act> {
        self.is_careful = true;
        let call = self.call(run, random, command);
        self.is_careful = false;
        call
    }

    fn call(&mut self, run: &Run, random: &mut Random, command: &Command) -> Option<Act> {
        let examples = self.model.calls.get(&*command.name);
        let is_webhook = command.signature().is_some();
        // Only examples show what the sender of a webhook sends, unless its body has a type.
        let is_typed = !is_webhook
            || command
                .arguments
                .iter()
                .any(|it| run.schema.is_compound(&it.ty));
        let mut act = match examples.and_then(|all| random.pick(all)) {
            Some(example) if !is_typed || random.percent(80) => example.clone(),
            None if !is_typed && !command.arguments.is_empty() => return None,
            example => Act::Call(Call {
                command: command.name.as_str().into(),
                caller: match example {
                    Some(Act::Call(example)) => example.caller.clone(),
                    _ => random
                        .pick(&self.model.callers)
                        .filter(|_| !is_webhook)
                        .cloned(),
                },
                is_http: command.route.is_some(),
                words: values(run, random).words(command),
            }),
        };
        for list in act.lists() {
            match random.below(8) {
                0 => drop(list.pop()),
                1 | 2 => list.extend(random.pick(list).cloned()),
                _ => {}
            }
        }
        self.fill(run, random, act, 100)
    }

    /// Chooses so many percent of a call's values anew.
    pub(super) fn fill(
        &mut self,
        run: &Run,
        random: &mut Random,
        mut act: Act,
        percent: usize,
    ) -> Option<Act> {
        let Act::Call(call) = &act else {
            return Some(act);
        };
        let (command, is_webhook) = (call.command.clone(), call.caller.is_none());
        let mut filler = Filler {
            values: values(run, random),
            world: &run.world,
            columns: &self.columns,
            is_careful: self.is_careful,
            focus: Vec::new(),
            chosen: Vec::new(),
        };
        let mut leaves = act.leaves();
        // Ids say what a step is about, and amounts follow from that.
        leaves.sort_by_cached_key(|leaf| !leaf.is_id());
        for leaf in leaves {
            let is_new = match (is_webhook && percent < 100, &leaf.link) {
                (true, Some(_)) => false,
                // With the same id of its event, hostd would drop a webhook as a duplicate.
                (true, None) if leaf.is_id() => filler.values.random.percent(80),
                _ => filler.values.random.percent(percent),
            };
            if is_new && !filler.fill(&mut self.model, &command, leaf, is_webhook) {
                return None;
            }
        }
        if let Act::Call(Call {
            caller: Some(caller),
            ..
        }) = &mut act
            && filler.values.random.percent(percent)
        {
            *caller = filler.caller(&super::callers::all(run, &self.model.callers), Some(caller));
        }
        self.chosen = filler.chosen;
        if let Act::Call(call) = &mut act
            && percent > 0
        {
            super::callers::comply(
                run,
                random,
                &super::callers::all(run, &self.model.callers),
                call,
            );
        }
        Some(act)
    }

    /// Ends a request. The pair has the percentages of undelivered and of refused ones.
    pub(super) fn end(
        &self,
        run: &Run,
        random: &mut Random,
        (undelivered, refused): (usize, usize),
    ) -> Option<Act> {
        let ready = run
            .ready
            .iter()
            .filter_map(|it| run.world.requests.get(&it.id));
        let ready: Vec<_> = ready.map(|it| &run.world.entities[*it]).collect();
        let weights = ready.iter().map(|it| {
            if it.kind().starts_with("response") {
                1.0
            } else {
                0.2
            }
        });
        let request = ready[random.weighted(weights)?];
        let ending = match random.below(100) {
            draw if draw < undelivered / 4 => Ending::Unreachable,
            draw if draw < undelivered => Ending::Timeout,
            draw => Ending::Response(self.response(
                run,
                random,
                request.kind(),
                draw < undelivered + refused,
            )),
        };
        let mut act = Act::End(request.origin.clone(), ending);
        let (varies, mut has_varied) = (undelivered + refused > 0 && random.percent(30), false);
        for leaf in act.leaves() {
            // An echo of the request, or the id that the endpoint has made up for it.
            let field = leaf
                .link
                .take()
                .map_or_else(|| leaf.slot.clone(), |it| it.1);
            let is_id = run
                .known
                .ids
                .get(request.kind())
                .is_some_and(|it| it.contains_key(&field));
            if is_id || field != leaf.slot {
                leaf.link = Some((request.origin.clone(), field));
            } else if leaf.is_id() {
                leaf.set(&numbered(&leaf.text(), 1_000 + random.below(9_000)));
            } else if varies && leaf.value != "" && random.percent(70) {
                let other = match leaf.value.as_str() {
                    Some(word) => random
                        .pick(&run.known.dictionary.alternatives(word))
                        .cloned(),
                    None => Some(values(run, random).usual(leaf)),
                };
                has_varied |= other.is_some_and(|other| leaf.set(&other));
            }
        }
        if let Act::End(_, Ending::Response(response)) = &mut act {
            response.is_guess |= has_varied;
        }
        Some(act)
    }

    /// A response as the scripts have it, or with a status that refuses the request.
    fn response(&self, run: &Run, random: &mut Random, kind: &Name, refuses: bool) -> Response {
        let own = self.model.responses.get(kind);
        let any: Vec<_> = self.model.responses.values().flatten().collect();
        let example = own
            .and_then(|all| random.pick(all))
            .or(random.pick(&any).copied());
        let mut response = example.cloned().unwrap_or_else(|| Response {
            status: 200,
            headers: Vec::new(),
            body: Input::of_word(&run.schema, "response", &Type::Any, b"{}"),
            is_guess: true,
        });
        response.is_guess |= own.is_none() || refuses;
        if refuses {
            let numbers = run.known.dictionary.numbers.iter();
            let mut statuses: Vec<_> = numbers
                .filter(|it| matches!(it, 201..=204 | 400..=429))
                .map(|it| *it as u16)
                .collect();
            if statuses.is_empty() || random.percent(40) {
                statuses.push(random.one_of([400, 401, 402, 404, 409, 422]));
            }
            response.status = statuses[random.below(statuses.len())];
        }
        response
    }

    fn wait(&self, run: &Run, random: &mut Random) -> Act {
        let host = &run.story.host;
        let next = host
            .next_timer()
            .map(|due| due.saturating_sub(host.now()).max(1));
        let seconds = |nanos: u64| Duration::from_secs(nanos.div_ceil(SECOND_NS)).min(ADVANCE_MAX);
        let usual = Duration::from_secs(random.one_of([
            1,
            60,
            900,
            3_600,
            86_400,
            7 * 86_400,
            31 * 86_400,
        ]));
        Act::Advance(match (next, random.below(100)) {
            // One step of a job, so that something else can happen before the next.
            (Some(next), 0..60) if next < SECOND_NS => Duration::from_nanos(next),
            (Some(next), 0..12) => Duration::from_nanos(next).min(ADVANCE_MAX),
            (Some(next), 12..48) => seconds(next),
            // The last moment before a deadline.
            (Some(next), 48..57) => seconds(next.saturating_sub(SECOND_NS).max(1)),
            (Some(next), 57..67) => seconds(next / 2),
            (Some(next), 67..73) => return Act::Outage(seconds(next) * random.one_of([2, 3])),
            (_, draw) if draw % 3 == 0 => {
                random.pick(&self.model.durations).copied().unwrap_or(usual)
            }
            // A deadline that no timer marks, such as the end of a period.
            (_, draw) if draw % 2 == 0 => until_deadline(run, random).map_or(usual, seconds),
            _ => usual,
        })
    }
}

/// The nanoseconds until just after a time that some entity has.
fn until_deadline(run: &Run, random: &mut Random) -> Option<u64> {
    let (ahead, _) = *random.pick(&deadlines(run))?;
    Some(ahead + SECOND_NS * random.one_of([0, 1, 60]))
}

fn values<'a>(run: &'a Run, random: &'a mut Random) -> Values<'a> {
    Values {
        random,
        schema: &run.schema,
        dictionary: &run.known.dictionary,
        now: run.story.host.now(),
    }
}
