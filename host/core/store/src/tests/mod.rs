//! Compares the store with a map, and measures what it writes and keeps.

mod crashes;
mod disk;
mod erasure;
mod format1;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;
use redb::backends::InMemoryBackend;

use crate::Position;
use crate::cache::ranges::RangeCache;
use crate::lsm::{Caching, DISK_PAGE_BYTES, KeyRange};
use crate::*;

type Model = BTreeMap<Key, Value>;

thread_local! {
    /// Makes the merges of this thread alter values, as a bug would.
    static MERGES_ALTER: Cell<bool> = const { Cell::new(false) };
}

/// What a merge writes for an entry or a large value.
pub(crate) fn copied(bytes: &[u8]) -> Vec<u8> {
    let mut copy = bytes.to_vec();
    *copy.last_mut().unwrap() ^= u8::from(MERGES_ALTER.get());
    copy
}

struct State {
    store: Store,
    model: Model,
    random: Pcg64,
    index: u64,
}

fn key(number: u32) -> Key {
    // Some keys are prefixes of others.
    Table::Data.key(&[&(number / 2).to_be_bytes(), &[0][..number as usize % 2]])
}

impl State {
    fn new(unit_bytes: u64) -> Self {
        let options = StoreOptions {
            unit_bytes,
            ..StoreOptions::default()
        };
        Self {
            store: Store::open(InMemoryBackend::new(), options).unwrap(),
            model: Model::new(),
            random: Pcg64::seed_from_u64(5),
            index: 0,
        }
    }

    fn below(&mut self, end: u32) -> u32 {
        self.random.next_u32() % end
    }

    fn some_below(&mut self, count: u32, end: u32) -> Vec<u32> {
        (0..count).map(|_| self.below(end)).collect()
    }

    /// Makes a checkpoint in which these rows get random values of a size, or are removed.
    fn write(&mut self, numbers: impl IntoIterator<Item = u32>, value_bytes: Option<usize>) {
        self.index += 1;
        let (index, mut layers) = (self.index, Layers::new(self.store.base()));
        for number in numbers {
            let value = value_bytes.map(|bytes| {
                let mut value = vec![0; bytes];
                self.random.fill_bytes(&mut value);
                Value::from(value)
            });
            match &value {
                Some(value) => self.model.insert(key(number), value.clone()),
                None => self.model.remove(&key(number)),
            };
            layers.set(key(number), value, Revision::start_of(index));
        }
        let position = Position { term: 1, index };
        let job = FlushJob::new(&self.store, &mut layers, position, None);
        job.run().unwrap();
    }

    fn settle(&self) {
        let mut maintenance = Maintenance::new(&self.store);
        assert!((0..1_000).any(|_| !maintenance.step().unwrap()));
    }

    fn written_bytes(&self) -> u64 {
        self.store.writer().tree().pages.next.load(Relaxed) * DISK_PAGE_BYTES
    }

    fn used_bytes(&self) -> u64 {
        self.store.writer().used_bytes().unwrap()
    }

    /// Checks reads of all kinds against a model.
    fn assert_same(&mut self, (base, checkpoint): &(Arc<Base>, Checkpoint), model: &Model) {
        let (mut digest, mut rows) = (StateDigest::default(), Model::new());
        for (key, row) in base.rows(&[], None).map(Result::unwrap) {
            digest.add(&row.hash(&key));
            rows.insert(key, row.value);
        }
        assert!(rows == *model && digest.to_bytes() == checkpoint.digest);
        let layers = Layers::new(Arc::clone(base));
        for turn in 0..20 {
            let first = self.below(KEYS);
            let (start, end) = (key(first), key(first + self.below(KEYS / 4)));
            let stored = base.tree.load().get(&start).unwrap();
            let value = stored.map(|row| row.read().unwrap().value);
            assert_eq!(value.as_ref(), model.get(&start));
            let span = Span {
                reverse: turn % 2 == 0,
                ..Span::new(&start, &end)
            };
            let mut found: Vec<_> = layers.rows(span).unwrap().map(Result::unwrap).collect();
            if span.reverse {
                found.reverse();
            }
            let found = found.iter().map(|(key, row)| (key, &row.value));
            assert!(found.eq(model.range(start..end)));
        }
    }
}

const KEYS: u32 = 2_000;

#[test]
fn each_checkpoint_keeps_its_rows_through_merges() {
    let mut state = State::new(1 << 10);
    let mut maintenance = Maintenance::new(&state.store);
    let mut old = (state.store.retained.newest(), Model::new());
    state.write(0..KEYS, Some(150));
    for round in 0..70 {
        let first = state.below(KEYS);
        let (numbers, value_bytes) = match state.below(8) {
            0 => ((first..first + 300).collect(), None),
            1 => ((first..first + 300).collect(), Some(70)),
            2 => (state.some_below(40, KEYS), None),
            3 => (state.some_below(1, KEYS), Some(9_000)),
            4 => (state.some_below(20, KEYS), Some(0)),
            _ => (state.some_below(30, KEYS), Some(100)),
        };
        state.write(numbers, value_bytes);
        for _ in 0..state.below(4) {
            maintenance.step().unwrap();
        }
        let new = (state.store.retained.newest(), state.model.clone());
        state.assert_same(&new.0, &new.1);
        if round % 10 == 0 {
            state.assert_same(&old.0, &old.1);
            old = new;
        }
    }
    assert!(state.store.base().metrics().merged_bytes > 0);
}

#[test]
fn cached_ranges_have_the_rows_of_their_checkpoint() {
    const ROWS: u32 = 400;
    let mut state = State::new(4 << 10);
    let mut maintenance = Maintenance::new(&state.store);
    state.write((0..ROWS).filter(|number| number % 100 < 50), Some(100));
    for round in 0..40 {
        let old = (state.store.base(), state.model.clone());
        let first = state.below(ROWS);
        match round % 8 {
            0 => state.write(first..first + 150, None),
            1 | 2 => state.write(first..first + 70, Some(200)),
            3 => state.write([first], Some(9_000)),
            4 | 5 => state.write([first], None),
            _ => state.write([first], Some(0)),
        }
        let new = (state.store.base(), state.model.clone());
        for first in 0..ROWS {
            if first == ROWS / 2 {
                maintenance.step().unwrap();
            }
            let (base, model) = if state.below(10) == 0 { &old } else { &new };
            let (start, end) = (key(first), key(first + state.below(12)));
            if state.below(4) > 0 {
                continue;
            }
            let reverse = state.below(2) == 0;
            let keys = KeyRange {
                reverse,
                caching: Caching::Use,
                ..KeyRange::bulk(&start, Some(&end[..]))
            };
            let mut expected: Vec<_> = model.range(start..end).collect();
            if !reverse {
                expected.reverse();
            }
            for item in base.scan(keys) {
                let (key, stored) = item.unwrap();
                assert_eq!(Some((&key, &stored.read().unwrap().value)), expected.pop());
            }
            assert!(expected.is_empty());
        }
    }
    let metrics = state.store.base().metrics();
    assert!(metrics.ranges.hits > 1_000, "{metrics:?}");
}

#[test]
fn a_checkpoint_drops_only_the_cached_ranges_that_it_changes() {
    let mut state = State::new(1 << 20);
    // A range ends before a large value.
    state.write([0, 20], Some(9_000));
    let tree = state.store.writer().tree();
    for (changed, stays) in [(9, true), (10, false), (19, false), (20, true)] {
        let old = RangeCache::new(1 << 10);
        let cached = (0..1_000).find_map(|_| old.miss(&key(10), false, &tree).unwrap());
        assert_eq!(cached.unwrap().keys, key(10)..key(20));
        let new = old.followed_by(&[(key(changed), None)], 1 << 10);
        assert_eq!((new.metrics().bytes > 0, old.metrics().bytes), (stays, 0));
    }
}

#[test]
fn cached_ranges_stay_within_their_memory() {
    let mut state = State::new(1 << 20);
    state.write(0..500, Some(200));
    let (base, cache) = (state.store.base(), RangeCache::new(20_000));
    for number in (0..500).chain(0..500) {
        let first = cache
            .scan(KeyRange::bulk(&key(number), None), &base.tree)
            .next();
        assert_eq!(first.unwrap().unwrap().0, key(number));
        assert!(cache.metrics().bytes <= 20_000);
    }
    assert!(cache.metrics().hits > 500);
}

#[test]
fn writes_and_space_follow_the_changes() {
    const ROWS: u32 = 8_000;
    const DATA_BYTES: u64 = ROWS as u64 * 305;
    // Without maintenance, checkpoints merge, and leave more garbage.
    for (is_maintained, percent) in [(true, 200), (false, 225)] {
        let mut state = State::new(16 << 10);
        state.write(0..ROWS, Some(300));
        let before = state.written_bytes();
        for _ in 0..16 {
            let numbers = state.some_below(ROWS / 8, ROWS);
            state.write(numbers, Some(300));
            if is_maintained {
                state.settle();
            }
        }
        // What a checkpoint has merged stays until the next one, because the one before is still being read.
        state.write([], None);
        let most = state.used_bytes();
        let each = (state.written_bytes() - before) / u64::from(2 * ROWS);
        assert!(each < 1_200, "an update wrote {each} bytes");
        assert!(most < DATA_BYTES * percent / 100, "{most} for {DATA_BYTES}");
        state.write((0..ROWS).filter(|number| number % 10 != 0), None);
        state.settle();
        let left = state.used_bytes();
        assert!(
            left < DATA_BYTES / 10 * 3,
            "{left} bytes are left of {most}"
        );
    }
}

#[test]
fn rows_that_commands_read_count_once_towards_a_replay() {
    const LIMIT: u64 = 400 << 10;
    let mut state = State::new(1 << 20);
    state.write(0..1_000, Some(1_000));
    let mut layers = Layers::new(state.store.base());
    let is_over = |layers: &Layers, numbers: std::ops::Range<u32>| {
        numbers.for_each(|number| drop(layers.get(&key(number)).unwrap()));
        layers.snapshot().replay_reads_over(LIMIT)
    };
    assert!(!is_over(&layers.snapshot(), 0..1_000), "a query");
    assert!(!is_over(&layers, 1_000..2_000), "absent rows");
    assert!((0..10).all(|_| !is_over(&layers, 0..30)), "the same rows");
    assert!(is_over(&layers, 30..1_000), "although they are cached");
    assert!(!layers.replay_reads_over(2 * LIMIT), "a small state");
    layers.freeze();
    assert!(!layers.replay_reads_over(LIMIT));
    assert_eq!(layers.table(Table::Data).unwrap().count(), 1_000);
    assert!(layers.replay_reads_over(LIMIT));
}

#[test]
fn runs_stay_few_however_their_sizes_change() {
    let mut state = State::new(1 << 20);
    let falling = std::iter::successors(Some(600_000), |bytes| Some(bytes * 2 / 3));
    for (number, bytes) in (0..80).zip(falling) {
        state.write([number], Some(bytes));
        assert!(state.store.base().metrics().runs_max <= 16);
    }
}

#[test]
fn only_the_first_scan_passes_the_removed_front_of_a_queue() {
    let mut state = State::new(1 << 20);
    state.write(0..6_000, Some(100));
    state.write(0..5_000, None);
    let layers = Layers::new(state.store.base());
    let blocks_of_a_scan = || {
        let before = layers.base.metrics().blocks;
        let keys = KeyRange {
            caching: Caching::Use,
            ..KeyRange::bulk(&[], None)
        };
        let first = layers.base.tree.load_full().range(keys).next();
        assert_eq!(first.unwrap().unwrap().0, key(5_000));
        let after = layers.base.metrics().blocks;
        after.hits + after.misses - before.hits - before.misses
    };
    assert!(blocks_of_a_scan() > 100);
    assert!(blocks_of_a_scan() <= 4);
    state.settle();
    assert_eq!(layers.base.metrics().runs_max, 2);
    // Many scans make a merge worth its cost.
    for _ in 0..4_000 {
        blocks_of_a_scan();
    }
    state.settle();
    assert_eq!(blocks_of_a_scan(), 1);
}

#[test]
fn a_history_is_long_after_many_writes_also_of_the_same_rows() {
    let mut state = State::new(16 << 10);
    state.write([0], Some(10));
    state.store.retained.forget_before(u64::MAX);
    assert!(!state.store.retained.has_long_history());
    for _ in 0..8 {
        state.write(0..200, Some(1_000));
        state.settle();
    }
    assert!(state.store.retained.has_long_history());
}

#[test]
fn retained_checkpoints_keep_little_space_and_readers_only_their_own_rows() {
    let mut state = State::new(16 << 10);
    let oldest = |state: &State| state.store.retained.before(0).1.position.unwrap().index;
    for _ in 0..20 {
        state.write([0], Some(10));
    }
    assert_eq!(oldest(&state), 5);
    let reader = state.store.base();
    for _ in 0..16 {
        state.write(0..200, Some(1_000));
        state.settle();
    }
    assert!(oldest(&state) >= 35 && state.used_bytes() < 800_000);
    assert_eq!(reader.rows(&[], None).map(Result::unwrap).count(), 1);
}
