//! Limits of plugins: a command that exceeds one is rejected, identically on every replica.

use std::convert::Infallible;
use std::sync::Arc;

use crate::common::{Disk, Log, Rig, call, code, component, hostile, hostile_named, rig_with};
use hostd_machine::{Engine, Fault, Input, Position};
use hostd_protocol::{Batch, Command, Entry, Limits, PluginChange, RejectionCode, Reply};
use wasm_encoder::reencode::{self, Reencode, ReencodeComponent};

fn install(component: Vec<u8>) -> Command {
    Command::Install {
        principal: "test".into(),
        component,
    }
}

fn fuel(rig: &mut Rig, time: u64, line: &str) -> u64 {
    let mut log = Log::default();
    log.calls(time, &[line]);
    let applied = rig.apply(&log.0[0]);
    assert!(applied.outcomes[0].is_ok(), "{line}: {applied:?}");
    applied.fuel[0]
}

/// The hostile plugin with a declared maximum for its memory.
fn with_declared_maximum(pages_more: u64) -> Vec<u8> {
    struct Bounded(u64);

    impl Reencode for Bounded {
        type Error = Infallible;

        fn memory_type(
            &mut self,
            mut memory: wasmparser::MemoryType,
        ) -> Result<wasm_encoder::MemoryType, reencode::Error<Infallible>> {
            memory.maximum = Some(memory.initial + self.0);
            Ok(reencode::utils::memory_type(self, memory))
        }
    }

    impl ReencodeComponent for Bounded {}

    let mut component = wasm_encoder::Component::new();
    Bounded(pages_more)
        .parse_component(&mut component, wasmparser::Parser::new(0), &hostile())
        .expect("a component");
    component.finish()
}

#[test]
fn growing_past_the_plugins_own_maximum_is_a_trap() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![with_declared_maximum(20)]));
    rig.call(1, "hoard 1000000").unwrap();
    let outcome = rig.call(2, "hoard 1000000");
    assert_eq!(code(&outcome), &RejectionCode::Trapped);
    rig.call(3, "hoard 1000000").unwrap();
}

#[test]
fn limits_that_this_build_does_not_support_are_a_fault() {
    let limits = [
        Limits {
            memory_bytes_max: 2 << 30,
            ..Limits::default()
        },
        Limits {
            plugins_max: 65,
            ..Limits::default()
        },
    ];
    for limits in limits {
        let mut rig = Rig::new();
        let entry = Log::with_limits(vec![], limits).0.remove(0);
        let position = Position { term: 1, index: 1 };
        let fault = rig.machine.apply(position, Input::Entry(entry));
        assert!(matches!(fault, Err(Fault::Engine(_))), "{fault:?}");
    }
}

#[test]
fn the_number_of_plugins_is_limited() {
    let mut rig = rig_with(Limits {
        plugins_max: 2,
        ..Limits::default()
    });
    rig.command(1, install(hostile_named("hostila"))).unwrap();
    let refused = rig.command(2, install(hostile_named("hostilb")));
    assert_eq!(code(&refused), &RejectionCode::TooLarge);
    assert!(refused.unwrap_err().message.contains("2 plugins"));
    rig.command(3, install(hostile())).unwrap();
}

/// Several machines that share an engine are like one machine with many plugins and queries.
#[test]
fn log_commands_get_instances_before_queries_and_a_full_pool_is_a_fault() {
    let engine = Arc::new(Engine::new(hostd_machine::FEATURES).unwrap());
    let _compiled = engine.compile(&hostile()).unwrap();
    let rig = |components| {
        let mut rig = Rig::with_engine(Arc::clone(&engine), Disk::default());
        rig.follow(&Log::bootstrapped(components));
        rig
    };
    // The pool has 324 slots, and idle instances for queries take 64 of them.
    let mut rigs: Vec<Rig> = (0..324).map(|_| rig(vec![hostile()])).collect();
    for rig in &rigs[..70] {
        rig.query("get a").unwrap();
    }
    let mut last = rigs.pop().unwrap();
    for rig in &mut rigs {
        rig.call(2, "spin 1").unwrap();
    }
    // The last slot stays for queries and descriptions.
    for rig in &rigs[..2] {
        rig.query("get a").unwrap();
    }
    engine.compile(&hostile_named("hostilb")).unwrap();
    let batch = Entry::Batch(Batch {
        time: 2,
        seed: [0; 16],
        commands: vec![call("spin 1")],
    });
    let before = last.machine.position().unwrap();
    let position = Position {
        index: before.index + 1,
        ..before
    };
    let fault = last.machine.apply(position, Input::Entry(batch));
    assert!(matches!(fault, Err(Fault::Instances(_))), "{fault:?}");
}

#[test]
fn a_query_does_not_use_memory_from_before_a_checkpoint() {
    let mut rig = rig_with(Limits::default());
    rig.call(1, "put a 1").unwrap();
    assert_eq!(rig.query("read-cached a"), Ok(Reply::Bytes(b"1".to_vec())));
    rig.call(2, "put a 2").unwrap();
    rig.checkpoint(3);
    assert_eq!(rig.query("read-cached a"), Ok(Reply::Bytes(b"2".to_vec())));
}

#[test]
fn long_codes_and_messages_of_plugins_are_cut() {
    let mut rig = rig_with(Limits::default());
    let rejection = rig.call(1, "large-rejection 100000").unwrap_err();
    assert_eq!(rejection.code, RejectionCode::Rejected("C".repeat(64)));
    assert_eq!(rejection.message, "m".repeat(1024));
}

#[test]
fn each_argument_counts_some_bytes_more() {
    let mut rig = rig_with(Limits {
        arguments_bytes_max: 1_000,
        ..Limits::default()
    });
    let echo = |count| Command::Call {
        principal: "test".into(),
        plugin: None,
        command: "echo".into(),
        arguments: vec![serde_bytes::ByteBuf::new(); count],
        once: None,
    };
    rig.command(1, echo(31)).unwrap();
    assert_eq!(code(&rig.command(2, echo(32))), &RejectionCode::TooLarge);
    let mut rig = rig_with(Limits::default());
    let many = rig.command(1, echo(hostd_protocol::ARGUMENTS_MAX + 1));
    assert_eq!(code(&many), &RejectionCode::TooLarge);
}

#[test]
fn each_row_of_a_range_costs_fuel_in_memory_and_on_disk() {
    let mut rig = rig_with(Limits::default());
    let nothing = fuel(&mut rig, 1, "walk");
    for row in 0..20u64 {
        let line = format!("put {row:04000} {}", "v".repeat(10_000));
        rig.call(2 + row, &line).unwrap();
    }
    let keys = 20 * (64 + 4_000);
    for (time, place) in [(100, "memory"), (200, "disk")] {
        let walked = fuel(&mut rig, time, "walk");
        assert!(walked > nothing + keys, "{place}: {walked}");
        assert!(walked < nothing + keys + 200_000, "{place}: {walked}");
        let with_values = fuel(&mut rig, time + 1, "walk VALUES");
        assert!(with_values > walked + 200_000, "{place}: {with_values}");
        rig.checkpoint(time + 2);
    }
    assert!(fuel(&mut rig, 300, "wipe") > keys);
}

/// A cluster of this version with the hostile plugin.
fn rig_of_version(cluster_version: u32) -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]).with_cluster_version(cluster_version));
    rig
}

#[test]
fn rows_that_earlier_commands_have_removed_cost_fuel_only_before_version_12() {
    for (cluster_version, each) in [(11, 16), (12, 0)] {
        let mut rig = rig_of_version(cluster_version);
        let nothing = fuel(&mut rig, 1, "walk");
        let again = fuel(&mut rig, 2, "walk");
        fuel(&mut rig, 3, "fill 100");
        rig.checkpoint(4);
        fuel(&mut rig, 5, "wipe");
        // The first scan must not make the second one cheaper: not every node remembers it.
        for time in [6, 7] {
            assert_eq!(fuel(&mut rig, time, "walk"), again + 100 * each);
        }
        rig.checkpoint(8);
        assert_eq!(fuel(&mut rig, 9, "walk"), nothing);
    }
}

#[test]
fn declared_limits_hold_from_version_12_on_unless_an_admin_decides_otherwise() {
    let fuel = |rig: &Rig| {
        let view = rig.machine.views().latest();
        view.catalogue().limits("kv").unwrap().fuel_per_command
    };
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![component("plugins/kv")]).with_cluster_version(11));
    assert_eq!(fuel(&rig), 100_000_000);
    let engine = Engine::identity();
    rig.command(1, Command::Engine { engine }).unwrap();
    assert_eq!(fuel(&rig), 4_000_000_000);
    rig.checkpoint(2);
    let mut rig = rig.restart();
    assert_eq!(fuel(&rig), 4_000_000_000);
    for (plugin, value, expected) in [
        (None, Some(1_000_000), 1_000_000),
        (None, Some(200_000_000), 4_000_000_000),
        (None, Some(5_000_000_000), 5_000_000_000),
        (None, None, 4_000_000_000),
        (Some("kv"), Some(200_000_000), 200_000_000),
        (Some("kv"), None, 4_000_000_000),
    ] {
        let change = PluginChange::Limit {
            plugin: plugin.map(Into::into),
            values: vec![("fuel_per_command".into(), value)],
        };
        let principal = "test".into();
        rig.command(3, Command::Plugin { principal, change })
            .unwrap();
        assert_eq!(fuel(&rig), expected, "{plugin:?}, {value:?}");
    }
}

#[test]
fn small_calls_are_packed_from_version_12_on() {
    // With the command's name and four lengths, 4 KiB.
    for (bytes, is_packed) in [(4_075, true), (4_076, false)] {
        let arguments = [vec![], vec![0xFF; bytes], vec![0]];
        let [old, new] = [11, 12].map(|cluster_version| {
            let mut log = Log::default();
            let echo = Command::Call {
                principal: "test".into(),
                plugin: None,
                command: "echo".into(),
                arguments: arguments.iter().cloned().map(Into::into).collect(),
                once: None,
            };
            log.batch(1, vec![echo]);
            let applied = rig_of_version(cluster_version).apply(&log.0[0]);
            let echoed = Reply::Array(arguments.iter().cloned().map(Reply::Bytes).collect());
            assert_eq!(applied.outcomes, [Ok(echoed)]);
            applied.fuel[0]
        });
        assert_eq!(old != new, is_packed, "{bytes} bytes: {old}, {new}");
    }
}

#[test]
fn a_range_costs_the_same_before_and_after_its_flush() {
    let mut log = Log::bootstrapped(vec![hostile()]);
    log.calls(1, &["fill 100"]).checkpoint(2);
    log.calls(3, &["empty", "fill 50", "walk"]);
    let later = |time| {
        let mut log = Log::default();
        log.calls(time, &["walk", "walk VALUES", "empty", "walk", "wipe"]);
        log.0.remove(0)
    };
    let checkpoint = Entry::Checkpoint {
        time: 4,
        previous: None,
    };
    let mut flushed = Rig::new();
    flushed.follow(&log);
    flushed.apply(&checkpoint);
    let mut flushing = Rig::new();
    flushing.follow(&log);
    let (_, job) = flushing.apply_holding_flush(&checkpoint);
    assert_eq!(
        flushed.apply(&later(5)).fuel,
        flushing.apply(&later(5)).fuel
    );
    drop(job);
}

#[test]
fn a_range_that_is_too_long_ends_with_its_fuel() {
    let mut rig = rig_with(Limits {
        fuel_per_command: 2_000_000,
        ..Limits::default()
    });
    for time in 0..10 {
        for row in 0..100u64 {
            let key = time * 100 + row;
            rig.call(1 + key, &format!("put {key:04000} v")).unwrap();
        }
    }
    for line in ["wipe", "walk"] {
        assert_eq!(
            code(&rig.call(5_000, line)),
            &RejectionCode::FuelExhausted,
            "{line}"
        );
    }
    assert_eq!(
        rig.query("list LIMIT 1"),
        Ok(Reply::Array(vec![Reply::Bytes(vec![b'0'; 4_000])]))
    );
}

#[test]
fn the_overlay_is_bounded_until_the_next_checkpoint() {
    let mut rig = rig_with(Limits {
        overlay_bytes_max: 1 << 20,
        ..Limits::default()
    });
    // Otherwise the plugin's own size counts too.
    rig.checkpoint(0);
    let put = |key: u64| format!("put {key} {}", "v".repeat(300_000));
    let before = rig.machine.overlay_bytes();
    for time in 1..=10 {
        rig.call(time, &put(1)).unwrap();
    }
    let one = rig.machine.overlay_bytes() - before;
    assert!((300_000..310_000).contains(&one), "{one}");
    rig.call(11, &put(2)).unwrap();
    rig.call(12, &put(3)).unwrap();
    let refused = rig.call(13, &put(4));
    assert_eq!(code(&refused), &RejectionCode::NoSpace);
    assert_eq!(rig.query("get 4"), Ok(Reply::Nil));
    rig.call(14, "delete 3").unwrap();
    assert!(rig.machine.overlay_bytes() < before + 2 * one + 1_000);
    rig.call(15, &put(4)).unwrap();
    rig.checkpoint(16);
    assert_eq!(rig.machine.overlay_bytes(), 0);
    assert_eq!(rig.machine.views().latest().overlay_bytes(), 0);
    rig.call(17, &put(5)).unwrap();
}

#[test]
fn timers_wait_for_room_in_the_overlay_and_are_not_lost() {
    let max = 1 << 20;
    let mut rig = rig_with(Limits {
        overlay_bytes_max: max,
        ..Limits::default()
    });
    for timer in ["a", "b"] {
        rig.call(1_000_000, &format!("timer {timer} 0")).unwrap();
    }
    rig.checkpoint(2);
    let row = 64 + 5 + 1;
    let left = max - rig.machine.overlay_bytes() - row;
    rig.call(3, &format!("put x {}", "v".repeat(left as usize)))
        .unwrap();
    assert_eq!(rig.machine.overlay_bytes(), max);
    assert_eq!(code(&rig.call(4, "put y 1")), &RejectionCode::NoSpace);
    let wake = |rig: &mut Rig| rig.command(4_000_000, Command::Wake);
    assert_eq!(wake(&mut rig), Ok(Reply::Integer(1)));
    assert_eq!(wake(&mut rig), Ok(Reply::Integer(0)));
    assert_eq!(rig.query("woken"), Ok(Reply::Integer(1)));
    rig.checkpoint(5_000_000);
    assert_eq!(wake(&mut rig), Ok(Reply::Integer(1)));
    assert_eq!(rig.query("woken"), Ok(Reply::Integer(2)));
}

#[test]
fn events_of_a_command_are_bounded_together() {
    let mut rig = rig_with(Limits::default());
    for time in 0..3 {
        rig.call(2 * time, "publish 50 20000").unwrap();
        assert_eq!(
            code(&rig.call(2 * time + 1, "publish 60 20000")),
            &RejectionCode::TooLarge
        );
    }
}

#[test]
fn replies_of_a_batch_are_bounded_together() {
    let mut rig = rig_with(Limits::default());
    let mut commands = vec![call("large-reply 16000000"); 6];
    commands.push(call("count"));
    let entry = Entry::Batch(Batch {
        time: 1,
        seed: [0; 16],
        commands,
    });
    let outcomes = rig.apply(&entry).outcomes;
    let taken: Vec<bool> = outcomes.iter().map(Result::is_ok).collect();
    assert_eq!(taken, [true, true, true, true, false, false, true]);
    // The reason is other commands' replies, so a retry may succeed.
    assert_eq!(code(&outcomes[4]), &RejectionCode::Busy);
}
