//! Replies that contain other replies. The expansions of the derive macros call the public functions.

use std::collections::BTreeMap;

use super::{FromReply, bad_reply, within};
use crate::{Reply, ReplyMap, Result};

/// The items of an array, or the pairs of a map.
pub(super) fn list(reply: Reply) -> Result<Vec<Reply>> {
    match reply {
        Reply::Array(items) => Ok(items),
        Reply::Map(pairs) => {
            let pair = |(key, value)| Reply::Array(vec![key, value]);
            Ok(pairs.into_iter().map(pair).collect())
        }
        _ => Err(reply.mismatch("an array")),
    }
}

/// The pairs of a map, or of an array in which keys and values alternate.
fn pairs(reply: Reply) -> Result<Vec<(Reply, Reply)>> {
    match reply {
        Reply::Map(pairs) => Ok(pairs),
        Reply::Array(items) if items.len() % 2 == 0 => {
            let mut items = items.into_iter();
            Ok(core::iter::from_fn(|| items.next().zip(items.next())).collect())
        }
        _ => Err(reply.mismatch("a map")),
    }
}

/// The items of an array of this length.
pub fn items<const N: usize>(reply: Reply) -> Result<[Reply; N]> {
    let items = list(reply)?;
    let found = items.len();
    let array = items.try_into();
    array.map_err(|_| bad_reply(format_args!("expected {N} items, found {found}")))
}

/// The name of an enum's variant, and its value if it has one.
pub fn variant(reply: Reply) -> Result<(String, Option<Reply>)> {
    match reply {
        Reply::Text(_) | Reply::Bytes(_) => Ok((String::from_reply(reply)?, None)),
        Reply::Map(mut pairs) if pairs.len() == 1 => {
            let (name, value) = pairs.remove(0);
            Ok((String::from_reply(name)?, Some(value)))
        }
        _ => Err(reply.mismatch("a variant")),
    }
}

/// The fields of a record that are not read yet.
#[derive(Debug)]
pub struct Fields(Vec<(Reply, Reply)>);

impl Fields {
    /// The fields of a reply.
    pub fn of(reply: Reply) -> Result<Self> {
        pairs(reply).map(Self)
    }

    /// Reads a field. One that is missing is nil.
    pub fn take<T: FromReply>(&mut self, name: &str) -> Result<T> {
        self.remove(name)
            .map_or_else(|| T::from_reply(Reply::Nil), T::from_field)
            .map_err(|error| within(error, format_args!("field `{name}`")))
    }

    /// Reads a field that has a default.
    pub fn take_or<T: FromReply>(&mut self, name: &str, default: fn() -> T) -> Result<T> {
        Ok(self.take::<Option<T>>(name)?.unwrap_or_else(default))
    }

    fn remove(&mut self, name: &str) -> Option<Reply> {
        let is_it = |(key, _): &(Reply, Reply)| key.as_text() == Some(name);
        let place = self.0.iter().position(is_it);
        place.map(|place| self.0.swap_remove(place).1)
    }
}

impl<T: FromReply> FromReply for Option<T> {
    const IS_OPTION: bool = true;

    fn from_field(reply: Reply) -> Result<Self> {
        if T::IS_OPTION {
            return T::from_reply(reply).map(Some);
        }
        Self::from_reply(reply)
    }

    fn from_reply(reply: Reply) -> Result<Self> {
        match reply {
            Reply::Nil => Ok(None),
            _ => T::from_reply(reply).map(Some),
        }
    }
}

impl<T: FromReply> FromReply for Box<T> {
    const IS_OPTION: bool = T::IS_OPTION;

    fn from_reply(reply: Reply) -> Result<Self> {
        T::from_reply(reply).map(Box::new)
    }
}

impl<T: FromReply> FromReply for Vec<T> {
    fn from_reply(reply: Reply) -> Result<Self> {
        T::list_from_reply(reply)
    }
}

impl<K: FromReply, V: FromReply> FromReply for ReplyMap<K, V> {
    fn from_reply(reply: Reply) -> Result<Self> {
        let pair = |(key, value)| Ok((K::from_reply(key)?, V::from_reply(value)?));
        let pairs = pairs(reply)?.into_iter().map(pair);
        pairs.collect::<Result<_>>().map(Self)
    }
}

impl<K: FromReply + Ord, V: FromReply> FromReply for BTreeMap<K, V> {
    fn from_reply(reply: Reply) -> Result<Self> {
        ReplyMap::from_reply(reply).map(|pairs| pairs.0.into_iter().collect())
    }
}

macro_rules! tuple {
    ($($name:ident)*) => {
        impl<$($name: FromReply),*> FromReply for ($($name,)*) {
            #[expect(non_snake_case, reason = "each binding is named after its type")]
            fn from_reply(reply: Reply) -> Result<Self> {
                let [$($name),*] = items(reply)?;
                Ok(($($name::from_reply($name)?,)*))
            }
        }
    };
}

tuple!(A B);
tuple!(A B C);
tuple!(A B C D);
tuple!(A B C D E);
tuple!(A B C D E F);
