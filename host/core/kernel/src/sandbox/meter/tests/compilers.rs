//! Engines that compile the same plugin to other machine code.

use wasmtime::OptLevel;

use super::{Engine, FEATURES};

/// As a node compiles.
pub fn optimised() -> Engine {
    Engine::with_compiler(FEATURES, |_| {}).unwrap()
}

/// Each with its name. The last needs wasmtime's feature `pulley`, which only the check `compilers` turns on.
pub fn others() -> Vec<(&'static str, Engine)> {
    let unoptimised = Engine::with_compiler(FEATURES, |config| {
        config.cranelift_opt_level(OptLevel::None);
    });
    let with_target =
        |target| Engine::with_compiler(FEATURES, |config| _ = config.target(target).unwrap());
    // Resets need wasmtime's signal handler, which only the engines before Pulley install.
    vec![
        ("unoptimised", unoptimised.unwrap()),
        (
            "without the processor's extensions",
            with_target(Engine::TARGET).unwrap(),
        ),
        (
            "Pulley",
            with_target("pulley64").expect("run `cargo xtask test compilers`"),
        ),
    ]
}
