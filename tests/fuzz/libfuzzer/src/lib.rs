//! Empty: this crate exists only to build libFuzzer as a library.

use libfuzzer_sys as _;
