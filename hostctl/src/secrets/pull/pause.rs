//! Pauses between attempts: each is twice as long as the one before.

use std::time::Duration;

const FIRST: Duration = Duration::from_secs(1);
const LAST: Duration = Duration::from_mins(5);

#[derive(Debug)]
pub(super) struct Pause(Duration);

impl Pause {
    /// The next pause.
    pub(super) fn lengthen(&mut self) -> Duration {
        let pause = self.0;
        self.0 = (pause * 2).min(LAST);
        pause
    }
}

impl Default for Pause {
    fn default() -> Self {
        Self(FIRST)
    }
}
