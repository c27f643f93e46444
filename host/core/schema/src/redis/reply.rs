//! The Redis types of replies, and replies that are read in steps.

use serde::{Deserialize, Serialize};

use super::fill;

/// How Redis clients get a command's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RedisReply {
    /// The same for every call.
    Always(ReplyShape),
    /// It depends on an optional argument, as in `SPOP key [count]`.
    ByArity {
        /// A number of arguments, without the command's name.
        if_arguments: u32,
        /// The shape for calls with exactly so many.
        then: ReplyShape,
        /// The shape for other calls.
        #[serde(default, rename = "else")]
        otherwise: ReplyShape,
    },
}

/// What a reply means in RESP, which has more types than a plugin's replies. A reply that lacks the form is sent as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplyShape {
    /// The reply's own type.
    #[default]
    Plain,
    /// Texts are simple strings, and a map of one pair may name another type as a Lua script does. Errors with the
    /// plugin's own codes are sent as they are.
    Status,
    /// Nil is the null array, also as the last item of an array.
    NullableArray,
    /// An array is a set.
    Set,
    /// Texts that are numbers are doubles, at any depth.
    Doubles,
    /// The same, and nil is the null array.
    NullableDoubles,
    /// Members as bytes. If each is followed by its score as text, RESP3 has pairs of a member and a double.
    ScoredMembers,
    /// A map that may have a key twice, so RESP3 has an array of pairs.
    Pairs,
    /// An array of pairs, which is a map in RESP3. Nil is the null array.
    NullableMap,
    /// Arrays of two texts are doubles, and nil is the null array, at any depth.
    Coordinates,
}

/// How to read in steps a reply that is too large for one call. Each step replies with the next cursor and an array of
/// items, as `SCAN` does. The first cursor and the last one are `0`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanFallback {
    /// A call of a read command of the same plugin. The words `{argument}`, `{cursor}` and `{count}` stand for the only
    /// argument of the original call, the cursor, and the number of elements of a step.
    pub call: String,
    /// What the reply is made of.
    pub items: ScanItems,
}

/// How the items of all steps make a reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScanItems {
    /// An array of all items.
    #[default]
    All,
    /// Fields and values alternate: an array of the fields.
    Fields,
    /// An array of the values.
    Values,
    /// A map of both.
    Map,
}

impl RedisReply {
    /// The shape for a call with so many arguments.
    pub(crate) fn shape(self, arguments: usize) -> ReplyShape {
        match self {
            Self::Always(shape) => shape,
            Self::ByArity {
                if_arguments, then, ..
            } if u32::try_from(arguments) == Ok(if_arguments) => then,
            Self::ByArity { otherwise, .. } => otherwise,
        }
    }
}

impl ScanFallback {
    /// The name and the arguments of one step for a call. `None` unless the call has exactly one argument.
    pub fn step<A: AsRef<[u8]>>(
        &self,
        arguments: &[A],
        cursor: &[u8],
        count: u32,
    ) -> Option<Vec<Vec<u8>>> {
        let [argument] = arguments else {
            return None;
        };
        let count = count.to_string();
        let values = [
            ("{argument}", argument.as_ref()),
            ("{cursor}", cursor),
            ("{count}", count.as_bytes()),
        ];
        fill(&self.call, &values)
    }
}
