//! Metrics of the state on disk, and of its caches.

use std::fmt;

use hostd_machine::{CacheMetrics, StoreMetrics};

use super::page::Page;

pub(super) fn encode(store: &StoreMetrics, page: &mut Page<'_>) -> fmt::Result {
    let of_caches = |value: fn(&CacheMetrics) -> u64| {
        [
            ("rows", &store.rows),
            ("ranges", &store.ranges),
            ("blocks", &store.blocks),
        ]
        .map(|(name, cache)| ([("cache", name)], value(cache)))
    };
    page.counters(
        "cache_hits",
        "Reads that a cache of the state answered",
        of_caches(|cache| cache.hits),
    )?;
    page.counters(
        "cache_misses",
        "Reads that a cache of the state did not answer",
        of_caches(|cache| cache.misses),
    )?;
    let indexes = ([("cache", "indexes")], store.index_bytes);
    page.gauges(
        "cache_bytes",
        "Memory of a cache of the state",
        of_caches(|cache| cache.bytes).into_iter().chain([indexes]),
    )?;
    page.gauge(
        "state_runs_max",
        "Sorted runs of the range of keys that has the most",
        store.runs_max,
    )?;
    page.gauge(
        "state_garbage_bytes",
        "Replaced and deleted rows that wait for a merge, before compression",
        store.garbage_bytes,
    )?;
    page.counter(
        "state_merged_bytes",
        "Bytes that merges of runs have written",
        store.merged_bytes,
    )
}
