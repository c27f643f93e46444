//! Decides when a queue sheds load. The queues of reads, passwords and writes all use it.
//!
//! As in CoDel (RFC 8289), the signal is how long items have waited. Unlike a router, the node also asks whether the queue still
//! grows. If it does not, as after a burst or for clients that wait for each answer, refusing anybody would gain nothing.
//!
//! It must not know clocks, or what is in a queue.

use std::time::Duration;

/// An item that has waited for longer is late. Clients seldom give up sooner than after twice this time.
const TARGET: Duration = Duration::from_millis(500);

/// The same while items are shed. A spike ends only after its clients' retries, each of which waits this long.
const SHEDDING_TARGET: Duration = Duration::from_millis(250);

/// A queue is back to normal when no item was late for this long.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of one queue. Times count from any fixed moment.
#[derive(Debug, Default)]
pub struct Codel {
    state: State,
    last_late: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Normal,
    /// Items wait longer than [`TARGET`]. It has the queue's least length since that began.
    Late(usize),
    Shedding,
}

impl Codel {
    /// Whether to shed an item that has `waited`, with a number of others `behind` it in the queue. The last one is
    /// never shed, because its turn would be lost.
    pub fn sheds(&mut self, waited: Duration, behind: usize, now: Duration) -> bool {
        let is_late = waited
            > if self.is_shedding() {
                SHEDDING_TARGET
            } else {
                TARGET
            };
        if behind == 0 || (!is_late && now.saturating_sub(self.last_late) > INTERVAL) {
            self.state = State::Normal;
        }
        if behind == 0 || !is_late {
            return false;
        }
        self.last_late = now;
        self.state = match self.state {
            State::Normal => State::Late(behind),
            State::Late(least) if behind <= least + least / 8 + 2 => State::Late(least.min(behind)),
            _ => State::Shedding,
        };
        self.is_shedding()
    }

    /// Whether late items are shed at present.
    pub fn is_shedding(&self) -> bool {
        matches!(self.state, State::Shedding)
    }

    /// Notes that a client was lost: it has left the queue, or found it full. A limit on the length hides the growth.
    pub fn note_loss(&mut self) {
        if matches!(self.state, State::Late(_)) {
            self.state = State::Shedding;
        }
    }
}
