//! Names the feature of WebAssembly for which a component is refused.

use wasmparser::{Validator, WasmFeatures as Features};

use super::PluginError;
use super::meter::FEATURES;

/// The features that compilers can turn on, with their usual names.
const NAMES: [(Features, &str); 9] = [
    (
        Features::THREADS.union(Features::SHARED_EVERYTHING_THREADS),
        "threads (shared memory and atomics)",
    ),
    (
        Features::EXCEPTIONS.union(Features::LEGACY_EXCEPTIONS),
        "exception handling",
    ),
    (
        Features::GC_TYPES,
        "garbage collection (structs, arrays and externref)",
    ),
    (Features::COMPACT_IMPORTS, "compact imports"),
    (Features::MEMORY64, "memory64"),
    (Features::RELAXED_SIMD, "relaxed SIMD"),
    (Features::WIDE_ARITHMETIC, "wide arithmetic"),
    (Features::CUSTOM_PAGE_SIZES, "custom page sizes"),
    (
        Features::CM_ASYNC,
        "async functions and streams of the component model",
    ),
];

/// The problem of a component, or the feature that is its cause.
pub(super) fn explained(binary: &[u8], problem: PluginError) -> PluginError {
    if !matches!(problem, PluginError::Invalid(_) | PluginError::Resources(_)) {
        return problem;
    }
    let is_valid = |features| {
        Validator::new_with_features(features)
            .validate_all(binary)
            .map(drop)
    };
    let Err(error) = is_valid(FEATURES) else {
        return problem;
    };
    // The validator does not always say what it misses.
    let is_cause = |it| {
        is_valid(FEATURES | it)
            .err()
            .is_none_or(|next| next.offset() > error.offset())
    };
    let missing = error.missing_wasm_feature();
    let Some(missing) = missing.or_else(|| NAMES.iter().map(|it| it.0).find(|it| is_cause(*it)))
    else {
        return problem;
    };
    let known = NAMES
        .iter()
        .find(|it| it.0.intersects(missing))
        .map(|it| it.1);
    let name = known
        .or_else(|| Some(missing.iter_names().next()?.0))
        .unwrap_or_default();
    PluginError::Feature {
        name: name.into(),
        problem: Box::new(problem),
    }
}
