//! The plugins that this node has compiled and that are in use.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::{CompileError, Plugin};

/// A plugin, as long as it is in use. The thread that compiles it holds the lock.
type CompileSlot = Arc<Mutex<Weak<Plugin>>>;

/// Plugins by the digest of their component.
#[derive(Default)]
pub(super) struct Compiled(Mutex<HashMap<[u8; 32], CompileSlot>>);

impl Compiled {
    /// The plugin with this digest. If another thread compiles it, this waits for it.
    pub(super) fn get_or_compile(
        &self,
        digest: [u8; 32],
        compile: impl FnOnce() -> Result<Plugin, CompileError>,
    ) -> Result<Arc<Plugin>, CompileError> {
        let slot = {
            let mut slots = self.0.lock();
            // Keeps those that a thread compiles or waits for, and those in use.
            slots.retain(|_, slot| Arc::strong_count(slot) > 1 || slot.lock().strong_count() > 0);
            Arc::clone(slots.entry(digest).or_default())
        };
        let mut slot = slot.lock();
        if let Some(plugin) = slot.upgrade() {
            return Ok(plugin);
        }
        let plugin = Arc::new(compile()?);
        *slot = Arc::downgrade(&plugin);
        Ok(plugin)
    }
}
