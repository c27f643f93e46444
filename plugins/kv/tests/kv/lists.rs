//! Compares lists with a `VecDeque` while their nodes are split and merged, and tests what their commands cost.

use std::collections::VecDeque;

use hostd_testing::{Host, Reply, component, host, plugin};

use super::integer;
use super::members::texts;

/// Makes the element with a number.
type Element = fn(usize) -> String;

fn short(number: usize) -> String {
    format!("job:{number}")
}

/// Few of these fit into a node, so a short list has several levels of pages.
fn medium(number: usize) -> String {
    format!("{number:x>250}")
}

/// Empty and small elements, and those on both sides of the largest size in a node.
fn mixed(number: usize) -> String {
    match number % 50 {
        0 => String::new(),
        1 => format!("{number:x>255}"),
        2 | 3 => format!("{number:x>256}"),
        4 => format!("{number:x>5000}"),
        width => format!("{number:x>width$}"),
    }
}

/// The list `k`, and the elements that it must have.
struct List {
    host: Host,
    model: VecDeque<String>,
    random: u64,
}

impl List {
    fn new(elements: impl Iterator<Item = String>) -> Self {
        let mut list = Self::on(host!(), VecDeque::new());
        for elements in elements.collect::<Vec<_>>().chunks(10_000) {
            list.push("rpush", elements);
        }
        list
    }

    /// A list as state versions 3 and 4 have it: a row for each element, and the first position in the head.
    fn of_version_4(elements: impl Iterator<Item = String>) -> Self {
        let model: VecDeque<_> = elements.collect();
        let (id, number, first) = (1u64, 2u64, (1u64 << 63) - 7);
        let numbers = |numbers: [u64; 3]| numbers.map(u64::to_le_bytes).concat();
        let head = [&[2, 0], &numbers([id, model.len() as u64, first])[..]].concat();
        let mut words = vec![
            b"rk".to_vec(),
            [&head[..], &[26], &number.to_le_bytes(), &[6]].concat(),
            [&b"n"[..], &number.to_be_bytes()].concat(),
            b"k".to_vec(),
            b"t".to_vec(),
            numbers([1, number, 0]),
        ];
        for (position, element) in (first..).zip(&model) {
            words.push([&b"e"[..], &id.to_be_bytes(), b"l", &position.to_be_bytes()].concat());
            words.push(element.clone().into());
        }
        let mut host = Host::new(&plugin("../../tests/fixtures/kv-rows"));
        let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
        host.call_bytes("put", &words).unwrap();
        host.upgrade(&component(env!("CARGO_MANIFEST_DIR")))
            .unwrap();
        Self::on(host, model)
    }

    fn on(mut host: Host, model: VecDeque<String>) -> Self {
        host.set_checkpoints(false);
        Self {
            host,
            model,
            random: 1,
        }
    }

    /// A random number below `bound`.
    fn draw(&mut self, bound: usize) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) as usize % bound
    }

    fn call(&mut self, command: &str, arguments: &[&str]) -> Reply {
        self.host
            .call(command, &[&["k"], arguments].concat())
            .unwrap()
    }

    fn expect(&mut self, command: &str, arguments: &[&str], number: usize) {
        let reply = self.call(command, arguments);
        assert_eq!(reply, Reply::Integer(number as i64), "{command}");
    }

    fn push(&mut self, command: &str, elements: &[String]) {
        for element in elements.iter().cloned() {
            match command {
                "lpush" => self.model.push_front(element),
                _ => self.model.push_back(element),
            }
        }
        let elements: Vec<_> = elements.iter().map(String::as_str).collect();
        self.expect(command, &elements, self.model.len());
    }

    fn pop(&mut self, command: &str, count: usize) {
        let popped = texts(self.call(command, &[&count.to_string()]));
        let expected = (0..count).filter_map(|_| match command {
            "lpop" => self.model.pop_front(),
            _ => self.model.pop_back(),
        });
        assert!(popped.into_iter().eq(expected), "{command} {count}");
    }

    /// The indexes of an element: the first `count`, the last ones if it is negative, and all for 0.
    fn indexes(&self, element: &str, count: isize) -> Vec<usize> {
        let all = 0..self.model.len();
        let mut indexes: Vec<_> = all.filter(|index| self.model[*index] == element).collect();
        if count < 0 {
            indexes.reverse();
        }
        if count != 0 {
            indexes.truncate(count.unsigned_abs());
        }
        indexes
    }

    fn insert(&mut self, side: &str, pivot: &str, element: &str) {
        let index = self.indexes(pivot, 1)[0] + usize::from(side == "after");
        self.model.insert(index, element.into());
        self.expect("linsert", &[side, pivot, element], self.model.len());
    }

    fn remove(&mut self, count: isize, element: &str) {
        let mut indexes = self.indexes(element, count);
        indexes.sort_unstable();
        for index in indexes.iter().rev() {
            self.model.remove(*index);
        }
        self.expect("lrem", &[&count.to_string(), element], indexes.len());
    }

    fn find(&mut self, element: &str, rank: isize, compared: usize) {
        let last = self.model.len() - 1;
        let indexes = self.indexes(element, rank * isize::MAX).into_iter();
        let indexes =
            indexes.filter(|index| compared > if rank > 0 { *index } else { last - index });
        let expected = indexes.map(|index| Reply::Integer(index as i64)).collect();
        let (rank, compared) = (rank.to_string(), compared.to_string());
        let options = [element, "rank", &rank, "count", "0", "maxlen", &compared];
        assert_eq!(self.call("lpos", &options), Reply::Array(expected));
    }

    /// Runs a random command on a list that is not empty, and reads some elements.
    fn step(&mut self, element: Element) {
        let length = self.model.len();
        let (side, index) = (self.draw(2), self.draw(length));
        let count = [1, 1, 1, 2, 9, 40][self.draw(6)];
        let (old, new) = (self.model[index].clone(), element(self.draw(2_000)));
        match self.draw(9) {
            0 | 1 => {
                let elements: Vec<_> = (index..index + count).map(element).collect();
                self.push(["lpush", "rpush"][side], &elements);
            }
            2 => self.pop(["lpop", "rpop"][side], count),
            3 => {
                self.call(
                    "ltrim",
                    &[&count.to_string(), &format!("-{}", 1 + side * count)],
                );
                self.model.truncate(length - side * count);
                self.model.drain(..count);
            }
            4 => {
                self.call("lset", &[&index.to_string(), &new]);
                self.model[index] = new;
            }
            5 => {
                for _ in 0..count.min(9) {
                    self.insert(["before", "after"][side], &old, &new);
                }
            }
            6 | 7 => {
                let count = self.draw(5) as isize - 2;
                self.remove(count, &old);
            }
            _ => {
                let compared = 1 + self.draw(2 * length);
                self.find(&old, [1, -1][side], compared);
            }
        }
        let range = [index.saturating_sub(20), index + 20];
        let [start, stop] = range.map(|index| index.to_string());
        let read = texts(self.call("lrange", &[&start, &stop]));
        assert!(
            read.iter()
                .eq(self.model.iter().take(range[1] + 1).skip(range[0]))
        );
    }

    fn assert_same(&mut self) {
        let all = texts(self.call("lrange", &["0", "-1"]));
        assert!(self.model.iter().eq(&all));
    }

    fn compare_with_model(mut self, element: Element) {
        for _ in 0..300 {
            self.step(element);
        }
        self.assert_same();
        self.call("copy", &["copy"]);
        while self.model.len() > 200 {
            self.pop("lpop", 113);
            self.pop("rpop", 70);
        }
        self.assert_same();
        // No row is left of removed elements, also where `MEMORY USAGE` would not see it.
        self.call("ltrim", &["0", "0"]);
        self.call("lset", &["0", "last"]);
        self.call("copy", &["last"]);
        assert!(self.host.fuel() < 20_000, "{}", self.host.fuel());
    }

    /// Calls a command whose words are separated by spaces, and returns its fuel.
    fn fuel(&mut self, command: &str) -> u64 {
        let words: Vec<_> = command.split(' ').collect();
        let arguments = [&["k"], &words[1..]].concat();
        let (outcome, fuel) = self.host.measure(words[0], &arguments);
        outcome.unwrap();
        fuel
    }

    /// The fuel for each element of a search that finds nothing.
    fn search_fuel(&mut self) -> u64 {
        let length = integer(&mut self.host, "llen", &["k"]);
        self.fuel("lpos none") / length.unsigned_abs()
    }

    /// Runs a piece of Lua for `i` from 1 to `rounds`. `r` calls a command.
    fn repeat(&mut self, rounds: usize, body: &str) {
        let script = format!("local r = redis.call for i = 1, {rounds} do {body} end");
        self.host.call("eval", &[&script, "0"]).unwrap();
    }
}

#[test]
fn a_list_keeps_its_order_while_nodes_are_split_and_merged() {
    for element in [short, medium, mixed] {
        let list = List::new((0..2_500).map(|number| element(number % 900)));
        list.compare_with_model(element);
    }
}

#[test]
fn a_list_of_state_version_4_is_read_and_changed() {
    for element in [short, mixed] {
        let mut list = List::of_version_4((0..2_500).map(|number| element(number % 900)));
        list.assert_same();
        list.compare_with_model(element);
    }
}

#[test]
fn a_list_of_state_version_4_is_packed_where_changes_search_it() {
    let mut list = List::of_version_4((0..5_000).map(short));
    assert!(list.fuel("lindex 2500") < 10_000);
    assert!(list.search_fuel() > 200);
    for number in 4_990..4_993 {
        list.remove(1, &short(number));
    }
    assert!(list.search_fuel() < 60);
    list.assert_same();
}

#[test]
fn a_change_costs_little_more_than_the_search_for_its_place() {
    let mut list = List::new((0..40_000).map(short));
    // The nodes at both ends are emptied, and others take their place.
    list.repeat(150, "r('lrem', 'k', 1, r('lindex', 'k', 0)) r('rpop', 'k')");
    for (command, fuel_max) in [
        ("lrem 1 job:150", 24_000),
        ("lrem -1 job:39849", 24_000),
        ("lpush new", 16_000),
        ("rpop", 16_000),
        ("lindex 19000", 15_000),
        ("lset 19000 new", 25_000),
        ("lpos job:20001", 20_000 * 40),
        ("linsert before job:20001 new", 20_000 * 40),
        ("lrem 1 job:20001", 20_000 * 40),
        ("lrem 0 job:20002", 40_000 * 40),
        ("ltrim 1 0", 100_000),
    ] {
        let fuel = list.fuel(command);
        assert!(fuel < fuel_max, "{command}: {fuel}");
    }
}

#[test]
fn changes_leave_no_chain_of_small_nodes() {
    let large = "x".repeat(300);
    let changes = [
        // Of each node, a single element stays.
        (
            200,
            "for n = 1, 100 do r('rpush', 'k', i) end r('rpush', 'k', 'job')".to_owned(),
        ),
        (200, "r('lrem', 'k', 0, i)".to_owned()),
        // Elements are added at one place.
        (
            300,
            "r('linsert', 'k', 'before', 'job:0', 'job')".to_owned(),
        ),
        (1, format!("r('linsert', 'k', 'after', 'job:0', '{large}')")),
        (
            300,
            format!("r('linsert', 'k', 'before', '{large}', 'job')"),
        ),
        (300, format!("r('linsert', 'k', 'after', '{large}', 'job')")),
        // Large elements come between small ones, and go again.
        (100, format!("r('lset', 'k', 2 * i, '{large}')")),
        (101, format!("r('lrem', 'k', -1, '{large}')")),
    ];
    let mut list = List::new((0..1).map(short));
    for (rounds, body) in changes {
        // Each script stays within the fuel of a command.
        for part in 0..rounds.min(4) {
            let body = format!("if i % 4 == {} then {body} end", (part + 1) % 4);
            list.repeat(rounds, &body);
        }
    }
    list.expect("llen", &[], 1_001);
    let fuel = list.search_fuel();
    assert!(fuel < 60, "{fuel}");
}

#[test]
fn the_size_of_a_long_list_is_estimated() {
    let mut list = List::new((0..2_000).map(medium));
    for samples in ["0", "5"] {
        let bytes = integer(
            &mut list.host,
            "memory",
            &["usage", "k", "samples", samples],
        );
        assert!((500_000..520_000).contains(&bytes), "{bytes}");
    }
}
