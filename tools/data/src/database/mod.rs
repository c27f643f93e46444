//! Moves a database of SQLite or PostgreSQL into a plugin. It only reads that database, and must not know a plugin's language.
//!
//! | file | its job |
//! |---|---|
//! | `sqlite`, `postgres` | read the `catalog` and the rows, and choose the type of each column |
//! | `connection` | one of these two |
//! | `design`, `names`, `defaults` | turn a catalog into a schema, and list what that cannot express |
//! | `import` | loads all tables from one state |

mod catalog;
mod connection;
mod defaults;
mod design;
mod import;
mod names;
mod postgres;
mod sqlite;
#[cfg(test)]
mod tests;

pub use catalog::Gaps;
pub use connection::{Database, Location, is_url};
pub use design::Design;
pub use import::stage;
