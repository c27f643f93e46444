//! A plugin's schema: the types of its commands, tables, topics and jobs. `docs/reference/schema.md` specifies the document and
//! the encodings.
//!
//! This crate must not know: WebAssembly, storage, sockets, clocks. The machine uses it while it applies entries, so its
//! results and the texts of its errors are the same on every node, and none of these texts comes from a library.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod advice;
mod arguments;
pub mod calendar;
mod call;
mod case;
mod cell;
mod column;
mod compare;
pub mod decimal;
mod decode;
mod defaults;
mod document;
mod encode;
mod encoded_reply;
pub mod encoding;
mod id_field;
mod index;
mod invalid;
mod invariants;
mod job;
mod keep;
mod key;
mod layout;
mod leaks;
mod lookup;
mod marks;
mod merge;
mod migration;
mod named;
mod nested;
mod ownership;
mod packed;
mod passwords;
mod paths;
mod pieces;
mod projection;
mod redis;
mod relations;
mod reply;
pub mod route;
mod scalar;
mod schedule;
mod secrets;
mod settings;
mod signature;
pub mod steps;
mod stored_row;
mod table;
#[cfg(test)]
mod tests;
mod time;
pub mod uuid;
mod validate;
mod value;
mod warnings;
mod watch;
mod zone;

pub use advice::Language;
pub use arguments::ABSENT;
pub use calendar::{parse_http_date, parse_rfc3339};
pub use call::{CommandSpec, ResolvedCall, ResolvedCommand, arguments_bytes};
pub use cell::Cell;
pub use column::Column;
pub use compare::{
    Declarations, Finding, Once, OtherConversion, Past, Plugins, Report, Severity, Upgrade,
};
pub use document::{
    Argument, Command, Condition, Conversion, Deduplicate, Field, ForeignKey, Handler, Index, Job,
    Kind, Missed, OnDelete, Route, RouteRejection, Schedule, Schema, Signature, SignatureStyle,
    Style, Table, Test, Topic, Totals, Type, Variant,
};
pub use encoded_reply::{JsonForm, ReplyLimits, Undecoded};
pub use id_field::IdField;
pub use invalid::Invalid;
pub use invariants::Invariant;
pub use layout::{
    Covering, End, Fields, Groups, Layout, Layouts, Link, Order, Selection, TOTALS_TAG, Total,
    is_cursor, project,
};
pub use leaks::Leaks;
pub use merge::SCHEMA_BYTES_MAX;
pub use migration::{Ledger, Leftover, Obstacles, Pair, Transition, Wipes};
pub use ownership::{Ownership, OwnershipAction};
pub use passwords::{FoundPassword, PASSWORD_BYTES_MAX, Password, Scheme, StoredHash};
pub use pieces::{Pieces, Reference};
pub use projection::Projection;
pub use redis::{
    BlockedCall, Blocking, CallKeys, KeyRange, Keys, Latest, Locator, Options, Queue, RedisReply,
    ReplyShape, ScanFallback, ScanItems, Source, Timeout, WaitQueue,
};
pub use schedule::Recurrence;
pub use secrets::Secrets;
pub use settings::{Setting, SettingType, Settings};
pub use signature::{DeliveryKey, GITHUB_DELIVERY};
pub use stored_row::{StoredRow, changed_fields};
pub use table::{COUNTER_TAG, INDEX_TAG, JOB_TAG, ROW_TAG, SEQUENCE_TAG, table_prefix};
pub use time::{Dates, parse_duration, show_date};
pub use value::{UnknownFields, from_hex, push_integer};
pub use zone::{Zone, bundled_zones, bundled_zones_version, check_zones};
