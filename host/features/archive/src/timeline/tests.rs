//! Examples, and random archives that are compared with a naive model. The time of an entry is its index plus one.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::{Missing, Timeline};
use crate::hashes::Hashes;
use crate::name::{Name, RowSet, Segment};

/// Number of entries in a random archive.
const END: u64 = 30;

fn log(Range { start, end }: Range<u64>) -> Name {
    Name::Log(Segment {
        first: start,
        last: end - 1,
        first_time: start + 1,
        last_time: end,
        correction: 0,
    })
}

fn set(first: Option<u64>, end: u64) -> RowSet {
    RowSet {
        first,
        last: end - 1,
        time: end,
        upload: 7,
    }
}

fn part(set: RowSet, part: u32, total: u32) -> Name {
    let is_last = part + 1 == total;
    Name::Rows { set, part, is_last }
}

fn snapshot(end: u64) -> Name {
    part(set(None, end), 0, 1)
}

fn changes(entries: Range<u64>) -> Name {
    part(set(Some(entries.start), entries.end), 0, 1)
}

fn timeline(names: &[Name]) -> Timeline {
    let mut timeline = Timeline::default();
    for name in names {
        timeline.insert(name.clone(), 10);
    }
    timeline
}

fn ranges(timeline: &Timeline) -> Vec<(u64, u64)> {
    let ranges = timeline.coverage().restorable.into_iter();
    ranges.map(|it| (it.first.index, it.last.index)).collect()
}

#[test]
fn names_are_fixed_and_nothing_else_is_taken_for_one() {
    for (name, path) in [
        (log(3..10), "log/0000000000000009_3_4_10_0"),
        (snapshot(10), "snapshots/0000000000000009_0_10_7_00000_end"),
        (
            part(set(Some(0), 10), 1, 3),
            "changes/0000000000000009_0_10_7_00001",
        ),
        (Name::Gap(5), "gaps/0000000000000005"),
        (Name::Start(0), "start/0000000000000000"),
        (Name::Retention(2, 500), "retention/2_500"),
        (Name::Uptime(3, 4), "uptime/3_4"),
        (Name::Writer(2, 99), "writers/2_99"),
        (
            Name::Parent("0123456789abcdef".into(), 5),
            "parent/0123456789abcdef_5",
        ),
    ] {
        assert_eq!(name.to_string(), path);
        assert_eq!(Name::parse(path), Some(name));
        for suffix in [".bak", "_1", "/1", " (copy)"] {
            assert_eq!(Name::parse(&format!("{path}{suffix}")), None);
        }
    }
    for path in [
        "",
        "log/",
        "gaps/5",
        "log/0000000000000009_10_0_0_0",
        "start/18446744073709551615",
        "parent/.._1",
    ] {
        assert_eq!(Name::parse(path), None, "{path}");
    }
}

#[test]
fn a_recorded_gap_is_no_loss() {
    let mut it = timeline(&[log(0..4), log(2..5), log(8..15), snapshot(10)]);
    let gaps = |it: &Timeline| -> Vec<_> {
        let gaps = it.coverage().gaps.into_iter();
        gaps.map(|gap| (gap.first, gap.last, gap.is_recorded))
            .collect()
    };
    assert_eq!(ranges(&it), [(0, 4), (9, 14)]);
    assert_eq!(gaps(&it), [(5, 8, false)]);
    assert_eq!(it.missing(), [Missing::Entries(5..8)]);
    it.insert(Name::Gap(5), 0);
    assert_eq!(it.missing(), [Missing::Entries(6..8)]);
    it.insert(Name::Gap(7), 0);
    assert_eq!(gaps(&it), [(5, 8, true)]);
    assert_eq!(it.missing(), []);
    // A full store takes only the marker.
    it.insert(Name::Gap(20), 0);
    assert_eq!(gaps(&it)[1], (15, 20, true));
    assert_eq!(it.base_of(it.end()), None);
}

#[test]
fn a_lost_object_is_named() {
    let base = set(None, 5);
    let (head, tail) = (part(base, 0, 2), part(base, 1, 2));
    let whole = timeline(&[
        Name::Start(5),
        head.clone(),
        tail.clone(),
        log(5..9),
        log(9..12),
        changes(5..8),
        changes(8..12),
    ]);
    assert_eq!(whole.missing(), []);
    for (lost, missing) in [
        (vec![log(5..9)], Missing::Entries(5..9)),
        (vec![log(9..12)], Missing::Entries(9..12)),
        (vec![changes(5..8)], Missing::Checkpoint(7)),
        (vec![head.clone()], Missing::Part(base, 0)),
        (vec![tail.clone()], Missing::Part(base, 1)),
        (vec![head, tail], Missing::Snapshot(4)),
    ] {
        assert_eq!(
            whole.without(|name| lost.contains(name)).missing(),
            [missing]
        );
    }
}

#[test]
fn a_route_begins_at_the_newest_snapshot_unless_one_step_is_enough() {
    let it = timeline(&[changes(0..3), changes(3..6), snapshot(6), changes(6..9)]);
    assert_eq!(it.route(0, 9).unwrap(), [set(None, 6), set(Some(6), 9)]);
    assert_eq!(it.route(3, 6).unwrap(), [set(Some(3), 6)]);
    assert_eq!(it.route(0, 7), Err(7));
}

#[test]
fn old_changes_call_for_a_snapshot_after_which_they_are_pruned() {
    let keep = Duration::from_nanos(100);
    let (abandoned, under_way) = (part(set(None, 3), 0, 2), part(set(None, 9), 0, 2));
    let mut it = timeline(&[
        log(0..3),
        log(3..9),
        changes(0..6),
        abandoned.clone(),
        under_way,
    ]);
    assert_eq!(
        [55, 56].map(|now| it.wants_snapshot(now, keep, 0)),
        [false, true]
    );
    assert_eq!(it.next_start(0..1000, keep), None);
    it.insert(snapshot(6), 10);
    assert!(!it.wants_snapshot(1000, keep, 0));
    // While the state only grows, a snapshot would be as large as the changes.
    let mut grown = it.clone();
    grown.insert(changes(6..9), 1 << 30);
    assert_eq!(
        [1 << 30, 1 << 29].map(|bytes| grown.wants_snapshot(9, keep, bytes)),
        [false, true]
    );
    assert_eq!(
        [105, 106].map(|now| it.next_start(0..now, keep)),
        [None, Some(set(None, 6))]
    );
    assert_eq!(it.obsolete(6), [log(0..3), abandoned, changes(0..6)]);
}

/// What two nodes have uploaded of one history, shuffled. With a seed that 4 divides, nothing is lost.
fn random_archive(seed: u64) -> Vec<Name> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut below = |end: u64| random.next_u64() % end;
    let (mut names, mut logged, mut checkpoint) = (Vec::new(), 0, 0);
    for end in 1..=END {
        if below(3) == 0 || end == END {
            names.push(log(logged..end));
            logged = end;
        }
        if below(10) == 0 {
            names.push(log(end.saturating_sub(1 + below(9))..end));
        }
        if below(4) == 0 {
            for upload in 0..=below(3) as u32 {
                let first = (upload == 0 || below(2) == 0).then_some(checkpoint);
                let (set, total) = (
                    RowSet {
                        upload,
                        ..set(first, end)
                    },
                    1 + below(3) as u32,
                );
                let uploaded = total - u32::from(upload > 0 && below(4) == 0);
                names.extend((0..uploaded).map(|number| part(set, number, total)));
            }
            checkpoint = end;
        }
    }
    names.retain(|_| below(12) >= seed % 4);
    names.push(Name::Start(0));
    names.sort_by_cached_key(|_| below(1000));
    names
}

/// What can be had from some objects, found by trying.
struct Model {
    sets: Vec<RowSet>,
    entries: BTreeSet<u64>,
    checkpoints: BTreeSet<u64>,
    /// The ends of all states that can be restored.
    states: BTreeSet<u64>,
}

fn model(names: &[Name]) -> Model {
    let (mut sets, mut entries) = (Vec::new(), BTreeSet::new());
    for name in names {
        match *name {
            Name::Log(segment) => entries.extend(segment.first..=segment.last),
            Name::Rows {
                set, part: last, ..
            } if (0..=last).all(|it| names.contains(&part(set, it, last + 1))) => sets.push(set),
            _ => {}
        }
    }
    let (mut checkpoints, mut states) = (BTreeSet::from([0]), BTreeSet::from([0]));
    for end in 1..=END {
        let has_base = |set: &RowSet| checkpoints.contains(&set.first.unwrap_or(0));
        if sets.iter().any(|set| set.end() == end && has_base(set)) {
            checkpoints.insert(end);
        }
        if checkpoints.contains(&end) || states.contains(&(end - 1)) && entries.contains(&(end - 1))
        {
            states.insert(end);
        }
    }
    Model {
        sets,
        entries,
        checkpoints,
        states,
    }
}

/// Follows the plan for a restore. Returns whether there is one.
fn restores(it: &Timeline, model: &Model, end: u64) -> bool {
    let Some(base) = it.base_of(end) else {
        return false;
    };
    assert_eq!(model.checkpoints.range(..=end).next_back(), Some(&base));
    let mut at = 0;
    for set in it.route(0, base).unwrap() {
        assert!(model.sets.contains(&set));
        assert_eq!(set.first.unwrap_or(0), at);
        at = set.end();
    }
    assert_eq!(at, base);
    for segment in it.segments_of(base..end) {
        assert!(it.size_of(&Name::Log(segment)).is_some());
        assert!((segment.first..=segment.last).contains(&at));
        at = segment.last + 1;
    }
    assert!(at >= end);
    true
}

#[test]
fn neither_order_nor_repetition_matters() {
    let answers = |it: Timeline| {
        let routes: Vec<_> = (0..=END)
            .map(|end| it.route(0, end).map(|sets| sets.len()))
            .collect();
        (it.coverage(), it.missing(), it.obsolete(10), routes)
    };
    for seed in 0..300 {
        let names = random_archive(seed);
        let mut twice = [&names[..], &names].concat();
        twice.sort();
        assert_eq!(
            answers(timeline(&names)),
            answers(timeline(&twice)),
            "seed {seed}"
        );
    }
}

#[test]
fn exactly_the_states_of_the_model_are_offered() {
    for seed in 0..1000 {
        let names = random_archive(seed);
        let (it, model) = (timeline(&names), model(&names));
        let (ranges, gaps, missing) = (ranges(&it), it.coverage().gaps, it.missing());
        assert!(seed % 4 > 0 || missing.is_empty(), "seed {seed}");
        for index in 0..END {
            let (end, case) = (index + 1, format!("seed {seed}, entry {index}"));
            let is_state = model.states.contains(&end);
            assert_eq!(restores(&it, &model, end), is_state, "{case}");
            let in_ranges = ranges
                .iter()
                .filter(|it| (it.0..=it.1).contains(&index))
                .count();
            let in_gaps = gaps
                .iter()
                .filter(|it| (it.first..=it.last).contains(&index))
                .count();
            assert_eq!(in_ranges + in_gaps, usize::from(index < it.end()), "{case}");
            // A gap counts the checkpoints within it.
            assert!(
                (in_ranges == 1) == is_state || model.checkpoints.contains(&end),
                "{case}"
            );
            if model.entries.last() >= Some(&index) {
                let names_it =
                    |it: &Missing| matches!(it, Missing::Entries(lost) if lost.contains(&index));
                assert_ne!(
                    missing.iter().any(names_it),
                    model.entries.contains(&index),
                    "{case}"
                );
            }
        }
        for gap in gaps {
            let states = model.states.range(gap.first + 1..=gap.last + 1);
            assert_eq!(gap.checkpoints, states.count() as u64, "seed {seed}");
        }
    }
}

#[test]
fn pruning_keeps_every_moment_of_the_period_also_if_it_is_interrupted() {
    let mut pruned = 0;
    for seed in 0..500 {
        let (mut names, keep) = (random_archive(seed), seed % 29);
        let (it, before) = (timeline(&names), model(&names));
        let start = it
            .next_start(0..END, Duration::from_nanos(keep))
            .map_or(0, |set| set.end());
        assert!(start <= END - keep, "seed {seed}");
        names.push(Name::Start(start));
        let obsolete = timeline(&names).obsolete(start);
        pruned += obsolete.len();
        for step in [2, 1] {
            names.retain(|name| !obsolete.iter().step_by(step).any(|it| it == name));
            let (it, after) = (timeline(&names), model(&names));
            assert!(seed % 4 > 0 || it.missing().is_empty(), "seed {seed}");
            for end in 0..=END {
                let is_kept = end >= start && before.states.contains(&end);
                assert_eq!(
                    restores(&it, &after, end),
                    is_kept,
                    "seed {seed}, end {end}"
                );
            }
        }
        assert!(
            names
                .iter()
                .filter_map(Name::last)
                .all(|last| last + 1 >= start),
            "seed {seed}"
        );
    }
    assert!(pruned > 1000, "{pruned}");
}

#[test]
fn a_replay_leads_over_lost_changes_to_those_behind_a_lost_segment() {
    let it = timeline(&[snapshot(3), log(3..7), changes(6..9), log(8..12)]);
    assert_eq!(ranges(&it), [(2, 6)]);
    let it = it.bridged();
    assert_eq!(ranges(&it), [(2, 6), (8, 11)]);
    assert_eq!(it.route(3, 9), Err(6));
    assert_eq!(it.route(6, 9), Ok(vec![set(Some(6), 9)]));
}

#[test]
fn a_snapshot_ages_only_during_uptime() {
    let it = timeline(&[
        snapshot(10),
        Name::Uptime(0, 40),
        Name::Uptime(20, 50),
        Name::Uptime(500, 520),
    ]);
    let is_old = |current| it.next_start(current, Duration::from_nanos(100)).is_some();
    assert_eq!([9000..9039, 9000..9040].map(is_old), [false, true]);
    assert_eq!([510..559, 510..560].map(is_old), [false, true]);
}

/// Copies of a cluster have the same entries up to `FORK`. The hash of a later state says which copy it is of.
const FORK: u64 = 8;

/// What a copy uploads of these entries, in segments and checkpoints of random lengths.
fn uploads(copy: u64, entries: Range<u64>, random: &mut Xoshiro256PlusPlus) -> Vec<(Name, Hashes)> {
    let hash = |end: u64| 1 + end + if end > FORK { 1000 * copy } else { 0 };
    let (mut objects, mut first) = (Vec::new(), entries.start);
    for end in first + 1..=entries.end {
        let (last, time) = (end - 1, hash(end));
        if random.next_u64().is_multiple_of(3) || end == entries.end {
            let segment = Segment {
                first,
                last,
                last_time: time,
                ..Segment::default()
            };
            objects.push((
                Name::Log(segment),
                Hashes((first..=end).map(hash).collect()),
            ));
            first = end;
        }
        if random.next_u64().is_multiple_of(6) {
            objects.push((
                part(
                    RowSet {
                        time,
                        ..set(None, end)
                    },
                    0,
                    1,
                ),
                Hashes(vec![time]),
            ));
        }
    }
    objects
}

#[test]
fn each_copy_of_a_cluster_is_a_branch_and_two_uploaders_of_one_are_none() {
    for seed in 0..1500 {
        let random = &mut Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut objects = BTreeMap::from_iter(uploads(0, 0..FORK - 2, random));
        let mut expected = BTreeMap::new();
        for copy in 1..=1 + seed % 3 {
            let end = FORK + 2 + random.next_u64() % 12;
            expected.insert(copy, vec![(0, end - 1)]);
            for end in [end, end - random.next_u64() % 3] {
                objects.extend(uploads(copy, FORK - 2..end, random));
            }
        }
        let branches = |objects: &BTreeMap<Name, Hashes>| {
            let fetch = |names: BTreeSet<Name>| {
                Ok::<_, ()>(
                    names
                        .iter()
                        .map(|it| (it.clone(), objects[it].clone()))
                        .collect(),
                )
            };
            timeline(&objects.keys().cloned().collect::<Vec<_>>())
                .branches(fetch)
                .unwrap()
        };
        let copies = |it: &Timeline| -> BTreeSet<_> {
            let copies = it
                .objects()
                .map(|(name, _)| objects[name].0.last().unwrap() / 1000);
            copies.filter(|copy| *copy > 0).collect()
        };
        let found = branches(&objects);
        assert_eq!(found.len(), [0, 2, 3][expected.len() - 1], "seed {seed}");
        for it in found {
            let copy = u64::from(it.id) / 1000;
            assert_eq!(
                (it.fork, copies(&it.timeline)),
                (FORK, [copy].into()),
                "seed {seed}"
            );
            assert_eq!(
                Some(ranges(&it.timeline)),
                expected.remove(&copy),
                "seed {seed}"
            );
        }

        // A reader computes the hashes of format 1 from the entries, which do not say what they continue.
        let mut old = objects.clone();
        for hashes in old.values_mut() {
            hashes.0[0] = 0;
        }
        let found = branches(&old);
        assert_eq!(found.is_empty(), seed % 3 == 0, "seed {seed}");
        assert!(
            found.iter().all(|it| copies(&it.timeline).len() == 1),
            "seed {seed}"
        );
    }
}

#[test]
fn an_unreadable_segment_neither_hides_a_fork_nor_joins_its_branches() {
    let segment = |(copy, first, end): (u64, u64, u64)| {
        let hash = |end| 1 + end + if end > 0 { 1000 * copy } else { 0 };
        (log(first..end), Hashes((first..=end).map(hash).collect()))
    };
    let objects = [
        (1, 0, 10),
        (1, 10, 20),
        (1, 20, 40),
        (2, 0, 15),
        (2, 15, 26),
    ]
    .map(segment);
    let all = timeline(&objects.clone().map(|it| it.0));
    for (damaged, _) in &objects {
        let fetch = |names: BTreeSet<Name>| {
            let read = objects
                .iter()
                .filter(|it| names.contains(&it.0) && it.0 != *damaged);
            Ok::<_, ()>(read.cloned().collect())
        };
        let branches = all.branches(fetch).unwrap();
        assert!(branches.len() >= 2, "{damaged}");
        for branch in branches {
            let own = objects
                .iter()
                .filter(|it| it.0 != *damaged && branch.timeline.size_of(&it.0).is_some());
            for (name, hashes) in own {
                assert_eq!(
                    hashes.0[1] / 1000,
                    u64::from(branch.id) / 1000,
                    "{name} without {damaged}"
                );
            }
        }
    }
}

#[test]
#[should_panic(expected = "would be deleted, but the archive needs it from 7 on")]
fn pruning_stops_before_it_deletes_a_needed_object() {
    // These changes end before they begin, so one rule takes them for obsolete, and the other for needed.
    timeline(&[snapshot(7), part(set(Some(10), 5), 0, 1)]).obsolete(7);
}
