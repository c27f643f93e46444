//! What the code of `hostctl plugin client --lang rust` rests on: calls, live queries and watches with a plugin's own types.
//!
//! Programs meet [`Error`], [`Live`], [`RowEvent`], [`Message`], [`UnknownName`] and [`UnknownVariant`]. The rest is for generated
//! code. `docs/reference/schema.md` specifies the conversions.

mod calendar;
mod call;
mod decode;
mod encode;
#[cfg(any(feature = "rust_decimal", feature = "uuid"))]
mod libraries;
mod live;
mod macros;
mod unknown;
mod watch;

use std::fmt;

use hostd_protocol::{CallError, Rejection, RejectionCode};

pub use crate::{__record as record, __variants as variants};
pub use call::{Call, Plugin};
pub use decode::{Decode, Fields, Input, Mismatch};
pub use encode::{Encode, Json};
pub use live::Live;
#[cfg(feature = "rust_decimal")]
pub use rust_decimal::Decimal;
/// A timestamp is a [`time::OffsetDateTime`], and a calendar date a [`time::Date`].
pub use time;
pub use unknown::{UnknownName, UnknownVariant};
#[cfg(feature = "uuid")]
pub use uuid::Uuid;
pub use watch::{Message, RowEvent, TableWatcher, TopicWatcher};

/// A field that can be absent (`None`), null (`Some(None)`), or a value.
pub type Nullable<T> = Option<Option<T>>;

/// Why a typed call or watch has no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The call was refused, or has failed.
    Call(CallError),
    /// The answer does not have the expected type. A write has taken effect.
    Mismatch(Mismatch),
}

impl Error {
    /// The plugin's own code and its message, if it has rejected the call.
    pub fn rejection(&self) -> Option<(&str, &str)> {
        match self {
            Self::Call(CallError::Rejected(Rejection {
                code: RejectionCode::Rejected(code),
                message,
            })) => Some((code, message)),
            _ => None,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(error) => error.fmt(formatter),
            Self::Mismatch(mismatch) => mismatch.fmt(formatter),
        }
    }
}

impl std::error::Error for Error {}

impl From<CallError> for Error {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl From<Mismatch> for Error {
    fn from(mismatch: Mismatch) -> Self {
        Self::Mismatch(mismatch)
    }
}
