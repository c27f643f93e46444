//! Tests the plugin `kv` in hostd's machine.

use std::time::Duration;

use hostd_testing::{Host, RejectionCode, Reply, host};

mod consuming;
mod large_strings;
mod lists;
mod long_elements;
mod members;
mod model;
mod queues;
mod ranks;
mod schema;
mod script_memory;

#[test]
fn scripts() {
    hostd_testing::scripts!("tests/scripts");
}

fn integer(host: &mut Host, command: &str, arguments: &[&str]) -> i64 {
    match host.call(command, arguments) {
        Ok(Reply::Integer(number)) => number,
        other => panic!("{command} {arguments:?}: {other:?}"),
    }
}

/// Runs one `SCAN`. Returns the next cursor and the keys.
fn scan(host: &mut Host, cursor: &str, count: &str) -> (String, Vec<String>) {
    let text = |reply| match reply {
        Reply::Bytes(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("{other:?}"),
    };
    let Ok(Reply::Array(parts)) = host.call("scan", &[cursor, "COUNT", count]) else {
        panic!("a step is two things");
    };
    let [cursor, Reply::Array(keys)] = <[Reply; 2]>::try_from(parts).unwrap() else {
        panic!("the second is the keys");
    };
    (text(cursor), keys.into_iter().map(text).collect())
}

#[test]
fn scan_returns_every_key_that_stays_exactly_once() {
    let mut host = host!();
    let stays = |key: &str| key.starts_with("stays");
    for index in 0..50 {
        host.call("set", &[&format!("stays:{index}"), "x"]).unwrap();
        host.call("set", &[&format!("goes:{index}"), "x"]).unwrap();
    }
    let mut met = Vec::new();
    let mut cursor = "0".to_string();
    for step in 0.. {
        assert!(step < 50, "the walk ends");
        let (next, keys) = scan(&mut host, &cursor, "7");
        met.extend(keys.into_iter().filter(|key| stays(key)));
        if next == "0" {
            break;
        }
        cursor = next;
        // Meanwhile keys are added faster than they are returned, and are removed, written, and
        // replaced by renamed ones.
        for index in 0..10 {
            host.call("set", &[&format!("comes:{step}:{index}"), "x"])
                .unwrap();
        }
        host.call("del", &[&format!("goes:{step}")]).unwrap();
        host.call("set", &[&format!("stays:{step}"), "y"]).unwrap();
        host.call(
            "rename",
            &[&format!("comes:{step}:0"), &format!("stays:{}", step + 1)],
        )
        .unwrap();
    }
    let mut unique = met.clone();
    unique.sort();
    unique.dedup();
    assert_eq!((met.len(), unique.len()), (50, 50));
}

#[test]
fn a_thousand_keys_with_the_same_expiry_are_removed_by_the_timer() {
    let mut host = host!();
    for index in 0..1000 {
        host.set_checkpoints(index == 999);
        host.call("set", &[&format!("k{index}"), "v", "EXAT", "1735689660"])
            .unwrap();
    }
    host.call("set", &["stays", "v"]).unwrap();
    assert_eq!(integer(&mut host, "dbsize", &[]), 1001);
    // One wake removes fewer keys than this, so the timer fires again at once.
    assert_eq!(host.advance(Duration::from_mins(1)), 2);
    assert_eq!(integer(&mut host, "dbsize", &[]), 1);
    assert_eq!(host.next_timer(), None);
}

#[test]
fn a_key_of_4096_bytes_can_have_any_type_and_a_ttl() {
    let mut host = host!();
    let key = "k".repeat(4_096);
    for words in [
        &["set", "v"][..],
        &["hset", "field", "v"],
        &["rpush", "v"],
        &["sadd", "v"],
        &["zadd", "1", "v"],
        &["xadd", "*", "field", "v"],
    ] {
        let arguments = [&[key.as_str()], &words[1..]].concat();
        host.call(words[0], &arguments).unwrap();
        assert_eq!(integer(&mut host, "expire", &[&key, "10"]), 1);
        assert_eq!(scan(&mut host, "0", "10").1, [key.as_str()]);
        host.advance(Duration::from_secs(11));
        assert_eq!(integer(&mut host, "dbsize", &[]), 0, "{words:?}");
    }
    let refused = host.call("set", &[&format!("{key}k"), "v", "EX", "10"]);
    assert_eq!(refused.unwrap_err().code, RejectionCode::TooLarge);
}

#[test]
fn an_emptied_store_leaves_only_its_totals() {
    let mut one = host!();
    one.call("set", &["a", "1", "EX", "10"]).unwrap();
    one.call("mset", &["b", "2", "c", "3"]).unwrap();
    let mut other = host!();
    other.call("mset", &["x", "1", "y", "2"]).unwrap();
    other.call("set", &["z", "1"]).unwrap();

    one.advance(Duration::from_secs(10));
    one.call("getdel", &["b"]).unwrap();
    one.call("rename", &["c", "d"]).unwrap();
    one.call("del", &["d"]).unwrap();
    for host in [&mut one, &mut other] {
        host.call("flushdb", &[]).unwrap();
        assert_eq!(integer(host, "dbsize", &[]), 0);
        assert_eq!(host.call("keys", &["*"]), Ok(Reply::Array(vec![])));
        assert_eq!(scan(host, "0", "100"), ("0".into(), vec![]));
    }
}

#[test]
fn an_idle_host_has_no_timers() {
    let mut host = host!();
    host.call("mset", &["a", "1", "b", "2"]).unwrap();
    assert_eq!(host.next_timer(), None);
    host.call("expire", &["a", "10"]).unwrap();
    assert!(host.next_timer().is_some());
    // The expiry was removed, but the timer was not. It fires once, and finds nothing to remove.
    host.call("persist", &["a"]).unwrap();
    assert_eq!(host.advance(Duration::from_secs(1000)), 1);
    assert_eq!(host.next_timer(), None);
    assert_eq!(integer(&mut host, "exists", &["a", "b"]), 2);
}

#[test]
fn large_values_can_be_removed_and_overwritten_together() {
    let mut host = host!();
    let large = vec![b'v'; 7 << 20];
    let keys: Vec<String> = (0..12).map(|index| format!("large:{index}")).collect();
    for key in &keys {
        host.call_bytes("set", &[key.as_bytes(), &large]).unwrap();
    }
    let arguments: Vec<&str> = keys.iter().map(String::as_str).collect();
    assert_eq!(integer(&mut host, "exists", &arguments), 12);
    let pairs: Vec<&str> = keys
        .iter()
        .take(6)
        .flat_map(|key| [key.as_str(), "small"])
        .collect();
    assert_eq!(host.call("mset", &pairs), Ok(Reply::Ok));
    assert_eq!(integer(&mut host, "del", &arguments), 12);
    assert_eq!(integer(&mut host, "dbsize", &[]), 0);
}

#[test]
fn dates_are_corrected_and_durations_stay() {
    const DAY: i64 = 86_400;
    let mut host = host!();
    host.call("set", &["lasts", "v", "EX", "3600"]).unwrap();
    let dated = (host.now() / 1_000_000_000) as i64 + 3_600;
    // The clock is 30 days ahead. Correcting the dates takes a minute.
    host.correct_dates(-30 * DAY);
    assert_eq!(integer(&mut host, "ttl", &["lasts"]), 3_540);
    assert_eq!(
        integer(&mut host, "expiretime", &["lasts"]),
        dated - 30 * DAY
    );
    let today = (host.now() / 1_000_000_000) as i64 - 30 * DAY;
    let later = (today + 100).to_string();
    for (set, key) in [("set", "a"), ("expireat", "lasts")] {
        match set {
            "set" => host.call("set", &[key, "v", "EXAT", &later]).unwrap(),
            _ => host.call("expireat", &[key, &later]).unwrap(),
        };
        assert_eq!(integer(&mut host, "ttl", &[key]), 100);
        assert_eq!(integer(&mut host, "expiretime", &[key]), today + 100);
    }
    host.advance(Duration::from_secs(100));
    assert_eq!(integer(&mut host, "dbsize", &[]), 0);
}

#[test]
fn a_read_sees_time_pass_without_a_write() {
    let mut host = host!();
    host.call("set", &["key", "v", "EX", "100"]).unwrap();
    host.advance(Duration::from_secs(40));
    assert_eq!(integer(&mut host, "ttl", &["key"]), 60);
    assert_eq!(integer(&mut host, "pttl", &["key"]), 60_000);
}

#[test]
fn key_events_do_not_make_a_large_command_fail() {
    let mut host = host!();
    host.call("setkeyevents", &["KEAn"]).unwrap();
    // Each new key has two events, and a command may publish 10 000.
    let keys: Vec<String> = (0..6_000).map(|index| format!("k{index}")).collect();
    let pairs: Vec<&str> = keys.iter().flat_map(|key| [key.as_str(), "v"]).collect();
    assert_eq!(host.call("mset", &pairs), Ok(Reply::Ok));
    assert_eq!(host.events().len(), 5_000);
    // The names of the keys that one wake removes are longer than what it may publish.
    for index in 0..400 {
        let key = format!("{index:4000}");
        host.call("set", &[&key, "v", "EXAT", "1735689660"])
            .unwrap();
    }
    host.advance(Duration::from_mins(1));
    assert_eq!(host.next_timer(), None);
    assert_eq!(integer(&mut host, "dbsize", &[]), 6_000);
}

#[test]
fn many_expired_keys_are_not_listed_before_the_timer_removes_them() {
    let mut host = host!();
    for index in 0..300 {
        host.call("set", &[&format!("k{index}"), "v", "EXAT", "1735689660"])
            .unwrap();
    }
    // A write takes the time to the expiry, and no timer runs.
    let expiry = host.next_timer().unwrap();
    host.advance(Duration::from_nanos(expiry - host.now() - 1));
    host.call("set", &["stays", "v"]).unwrap();
    host.call("set", &["stays", "v"]).unwrap();
    assert_eq!(host.next_timer(), Some(expiry));
    let stays = || Reply::Bytes(b"stays".to_vec());
    assert_eq!(integer(&mut host, "dbsize", &[]), 1);
    assert_eq!(host.call("keys", &["*"]), Ok(Reply::Array(vec![stays()])));
    assert_eq!(host.call("randomkey", &[]), Ok(stays()));
    assert_eq!(scan(&mut host, "0", "1000").1, ["stays"]);
}
