//! The archive of continuous backup: immutable objects in a directory or a bucket. `docs/internals/archive.md` has its format.
//!
//! The names of the objects say all that is needed to plan a restore, to find gaps and to prune. So no object is ever
//! changed, two nodes that upload at once only overlap, and a node needs no private key. Names cannot show that
//! objects are of one history: their [`Hashes`] do.
//!
//! This crate must not know: what log entries and rows contain, consensus, and which node uploads.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod archive;
mod envelope;
mod hashes;
mod keys;
mod location;
mod name;
mod store;
mod target;
mod timeline;

pub use archive::{Archive, Object, ReadError, wait};
pub use envelope::{Unreadable, check, is_unencrypted, seal, unseal};
pub use hashes::Hashes;
pub use keys::{Identities, Recipients, read_key_file};
pub use location::{Access, Location, Mount, is_mount_point};
pub use name::{Name, RowSet, Segment};
pub use store::{MemoryStore, Pending, Store, Visitor};
pub use target::parse_target;
pub use timeline::{Branch, Missing, Timeline};
