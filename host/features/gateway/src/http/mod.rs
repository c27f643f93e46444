//! HTTP/1.1 and HTTP/2: plugin commands, keys, members, health and metrics for curl, browsers and HTTP libraries.
//!
//! A request passes [`connection`] (disconnects slow and idle clients) and [`forwarded`] (looks behind a proxy). [`router`] takes it
//! through [`admit`] (limits memory) and [`identity`] (identifies the client). Then the module of its route
//! translates it into a call or another [`hostd_protocol::Request`], asks the service, and encodes the answer.
//!
//! On the origin of a [`site`], a request reaches only its [`pages`] and its plugin, and [`site_login`] identifies the client.
//!
//! This module must not know what a command does, nor who may call it.

mod admit;
mod answer;
mod app;
mod body;
mod calls;
mod client;
mod cluster;
mod connection;
mod cors;
mod dashboard;
mod events;
mod forwarded;
mod half_close;
mod health;
mod identity;
mod keys;
mod leftover;
mod live;
mod members;
mod metrics;
mod openapi;
mod operations;
mod pages;
mod policy;
mod preconditions;
mod refused;
mod request;
mod route;
mod router;
mod sandbox;
mod schemas;
mod signature;
mod site;
mod site_login;
mod socket;
mod watch;
mod whoami;

pub(crate) use connection::Frontend;
pub(crate) use health::Probe;
