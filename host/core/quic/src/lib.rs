//! QUIC for clients and nodes: transport settings ([`bind`], [`server_config`], [`client_config`]), frames on
//! long-lived streams ([`FrameStream`] with its [`FrameReader`] and [`FrameWriter`]), many requests on one of them
//! ([`Mux`]), and the reasons why connections end ([`Close`], [`Ended`]).
//!
//! This crate must not know what the frames contain: no service, no kinds of requests, no retries.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod chunks;
mod close;
mod dial;
mod mux;
mod reader;
#[cfg(unix)]
mod socket;
mod stream;
mod transport;
mod writer;

pub use chunks::{FrameChunks, NoFrame};
pub use close::{Close, Ended};
pub use dial::{STAGGER, dial_any, resolve};
pub use mux::{Decode, Mux, MuxConfig, Pending, Requests};
pub use reader::{FrameReader, Next};
pub use stream::FrameStream;
pub use transport::{
    IDLE_TIMEOUT, Profile, SERVER_NAME, bind, bind_abstract, certificate, client_config, connect,
    credit_peer, protocol, server_config, transfer_time,
};
pub use writer::FrameWriter;
