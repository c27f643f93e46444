//! The WebSocket. Its blocking and typed calls are tested with those of the other frontends.

mod cors;
mod limits;
mod links;
mod login;
mod requests;

use crate::support::World;
use crate::support::socket::Socket;

async fn client(world: &World) -> Socket {
    Socket::greeted(world.address, Some("right")).await
}
