//! Lists the interfaces of `wit/` that a plugin can import, and implements those that need no rows.

mod caller;
mod calls;
mod events;
mod hashes;
pub(super) mod random;

use hostd_protocol::cluster_version as since;
use wasmtime::component::{Component, Linker};

use super::extensions::{Extensions, Import};
use super::host::{HostState, Interface, charge};
use crate::data::keyspace::imports::{databases, state};

/// The kernel's own interfaces. [`Extensions`] has the others.
#[rustfmt::skip]
const IMPORTS: &[Import] = &[
    Import::new("caller", since::VERSION_DATABASES, caller::add_caller),
    Import::new("calls", since::VERSION_CALLS, calls::add),
    Import::new("claims", since::VERSION_END_USERS, caller::add_claims),
    Import::new("clock", 0, crate::time::imports::add_clock),
    Import::new("databases", since::VERSION_DATABASES, databases::add),
    Import::new("deadlines", since::VERSION_SCHEMA, crate::time::imports::add_deadlines),
    Import::new("events", 0, events::add),
    Import::new("hashes", since::VERSION_TRIGGERS, hashes::add),
    Import::new("indexes", since::VERSION_PARTIAL_INDEXES, add_marker),
    Import::new("log", 0, crate::plugins::logs::imports::add),
    Import::new("migrations", since::VERSION_STEPS, |_| Ok(())),
    Import::new("queries", since::VERSION_QUERIES, crate::data::tables::imports::add_declared_queries),
    Import::new("random", 0, random::add),
    Import::new("relations", since::VERSION_RELATIONS, crate::data::tables::imports::add_relations),
    Import::new("settings", since::VERSION_SETTINGS, crate::data::settings::imports::add),
    Import::new("state", 0, state::add),
    Import::new("tables", since::VERSION_TABLES, crate::data::tables::imports::add),
    Import::new("timer", 0, crate::time::timers::imports::add),
    Import::new("triggers", since::VERSION_TRIGGERS, add_marker),
    Import::new("typed", since::VERSION_SCHEMA, add_marker),
    Import::new("types", 0, |_| Ok(())),
    Import::new("zones", since::VERSION_TRIGGERS, crate::time::imports::add_zones),
];

fn all(extensions: &Extensions) -> impl Iterator<Item = &'static Import> + use<> {
    IMPORTS.iter().chain(extensions.imports)
}

/// The interfaces that a component imports.
#[derive(Clone)]
pub struct Imports(Vec<&'static Import>);

impl Imports {
    pub(super) fn of(component: &Component, extensions: &Extensions) -> Self {
        Self(
            all(extensions)
                .filter(|it| has(component, it.name))
                .collect(),
        )
    }

    /// Whether the interface with this name is among them.
    pub fn has(&self, interface: &str) -> bool {
        self.0.iter().any(|it| it.name == interface)
    }

    /// The oldest cluster version that has all of them.
    pub(super) fn cluster_version(&self) -> u32 {
        self.0.iter().map(|it| it.since).max().unwrap_or(0)
    }
}

/// The name under which components import an interface.
pub(super) fn full_name(interface: &str) -> String {
    format!("hostd:plugin/{interface}@0.1.0")
}

/// The names of all interfaces, sorted.
pub(super) fn full_names(extensions: &Extensions) -> Vec<String> {
    let mut names: Vec<_> = all(extensions).map(|it| it.name).collect();
    names.sort_unstable();
    names.into_iter().map(full_name).collect()
}

/// Whether a component imports an interface.
pub(super) fn has(component: &Component, interface: &str) -> bool {
    let (ty, name) = (component.component_type(), full_name(interface));
    ty.get_import(component.engine(), &name).is_some()
}

pub(super) fn linker(
    engine: &wasmtime::Engine,
    extensions: &Extensions,
) -> wasmtime::Result<Linker<HostState>> {
    let mut linker = Linker::new(engine);
    for import in all(extensions) {
        (import.link)(&mut linker.instance(&full_name(import.name))?)?;
    }
    Ok(linker)
}

/// `typed`, `triggers` and `indexes` do nothing. A hostd that would ignore a part of the schema lacks its import, and so refuses
/// the plugin.
fn add_marker(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("require", |mut store, (): ()| charge(&mut store, 0))
}
