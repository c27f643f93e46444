//! Counts fuel and stack by hostd's own rules, so that neither depends on wasmtime, its settings or the processor.
//!
//! A component is rewritten before it is compiled. Its functions then keep the [`Counters`] of their store up to date, and trap
//! when one runs out.
//!
//! | file | what it does |
//! |---|---|
//! | `function` | what each instruction costs, and where the counters are checked |
//! | `frames` | how much of the stack a function takes |
//! | `module` | gives a core module the imports for that, and prices its instantiation |
//! | `component` | passes these imports down to each core module |
//! | `verify` | checks the result, before it is compiled |
//! | `counters` | the counters, as the host reads and writes them |
//!
//! The component model hides globals from the host, so the counters are in the store's data. The added code reaches them by
//! wasmtime's *unsafe intrinsics*, which compile to single loads and stores. A plugin cannot call those: it is validated before
//! it is rewritten, and no index of a valid plugin is mapped to them. `verify` does not rely on that.

mod component;
mod counters;
mod frames;
mod function;
mod module;
#[cfg(test)]
mod tests;
mod verify;

use std::ops::Range;

use wasmparser::WasmFeatures;
use wasmtime::{CodeBuilder, Engine};

pub(super) use component::{Metered, instrument};
pub(super) use counters::{Counters, NATIVE_STACK_BYTES, Stack};
pub(super) use verify::Unverified;

/// The proposals of WebAssembly that a plugin can use, whichever wasmtime knows more. Fixed by the cluster version.
pub(super) const FEATURES: WasmFeatures = WasmFeatures::WASM2
    .difference(WasmFeatures::GC_TYPES)
    .union(WasmFeatures::COMPONENT_MODEL)
    .union(WasmFeatures::EXTENDED_CONST)
    .union(WasmFeatures::FUNCTION_REFERENCES)
    .union(WasmFeatures::GC)
    .union(WasmFeatures::MULTI_MEMORY)
    .union(WasmFeatures::TAIL_CALL);

/// The name under which components and core modules import the intrinsics.
const IMPORT: &str = "hostd-meter";

/// The intrinsics, with their parameters and whether they have a result. All values have 64 bits.
const INTRINSICS: [(&str, &[&str], bool); 3] = [
    ("store-data-address", &[], true),
    ("u64-native-load", &["address"], true),
    ("u64-native-store", &["address", "value"], false),
];

/// How many indexes the intrinsics take.
const ADDED: u32 = INTRINSICS.len() as u32;

type Error = wasm_encoder::reencode::Error;

/// A range of the parser, as a range of the slice that it reads.
pub(super) fn span(range: Range<u64>) -> Range<usize> {
    range.start as usize..range.end as usize
}

impl Metered {
    /// Compiles the component. Only a store whose data begins with [`Counters`] may instantiate the result.
    pub(super) fn precompile(&self, engine: &Engine) -> wasmtime::Result<Vec<u8>> {
        verify::verify(self.binary(), &component::prelude().finish())?;
        let mut builder = CodeBuilder::new(engine);
        builder.wasm_binary(self.binary(), None)?;
        // SAFETY: `verify` has found that the intrinsics get only the addresses of the fields of `Counters`. All
        // stores of this crate have a `HostState`, which begins with them.
        #[expect(unsafe_code, reason = "the added code writes to the host's memory")]
        unsafe {
            builder.expose_unsafe_intrinsics(IMPORT);
        }
        builder.compile_component_serialized()
    }
}
