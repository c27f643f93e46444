//! Runs random commands on streams and on a simple model, and compares the replies.

use std::collections::BTreeMap;
use std::time::Duration;

use hostd_testing::{Host, Outcome, Reply, host};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestCaseResult};

/// A step of the test.
#[derive(Clone, Debug)]
enum Step {
    Append(Vec<String>),
    AppendAt(u64, Vec<String>),
    Truncate(u64),
    Keep(Keep),
    Delete,
    Commit(u64, u64),
    Reposition(u64),
    /// Waits this many times ten seconds. Limits of age are between two such times.
    Wait(u64),
    Restart,
}

/// The limits of a stream: an age of so many times ten seconds and five more, a number of bytes,
/// and a number of records.
#[derive(Clone, Debug, Default)]
struct Keep {
    age: Option<u64>,
    bytes: Option<u64>,
    count: Option<u64>,
}

impl Keep {
    fn arguments(&self) -> Vec<String> {
        let age = self.age.map(|age| format!("{}s", 10 * age + 5));
        let number = |number: Option<u64>| number.map(|number| number.to_string());
        [
            ("AGE", age),
            ("BYTES", number(self.bytes)),
            ("COUNT", number(self.count)),
        ]
        .into_iter()
        .filter_map(|(keyword, value)| Some([keyword.to_owned(), value?]))
        .flatten()
        .collect()
    }
}

fn steps() -> impl Strategy<Value = Vec<(bool, Step)>> {
    let records = || vec("[a-z]{0,5}", 1..5);
    let keep = (
        proptest::option::of(0..5u64),
        proptest::option::of(0..40u64),
        proptest::option::of(0..12u64),
    );
    let step = prop_oneof![
        8 => records().prop_map(Step::Append),
        2 => (0..12u64, records()).prop_map(|(offset, records)| Step::AppendAt(offset, records)),
        2 => (0..16u64).prop_map(Step::Truncate),
        2 => keep.prop_map(|(age, bytes, count)| Step::Keep(Keep { age, bytes, count })),
        1 => Just(Step::Delete),
        3 => (0..12u64, 0..6u64).prop_map(|(from, count)| Step::Commit(from, from + count)),
        1 => (0..12u64).prop_map(Step::Reposition),
        3 => (1..5u64).prop_map(Step::Wait),
        1 => Just(Step::Restart),
    ];
    // There are two streams. The name of one contains that of the other.
    vec((any::<bool>(), step), 1..50)
}

/// The expected content of a stream.
#[derive(Default)]
struct Model {
    /// All records that were ever appended, with their times.
    records: Vec<(u64, String)>,
    first: usize,
    keep: Keep,
    position: Option<u64>,
}

impl Model {
    fn append(&mut self, records: &[String], now: u64) -> u64 {
        let offset = self.records.len() as u64;
        let records = records.iter().map(|record| (now, record.clone()));
        self.records.extend(records);
        offset
    }

    /// Size of the records that can be read.
    fn bytes(&self) -> u64 {
        let records = self.records[self.first..].iter();
        records.map(|(_, record)| record.len() as u64).sum()
    }

    /// Drops records over the limits.
    fn enforce(&mut self, now: u64) {
        let Keep { age, bytes, count } = self.keep;
        if let Some(count) = count {
            self.first = self
                .first
                .max(self.records.len().saturating_sub(count as usize));
        }
        while let Some((time, _)) = self.records.get(self.first) {
            let size = self.bytes();
            let too_old = age.is_some_and(|age| time + 10 * age + 5 <= now);
            let too_many = bytes.is_some_and(|bytes| size > bytes);
            if !too_old && !too_many {
                return;
            }
            self.first += 1;
        }
    }
}

/// The expected result of a call: a reply, or `None` for a refusal.
type Expected = Option<Reply>;

fn integer(number: u64) -> Reply {
    Reply::Integer(number as i64)
}

/// Applies a step to a model. Returns `None` if there is nothing to call.
fn expect(
    models: &mut BTreeMap<&str, Model>,
    name: &'static str,
    step: &Step,
    now: u64,
) -> Expected {
    match step {
        Step::Append(records) => Some(integer(
            models.entry(name).or_default().append(records, now),
        )),
        Step::AppendAt(offset, records) => {
            let length = models.get(name).map_or(0, |model| model.records.len());
            (length as u64 == *offset)
                .then(|| models.entry(name).or_default().append(records, now))
                .map(integer)
        }
        Step::Keep(keep) => {
            let model = models.entry(name).or_default();
            let old = std::mem::replace(&mut model.keep, keep.clone());
            model.enforce(now);
            let (old, new) = (old.arguments(), keep.arguments());
            let names = old.iter().step_by(2).filter(|name| !new.contains(name));
            let dropped = names.cloned().collect::<Vec<_>>().join(" and ");
            Some(match &*dropped {
                "" => Reply::Ok,
                _ => Reply::Text(format!(
                    "OK, and the earlier limit of {dropped} is dropped; name all limits in one KEEP"
                )),
            })
        }
        Step::Truncate(before) => {
            let model = models.get_mut(name)?;
            let before = *before as usize;
            if before > model.records.len() {
                return None;
            }
            let removed = before.saturating_sub(model.first);
            model.first += removed;
            model.enforce(now);
            Some(integer(removed as u64))
        }
        Step::Delete => models.remove(name).map(|_| Reply::Ok),
        Step::Commit(from, to) => {
            let model = models.get_mut(name)?;
            let fits = model.position.is_none_or(|position| position == *from)
                && *to <= model.records.len() as u64;
            fits.then(|| {
                model.position = Some(*to);
                Reply::Ok
            })
        }
        Step::Reposition(offset) => {
            let model = models.get_mut(name)?;
            (*offset <= model.records.len() as u64).then(|| {
                model.position = Some(*offset);
                Reply::Ok
            })
        }
        Step::Wait(_) | Step::Restart => unreachable!("these are no calls"),
    }
}

fn call(host: &mut Host, name: &str, step: &Step) -> Outcome {
    let number = |number: &u64| number.to_string();
    let (command, rest) = match step {
        Step::Append(records) => ("append", records.clone()),
        Step::AppendAt(offset, records) => {
            ("appendat", [vec![number(offset)], records.clone()].concat())
        }
        Step::Truncate(before) => ("truncate", vec![number(before)]),
        Step::Keep(keep) => ("keep", keep.arguments()),
        Step::Delete => ("delete", vec![]),
        Step::Commit(from, to) => ("commit", vec!["group".into(), number(from), number(to)]),
        Step::Reposition(offset) => ("reposition", vec!["group".into(), number(offset)]),
        Step::Wait(_) | Step::Restart => unreachable!("these are no calls"),
    };
    let arguments: Vec<&str> = std::iter::once(name)
        .chain(rest.iter().map(String::as_str))
        .collect();
    host.call(command, &arguments)
}

/// Compares everything that can be read of a stream.
fn compare(host: &mut Host, name: &str, model: Option<&Model>) -> TestCaseResult {
    let Some(model) = model else {
        prop_assert!(host.call("stream", &[name]).is_err());
        return Ok(());
    };
    let bytes = |record: &(u64, String)| Reply::Bytes(record.1.clone().into_bytes());
    for offset in 0..=model.records.len() {
        let read = host.call("read", &[name, &offset.to_string()]).ok();
        let there = (model.first..model.records.len()).contains(&offset);
        let records = || Reply::Array(model.records[offset..].iter().map(bytes).collect());
        prop_assert_eq!(read, there.then(records), "{} from {}", name, offset);
    }
    for (time, _) in &model.records {
        let found = model.records[model.first..]
            .iter()
            .position(|(other, _)| other >= time)
            .map_or(model.records.len(), |position| model.first + position);
        // The cluster's time of a call is a few nanoseconds later than the test's.
        let time = (time * 1_000_000_000).to_string();
        prop_assert_eq!(
            host.call("seek", &[name, &time]).ok(),
            Some(integer(found as u64))
        );
    }
    let Ok(Reply::Map(facts)) = host.call("stream", &[name]) else {
        panic!("they are a map");
    };
    let bytes = (Reply::Text("bytes".into()), integer(model.bytes()));
    prop_assert!(facts.contains(&bytes), "{:?}, not {:?}", facts, bytes);
    let position = host.call("position", &[name, "group"]).ok();
    prop_assert_eq!(
        position,
        Some(integer(model.position.unwrap_or(model.first as u64)))
    );
    Ok(())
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
    fn a_stream_does_what_a_list_does(steps in steps()) {
        let mut host = host!();
        let mut models = BTreeMap::new();
        let start = host.now() / 1_000_000_000;
        let mut now = start;
        for (other, step) in &steps {
            let name = if *other { "a" } else { "a/0" };
            match step {
                Step::Wait(times) => {
                    now += 10 * times;
                    let late = host.now() - start * 1_000_000_000 - (now - 10 * times - start) * 1_000_000_000;
                    host.advance(Duration::from_nanos(10 * times * 1_000_000_000 - late));
                    for model in models.values_mut() {
                        Model::enforce(model, now);
                    }
                }
                Step::Restart => host.restart(),
                step => {
                    let expected = expect(&mut models, name, step, now);
                    prop_assert_eq!(call(&mut host, name, step).ok(), expected, "{:?}", step);
                }
            }
            compare(&mut host, name, models.get(name))?;
        }
    }
}
