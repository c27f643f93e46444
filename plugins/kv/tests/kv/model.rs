//! Runs random commands on kv and on a simple model of Redis, and compares the replies. They differ from Redis in two
//! things: the clock counts nanoseconds instead of milliseconds, and there is CAS.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hostd_testing::{Host, Reply, host};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;

use super::scan;

/// Commands that change something. Each word in capitals is replaced by one of its [`choices`].
const WRITES: [&str; 21] = [
    "set KEY VALUE",
    "set KEY VALUE LIFE",
    "set KEY VALUE LIFE",
    "set KEY VALUE LIFE EXISTENCE",
    "set KEY VALUE LIFE EXISTENCE GET",
    "mset KEY VALUE KEY VALUE KEY VALUE",
    "cas KEY VALUE VALUE",
    "append KEY VALUE",
    "incr KEY",
    "decr KEY",
    "incrby KEY NUMBER",
    "decrby KEY NUMBER",
    "expire KEY SECONDS CONDITION",
    "pexpire KEY MILLIS CONDITION",
    "pexpire KEY MILLIS",
    "persist KEY",
    "rename KEY KEY",
    "rename KEY KEY",
    "del KEY",
    "del KEY KEY KEY",
    "flushdb",
];

const READS: [&str; 7] = [
    "get KEY",
    "mget KEY KEY KEY",
    "exists KEY KEY KEY",
    "strlen KEY",
    "type KEY",
    "ttl KEY",
    "keys PATTERN",
];

/// Commands that are compared after every step.
const LOOKS: [&str; 8] = [
    "mget a b ab abc",
    "pttl a",
    "pttl b",
    "pttl ab",
    "pttl abc",
    "keys *",
    "dbsize",
    "countexpiring",
];

/// `-` stands for no word.
fn choices(word: &str) -> Option<&'static [&'static str]> {
    Some(match word {
        "KEY" => &["a", "a", "b", "ab", "abc"],
        "VALUE" => &["1", "", "-7", "007", "text", "9223372036854775807"],
        "NUMBER" => &["2", "-3", "9223372036854775807", "-9223372036854775808"],
        "SECONDS" => &["2", "1", "0", "-1"],
        "MILLIS" => &["1500", "2", "1", "0"],
        "LIFE" => &["EX 1", "EX 9", "PX 1500", "PX 1", "KEEPTTL", "EX 0"],
        "EXISTENCE" => &["NX", "XX", "-"],
        "CONDITION" => &["NX", "XX", "GT", "LT", "-"],
        "PATTERN" => &["a*", "?", "*b", "ab"],
        _ => return None,
    })
}

#[derive(Clone, Debug)]
enum Step {
    Command(Vec<&'static str>),
    /// One `SCAN` step that checks so many keys.
    Scan(u8),
    Wait(Duration),
    /// Waits until so many nanoseconds before the next timer. Each command takes a nanosecond, so the next ones meet
    /// keys that are expired and not removed yet.
    WaitAlmost(u64),
    Restart,
}

fn command(forms: &'static [&'static str]) -> impl Strategy<Value = Step> {
    (select(forms), vec(any::<Index>(), 6)).prop_map(|(form, picks)| {
        let mut picks = picks.iter();
        let words = form.split(' ').flat_map(|word| {
            let choice = choices(word).map(|all| *picks.next().expect("a pick for each").get(all));
            choice.unwrap_or(word).split(' ')
        });
        Step::Command(words.filter(|word| *word != "-").collect())
    })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        30 => command(&WRITES),
        6 => command(&READS),
        4 => (1..4u8).prop_map(Step::Scan),
        2 => (1..2000u64).prop_map(|millis| Step::Wait(Duration::from_millis(millis))),
        3 => (0..8u64).prop_map(Step::WaitAlmost),
        1 => Just(Step::Restart),
    ];
    vec(step, 1..60)
}

/// A reply, or the message of an error.
type CommandResult = Result<Reply, String>;

#[derive(Default)]
struct Model {
    /// Values with their expiry times, in nanoseconds since the Unix epoch.
    keys: BTreeMap<String, (String, Option<u64>)>,
    /// The keys that have existed since the iteration began.
    stayed: BTreeSet<String>,
}

impl Model {
    fn answer(&mut self, words: &[&str], now: u64) -> CommandResult {
        self.keys
            .retain(|_, (_, expiry)| expiry.is_none_or(|expiry| expiry > now));
        self.stayed.retain(|key| self.keys.contains_key(key));
        Ok(match *words {
            ["set", key, value, ref options @ ..] => return self.set(key, value, options, now),
            ["mset", ref pairs @ ..] => {
                for pair in pairs.chunks(2) {
                    self.put(pair[0], pair[1], None);
                }
                Reply::Ok
            }
            ["cas", key, expected, new] => {
                let is_expected = self.value(key) == Some(expected);
                if is_expected {
                    self.put(key, new, self.expiry(key));
                }
                Reply::Integer(is_expected.into())
            }
            ["append", key, more] => {
                let value = self.value(key).unwrap_or_default().to_owned() + more;
                self.put(key, &value, self.expiry(key));
                Reply::Integer(value.len() as i64)
            }
            ["incr", key] => return self.add(key, 1),
            ["decr", key] => return self.add(key, -1),
            ["incrby", key, number] => return self.add(key, number.parse().unwrap()),
            ["decrby", key, number] => match number.parse::<i64>().unwrap().checked_neg() {
                Some(number) => return self.add(key, number),
                None => return Err("decrement would overflow".into()),
            },
            ["expire", key, time, ref condition @ ..] => {
                self.expire(key, after(now, time, 1000), condition, now)
            }
            ["pexpire", key, time, ref condition @ ..] => {
                self.expire(key, after(now, time, 1), condition, now)
            }
            ["persist", key] => {
                let expiry = self.keys.get_mut(key).and_then(|(_, time)| time.take());
                Reply::Integer(expiry.is_some().into())
            }
            ["rename", from, to] => {
                let record = self.keys.remove(from).ok_or("no such key")?;
                self.keys.insert(to.into(), record);
                Reply::Ok
            }
            ["del", ref keys @ ..] => {
                let removed = keys.iter().filter_map(|key| self.keys.remove(*key));
                Reply::Integer(removed.count() as i64)
            }
            ["flushdb"] => {
                self.keys.clear();
                Reply::Ok
            }
            _ => self.look(words, now),
        })
    }

    /// Runs a command that only reads.
    fn look(&self, words: &[&str], now: u64) -> Reply {
        match *words {
            ["get", key] => bytes(self.value(key)),
            ["mget", ref keys @ ..] => {
                Reply::Array(keys.iter().map(|key| bytes(self.value(key))).collect())
            }
            ["exists", ref keys @ ..] => {
                let existing = keys.iter().filter(|key| self.keys.contains_key(**key));
                Reply::Integer(existing.count() as i64)
            }
            ["strlen", key] => Reply::Integer(self.value(key).map_or(0, str::len) as i64),
            ["type", key] => Reply::Text(self.value(key).map_or("none", |_| "string").into()),
            ["ttl", key] => Reply::Integer(match self.millis_left(key, now) {
                millis @ ..0 => millis,
                millis => (millis + 500) / 1000,
            }),
            ["pttl", key] => Reply::Integer(self.millis_left(key, now)),
            ["keys", pattern] => {
                let matches = |key: &&String| match pattern {
                    "*" => true,
                    "a*" => key.starts_with('a'),
                    "*b" => key.ends_with('b'),
                    "?" => key.len() == 1,
                    other => *key == other,
                };
                let keys = self.keys.keys().filter(matches);
                Reply::Array(keys.map(|key| bytes(Some(key))).collect())
            }
            ["dbsize"] => Reply::Integer(self.keys.len() as i64),
            ["countexpiring"] => {
                let expires = |key: &&String| self.millis_left(key, now) >= 0;
                Reply::Integer(self.keys.keys().filter(expires).count() as i64)
            }
            _ => unreachable!("{words:?} is not known"),
        }
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.keys.get(key).map(|(value, _)| value.as_str())
    }

    fn expiry(&self, key: &str) -> Option<u64> {
        self.keys.get(key).and_then(|(_, expiry)| *expiry)
    }

    fn put(&mut self, key: &str, value: &str, expiry: Option<u64>) {
        self.keys.insert(key.into(), (value.into(), expiry));
    }

    fn set(&mut self, key: &str, value: &str, options: &[&str], now: u64) -> CommandResult {
        let has = |option| options.contains(&option);
        let expiry = match *options {
            [_, "0", ..] => return Err("invalid expire time in 'set' command".into()),
            ["EX", time, ..] => Some(after(now, time, 1000)),
            ["PX", time, ..] => Some(after(now, time, 1)),
            ["KEEPTTL", ..] => self.expiry(key),
            _ => None,
        };
        let old = bytes(self.value(key));
        let hinders = if old == Reply::Nil { "XX" } else { "NX" };
        if !has(hinders) {
            self.put(key, value, expiry);
        }
        Ok(match (has("GET"), has(hinders)) {
            (true, _) => old,
            (false, true) => Reply::Nil,
            (false, false) => Reply::Ok,
        })
    }

    fn add(&mut self, key: &str, increment: i64) -> CommandResult {
        let value = self.value(key).unwrap_or("0");
        // A number has only one valid form.
        let number = value.parse::<i64>().ok();
        let number = number.filter(|number| number.to_string() == value);
        let number = number.ok_or("value is not an integer or out of range")?;
        let sum = number.checked_add(increment);
        let sum = sum.ok_or("increment or decrement would overflow")?;
        self.put(key, &sum.to_string(), self.expiry(key));
        Ok(Reply::Integer(sum))
    }

    fn expire(&mut self, key: &str, new: u64, condition: &[&str], now: u64) -> Reply {
        let Some((_, expiry)) = self.keys.get_mut(key) else {
            return Reply::Integer(0);
        };
        let holds = match *condition {
            ["NX"] => expiry.is_none(),
            ["XX"] => expiry.is_some(),
            ["GT"] => new > expiry.unwrap_or(u64::MAX),
            ["LT"] => new < expiry.unwrap_or(u64::MAX),
            _ => true,
        };
        if holds {
            *expiry = Some(new);
        }
        if holds && new <= now {
            self.keys.remove(key);
        }
        Reply::Integer(holds.into())
    }

    /// -1 without an expiry, -2 without a key.
    fn millis_left(&self, key: &str, now: u64) -> i64 {
        match self.keys.get(key) {
            None => -2,
            Some((_, None)) => -1,
            Some((_, Some(expiry))) => (expiry - now).div_ceil(1_000_000) as i64,
        }
    }
}

fn bytes(value: Option<&str>) -> Reply {
    value.map_or(Reply::Nil, |value| Reply::Bytes(value.into()))
}

/// The time after `time` units of `millis` milliseconds.
fn after(now: u64, time: &str, millis: i64) -> u64 {
    let nanos = time.parse::<i64>().unwrap() * millis * 1_000_000;
    now.strict_add_signed(nanos)
}

/// Runs a command on both, and compares the replies.
fn check(host: &mut Host, model: &mut Model, words: &[&str]) {
    let before = host.now();
    let reply = host.call(words[0], &words[1..]);
    let reply = reply.map_err(|refused| refused.message);
    // A read takes no time. A write is a nanosecond later, and its checkpoint another one.
    let time = host.now().min(before + 1);
    assert_eq!(reply, model.answer(words, time), "{words:?}");
}

/// An iteration over all keys, while they change.
struct Walk {
    cursor: String,
    met: Vec<String>,
}

impl Walk {
    fn step(&mut self, host: &mut Host, model: &mut Model, count: u8) {
        if self.cursor == "0" {
            self.met.clear();
            model.stayed = model.keys.keys().cloned().collect();
        }
        let (next, keys) = scan(host, &self.cursor, &count.to_string());
        assert!(keys.iter().all(|key| model.keys.contains_key(key)));
        self.met.extend(keys);
        self.cursor = next;
        if self.cursor == "0" {
            self.met.retain(|key| model.stayed.contains(key));
            self.met.sort();
            assert!(self.met.iter().eq(&model.stayed), "{:?}", self.met);
        }
    }
}

fn wait(host: &mut Host, duration: Duration) {
    host.advance(duration);
    // A write is at least a nanosecond later than the one before.
    host.call("persist", &["nothing"]).unwrap();
}

proptest! {
    // Uses the same random values in every run, so a failure comes from the code.
    #![proptest_config(ProptestConfig {
        cases: 256,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn kv_answers_as_a_map_with_ttls_does(steps in steps()) {
        let mut host = host!();
        let mut model = Model::default();
        let mut walk = Walk { cursor: "0".into(), met: Vec::new() };
        for step in steps {
            match step {
                Step::Command(words) => check(&mut host, &mut model, &words),
                Step::Scan(count) => walk.step(&mut host, &mut model, count),
                Step::Wait(duration) => wait(&mut host, duration),
                Step::WaitAlmost(nanos) => {
                    let due = host.next_timer().unwrap_or_default();
                    let left = due.saturating_sub(host.now() + nanos);
                    wait(&mut host, Duration::from_nanos(left));
                }
                Step::Restart => host.restart(),
            }
            for look in LOOKS {
                let words: Vec<&str> = look.split(' ').collect();
                check(&mut host, &mut model, &words);
            }
        }
    }
}
