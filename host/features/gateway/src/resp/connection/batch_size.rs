//! Decides how many pipelined commands of a connection run together.
//!
//! Writes that share a log entry delay those of other clients until all of them are applied, so slow writes share it
//! with fewer others. Reads between them run with them unless their answers are large, because all answers of a run are
//! in memory at the same time.

use tokio::time::{Duration, Instant};

/// Writes in the first entry of a connection, and the least after slow ones: other clients may be why they are slow.
const WRITES_MIN: usize = 16;
const WRITES_MAX: usize = 256;

/// Commands in a run for each write that it may have.
const CALLS_FOR_EACH_WRITE: usize = 4;

/// An answer to a read is large from this size on.
const LARGE_BYTES: usize = 16 << 10;

/// After an entry that took no longer, the next one may have twice as many writes. Members on several continents need
/// up to half a second.
const QUICK: Duration = Duration::from_millis(600);

/// After an entry that took longer, the next one may have half as many writes.
const SLOW: Duration = Duration::from_secs(1);

/// The batch size of one connection.
#[derive(Debug)]
pub(crate) struct BatchSize {
    writes_max: usize,
    /// The number of writes in progress, and when they began.
    request_permit: Option<(usize, Instant)>,
    /// The largest answer to a read in the present run, if it has reads.
    answered: Option<usize>,
    takes_reads: bool,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self {
            writes_max: WRITES_MIN,
            request_permit: None,
            answered: None,
            takes_reads: true,
        }
    }
}

impl BatchSize {
    /// How many writes the next entry may have.
    pub(crate) fn writes_max(&self) -> usize {
        self.writes_max
    }

    /// How many commands may be answered with the next entry's writes, which are among them.
    pub(crate) fn calls_max(&self) -> usize {
        self.writes_max * CALLS_FOR_EACH_WRITE
    }

    /// Whether reads may run together with the writes around them. After a large answer they run by themselves, as fast
    /// as the client reads the answers.
    pub(crate) fn takes_reads(&self) -> bool {
        self.takes_reads
    }

    /// Notes the size of an answer to a read.
    pub(crate) fn read(&mut self, bytes: usize) {
        self.answered = self.answered.max(Some(bytes));
    }

    /// Notes that writes begin which share a log entry.
    pub(crate) fn begin(&mut self, writes: usize, now: Instant) {
        self.request_permit = Some((writes, now));
    }

    /// Notes that the run has been answered. It may have had no writes.
    pub(crate) fn end(&mut self, now: Instant) {
        if let Some(largest) = self.answered.take() {
            self.takes_reads = largest < LARGE_BYTES;
        }
        let Some((writes, begun)) = self.request_permit.take() else {
            return;
        };
        let took = now.saturating_duration_since(begun);
        // A few quick writes say nothing about many.
        if took <= QUICK && writes * 2 >= self.writes_max {
            self.writes_max = (self.writes_max * 2).min(WRITES_MAX);
        } else if took > SLOW {
            self.writes_max = (self.writes_max.min(writes) / 2).max(WRITES_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_slow_writes_the_next_entry_has_fewer_and_after_quick_ones_more() {
        let mut batch_size = BatchSize::default();
        let now = Instant::now();
        let mut run = |writes, ms| {
            batch_size.begin(writes, now);
            batch_size.end(now + Duration::from_millis(ms));
            batch_size.end(now + SLOW * 2);
            batch_size.writes_max()
        };
        assert_eq!(run(16, 10), 32);
        assert_eq!(run(1, 10), 32, "a single one");
        assert_eq!(run(32, 800), 32, "neither quick nor slow");
        assert_eq!([run(32, 10), run(64, 10), run(128, 10)], [64, 128, 256]);
        assert_eq!(run(256, 10), 256);
        assert_eq!(run(256, 3_000), 128);
        assert_eq!(run(60, 3_000), 30);
        assert_eq!([run(30, 3_000), run(1, 3_000)], [16, 16]);
    }

    #[test]
    fn reads_with_large_answers_do_not_run_with_writes() {
        let mut batch_size = BatchSize::default();
        let mut takes_reads_after = |answers: &[usize]| {
            for bytes in answers {
                batch_size.read(*bytes);
            }
            batch_size.end(Instant::now());
            batch_size.takes_reads()
        };
        assert!(takes_reads_after(&[10, 2_000]));
        assert!(!takes_reads_after(&[10, LARGE_BYTES, 10]));
        assert!(!takes_reads_after(&[]), "a run without reads says nothing");
        assert!(takes_reads_after(&[10]));
    }
}
