//! Replies without parts.

use core::str::FromStr;
use core::time::Duration;

use super::{FromReply, bad_reply};
use crate::{Key, Reply, Result, Time};

impl FromReply for Reply {
    fn from_reply(reply: Reply) -> Result<Self> {
        Ok(reply)
    }
}

impl FromReply for () {
    fn from_reply(_: Reply) -> Result<Self> {
        Ok(())
    }
}

impl FromReply for bool {
    fn from_reply(reply: Reply) -> Result<Self> {
        match integer(&reply) {
            Some(number @ (0u8 | 1)) => Ok(number == 1),
            _ => Err(reply.mismatch("0 or 1")),
        }
    }
}

fn integer<T: TryFrom<i64> + FromStr>(reply: &Reply) -> Option<T> {
    match reply {
        Reply::Integer(number) => T::try_from(*number).ok(),
        _ => reply.as_text()?.parse().ok(),
    }
}

macro_rules! integers {
    ($($type:ident $({ $($more:tt)* })?),*) => {$(
        impl FromReply for $type {
            fn from_reply(reply: Reply) -> Result<Self> {
                let expected = concat!("an integer that fits ", stringify!($type));
                integer(&reply).ok_or_else(|| reply.mismatch(expected))
            }

            $($($more)*)?
        }
    )*};
}

integers!(i8, i16, i32, i64, u16, u32, u64, usize);
integers!(u8 {
    fn list_from_reply(reply: Reply) -> Result<Vec<Self>> {
        match reply {
            Reply::Bytes(bytes) => Ok(bytes),
            Reply::Text(text) => Ok(text.into_bytes()),
            _ => Err(reply.mismatch("bytes")),
        }
    }
});

impl FromReply for f64 {
    fn from_reply(reply: Reply) -> Result<Self> {
        let number = match reply {
            Reply::Double(number) => Some(number),
            Reply::Integer(number) if number as f64 as i128 != i128::from(number) => {
                return Err(reply.mismatch("a number that an f64 holds exactly"));
            }
            Reply::Integer(number) => Some(number as f64),
            _ => reply.as_text().and_then(|text| text.parse().ok()),
        };
        number.ok_or_else(|| reply.mismatch("a number"))
    }
}

impl FromReply for f32 {
    fn from_reply(reply: Reply) -> Result<Self> {
        match reply {
            Reply::Integer(number) if number as f32 as i128 != i128::from(number) => {
                Err(reply.mismatch("a number that an f32 holds exactly"))
            }
            _ => f64::from_reply(reply).map(|wide| wide as f32),
        }
    }
}

impl FromReply for String {
    fn from_reply(reply: Reply) -> Result<Self> {
        match reply {
            Reply::Text(text) => Ok(text),
            Reply::Bytes(bytes) => String::from_utf8(bytes).map_err(|_| {
                bad_reply(format_args!(
                    "expected text, found bytes that are not UTF-8"
                ))
            }),
            _ => Err(reply.mismatch("text")),
        }
    }
}

impl FromReply for Key {
    fn from_reply(reply: Reply) -> Result<Self> {
        Vec::from_reply(reply).map(Key)
    }
}

impl<const N: usize> FromReply for [u8; N] {
    fn from_reply(reply: Reply) -> Result<Self> {
        let bytes = Vec::<u8>::from_reply(reply)?;
        let found = bytes.len();
        let array = bytes.try_into();
        array.map_err(|_| bad_reply(format_args!("expected {N} bytes, found {found}")))
    }
}

impl FromReply for Time {
    fn from_reply(reply: Reply) -> Result<Self> {
        let time = integer(&reply).map(Time::from_nanos);
        time.ok_or_else(|| reply.mismatch("a time"))
    }
}

impl FromReply for Duration {
    fn from_reply(reply: Reply) -> Result<Self> {
        let text = reply.as_text();
        let duration = text.and_then(|text| humantime::parse_duration(text).ok());
        duration.ok_or_else(|| reply.mismatch("a duration, such as 90s"))
    }
}
