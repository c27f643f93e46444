//! Looks up host names.
//!
//! The system's lookup blocks, and cannot be cancelled. So each name has at most one lookup at a time, on a thread of its
//! own: a dead name server takes none of the runtime's blocking threads, and does not delay the node's exit.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use hyper_util::client::legacy::connect::dns::Name;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tower_service::Service;

type Addresses = std::vec::IntoIter<SocketAddr>;
type Lookup = Shared<BoxFuture<'static, Result<Addresses, String>>>;

/// The lookups under way, by name.
#[derive(Clone, Default)]
pub(super) struct Resolver(Arc<Mutex<BTreeMap<String, Lookup>>>);

impl Service<Name> for Resolver {
    type Response = Addresses;
    type Error = String;
    type Future = Lookup;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), String>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Lookup {
        let mut lookups = self.0.lock();
        if let Some(lookup) = lookups.get(name.as_str()) {
            return lookup.clone();
        }
        let (answer, answered) = oneshot::channel();
        let (resolver, host) = (self.clone(), name.as_str().to_owned());
        let look_up = move || {
            let found = (host.as_str(), 0).to_socket_addrs();
            resolver.0.lock().remove(&host);
            drop(answer.send(found.map_err(|error| error.to_string())));
        };
        let no_thread = |_| Err("there is no thread to look up the host".to_owned());
        let lookup = answered.map(move |found| found.unwrap_or_else(no_thread));
        let lookup = lookup.boxed().shared();
        let thread = std::thread::Builder::new().name("lookup".into());
        if thread.spawn(look_up).is_ok() {
            lookups.insert(name.as_str().to_owned(), lookup.clone());
        }
        lookup
    }
}
