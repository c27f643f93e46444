//! A fair queue for long queries. A few run at a time, and clients take turns: one that sends a thousand, over
//! however many connections, does not delay another one by more than one query.
//!
//! Each waiting query belongs to a round; a client has one query in each round (start-time fair queueing, Goyal, Vin
//! and Cheng, 1996, with equal costs).
//!
//! It must not know what a query does.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use hostd_gateway::ClientKey;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The queue. Clones are the same one.
#[derive(Clone, Debug)]
pub(crate) struct FairQueue(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// Free turns.
    free: usize,
    /// The round of the query that began last.
    round: u64,
    /// Number of queries that had to wait, which orders them within a round.
    asked: u64,
    waiting: BTreeMap<(u64, u64), oneshot::Sender<Turn>>,
    /// For each client that waits, the round of its last query.
    last: HashMap<ClientKey, u64>,
}

/// The right to run a query, until it is dropped.
#[derive(Debug)]
pub(crate) struct Turn(FairQueue);

impl FairQueue {
    pub(crate) fn new(at_once: usize) -> Self {
        Self(Arc::new(Mutex::new(State {
            free: at_once,
            round: 0,
            asked: 0,
            waiting: BTreeMap::new(),
            last: HashMap::new(),
        })))
    }

    /// Waits for the turn of a client. Dropping the future leaves the queue.
    pub(crate) async fn take(&self, client: ClientKey) -> Turn {
        let turn = {
            let mut state = self.0.lock();
            if state.free > 0 {
                state.free -= 1;
                return Turn(self.clone());
            }
            let last = state.last.get(&client).copied().unwrap_or(0);
            let round = state.round.max(last) + 1;
            state.last.insert(client, round);
            state.asked += 1;
            let place = (round, state.asked);
            let (sender, turn) = oneshot::channel();
            state.waiting.insert(place, sender);
            turn
        };
        turn.await.unwrap_or_else(|_| Turn(self.clone()))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        // Skips queries whose client does not wait any more.
        while let Some(((round, _), next)) = state.waiting.pop_first() {
            state.round = round;
            if next.is_closed() {
                continue;
            }
            state.last.retain(|_, last| *last > round);
            drop(state);
            // If the receiver was dropped in this moment, dropping the turn passes it on.
            drop(next.send(Turn(self.0.clone())));
            return;
        }
        state.last.clear();
        state.free += 1;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn client(last: u8) -> ClientKey {
        ClientKey::Network([192, 0, 2, last].into())
    }

    #[tokio::test]
    async fn clients_take_turns_however_much_one_asks_for() {
        let fair_queue = FairQueue::new(1);
        let mut running = fair_queue.take(client(1)).await;
        let mut waiting = Vec::new();
        let mut ask = |last| {
            let mut turn = Box::pin(fair_queue.take(client(last)));
            assert!((&mut turn).now_or_never().is_none());
            waiting.push((last, turn));
        };
        [1, 1, 1, 1, 2, 3, 2].into_iter().for_each(&mut ask);
        let mut order = Vec::new();
        while !waiting.is_empty() {
            drop(running);
            let next = waiting
                .iter_mut()
                .enumerate()
                .find_map(|(place, (_, turn))| Some((place, turn.now_or_never()?)));
            let (place, turn) = next.expect("a query has the turn");
            order.push(waiting.remove(place).0);
            running = turn;
        }
        assert_eq!(order, [1, 2, 3, 1, 2, 1, 1]);
    }

    #[tokio::test]
    async fn a_cancelled_query_takes_no_turn() {
        let fair_queue = FairQueue::new(1);
        let running = fair_queue.take(client(1)).await;
        let mut first = Box::pin(fair_queue.take(client(2)));
        let mut second = Box::pin(fair_queue.take(client(3)));
        assert!((&mut first).now_or_never().is_none());
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        drop(running);
        drop(second.await);
        assert_eq!(fair_queue.0.lock().free, 1);
        assert!(fair_queue.0.lock().last.is_empty());
    }
}
