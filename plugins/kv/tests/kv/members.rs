//! Tests the members of hashes and sets where there are many.

use std::collections::BTreeMap;

use hostd_testing::{Host, Reply, host};

use super::integer;

fn text(reply: Reply) -> String {
    match reply {
        Reply::Bytes(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

pub(super) fn texts(reply: Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) => items.into_iter().map(text).collect(),
        other => panic!("{other:?}"),
    }
}

/// Runs one `SSCAN` of the set `set`. Returns the next cursor and the members.
fn scan(host: &mut Host, cursor: &str) -> (String, Vec<String>) {
    match host.call("sscan", &["set", cursor, "COUNT", "7"]) {
        Ok(Reply::Array(parts)) => {
            let [cursor, members] = <[Reply; 2]>::try_from(parts).unwrap();
            (text(cursor), texts(members))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn scan_returns_every_member_that_stays_exactly_once() {
    let mut host = host!();
    for index in 0..300 {
        let (stays, goes) = (format!("stays:{index}"), format!("goes:{index}"));
        host.call("sadd", &["set", &stays, &goes]).unwrap();
    }
    let mut seen = BTreeMap::new();
    let mut cursor = "0".to_string();
    for step in 0.. {
        assert!(step < 1_000, "the iteration ends");
        let (next, members) = scan(&mut host, &cursor);
        for member in members {
            *seen.entry(member).or_insert(0) += 1;
        }
        if next == "0" {
            break;
        }
        cursor = next;
        let (comes, goes) = (format!("comes:{step}"), format!("goes:{step}"));
        host.call("sadd", &["set", &comes]).unwrap();
        host.call("srem", &["set", &goes]).unwrap();
    }
    assert!(seen.values().all(|times| *times == 1), "{seen:?}");
    let stayed = seen.keys().filter(|member| member.starts_with("stays"));
    assert_eq!(stayed.count(), 300);
}

#[test]
fn every_member_has_the_same_chance_to_be_drawn() {
    const DRAWS: u32 = 3_000;
    let mut host = host!();
    // One count for each way to draw: from the whole set, and from a part of it.
    for members in [100, 600] {
        let numbers: Vec<String> = (0..members).map(|number: u32| number.to_string()).collect();
        let mut arguments = vec!["set"];
        arguments.extend(numbers.iter().map(String::as_str));
        host.set_checkpoints(true);
        host.call("sadd", &arguments).unwrap();
        host.set_checkpoints(false);
        let mut drawn = BTreeMap::new();
        for _ in 0..DRAWS {
            let member = text(host.call("srandmember", &["set"]).unwrap());
            *drawn.entry(member).or_insert(0u32) += 1;
        }
        // Pearson's test. The sum is about the number of members, with a deviation of the root of twice that.
        let expected = f64::from(DRAWS) / f64::from(members);
        let squares = numbers.iter().map(|number| {
            let times = drawn.get(number).copied().unwrap_or(0);
            (f64::from(times) - expected).powi(2) / expected
        });
        let sum: f64 = squares.sum();
        let limit = f64::from(members) + 5.0 * f64::from(2 * members).sqrt();
        assert!(sum < limit, "{sum} is over {limit}: {drawn:?}");
    }
}

#[test]
fn a_member_can_be_long() {
    let mut host = host!();
    let long = "x".repeat(100_000);
    let longer = "x".repeat(100_001);
    assert_eq!(integer(&mut host, "sadd", &["set", &long, &longer]), 2);
    assert_eq!(integer(&mut host, "sadd", &["set", &long]), 0);
    assert_eq!(integer(&mut host, "srem", &["set", &longer]), 1);
    assert_eq!(integer(&mut host, "sismember", &["set", &longer]), 0);
    assert_eq!(texts(host.call("smembers", &["set"]).unwrap()), [long]);
}

#[test]
fn the_values_of_a_hash_can_be_large() {
    let mut host = host!();
    let large = vec![b'v'; 7 << 20];
    let fields: Vec<String> = (0..12).map(|index| format!("field:{index}")).collect();
    for field in &fields {
        let arguments: [&[u8]; 3] = [b"hash", field.as_bytes(), &large];
        host.call_bytes("hset", &arguments).unwrap();
    }
    // None of these needs all values at once.
    let field = text(host.call("hrandfield", &["hash"]).unwrap());
    assert!(fields.contains(&field));
    assert_eq!(
        texts(host.call("hkeys", &["hash"]).unwrap()).len(),
        fields.len()
    );
    let mut arguments = vec!["hash"];
    arguments.extend(fields.iter().map(String::as_str));
    assert_eq!(integer(&mut host, "hdel", &arguments), 12);
    assert_eq!(integer(&mut host, "exists", &["hash"]), 0);
}
