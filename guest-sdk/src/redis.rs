//! What the attribute `schema` of a command declares about its Redis reply and its blocking, as constants.
//!
//! `docs/reference/schema-redis.md` describes the members. Only [`OwnCommand`](crate::OwnCommand) refers to these constants, so other
//! plugins do not contain them.

/// What a command's reply means in the Redis protocol: a shape of `redis_reply` in the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplyShape {
    /// The reply's own type.
    Plain,
    /// Texts are simple strings.
    Status,
    /// Nil is the null array, also as the last item of an array.
    NullableArray,
    /// The array is a set.
    Set,
    /// Texts that are numbers are doubles.
    Doubles,
    /// The same, and nil is the null array.
    NullableDoubles,
    /// Alternating members and scores are pairs in RESP3.
    ScoredMembers,
    /// The map is an array of pairs in RESP3.
    Pairs,
    /// The array of pairs is a map in RESP3. Nil is the null array.
    NullableMap,
    /// Arrays of two texts are doubles. Nil is the null array.
    Coordinates,
}

/// Which calls of a command may block their client, according to `blocks` in the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocking {
    /// None.
    Never,
    /// All: the timeout is a positional argument, as in `BLPOP`.
    Always,
    /// Those with the option of this keyword, which gives the timeout: `BLOCK` in `XREAD`, or `WAIT`.
    WithOption(&'static str),
}

/// A command's `redis_reply`, `blocks` and `options`.
#[derive(Debug)]
pub struct RedisInfo {
    /// A number of arguments, and the shape for calls with exactly so many.
    pub shape_if: Option<(usize, ReplyShape)>,
    /// The shape for other calls.
    pub shape: ReplyShape,
    /// Which calls may block.
    pub blocking: Blocking,
    /// The position of the first option.
    pub options_from: usize,
    /// The options that take values, and how many.
    pub option_values: &'static [(&'static str, usize)],
    /// The keyword that ends the options.
    pub options_until: Option<&'static str>,
}

impl RedisInfo {
    pub(crate) fn reply_shape(&self, argument_count: usize) -> ReplyShape {
        match self.shape_if {
            Some((count, shape)) if count == argument_count => shape,
            _ => self.shape,
        }
    }

    pub(crate) fn has_option(&self, arguments: &[Vec<u8>], keyword: &str) -> bool {
        let mut position = self.options_from;
        while let Some(word) = arguments.get(position) {
            let is = |keyword: &str| word.eq_ignore_ascii_case(keyword.as_bytes());
            if self.options_until.is_some_and(is) {
                break;
            }
            if is(keyword) {
                return true;
            }
            let option = self.option_values.iter().find(|(name, _)| is(name));
            position += 1 + option.map_or(0, |(_, values)| *values);
        }
        false
    }
}
