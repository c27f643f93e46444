//! Serves clients and accepts other nodes, all at one address: QUIC over UDP, RESP and HTTP over TCP.
//!
//! Each protocol has a module. It turns what a client sends into a [`hostd_protocol::Request`], asks the
//! [`Service`], and encodes the answer. The connection of another node goes to the [`PeerHandler`].
//! A client is identified by its certificate or, over TCP, also by a password or token.
//!
//! The gateway limits how many connections there are and how much memory each client uses (`share`, [`Limits`]).
//! It must not know what a request means, nor anything about the replica or consensus.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod answer;
mod context;
mod gateway;
mod guest;
mod http;
mod limits;
mod parse;
mod quic;
mod resp;
mod service;
mod share;
mod shown;
mod similar;
mod tcp;
mod watch;

pub use gateway::{BindError, Doors, Gateway};
pub use limits::Limits;
pub use resp::KEY_EVENTS;
pub use service::{Answers, Caller, Check, Elsewhere, PeerHandler, Proof, Service};
pub use share::Load;
pub use tcp::{Connector, Require, TcpDoor};
