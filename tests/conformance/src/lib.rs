//! Tests with what others use together with hostd, against real processes: clients, other languages, and the manual.
//!
//! - `tests/clients.rs` installs Redis clients below `target/conformance` and runs the small program that `clients/`
//!   has for each.
//! - `tests/differential.rs` sends the same random commands to Redis and to kv, and compares the replies.
//! - `tests/exchanges.rs` runs the scripts of `scripts/` against a node and compares every byte of its answers.
//! - `tests/generated.rs` generates a plugin's clients in four languages, and calls it with them.
//! - `tests/languages.rs` makes plugins in other languages, as the manual says.
//! - `tests/libraries.rs` runs libraries for locks, rate limits, job queues and sessions while the leader is killed.
//! - `tests/pages.rs` types the commands of the manual and compares what they print with the page.
//! - `tests/redis_suite.rs` gets Redis's own tests and runs them.
//! - `tests/sdks.rs` makes, tests, upgrades and runs plugins with the SDKs for Go and TypeScript.
//! - `tests/sockets.rs` takes the clients for Go, Python and TypeScript through one scenario with faults.
//!
//! A test whose language or tool is missing is skipped: see `cluster_tests::has`.

#![forbid(unsafe_code)]
