//! The engine of tests, which keeps compiled code from one run to the next.

use std::sync::{Arc, OnceLock};

use hostd_machine::{Engine, Fault};

/// One engine for all tests of a process, so that a component is compiled once.
///
/// # Panics
/// When this process cannot have one.
pub fn engine() -> Arc<Engine> {
    static ENGINE: OnceLock<Arc<Engine>> = OnceLock::new();
    Arc::clone(ENGINE.get_or_init(|| Arc::new(new_engine().expect("an engine can be made"))))
}

/// An engine with the user's code cache. Without a home directory, or with a read-only one, it has none.
#[doc(hidden)]
pub fn new_engine() -> Result<Engine, Fault> {
    Ok(Engine::new(hostd_machine::FEATURES)?
        .with_user_cache()
        .with_incremental_compilation())
}
