//! Tests of the gateway with a small service made for them.
//!
//! All of them are one program, because linking each by itself would take longer.

#![allow(missing_docs)]

mod batches;
mod blocking;
mod bursts;
mod connections;
mod credentials;
mod half_close;
mod http;
mod live;
#[path = "../../../../../tests/support/paused_clock.rs"]
mod paused_clock;
mod proxies;
mod remote_clients;
mod requests;
mod resp;
mod site;
mod sizes;
mod socket;
mod starting;
mod support;
mod typed;
mod watches;
