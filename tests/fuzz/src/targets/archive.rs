//! What is read from an archive, and what an operator types to name one. No store is opened.

use std::time::{Duration, SystemTime};

use hostd_archive::{
    Hashes, Identities, Location, Name, Recipients, RowSet, Segment, Timeline, check, parse_target,
    seal, unseal,
};
use hostd_machine::ChangedRows;

use super::Target;
use crate::memory;

pub(super) const TARGET: Target = Target {
    name: "archive",
    what: "names, envelopes and changed rows of a backup's archive; locations and moments",
    run,
    seeds,
    bytes_max: 1024,
    inputs: 20_000,
};

/// The most that an object may declare, and zstd's own memory.
const CONTENT_BYTES_MAX: usize = 1025 << 20;

fn run(bytes: &[u8]) {
    let Some((choice, bytes)) = bytes.split_first() else {
        return;
    };
    let text = String::from_utf8_lossy(bytes);
    match choice % 6 {
        0 => plan(text.lines().filter_map(Name::parse)),
        1 => plan(bytes.as_chunks().0.iter().copied().map(small_name)),
        2 => envelope(bytes),
        3 => changed_rows(bytes),
        4 => drop(parse_target(
            &text,
            SystemTime::UNIX_EPOCH + Duration::from_hours(500_000),
        )),
        _ => {
            if let Ok(location) = text.parse::<Location>() {
                assert_eq!(location.to_string().parse(), Ok(location));
            }
        }
    }
}

/// Names with small numbers often touch and contradict each other.
fn small_name([kind, one, other]: [u8; 3]) -> Name {
    let (one, other) = (u64::from(one % 16), u64::from(other % 16));
    let (first, last) = (one.min(other), one.max(other));
    match kind % 8 {
        0 => Name::Start(first),
        1 => Name::Gap(one),
        2 | 3 => Name::Log(Segment {
            last,
            first,
            first_time: one,
            last_time: other,
            correction: kind.cast_signed().into(),
        }),
        rows => Name::Rows {
            set: RowSet {
                first: (rows > 4).then_some(first),
                last,
                time: one,
                upload: 0,
            },
            part: u32::from(kind / 112),
            is_last: kind & 0x18 > 0,
        },
    }
}

fn plan(names: impl Iterator<Item = Name>) {
    let (mut timeline, mut ends) = (Timeline::default(), Vec::new());
    for name in names {
        assert_eq!(Name::parse(&name.to_string()).as_ref(), Some(&name));
        ends.extend(name.last().map(|last| last + 1));
        timeline.insert(name, 1 << 30);
    }
    let ranges = timeline.coverage().restorable;
    for point in ranges.iter().flat_map(|range| [range.first, range.last]) {
        assert!(timeline.base_of(point.index + 1).is_some(), "{point:?}");
    }
    for missing in timeline.missing() {
        assert!(missing.to_string().contains("missing"));
    }
    for end in ends {
        if let Some(base) = timeline.base_of(end) {
            let route = timeline.route(0, base).expect("a base has a route");
            assert_eq!(route.last().map_or(0, RowSet::end), base);
            let last = timeline.segments_of(base..end).last();
            assert!(last.map_or(base, |it| it.last + 1) >= end);
        }
    }
    let hashes = |name: Name| {
        let hash = blake3::hash(name.to_string().as_bytes());
        (
            name,
            Hashes(
                hash.as_bytes()[..4]
                    .iter()
                    .map(|it| u64::from(it % 3))
                    .collect(),
            ),
        )
    };
    let branches = timeline.branches(|names| Ok::<_, ()>(names.into_iter().map(hashes).collect()));
    assert!(
        branches
            .iter()
            .flatten()
            .all(|it| it.timeline.end() <= timeline.end())
    );
    timeline.wants_snapshot(10, Duration::from_secs(1), 0);
    if let Some(start) = timeline.next_start(0..10, Duration::ZERO) {
        let obsolete = timeline.obsolete(start.end());
        assert!(timeline.parts(start).all(|part| !obsolete.contains(&part)));
    }
}

fn envelope(bytes: &[u8]) {
    let read = |object: &[u8]| unseal("path", object, &Identities::default());
    assert_eq!(read(&sealed(bytes)).map(|it| it.0).as_deref(), Ok(bytes));
    assert!(check("other", bytes).is_err());
    // With a correct checksum, the bytes reach the decoder.
    let sum = blake3::hash(&[b"path\0", bytes].concat());
    let object = [bytes, sum.as_bytes()].concat();
    assert!(check("path", &object).is_err() || bytes.starts_with(b"hostdarc"));
    drop(memory::at_most(CONTENT_BYTES_MAX, || read(&object)));
}

fn sealed(content: &[u8]) -> bytes::Bytes {
    seal("path", content, &Hashes(vec![0, 1]), &Recipients::default()).expect("it is small")
}

fn changed_rows(bytes: &[u8]) {
    let mut last = Vec::new();
    drop(memory::bounded(bytes, 8, || {
        ChangedRows::decode(bytes, |key, _| {
            assert!(*last < *key, "keys ascend");
            key.clone_into(&mut last);
        })
    }));
}

fn seeds() -> Vec<Vec<u8>> {
    let names = [
        [0, 0, 0],
        [2, 0, 5],
        [13, 0, 3],
        [1, 6, 0],
        [12, 8, 8],
        [2, 8, 15],
        [13, 9, 12],
    ];
    let lines = names.map(|name| small_name(name).to_string()).join("\n");
    let object = sealed(lines.as_bytes());
    let seeds: [(u8, &[u8]); _] = [
        (0, lines.as_bytes()),
        (1, names.as_flattened()),
        (2, &object[..object.len() - blake3::OUT_LEN]),
        (3, b"\0\x03key\x01\x05\0\x03row\x02\x01z\0"),
        (4, b"2026-12-29 14:05:00.5+02:00"),
        (4, b"1h 30m ago"),
        (4, b"1234-5"),
        (5, b"s3://bucket/a/b?endpoint=http://[::1]:9/x&region=auto"),
        (5, b"../backup/./a"),
    ];
    seeds
        .map(|(choice, bytes)| [&[choice], bytes].concat())
        .into()
}
