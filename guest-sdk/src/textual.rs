//! The traits of scalars that are text in arguments and replies, and have a fixed size in collections and jobs.

/// `$pack` and `$unpack` convert to and from the type `$packed`. `$parse` reads what `Display` writes.
macro_rules! textual {
    ([$($generics:tt)*] $type:ty, $packed:ty, $pack:expr, $unpack:expr, $parse:expr, $expected:expr) => {
        const _: () = {
            use crate::calls::CallArguments;
            use crate::schema::{Type, Types};
            use crate::state::{EncodeKey, EncodeValue, StateKey, StateValue};
            use crate::table::{ListItem, PrimaryKeyField};
            use crate::{Argument, ArgumentType, FromReply, IntoReply, Reply, ReplyBuffer, Result};

            impl<$($generics)*> PrimaryKeyField for $type {}
            impl<$($generics)*> ListItem for $type {}

            impl<$($generics)*> EncodeKey for $type {
                fn encode_key(&self, out: &mut Vec<u8>) {
                    $pack(*self).encode_key(out);
                }
            }

            impl<$($generics)*> StateKey for $type {
                fn decode_key(input: &mut &[u8]) -> Option<Self> {
                    $unpack(<$packed>::decode_key(input)?)
                }

                fn key_type(types: &mut Types) -> Type {
                    Self::value_type(types)
                }
            }

            impl<$($generics)*> EncodeValue for $type {
                fn encode_value(&self, out: &mut Vec<u8>) {
                    $pack(*self).encode_value(out);
                }
            }

            impl<$($generics)*> StateValue for $type {
                fn decode_value(input: &mut &[u8]) -> Option<Self> {
                    $unpack(<$packed>::decode_value(input)?)
                }

                fn stored_type(types: &mut Types) -> Type {
                    Self::value_type(types)
                }
            }

            impl<$($generics)*> Argument for $type {
                const TYPE: ArgumentType = ArgumentType::Text;

                fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
                    $parse(&bytes).ok_or($expected)
                }

                fn argument_type(types: &mut Types) -> Option<Type> {
                    Some(Self::value_type(types))
                }
            }

            impl<$($generics)*> IntoReply for $type {
                crate::__encoded_as_value!();

                fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
                    self.to_string().into_reply(out)
                }

                fn reply_type(types: &mut Types) -> Type {
                    Self::value_type(types)
                }
            }

            impl<$($generics)*> FromReply for $type {
                fn from_reply(reply: Reply) -> Result<Self> {
                    let text = reply.as_text().map(str::as_bytes);
                    let value = text.and_then($parse);
                    value.ok_or_else(|| reply.mismatch($expected))
                }
            }

            impl<$($generics)*> CallArguments for $type {
                fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
                    (self,).write_arguments(out)
                }
            }
        };
    };
}

pub(crate) use textual;
