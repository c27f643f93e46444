//! Queues of jobs. A worker has a limited time to finish a job. After that the job is back in its old place, for
//! another worker.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// Waiting jobs, by queue and number.
const WAITING: &str = "waiting";
/// Jobs that workers have taken, by their receipts.
const TAKEN: &str = "taken";

/// A queue, and a job's number.
type Place = (String, u64);

type Job = (Place, Vec<u8>);

/// The reply of TAKE.
#[derive(IntoReply)]
struct Taken {
    receipt: i64,
    job: Vec<u8>,
}

struct Queue;

#[plugin]
impl Queue {
    /// Puts a job into a queue.
    ///
    /// Workers that wait in TAKE, or have subscribed to the queue's topic, learn of it.
    ///
    /// Cost grows with the length of the job, not with the number of waiting jobs.
    #[write(example = "put mails 'to ada'")]
    fn put(ctx: &Context, #[key] queue: String, job: Vec<u8>) {
        ctx.publish(&queue, "put");
        let place = (queue, ctx.counter("jobs").add(1) as u64);
        ctx.map::<Place, Vec<u8>>(WAITING).insert(&place, &job);
    }

    /// Takes the first waiting job for this time, or replies nil if there is none.
    ///
    /// With WAIT, a Redis client waits for a job.
    ///
    /// Cost grows with the length of the job, not with the number of waiting jobs.
    #[write(waits, example = "take mails 5m", example = "take mails 5m WAIT 30s")]
    fn take(ctx: &Context, #[key] queue: String, time: Duration) -> Option<Taken> {
        let waiting = ctx.map::<Place, Vec<u8>>(WAITING);
        let places = (queue.clone(), 0)..=(queue, u64::MAX);
        let first: Job = waiting.range(places).limit(1).next()?;
        waiting.remove(&first.0);
        let receipt = ctx.counter("receipts").add(1);
        ctx.map::<i64, Job>(TAKEN).insert(&receipt, &first);
        ctx.timer(receipt.to_string()).set_after(time);
        let job = first.1;
        Some(Taken { receipt, job })
    }

    /// Finishes a job.
    ///
    /// Rejected with `late` if its time is up, because another worker may have it.
    ///
    /// Cost grows with the length of the job.
    #[write(example = "done mails 1")]
    fn done(ctx: &Context, #[key] queue: &str, receipt: i64) -> Result<()> {
        match ctx.map::<i64, Job>(TAKEN).take(&receipt) {
            Some(((name, _), _)) if name == queue => {
                ctx.timer(receipt.to_string()).cancel();
                Ok(())
            }
            // An error undoes the whole command, so the job is not removed.
            _ => {
                let message = format!("receipt {receipt} has no job of queue {queue}");
                Err(Rejection::new("late", message))
            }
        }
    }

    /// A worker's time is up.
    #[wake]
    fn give_back(ctx: &Context, receipt: i64) {
        if let Some((place, job)) = ctx.map::<i64, Job>(TAKEN).take(&receipt) {
            ctx.publish(&place.0, "put");
            ctx.map::<Place, Vec<u8>>(WAITING).insert(&place, &job);
        }
    }
}
