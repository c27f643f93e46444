//! Expiry: the time at which a key is removed.
//!
//! A key is absent for every command from the nanosecond of its expiry on, by the cluster's clock, which measures
//! elapsed time. An expiry that is given as a date is turned into a time of that clock at once. A timer, set to the
//! soonest expiry, removes the rows later: an idle cluster logs nothing until a key is due. When an expiry is
//! removed, the timer does not change. It fires, finds nothing to remove, and is set to the next expiry.
//!
//! The clock's range ends in the year 2554. A later expiry is kept as a date, and never comes.

use hostd_sdk::prelude::*;

use crate::errors;
use crate::store::{self, Changes};

/// Due at the next expiry.
const TIMER: &str = "expiry";

/// Due while elements of removed collections are left.
const SWEEP: &str = "sweep";

/// How many keys one wake removes at most. If there are more, the timer is due again at once.
const REMOVED_MAX: u32 = 512;

/// Makes sure that the timer is due at `expiry` or earlier.
pub(crate) fn wake_by(ctx: &Context, expiry: Time) {
    let timer = ctx.timer(TIMER);
    if timer.due().is_none_or(|due| due > expiry) {
        timer.set(expiry);
    }
}

/// Makes sure that the elements of removed collections are removed.
pub(crate) fn sweep_soon(ctx: &Context) {
    ctx.timer(SWEEP).set(ctx.now());
}

/// Does what the timer is for.
pub(crate) fn wake(ctx: &Context, timer: &[u8]) {
    if timer != SWEEP.as_bytes() {
        remove_due(ctx);
    } else if store::sweep(ctx) {
        sweep_soon(ctx);
    }
}

/// Removes expired keys, and sets the timer to the next expiry.
fn remove_due(ctx: &Context) {
    let mut changes = Changes::new(ctx);
    changes.remove_due(REMOVED_MAX);
    changes.write();
    if let Some(next) = store::soonest_expiry(ctx) {
        ctx.timer(TIMER).set(next);
    }
}

/// From this time on a key does not exist. Every time is earlier than every date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Expiry {
    /// A time of the cluster's clock.
    Time(Time),
    /// A date after the end of the clock's range: it never comes.
    Date { unix_millis: u64 },
}

impl Expiry {
    pub(crate) fn is_past(self, view: &View) -> bool {
        matches!(self, Expiry::Time(time) if view.is_past(time))
    }

    /// Milliseconds from now on, rounded up. So this is never 0 for a key that exists.
    pub(crate) fn millis_left(self, view: &View) -> i64 {
        match self {
            Expiry::Time(time) => whole_millis(time.since(view.now())),
            Expiry::Date { unix_millis } => unix_millis as i64 - unix_now(view),
        }
    }

    /// Its date in milliseconds since the Unix epoch, rounded up.
    pub(crate) fn unix_millis(self, view: &View) -> i64 {
        match self {
            Expiry::Time(time) => whole_millis(view.date(time)),
            Expiry::Date { unix_millis } => unix_millis as i64,
        }
    }
}

/// The time that has a date. A date outside the clock's range gives that end of it, so it has passed or never comes.
pub(crate) fn deadline_at(view: &View, date: Duration) -> Time {
    match view.checked_time_of(date) {
        Some(time) => time,
        None if date < view.date(view.now()) => Time::EPOCH,
        None => Time::MAX,
    }
}

fn whole_millis(duration: Duration) -> i64 {
    duration.as_nanos().div_ceil(1_000_000) as i64
}

/// Milliseconds since the Unix epoch.
fn unix_now(view: &View) -> i64 {
    view.date(view.now()).as_millis() as i64
}

/// A time in one of the forms that callers can use.
#[derive(Clone, Copy)]
pub(crate) enum Given {
    /// `EX`: seconds from now.
    Seconds(i64),
    /// `PX`: milliseconds from now.
    Millis(i64),
    /// `EXAT`: a time in seconds since the Unix epoch.
    AtSeconds(i64),
    /// `PXAT`: a time in milliseconds since the Unix epoch.
    AtMillis(i64),
}

impl Given {
    /// Takes the values of the four keywords, and returns the one that was given, if any.
    pub(crate) fn one_of(
        seconds: Option<i64>,
        millis: Option<i64>,
        at_seconds: Option<i64>,
        at_millis: Option<i64>,
    ) -> Result<Option<Given>> {
        let mut given = [
            seconds.map(Given::Seconds),
            millis.map(Given::Millis),
            at_seconds.map(Given::AtSeconds),
            at_millis.map(Given::AtMillis),
        ]
        .into_iter()
        .flatten();
        match (given.next(), given.next()) {
            (one, None) => Ok(one),
            _ => Err(errors::syntax()),
        }
    }

    /// The expiry, or the epoch if it would be earlier. Refuses a date outside Redis's range, which is that of `i64` in
    /// milliseconds.
    pub(crate) fn expiry(self, view: &View, command: &str) -> Result<Expiry> {
        let refused = || errors::invalid_expire_time(command);
        let (millis, is_from_now) = match self {
            Given::Seconds(seconds) => (seconds.checked_mul(1000).ok_or_else(refused)?, true),
            Given::Millis(millis) => (millis, true),
            Given::AtSeconds(seconds) => (seconds.checked_mul(1000).ok_or_else(refused)?, false),
            Given::AtMillis(millis) => (millis, false),
        };
        let distance = Duration::from_millis(millis.unsigned_abs());
        let time = match (is_from_now, millis < 0) {
            (true, false) => view.now().saturating_add(distance),
            (true, true) => view.now().saturating_sub(distance),
            (false, false) => deadline_at(view, distance),
            (false, true) => Time::EPOCH,
        };
        // A time after the end of the clock's range becomes the end itself.
        if time < Time::MAX {
            return Ok(Expiry::Time(time));
        }
        let start = if is_from_now { unix_now(view) } else { 0 };
        let date = start.checked_add(millis).ok_or_else(refused)?;
        Ok(Expiry::Date {
            unix_millis: date.unsigned_abs(),
        })
    }

    /// As [`Given::expiry`], for commands that refuse a time of zero or less.
    pub(crate) fn positive_expiry(self, view: &View, command: &str) -> Result<Expiry> {
        let (Given::Seconds(number)
        | Given::Millis(number)
        | Given::AtSeconds(number)
        | Given::AtMillis(number)) = self;
        if number <= 0 {
            return Err(errors::invalid_expire_time(command));
        }
        self.expiry(view, command)
    }
}
