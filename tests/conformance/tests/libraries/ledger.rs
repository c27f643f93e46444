//! Compares what a library has confirmed with what took effect.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};

/// How a program shows that its attempts took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Each attempt is a job that a worker runs.
    Jobs,
    /// Each attempt raises this many counters.
    Counts(usize),
}

#[derive(Debug, Default)]
struct Attempt {
    /// Whether the library has confirmed it; `None` until the program has answered.
    confirmed: Option<bool>,
    runs: usize,
}

/// The attempts of one run of a program.
#[derive(Debug)]
pub(crate) struct Ledger {
    effect: Effect,
    attempts: BTreeMap<usize, Attempt>,
    counts: Vec<usize>,
}

impl Ledger {
    pub(crate) fn new(effect: Effect) -> Self {
        Self {
            effect,
            attempts: BTreeMap::new(),
            counts: Vec::new(),
        }
    }

    /// Returns the number of a new attempt.
    pub(crate) fn begin(&mut self) -> usize {
        let number = self.attempts.len() + 1;
        self.attempts.insert(number, Attempt::default());
        number
    }

    /// Takes a line of the program's output. Lines of other kinds are the logs of workers.
    pub(crate) fn read(&mut self, line: &str) -> Result<()> {
        let mut words = line.split(' ');
        let (Some(kind), Some(Ok(number))) = (words.next(), words.next().map(str::parse)) else {
            return Ok(());
        };
        match kind {
            "done" | "failed" => self.attempt(number)?.confirmed = Some(kind == "done"),
            "wrong" => bail!("{line}"),
            "ran" => self.attempt(number)?.runs += 1,
            "count" => self.counts.push(number),
            _ => {}
        }
        Ok(())
    }

    fn attempt(&mut self, number: usize) -> Result<&mut Attempt> {
        let attempt = self.attempts.get_mut(&number);
        attempt.with_context(|| format!("nobody has asked for attempt {number}"))
    }

    /// The attempts without an answer, and the confirmed jobs that have not run.
    pub(crate) fn open(&self) -> Vec<usize> {
        self.numbers(|attempt| match attempt.confirmed {
            None => true,
            Some(confirmed) => confirmed && self.effect == Effect::Jobs && attempt.runs == 0,
        })
    }

    /// How many attempts were confirmed.
    pub(crate) fn done(&self) -> usize {
        self.numbers(|attempt| attempt.confirmed == Some(true))
            .len()
    }

    /// How many attempts have an unknown outcome.
    pub(crate) fn failed(&self) -> usize {
        self.numbers(|attempt| attempt.confirmed == Some(false))
            .len()
    }

    fn numbers(&self, condition: impl Fn(&Attempt) -> bool) -> Vec<usize> {
        let found = self.attempts.iter().filter(|(_, it)| condition(it));
        found.map(|(number, _)| *number).collect()
    }

    /// Checks that each confirmed attempt took effect exactly once, and each failed one at most once.
    pub(crate) fn balance(&self) -> Result<()> {
        let (open, repeated) = (self.open(), self.numbers(|attempt| attempt.runs > 1));
        ensure!(open.is_empty(), "attempts {open:?} are lost");
        ensure!(repeated.is_empty(), "jobs {repeated:?} ran more than once");
        if let Effect::Counts(counters) = self.effect {
            let (counts, possible) = (&self.counts, self.done()..=self.done() + self.failed());
            ensure!(
                counts.len() == counters && counts.iter().all(|count| possible.contains(count)),
                "the counts are {counts:?} instead of {counters} in {possible:?}"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether this output for two attempts is accepted.
    fn balances(effect: Effect, lines: &str) -> bool {
        let mut ledger = Ledger::new(effect);
        ledger.begin();
        ledger.begin();
        lines.split(", ").all(|line| ledger.read(line).is_ok()) && ledger.balance().is_ok()
    }

    #[test]
    fn a_confirmed_job_runs_once_and_a_failed_one_at_most_once() {
        for (lines, expected) in [
            ("done 1, ran 1, ran 2, a log line, done 2", true),
            ("done 1, ran 1, failed 2 timeout", true),
            ("done 1, ran 1, failed 2 timeout, ran 2", true),
            ("done 1, ran 1, failed 2 timeout, ran 2, ran 2", false),
            ("done 1, ran 1, done 2", false),
            ("done 1, ran 1, ran 2", false),
            ("done 1, ran 1, ran 1, done 2, ran 2", false),
            ("done 1, ran 1, done 2, ran 2, ran 3", false),
        ] {
            assert_eq!(balances(Effect::Jobs, lines), expected, "{lines}");
        }
    }

    #[test]
    fn a_counter_has_all_confirmed_attempts_and_perhaps_the_failed_ones() {
        for (lines, expected) in [
            ("done 1, done 2, count 2", true),
            ("done 1, failed 2 timeout, count 1", true),
            ("done 1, failed 2 timeout, count 2", true),
            ("done 1, done 2, count 1", false),
            ("done 1, done 2, count 3", false),
            ("done 1, done 2", false),
            ("done 1, wrong 2 refused, count 1", false),
        ] {
            assert_eq!(balances(Effect::Counts(1), lines), expected, "{lines}");
        }
    }
}
