//! Starts and stops clusters of real hostd processes on free loopback ports, in a temporary directory, and talks to
//! them with `hostctl`.
//!
//! The tests are in `stories/`. The other integration tests, the benchmark and `cargo xtask` use this library too, with its
//! UDP proxy and its RESP client. It knows hostd only from outside: the two programs, their flags, output and exit codes.

#![forbid(unsafe_code)]

mod adapter;
mod artifacts;
mod clocks;
mod cluster;
mod cpu;
mod hostctl;
pub mod live_pages;
mod minder;
mod mock;
mod namespaces;
mod node;
mod ports;
mod postgres;
mod process;
mod proxy;
mod redis;
pub mod resp;
mod row;
mod signal;
mod tickets;
mod tools;
mod wait;

pub use adapter::{Adapter, Pending};
pub use artifacts::{
    Artifacts, BUILD_PLUGINS, QUICK, quick_directory, target_directory, workspace_root,
};
pub use clocks::Clocks;
pub use cluster::Cluster;
pub use cpu::{cpu_ticks, cpu_time_with_children, wait_until_idle};
pub use hostctl::{Hostctl, HostctlOutput};
pub use mock::{Mock, MockReply, MockRequest};
pub use namespaces::Namespaces;
pub use node::{Launch, Node, share_compiled};
pub use ports::{free_address, is_free};
pub use postgres::Postgres;
pub use process::{Memory, Process};
pub use proxy::{Fate, Packet, Proxy};
pub use redis::RedisServer;
pub use row::Row;
pub use signal::Signal;
pub use tickets::{Ticket, Tickets};
pub use tools::{SKIPPED_FILE, Tool, has, skip};
pub use wait::{CHECKPOINT_TIMEOUT, WAIT_TIMEOUT, wait_for, wait_for_value};
