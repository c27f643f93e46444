//! The functions that a plugin can import: one file for each interface of `wit/`, with the same name.

pub(super) mod caller;
pub(super) mod calls;
pub(super) mod claims;
mod clock;
pub(super) mod databases;
pub(super) mod deadlines;
mod events;
pub(super) mod hashes;
mod log;
pub(super) mod outbox;
pub(super) mod random;
pub(super) mod settings;
mod state;
pub(super) mod tables;
mod timer;
pub(super) mod triggers;
pub(super) mod typed;
pub(super) mod zones;

use wasmtime::component::Linker;

use super::host::HostState;

/// Every interface that a component may import.
pub(super) const INTERFACES: [&str; 19] = [
    caller::INTERFACE,
    calls::INTERFACE,
    claims::INTERFACE,
    clock::INTERFACE,
    databases::INTERFACE,
    deadlines::INTERFACE,
    events::INTERFACE,
    hashes::INTERFACE,
    log::INTERFACE,
    outbox::INTERFACE,
    random::INTERFACE,
    settings::INTERFACE,
    state::INTERFACE,
    tables::INTERFACE,
    timer::INTERFACE,
    triggers::INTERFACE,
    typed::INTERFACE,
    "hostd:plugin/types@0.1.0",
    zones::INTERFACE,
];

pub(super) fn add_all(linker: &mut Linker<HostState>) -> wasmtime::Result<()> {
    caller::add(linker)?;
    calls::add(linker)?;
    claims::add(linker)?;
    clock::add(linker)?;
    databases::add(linker)?;
    deadlines::add(linker)?;
    events::add(linker)?;
    hashes::add(linker)?;
    log::add(linker)?;
    outbox::add(linker)?;
    random::add(linker)?;
    settings::add(linker)?;
    state::add(linker)?;
    tables::add(linker)?;
    timer::add(linker)?;
    triggers::add(linker)?;
    typed::add(linker)?;
    zones::add(linker)
}
