//! `wasi:random`. `random` gives the command's cryptographic bytes, and `insecure` the numbers of `wit/random.wit`.

use hostd_protocol::cluster_version::VERSION_SECRET_BYTES;
use wasmtime::component::Component;

use crate::sandbox::errors::too_large;
use crate::sandbox::host::{Interface, Scope, Store, charge};
use crate::sandbox::imports::random::BYTES_MAX;
use crate::sandbox::random::Generator;

/// The generator, if the running code gets cryptographic bytes from it. Code before the first command has no secret seed.
fn secret_generator(scope: &mut Scope) -> Option<&mut Generator> {
    let task = scope.task.as_deref_mut()?;
    (task.cluster_version >= VERSION_SECRET_BYTES).then_some(&mut task.generator)
}

fn number(store: &mut Store<'_>, is_secret: bool) -> wasmtime::Result<(u64,)> {
    charge(store, 8)?;
    let scope = &mut store.data_mut().scope;
    let Some(generator) = secret_generator(scope).filter(|_| is_secret) else {
        return Ok((scope.generator().next(),));
    };
    let mut bytes = [0; 8];
    generator.fill_secret(&mut bytes);
    Ok((u64::from_le_bytes(bytes),))
}

fn bytes(store: &mut Store<'_>, length: u64, is_secret: bool) -> wasmtime::Result<(Vec<u8>,)> {
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > BYTES_MAX {
        return Err(too_large("more than 64 KiB of random bytes in one call").into());
    }
    charge(store, length)?;
    let scope = &mut store.data_mut().scope;
    let Some(generator) = secret_generator(scope).filter(|_| is_secret) else {
        return Ok((scope.generator().bytes(length),));
    };
    let mut bytes = vec![0; length];
    generator.fill_secret(&mut bytes);
    Ok((bytes,))
}

fn seed(mut store: Store<'_>, (): ()) -> wasmtime::Result<((u64, u64),)> {
    charge(&mut store, 16)?;
    let generator = store.data_mut().scope.generator();
    Ok(((generator.next(), generator.next()),))
}

/// Whether a component is of an SDK for Go that takes all its numbers from `random`, also the seed of each call. With cryptographic
/// ones, no two subscribers could share a run of its live queries.
pub(super) fn is_older_go(component: &Component) -> bool {
    let ty = component.component_type();
    let imports = ["cli/stdout", "cli/environment", "random/insecure"];
    let has = |name| {
        ty.get_import(component.engine(), &format!("wasi:{name}@0.2.0"))
            .is_some()
    };
    imports.map(has) == [true, false, false]
}

pub(super) fn add_random(linker: &mut Interface<'_>, is_older_go: bool) -> wasmtime::Result<()> {
    linker.func_wrap("get-random-bytes", |mut store, (length,): (u64,)| {
        bytes(&mut store, length, true)
    })?;
    linker.func_wrap("get-random-u64", move |mut store, (): ()| {
        number(&mut store, !is_older_go)
    })
}

pub(super) fn add_insecure(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap(
        "get-insecure-random-bytes",
        |mut store, (length,): (u64,)| bytes(&mut store, length, false),
    )?;
    linker.func_wrap("get-insecure-random-u64", |mut store, (): ()| {
        number(&mut store, false)
    })
}

pub(super) fn add_insecure_seed(linker: &mut Interface<'_>) -> wasmtime::Result<()> {
    linker.func_wrap("insecure-seed", seed)
}
