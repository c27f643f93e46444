//! The queries that a plugin declares in SQL: `docs/reference/plugins/queries.md` has the language, and
//! `docs/internals/queries.md` the design.
//!
//! | module | what it does |
//! |---|---|
//! | `syntax` | parses the text |
//! | `check` | resolves names and types, and makes the `program` |
//! | `plan` | chooses indexes and the order of joins, and refuses scans |
//! | `run` | reads the rows, and encodes the result |
//! | `explain` | describes a plan for people |
//!
//! Plans, results, fuel and the texts of errors are replicated, so they change only with a new [`PLANNER`].
//!
//! This crate must not know: WebAssembly, the log, who asks.

#![forbid(unsafe_code)]
#![expect(
    clippy::unnecessary_box_returns,
    reason = "trees and errors keep what they get in boxes"
)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod check;
mod declaration;
mod explain;
mod plan;
mod problem;
mod program;
mod queries;
mod run;
mod syntax;
mod table;
mod value;

pub use explain::Explanation;
pub use problem::QueryProblem;
pub use queries::{PLANNER, Queries, Query};
pub use run::{MadeCursor, State, Stop, Usage};
