//! Moves a database of SQLite or PostgreSQL into a plugin. It only reads that database, and must not know a plugin's language.
//!
//! | file | its job |
//! |---|---|
//! | `sqlite`, `postgres` | read the `catalog` and the rows, and choose the type of each column |
//! | `connection` | one of these two |
//! | `design`, `names`, `defaults` | turn a catalog into a schema, and list what that cannot express |
//! | `indexes` | reads the expressions and conditions of indexes |
//! | `gaps` | lists what a plugin does not get, the worst first |
//! | `import` | loads all tables from one state |

mod catalog;
mod connection;
mod defaults;
mod design;
mod gaps;
mod import;
mod indexes;
mod names;
mod postgres;
mod sqlite;
#[cfg(test)]
mod tests;

pub use connection::{Database, Location, is_url};
pub use design::Design;
pub use gaps::{Gaps, Loss};
pub use import::{Compared, stage};
