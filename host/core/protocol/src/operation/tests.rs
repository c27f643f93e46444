//! Pins the declarations in `pinned.txt`, so that a new or changed right shows in a review.

use std::collections::BTreeMap;
use std::fmt::Debug;

use serde::de::DeserializeOwned;

use super::Operation;
use crate::{Command, Request};

/// A line for each variant of `T` and of the enums at its start. The decoder finds them, so none can be forgotten.
fn lines<T: DeserializeOwned + Debug>(kind: &str, operation: fn(&T) -> Operation) -> String {
    let mut found = BTreeMap::new();
    for tags in 0..1_u32 << 15 {
        let mut bytes = [0; 256];
        bytes[..3].copy_from_slice(&[tags >> 8, (tags >> 4) & 15, tags & 15].map(|tag| tag as u8));
        let Ok(value) = postcard::from_bytes::<T>(&bytes) else {
            continue;
        };
        let text = format!("{value:?}");
        let words = text.split(|one: char| !one.is_alphabetic());
        let is_name =
            |word: &&str| word.starts_with(char::is_uppercase) && !["Some", "None"].contains(word);
        let name = words.filter(is_name).take(3).collect::<Vec<_>>().join(" ");
        found
            .entry(name)
            .or_insert_with_key(|name| format!("{kind} {name}: {}\n", facts(&operation(&value))));
    }
    found.into_values().collect()
}

fn facts(operation: &Operation) -> String {
    let mut facts = vec![format!("{:?} {:?}", operation.right, operation.retry)];
    let flags = [
        (operation.is_audited, "audited"),
        (operation.is_local, "local"),
        (operation.is_vital, "vital"),
        (operation.is_served_before_rules, "before-rules"),
        (operation.is_served_without_quorum, "without-quorum"),
        (operation.is_served_on_low_disk, "low-disk"),
    ];
    facts.extend(flags.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
    facts.extend(
        operation
            .needs
            .map(|it| format!("served-since-{}", it.version)),
    );
    facts.join(" ")
}

#[test]
fn every_operation_has_its_pinned_access() {
    let actual =
        lines("request", Request::operation) + &lines::<Command>("command", |it| it.operation().1);
    let pinned = include_str!("pinned.txt");
    let only_in = |one: &str, other: &str| {
        let lines = one
            .lines()
            .filter(|line| !other.lines().any(|it| it == *line));
        lines.collect::<Vec<_>>().join("\n")
    };
    let (added, removed) = (only_in(&actual, pinned), only_in(pinned, &actual));
    assert!(
        added.is_empty() && removed.is_empty(),
        "if this is intended, add to pinned.txt:\n{added}\nand remove:\n{removed}"
    );
}
