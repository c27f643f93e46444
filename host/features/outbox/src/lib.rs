//! Sends the HTTP requests of the outbox while this node leads, and logs their responses.
//!
//! `dispatcher` runs one `sender` for each endpoint. A sender asks its `schedule` which request is next: a retry, or a new
//! one from the `fair_queue`. Once its rate limit allows, it gives the request the
//! endpoint's URL, headers and signature (`prepared`) and its token (`oauth`), and passes it to the [`Transport`]. `policy`
//! decides whether the result ends the request; if it does, `responses` logs it. The time of the first attempt is logged
//! too, and attempts that are repeated leave nothing there.
//!
//! Only `http` and `secrets` use sockets, files and threads. The rest needs nothing but tokio's clock and the node's
//! entropy, so it runs in the simulator. This crate must not know plugins, or who asks about the outbox.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod dispatcher;
mod fair_queue;
mod http;
mod measures;
mod oauth;
mod policy;
mod prepared;
mod queue;
mod responses;
mod schedule;
mod secrets;
mod sender;
mod signature;
mod transport;
mod url;

pub use dispatcher::{Dispatcher, Outbox};
pub use http::HttpTransport;
pub use measures::Attempts;
pub use secrets::read_secret;
pub use transport::{
    Attempt, AttemptError, Client, ClientSettings, Offline, Transport, TypedClient,
};
