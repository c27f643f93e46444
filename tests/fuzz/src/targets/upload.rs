//! Damaged plugins: real components with changes, and components whose code is a random module.
//! Every node must refuse such a plugin, or every node must run it with the same results. Compiling
//! it must take a time in proportion to its size, and running it in proportion to its fuel.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arbitrary::Unstructured;
use hostd_machine::{Engine, Plugin};
use hostd_protocol::{Access, Command, CommandDescription, Limits, PluginDescription};
use wasm_mutate::WasmMutate;

use super::Target;
use crate::components::{main_module, transplant};
use crate::disk::Disk;
use crate::machines::{Rig, Seen, component};
use crate::mutate::{self, Random};

pub(super) const TARGET: Target = Target {
    name: "upload",
    what: "any component is refused by all nodes or runs equally on all, and never blocks one",
    run,
    seeds,
    bytes_max: 512,
    inputs: 30,
};

const PLUGINS: [&str; 4] = [
    "plugins/ticket",
    "tests/fixtures/scripted",
    "plugins/kv",
    "tests/fixtures/hostile",
];

/// Random modules from the build script. Those with the imports and exports of a plugin come first.
const SMITH: &[&[u8]] = include!(concat!(env!("OUT_DIR"), "/smith.rs"));

/// The longest time for checking a component, plus a time for each of its bytes. This is ten times
/// what an idle machine needs.
const LOOK_MAX: Duration = Duration::from_secs(8);
const LOOK_MAX_PER_BYTE: Duration = Duration::from_micros(40);

/// The longest time for a command that uses all its fuel.
const CALL_MAX: Duration = Duration::from_secs(8);

const FUEL: u64 = 3_000_000;

fn limits() -> Limits {
    Limits {
        fuel_per_command: FUEL,
        memory_bytes_max: 16 << 20,
        component_bytes_max: 1 << 20,
        ..Limits::default()
    }
}

fn rig() -> Rig {
    static MADE: OnceLock<Disk> = OnceLock::new();
    Rig::with_plugins(&MADE, limits, &[])
}

/// The engine of another node, which shares nothing with the first one.
fn other_engine() -> Arc<Engine> {
    static ENGINE: OnceLock<Arc<Engine>> = OnceLock::new();
    Arc::clone(
        ENGINE.get_or_init(|| Arc::new(Engine::new(hostd_machine::FEATURES).expect("an engine"))),
    )
}

fn run(bytes: &[u8]) {
    let mut choices = Unstructured::new(bytes);
    let Some(file) = make(&mut choices) else {
        return;
    };
    let start = Instant::now();
    let Ok(component) = Plugin::component_bytes(&file) else {
        // If a file is not a component, the log does not accept it either.
        assert!(install(&mut rig(), &file).is_none());
        return;
    };
    let mut one = rig();
    let described = install(&mut one, &component);
    let allowed = LOOK_MAX + LOOK_MAX_PER_BYTE * file.len() as u32;
    check_time(start, allowed);

    let elsewhere = choices.ratio(1u8, 4u8).unwrap_or(false);
    let mut other = if elsewhere {
        let disk = rig().into_disk();
        Rig::with_engine(other_engine(), disk)
    } else {
        rig()
    };
    assert_eq!(install(&mut other, &component), described, "nodes disagree");
    let Some(description) = described else { return };
    call(&mut choices, &description, one, other);
}

/// Only while fuzzing, which looks for slow inputs. Tests must pass on a busy machine too.
fn check_time(start: Instant, allowed: Duration) {
    let took = start.elapsed();
    assert!(
        !cfg!(feature = "driver") || took < allowed,
        "it took {took:?}"
    );
}

/// Installs a component, and returns its description.
fn install(rig: &mut Rig, component: &[u8]) -> Option<PluginDescription> {
    let install = Command::Install {
        principal: "fuzz".into(),
        component: component.to_vec(),
    };
    let applied = rig.batch(2_000_000, vec![install]);
    let installed = rig.machine.views().latest().descriptions().pop();
    assert_eq!(applied.outcomes[0].is_ok(), installed.is_some());
    installed
}

/// Calls the commands in the plugin's description on two machines. One of them restarts.
fn call(
    choices: &mut Unstructured<'_>,
    description: &PluginDescription,
    mut one: Rig,
    mut other: Rig,
) {
    let mut time = 3_000_000;
    for round in 0..4u8 {
        let commands: Vec<Command> = (0..choices.int_in_range(1..=3u8).unwrap_or(1))
            .filter_map(|_| some_command(choices, description))
            .chain([Command::Wake])
            .collect();
        let start = Instant::now();
        let count = commands.len() as u32;
        time += u64::from(choices.arbitrary::<u16>().unwrap_or(0)) * 1_000_000;
        let applied = one.batch(time, commands.clone());
        let allowed = CALL_MAX * (count + limits().timers_per_wake as u32);
        check_time(start, allowed);
        // The last command is a wake, which uses the fuel of every timer that is due.
        assert!(
            applied.fuel[..commands.len() - 1]
                .iter()
                .all(|fuel| *fuel <= FUEL)
        );
        assert_eq!(Seen::of(&other.batch(time, commands)), Seen::of(&applied));
        for command in &description.commands {
            if command.access == Access::Read && choices.ratio(1u8, 8u8).unwrap_or(false) {
                let arguments = arguments(choices, command);
                drop(one.query(&description.name, &command.name, &arguments));
            }
        }
        if round == 1 {
            assert_eq!(one.checkpoint(time), other.checkpoint(time));
            other = other.restart();
        }
    }
    assert_eq!(one.checkpoint(time), other.checkpoint(time));
}

fn some_command(
    choices: &mut Unstructured<'_>,
    description: &PluginDescription,
) -> Option<Command> {
    let command = choices.choose(&description.commands).ok()?;
    Some(Command::Call {
        principal: "fuzz".into(),
        plugin: Some(description.name.clone()),
        command: command.name.clone(),
        arguments: arguments(choices, command),
        once: None,
    })
}

fn arguments(
    choices: &mut Unstructured<'_>,
    command: &CommandDescription,
) -> Vec<serde_bytes::ByteBuf> {
    super::calls::arguments(choices, command)
}

/// Makes a file from the choices.
fn make(choices: &mut Unstructured<'_>) -> Option<Vec<u8>> {
    let kind = choices.int_in_range(0..=9u8).ok()?;
    let base = component(choices.choose(&PLUGINS).ok()?);
    Some(match kind {
        // Damage at any position.
        0 | 1 => damaged(choices, base.to_vec(), 0),
        // Damage after the part that all components have in common.
        2 => {
            let start = main_module(&base)?.1.start;
            damaged(choices, base.to_vec(), start)
        }
        // Changed code that is still valid.
        3..=6 => {
            let module = mutated(choices, base[main_module(&base)?.1].to_vec())?;
            if kind == 6 {
                module
            } else {
                transplant(&base, &module)
            }
        }
        // Random code.
        7 | 8 => {
            let shell = component("tests/fixtures/scripted");
            transplant(&shell, choices.choose(SMITH).ok()?)
        }
        _ => {
            let module = choices.choose(SMITH).ok()?.to_vec();
            damaged(choices, module, 0)
        }
    })
}

fn damaged(choices: &mut Unstructured<'_>, mut bytes: Vec<u8>, start: usize) -> Vec<u8> {
    let mut tail = bytes.split_off(start.min(bytes.len()));
    let changes = choices.int_in_range(0..=3u8).unwrap_or(0);
    for _ in 0..changes {
        let mut random = Random::new(choices.arbitrary::<u32>().unwrap_or(0).into());
        mutate::change(&mut random, &mut tail, &[]);
    }
    bytes.extend(tail);
    bytes
}

fn mutated(choices: &mut Unstructured<'_>, mut module: Vec<u8>) -> Option<Vec<u8>> {
    let rounds = choices.int_in_range(1..=6u8).ok()?;
    for _ in 0..rounds {
        let mut mutate = WasmMutate::default();
        mutate
            .seed(choices.arbitrary::<u32>().unwrap_or(0).into())
            // Without a limit, its search for equal expressions takes seconds.
            .fuel(50)
            .preserve_semantics(choices.ratio(1u8, 4u8).unwrap_or(false));
        // It returns an error for instructions that it does not know.
        let next = match mutate.run(&module) {
            Ok(mut mutations) => mutations.next(),
            Err(_) => None,
        };
        if let Some(Ok(next)) = next {
            module = next;
        }
    }
    Some(module)
}

fn seeds() -> Vec<Vec<u8>> {
    (0..10u8)
        .flat_map(|kind| (0..4u8).map(move |base| (kind, base)))
        .map(|(kind, base)| {
            let noise = Random::new(u64::from(kind) * 4 + u64::from(base)).bytes(60);
            [vec![kind, base], noise].concat()
        })
        .collect()
}
