//! hostctl's reader and writer of files, under the name that their source expects. hostctl does not export them.
#![allow(dead_code, unused_imports)]

#[path = "../../../hostctl/src/table/csv.rs"]
pub(crate) mod csv;
#[path = "../../../hostctl/src/table/import/read/mod.rs"]
pub(crate) mod read;
