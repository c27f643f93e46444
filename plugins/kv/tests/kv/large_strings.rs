//! Tests strings that are stored in pieces: against a `Vec<u8>`, and what their commands cost.

use std::time::Duration;

use hostd_testing::{Host, RejectionCode, Reply, host};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::integer;

const PIECE_BYTES: usize = 8064;
const WHOLE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug)]
enum Step {
    Set(Data),
    Append(Data),
    SetRange(usize, Data),
    SetBit(usize, bool),
    /// Writes 24 bits, and reads them again in the same command.
    Field(usize, u32),
    /// Reads the bits between two positions in every way.
    Read(usize, usize),
    /// Commands that keep the content.
    Rebuild(&'static str),
    Delete,
}

/// Bytes that are all the same, or differ from piece to piece.
#[derive(Clone, Debug)]
struct Data {
    length: usize,
    fill: Option<u8>,
}

impl Data {
    fn bytes(&self) -> Vec<u8> {
        let byte = |index| self.fill.unwrap_or((index % 251) as u8);
        (0..self.length).map(byte).collect()
    }
}

/// Near the border of a piece, or the length from which a string has pieces.
fn offset() -> impl Strategy<Value = usize> {
    let piece = (0..12usize).prop_map(|number| number * PIECE_BYTES);
    let border = prop_oneof![3 => piece, 1 => Just(WHOLE_BYTES_MAX)];
    (border, 0..7usize).prop_map(|(border, distance)| (border + distance).saturating_sub(3))
}

fn step() -> impl Strategy<Value = Step> {
    let bit = || (offset(), 0..8usize).prop_map(|(byte, bit)| 8 * byte + bit);
    let data = || {
        let length = prop_oneof![1..7usize, offset().prop_map(|length| length + 1)];
        let fill = select(vec![None, Some(0), Some(0xff), Some(0xff)]);
        (length, fill).prop_map(|(length, fill)| Data { length, fill })
    };
    let rebuild = select(vec![
        "copy k other REPLACE, del k, rename other k",
        "move k 1, swapdb 0 1",
        "expire k 1000, persist k",
        "bitop NOT other k, bitop NOT k other",
        "bitop XOR k none k",
    ]);
    prop_oneof![
        1 => data().prop_map(Step::Set),
        2 => data().prop_map(Step::Append),
        3 => (offset(), data()).prop_map(|(offset, data)| Step::SetRange(offset, data)),
        3 => (bit(), any::<bool>()).prop_map(|(bit, value)| Step::SetBit(bit, value)),
        3 => (bit(), 0..1u32 << 24).prop_map(|(bit, number)| Step::Field(bit, number)),
        5 => (bit(), bit()).prop_map(|(one, other)| Step::Read(one.min(other), one.max(other))),
        1 => rebuild.prop_map(Step::Rebuild),
        1 => Just(Step::Delete),
    ]
}

#[derive(Default)]
struct Model(Vec<u8>);

impl Model {
    fn bit(&self, position: usize) -> bool {
        let byte = self.0.get(position / 8);
        byte.is_some_and(|byte| byte >> (7 - position % 8) & 1 == 1)
    }

    fn field(&self, start: usize) -> i64 {
        (start..start + 24).fold(0, |number, bit| number << 1 | i64::from(self.bit(bit)))
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.0.resize(self.0.len().max(offset + bytes.len()), 0);
        self.0[offset..][..bytes.len()].copy_from_slice(bytes);
    }

    fn set_bit(&mut self, position: usize, value: bool) {
        let old = self.0.get(position / 8).copied().unwrap_or(0);
        let mask = 0x80 >> (position % 8);
        self.write(
            position / 8,
            &[if value { old | mask } else { old & !mask }],
        );
    }
}

/// Runs a command, with `data` after its words.
fn call_with(host: &mut Host, line: &str, data: Option<&[u8]>) -> Reply {
    let (command, words) = line.split_once(' ').unwrap();
    let arguments: Vec<_> = words.split(' ').map(str::as_bytes).chain(data).collect();
    let outcome = host.call_bytes(command, &arguments);
    outcome.unwrap_or_else(|rejection| panic!("{line}: {rejection}"))
}

fn call(host: &mut Host, line: &str) -> Reply {
    call_with(host, line, None)
}

fn integers<const N: usize>(numbers: [i64; N]) -> Reply {
    Reply::Array(numbers.map(Reply::Integer).into())
}

fn compare_reads(host: &mut Host, model: &Model, start: usize, end: usize) {
    let mut expect = |line: String, reply| assert!(call(host, &line) == reply, "{line}");
    let bits = start..(end + 1).min(8 * model.0.len());
    let first = |wanted| {
        let found = bits.clone().find(|bit| model.bit(*bit) == wanted);
        found.map_or(-1, |bit| bit as i64)
    };
    let ones = bits.clone().filter(|bit| model.bit(*bit)).count() as i64;
    for (line, number) in [
        (format!("getbit k {start}"), model.bit(start).into()),
        (format!("bitcount k {start} {end} BIT"), ones),
        (format!("bitpos k 0 {start} {end} BIT"), first(false)),
        (format!("bitpos k 1 {start} {end} BIT"), first(true)),
    ] {
        expect(line, Reply::Integer(number));
    }
    let line = format!("bitfield_ro k GET u24 {start}");
    expect(line, integers([model.field(start)]));
    let (start, end) = (start / 8, end / 8);
    let bytes = model.0.get(start..(end + 1).min(model.0.len()));
    let bytes = Reply::Bytes(bytes.unwrap_or_default().to_vec());
    expect(format!("getrange k {start} {end}"), bytes);
}

fn apply(host: &mut Host, model: &mut Model, step: &Step) {
    match step {
        Step::Set(data) => {
            let old = std::mem::replace(&mut model.0, data.bytes());
            let reply = call_with(host, "getset k", Some(&model.0));
            assert!(old.is_empty() || reply == Reply::Bytes(old));
        }
        Step::Append(data) => {
            model.0.extend(data.bytes());
            let reply = call_with(host, "append k", Some(&data.bytes()));
            assert_eq!(reply, Reply::Integer(model.0.len() as i64));
        }
        Step::SetRange(offset, data) => {
            model.write(*offset, &data.bytes());
            let reply = call_with(host, &format!("setrange k {offset}"), Some(&data.bytes()));
            assert_eq!(reply, Reply::Integer(model.0.len() as i64));
        }
        Step::SetBit(bit, value) => {
            let reply = call(host, &format!("setbit k {bit} {}", u8::from(*value)));
            assert_eq!(reply, Reply::Integer(model.bit(*bit).into()));
            model.set_bit(*bit, *value);
        }
        Step::Field(bit, number) => {
            let line = format!("bitfield k SET u24 {bit} {number} GET u24 {bit}");
            let expected = integers([model.field(*bit), (*number).into()]);
            assert_eq!(call(host, &line), expected);
            for index in 0..24 {
                model.set_bit(bit + index, number >> (23 - index) & 1 == 1);
            }
        }
        Step::Read(..) | Step::Rebuild(_) if model.0.is_empty() => {}
        Step::Read(start, end) => compare_reads(host, model, *start, *end),
        Step::Rebuild(lines) => lines.split(", ").for_each(|line| drop(call(host, line))),
        Step::Delete => {
            call(host, "del k");
            model.0.clear();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_string_is_its_bytes_at_the_borders_of_pieces(steps in prop::collection::vec(step(), 500)) {
        let (mut host, mut model) = (host!(), Model::default());
        host.set_checkpoints(false);
        for step in &steps {
            apply(&mut host, &mut model, step);
            let value = Some(model.0.clone()).filter(|value| !value.is_empty());
            assert!(call(&mut host, "get k") == value.map_or(Reply::Nil, Reply::Bytes), "{step:?}");
        }
    }
}

/// The fuel of a command. In a script, reads are measured too.
fn fuel(host: &mut Host, line: &str) -> u64 {
    call(host, &format!("eval redis.call(unpack(ARGV)) 0 {line}"));
    host.fuel()
}

#[test]
fn a_command_costs_what_it_touches_however_the_string_was_written() {
    let lines = "expire k 100, ttl k, persist k, exists k, type k, strlen k, getbit k 7, getrange k 8000 8100, \
                 setrange k 8060 across, setbit k 0 1, bitfield k INCRBY u8 #90000 1, bitfield_ro k GET u8 0, \
                 bitcount k 0 99, bitpos k 1 9000 9099, object encoding k, set k v NX, scan 0 TYPE string, \
                 rename k other, rename other k, append k more";
    for write in ["set k", "append k", "setrange k 0"] {
        let [small, large] = [500_000, 5_000_000].map(|length| {
            let mut host = host!();
            host.set_checkpoints(false);
            call_with(&mut host, write, Some(&vec![b'v'; length]));
            fuel(&mut host, "exists k");
            let lines = lines.split(", ");
            lines.map(|line| fuel(&mut host, line)).collect::<Vec<_>>()
        });
        for (line, (small, large)) in lines.split(", ").zip(small.into_iter().zip(large)) {
            // The last pieces differ in length.
            let is_even = large < small + 2 * PIECE_BYTES as u64 && large < 250_000;
            assert!(is_even, "{write}, then {line}: {small} and {large}");
        }
    }
}

#[test]
fn a_large_string_is_replaced_without_being_read_and_leaves_no_rows() {
    const LENGTH: usize = 9_000_000;
    let limits = hostd_testing::Limits {
        data_bytes_max: LENGTH as u64 * 3 / 2,
        ..Default::default()
    };
    let component = hostd_testing::component(env!("CARGO_MANIFEST_DIR"));
    let mut host = Host::with_limits(&component, limits);
    host.set_checkpoints(false);
    // Each round fits into the quota only if the one before has freed its pieces.
    for remove in ["set k v", "del k", "pexpire k 1", "flushdb SYNC", "del k"] {
        call_with(&mut host, "set k", Some(&vec![b'v'; LENGTH]));
        call(&mut host, remove);
        assert!(
            host.fuel() < LENGTH as u64 / 20,
            "{remove}: {}",
            host.fuel()
        );
        host.advance(Duration::from_secs(10));
    }
}

#[test]
fn pfadd_pfmerge_and_bitfield_take_a_key_alone() {
    let mut host = host!();
    assert_eq!(integer(&mut host, "pfadd", &["p"]), 1);
    assert_eq!(integer(&mut host, "pfadd", &["p"]), 0);
    assert_eq!(call(&mut host, "pfmerge m"), Reply::Ok);
    assert_eq!(integer(&mut host, "pfcount", &["p", "m"]), 0);
    call(&mut host, "rpush list a");
    for command in ["bitfield", "bitfield_ro"] {
        assert_eq!(host.call(command, &["b"]), Ok(integers([])));
    }
    assert_eq!(integer(&mut host, "exists", &["p", "m", "b"]), 2);
    for command in ["pfadd", "pfmerge", "bitfield", "bitfield_ro"] {
        let code = |outcome: hostd_testing::Outcome| outcome.unwrap_err().code;
        let wrong_type = RejectionCode::Rejected("WRONGTYPE".into());
        assert_eq!(code(host.call(command, &["list"])), wrong_type);
        assert_eq!(code(host.call(command, &[])), RejectionCode::WrongArity);
    }
}

#[test]
fn a_whole_string_of_a_released_kv_is_split_at_its_first_write() {
    let released = include_bytes!("../../../../tests/cluster/stories/data/kv-af22b3f.wasm");
    let mut host = Host::new(released);
    let data = Data {
        length: 500_000,
        fill: None,
    };
    let mut model = Model(data.bytes());
    call_with(&mut host, "set k", Some(&model.0));
    host.upgrade(&hostd_testing::component(env!("CARGO_MANIFEST_DIR")))
        .unwrap();
    // Only the first script pays for starting the interpreter.
    host.set_checkpoints(false);
    fuel(&mut host, "exists other");
    compare_reads(&mut host, &model, 800_000, 900_000);
    assert!(fuel(&mut host, "strlen k") > 500_000);
    apply(&mut host, &mut model, &Step::Field(70_001, 12_345));
    assert!(fuel(&mut host, "strlen k") < 100_000);
    assert!(call(&mut host, "get k") == Reply::Bytes(model.0));
}

#[test]
fn a_large_string_keeps_its_media_type() {
    let mut host = host!();
    let (media, mut value) = ("m".repeat(255), vec![b'v'; WHOLE_BYTES_MAX]);
    call_with(&mut host, &format!("setmedia k {media}"), Some(&value));
    for line in ["append k v", "expire k 100", "copy k other", "del k"] {
        call(&mut host, line);
    }
    value.push(b'v');
    let expected = [media.into_bytes(), value].map(Reply::Bytes);
    assert!(call(&mut host, "getmedia other") == Reply::Array(expected.into()));
}
