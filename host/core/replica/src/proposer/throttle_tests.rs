//! The queue with its throttle, in simulated time, under clients that write again as soon as they are answered.

use std::{collections::VecDeque, time::Duration};

use hostd_protocol::{Command, EncodedCommands};
use tokio::{sync::oneshot::Receiver, time::Instant};

use super::{
    queue::{ProposalResult, Queue},
    windows::Origin,
};
use crate::{config::ProposeLimits, types::Overlay};

const CHECKPOINT_BYTES: u64 = 32 << 20;
const COMMIT: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Load {
    queue: Queue,
    limits: ProposeLimits,
    clients: usize,
    /// What each write changes.
    write_bytes: u64,
    open: VecDeque<(Instant, Receiver<ProposalResult>)>,
    overlay_bytes: u64,
    longest_wait: Duration,
}

impl Load {
    /// A load at the moment when the next checkpoint is due, and the disk is still busy.
    async fn behind(clients: usize, write_bytes: u64) -> Self {
        let mut load = Self {
            clients,
            write_bytes,
            ..Self::default()
        };
        load.queue.is_open = true;
        load.run(COMMIT).await;
        load.overlay_bytes = CHECKPOINT_BYTES;
        load.queue
            .throttle
            .begin(CHECKPOINT_BYTES, CHECKPOINT_BYTES, Instant::now());
        load
    }

    /// Returns the bytes that were changed in this time.
    async fn run(&mut self, time: Duration) -> u64 {
        let command = Command::OpenSession {
            principal: "shop".into(),
        };
        let origin = Origin::of(&[&command], None);
        let (end, before) = (Instant::now() + time, self.overlay_bytes);
        while Instant::now() < end {
            let (queue, begun) = (&mut self.queue, Instant::now());
            while self.open.len() < self.clients {
                let encoded = EncodedCommands::new(&[&command]);
                let pushed = queue.push(encoded, Vec::new(), origin.as_ref(), &self.limits);
                self.open
                    .push_back((begun, pushed.expect("no write is refused").1));
            }
            queue.next_batch(&self.limits);
            tokio::time::advance(COMMIT).await;
            self.longest_wait = self.longest_wait.max(self.open[0].0.elapsed());
            let Some(batch) = queue.outgoing.pop_front() else {
                continue;
            };
            self.open.drain(..batch.len());
            let added_bytes = batch.len() as u64 * self.write_bytes;
            self.overlay_bytes += added_bytes;
            let overlay = Overlay {
                bytes: self.overlay_bytes,
                added_bytes,
            };
            let logged_bytes = batch.iter().map(|it| it.commands.size_bytes()).sum();
            queue.throttle.set_overlay(overlay.bytes, Instant::now());
            queue.throttle.charge(logged_bytes, overlay, begun);
            (queue.in_flight, queue.client_entries) = (0, 0);
            queue.pending -= batch.len();
        }
        self.overlay_bytes - before
    }
}

#[tokio::test(start_paused = true)]
async fn writers_slow_down_gradually_until_the_disk_has_caught_up() {
    let mut load = Load::behind(100, 5_000).await;
    let mut last = u64::MAX;
    for _ in 0..5 {
        let changed = load.run(Duration::from_secs(1)).await;
        assert!((1 << 20..last).contains(&changed), "{changed} after {last}");
        last = changed;
    }
    assert!(load.overlay_bytes <= 2 * CHECKPOINT_BYTES);
    load.queue.throttle.end();
    assert_eq!(load.run(COMMIT).await, 100 * 5_000);
}

#[tokio::test(start_paused = true)]
async fn no_write_waits_a_second_for_a_checkpoint_of_five() {
    for (clients, write_bytes) in [(1, 4 << 20), (50, 100_000), (4_096, 1_000)] {
        let mut load = Load::behind(clients, write_bytes).await;
        load.run(Duration::from_secs(5)).await;
        assert!(load.longest_wait < Duration::from_secs(1), "{clients}");
    }
}

#[tokio::test(start_paused = true)]
async fn small_commands_with_large_changes_stay_bounded_and_timers_overtake_them() {
    let mut load = Load::behind(2_000, 100_000).await;
    load.run(Duration::from_mins(1)).await;
    assert!(load.overlay_bytes < 9 * CHECKPOINT_BYTES / 2);

    let wake = EncodedCommands::new(&[&Command::Wake]);
    let (number, _answer) = load
        .queue
        .push(wake, Vec::new(), None, &load.limits)
        .unwrap();
    load.queue.next_batch(&load.limits);
    assert!(!load.queue.is_waiting(number));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_throttled_before_the_next_checkpoint_is_full() {
    let mut load = Load::behind(100, 1_000).await;
    load.queue.throttle.end();
    load.overlay_bytes = 0;
    load.queue
        .throttle
        .begin(CHECKPOINT_BYTES, 0, Instant::now());
    assert_eq!(load.run(300 * COMMIT).await, 300 * 100 * 1_000);
}
