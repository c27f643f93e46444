//! What the features above the kernel add to the sandbox. This is the only way by which the kernel
//! reaches their code.

use hostd_protocol::Rejection;
use hostd_schema::Schema;
use hostd_store::Layers;
use wasmtime::Store;
use wasmtime::component::{ComponentNamedList, Instance, Lower};

use super::host::{HostState, Interface};
use super::types::HandlerResults;
use crate::Fault;

/// Can reject a command that has succeeded, before its caller sees that. The caller may be another
/// plugin.
pub type RunCheck = fn(&mut HostState, &Schema) -> Result<Result<(), Rejection>, Fault>;

/// Imports and exports of `wit/` that the kernel does not implement. All nodes of a cluster must
/// have the same.
pub struct Extensions {
    /// The further interfaces that plugins may import.
    pub imports: &'static [Import],
    /// The one of them for which the host keeps rows of its own.
    pub keeper: Option<Keeper>,
    /// The further export that plugins may have.
    pub handler: Option<Handler>,
}

/// Links the functions of an interface.
type Link = fn(&mut Interface<'_>) -> wasmtime::Result<()>;

/// An interface of `wit/` that plugins may import.
pub struct Import {
    pub(super) name: &'static str,
    /// The first cluster version that has it.
    pub(super) since: u32,
    pub(super) link: Link,
}

impl Import {
    /// The interface `name`, which the cluster versions from `since` on have. `link` defines its
    /// functions. They must be deterministic, and [charge](super::host::charge) fuel before they
    /// work.
    pub const fn new(name: &'static str, since: u32, link: Link) -> Self {
        Self { name, since, link }
    }
}

/// An import that keeps rows for a plugin. A plugin that imports it gets a *host space*: a key
/// space that counts towards its quota, but that it cannot name. The import also learns who calls.
pub struct Keeper {
    /// The name of the import.
    pub import: &'static str,
    /// Completes the schema of a plugin, given its number of databases. The error says why the
    /// plugin cannot have the import.
    pub declare: fn(&mut Schema, u32) -> Result<Option<RunCheck>, String>,
}

/// An optional export without a reply, for [`Instance::handle`](super::Instance::handle).
pub struct Handler {
    pub(super) name: &'static str,
    /// How the export of an instance differs from the right type, if it does.
    pub(super) mistyped: fn(&mut Store<HostState>, Instance, &str) -> Option<wasmtime::Error>,
    pub(crate) is_awaited: IsAwaited,
}

/// Whether the handler of the plugin with this name is still to get data that an installed version
/// has stored. An upgrade must then keep their types.
type IsAwaited = fn(&Layers, &str) -> Result<bool, Fault>;

impl Handler {
    /// The export `name`, which has the parameters `P`.
    pub const fn new<P: ComponentNamedList + Lower>(
        name: &'static str,
        is_awaited: IsAwaited,
    ) -> Self {
        Self {
            name,
            mistyped: |store, instance, name| {
                instance
                    .get_typed_func::<P, HandlerResults>(store, name)
                    .err()
            },
            is_awaited,
        }
    }
}

impl Extensions {
    /// The kernel alone.
    pub const NONE: Self = Self {
        imports: &[],
        keeper: None,
        handler: None,
    };
}
