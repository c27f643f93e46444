//! The import `wit/hashes.wit`: hashes and HMAC.

use hmac::digest::Digest;
use hmac::digest::common::BlockSizeUser;
use hmac::{KeyInit, Mac, SimpleHmac};
use wasmtime::component::{ComponentType, Lift, WasmList};

use crate::sandbox::host::{Interface, Store, charge_bytes};

/// Fuel of a call and of each byte. Fixed by the cluster version.
const CALL_FUEL: usize = 2_000;
const BYTE_FUEL: usize = 8;

#[derive(Clone, Copy, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "lifting makes them from their numbers")]
enum Algorithm {
    #[component(name = "md5")]
    Md5,
    #[component(name = "sha1")]
    Sha1,
    #[component(name = "sha224")]
    Sha224,
    #[component(name = "sha256")]
    Sha256,
    #[component(name = "sha384")]
    Sha384,
    #[component(name = "sha512")]
    Sha512,
}

type Bytes = WasmList<u8>;

pub(super) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("digest", |store, (algorithm, data)| {
        call(store, algorithm, None, data)
    })?;
    interface.func_wrap("hmac", |store, (algorithm, key, data)| {
        call(store, algorithm, Some(key), data)
    })
}

fn call(
    mut store: Store<'_>,
    algorithm: Algorithm,
    key: Option<Bytes>,
    data: Bytes,
) -> wasmtime::Result<(Vec<u8>,)> {
    let bytes = data.len() + key.as_ref().map_or(0, Bytes::len);
    charge_bytes(&mut store, CALL_FUEL + bytes * BYTE_FUEL)?;
    let hash = match algorithm {
        Algorithm::Md5 => hash::<md5::Md5>,
        Algorithm::Sha1 => hash::<sha1::Sha1>,
        Algorithm::Sha224 => hash::<sha2::Sha224>,
        Algorithm::Sha256 => hash::<sha2::Sha256>,
        Algorithm::Sha384 => hash::<sha2::Sha384>,
        Algorithm::Sha512 => hash::<sha2::Sha512>,
    };
    Ok((hash(
        key.map(|key| key.as_le_slice(&store)),
        data.as_le_slice(&store),
    ),))
}

fn hash<D: Digest + BlockSizeUser>(key: Option<&[u8]>, data: &[u8]) -> Vec<u8> {
    let Some(key) = key else {
        return D::digest(data).to_vec();
    };
    let mac = SimpleHmac::<D>::new_from_slice(key).expect("HMAC takes keys of any length");
    mac.chain_update(data).finalize().into_bytes().to_vec()
}
