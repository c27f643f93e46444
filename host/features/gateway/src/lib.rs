//! Serves clients and accepts other nodes, all at one address: QUIC over UDP, RESP, HTTP and WebSockets over TCP.
//!
//! Each protocol has a frontend. It resolves a call with the [`Catalogue`], submits it to the [`Service`], and encodes the
//! result. `call` does the first two steps for single calls, and lets them block. The connection of another node goes to the
//! [`PeerHandler`].
//! A client is identified by its certificate or, over TCP, also by a password or token.
//!
//! The gateway limits how many connections there are and how much memory each client uses (`admission`, [`Limits`]).
//! It must not know any plugin's commands, nor anything about the replica or consensus.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod admission;
mod answer;
mod audience;
mod auth;
mod boxed;
mod burst;
mod call;
mod context;
mod device;
mod expiry;
mod gateway;
mod http;
mod limits;
mod live;
mod login;
mod origin;
mod output;
mod parse;
mod proxies;
mod quic;
mod refused;
mod resp;
mod seldom;
mod service;
mod shown;
mod similar;
mod sites;
mod socket;
mod tcp;
mod tcp_client;
mod trace;
mod wait_queues;
mod watch;

pub use admission::{ConnectionPermit, Load, MemoryPermit};
pub use auth::{AnonymousAccess, Authenticator, Caller, ClientKey, Credential, NEEDS_TLS};
pub use context::Settings;
pub use device::Device;
pub use gateway::{BindError, Gateway, Listeners};
pub use limits::Limits;
pub use live::{Live, LiveReply, LiveUpdate, Subscriptions};
pub use origin::{InvalidOrigin, Origin};
pub use proxies::{InvalidNetwork, InvalidPublicUrl, IpNetwork, Proxies, PublicUrl};
pub use resp::{KEY_EVENTS, key_of_event};
pub use service::{
    CallResult, Catalogue, Check, ClusterInfo, CommandStats, Mode, PeerHandler, Redirection,
    Service, Submission, Submitted,
};
pub use sites::{InvalidSiteHost, SiteHost, Sites};
pub use tcp::{Connector, Require, StartingNode, StartingPort, TcpFrontend};
pub use trace::Trace;
