//! The functions that a plugin can import: one file for each interface of `wit/`, with the same name.

pub(super) mod calls;
pub(super) mod hashes;
pub(super) mod random;
pub(super) mod triggers;
pub(super) mod typed;

use wasmtime::component::Linker;

use super::host::HostState;
pub(super) use crate::access::imports::{caller, claims};
pub(super) use crate::data::keyspace::imports::{databases, state};
pub(super) use crate::data::settings::imports as settings;
pub(super) use crate::data::tables::imports as tables;
pub(super) use crate::outbox::imports as outbox;
pub(super) use crate::plugins::logs::imports as log;
pub(super) use crate::time::imports::{clock, deadlines, zones};
pub(super) use crate::time::timers::imports as timer;
pub(super) use crate::watch::imports as events;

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
