//! Commands that read and move data: rows, SQL queries, files of tables, and keys from Redis.
//!
//! The crate `hostd-data` does most of the work. Here are the options, the choice of a source, and what is printed.

pub(crate) mod redis;
pub(crate) mod rows;
mod source;
pub(crate) mod sql;
pub(crate) mod table;
