//! Lets time pass, so that timers fire and schedules run.

use std::time::Duration;

use hostd_protocol::{Command, Reply, TimeNs};
use hostd_schema::{Cell, Zone};
use serde_bytes::ByteBuf;

use super::{Host, IN_MEMORY};

const SECOND_NS: TimeNs = 1_000_000_000;

/// After so many wakes at the same time, the test fails because its timers never stop. Each wake fires up to 256
/// timers.
const WAKES_MAX: u32 = 200;

/// A schedule can be due a million times in one advance, and a checkpoint costs far more than a run. So after this many
/// wakes, there is only one checkpoint for as many.
const WAKES_PER_CHECKPOINT: u64 = 100;

/// Timers between two lines of progress.
const PROGRESS_EVERY: u64 = 200_000;

impl Host {
    /// Lets time pass. Timers that become due fire in order, and so do the runs of schedules. Returns their number.
    ///
    /// A duration of one nanosecond runs one step of each job.
    ///
    /// # Panics
    /// If timers keep setting themselves for the time at which they fire, or a job runs 200 steps in one call.
    pub fn advance(&mut self, duration: Duration) -> u64 {
        self.advance_within(duration, None).0
    }

    /// As [`Host::advance`], but it ends early after about so many wakes. Also returns the duration for which
    /// [`Host::advance`] does the same.
    pub(crate) fn advance_within(
        &mut self,
        duration: Duration,
        wakes_max: Option<u64>,
    ) -> (u64, Duration) {
        let (start, mut end) = (self.now(), self.after(duration));
        let has_schedules = self
            .schema()
            .commands
            .iter()
            .any(|it| it.schedule.is_some());
        let (mut fired, mut wakes, mut wakes_at_once) = (0, 0, 0);
        while let Some(due) = self.next_timer().filter(|due| *due <= end) {
            // A timer that a handler sets for now or for the past is due a nanosecond later. Missed runs are older.
            let is_at_once = (start..=self.now() + 1).contains(&due);
            wakes_at_once = if is_at_once { wakes_at_once + 1 } else { 0 };
            assert!(
                wakes_at_once < WAKES_MAX,
                "timers keep setting themselves for now: each must be set to a later time. Run a job of \
                 {WAKES_MAX} steps or more with one `advance` of 1ns for each step"
            );
            self.clock = self.clock.max(due);
            wakes += 1;
            if wakes_max.is_some_and(|most| wakes == most || wakes_at_once == WAKES_MAX / 2) {
                end = self.now().min(end);
            }
            let outcome = self.log(Command::Wake);
            let is_last = self.next_timer().is_none_or(|due| due > end);
            if !has_schedules
                || is_last
                || wakes < WAKES_PER_CHECKPOINT
                || wakes % WAKES_PER_CHECKPOINT == 0
            {
                self.checkpoint();
            }
            if let Ok(Reply::Integer(count)) = outcome {
                fired += count as u64;
                if fired % PROGRESS_EVERY < count as u64 {
                    eprintln!(
                        "still advancing: {fired} timers until {}",
                        self.shown_date()
                    );
                }
            }
        }
        self.clock = end;
        (fired, Duration::from_nanos(end - start))
    }

    /// Lets time pass while the cluster is down. What has become due runs late, at the end. Returns the number of timers
    /// and runs, as [`Host::advance`] does.
    pub fn outage(&mut self, duration: Duration) -> u64 {
        self.clock = self.after(duration);
        self.advance(Duration::ZERO)
    }

    /// The time until a date, for [`Host::advance`]: `2025-03-30`, `2025-03-30 01:00` or `2025-03-30T03:00:00+02:00`.
    /// Without an offset it is in UTC. A test begins at 2025-01-01T00:00:00Z.
    ///
    /// # Errors
    /// If it is no date, or has passed.
    pub fn until(&self, date: &str) -> Result<Duration, String> {
        let nanos = Cell::parse_instant(date).and_then(|nanos| TimeNs::try_from(nanos).ok());
        let nanos = nanos.ok_or("expected a date of the years 2025 to 2553, such as 2025-03-30 or 2025-03-30T03:00:00+02:00")?;
        // In seconds, because each command takes a nanosecond.
        if nanos / SECOND_NS < self.date() / SECOND_NS {
            return Err(format!("{date} has passed: it is {}", self.shown_date()));
        }
        Ok(Duration::from_nanos(nanos.saturating_sub(self.date())))
    }

    /// The scheduled commands of the plugin under test, in the order of their next runs. Each has that due time in its zone,
    /// such as `2025-03-30T09:00:00+02:00`.
    pub fn schedules(&self) -> Vec<(String, String)> {
        let (mut schedules, mut next) = (Vec::new(), Some(ByteBuf::new()));
        while let Some(from) = next {
            let page = self
                .view()
                .timers()
                .pending_timers(Some(&self.plugin), &from, usize::MAX);
            let page = page.expect(IN_MEMORY);
            let page = page.expect("the plugin is installed");
            let timers = page.timers.into_iter();
            schedules.extend(timers.filter_map(|it| Some((it.name, it.schedule?.local))));
            next = page.next;
        }
        schedules
    }

    /// The date that plugins see, in nanoseconds since the Unix epoch.
    pub(super) fn date(&self) -> TimeNs {
        self.now().saturating_add_signed(self.correction_ns)
    }

    fn shown_date(&self) -> String {
        Zone::UTC.show((self.date() / SECOND_NS) as i64)
    }

    fn after(&self, duration: Duration) -> TimeNs {
        let nanos = TimeNs::try_from(duration.as_nanos()).unwrap_or(TimeNs::MAX);
        self.now().saturating_add(nanos)
    }
}
