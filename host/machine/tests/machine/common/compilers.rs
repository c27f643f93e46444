//! Engines that compile the same plugin to other machine code. All of them run metered code in every cluster version.

use hostd_machine::Engine;
use wasmtime::OptLevel;

/// As a node compiles.
pub fn optimised() -> Engine {
    Engine::with_compiler(|_| {}).unwrap()
}

/// Each with its name.
pub fn others() -> Vec<(&'static str, Engine)> {
    let unoptimised = Engine::with_compiler(|config| {
        config.cranelift_opt_level(OptLevel::None);
    });
    let without_extensions = Engine::with_compiler(|config| {
        config.target(env!("HOSTD_TARGET")).unwrap();
    });
    vec![
        ("unoptimised", unoptimised.unwrap()),
        (
            "without the processor's extensions",
            without_extensions.unwrap(),
        ),
    ]
}
