//! Lists the interfaces of `wit/` that a plugin can import, and implements those that belong to no feature.

mod caller;
mod calls;
mod events;
mod hashes;
pub(super) mod random;

use hostd_protocol::cluster_version as since;
use wasmtime::component::{Component, Linker};

use super::host::{HostState, Interface, charge};
use crate::data::keyspace::imports::{databases, state};

/// Links the functions of an interface.
type Add = fn(&mut Interface<'_>) -> wasmtime::Result<()>;

/// Every interface that a component may import, with the first cluster version that has it.
#[rustfmt::skip]
const INTERFACES: &[(&str, u32, Option<Add>)] = &[
    ("caller", since::VERSION_DATABASES, Some(caller::add_caller)),
    ("calls", since::VERSION_CALLS, Some(calls::add)),
    ("claims", since::VERSION_END_USERS, Some(caller::add_claims)),
    ("clock", 0, Some(crate::time::imports::add_clock)),
    ("databases", since::VERSION_DATABASES, Some(databases::add)),
    ("deadlines", since::VERSION_SCHEMA, Some(crate::time::imports::add_deadlines)),
    ("events", 0, Some(events::add)),
    ("hashes", since::VERSION_TRIGGERS, Some(hashes::add)),
    ("indexes", since::VERSION_PARTIAL_INDEXES, Some(add_marker)),
    ("log", 0, Some(crate::plugins::logs::imports::add)),
    ("logins", since::VERSION_LOGINS, Some(crate::logins::imports::add)),
    ("migrations", since::VERSION_STEPS, None),
    ("outbox", since::VERSION_OUTBOX, Some(crate::outbox::imports::add)),
    ("pending", since::VERSION_PENDING, Some(crate::outbox::pending::imports::add)),
    ("queries", since::VERSION_QUERIES, Some(crate::data::tables::imports::add_declared_queries)),
    ("random", 0, Some(random::add)),
    ("relations", since::VERSION_RELATIONS, Some(crate::data::tables::imports::add_relations)),
    ("settings", since::VERSION_SETTINGS, Some(crate::data::settings::imports::add)),
    ("state", 0, Some(state::add)),
    ("tables", since::VERSION_TABLES, Some(crate::data::tables::imports::add)),
    ("timer", 0, Some(crate::time::timers::imports::add)),
    ("triggers", since::VERSION_TRIGGERS, Some(add_marker)),
    ("typed", since::VERSION_SCHEMA, Some(add_marker)),
    ("types", 0, None),
    ("zones", since::VERSION_TRIGGERS, Some(crate::time::imports::add_zones)),
];

/// The interfaces that a component imports: a bit for each of [`INTERFACES`].
#[derive(Clone, Copy)]
pub(crate) struct Imports(u64);

impl Imports {
    pub(super) fn of(component: &Component) -> Self {
        let all = INTERFACES.iter().enumerate();
        Self(
            all.map(|(bit, it)| u64::from(has(component, it.0)) << bit)
                .sum(),
        )
    }

    pub(crate) fn has(self, interface: &str) -> bool {
        let bit = INTERFACES.iter().position(|it| it.0 == interface);
        self.0 & 1 << bit.expect("hostd has this interface") != 0
    }

    /// The oldest cluster version that has all of them.
    pub(super) fn cluster_version(self) -> u32 {
        let imported = INTERFACES.iter().filter(|it| self.has(it.0));
        imported.map(|it| it.1).max().unwrap_or(0)
    }
}

/// The name under which components import an interface.
pub(super) fn full_name(interface: &str) -> String {
    assert!(INTERFACES.iter().any(|(name, ..)| *name == interface));
    format!("hostd:plugin/{interface}@0.1.0")
}

pub(super) fn full_names() -> Vec<String> {
    INTERFACES
        .iter()
        .map(|(name, ..)| full_name(name))
        .collect()
}

/// Whether a component imports an interface.
pub(super) fn has(component: &Component, interface: &str) -> bool {
    let (ty, name) = (component.component_type(), full_name(interface));
    ty.get_import(component.engine(), &name).is_some()
}

pub(super) fn linker(engine: &wasmtime::Engine) -> wasmtime::Result<Linker<HostState>> {
    let mut linker = Linker::new(engine);
    for (name, _, add) in INTERFACES {
        if let Some(add) = add {
            add(&mut linker.instance(&full_name(name))?)?;
        }
    }
    Ok(linker)
}

/// `typed`, `triggers` and `indexes` do nothing. A hostd that would ignore a part of the schema lacks its import, and so refuses
/// the plugin.
fn add_marker(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("require", |mut store, (): ()| charge(&mut store, 0))
}
