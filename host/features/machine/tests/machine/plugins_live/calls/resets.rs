//! Each call starts from the same memory: an instance that was put back cannot be told from a new one.

use std::sync::Arc;

use hostd_protocol::{Command, Limits};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};
use wit_component::{StringEncoding, embed_component_metadata};

use super::{caller, cluster, look, run, shown};
use crate::common::{Disk, Log, Rig, call, engine, integer};

#[test]
fn no_call_sees_what_another_has_left() {
    let mut cluster = cluster("xa");
    assert_eq!(run(&mut cluster, "count count scribble 0 2 1"), "[1 2 7]");
    assert_eq!(
        run(&mut cluster, "count scribble 0 2 1 reject"),
        "!as_asked"
    );
    assert_eq!(run(&mut cluster, "count scribble 0 2 1"), "[1 7]");
    let twice = "call relay-a.run [ count ] call relay-a.run [ count ] count";
    assert_eq!(run(&mut cluster, twice), "[[1] [1] 1]");
    for _ in 0..2 {
        assert_eq!(look(&cluster, 'x', "count scribble 0 2 1"), "[1 7]");
    }
}

#[test]
fn memory_is_kept_until_cluster_version_14() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![caller('x')]).with_cluster_version(13));
    let count = |rig: &mut Rig| shown(&rig.call(1, "relay-x.run count"));
    assert_eq!([count(&mut rig), count(&mut rig)], ["[1]", "[2]"]);
    let engine = hostd_machine::Engine::identity();
    rig.command(1, Command::Engine { engine }).unwrap();
    assert_eq!([count(&mut rig), count(&mut rig)], ["[1]", "[1]"]);
}

/// A random script. Most only use a few pages, so that others are protected again in between.
fn script(random: &mut SplitMix64, depth: u32) -> String {
    let mut below = |bound: u32| random.next_u32() % bound;
    let (kind, first, pages, stride) = (below(100), below(256), below(256), 1 + below(3));
    match kind {
        0..3 => format!("scribble {first} {pages} {stride}"),
        3 => format!("leak {}", 1 + 20 * pages),
        4..8 => format!("leak {pages}"),
        8 => "count panic".into(),
        9..12 => "count reject".into(),
        // Arguments that do not fit into the shared buffer are written by the host before the plugin runs.
        12..15 => format!("get {}", "k".repeat(100 * pages as usize + 1)),
        15..21 => "checksum".into(),
        21..35 if depth == 0 => {
            let [one, other] = [(); 2].map(|()| script(random, 1));
            format!("count try relay-a.run [ {one} ] try relay-a.run [ {other} ] count")
        }
        _ => format!("count scribble {} 2 5 put k{first} v", first % 4),
    }
}

#[test]
fn replies_rows_and_fuel_are_those_of_a_new_instance_for_each_call() {
    let seeds = std::env::var("HOSTD_RESET_SEEDS").map_or(2, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut random = SplitMix64::seed_from_u64(seed);
        let mut log = Log::bootstrapped(vec![caller('x'), caller('a')]);
        // In each phase the instances live long enough for pages to cool down.
        for time in 0..8 {
            let scripts = (0..100).map(|_| script(&mut random, 0));
            let mut scripts: Vec<_> = scripts.collect();
            if time % 2 == 1 {
                scripts.retain(|script| !script.contains("leak") && !script.contains("panic"));
                scripts.splice(40..40, vec!["count".to_owned(); 250]);
            }
            let calls = scripts.iter().map(|it| call(&format!("relay-x.run {it}")));
            log.batch(2_000_000 + time, calls.collect());
        }
        let mut reset = Rig::new();
        let mut new = Rig::with_engine(Arc::new(engine().with_new_instances()), Disk::default());
        let entries = reset.follow(&log).into_iter().zip(new.follow(&log));
        for (number, (seen, expected)) in entries.enumerate() {
            assert!(seen.0.iter().filter(|it| it.is_ok()).count() > seen.0.len() / 2);
            assert_eq!(seen, expected, "seed {seed}, entry {number}");
        }
        assert_eq!(reset.checkpoint(3_000_000), new.checkpoint(3_000_000));
    }
}

#[test]
fn a_callee_that_grows_its_memory_costs_its_caller_a_new_instance() {
    let mut cluster = cluster("xa");
    let mut fuel = |kib: u32| {
        let mut log = Log::default();
        log.calls(
            1,
            &[&format!("relay-x.run call relay-a.run [ leak {kib} ]")],
        );
        cluster.rig.apply(&log.0[0]).fuel[0]
    };
    // Filling memory costs one unit for each byte.
    let [small, large] = [500, 2_000].map(|kib| fuel(kib) - u64::from(kib) * 1024);
    assert!(large > small + 100_000, "{small}, {large}");
}

/// A plugin whose command `app` evaluates `body` and replies with that integer.
fn counting(declarations: &str, initialize: &str, body: &str) -> Vec<u8> {
    let words = |at: u32, words: &[u32]| {
        let bytes = words.iter().flat_map(|word| word.to_le_bytes());
        let text: Vec<_> = bytes.map(|byte| format!("\\{byte:02x}")).collect();
        format!(r#"(data (i32.const {at}) "{}")"#, text.concat())
    };
    let data = [
        words(128, &[64, 3, 67, 5, 64, 3, 1, 0, 0, 0, 0, 0, 256, 1]),
        words(256, &[64, 3, 1, 0, 0, 64, 3]),
        words(400, &[0, 416, 1, 0, 2]),
    ]
    .concat();
    let text = format!(
        r#"(memory (export "memory") 2) (data (i32.const 64) "app1.0.0") {data} {declarations}
        (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 70000))
        (func (export "describe") (result i32) (i32.const 128))
        (func (export "resets-memory") (result i32) (i32.const 1))
        (func (export "initialize") (param i32) {initialize})
        (func (export "apply") (export "query") (param i32 i32 i32 i32) (result i32)
            (i32.store (i32.const 424) (block (result i32) {body})) (i32.const 400))
        (func (export "watched") (result i32) (i32.const 0))
        (func (export "wake") (param i32 i32) (result i32) unreachable)
        (func (export "migrate") (param i32 i32 i32) (result i32) unreachable)
        (func (export "migrate-key") (param i32 i32 i32 i32 i32) (result i32) unreachable)"#
    );
    let mut module = wat::parse_str(&text).unwrap();
    let (resolve, world) = hostd_plugin_build::wit::for_exports(&module).unwrap();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    hostd_plugin_build::componentize(&module).unwrap()
}

#[test]
fn every_kind_of_state_of_an_instance_is_put_back() {
    let increment = "(global.set $n (i32.add (global.get $n) (i32.const 1)))";
    let double = "(global.set $f (f64.add (global.get $f) (global.get $f)))";
    let first_byte =
        "(i32.store8 (i32.const 0) (i32.add (i32.load8_u (i32.const 0)) (i32.const 1)))";
    for (declarations, initialize, body, expected) in [
        (
            "(global $n (mut i32) (i32.const 5))",
            increment,
            &*format!("{increment} (global.get $n)"),
            7,
        ),
        (
            "(global $f (mut f64) (f64.const 3))",
            double,
            &format!("{double} (i32.trunc_f64_s (global.get $f))"),
            12,
        ),
        (
            "",
            first_byte,
            &format!("{first_byte} (i32.load (i32.const 0))"),
            2,
        ),
        (
            "",
            "(drop (memory.grow (i32.const 1)))",
            "(memory.grow (i32.const 1))",
            3,
        ),
        (
            "(table 4 funcref)",
            "",
            "(table.grow (ref.null func) (i32.const 1))",
            4,
        ),
        (
            r#"(data $d "x")"#,
            "",
            "(memory.init $d (i32.const 9) (i32.const 0) (i32.const 1)) (data.drop $d) (i32.const 1)",
            1,
        ),
    ] {
        let mut rig = Rig::new();
        rig.follow(&Log::bootstrapped(vec![counting(
            declarations,
            initialize,
            body,
        )]));
        let replies = [(); 3].map(|()| integer(&rig.call(1, "app")));
        assert_eq!(replies, [expected; 3], "{body}");
    }
}

#[test]
fn globals_are_put_back_after_a_call_through_the_shared_buffer() {
    let declarations = r#"(global $n (mut i32) (i32.const 5))
        (data (i32.const 500) "\00\20\00\00\00\20\00\00") (data (i32.const 12288) "\02")
        (func (export "shared-buffer") (export "take-result") (result i32) (i32.const 500))
        (func (export "call-packed") (param i32 i32 i32) (result i32) unreachable)
        (func (export "call-in-buffer") (param i32 i32) (result i32)
            (global.set $n (i32.add (global.get $n) (i32.const 1)))
            (i32.store (i32.const 12289) (global.get $n)) (i32.const 9))"#;
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![counting(
        declarations,
        "",
        "unreachable",
    )]));
    assert_eq!([(); 3].map(|()| integer(&rig.call(1, "app"))), [6; 3]);
}

#[test]
fn a_result_outside_of_the_shared_buffer_is_taken_before_globals_are_put_back() {
    let declarations = r#"(global $n (mut i32) (i32.const 5))
        (data (i32.const 500) "\00\20\00\00\00\20\00\00")
        (func (export "shared-buffer") (result i32) (i32.const 500))
        (func (export "call-packed") (param i32 i32 i32) (result i32) unreachable)
        (func (export "call-in-buffer") (param i32 i32) (result i32)
            (global.set $n (i32.add (global.get $n) (i32.const 1))) (i32.const -1))
        (func (export "take-result") (result i32) (i32.store (i32.const 424) (global.get $n)) (i32.const 400))"#;
    let plugin = counting(declarations, "", "unreachable");
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![plugin]));
    assert_eq!([(); 3].map(|()| integer(&rig.call(1, "app"))), [6; 3]);
}

#[test]
fn a_call_that_writes_more_than_is_tracked_leaves_nothing_behind() {
    let grow = "(drop (memory.grow (i32.const 200)))";
    let body = "(i32.load8_u (i32.const 12000000)) (memory.fill (i32.const 1000) (i32.const 1) (i32.const 12000000))";
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![counting("", grow, body)]));
    assert_eq!([(); 3].map(|()| integer(&rig.call(1, "app"))), [0; 3]);
}

#[test]
fn an_endless_initialisation_costs_each_call_all_of_its_fuel() {
    let mut log = Log::bootstrapped(vec![counting("", "(loop (br 0))", "(i32.const 1)")]);
    let (outcomes, fuel) = Rig::new().follow(log.calls(1, &["app"])).remove(1);
    assert_eq!(shown(&outcomes[0]), "!fuel_exhausted");
    assert_eq!(fuel, [Limits::default().fuel_per_command]);
}
