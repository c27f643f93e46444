//! What the machine does with timers: `wake` runs the handlers of those that are due, `schedules` runs schedules, `retry`
//! lets failed timers run again, and `cancel` ends jobs.

mod cancel;
mod retry;
mod schedules;
mod wake;
