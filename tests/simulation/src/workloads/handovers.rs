//! A client of the Redis protocol pushes to a list on which another client of the same node is blocked. That one is served
//! before the push is answered, so the pusher's next command finds the list empty.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use redis_protocol::resp2::types::OwnedFrame;
use tokio::io::DuplexStream;
use tokio::time::{Instant, sleep};

use super::resp::{authenticate, converse, encode};
use super::{Boxed, User, Workload, lock};
use crate::net::Local;
use crate::world::World;

/// A node holds the reply to a push for at most twice this time. So it has not given up on one that it answers sooner, even
/// if its clock runs fast.
const PROMPT: Duration = Duration::from_millis(250);

pub(super) struct Handovers {
    ports: Local,
    broken: Mutex<Option<String>>,
}

impl Handovers {
    pub(super) fn new(ports: Local) -> Self {
        Self {
            ports,
            broken: Mutex::default(),
        }
    }

    /// The length of the list right after the push. `None` if a fault has disturbed the handover.
    async fn hand_over(&self, node: u64, list: &str) -> Option<i64> {
        let (worker, producer) = (self.ports.connect(node)?, self.ports.connect(node)?);
        let mut worker = authenticate(worker).await?;
        let mut producer = authenticate(producer).await?;
        // A worker of an earlier step may still be there, and would be taken for this one.
        (!has_blocked_client(&mut producer).await?).then_some(())?;
        converse(&mut worker, &encode(&["BLPOP", list, "3"]), 0).await;
        let mut looks = 0..20;
        while !has_blocked_client(&mut producer).await? {
            looks.next()?;
            sleep(Duration::from_millis(50)).await;
        }
        let begun = Instant::now();
        number(&mut producer, &["RPUSH", list, "job"]).await?;
        (begun.elapsed() < PROMPT).then_some(())?;
        let length = number(&mut producer, &["LLEN", list]).await?;
        let served = converse(&mut worker, &[], 1).await;
        matches!(served[..], [OwnedFrame::Array(_)]).then_some(length)
    }
}

async fn has_blocked_client(connection: &mut DuplexStream) -> Option<bool> {
    match &converse(connection, &encode(&["INFO", "clients"]), 1).await[..] {
        [OwnedFrame::BulkString(info)] => {
            Some(!String::from_utf8_lossy(info).contains("blocked_clients:0"))
        }
        _ => None,
    }
}

async fn number(connection: &mut DuplexStream, command: &[&str]) -> Option<i64> {
    match converse(connection, &encode(command), 1).await[..] {
        [OwnedFrame::Integer(number)] => Some(number),
        _ => None,
    }
}

impl Workload for Handovers {
    fn name(&self) -> &'static str {
        "handovers"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let list = format!("handover-{}", user.done);
            match self.hand_over(user.chance.below(u64::MAX), &list).await {
                None => {}
                Some(0) => user.counters.add("elements handed over", 1),
                Some(_) => {
                    let text = format!("a push to {list} was answered before the blocked client");
                    lock(&self.broken).get_or_insert(text);
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)
    }
}
