//! Simulates writes that arrive at a fixed rate, from clients that give up and try again.

use std::collections::VecDeque;
use std::time::Duration;

use hostd_protocol::{Command, EncodedCommands};
use tokio::time::Instant;

use super::queue::{Queue, Queued};
use super::windows::Origin;
use crate::config::ProposeLimits;

/// The machine applies 100 writes a second.
const COST_MS: u64 = 10;
const TIMEOUT_MS: u64 = 2_000;

/// Runs for 30 s. `arrivals` has the number of new writes in a millisecond. The leader does not see clients leave. Returns when each
/// write was answered in time, with the time that its last try took, and the number of those that were shed.
async fn simulate(users: u64, arrivals: impl Fn(u64) -> u64) -> (Vec<(u64, u64)>, usize) {
    let (mut queue, limits) = (Queue::default(), ProposeLimits::default());
    queue.is_open = true;
    let (mut open, mut answered, mut shed, mut sent) = (Vec::new(), Vec::new(), 0, 0);
    let (mut retries, mut abandoned) = (VecDeque::new(), Vec::new());
    let mut running: Option<(Vec<Queued>, u64)> = None;
    for now in 0..30_000 {
        let due = retries.iter().take_while(|(at, _)| *at <= now).count();
        let again = retries.drain(..due).map(|(_, tries)| tries);
        for tries in (0..arrivals(now)).map(|_| 0).chain(again) {
            sent += 1;
            let command = Command::Call {
                principal: format!("jwt:{}", sent % users).as_str().into(),
                plugin: None,
                command: "pay".into(),
                arguments: Vec::new(),
                once: None,
            };
            let (origin, encoded) = (
                Origin::of(&[&command], None),
                EncodedCommands::new(&[&command]),
            );
            let (_, answer) = queue
                .push(encoded, Vec::new(), origin.as_ref(), &limits)
                .unwrap();
            open.push((now, tries + 1, answer));
        }
        if let Some((batch, _)) = running.take_if(|it| it.1 == now) {
            queue.in_flight -= 1;
            queue.pending -= batch.len();
            queue.note_applied(
                batch.len(),
                Duration::from_millis(COST_MS) * batch.len() as u32,
            );
            for queued in batch {
                queue.windows.end(&queued.claim.unwrap(), Some(20_000_000));
                drop(queued.answer.send(Ok(super::Completed::default())));
            }
            queue
                .windows
                .entry_applied(Duration::from_millis(1), Instant::now());
            queue.release();
        }
        queue.next_batch(&limits);
        if running.is_none() {
            let batch = queue.outgoing.pop_front();
            running = batch
                .map(|it| (now + COST_MS * it.len() as u64, it))
                .map(|(end, it)| (it, end));
        }
        for (since, tries, mut answer) in std::mem::take(&mut open) {
            match answer.try_recv() {
                Ok(Ok(_)) => {
                    answered.push((now, now - since));
                    continue;
                }
                Ok(Err(_)) => shed += 1,
                Err(_) if now - since > TIMEOUT_MS => abandoned.push(answer),
                Err(_) => {
                    open.push((since, tries, answer));
                    continue;
                }
            }
            retries.extend((tries < 3).then_some((now + 100, tries)));
        }
        tokio::time::advance(Duration::from_millis(1)).await;
    }
    (answered, shed)
}

#[tokio::test(start_paused = true)]
async fn a_spike_of_writes_uses_the_capacity_and_ends_with_its_cause() {
    for (times, users) in [(3, 1), (10, 1), (3, 20), (10, 20), (10, 100_000)] {
        let (answered, _) = simulate(users, |now| {
            let rate = if (5_000..15_000).contains(&now) {
                100 * times
            } else {
                50
            };
            (now + 1) * rate / 1_000 - now * rate / 1_000
        })
        .await;
        let during = answered
            .iter()
            .filter(|it| (5_000..15_000).contains(&it.0))
            .count();
        assert!(
            during >= 900,
            "{during} at {times} times with {users} users"
        );
        let later: Vec<_> = answered.iter().filter(|it| it.0 >= 17_500).collect();
        assert!(
            later.len() >= 624 && later.iter().all(|it| it.1 <= 30),
            "{times} {users}"
        );
    }
}

#[test]
fn expensive_writes_wake_the_pacing_whose_pause_holds_back_only_clients() {
    use futures_util::FutureExt as _;

    let (mut queue, limits) = (Queue::default(), ProposeLimits::default());
    (queue.is_open, queue.is_paused) = (true, true);
    let principal = "ada".to_owned();
    let mut answers = Vec::new();
    for (command, entries) in [(Command::OpenSession { principal }, 0), (Command::Wake, 1)] {
        let (origin, encoded) = (
            Origin::of(&[&command], None),
            EncodedCommands::new(&[&command]),
        );
        answers.push(queue.push(encoded, Vec::new(), origin.as_ref(), &limits));
        queue.next_batch(&limits);
        assert_eq!(queue.in_flight, entries);
    }
    for (calls, is_busy) in [(1_000, false), (2, true)] {
        queue.note_applied(calls, Duration::from_millis(20));
        assert_eq!(queue.busy.notified().now_or_never().is_some(), is_busy);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_writes_is_not_shed() {
    for users in [1, 150] {
        let (answered, shed) = simulate(users, |now| if now == 0 { 150 } else { 0 }).await;
        assert_eq!((answered.len(), shed), (150, 0));
    }
}
