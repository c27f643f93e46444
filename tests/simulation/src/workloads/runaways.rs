//! Timers with endless loops are due together. An entry must run only one of them, the later ones must be delayed, and
//! another plugin's timer must not wait for them. The last check needs a cluster that loses its leader rarely.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_client::{CallError, TimerQuery, TimerStatus};

use super::{Boxed, CallResult, User, Workload, lock};
use crate::world::{CLIENTS, World};

pub(super) const NUMBER: u64 = CLIENTS + 70;

const LOOPS: usize = 7;
const POLLS: u32 = 100;
const PAUSE: Duration = Duration::from_millis(100);

/// The timers of one entry fire nanoseconds apart.
const SAME_ENTRY_NS: u64 = 1_000;
/// The backoff begins with the third failure.
const UNDELAYED: usize = 3;
const DELAY_NS_MIN: u64 = 200_000_000;

#[derive(Default)]
pub(super) struct Runaways {
    violation: Mutex<Option<&'static str>>,
}

/// What went wrong, if anything. A call that fails ends the attempt.
async fn violation(user: &User) -> Result<Option<&'static str>, CallError> {
    let ids: Vec<_> = (0..LOOPS).map(|it| format!("forever-{it}")).collect();
    let calls: Vec<_> = ids.iter().map(|id| [id.as_str(), "200"]).collect();
    let mut answers = user.pipeline("hostile.timer", &calls).await;
    answers.push(
        user.call("kv.set", &["runaways", "1", "px", "250"], None)
            .await,
    );
    if !answers.iter().all(|it| matches!(it, CallResult::Reply(_))) {
        return Ok(None);
    }
    for _ in 0..POLLS {
        tokio::time::sleep(PAUSE).await;
        let page = user.client.timers(&TimerQuery::new(None, false)).await?;
        let pending = page.timers.into_iter().filter_map(|it| match it.status {
            TimerStatus::Pending(timer) => Some(timer),
            TimerStatus::Failed(_) => None,
        });
        let pending: Vec<_> = pending.collect();
        let loops = pending.iter().filter(|it| ids.contains(&it.name));
        let loops: Vec<_> = loops.map(|it| it.due).collect();
        let [last] = loops[..] else {
            if loops.is_empty() {
                return judge_failures(user, &ids).await;
            }
            continue;
        };
        if pending
            .iter()
            .any(|it| it.plugin == "kv" && it.due < last + DELAY_NS_MIN)
        {
            return Ok(Some("a timer of kv waits behind those of a failing plugin"));
        }
    }
    Ok(None)
}

async fn judge_failures(user: &User, ids: &[String]) -> Result<Option<&'static str>, CallError> {
    let query = TimerQuery::new(Some("hostile"), true);
    let page = user.client.timers(&query).await?;
    let times = page.timers.iter().filter_map(|it| match &it.status {
        TimerStatus::Failed(timer) if ids.contains(&it.name) => Some(timer.failed),
        _ => None,
    });
    let mut times: Vec<_> = times.collect();
    times.sort_unstable();
    user.counters
        .add("endless loops of timers", times.len() as u64);
    let gaps: Vec<_> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
    Ok(if times.len() < LOOPS {
        Some("a delayed timer is lost")
    } else if gaps.iter().any(|gap| *gap < SAME_ENTRY_NS) {
        Some("one entry has run several endless loops")
    } else if gaps[UNDELAYED - 1..].iter().any(|gap| *gap < DELAY_NS_MIN) {
        Some("timers that keep failing were not delayed")
    } else {
        None
    })
}

impl Workload for Runaways {
    fn name(&self) -> &'static str {
        "runaways"
    }

    fn step(self: Arc<Self>, user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.done == 0
                && let Ok(found) = violation(&user).await
            {
                *lock(&self.violation) = found;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.violation).map_or(Ok(()), |text| Err(text.to_owned()))
    }
}
