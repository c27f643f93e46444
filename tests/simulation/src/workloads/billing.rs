//! Checkouts pass billing runs at an endpoint with a rate limit, the runs end too, and no second has more attempts than the
//! limit allows. The check needs clocks that are not fast. The service is that of `outbox`, so the two cannot run together.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hostd_protocol::outbox::{Endpoint, EndpointOptions};

use super::{Boxed, CallResult, User, Workload, lock};
use crate::net::service::{Sent, TIMEOUT_MS};
use crate::world::{CLIENTS, World};

pub(super) const NUMBERS: RangeInclusive<u64> = CLIENTS + 90..=CLIENTS + 90;

const PER_SECOND: usize = 40;

/// The commands that begin a run, and its size.
const KINDS: [&str; 4] = ["bill", "job", "timers", "ordered"];
const CUSTOMERS: u64 = 120;

/// Requests of runs that one leader may send while a checkout waits. It waits for earlier checkouts too, and for a turn of each
/// flow. The next leader repeats all requests without a logged response, so the wait begins again there.
const OVERTAKING_MAX: usize = 40;

#[derive(Default)]
pub(super) struct Billing {
    /// The names of the runs that were acknowledged.
    runs: Mutex<Vec<String>>,
    /// The body of each checkout, and when it was acknowledged.
    checkouts: Mutex<Vec<(String, Duration)>>,
}

async fn add_endpoint(user: &User) {
    let endpoint = Endpoint {
        plugins: ["billing".to_owned()].into(),
        timeout_ms: TIMEOUT_MS,
        backoff_ms_max: 500,
        ..Endpoint::new("payments", vec!["http://service.invalid".into()])
    };
    let options = EndpointOptions::from_iter([(EndpointOptions::RATE, format!("{PER_SECOND}/s"))]);
    // This fails before cluster version 14. The next step tries again.
    user.client.set_endpoint_with(endpoint, options).await.ok();
}

impl Workload for Billing {
    fn name(&self) -> &'static str {
        "billing"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let Some(status) = user.client.endpoints().await.unwrap_or_default().pop() else {
                add_endpoint(&user).await;
                return user;
            };
            if status.pending < CUSTOMERS / 2 {
                let kind = KINDS[lock(&self.runs).len() % KINDS.len()];
                let (command, run) = (format!("billing.{kind}"), format!("{kind}-{}", user.done));
                let arguments = [&*run, &CUSTOMERS.to_string()];
                if let CallResult::Reply(_) = user.call(&command, &arguments, None).await {
                    user.counters.add("billing runs", 1);
                    lock(&self.runs).push(run);
                }
            }
            // It has no earlier request with its ordering key, whose retries could take any time.
            let body = format!("checkout-{}", user.done);
            if let CallResult::Reply(_) = user.call("billing.checkout", &[&body, &body], None).await
            {
                user.counters.add("checkouts", 1);
                let now = Duration::from_millis(user.time.now_ms());
                lock(&self.checkouts).push((body, now));
            }
            tokio::time::sleep(Duration::from_millis(user.chance.within(100..=400))).await;
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            loop {
                tokio::time::sleep(Duration::from_millis(200)).await;
                let endpoints = user.client.endpoints().await;
                if endpoints.is_ok_and(|all| all.iter().all(|status| status.pending == 0)) {
                    return;
                }
            }
        })
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        let sent = world.net.service.sent();
        check_rate(&sent)?;
        check_checkouts(&lock(&self.checkouts), &sent)?;
        let bodies: BTreeSet<_> = sent.iter().map(|attempt| &attempt.body).collect();
        for run in lock(&self.runs).iter() {
            let mut all = (0..CUSTOMERS).map(|customer| format!("{run}/{customer}"));
            if let Some(body) = all.find(|body| !bodies.contains(body)) {
                return Err(format!("the request {body} was never sent"));
            }
        }
        Ok(())
    }
}

fn check_rate(sent: &[Sent]) -> Result<(), String> {
    for attempts in sent.windows(PER_SECOND + 1) {
        let (first, last) = (attempts[0].at, attempts[PER_SECOND].at);
        if last < first + Duration::from_secs(1) {
            return Err(format!(
                "the rate limit is {PER_SECOND}/s, but more attempts began between {first:?} and {last:?}"
            ));
        }
    }
    Ok(())
}

fn check_checkouts(checkouts: &[(String, Duration)], sent: &[Sent]) -> Result<(), String> {
    for (body, acknowledged) in checkouts {
        let Some(own) = sent.iter().position(|attempt| attempt.body == *body) else {
            return Err(format!("the request {body} was never sent"));
        };
        let has_overtaken = |it: &&Sent| it.at > *acknowledged && it.url.ends_with("/monthly");
        let mut by_leader = BTreeMap::<u64, usize>::new();
        for attempt in sent[..own].iter().filter(has_overtaken) {
            *by_leader.entry(attempt.sender).or_default() += 1;
        }
        let count = by_leader.into_values().max().unwrap_or(0);
        if count > OVERTAKING_MAX {
            return Err(format!(
                "{body} has waited behind {count} requests of billing runs"
            ));
        }
    }
    Ok(())
}
