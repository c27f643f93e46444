use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;

use super::*;
use crate::{FlushJob, Position, Store, WriteSet};

thread_local! {
    /// How many tombstones and gaps the scans of this thread have passed.
    pub(super) static PASSED: Cell<usize> = const { Cell::new(0) };
    /// How often they have sought a key on disk.
    pub(super) static SEEKS: Cell<usize> = const { Cell::new(0) };
}

type Model = BTreeMap<u16, u8>;

/// A state with keys of two bytes and values of one, and what it must contain.
struct State {
    store: Store,
    layers: Layers,
    flush: Option<FlushJob>,
    model: Model,
    /// The keys at the last checkpoint.
    checkpoint: BTreeSet<u16>,
}

impl State {
    fn with_rows(rows: u16) -> Self {
        let store = Store::in_memory();
        let mut state = Self {
            layers: Layers::new(store.base()),
            store,
            flush: None,
            model: Model::new(),
            checkpoint: BTreeSet::new(),
        };
        state.write(0..rows, Some(0));
        state.freeze();
        state.finish_flush();
        state
    }

    fn write(&mut self, keys: impl IntoIterator<Item = u16>, value: Option<u8>) {
        let mut writes = Writes::new();
        for key in keys {
            writes.insert(
                key.to_be_bytes()[..].into(),
                value.map(|it| vec![it].into()),
            );
            match value {
                Some(value) => self.model.insert(key, value),
                None => self.model.remove(&key),
            };
        }
        self.layers.merge(writes, Revision::default()).unwrap();
    }

    fn freeze(&mut self) {
        self.finish_flush();
        let position = Position { term: 1, index: 1 };
        let job = FlushJob::new(&self.store, &mut self.layers, position, None);
        self.flush = Some(job);
        self.checkpoint = self.model.keys().copied().collect();
    }

    fn finish_flush(&mut self) {
        if let Some(job) = self.flush.take() {
            let flushed = job.run().unwrap();
            self.layers.base = flushed.base;
            self.layers.frozen = None;
        }
    }
}

fn pair(key: &[u8], value: &[u8]) -> (u16, u8) {
    (u16::from_be_bytes([key[0], key[1]]), value[0])
}

fn rows(layers: &Layers, range: [u16; 2], reverse: bool, limit: usize) -> Vec<(u16, u8)> {
    let [start, end] = range.map(u16::to_be_bytes);
    let span = Span {
        reverse,
        ..Span::new(&start, &end)
    };
    let rows = layers.rows(span).unwrap().take(limit).map(Result::unwrap);
    rows.map(|(key, row)| pair(&key, &row.value)).collect()
}

/// As [`rows`]. A bulk read of a view must give the same.
fn scan(layers: &Layers, range: [u16; 2], reverse: bool, limit: usize) -> Vec<(u16, u8)> {
    let rows = rows(layers, range, reverse, limit);
    if layers.active.is_snapshot() && limit > 0 {
        let [start, end] = range.map(u16::to_be_bytes);
        let mut visited = Vec::new();
        let visit = |key: &[u8], _, value: &[u8]| {
            visited.push(pair(key, value));
            visited.len() < limit
        };
        layers.visit([&start, &end], reverse, false, visit).unwrap();
        assert_eq!(visited, rows);
    }
    rows
}

fn tombstones(layers: &Layers, writes: &Writes, counts_tombstones: bool) -> usize {
    let span = Span {
        counts_tombstones,
        ..Span::new(&[], &[255])
    };
    let mut scan = layers.scan(writes, span).unwrap();
    let steps = std::iter::from_fn(|| scan.step());
    steps
        .filter(|step| matches!(step, Ok(Step::Removed)))
        .count()
}

#[test]
fn the_writer_and_all_views_scan_their_own_rows() {
    const KEYS: u16 = 300;
    let mut random = Pcg64::seed_from_u64(11);
    let mut below = |limit: u16| random.next_u32() as u16 % limit;
    let mut state = State::with_rows(KEYS);
    let mut views: Vec<(Layers, Model)> = Vec::new();
    for step in 0..12_000_u32 {
        let (first, value) = (below(KEYS), Some(step as u8));
        match below(100) {
            0..10 => state.write(first..first + below(60), None),
            10..20 => state.write([first], None),
            20..26 => state.write(first..first + below(100), value),
            26..36 => state.write([first], value),
            36..46 if views.len() < 5 => views.push((state.layers.snapshot(), state.model.clone())),
            46..54 if !views.is_empty() => {
                drop(views.swap_remove(below(views.len() as u16).into()));
            }
            54 => state.freeze(),
            55 | 56 => state.finish_flush(),
            57 => {
                let removed = state
                    .checkpoint
                    .iter()
                    .filter(|key| !state.model.contains_key(key));
                assert_eq!(
                    tombstones(&state.layers, &Writes::new(), true),
                    removed.count()
                );
            }
            _ => {
                let view = views.get(usize::from(below(7)));
                let (layers, model) =
                    view.map_or((&state.layers, &state.model), |it| (&it.0, &it.1));
                let (end, reverse) = (first + below(KEYS), below(2) == 0);
                let mut expected: Vec<_> = model.range(first..end).map(|(k, v)| (*k, *v)).collect();
                if reverse {
                    expected.reverse();
                }
                assert_eq!(
                    scan(layers, [first, end], reverse, usize::MAX),
                    expected,
                    "step {step}"
                );
            }
        }
    }
}

#[test]
fn only_a_commands_own_removals_are_steps() {
    let mut state = State::with_rows(10);
    state.write(0..3, None);
    let writes = Writes::from([(vec![0, 7].into(), None)]);
    assert_eq!(tombstones(&state.layers, &writes, false), 1);
    assert_eq!(tombstones(&state.layers, &writes, true), 4);
}

#[test]
fn a_queue_does_not_step_over_the_rows_that_it_has_taken() {
    const ROWS: u16 = 4_000;
    for reverse in [false, true] {
        let mut state = State::with_rows(ROWS);
        let mut view = (state.layers.snapshot(), 0);
        let key = |taken| if reverse { ROWS - 1 - taken } else { taken };
        PASSED.set(0);
        for taken in 0..ROWS {
            // The view is read while the writer is ahead of it.
            for (layers, taken) in [(&state.layers, taken), (&view.0, view.1)] {
                assert_eq!(rows(layers, [0, ROWS], reverse, 1), [(key(taken), 0)]);
            }
            state.write([key(taken)], None);
            if taken % 50 == 0 {
                // Once for each view, because a bulk read passes all rows that were removed since the checkpoint.
                scan(&view.0, [0, ROWS], reverse, 1);
                view = (state.layers.snapshot(), taken + 1);
            }
            match taken {
                2_000 => state.freeze(),
                3_000 => state.finish_flush(),
                _ => {}
            }
        }
        let each = PASSED.get() / usize::from(ROWS);
        assert!(each < 16, "{each} steps for each row");
    }
}

#[test]
fn a_source_is_not_asked_again_after_its_end() {
    let mut items = [None, Some(Ok((Key::default(), Found::of(None, true))))].into_iter();
    let mut merge = Merge::new(false);
    merge.add(Box::new(Items(std::iter::from_fn(move || {
        items.next().flatten()
    }))));
    assert!(merge.next().is_none());
    assert!(merge.next().is_none());
}

#[test]
fn a_scan_of_a_queue_seeks_on_disk_once() {
    let mut state = State::with_rows(100);
    let before = state.layers.snapshot();
    state.write((0..40).chain(60..100), None);
    for (reverse, head, first) in [(false, 0, 40), (true, 99, 59)] {
        for _ in 0..2 {
            SEEKS.set(0);
            assert_eq!(scan(&state.layers, [0, 100], reverse, 1), [(first, 0)]);
            assert_eq!(SEEKS.get(), 1);
        }
        assert_eq!(scan(&before, [0, 100], reverse, 1), [(head, 0)]);
        state.write([head], Some(1));
        assert_eq!(
            scan(&state.layers, [0, 100], reverse, 2),
            [(head, 1), (first, 0)]
        );
    }
}

#[test]
fn a_scanned_row_is_not_looked_up_again_unless_the_command_wrote_it() {
    let mut state = State::with_rows(0);
    let key = |number: u8| Key::from(vec![0, number]);
    state
        .layers
        .set(key(1), Some(key(9)), Revision::start_of(1));
    state.freeze();
    state.finish_flush();
    let (layers, mut writes) = (&mut state.layers, Writes::from([(key(2), Some(key(9)))]));
    let rows = layers.scan(&writes, Span::new(&[], &[255])).unwrap();
    let rows: Vec<_> = rows.map(Result::unwrap).collect();
    for (key, row) in rows {
        if layers.is_worth_noting(&row) {
            layers.note_scanned(&key, row.value);
        }
        writes.insert(key, None);
    }
    let look_ups = || {
        let cache = layers.base.metrics().rows;
        cache.hits + cache.misses
    };
    let (earlier, mut old) = (look_ups(), Vec::new());
    layers.before(&writes, &mut old).unwrap();
    assert_eq!((old[0].value_bytes, old[1].value_bytes), (Some(2), None));
    assert!(look_ups() <= earlier + 1);
}

#[test]
fn tombstones_of_alternating_versions_are_passed_once() {
    const ROWS: u16 = 4_000;
    for together in [1, 17] {
        let mut state = State::with_rows(ROWS + 1);
        let keys = |odd| (0..ROWS).filter(move |key| key / together % 2 == odd);
        state.write(keys(0), None);
        let _view = state.layers.snapshot();
        state.write(keys(1), None);
        for passed_max in [usize::from(ROWS), 40] {
            PASSED.set(0);
            assert_eq!(scan(&state.layers, [0, ROWS + 1], false, 1), [(ROWS, 0)]);
            assert!(PASSED.get() <= passed_max, "{} steps", PASSED.get());
        }
    }
}

#[test]
fn what_a_view_passes_are_steps_and_a_scan_that_ends_early_notes_its_gap() {
    let mut state = State::with_rows(1_001);
    state.write(0..1_000, None);
    let (view, writes) = (state.layers.snapshot(), Writes::new());
    let mut short = view.rows(Span::new(&[], &[255])).unwrap();
    assert!((0..600).all(|_| matches!(short.step(), Some(Ok(Step::Removed)))));
    drop(short);
    assert_eq!([0; 2].map(|_| tombstones(&view, &writes, false)), [401, 1]);
}

#[test]
fn a_scan_depends_on_the_keys_that_it_has_passed_and_on_no_others() {
    let mut state = State::with_rows(0);
    state.write([10, 20, 30, 40], Some(0));
    let mut touching = |reverse, rows| {
        let mut view = state.layers.snapshot();
        view.reads = Some(Box::default());
        let span = Span {
            reverse,
            ..Span::new(&[0, 5], &[0, 45])
        };
        view.rows(span).unwrap().take(rows).for_each(drop);
        let reads = view.reads.unwrap().into_inner().finish();
        let keys = (0..50).filter(|key| {
            *state.layers.written.get_mut() = WriteSet::empty();
            state.write([*key], state.model.get(key).copied());
            reads.is_touched_by(state.layers.written.get_mut())
        });
        keys.collect::<Vec<u16>>()
    };
    assert_eq!(touching(false, 2), (5..=20).collect::<Vec<_>>());
    assert_eq!(touching(true, 2), (30..45).collect::<Vec<_>>());
    assert_eq!(touching(false, 9), (5..45).collect::<Vec<_>>());
    assert_eq!(touching(true, 9), (5..45).collect::<Vec<_>>());
}

#[test]
fn a_command_that_takes_a_queue_apart_passes_each_removed_row_once() {
    const ROWS: u16 = 1_000;
    let (state, key) = (State::with_rows(ROWS), |it: u16| {
        Key::from(&it.to_be_bytes()[..])
    });
    for reverse in [false, true] {
        let (mut writes, mut model, mut passed) = (Writes::new(), state.model.clone(), 0);
        for turn in 0.. {
            let span = Span {
                reverse,
                skips_front: true,
                ..Span::new(&[], &[255])
            };
            let mut scan = state.layers.scan(&writes, span).unwrap();
            let first = std::iter::from_fn(|| scan.step()).find_map(|step| match step.unwrap() {
                Step::Row(key, row) => Some(pair(&key, &row.value)),
                Step::Removed => {
                    passed += 1;
                    None
                }
            });
            drop(scan);
            assert_eq!(
                first,
                if reverse {
                    model.pop_last()
                } else {
                    model.pop_first()
                }
            );
            let Some((first, _)) = first else { break };
            writes.insert(key(first), None);
            // Rows come back at both ends of the front.
            if let 100 | 200 = turn {
                let back = match (turn, reverse) {
                    (100, false) => 0,
                    (100, true) => ROWS - 1,
                    (_, false) => first - 1,
                    (_, true) => first + 1,
                };
                writes.insert(key(back), Some(vec![7].into()));
                model.insert(back, 7);
            }
        }
        assert!(passed < 2 * ROWS, "{passed} steps");
    }
}

#[test]
fn a_long_scan_reads_ahead_in_each_layer() {
    let mut state = State::with_rows(1_000);
    state.write(1_000..2_000, Some(1));
    state.freeze();
    state.write((2_000..3_000).chain([500, 1_500]), Some(2));
    for reverse in [false, true] {
        let span = Span {
            reverse,
            ..Span::new(&[], &[255])
        };
        let (mut scan, mut batched) = (state.layers.rows(span).unwrap(), 0);
        while scan.step().is_some() {
            batched += usize::from(!scan.ahead().is_empty());
        }
        assert!(batched > 2_800, "{batched} rows");
    }
}
