//! Removes points that are too old, measurement by measurement and in bounded steps, so that other commands do not
//! wait.
//!
//! One timer runs the steps. Between two rounds it is due when the oldest point becomes too old. Without points there
//! is no timer, so an unused plugin costs nothing.

use hostd_sdk::prelude::*;

use crate::points;

/// How long points are kept by default.
const RETAIN: Duration = Duration::from_hours(168);

/// Limits of one step: measurements to check, and points to remove.
const MEASUREMENTS_MAX: u32 = 500;
const POINTS_MAX: u32 = 1_000;

/// The pause between two rounds is this part of the time for which points are kept, within limits. So one round removes
/// many points.
const ROUNDS: u32 = 50;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_hours(1);

const TIMER: &str = "retention";

/// The progress of a round.
#[derive(Default, StateValue)]
struct Round {
    /// The last measurement that is done.
    done: String,
    /// The time of the oldest remaining point so far.
    oldest: Option<Time>,
}

/// How long points are kept.
pub(crate) fn retain(view: &View) -> Duration {
    view.cell("retain").get().unwrap_or(RETAIN)
}

/// Sets how long points are kept.
pub(crate) fn set(ctx: &Context, retain: Duration) {
    ctx.cell::<Duration>("retain").set(&retain);
    ctx.cell::<Round>("round").clear();
    ctx.timer(TIMER).set(ctx.now());
}

/// Makes sure that a point with this time is removed when it is too old.
pub(crate) fn plan(ctx: &Context, time: Time) {
    let retain = retain(ctx);
    let pause = (retain / ROUNDS).clamp(PAUSE_MIN, PAUSE_MAX);
    let due = time.saturating_add(retain).max(ctx.now() + pause);
    let timer = ctx.timer(TIMER);
    if timer.due().is_none_or(|other| other > due) {
        timer.set(due);
    }
}

/// Runs a step.
pub(crate) fn step(ctx: &Context) {
    let round = ctx.cell::<Round>("round");
    let mut here = round.get_or_default();
    let retain = retain(ctx);
    // A point is removed as soon as it has this age.
    let horizon = (ctx.now() + Duration::from_nanos(1)).saturating_sub(retain);
    let measurements = points::measurements(ctx, &here.done);
    let measurements: Vec<String> = measurements.limit(MEASUREMENTS_MAX).keys().collect();
    let mut unfinished = measurements.len() == MEASUREMENTS_MAX as usize;
    let mut points_left = POINTS_MAX;
    for measurement in measurements {
        points_left -= points::remove(ctx, &measurement, horizon, points_left);
        if points_left == 0 {
            // The next step continues with the same measurement.
            unfinished = true;
            break;
        }
        let oldest = points::oldest(ctx, &measurement);
        here.oldest = here.oldest.into_iter().chain(oldest).min();
        here.done = measurement;
    }
    if unfinished {
        round.set(&here);
        ctx.timer(TIMER).set(ctx.now());
        return;
    }
    round.clear();
    if let Some(oldest) = here.oldest {
        let pause = (retain / ROUNDS).clamp(PAUSE_MIN, PAUSE_MAX);
        ctx.timer(TIMER)
            .set(oldest.saturating_add(retain).max(ctx.now() + pause));
    }
}
