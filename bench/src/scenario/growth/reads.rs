//! What reads and scans cost a node, with empty caches and with filled ones.

use std::ops::{Range, RangeInclusive};

use anyhow::{Result, ensure};

use super::orders::Orders;
use crate::cpu::Threads;
use crate::usage::Usage;

/// How often the calls are repeated with filled caches.
const WARM_PASSES: u64 = 10;

/// Larger states get no more calls, so that their rows still fit into the caches.
const ORDERS_MAX: u64 = 2_000_000;

/// One kind of read.
struct Read {
    name: &'static str,
    /// The call, without its last argument: a random one of `numbers`.
    command: &'static str,
    numbers: Range<u64>,
    calls: u64,
    /// Bounds of the rows that a call finds on average.
    found: RangeInclusive<u64>,
}

/// Measures a node that has just started. Returns names and values, always in the same order.
pub(super) async fn measure(orders: Orders, pid: u32) -> Result<Vec<(String, f64)>> {
    let (reads, mut figures) = (reads(orders), Vec::new());
    for (caches, passes) in [("cold", 1), ("warm", WARM_PASSES)] {
        for (kind, read) in (0u64..).zip(&reads) {
            let seeds = (kind << 32)..(kind << 32) + read.calls;
            let (before, threads) = (Usage::of(&[pid])?, Threads::of(pid)?);
            let found = orders.read(read.command, seeds, passes, read.numbers.clone());
            let found = found.await? as u64;
            let cpu_us = 1e6 * Threads::of(pid)?.seconds_since(&threads);
            let bytes = Usage::of(&[pid])?.since(before).read_bytes as f64;
            let (name, calls) = (read.name, passes * read.calls);
            ensure!(
                (calls * read.found.start()..=calls * read.found.end()).contains(&found),
                "{calls} reads of {name} found {found} rows"
            );
            figures.push((format!("{name}, {caches}: CPU, µs"), cpu_us / calls as f64));
            figures.push((
                format!("{name}, {caches}: bytes read"),
                bytes / calls as f64,
            ));
        }
    }
    Ok(figures)
}

/// A read brings its row's neighbours into the caches too. So each kind has few calls, and leaves most of the state cold.
fn reads(orders: Orders) -> [Read; 7] {
    let (all, customers) = (orders.count, orders.customers());
    [
        // First, so that it pays for the start of the plugin.
        ("nothing", "repeat", 0..1, 400, 0..=0),
        ("a row", "find", 0..all, 400, 1..=1),
        ("10 rows by an index", "bought", 0..customers, 4_000, 1..=40),
        ("a scan of 20 rows", "browse 20", 0..all, 2_000, 1..=20),
        (
            "a scan of 1 000 rows",
            "browse 1000",
            0..all,
            30_000,
            1..=1_000,
        ),
        (
            "a scan of 1 000 keys",
            "tally 1000",
            0..all,
            30_000,
            1..=1_000,
        ),
        ("an absent row", "find", all..2 * all, 400, 0..=0),
    ]
    .map(|(name, command, numbers, orders_per_call, found)| Read {
        name,
        command,
        numbers,
        calls: all.min(ORDERS_MAX).div_ceil(orders_per_call),
        found,
    })
}
