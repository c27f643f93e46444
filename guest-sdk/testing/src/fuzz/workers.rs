//! Searches on several threads. They exchange what they have found only between rounds of a fixed number of steps, so the result
//! depends on their number, but not on their speed.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::thread;

use hostd_schema::Schema;
use tracing::subscriber::{NoSubscriber, with_default};

use super::finding::Stage;
use super::run::Run;
use super::search::{Found, Search, Stop};
use super::{Options, Progress, Report, entry_points, prepare};

/// The steps of one worker in a round. Longer rounds waste less time on waiting for the slowest.
const ROUND_STEPS: u64 = 500;

/// As much as a main thread has.
const STACK_BYTES: usize = 8 << 20;

/// A plugin could take the names of its endpoints from its callers.
const SETUP_LINES_MAX: usize = 24;

/// What a worker tells after a round.
struct Round {
    progress: Progress,
    news: Vec<Found>,
    has_fault: bool,
}

/// The news of all workers, by their numbers.
type News = Arc<Vec<Vec<Found>>>;

pub(super) struct Campaign<'a> {
    pub(super) component: &'a [u8],
    pub(super) schema: &'a Schema,
    pub(super) options: &'a Options,
    /// The number of the worker that shrinks its fault.
    pub(super) finder: OnceLock<usize>,
}

impl Campaign<'_> {
    pub(super) fn run(&self, goes_on: &mut dyn FnMut(Progress) -> bool) -> Result<Report, String> {
        thread::scope(|scope| {
            let (mut threads, mut channels) = (Vec::new(), Vec::new());
            for number in 0..self.options.jobs.max(1) {
                let ((orders, ordered), (tells, told)) = (channel(), channel());
                let thread = thread::Builder::new().stack_size(STACK_BYTES);
                let thread = thread.spawn_scoped(scope, move || self.work(number, &ordered, tells));
                threads.push(thread.map_err(|error| {
                    format!("a thread cannot be started: {error}; use fewer jobs")
                })?);
                channels.push((orders, told));
            }
            // A worker that has failed closes its channel, and all end when theirs are closed.
            while let Ok(rounds) = (channels.iter().map(|it| it.1.recv())).collect() {
                let rounds: Vec<Round> = rounds;
                if let Some(number) = rounds.iter().position(|it| it.has_fault) {
                    self.finder.get_or_init(|| number);
                    break;
                }
                if !goes_on((rounds.iter().map(|it| it.progress)).fold(Progress::default(), add)) {
                    break;
                }
                let news: News = Arc::new(rounds.into_iter().map(|it| it.news).collect());
                for (orders, _) in &channels {
                    drop(orders.send(Arc::clone(&news)));
                }
            }
            drop(channels);
            let ended = threads.into_iter().map(thread::ScopedJoinHandle::join);
            let reports =
                ended.map(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            let reports = reports.collect::<Result<Vec<_>, _>>()?;
            Ok(reports.into_iter().reduce(merge).expect("one has worked"))
        })
    }

    fn work(
        &self,
        number: usize,
        orders: &Receiver<News>,
        tells: Sender<Round>,
    ) -> Result<Report, String> {
        let mut stage = Stage::new(self.component, &self.options.directory)?;
        // The plugin's log is shown only for the script of a finding.
        let (mut report, shrunk) = with_default(NoSubscriber::new(), || {
            let mut search = prepare(&mut stage, self.schema, self.options, number)?;
            let (mut fault, mut end) = (None, 0);
            loop {
                drop(tells.send(Round {
                    progress: search.progress(),
                    news: search.take_news(),
                    has_fault: fault.is_some(),
                }));
                let Ok(news) = orders.recv() else { break };
                let others = news.iter().enumerate().filter(|it| it.0 != number);
                others.flat_map(|it| it.1).for_each(|it| search.adopt(it));
                end = match self.options.jobs {
                    0 | 1 => search.spent() + 1,
                    _ => end + ROUND_STEPS,
                };
                while fault.is_none() && search.spent() < end {
                    match search.run_once() {
                        Err(Stop::Found(found)) => fault = Some(found),
                        Err(Stop::Needs(line)) => add_setup(&mut stage, &mut search, line),
                        Ok(()) => {}
                    }
                }
            }
            drop(tells);
            let tally = |name: String| {
                let tally = search.run.tallies.get(&name).cloned();
                (name, tally.unwrap_or_default())
            };
            let report = Report {
                progress: search.progress(),
                tallies: entry_points(self.schema).map(tally).collect(),
                finding: None,
                closed_commands: Vec::new(),
                access: search.run.access.clone(),
                corpus: search.corpus(number == 0),
            };
            let shrunk = fault.filter(|_| self.finder.get() == Some(&number));
            let shrunk = shrunk.map(|fault| {
                // With deferred invariants, the run may have gone past its first fault.
                let steps: Vec<_> = search.run.taken.iter().map(|it| it.0.clone()).collect();
                let fault = search.run.replay(&steps).unwrap_or(fault);
                stage.shrink(search.run, fault)
            });
            Ok::<_, String>((report, shrunk))
        })?;
        report.finding = shrunk
            .map(|(fault, lines)| stage.finding(fault, lines))
            .transpose()?;
        Ok(report)
    }
}

fn add_setup(stage: &mut Stage<'_>, search: &mut Search, line: String) {
    if stage.setup.len() >= SETUP_LINES_MAX {
        return;
    }
    stage.setup.push(line);
    let Ok(story) = stage.story() else {
        stage.setup.pop();
        return;
    };
    let run = Run::new(story, search.run.known.clone());
    let old = std::mem::replace(&mut search.run, run);
    (search.run.tallies, search.run.access) = (old.tallies, old.access);
}

fn add(one: Progress, other: Progress) -> Progress {
    Progress {
        runs: one.runs + other.runs,
        steps: one.steps + other.steps,
        behaviours: one.behaviours.max(other.behaviours),
    }
}

fn merge(mut all: Report, other: Report) -> Report {
    all.progress = add(all.progress, other.progress);
    all.finding = all.finding.or(other.finding);
    all.access.merge(other.access);
    all.corpus.extend(other.corpus);
    for (name, other) in other.tallies {
        let tally = all.tallies.entry(name).or_default();
        tally.runs += other.runs;
        tally.succeeded += other.succeeded;
        tally.expected_failures += other.expected_failures;
        let rejection = tally.rejection.take().or(other.rejection);
        tally.rejection = rejection.filter(|_| tally.succeeded == 0);
    }
    all
}
