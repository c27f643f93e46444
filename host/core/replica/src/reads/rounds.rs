//! One answer for many concurrent callers: the read index of linearizable reads, and the entry that logs the present
//! time. Callers that arrive while a round is under way share the next one. Where rounds are slow, as between distant
//! nodes, the next one may begin before that ends: a read then takes one round trip, not two.

use std::{future::Future, sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use crate::{messages::Refusal, refusal::stopped};

/// Shorter rounds do not overlap: timers are too coarse for it.
const OVERLAP_FROM: Duration = Duration::from_millis(2);

/// The longest pause before the next round, unless as many are under way as may be.
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// Asks one question in shared rounds.
pub(crate) struct Rounds<T> {
    state: Mutex<State<T>>,
    /// The most rounds that are under way at once.
    at_once_max: u32,
}

struct State<T> {
    has_task: bool,
    waiting: Vec<oneshot::Sender<Result<T, Refusal>>>,
    /// How long the last round took.
    took: Duration,
}

impl<T: Clone + Send + 'static> Rounds<T> {
    pub(crate) fn new(at_once_max: u32) -> Arc<Self> {
        let state = Mutex::new(State {
            has_task: false,
            waiting: Vec::new(),
            took: Duration::ZERO,
        });
        Arc::new(Self { state, at_once_max })
    }

    /// The answer of a round that begins after this call. `obtain` runs a round; it is the same for all
    /// callers.
    pub(crate) async fn get<F, O>(self: &Arc<Self>, obtain: O) -> Result<T, Refusal>
    where
        O: Fn() -> F + Send + 'static,
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        let first = {
            let mut state = self.state.lock();
            state.waiting.push(sender);
            !std::mem::replace(&mut state.has_task, true)
        };
        if first {
            // In a task of its own, so that it continues if the first caller gives up.
            tokio::spawn(Task(Arc::clone(self)).run(obtain));
        }
        receiver.await.unwrap_or_else(|_| Err(stopped()))
    }
}

/// The rounds of one task. If it panics, the waiting callers get an error, and the next caller starts a new task.
struct Task<T>(Arc<Rounds<T>>);

impl<T: Clone> Task<T> {
    /// Runs rounds until nobody waits.
    async fn run<F: Future<Output = Result<T, Refusal>>>(self, obtain: impl Fn() -> F) {
        let Rounds { state, at_once_max } = &*self.0;
        let mut under_way = FuturesUnordered::new();
        loop {
            // Lets callers that arrive at the same time, or call again after the last round, take part in this one.
            tokio::task::yield_now().await;
            let (waiting, took) = {
                let mut state = state.lock();
                if state.waiting.is_empty() && under_way.is_empty() {
                    state.has_task = false;
                    return;
                }
                (std::mem::take(&mut state.waiting), state.took)
            };
            if !waiting.is_empty() {
                let (round, begun) = (obtain(), Instant::now());
                under_way.push(async move {
                    let answer = round.await;
                    for sender in waiting {
                        drop(sender.send(answer.clone()));
                    }
                    state.lock().took = begun.elapsed();
                });
            }
            if took >= OVERLAP_FROM && under_way.len() < *at_once_max as usize {
                // Spreads the rounds over a round trip. One that hangs must not make the next pause long.
                let pause = (took / *at_once_max).min(PAUSE_MAX);
                let _ = timeout(pause, under_way.next()).await;
            } else {
                under_way.next().await;
            }
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        // After a normal end, the next round may have begun already.
        if std::thread::panicking() {
            state.has_task = false;
            state.waiting.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn questions_during_a_round_share_the_next_one() {
        let reads = Rounds::<u64>::new(1);
        let rounds = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let request = || {
            let (reads, rounds, gate) =
                (Arc::clone(&reads), Arc::clone(&rounds), Arc::clone(&gate));
            tokio::spawn(async move {
                reads
                    .get(move || {
                        let (rounds, gate) = (Arc::clone(&rounds), Arc::clone(&gate));
                        async move {
                            let round = rounds.fetch_add(1, Ordering::SeqCst) + 1;
                            gate.acquire().await.unwrap().forget();
                            Ok(round)
                        }
                    })
                    .await
                    .unwrap()
            })
        };
        let first = request();
        while rounds.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..10).map(|_| request()).collect();
        while reads.state.lock().waiting.len() < 10 {
            tokio::task::yield_now().await;
        }
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), 1);
        for question in later {
            assert_eq!(question.await.unwrap(), 2);
        }
        gate.add_permits(1);
        assert_eq!(request().await.unwrap(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_rounds_overlap_and_each_begins_after_its_callers() {
        const ROUND_TRIP: Duration = Duration::from_millis(32);
        let reads = Rounds::<Instant>::new(16);
        let read = |delay| {
            let reads = Arc::clone(&reads);
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                let asked = Instant::now();
                let round = || async {
                    let begun = Instant::now();
                    tokio::time::sleep(ROUND_TRIP).await;
                    Ok(begun)
                };
                assert!(reads.get(round).await.unwrap() >= asked);
                asked.elapsed()
            })
        };
        assert_eq!(read(0).await.unwrap(), ROUND_TRIP);
        for read in (0..100).map(read).collect::<Vec<_>>() {
            let took = read.await.unwrap();
            assert!(took < ROUND_TRIP * 5 / 4, "{took:?}");
        }
    }
}
