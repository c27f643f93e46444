//! The reader and writer of files of `hostd-data`, under the name that their source expects. The crate keeps them private.
#![allow(dead_code, unreachable_pub, unused_imports)]

#[path = "../../../tools/data/src/files/csv.rs"]
pub(crate) mod csv;
#[path = "../../../tools/data/src/files/read/mod.rs"]
pub(crate) mod read;
