//! What the machine does with timers: `wake` runs the handlers of those that are due, `schedules` runs schedules, and `cancel`
//! ends jobs.

mod cancel;
mod schedules;
mod wake;
