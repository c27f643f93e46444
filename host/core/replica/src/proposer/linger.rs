//! Batch linger: decides whether the next entry waits for clients that were just answered.
//!
//! Many clients call again as soon as they are answered. If an entry waits for them, it has the calls of two entries,
//! and an entry costs every node the same however many calls it has. If they do not call again within half of the time
//! that an entry takes, the wait was useless, and the next entries do not wait.

use std::time::Duration;

use tokio::time::Instant;

/// After a useless wait, so many entries do not wait: at first, and at most.
const REST_MIN: u32 = 16;
const REST_MAX: u32 = 1 << 12;

/// The longest wait. Otherwise clients that are slow or far away would delay each other.
const WAIT_MAX: Duration = Duration::from_millis(5);

/// Counts the clients that call again.
#[derive(Debug)]
pub(super) struct Linger {
    /// The present wait: for so many proposals, and until when.
    wait: Option<(usize, Instant)>,
    /// The number of following entries that do not wait.
    rests: u32,
    /// The same number after the next useless wait.
    rests_next: u32,
}

impl Default for Linger {
    fn default() -> Self {
        Self {
            wait: None,
            rests: 0,
            rests_next: REST_MIN,
        }
    }
}

impl Linger {
    /// The only entry under way has ended. It `took` so long and answered so many proposals, and so many others are
    /// waiting. Returns whether the next entry is to wait.
    pub(super) fn begin(
        &mut self,
        answered: usize,
        waiting: usize,
        took: Duration,
        now: Instant,
    ) -> bool {
        self.wait = None;
        // Many waiting calls are not delayed for a few clients.
        if answered < waiting.div_ceil(2) {
            return false;
        }
        if self.rests > 0 {
            self.rests -= 1;
            return false;
        }
        // A quarter of the clients may be late.
        let count = answered - answered / 4;
        self.wait = Some((count, now + (took / 2).min(WAIT_MAX)));
        true
    }

    /// A proposal has come. Returns whether the next entry still waits for others.
    pub(super) fn arrive(&mut self) -> bool {
        let Some((count, _)) = &mut self.wait else {
            return false;
        };
        *count -= 1;
        if *count == 0 {
            self.wait = None;
            self.rests_next = REST_MIN;
        }
        self.wait.is_some()
    }

    /// Until when the next entry waits, if it does.
    pub(super) fn until(&self) -> Option<Instant> {
        self.wait.map(|(_, until)| until)
    }

    /// Ends a wait in which too few clients have called again.
    pub(super) fn give_up(&mut self) {
        self.wait = None;
        self.rests = self.rests_next;
        self.rests_next = (2 * self.rests_next).min(REST_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOOK: Duration = Duration::from_millis(2);

    #[test]
    fn an_entry_waits_until_most_have_come_back() {
        let mut linger = Linger::default();
        let now = Instant::now();
        assert!(!linger.arrive(), "nobody was answered");
        assert!(linger.begin(8, 4, TOOK, now));
        assert_eq!(linger.until(), Some(now + TOOK / 2));
        let waits: Vec<_> = (0..7).map(|_| linger.arrive()).collect();
        assert_eq!(waits, [true, true, true, true, true, false, false]);
        assert!(linger.begin(1, 0, TOOK, now));
        assert!(!linger.arrive(), "one client never waits for others");
        assert!(!linger.begin(2, 5, TOOK, now), "too few for so many");
        assert!(linger.begin(2, 0, TOOK * 1_000, now));
        assert_eq!(linger.until(), Some(now + WAIT_MAX));
    }

    #[test]
    fn after_useless_waits_more_and_more_entries_do_not_wait() {
        let mut linger = Linger::default();
        let now = Instant::now();
        let mut rests = || {
            linger.give_up();
            (0..=REST_MAX)
                .take_while(|_| !linger.begin(2, 0, TOOK, now))
                .count()
        };
        assert_eq!([rests(), rests(), rests()], [16, 32, 64]);
        assert_eq!((0..9).map(|_| rests()).max(), Some(REST_MAX as usize));
        linger.arrive();
        linger.arrive();
        linger.give_up();
        assert_eq!(linger.rests, REST_MIN);
    }
}
