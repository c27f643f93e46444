//! The part of a plugin's memory through which small calls, replies and rows pass; see `wit/world.wit`.
//!
//! The component model enters a plugin once more for each list that it hands over, and again to free a result. With this buffer
//! only numbers cross the boundary.

use std::ops::Range;

use hostd_protocol::Rejection;
use wasmtime::Store;
use wasmtime::component::WasmList;

use super::errors::trapped;

/// Size up to which a call is packed. A plugin copies packed arguments once more, which costs larger ones more than
/// it saves. Fixed by the cluster version.
pub(super) const PACKED_BYTES_MAX: usize = 4 << 10;

/// Stands for the size of a result that is not in the buffer.
pub(super) const ABSENT: u32 = u32::MAX;

/// A plugin's shared buffer.
#[derive(Default)]
pub(crate) struct SharedBuffer {
    /// Its address in this process, and its size. `None` if the plugin has none.
    place: Option<(usize, usize)>,
    /// The last result that did not fit, until the plugin takes it.
    pub(crate) overflow: Vec<u8>,
}

impl SharedBuffer {
    /// Uses a list of this store's plugin from now on, if it is large enough.
    ///
    /// # Safety
    /// The buffer must stay in the data of this store.
    #[expect(unsafe_code, reason = "it keeps an address in the store's memory")]
    pub(super) unsafe fn attach<T: AsMut<Self>>(store: &mut Store<T>, list: &WasmList<u8>) {
        assert!(!store.engine().get_memory_may_move(), "its address is kept");
        let bytes = list.as_le_slice(&*store);
        let place = (bytes.as_ptr().expose_provenance(), bytes.len());
        store.data_mut().as_mut().place = (place.1 >= 2 * PACKED_BYTES_MAX).then_some(place);
    }

    pub(super) fn is_attached(&self) -> bool {
        self.place.is_some()
    }

    /// The addresses of the area for the call.
    pub(super) fn call_area(&self) -> Option<Range<usize>> {
        self.place.map(|(start, _)| start..start + PACKED_BYTES_MAX)
    }

    /// The area for the call, and the exchange area.
    #[inline]
    fn areas(&mut self) -> Result<(&mut [u8], &mut [u8]), Rejection> {
        let (address, bytes) = self.place.ok_or_else(misused)?;
        let start = std::ptr::with_exposed_provenance_mut::<u8>(address);
        // SAFETY: wasmtime has checked that the list lies in the plugin's memory. That cannot move (see `attach`) or shrink,
        // and lives as long as its store. `self` is part of the store's data, so while it is borrowed neither the plugin
        // nor wasmtime can touch the memory; memories are not shared between threads.
        #[expect(
            unsafe_code,
            reason = "wasmtime lends a component's memory only for reading"
        )]
        let all = unsafe { std::slice::from_raw_parts_mut(start, bytes) };
        Ok(all.split_at_mut(PACKED_BYTES_MAX))
    }

    /// Hands over a packed call, and returns its size.
    pub(super) fn put_call(&mut self, packed: &[u8]) -> Result<u32, Rejection> {
        self.areas()?.0[..packed.len()].copy_from_slice(packed);
        Ok(packed.len() as u32)
    }

    /// Consecutive parts of these sizes, from the start of the exchange area.
    #[inline]
    pub(crate) fn read<const N: usize>(
        &mut self,
        sizes: [u32; N],
    ) -> Result<[&[u8]; N], Rejection> {
        let mut rest = &*self.areas()?.1;
        let mut parts = [&[][..]; N];
        for (part, size) in parts.iter_mut().zip(sizes) {
            *part = rest.split_off(..size as usize).ok_or_else(misused)?;
        }
        Ok(parts)
    }

    /// Hands over the result of an import, and returns its size.
    #[inline]
    pub(crate) fn put_result(&mut self, result: Option<&[u8]>) -> Result<u32, Rejection> {
        let Some(result) = result else {
            return Ok(ABSENT);
        };
        match self.areas()?.1.get_mut(..result.len()) {
            Some(room) => room.copy_from_slice(result),
            None => self.overflow = result.to_vec(),
        }
        Ok(result.len() as u32)
    }
}

#[cold]
fn misused() -> Rejection {
    trapped("the plugin named bytes outside of its shared buffer")
}
