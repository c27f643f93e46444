//! Values that contain other values.

use std::collections::BTreeMap;

use super::Value;
use super::parts::{read_child, write_child, write_field};
use crate::encoded_reply::Tally;
use crate::replies::ReplyBuffer;
use crate::schema::{Type, Types};
use crate::{IntoReply as _, Reply, Result};

impl<T: Value> Value for Option<T> {
    fn value_type(types: &mut Types) -> Type {
        Type::Option(Box::new(T::value_type(types)))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        if let Some(value) = self {
            out.push(1);
            value.encode(out);
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [] => Some(None),
            [1, value @ ..] => T::decode(value).map(Some),
            _ => None,
        }
    }

    fn __tally(&self, tally: &mut Tally) {
        tally.option(self.as_ref(), T::__tally);
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        match self {
            Some(value) => value.reply(out),
            None => Reply::Nil.into_reply(out),
        }
    }

    fn is_left_out(&self) -> bool {
        T::IS_OPTION && self.is_none()
    }

    // Stored like a required field, so that a field can become optional without a migration.
    fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
        if let Some(value) = self {
            write_field(tag, value, out);
        }
    }

    fn decode_field(bytes: Option<&[u8]>) -> Option<Self> {
        bytes.map_or(Some(None), |bytes| T::decode(bytes).map(Some))
    }
}

impl<T: Value> Value for Box<T> {
    fn value_type(types: &mut Types) -> Type {
        T::value_type(types)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        T::encode(self, out);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        T::decode(bytes).map(Box::new)
    }

    fn __tally(&self, tally: &mut Tally) {
        T::__tally(self, tally);
    }

    fn is_left_out(&self) -> bool {
        T::is_left_out(self)
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        T::reply(*self, out)
    }

    fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
        T::encode_field(self, tag, out);
    }

    fn decode_field(bytes: Option<&[u8]>) -> Option<Self> {
        T::decode_field(bytes).map(Box::new)
    }
}

impl<T: Value> Value for Vec<T> {
    fn value_type(types: &mut Types) -> Type {
        T::list_type(types)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        T::encode_list(self, out);
    }

    fn encode_field(&self, tag: u32, out: &mut Vec<u8>) {
        T::__encode_list_field(self, tag, out);
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        T::decode_list(bytes)
    }

    fn __tally(&self, tally: &mut Tally) {
        T::__tally_list(self, tally);
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        T::reply_list(self, out)
    }
}

impl<K: Value + Ord, V: Value> Value for BTreeMap<K, V> {
    fn value_type(types: &mut Types) -> Type {
        let key = Box::new(K::value_type(types));
        Type::Map(key, Box::new(V::value_type(types)))
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for (key, value) in self {
            write_child(key, out);
            write_child(value, out);
        }
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut map = Self::new();
        while !bytes.is_empty() {
            map.insert(read_child(&mut bytes)?, read_child(&mut bytes)?);
        }
        Some(map)
    }

    fn __tally(&self, tally: &mut Tally) {
        tally.item(0);
        for (key, value) in self {
            key.__tally(tally);
            value.__tally(tally);
        }
    }

    fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(self.len());
        self.into_iter().try_for_each(|(key, value)| {
            key.reply(out)?;
            value.reply(out)
        })
    }
}

macro_rules! tuple {
    ($length:literal: $($name:ident $place:tt),*) => {
        impl<$($name: Value),*> Value for ($($name,)*) {
            fn value_type(types: &mut Types) -> Type {
                Type::Tuple(vec![$($name::value_type(types)),*])
            }

            fn encode(&self, out: &mut Vec<u8>) {
                $(write_child(&self.$place, out);)*
            }

            fn decode(mut bytes: &[u8]) -> Option<Self> {
                let tuple = ($(read_child::<$name>(&mut bytes)?,)*);
                bytes.is_empty().then_some(tuple)
            }

            fn __tally(&self, tally: &mut Tally) {
                tally.item(0);
                $(self.$place.__tally(tally);)*
            }

            fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
                out.push_array($length);
                $(self.$place.reply(out)?;)*
                Ok(())
            }
        }
    };
}

tuple!(2: A 0, B 1);
tuple!(3: A 0, B 1, C 2);
tuple!(4: A 0, B 1, C 2, D 3);
tuple!(5: A 0, B 1, C 2, D 3, E 4);
tuple!(6: A 0, B 1, C 2, D 3, E 4, F 5);
