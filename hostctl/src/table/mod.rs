//! `hostctl table`: exports, imports and repairs the rows of tables. It must not know SQL queries.

pub(crate) mod csv;
mod edit;
mod export;
pub(crate) mod format;
pub(crate) mod import;
mod postgres;
mod undo;

use crate::args::Global;
use crate::exit::Exit;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Write a plugin's tables to a file, or to PostgreSQL
    Export(Box<export::Export>),
    /// Check a CSV, JSONL or SQLite file, and write its rows to a table
    Import(Box<import::Import>),
    /// Insert a row, or change some of its fields
    Put(Box<edit::Put>),
    /// Delete a row
    Delete(Box<edit::Delete>),
    /// Put back the rows that one call has changed
    Undo(Box<undo::Undo>),
}

pub(crate) async fn run(global: &Global, command: Command) -> Result<(), Exit> {
    match command {
        Command::Export(export) => export::run(global, *export).await,
        Command::Import(import) => import::run(global, *import).await,
        Command::Put(put) => edit::put(global, *put).await,
        Command::Delete(delete) => edit::delete(global, *delete).await,
        Command::Undo(undo) => undo::run(global, *undo).await,
    }
}
