//! Decides which runs are merged. Each reason bounds one cost: space, the runs that a read asks, or the size of a merge.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::lsm::{DISK_PAGE_BYTES, Partition, partition_bytes};

/// The limits from which a merge is due.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Urgency {
    /// Garbage in all partitions, in percent of the rows.
    garbage_percent: u64,
    /// Runs of a partition.
    runs: usize,
    /// What a partition has grown by, in [`partition_bytes`].
    growth: u64,
}

impl Urgency {
    /// For the time between checkpoints.
    pub(super) const DUE: Self = Self {
        garbage_percent: 40,
        runs: 8,
        growth: 2,
    };
    /// The same while the disk is almost full, and writers wait for the space of deleted rows.
    pub(super) const LOW_DISK: Self = Self {
        garbage_percent: 1,
        ..Self::DUE
    };
    /// If there is no such time. Checkpoints then take longer, which slows writers down.
    pub(super) const OVERDUE: Self = Self {
        garbage_percent: 55,
        runs: 16,
        growth: 4,
    };
}

/// A partition is merged once scans have wasted a step for so many of its bytes, which takes about as long as the merge.
const BYTES_FOR_EACH_STEP: u64 = 12;

/// A merge of all runs of some partitions, or of all but the first `kept` of one.
pub(super) struct Merge {
    pub(super) partitions: Range<usize>,
    pub(super) kept: usize,
    /// Size of its runs.
    pub(super) bytes: u64,
}

/// The merges of the next transaction, from the last partition to the first. They write at most `free_bytes`.
pub(super) fn plan(
    partitions: &[Arc<Partition>],
    unit: u64,
    urgency: Urgency,
    mut free_bytes: u64,
) -> Vec<Merge> {
    let size = partition_bytes(partitions, unit);
    let mut due: Vec<(Range<usize>, usize)> = Vec::new();
    let whole = |number: usize| (number..number + 1, 0);
    due.extend(most_garbage(partitions, unit, urgency).map(whole));
    let mut by_runs: Vec<_> = partitions.iter().enumerate().collect();
    by_runs.retain(|(_, partition)| partition.runs.len() > 1);
    by_runs.sort_by_key(|(_, partition)| Reverse(partition.runs.len()));
    for (number, it) in by_runs {
        let has_grown = it.live_bytes > it.runs[0].record.bytes + urgency.growth * size;
        let slows_scans = it.wasted_steps.load(Relaxed) * BYTES_FOR_EACH_STEP > it.bytes() + unit;
        if has_grown || (slows_scans && urgency != Urgency::OVERDUE) {
            due.push(whole(number));
        } else if it.runs.len() > urgency.runs {
            due.extend(older_tiers(it).map(|kept| (number..number + 1, kept)));
        }
    }
    due.extend(small_neighbours(partitions, size / 4).map(|range| (range, 0)));

    let (mut merges, mut all_bytes) = (Vec::new(), 0);
    let mut is_taken = vec![false; partitions.len()];
    for (range, kept) in due {
        if all_bytes >= 2 * size + 4 * unit || is_taken[range.clone()].contains(&true) {
            continue;
        }
        let runs = partitions[range.clone()]
            .iter()
            .flat_map(|it| &it.runs[kept..]);
        let bytes: u64 = runs.map(|run| run.record.bytes).sum();
        let live = partitions[range.clone()].iter().map(|it| it.live_bytes);
        let written_max = if kept == 0 { live.sum() } else { bytes };
        if written_max > free_bytes {
            continue;
        }
        is_taken[range.clone()].fill(true);
        free_bytes -= written_max;
        all_bytes += bytes;
        merges.push(Merge {
            partitions: range,
            kept,
            bytes,
        });
    }
    merges.sort_by_key(|merge| Reverse(merge.partitions.start));
    merges
}

/// The next merges of an erasure that has begun at `first_page`, from the last partition to the first. A partition's oldest
/// run has no tombstones, so one with a single run has nothing to erase.
pub(super) fn plan_erasure(
    partitions: &[Arc<Partition>],
    unit: u64,
    first_page: u64,
) -> Vec<Merge> {
    let bytes_max = 2 * partition_bytes(partitions, unit) + 4 * unit;
    let (mut merges, mut all_bytes) = (Vec::new(), 0);
    for (number, it) in partitions.iter().enumerate().rev() {
        if all_bytes < bytes_max && it.runs.len() > 1 && it.runs[0].record.pages.start < first_page
        {
            all_bytes += it.bytes();
            merges.push(Merge {
                partitions: number..number + 1,
                kept: 0,
                bytes: it.bytes(),
            });
        }
    }
    merges
}

/// The partitions that free the most for what they write, until the garbage is within its limit. As the limit is for all
/// together, they come to take turns, and each is merged at about twice the average.
fn most_garbage(
    partitions: &[Arc<Partition>],
    unit: u64,
    urgency: Urgency,
) -> impl Iterator<Item = usize> {
    let live: u64 = partitions.iter().map(|it| it.live_bytes).sum();
    let garbage: u64 = partitions.iter().map(|it| it.garbage_bytes()).sum();
    let mut excess = garbage.saturating_sub(live / 100 * urgency.garbage_percent + unit);
    let mut numbers: Vec<usize> = (0..partitions.len()).collect();
    numbers.retain(|number| partitions[*number].garbage_bytes() > 0);
    numbers.sort_by_cached_key(|number| {
        let it = &partitions[*number];
        Reverse((it.garbage_bytes() << 16) / (it.live_bytes + DISK_PAGE_BYTES))
    });
    numbers.into_iter().take_while(move |number| {
        let is_needed = excess > 0;
        excess = excess.saturating_sub(partitions[*number].garbage_bytes());
        is_needed
    })
}

/// How many runs stay if the newest of similar sizes are merged. The result is several times as large as each of them, so a
/// row is written again only a few times.
fn older_tiers(partition: &Partition) -> Option<usize> {
    let (mut sum, mut largest, mut kept) = (0, 0, None);
    for (number, run) in partition.runs.iter().enumerate().rev() {
        sum += run.record.bytes;
        largest = run.record.bytes.max(largest);
        if 2 * sum >= 7 * largest {
            kept = Some(number);
        }
    }
    // Runs that get smaller and smaller never form a tier.
    kept.or((partition.runs.len() > Urgency::OVERDUE.runs).then_some(Urgency::DUE.runs))
}

/// Neighbours that have less than `bytes_max` together.
fn small_neighbours(
    partitions: &[Arc<Partition>],
    bytes_max: u64,
) -> impl Iterator<Item = Range<usize>> {
    let (mut groups, mut first, mut bytes) = (Vec::new(), 0, 0);
    for (number, partition) in partitions.iter().enumerate() {
        bytes += partition.bytes();
        if bytes >= bytes_max {
            groups.push(first..number);
            (first, bytes) = (number, partition.bytes());
        }
    }
    groups.push(first..partitions.len());
    groups.into_iter().filter(|group| group.len() > 1)
}
