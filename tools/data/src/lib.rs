//! The data tools behind `hostctl sql`, `table`, `import`, `store` and `pull`.
//!
//! | module | its job |
//! |---|---|
//! | [`source`] | all tables at one revision, which the next three read |
//! | [`sql`] | queries over these tables, run by SQLite |
//! | [`files`] | writes tables to files, and loads files into tables |
//! | [`postgres`] | keeps a copy of tables in PostgreSQL |
//! | [`database`] | moves a database of SQLite or PostgreSQL into a plugin |
//! | [`redis`] | copies keys from a running Redis into the plugin `kv` |
//! | [`secrets`] | stores files as objects of the plugin `secrets`, and mirrors these to files |
//! | [`input`], [`ca`], [`zones`] | read the files that an operator names |
//!
//! This crate must not know: the parser of the command line, the terminal, signal handlers, exit codes, archives. A tool returns its
//! result or a [`DataError`], and tells an [`Observer`] what happens meanwhile.

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod ca;
mod cuts;
pub mod database;
mod error;
pub mod files;
pub mod input;
mod observer;
pub mod postgres;
pub mod redis;
pub mod secrets;
pub mod source;
pub mod sql;
pub mod zones;

use hostd_protocol::{CallError, Rejection, RejectionCode};

pub use cuts::Cuts;
pub use error::DataError;
pub use observer::{Observer, Progress};

/// A name in a statement of SQL.
fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// The message of an error, after the plugin's own code if it has one.
pub fn error_message(error: &CallError) -> String {
    let message = error.message();
    match error {
        CallError::Rejected(Rejection {
            code: RejectionCode::Rejected(own),
            ..
        }) if !own.is_empty() && !message.starts_with(own.as_str()) => {
            // Codes in capitals are written as Redis does: `WRONGTYPE Operation against ...`.
            let colon = if own.contains(|of: char| of.is_lowercase()) {
                ":"
            } else {
                ""
            };
            format!("{own}{colon} {message}")
        }
        _ => message.to_owned(),
    }
}
