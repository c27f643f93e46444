//! One answer for many concurrent callers: the read index of linearizable reads, and the entry that logs the present
//! time. Callers that arrive while a round is under way share the next one.

use std::{future::Future, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::{messages::Refusal, refusal::stopped};

/// Asks one question in shared rounds.
pub(crate) struct Rounds<T> {
    state: Mutex<State<T>>,
}

struct State<T> {
    under_way: bool,
    waiting: Vec<oneshot::Sender<Result<T, Refusal>>>,
}

impl<T: Clone + Send + 'static> Rounds<T> {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                under_way: false,
                waiting: Vec::new(),
            }),
        })
    }

    /// The answer of a round that begins after this call. `obtain` runs a round; it is the same for all
    /// callers.
    pub(crate) async fn get<F, O>(self: &Arc<Self>, obtain: O) -> Result<T, Refusal>
    where
        O: Fn() -> F + Send + 'static,
        F: Future<Output = Result<T, Refusal>> + Send,
    {
        let (sender, receiver) = oneshot::channel();
        let first = {
            let mut state = self.state.lock();
            state.waiting.push(sender);
            !std::mem::replace(&mut state.under_way, true)
        };
        if first {
            // In a task of its own, so that it continues if the first caller gives up.
            let rounds = Task(Arc::clone(self));
            tokio::spawn(async move {
                loop {
                    // Lets callers that arrive at the same time, or call again after the last round, take part in this
                    // one.
                    tokio::task::yield_now().await;
                    let Some(waiting) = rounds.next() else { break };
                    let answer = obtain().await;
                    for sender in waiting {
                        drop(sender.send(answer.clone()));
                    }
                }
            });
        }
        receiver.await.unwrap_or_else(|_| Err(stopped()))
    }
}

/// The rounds of one task. If it panics, the waiting callers get an error, and the next caller starts a new task.
struct Task<T>(Arc<Rounds<T>>);

impl<T> Task<T> {
    /// The callers of the next round; `None` if there are none, and the task must end.
    fn next(&self) -> Option<Vec<oneshot::Sender<Result<T, Refusal>>>> {
        let mut state = self.0.state.lock();
        let waiting = std::mem::take(&mut state.waiting);
        if waiting.is_empty() {
            state.under_way = false;
            return None;
        }
        Some(waiting)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        // After a normal end, the next round may have begun already.
        if std::thread::panicking() {
            state.under_way = false;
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
        let reads = Rounds::<u64>::new();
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
}
