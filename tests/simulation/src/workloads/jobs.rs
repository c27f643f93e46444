//! Jobs in a list of the plugin `kv`: each job that was added is taken exactly once, and nobody takes a producer's jobs
//! in another order than it added them. Consumers poll or block.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use hostd_client::Reply;

use super::{Boxed, CallResult, User, Workload, lock, registers};
use crate::world::World;

const QUEUE: &str = "jobs";

/// Longer than a client needs to notice that its node is gone, so that blocked calls are sent again.
const BLOCK_SECONDS: &str = "8";

/// A job: who added it, and the number of the step in which that happened.
type Job = (u64, u64);

#[derive(Default)]
pub(super) struct Jobs {
    notes: Mutex<Notes>,
}

#[derive(Default)]
struct Notes {
    added: BTreeSet<Job>,
    /// Jobs that may have been added.
    maybe_added: BTreeSet<Job>,
    taken: BTreeSet<Job>,
    /// By consumer and producer, the last job that was taken.
    last: BTreeMap<(u64, u64), u64>,
    /// How often it is unknown whether somebody took a job.
    maybe_taken: usize,
    left: BTreeSet<Job>,
    broken: Option<String>,
}

impl Notes {
    fn complain(&mut self, text: String) {
        self.broken.get_or_insert(text);
    }

    fn take(&mut self, consumer: u64, reply: &Reply) {
        let reply = match reply {
            Reply::Nil => return,
            // BLPOP names the list first.
            Reply::Array(both) if both.len() == 2 => &both[1],
            reply => reply,
        };
        let Some(job) = registers::text(reply).and_then(|text| parse(&text)) else {
            return self.complain(format!("{reply:?} is no job"));
        };
        if !self.taken.insert(job) {
            self.complain(format!("job {job:?} was taken twice"));
        }
        let (producer, number) = job;
        let last = self.last.insert((consumer, producer), number);
        if last.is_some_and(|last| last > number) {
            self.complain(format!("client {consumer} got job {job:?} after {last:?}"));
        }
    }
}

fn parse(text: &str) -> Option<Job> {
    let (producer, number) = text.split_once('-')?;
    Some((producer.parse().ok()?, number.parse().ok()?))
}

impl Workload for Jobs {
    fn name(&self) -> &'static str {
        "jobs"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            // One client never blocks, so that the others get jobs.
            if user.number.is_multiple_of(3) || user.chance.percent(10) {
                let job = (user.number, user.done);
                let text = format!("{}-{}", job.0, job.1);
                let answer = user.call("kv.rpush", &[QUEUE, &text], None).await;
                let mut notes = lock(&self.notes);
                match answer {
                    CallResult::Reply(_) => notes.added.insert(job),
                    CallResult::Unknown => notes.maybe_added.insert(job),
                    CallResult::Refused => false,
                    CallResult::Rejected(code) => {
                        notes.complain(format!("RPUSH was rejected: {code}"));
                        false
                    }
                };
            } else {
                let answer = if user.chance.percent(90) {
                    user.call("kv.blpop", &[QUEUE, BLOCK_SECONDS], None).await
                } else {
                    user.call("kv.lpop", &[QUEUE], None).await
                };
                let mut notes = lock(&self.notes);
                match answer {
                    CallResult::Reply(reply) => notes.take(user.number, &reply),
                    CallResult::Unknown => notes.maybe_taken += 1,
                    CallResult::Refused => {}
                    CallResult::Rejected(code) => {
                        notes.complain(format!("a pop was rejected: {code}"));
                    }
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            let reply = user.insist("kv.lrange", &[QUEUE, "0", "-1"]).await;
            let Reply::Array(left) = reply else {
                return lock(&self.notes).complain(format!("{reply:?} is no list"));
            };
            let jobs = left.iter().filter_map(registers::text);
            lock(&self.notes).left = jobs.filter_map(|text| parse(&text)).collect();
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        let notes = lock(&self.notes);
        notes.broken.clone().map_or(Ok(()), Err)?;
        if let Some(job) = notes.taken.intersection(&notes.left).next() {
            return Err(format!("job {job:?} was taken, and is still there"));
        }
        let seen: BTreeSet<_> = notes.taken.union(&notes.left).copied().collect();
        let known: BTreeSet<_> = notes.added.union(&notes.maybe_added).copied().collect();
        if let Some(job) = seen.difference(&known).next() {
            return Err(format!("job {job:?} was never added"));
        }
        let lost: Vec<_> = notes.added.difference(&seen).collect();
        // An unknown outcome may have taken one job.
        if lost.len() > notes.maybe_taken {
            let taken = notes.maybe_taken;
            return Err(format!(
                "at most {taken} of these jobs can have been taken: {lost:?}"
            ));
        }
        world.counters.add("jobs taken", notes.taken.len() as u64);
        Ok(())
    }
}
