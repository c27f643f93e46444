//! A call of a plugin's command, as a client sends it.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_bytes::ByteBuf;

use crate::Once;

/// Arguments that a call may have.
pub const ARGUMENTS_MAX: usize = 262_144;

/// A call of a plugin's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The plugin's name, perhaps with a [database](crate::database); needed where two plugins share the command's name.
    pub plugin: Option<String>,
    /// The command's name, in any case.
    pub command: String,
    /// The arguments, at most [`ARGUMENTS_MAX`].
    #[serde(deserialize_with = "arguments")]
    pub arguments: Vec<ByteBuf>,
    /// How fresh a read must be. Ignored for writes.
    pub consistency: Consistency,
    /// How a retry of a write is recognised. Ignored for reads.
    pub once: Option<Once>,
    /// How long the node may take before it answers `timeout`, in milliseconds.
    pub timeout_ms: u32,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    /// Sees every write acknowledged before the read began.
    #[default]
    Linearizable,
    /// Sees the node's own state as it is now, however old.
    Stale,
}

/// Reads a call's arguments, and stops if there are too many: an empty argument takes one byte on the wire, but 24 in
/// memory.
pub(crate) fn arguments<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    struct Bounded<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Bounded<T> {
        type Value = Vec<T>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(formatter, "at most {ARGUMENTS_MAX} arguments")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
            let mut arguments = Vec::with_capacity(items.size_hint().unwrap_or(0).min(16));
            while let Some(argument) = items.next_element()? {
                if arguments.len() == ARGUMENTS_MAX {
                    return Err(A::Error::invalid_length(arguments.len() + 1, &self));
                }
                arguments.push(argument);
            }
            Ok(arguments)
        }
    }

    deserializer.deserialize_seq(Bounded(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn a_call_with_too_many_arguments_is_not_decoded() {
        let call = |count| Call {
            plugin: None,
            command: "echo".into(),
            arguments: vec![ByteBuf::new(); count],
            consistency: Consistency::default(),
            once: None,
            timeout_ms: 0,
        };
        let most = call(ARGUMENTS_MAX);
        assert_eq!(codec::decode::<Call>(&codec::encode(&most)), Ok(most));
        let bytes = codec::encode(&call(ARGUMENTS_MAX + 1));
        assert!(codec::decode::<Call>(&bytes).is_err());
    }
}
