//! The queue and the windows together, in front of a log that the test applies.

use std::time::Duration;

use hostd_protocol::{Command, EncodedCommands};
use tokio::{sync::oneshot::Receiver, time::Instant};

use super::queue::{ProposalResult, Queue};
use super::windows::Origin;
use crate::config::ProposeLimits;

const CHEAP: u64 = 10_000;
const COSTLY: u64 = 4_000_000;

struct Log {
    queue: Queue,
    limits: ProposeLimits,
    commit: Duration,
    now: Instant,
    argument_bytes: usize,
    commands_per_write: usize,
    /// Number, fuel and answer of each write.
    writes: Vec<(u64, u64, Receiver<ProposalResult>)>,
    applied: Vec<u64>,
}

impl Log {
    fn new() -> Self {
        let mut queue = Queue::default();
        queue.is_open = true;
        Self {
            queue,
            limits: ProposeLimits::default(),
            commit: Duration::from_millis(1),
            now: Instant::now(),
            argument_bytes: 8,
            commands_per_write: 1,
            writes: Vec::new(),
            applied: Vec::new(),
        }
    }

    /// Queues writes, and returns the numbers of those that were not refused. An address stands for a visitor.
    fn send(&mut self, who: &str, count: usize, name: &str, fuel: u64) -> Vec<u64> {
        let visitor = who.parse().ok();
        let command = Command::Call {
            principal: visitor.map_or(who, |_| "default").into(),
            plugin: None,
            command: name.into(),
            arguments: vec![vec![0; self.argument_bytes].into()],
            once: None,
        };
        let origin = Origin::of(&[&command], visitor);
        let commands = vec![&command; self.commands_per_write];
        let mut numbers = Vec::new();
        for _ in 0..count {
            let (queue, encoded) = (&mut self.queue, EncodedCommands::new(&commands[..]));
            let pushed = queue.push(encoded, Vec::new(), origin.as_ref(), &self.limits);
            if let Some((number, answer)) = pushed {
                self.writes.push((number, fuel, answer));
                numbers.push(number);
            }
        }
        self.queue.next_batch(&self.limits);
        numbers
    }

    fn apply_entry(&mut self) {
        let batch = self.queue.outgoing.pop_front().expect("no write is stuck");
        self.queue.in_flight -= 1;
        self.queue.pending -= batch.len();
        for queued in batch {
            let write = self.writes.partition_point(|it| it.0 < queued.number);
            let fuel = Some(self.writes[write].1);
            self.queue.windows.end(&queued.claim.unwrap(), fuel);
            self.applied.push(queued.number);
        }
        self.queue.windows.entry_applied(self.commit, self.now);
        self.queue.release();
        self.queue.next_batch(&self.limits);
    }

    /// Applies all writes, and returns the number of entries.
    fn drain(&mut self) -> usize {
        let mut entries = 0;
        while self.queue.pending + self.queue.windows.held_commands() > 0 {
            self.apply_entry();
            entries += 1;
        }
        entries
    }

    /// The number of other writes that are applied until these cheap ones are answered.
    fn wait(&mut self, who: &str, count: usize) -> usize {
        let before = self.applied.len();
        let last = self.send(who, count, "incr", CHEAP)[count - 1];
        while !self.applied.contains(&last) {
            self.apply_entry();
        }
        self.applied.len() - before - count
    }
}

#[test]
fn a_write_waits_for_a_few_of_a_flood_which_keeps_its_order() {
    for (flooder, other, most) in [
        ("jwt:ann", "jwt:bob", 7),
        ("192.0.2.1", "192.0.2.2", 7),
        ("importer", "jwt:bob", 32),
    ] {
        let mut log = Log::new();
        log.wait(other, 1);
        let mut flood = log.send(flooder, 1_000, "sort", COSTLY);
        for _ in 0..20 {
            let waited = log.wait(other, 1);
            assert!(waited <= most, "{waited} of {flooder}");
            flood.extend(log.send(flooder, 1, "incr", CHEAP));
        }
        log.drain();
        log.applied.retain(|number| flood.contains(number));
        assert_eq!(log.applied, flood);
    }
}

#[test]
fn batches_of_an_unknown_command_do_not_open_the_window_for_a_flood() {
    let mut log = Log::new();
    log.wait("jwt:bob", 1);
    log.commands_per_write = 16;
    log.send("importer", 6, "sort", COSTLY);
    assert_eq!(log.queue.windows.held_commands(), 5 * 16);
}

#[test]
fn cheap_writes_do_not_open_the_window_for_a_flood() {
    let mut log = Log::new();
    for (cheap, costly, most) in [
        ("set", "zunionstore", 7),
        ("sort", "sort", 32),
        ("sort", "KV.Sort", 6),
    ] {
        log.send("jwt:ann", 1_000, cheap, CHEAP);
        log.drain();
        log.send("jwt:ann", 256, costly, COSTLY);
        let waited = log.wait("jwt:bob", 1);
        assert!(waited <= most, "{waited} of {costly}");
        log.drain();
    }
}

#[test]
fn a_slow_disk_does_not_open_the_window_for_a_flood() {
    let mut log = Log::new();
    log.commit = Duration::from_millis(15);
    log.wait("jwt:bob", 1);
    log.wait("jwt:ann", 1_000);
    log.send("jwt:ann", 256, "incr", COSTLY);
    assert_eq!(log.wait("jwt:bob", 1), 32);
}

#[test]
fn a_flood_of_huge_commands_pauses_for_the_backlog_of_another_user() {
    let mut log = Log::new();
    log.send("jwt:ann", 100, "spin", 100_000_000);
    log.apply_entry();
    assert!(log.wait("jwt:bob", 200) <= 2);
    log.drain();
}

#[test]
fn a_flood_of_bytes_neither_delays_others_nor_fills_their_queue() {
    let mut log = Log::new();
    log.limits.waiting_bytes_max = 8 << 20;
    log.wait("jwt:ann", 1);
    log.argument_bytes = 256 << 10;
    assert!(log.send("jwt:ann", 64, "incr", CHEAP).len() < 32);
    log.argument_bytes = 8;
    assert!(log.wait("jwt:bob", 1) <= 5);
    assert_eq!(log.send("jwt:bob", 100, "incr", CHEAP).len(), 100);
}

#[test]
fn a_flood_of_cheap_writes_shares_one_entry() {
    for (who, other, count, commit_ms) in [
        ("app", "jwt:bob", 2_000, 1),
        ("jwt:ann", "jwt:bob", 32, 1),
        ("jwt:ann", "jwt:bob", 100, 100),
        ("jwt:ann", "jwt:ann", 256, 15),
    ] {
        let mut log = Log::new();
        log.commit = Duration::from_millis(commit_ms);
        for who in [other, who, who] {
            log.wait(who, 1);
        }
        log.send(who, count, "incr", CHEAP);
        assert_eq!(log.drain(), 1, "{count} of {who}");
    }
}

#[test]
fn a_service_may_flood_once_all_others_are_forgotten() {
    let mut log = Log::new();
    log.wait("jwt:bob", 1);
    for _ in 0..7 {
        log.now += Duration::from_secs(10);
        log.wait("importer", 1);
    }
    log.send("importer", 1_000, "sort", COSTLY);
    assert_eq!(log.drain(), 1);
}

#[test]
fn cancelled_writes_of_a_flood_never_run_and_free_the_window() {
    let mut log = Log::new();
    let first = log.send("jwt:bob", 1, "incr", CHEAP)[0];
    let flood = log.send("jwt:ann", 20, "sort", COSTLY);
    assert!(!log.queue.withdraw(first), "it is under way");
    // One that is held, one that was admitted at once, and the one that took its place.
    for number in [flood[10], flood[0], flood[4]] {
        assert!(log.queue.withdraw(number));
        assert!(!log.queue.is_waiting(number));
    }
    log.writes.drain(1..20);
    log.drain();
    assert_eq!(log.applied, [first, flood[19]]);
}
