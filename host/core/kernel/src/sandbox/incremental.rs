//! Incremental compilation for the author of a plugin: an edit leaves the JavaScript engine or Go's runtime as it was.
//!
//! Cranelift looks each function up by a SHA-256 of its IR and of all settings. So the code is the same as that of a full
//! compilation, whichever component a function comes from.
//!
//! A function that was compiled before can still be missed. The IR that is hashed includes the exception table of the last
//! trampoline in the same compiler context, because `DataFlowGraph::clear` keeps it, and threads take contexts in any order.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hostd_protocol::codec;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteBuf, Bytes};
use wasmparser::{Parser, Payload};
use wasmtime::{CacheStore, Config};

use super::meter::span;

/// Functions that the last compilation has not used are kept up to this total size. They may belong to another plugin.
const UNUSED_BYTES_MAX: usize = 16 << 20;

/// Compiled functions, by Cranelift's key.
#[derive(Debug)]
pub(super) struct FunctionCache {
    functions: Mutex<BTreeMap<ByteBuf, Function>>,
    has_missed: AtomicBool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Function {
    /// Number of compilations since its last use.
    age: u32,
    code: ByteBuf,
}

impl FunctionCache {
    /// Reads the result of [`FunctionCache::encode`]. Bytes of another form give an empty cache.
    pub(super) fn decode(bytes: &[u8]) -> Arc<Self> {
        let mut functions: BTreeMap<ByteBuf, Function> = codec::decode(bytes).unwrap_or_default();
        for function in functions.values_mut() {
            function.age = function.age.saturating_add(1);
        }
        Arc::new(Self {
            functions: Mutex::new(functions),
            has_missed: AtomicBool::new(false),
        })
    }

    /// An engine that compiles with this cache. A cache belongs to an engine, so each compilation has an engine of its own.
    pub(super) fn engine(
        self: &Arc<Self>,
        mut config: Config,
    ) -> wasmtime::Result<wasmtime::Engine> {
        config.enable_incremental_compilation(Arc::<Self>::clone(self))?;
        wasmtime::Engine::new(&config)
    }

    /// The most recently used functions. `None` if none is new.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        if !self.has_missed.load(Ordering::Relaxed) {
            return None;
        }
        let functions = self.functions.lock();
        let mut by_age: Vec<_> = functions.iter().collect();
        by_age.sort_by_key(|(_, function)| function.age);
        let mut unused_bytes = 0;
        let kept = by_age.into_iter().take_while(|(_, function)| {
            if function.age > 0 {
                unused_bytes += function.code.len();
            }
            unused_bytes <= UNUSED_BYTES_MAX
        });
        Some(codec::encode(&kept.collect::<BTreeMap<_, _>>()))
    }
}

impl CacheStore for FunctionCache {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let mut functions = self.functions.lock();
        let function = functions.get_mut(Bytes::new(key))?;
        function.age = 0;
        Some(function.code.to_vec().into())
    }

    fn insert(&self, key: &[u8], code: Vec<u8>) -> bool {
        let (key, code) = (ByteBuf::from(key), ByteBuf::from(code));
        self.functions.lock().insert(key, Function { age: 0, code });
        self.has_missed.store(true, Ordering::Relaxed);
        true
    }
}

/// The first import section of a component's core modules. Components in which it differs share few functions, because
/// the addresses of globals depend on the number of imports.
pub(super) fn imports(component: &[u8]) -> &[u8] {
    let mut payloads = Parser::new(0).parse_all(component).flatten();
    let section = payloads.find_map(|payload| match payload {
        Payload::ImportSection(section) => component.get(span(section.range())),
        _ => None,
    });
    section.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_functions_are_dropped() {
        let mut cache = FunctionCache::decode(b"\xff");
        for key in [b"a", b"b", b"c", b"d"] {
            cache.get(b"a");
            cache.insert(key, vec![0; UNUSED_BYTES_MAX / 2 + 1]);
            cache = FunctionCache::decode(&cache.encode().unwrap());
        }
        let kept = [b"a", b"b", b"c", b"d"].map(|key| cache.get(key).is_some());
        assert_eq!(kept, [true, false, true, true]);
    }
}
