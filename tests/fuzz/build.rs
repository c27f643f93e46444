//! Generates random core modules with wasm-smith. Some have the imports and exports of a plugin.
//!
//! This is done in the build script and not while fuzzing, because wasm-smith needs other features
//! of shared dependencies, so wasmtime would be compiled twice. `HOSTD_FUZZ_SEED` generates other
//! modules.

#[path = "src/mutate.rs"]
#[expect(dead_code, unreachable_pub, reason = "the crate uses and shows it")]
mod mutate;
#[path = "src/shape.rs"]
#[expect(unreachable_pub, reason = "the crate shows it")]
mod shape;
#[path = "../fixtures/unreachable.rs"]
mod unreachable;

use std::fmt::Write as _;
use std::path::Path;

use arbitrary::Unstructured;
use shape::{EXPORTS, IMPORTS};

/// Modules of each kind.
const MODULES: u64 = 60;

/// The number of random bytes from which one module is generated.
const CHOICES: usize = 3000;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed=src/mutate.rs");
    println!("cargo:rerun-if-changed=src/shape.rs");
    println!("cargo:rerun-if-changed=../fixtures/unreachable.rs");
    println!("cargo:rerun-if-env-changed=HOSTD_FUZZ_SEED");
    let seed: u64 = std::env::var("HOSTD_FUZZ_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(1);
    let mut random = mutate::Random(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
    let mut modules = Vec::new();
    for number in 0..MODULES * 2 {
        let choices: Vec<u8> = (0..CHOICES)
            .map(|_| (random.number() >> 56) as u8)
            .collect();
        let mut config = wasm_smith::Config {
            max_memories: 1,
            max_memory32_bytes: 4 << 20,
            reference_types_enabled: number % 4 == 1,
            simd_enabled: number % 3 == 0,
            compact_imports_enabled: false,
            threads_enabled: false,
            gc_enabled: false,
            exceptions_enabled: false,
            memory64_enabled: false,
            relaxed_simd_enabled: false,
            tail_call_enabled: number % 5 == 0,
            custom_page_sizes_enabled: false,
            wide_arithmetic_enabled: false,
            ..wasm_smith::Config::default()
        };
        if number < MODULES {
            config.module_shape = Some(unreachable::module(IMPORTS, EXPORTS));
        }
        if let Ok(module) = wasm_smith::Module::new(config, &mut Unstructured::new(&choices)) {
            modules.push(module.to_bytes());
        }
    }
    let directory = std::env::var("OUT_DIR").expect("cargo sets it");
    let mut list = String::from("&[\n");
    for (number, module) in modules.iter().enumerate() {
        let path = Path::new(&directory).join(format!("{number}.wasm"));
        std::fs::write(&path, module).expect("the build's own directory is written");
        let path = path.display().to_string();
        writeln!(list, "include_bytes!({path:?}),").expect("text takes everything");
    }
    list.push_str("]\n");
    let path = Path::new(&directory).join("smith.rs");
    std::fs::write(path, list).expect("the build's own directory is written");
}
