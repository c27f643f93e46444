//! `wasi:random`: the command's random numbers, from the same generator as `wit/random.wit`.

use crate::sandbox::errors::too_large;
use crate::sandbox::host::{Interface, Store, charge};
use crate::sandbox::imports::random::BYTES_MAX;

fn number(mut store: Store<'_>, (): ()) -> wasmtime::Result<(u64,)> {
    charge(&mut store, 8)?;
    Ok((store.data_mut().scope.generator().next(),))
}

fn bytes(mut store: Store<'_>, (length,): (u64,)) -> wasmtime::Result<(Vec<u8>,)> {
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > BYTES_MAX {
        return Err(too_large("more than 64 KiB of random bytes in one call").into());
    }
    charge(&mut store, length)?;
    Ok((store.data_mut().scope.generator().bytes(length),))
}

fn seed(mut store: Store<'_>, (): ()) -> wasmtime::Result<((u64, u64),)> {
    charge(&mut store, 16)?;
    let generator = store.data_mut().scope.generator();
    Ok(((generator.next(), generator.next()),))
}

pub(super) fn add_random(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap("get-random-bytes", bytes)?;
    linker.func_wrap("get-random-u64", number)
}

pub(super) fn add_insecure(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap("get-insecure-random-bytes", bytes)?;
    linker.func_wrap("get-insecure-random-u64", number)
}

pub(super) fn add_insecure_seed(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap("insecure-seed", seed)
}
