//! Tests a plugin with hostd's own machine in the test's process: no server, no cluster, only `cargo test`.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use hostd_testing::Reply;
//!
//! # fn test() {
//! let mut host = hostd_testing::host!(); // builds this crate into a component
//! assert_eq!(host.call("ticket", &[]), Ok(Reply::Integer(1)));
//! host.advance(Duration::from_secs(60)); // fires the timers that fall due
//! host.restart(); // what is not in the state is gone
//! assert_eq!(host.call("ticket", &[]), Ok(Reply::Integer(2)));
//! # }
//! ```
//!
//! A cluster would run the same component in the same way: writes are log entries, reads use views, and the state is
//! in a database (here in memory). The test controls the clock and the random numbers, so it does the same every
//! time.
//!
//! As on a node, each call starts from the same memory: a value that a plugin puts into a `static` is gone at the next.
//!
//! [`Host::install`] adds the plugins that it calls. Its HTTP requests are never sent: the test finds them in
//! [`Host::requests`], and [answers](Host::respond) them. [`Host::http`] sends a request to one of its routes.
//!
//! [`scripts!`] runs golden scripts: calls and their replies, written down in files. They check the plugin's
//! [invariants](Host::invariants) and [ownership checks](Host::breaches) after each line, and [`fuzz`] searches for scripts that break one.

#![forbid(unsafe_code)]

mod component;
mod disk;
mod engine;
pub mod fuzz;
mod host;
mod lookup;
mod script;

pub use component::component;
pub use engine::{engine, new_engine};
pub use host::{Call, Event, Host, HttpAnswer, Request, Reruns};
pub use hostd_machine::{Breach, BreachKind};
pub use hostd_protocol::invariants::{Checked, Verdict};
pub use hostd_protocol::outbox::{HttpResponse, RequestInfo, RequestState};
pub use hostd_protocol::settings::{SettingInfo, SettingValue};
pub use hostd_protocol::{FailedTimer, Limits, Outcome, Rejection, RejectionCode, Reply, show};
pub use lookup::plugin;
pub use script::{Transcript, run_script, run_scripts, scripts_in, transcribe, transcribe_in};

/// A [`Host`] with this crate's plugin, as `cargo test` sees the crate: built once in a process. It has what the
/// project's `app.toml` declares: see [`Host::of_project`].
#[macro_export]
macro_rules! host {
    () => {
        $crate::Host::of_project(::core::env!("CARGO_MANIFEST_DIR"))
    };
}

/// Runs every golden script in a directory of this crate, each on a host of its own:
/// `scripts!("tests/scripts")`. See [`run_scripts`].
#[macro_export]
macro_rules! scripts {
    ($directory:expr) => {
        $crate::run_scripts(
            &$crate::component(::core::env!("CARGO_MANIFEST_DIR")),
            ::std::path::Path::new(::core::env!("CARGO_MANIFEST_DIR")).join($directory),
        )
    };
}
