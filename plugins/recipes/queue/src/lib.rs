//! Queues of jobs. A worker has a limited time to finish a job. After that the job is back in its old place, for
//! another worker.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// A job that is not finished.
#[derive(Record)]
#[table(name = "jobs")]
#[index(by_queue = (queue, receipt), unique(by_receipt = receipt))]
struct Job {
    /// Jobs are given out in this order.
    #[key]
    id: u64,
    queue: String,
    /// Absent while the job waits for a worker.
    receipt: Option<i64>,
    body: Vec<u8>,
}

/// The reply of TAKE.
#[derive(IntoReply)]
struct Taken {
    receipt: i64,
    job: Vec<u8>,
}

struct Queue;

// The steps in `migrations` move the jobs of schema version 1 into the table. A copy of this recipe needs neither.
#[plugin(tables = [Job], state_version = 2, reads = [1])]
impl Queue {
    /// Puts a job into a queue.
    ///
    /// Workers that wait in TAKE, or have subscribed to the queue's topic, learn of it.
    ///
    /// Cost grows with the length of the job, not with the number of waiting jobs.
    #[write(example = "put mails 'to ada'")]
    fn put(ctx: &Context, #[key] queue: String, job: Vec<u8>) -> Result<()> {
        ctx.publish(&queue, "put");
        ctx.table::<Job>().insert(&Job {
            id: ctx.counter("jobs").add(1) as u64,
            queue,
            receipt: None,
            body: job,
        })
    }

    /// Takes the first waiting job for this time, or replies nil if there is none.
    ///
    /// With WAIT, the call blocks until there is a job.
    ///
    /// Cost grows with the length of the job, not with the number of waiting jobs.
    #[write(waits, example = "take mails 5m", example = "take mails 5m WAIT 30s")]
    fn take(ctx: &Context, #[key] queue: &str, time: Duration) -> Result<Option<Taken>> {
        let jobs = ctx.table::<Job>();
        let waiting = jobs.index(Job::BY_QUEUE).eq(queue).eq(None);
        let Some(mut first) = waiting.limit(1).next() else {
            return Ok(None);
        };
        let receipt = ctx.counter("receipts").add(1);
        first.receipt = Some(receipt);
        jobs.put(&first)?;
        ctx.timer(receipt.to_string()).set_after(time);
        let job = first.body;
        Ok(Some(Taken { receipt, job }))
    }

    /// Finishes a job.
    ///
    /// Rejected with `late` if its time is up, because another worker may have it.
    ///
    /// Cost grows with the length of the job.
    #[write(example = "done mails 1")]
    fn done(ctx: &Context, #[key] queue: &str, receipt: i64) -> Result<()> {
        let jobs = ctx.table::<Job>();
        let job = jobs.index(Job::BY_RECEIPT).eq(receipt).next();
        let Some(job) = job.filter(|job| job.queue == queue) else {
            let message = format!("receipt {receipt} has no job of queue {queue}");
            return Err(Rejection::new("late", message));
        };
        jobs.delete(job.id);
        ctx.timer(receipt.to_string()).cancel();
        Ok(())
    }

    /// A worker's time is up.
    #[wake]
    fn give_back(ctx: &Context, receipt: i64) -> Result<()> {
        let jobs = ctx.table::<Job>();
        if let Some(mut job) = jobs.index(Job::BY_RECEIPT).eq(receipt).next() {
            job.receipt = None;
            jobs.put(&job)?;
            ctx.publish(&job.queue, "put");
        }
        Ok(())
    }

    /// A job that is taken comes back unless it is finished.
    #[invariant]
    fn comes_back(view: &View, job: Job) -> Result<()> {
        if let Some(receipt) = job.receipt {
            let due = view.timer(receipt.to_string()).due();
            ensure!(due.is_some(), "receipt {receipt} has no timer");
        }
        Ok(())
    }
}
