//! The fuel budget of live queries. A connection that has run queries pauses before its next update, and skips the states
//! in between. The connections of one client share a budget, and each pauses in proportion to its own runs, so that one with
//! cheap queries hardly notices another with expensive ones. It must not know what a query does.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use hostd_gateway::ClientKey;
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

/// A client gets one unit of fuel in this time: about a quarter of a core.
const NS_PER_FUEL: u64 = 4;

/// What a run costs besides the plugin's code.
pub(super) const RUN_FUEL: u64 = 30_000;

/// A connection that has been quiet may use its budget of so much time at once.
const BURST: Duration = Duration::from_millis(20);

/// The longest pause. Longer ones would look like a query that has stopped.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The budgets of all clients. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Budgets(Arc<Mutex<BTreeMap<ClientKey, Budget>>>);

#[derive(Default)]
struct Budget {
    connections: usize,
    /// When the pauses of its connections end.
    pauses: BinaryHeap<Reverse<Instant>>,
}

/// One connection's use of its client's budget.
pub(super) struct Throttle {
    budgets: Budgets,
    client: ClientKey,
    /// Until when the budget pays for its earlier runs.
    paid: Instant,
}

impl Throttle {
    pub(super) fn new(budgets: &Budgets, client: ClientKey) -> Self {
        let mut all = budgets.0.lock();
        all.entry(client.clone()).or_default().connections += 1;
        Self {
            budgets: budgets.clone(),
            client,
            paid: Instant::now(),
        }
    }

    /// Until when the connection must pause, if it must.
    pub(super) fn pause(&self) -> Option<Instant> {
        (self.paid > Instant::now() + BURST).then(|| self.paid - BURST)
    }

    pub(super) fn spend(&mut self, fuel: u64) {
        if fuel == 0 {
            return;
        }
        let (now, mut all) = (Instant::now(), self.budgets.0.lock());
        let pauses = &mut all.entry(self.client.clone()).or_default().pauses;
        while pauses.peek().is_some_and(|Reverse(end)| *end <= now) {
            pauses.pop();
        }
        let sharing = pauses.len() as u64 + 1;
        let cost = Duration::from_nanos(fuel.saturating_mul(NS_PER_FUEL * sharing));
        self.paid = self.paid.max(now) + cost.min(PAUSE_MAX);
        pauses.extend(self.pause().map(Reverse));
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        let mut all = self.budgets.0.lock();
        let budget = all.entry(self.client.clone()).or_default();
        budget.connections -= 1;
        if budget.connections == 0 {
            all.remove(&self.client);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fuel for a second.
    const SECOND: u64 = 1_000_000_000 / NS_PER_FUEL;

    #[tokio::test(start_paused = true)]
    async fn connections_of_a_client_share_its_budget_by_their_own_costs() {
        let budgets = Budgets::default();
        let of = |user: &str| Throttle::new(&budgets, ClientKey::EndUser(user.into()));
        let pause_after = |throttle: &mut Throttle, fuel| {
            throttle.spend(fuel);
            Some(throttle.pause()? + BURST - Instant::now())
        };
        let (mut first, mut second, mut cheap) = (of("alice"), of("alice"), of("alice"));
        let mut other = of("bob");
        assert_eq!(
            pause_after(&mut first, SECOND),
            Some(Duration::from_secs(1))
        );
        assert_eq!(
            pause_after(&mut second, SECOND),
            Some(Duration::from_secs(2))
        );
        assert_eq!(pause_after(&mut cheap, RUN_FUEL), None);
        assert_eq!(
            pause_after(&mut other, SECOND),
            Some(Duration::from_secs(1))
        );

        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(second.pause(), None);
        assert_eq!(
            pause_after(&mut second, SECOND),
            Some(Duration::from_secs(1))
        );
        drop((first, second, cheap, other));
        assert!(budgets.0.lock().is_empty());
    }
}
