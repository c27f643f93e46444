//! Write hostd plugins in Rust.
//!
//! A plugin is a set of commands over a state of its own. hostd runs every command on every
//! replica, with the same arguments, time and random numbers, so all replicas reach the same
//! state. This whole plugin hands out tickets:
//!
//! ```
//! //! Hands out tickets: numbers that only rise.
//! use hostd_sdk::prelude::*;
//!
//! struct Ticket;
//!
//! #[plugin]
//! impl Ticket {
//!     /// Takes the next ticket: an integer larger than every earlier one.
//!     #[write(example = "ticket")]
//!     fn ticket(ctx: &Context) -> i64 {
//!         ctx.counter("next").add(1)
//!     }
//! }
//! # fn main() {}
//! ```
//!
//! # Commands
//!
//! [`macro@plugin`] goes on the `impl` block. A method with `#[write]` runs through the
//! replicated log and gets a [`Context`]; a method with `#[read]` runs against a frozen state and
//! gets a [`View`], which has no way to write. The doc comment is the command's help: its first
//! paragraph the summary, the rest the details.
//!
//! The parameters of the method are the arguments of the command. `hostctl commands` and shell completion show them:
//!
//! | parameter | argument |
//! |---|---|
//! | `key: Key`, `#[key] name: String` | a key, for access rules |
//! | `amount: i64`, `u64`, `u8`, `f64` and so on | a number |
//! | `price: Decimal<2>` | an exact [`Decimal`], such as `12.30` |
//! | `id: Uuid`, with the feature `uuid` | a UUID |
//! | `paid: bool` | `true` or `false` |
//! | `text: String`, `&str` | text in UTF-8 |
//! | `value: Vec<u8>`, `&[u8]` | any bytes |
//! | `age: Duration` | a duration, such as `90s` or `7d` |
//! | `at: Timestamp`, `born: Date` | a [`Timestamp`] such as `2025-01-31T12:00:00Z`, a [`Date`] such as `1965-03-14` |
//! | `since: Time` | a point on the cluster's clock, such as `now`, `-5m` or `2025-01-31T12:00:00Z` |
//! | `limit: Option<u32>` | may be left out |
//! | `keys: Vec<Key>` | one or more |
//! | `#[names("key", "value")] pairs: Vec<(Key, Vec<u8>)>` | one or more pairs |
//! | `status: Status`, an enum without values with [`#[derive(Record)]`](derive@Record) | a variant's name |
//! | `address: Address`, another record; a tuple; a `BTreeMap` | one argument with JSON |
//! | `#[optional] seats: Vec<String>` | all arguments that are left, which may be none |
//! | `#[list] seats: Vec<String>` | one argument with a JSON array, which may be empty |
//! | `Vec<T>` in an `Option`, or before another parameter | the same |
//! | `#[keyword("EX")] seconds: Option<i64>` | `EX seconds`, anywhere after the others |
//! | `#[flag("NX")] only_new: bool` | `NX`, anywhere after the others |
//! | `#[secret] value: Vec<u8>` | the same, and logs and traces do not show its value |
//! | your own type | see [`Argument`] |
//!
//! The reply is what the method returns: `()`, numbers, `bool`, text, bytes, `Option` (nil), `Vec`, tuples, maps,
//! [records](derive@Record), structs and enums with [`#[derive(IntoReply)]`](derive@IntoReply), [`Reply`], or a [`Result`] of those. An error
//! is a [`Rejection`]. If a command returns one, or panics, nothing that it wrote takes effect.
//!
//! A plugin with many commands can spread them over several types, one in each file. Put [`macro@commands`] on these
//! and list them: `#[plugin(groups = [strings::Strings, keys::Keys])]`.
//!
//! # State
//!
//! Do not keep data in variables: hostd resets a plugin's memory after each call. Keep it in the state, through
//! the context. Most data belongs in [tables](table): hostd knows their types, so it can show their rows, fill new
//! indexes, and refuse an upgrade that would misread them.
//!
//! ```no_run
//! use hostd_sdk::prelude::*;
//!
//! #[derive(Record)]
//! #[index(by_customer = customer)]
//! struct Order {
//!     #[key]
//!     id: u64,
//!     customer: String,
//!     seats: Vec<String>,
//! }
//!
//! struct Shop;
//!
//! #[plugin(tables = [Order])]
//! impl Shop {
//!     /// Orders seats, and replies the order's number.
//!     #[write]
//!     fn order(ctx: &Context, customer: String, seats: Vec<String>) -> Result<u64> {
//!         let orders = ctx.table::<Order>();
//!         let id = orders.next_id();
//!         orders.insert(&Order { id, customer, seats })?;
//!         Ok(id)
//!     }
//!
//!     /// Lists the first orders of a customer.
//!     #[read]
//!     fn orders(view: &View, customer: String) -> Vec<Order> {
//!         let orders = view.table::<Order>();
//!         orders.index(Order::BY_CUSTOMER).eq(&customer).limit(20).collect()
//!     }
//! }
//! # fn main() {}
//! ```
//!
//! There are also a [counter](View::counter), a [cell](View::cell), a [map](View::map), a [list](View::list), and plain
//! [keys and values](View::state). To hostd these are only bytes.
//!
//! # Schema
//!
//! The macros derive the plugin's [schema] from the types of its commands, tables, topics and jobs. `hostctl plugin schema`
//! prints it.
//!
//! # Time, random numbers, timers, events
//!
//! [`View::now`] and [`View::random`] give the command's own time and random numbers. [`Context::timer`] sets a
//! timer, which calls the method with `#[wake]` when it is due. [`Context::topic`] and [`Context::publish`] send
//! events to subscribers. `#[plugin(watched = [Watched::map("users")])]` lets clients watch a part of the state. The macros [`error!`],
//! [`warn!`], [`info!`], [`debug!`] and [`trace!`] write to the node's log.
//!
//! # Settings
//!
//! `#[plugin(settings = [fee: u32 = 250])]` declares a [`Setting`], which [`View::setting`] reads. An operator changes it with
//! `hostctl plugin settings`, without a build.
//!
//! # Routes and schedules
//!
//! `#[read(route = "GET /files/{id}")]` serves a command over HTTP, where it can answer with an [`HttpResponse`].
//! `#[write(cron = "0 9 * * *", zone = "Europe/Berlin")]` and `#[write(every = "5m")]` run it by a schedule: see
//! [`macro@write`]. A [`Zone`] converts timestamps to local times and back.
//!
//! # Work in steps
//!
//! For work that is too much for one command, a command starts a [job](Context::job) and replies at once. A method
//! with [`#[step]`](macro@step) then does the work piece by piece.
//!
//! # Other plugins and the outside world
//!
//! [`View::call`] runs a command of another plugin inside this one, all or nothing. [`Context::endpoint`] adds an HTTP
//! request to the [outbox], and a method with [`#[response]`](macro@response) gets the response.
//!
//! # Invariants
//!
//! A method with [`#[invariant]`](macro@invariant) says what is true after every call, and fails with [`ensure!`].
//! `hostctl plugin fuzz` looks for an order of events that breaks it.
//!
//! Methods with [`#[may_see]`](macro@may_see) and [`#[may_change]`](macro@may_change) say whose row it is. Tests then report each call
//! that reaches the data of another user.
//!
//! # Callers, databases, waiting
//!
//! [`View::caller`] tells who calls. With `#[plugin(databases = 16)]`, clients choose one of several [`Databases`]. A command
//! with `#[write(waits)]` or `#[read(waits)]` gets the argument `WAIT duration`: while it replies nil, hostd keeps its Redis
//! client, and calls it again when a watched key or a topic changes that one of its key arguments names.

#![deny(unsafe_code)]

extern crate self as hostd_sdk;

mod access;
mod arguments;
#[doc(hidden)]
pub mod bindings;
mod bytes;
mod calendar;
pub mod calls;
mod clock;
mod context;
mod databases;
pub mod decimal;
mod describe;
mod dispatch;
mod encoded_reply;
mod events;
mod from_reply;
mod invariants;
pub mod log;
mod logins;
mod memory;
mod migration;
pub mod outbox;
mod own;
mod ownership;
mod passwords;
mod plugin;
mod queries;
mod random;
mod redis;
mod rejection;
mod replies;
mod routes;
pub mod schema;
mod settings;
mod shared_buffer;
pub mod state;
mod system_time;
pub mod table;
mod textual;
mod timer;
#[cfg(feature = "uuid")]
mod uuids;
mod value;
mod watched;

pub use access::{Access, ReadOnly, ReadWrite};
pub use arguments::{Argument, ArgumentType, Key, parse_integer};
pub use calendar::{Date, LocalTime, Timestamp, Weekday, Zone};
pub use clock::Time;
pub use context::{Context, View};
pub use databases::Databases;
pub use decimal::{Decimal, Rounding};
pub use events::{Topic, TopicKind};
pub use from_reply::FromReply;
pub use hostd_sdk_macros::Record;
pub use hostd_sdk_macros::{
    FromReply, IntoReply, StateValue, commands, invariant, may_change, may_see, plugin, query,
    read, response, step, wake, write,
};
pub use memory::CommandMemory;
pub use migration::Migration;
pub use own::OwnCommand;
pub use ownership::Change;
pub use passwords::{
    FindAccount, LenientPassword, NewPassword, PasswordAttempt, PasswordHash, PasswordProblem,
};
pub use queries::{Encoded, QueryResult};
pub use random::Random;
pub use redis::{Blocking, ReplyShape};
pub use rejection::{Refusal, Rejection};
pub use replies::{IntoReply, Map as ReplyMap, Reply, ReplyBuffer};
pub use routes::{HttpResponse, TypedResponse};
/// [`Decimal`] converts from and to its decimals.
#[cfg(feature = "rust_decimal")]
pub use rust_decimal;
/// For `serde_json::json!` and `serde_json::Value` in requests and responses.
#[cfg(feature = "serde")]
pub use serde_json;
pub use settings::Setting;
pub use timer::Timer;
#[cfg(feature = "uuid")]
pub use uuid::{Uuid, uuid};
pub use value::Value;
pub use watched::{Pieces, Tail, Watched};

/// A command's result.
pub type Result<T, E = Rejection> = core::result::Result<T, E>;

/// The names that nearly every plugin uses.
// Not `Date`, `Decimal`, `HttpResponse` and the like: they would be ambiguous in a plugin that imports its own with `*`.
pub mod prelude {
    pub use crate::outbox::{Response, Undelivered};
    pub use crate::{
        Context, FromReply, IntoReply, Key, Record, Rejection, Reply, Result, StateValue, Tail,
        Time, View, Watched, commands, debug, ensure, error, info, invariant, may_change, may_see,
        plugin, read, response, step, trace, wake, warn, write,
    };
    pub use core::time::Duration;
}

/// Names that the code of the macros refers to. Not part of the interface.
#[doc(hidden)]
pub mod __private {
    pub use crate::ArgumentType;
    pub use crate::arguments::{Arguments, is_keyword};
    pub use crate::bindings::export_plugin;
    pub use crate::describe::{
        ArgumentInfo, CommandInfo, PluginInfo, is_plugin_name, names_are_unique,
    };
    pub use crate::dispatch::Tokens;
    pub use crate::memory::memcmp;
    pub use crate::plugin::{Commands, Plugin, exported, finish, wake_id};
    pub use crate::replies::{IntoReply, RawReply, ReplyBuffer};
    pub use crate::state::{EncodeValue, StateValue};
    pub use crate::table::key::write_text;
    pub use crate::value::parts::{read_child, read_tag, write_child, write_tag};

    /// The macros import all of the names above, which hides a plugin's own types of these names. Names that a plugin is
    /// likely to use are therefore here.
    pub mod __sdk {
        pub use crate::arguments::{Compound, Errors};
        pub use crate::describe::Kind;
        pub use crate::dispatch::{Runner, Slot, slot_count, slots};
        pub use crate::encoded_reply::{Tally, write_compound, write_value};
        pub use crate::from_reply::{Fields, items, unknown_variant, variant};
        pub use crate::invariants::{CheckedRow, InvariantInfo, InvariantResult, all_invariants};
        pub use crate::ownership::{OwnershipInfo, OwnershipResult, all_ownership, decode_change};
        pub use crate::plugin::Unit;
        pub use crate::queries::{DeclaredQuery, QueryInfo, run_query};
        pub use crate::redis::RedisInfo;
        pub use crate::table::buffer::import_realloc;
        pub use crate::table::key::{check_indexed, require_primary};
        pub use crate::value::parts::{other_fields, take_field};
    }
}
