//! What commands change of the state that plugins show, for watchers, and which rows of tables, for the feed.
//!
//! It must not know: who watches. Changes are collected even if nobody does.

mod collect;
mod deferred;
mod keys;
mod lazy;
mod past;
mod pieces;
pub(crate) mod reads;

pub(crate) use collect::Collector;
pub use keys::ChangedKeys;
pub use lazy::LazyChanged;
pub use past::Past;
pub(crate) use past::load;
pub(crate) use pieces::InPieces;
