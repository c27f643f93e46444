//! The import `wit/random.wit`: the command's random numbers.

use crate::sandbox::errors::too_large;
use crate::sandbox::host::{Interface, charge};

/// Bytes that one call may draw.
pub(in crate::sandbox) const BYTES_MAX: usize = 64 << 10;

pub(super) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("next", |mut store, (): ()| {
        charge(&mut store, 8)?;
        Ok((store.data_mut().scope.task()?.generator.next(),))
    })?;
    interface.func_wrap("bytes", |mut store, (length,): (u32,)| {
        let length = length as usize;
        if length > BYTES_MAX {
            return Err(too_large("more than 64 KiB of random bytes in one call").into());
        }
        charge(&mut store, length)?;
        Ok((store.data_mut().scope.task()?.generator.bytes(length),))
    })
}
