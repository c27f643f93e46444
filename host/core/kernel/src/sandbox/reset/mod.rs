//! Puts an instance back to what it was after initialisation, so that no call sees what an earlier one has left.
//!
//! The result is that of a new instance for each call, which would cost ten times a small call. Where an instance cannot
//! be put back, a new one is made: nodes need not agree on when that is.
//!
//! | file | what it puts back |
//! |---|---|
//! | `pages` | the pages of linear memory that calls write |
//! | `globals` | mutable globals. It also finds the components that have other state |

mod globals;
mod pages;

use wasmtime::Store;
use wasmtime::component::{Instance, TypedFunc, WasmList};

use super::host::{Fuel as _, HostState};

pub(super) use globals::{CALL_AND_RESTORE, instrument};
pub(super) use pages::Tracker;

/// The export by which a plugin asks for this, and the one that it runs before the image is taken; see `wit/world.wit`.
pub(super) const RESETS_MEMORY: &str = "resets-memory";
pub(super) const INITIALIZE: &str = "initialize";

/// What becomes of a plugin's memory after a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Policy {
    /// It stays until the next checkpoint.
    Keep,
    /// It is put back in place.
    Reset,
    /// Each call has a new instance, because the component has state that cannot be put back.
    Replace,
}

/// An instance as it was after initialisation.
pub(super) struct Image {
    pub(super) tracker: Tracker,
    restore_globals: TypedFunc<(), ()>,
}

impl Image {
    /// Takes the image of an instance of a component that [`instrument`] has made.
    ///
    /// # Safety
    /// The image must be dropped before the store, and be restored with no other.
    #[expect(unsafe_code, reason = "the image points into the store's memory")]
    pub(super) unsafe fn take(
        store: &mut Store<HostState>,
        instance: Instance,
    ) -> wasmtime::Result<Self> {
        let save = instance.get_typed_func::<(), (WasmList<u8>,)>(&mut *store, globals::SAVE)?;
        let restore_globals = instance.get_typed_func(&mut *store, globals::RESTORE)?;
        // The list is the whole memory, and is not copied.
        let lifted_bytes_max = store.hostcall_fuel();
        store.set_hostcall_fuel(usize::MAX);
        store.set_fuel_left(globals::FUEL);
        let saved = save.call(&mut *store, ());
        store.set_hostcall_fuel(lifted_bytes_max);
        // SAFETY: the caller keeps the order of drops, and `restore` borrows the store exclusively.
        let mut tracker = unsafe { Tracker::new(store, &saved?.0) }?;
        if let Some(addresses) = store.data().shared.call_area() {
            tracker.pin(addresses);
        }
        Ok(Self {
            tracker,
            restore_globals,
        })
    }

    /// Puts the instance back after a call that has neither trapped nor grown the memory. Returns whether that was possible.
    /// `has_globals` says that they are back already.
    pub(super) fn restore(&mut self, store: &mut Store<HostState>, has_globals: bool) -> bool {
        let mut restore_globals = || {
            store.set_fuel_left(globals::FUEL);
            self.restore_globals.call(&mut *store, ())
        };
        (has_globals || restore_globals().is_ok()) && self.tracker.restore()
    }
}
