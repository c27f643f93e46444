//! The constants that the macros write for the schema.

use super::{Type, Types};
use crate::table::TableInfo;
use crate::{Argument, IntoReply};

/// What a plugin stores, publishes and calls.
#[derive(Debug)]
pub struct DataInfo {
    /// Its tables.
    pub tables: &'static [TableInfo],
    /// Its topics with typed payloads.
    pub topics: &'static [TopicInfo],
    /// Its kinds of jobs.
    pub jobs: &'static [JobInfo],
    /// The type of its timers' ids, if it has a method with `#[wake]`.
    pub timer: Option<fn(&mut Types) -> Type>,
    /// The commands of other plugins that it may call.
    pub calls: &'static [&'static str],
    /// Its handlers of responses.
    pub handlers: &'static [HandlerInfo],
}

/// A topic with typed payloads.
#[derive(Debug)]
pub struct TopicInfo {
    /// Its name.
    pub name: &'static str,
    /// The type of its payloads.
    pub payload: fn(&mut Types) -> Type,
}

/// A setting.
#[derive(Debug)]
pub struct SettingInfo {
    /// Its name.
    pub name: &'static str,
    /// What it is for; may be empty.
    pub summary: &'static str,
    /// Whether tools leave its values out.
    pub secret: bool,
    /// Its type.
    pub ty: fn(&mut Types) -> Type,
    /// Its default, in the value encoding.
    pub default: fn() -> Vec<u8>,
}

/// A kind of jobs.
#[derive(Debug)]
pub struct JobInfo {
    /// The name under which they are stored.
    pub name: &'static str,
    /// The type of their keys.
    pub key: fn(&mut Types) -> Type,
    /// The type of their states.
    pub state: fn(&mut Types) -> Type,
}

/// A handler of responses.
#[derive(Debug)]
pub struct HandlerInfo {
    /// The name with which its requests are stored.
    pub name: &'static str,
    /// The type of their contexts.
    pub context: fn(&mut Types) -> Type,
}

/// Describes what a closure returns, without calling it. This also works for types that cannot be named outside the
/// method's signature, such as `impl IntoReply`.
pub const fn reply_type_of<R: IntoReply>(_: impl FnOnce() -> R + Copy) -> fn(&mut Types) -> Type {
    R::reply_type
}

/// An argument for the call in the closure of [`reply_type_of`].
pub fn any_argument<T>() -> T {
    unreachable!("the closure is there only for its type")
}

/// The type of timers' ids that are parsed as `T`.
pub fn timer_type<T: Argument>(types: &mut Types) -> Type {
    T::argument_type(types).unwrap_or(Type::Any)
}
