//! Generates the modules. This is a build script for the same reason as that of `tests/fuzz`, and `HOSTD_FUZZ_SEED` generates
//! other modules here too.

#[path = "../fuzz/src/mutate.rs"]
#[expect(dead_code, unreachable_pub, reason = "the fuzzer uses and shows it")]
mod mutate;

use std::fmt::Write as _;
use std::path::PathBuf;

use arbitrary::Unstructured;
use wasm_smith::{Config, InstructionKind, InstructionKinds, Module};

const MODULES: usize = 240;

/// The number of random bytes from which one module is generated.
const CHOICES: usize = 20_000;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=../fuzz/src/mutate.rs");
    println!("cargo:rerun-if-env-changed=HOSTD_FUZZ_SEED");
    let seed = std::env::var("HOSTD_FUZZ_SEED").map_or(Ok(1), |seed| seed.parse());
    let mut random = mutate::Random::new(seed.expect("HOSTD_FUZZ_SEED is a number"));
    let directory = PathBuf::from(std::env::var("OUT_DIR").expect("cargo sets it"));
    let mut list = String::new();
    for number in 0..MODULES {
        let choices: Vec<u8> = (0..CHOICES)
            .map(|_| (random.number() >> 56) as u8)
            .collect();
        if let Ok(module) = Module::new(config(number), &mut Unstructured::new(&choices)) {
            let path = directory.join(format!("{number}.wasm"));
            std::fs::write(&path, module.to_bytes()).expect("the build's own directory is written");
            let path = path.display().to_string();
            writeln!(list, "include_bytes!({path:?}),").expect("text takes everything");
        }
    }
    std::fs::write(directory.join("list.rs"), format!("&[{list}]"))
        .expect("the build's own directory is written");
}

fn config(number: usize) -> Config {
    use InstructionKind::{Control, MemoryInt, Parametric, Reference, Table, Variable};
    Config {
        // Most random code traps early. But without traps there are no indirect calls and no bulk instructions.
        disallow_traps: number.is_multiple_of(2),
        // Among all instructions, those with rules of their own are rare.
        allowed_instructions: if number.is_multiple_of(3) {
            InstructionKinds::all()
        } else {
            InstructionKinds::new(&[Control, MemoryInt, Parametric, Reference, Table, Variable])
        },
        export_everything: true,
        min_types: 3,
        max_types: 8,
        max_imports: 4,
        min_funcs: 6,
        max_funcs: 8,
        max_instructions: 300,
        max_globals: 6,
        const_expr_fuel: 4,
        min_memories: 1,
        max_memory32_bytes: 2 << 16,
        memory_max_size_required: true,
        max_data_segments: 3,
        min_tables: 1,
        max_table_elements: 300,
        table_max_size_required: true,
        max_element_segments: 3,
        max_elements: 10,
        compact_imports_enabled: false,
        exceptions_enabled: false,
        gc_enabled: false,
        memory64_enabled: false,
        relaxed_simd_enabled: false,
        threads_enabled: false,
        wide_arithmetic_enabled: false,
        ..Config::default()
    }
}
