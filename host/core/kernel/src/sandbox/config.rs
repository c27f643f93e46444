//! The settings of wasmtime and of the validator, which the node and its compiler's process share.

use std::num::NonZeroUsize;

use wasmparser::WasmFeatures;
use wasmtime::Config;

use super::meter::{FEATURES, NATIVE_STACK_BYTES};

/// The proposals with which a file counts as WebAssembly. Before cluster version 15, the text of a refusal depends on them.
pub(super) const KNOWN_FEATURES: WasmFeatures = WasmFeatures::WASM3
    .union(WasmFeatures::COMPONENT_MODEL)
    .union(WasmFeatures::CM_ASYNC);

/// Core instances, and tables, that one plugin may consist of.
pub(super) const PARTS_MAX: u32 = 16;

/// Frames of a plugin's stack that are searched for the author's lines.
const FRAMES_MAX: Option<NonZeroUsize> = NonZeroUsize::new(128);

/// The settings that all nodes share.
pub(super) fn config() -> Config {
    let mut config = Config::new();
    // Code that is moved out of a loop would run even if its branch is never taken, and so without fuel.
    // SAFETY: this only turns an optimisation off.
    #[expect(unsafe_code, reason = "wasmtime offers no other way to set it")]
    unsafe {
        config.cranelift_flag_set("enable_licm", "false");
    }
    config
        .max_wasm_stack(NATIVE_STACK_BYTES)
        .async_stack_size(NATIVE_STACK_BYTES)
        .cranelift_nan_canonicalization(true)
        .concurrency_support(false)
        // `shared_buffer` and `reset` keep addresses in a plugin's memory. With all 4 GiB reserved, it can grow in place.
        .memory_may_move(false)
        .memory_reservation(1 << 32)
        .wasm_features(FEATURES.complement(), false)
        .wasm_features(FEATURES, true)
        // With Mach ports, the first write to a protected page would be a trap: see `reset`.
        .macos_use_mach_ports(false)
        .wasm_backtrace_max_frames(FRAMES_MAX);
    config
}
