//! Reads text files as people, spreadsheets and databases save them, and encodes their rows. What can be read in two ways is refused,
//! with the option that settles it.
//!
//! It must not know the cluster or the terminal: the fuzzer compiles it too.

mod array;
mod bytes;
mod cells;
pub(crate) mod csv;
mod findings;
pub(crate) mod jsonl;
mod lines;
mod notation;
mod numbers;
pub mod options;
mod per_column;
mod record;
mod rows;
mod unix_times;
mod zone;

pub use bytes::Spelling;
pub(crate) use findings::{Findings, Stop};
pub(crate) use notation::Notation;
pub use notation::{DateOrder, Decimal, QuotedNull};
pub use options::{ColumnOption, Options, Pointer};
pub use record::Dialect;
pub(crate) use rows::{Given, Origin, Row, Rows, Target, is_like};
pub use zone::Zone;
