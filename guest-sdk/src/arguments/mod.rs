//! Converts the arguments of a call to the parameters of a command.
//!
//! A caller's arguments are bytes in a row; the parameters of a command say how to read them.
//! The expansion of `#[plugin]` takes them off the front of [`Arguments`] one by one. Only a parameter
//! that owns its bytes gets a copy.

mod types;

use core::ops::Deref;
use std::borrow::Cow;
use std::vec;

pub use crate::bindings::hostd::plugin::types::ArgumentType;
use crate::describe::CommandInfo;
use crate::schema::{Type, Types};
use crate::{Rejection, Result};
pub use types::Compound;
pub use types::parse_integer;

/// Stands in the place of an optional argument that is left out, so that a later one can be given.
const ABSENT: &[u8] = b"\xffhostd:absent\xff";

/// A type that an argument can have. A plugin can define its own types, so that the check of a value is in one place
/// and not in each command:
///
/// ```
/// use hostd_sdk::prelude::*;
/// use hostd_sdk::{Argument, ArgumentType};
///
/// /// How much of something, in percent.
/// struct Share(u32);
///
/// impl Argument for Share {
///     const TYPE: ArgumentType = ArgumentType::Integer;
///
///     fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
///         let share = u32::parse(bytes)?;
///         if share > 100 {
///             return Err("at most 100");
///         }
///         Ok(Self(share))
///     }
/// }
/// ```
pub trait Argument: Sized {
    /// The type that callers see.
    const TYPE: ArgumentType;
    /// Whether it names a key of the plugin's state.
    const IS_KEY: bool = false;
    /// Whether callers give it as JSON, and [`parse`](Self::parse) gets it in the encoding of values.
    const IS_COMPOUND: bool = false;
    /// Whether it takes integers above `i64::MAX`, which Redis refuses.
    #[doc(hidden)]
    const IS_WIDER_THAN_REDIS: bool = false;

    /// Reads an argument. The error says what it must be and completes the sentence "`name` must be". Do not quote
    /// the argument in it: it may be a secret.
    fn parse(bytes: Vec<u8>) -> Result<Self, &'static str>;

    /// As [`parse`](Self::parse). Types that do not keep the bytes override it.
    #[doc(hidden)]
    #[inline]
    fn __parse_slice(bytes: &[u8]) -> Result<Self, &'static str> {
        Self::parse(crate::bytes::copy(bytes))
    }

    /// The argument's type, for the schema. hostd rejects calls whose argument is not of this type. With `None`, it
    /// checks nothing, and callers see [`TYPE`](Self::TYPE).
    fn argument_type(types: &mut Types) -> Option<Type> {
        let _ = types;
        None
    }
}

/// An argument that names a key of the plugin's state, for access rules and watches. Any bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(pub Vec<u8>);

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Key> for Vec<u8> {
    fn from(key: Key) -> Self {
        key.0
    }
}

impl From<Vec<u8>> for Key {
    fn from(bytes: Vec<u8>) -> Self {
        Key(bytes)
    }
}

/// The wording of errors for invalid arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Errors {
    /// hostd's wording: the argument's name and the usage line.
    Plain,
    /// Redis's wording, for plugins that Redis clients use: `ERR syntax error`.
    Redis,
}

/// The arguments of a call, taken off the front one by one.
#[derive(Debug)]
pub struct Arguments<'call> {
    /// What is left of a packed call: see [`take_word`].
    packed: &'call [u8],
    /// What is left of any other call.
    owned: vec::IntoIter<Vec<u8>>,
    errors: Errors,
    /// The command that takes them, once it is known.
    command: &'static CommandInfo,
}

/// Takes a word off the front of a packed call. Each has its length in front, as a little-endian `u32`.
#[inline]
pub(crate) fn take_word<'call>(packed: &mut &'call [u8]) -> Option<&'call [u8]> {
    let (length, rest) = packed.split_first_chunk()?;
    let word;
    (word, *packed) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    Some(word)
}

// Functions that take arguments are never inlined, because a plugin's commands call them dozens of times.
impl<'call> Arguments<'call> {
    pub(crate) fn new(arguments: Vec<Vec<u8>>, errors: Errors) -> Self {
        const UNKNOWN: CommandInfo = CommandInfo::unknown();
        Self {
            packed: &[],
            owned: arguments.into_iter(),
            errors,
            command: &UNKNOWN,
        }
    }

    pub(crate) fn packed(packed: &'call [u8], errors: Errors) -> Self {
        Self {
            packed,
            ..Self::new(Vec::new(), errors)
        }
    }

    fn is_empty(&self) -> bool {
        self.packed.is_empty() && self.owned.len() == 0
    }

    #[inline(never)]
    fn count(&self) -> usize {
        let mut packed = self.packed;
        self.owned.len() + core::iter::from_fn(|| take_word(&mut packed)).count()
    }

    fn peek(&self) -> Option<&[u8]> {
        let mut packed = self.packed;
        take_word(&mut packed).or_else(|| self.owned.as_slice().first().map(Vec::as_slice))
    }

    /// Names the command that takes the arguments, for its error messages.
    pub fn begin(&mut self, command: &'static CommandInfo) {
        self.command = command;
    }

    /// Takes an argument that must be there.
    #[inline(never)]
    pub fn required<T: Argument>(&mut self, name: &'static str) -> Result<T> {
        if T::IS_WIDER_THAN_REDIS
            && self.errors == Errors::Redis
            && self
                .peek()
                .is_some_and(|word| parse_integer(word).is_none())
        {
            return Err(self.invalid(name, T::TYPE, ""));
        }
        let parsed = match take_word(&mut self.packed) {
            Some(word) => T::__parse_slice(word),
            None => T::parse(self.owned.next().ok_or_else(|| self.wrong_arity())?),
        };
        parsed.map_err(|wanted| self.invalid(name, T::TYPE, wanted))
    }

    /// Takes an argument that may be missing. A word of `keywords` does not count as this argument.
    #[inline(never)]
    pub fn optional<T: Argument>(
        &mut self,
        name: &'static str,
        keywords: &[&str],
    ) -> Result<Option<T>> {
        match self.peek() {
            Some(next) if next == ABSENT => {
                self.word();
                Ok(None)
            }
            Some(next) if !keywords.iter().any(|keyword| is_keyword(next, keyword)) => {
                self.required(name).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Takes all arguments that are left, at least one.
    #[inline(never)]
    pub fn repeated<T: Argument>(&mut self, name: &'static str) -> Result<Vec<T>> {
        if self.is_empty() {
            return Err(self.wrong_arity());
        }
        let mut items = Vec::with_capacity(self.count());
        while !self.is_empty() {
            items.push(self.required(name)?);
        }
        Ok(items)
    }

    /// Takes all arguments that are left, which may be none.
    pub fn rest<T: Argument>(&mut self, name: &'static str) -> Result<Vec<T>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        self.repeated(name)
    }

    /// Takes all arguments that are left as groups, at least one.
    #[inline(never)]
    pub fn groups<T: ArgumentGroup>(&mut self, names: T::Names) -> Result<Vec<T>> {
        let count = self.count();
        if count == 0 || !count.is_multiple_of(T::LENGTH) {
            return Err(self.wrong_arity());
        }
        let mut groups = Vec::with_capacity(count / T::LENGTH);
        while !self.is_empty() {
            groups.push(T::take(self, names)?);
        }
        Ok(groups)
    }

    /// Takes a word that should be a keyword.
    pub fn word(&mut self) -> Option<Cow<'call, [u8]>> {
        let packed = take_word(&mut self.packed).map(Cow::Borrowed);
        packed.or_else(|| self.owned.next().map(Cow::Owned))
    }

    /// Takes the value of a keyword.
    #[inline(never)]
    pub fn keyword<T: Argument>(
        &mut self,
        value: &mut Option<T>,
        name: &'static str,
    ) -> Result<()> {
        if self.is_empty() || value.is_some() {
            return Err(self.bad_syntax());
        }
        *value = Some(self.required(name)?);
        Ok(())
    }

    /// Sets a flag. Fails if it was given twice.
    #[inline(never)]
    pub fn flag(&mut self, given: &mut bool) -> Result<()> {
        if core::mem::replace(given, true) {
            return Err(self.bad_syntax());
        }
        Ok(())
    }

    /// Fails when arguments are left.
    pub fn finish(&mut self) -> Result<()> {
        if !self.is_empty() {
            return Err(self.wrong_arity());
        }
        Ok(())
    }

    /// Too few or too many arguments.
    #[cold]
    fn wrong_arity(&self) -> Rejection {
        let message = match self.errors {
            Errors::Plain => {
                format!("wrong number of arguments; usage: {}", self.command.usage)
            }
            Errors::Redis => {
                format!(
                    "wrong number of arguments for '{}' command",
                    self.command.name
                )
            }
        };
        Rejection::wrong_arity(message)
    }

    /// The error for an unknown keyword, a repeated one, or one without its value.
    #[cold]
    pub fn bad_syntax(&self) -> Rejection {
        match self.errors {
            Errors::Plain => Rejection::invalid_argument(format!(
                "keywords are unknown, repeated or without a value; usage: {}",
                self.command.usage
            )),
            Errors::Redis => Rejection::new("ERR", "syntax error"),
        }
    }

    /// An argument that does not have its type. It is not quoted: it may be a secret.
    #[cold]
    fn invalid(&self, name: &str, kind: ArgumentType, wanted: &str) -> Rejection {
        if self.errors == Errors::Redis {
            let message = match kind {
                ArgumentType::Integer => "value is not an integer or out of range",
                ArgumentType::Double => "value is not a valid float",
                ArgumentType::Text | ArgumentType::Bytes => "invalid UTF-8",
            };
            return Rejection::new("ERR", message);
        }
        Rejection::invalid_argument(format!(
            "`{name}` must be {wanted}; usage: {}",
            self.command.usage
        ))
    }
}

/// Whether a word is a keyword, in any case.
pub fn is_keyword(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Arguments that alternate: `key value [key value ...]`.
pub trait ArgumentGroup: Sized {
    /// How many arguments are a group.
    const LENGTH: usize;
    /// Their names.
    type Names: Copy;

    /// Takes a group, whose arguments are there.
    fn take(arguments: &mut Arguments, names: Self::Names) -> Result<Self>;
}

impl<A: Argument, B: Argument> ArgumentGroup for (A, B) {
    const LENGTH: usize = 2;
    type Names = [&'static str; 2];

    fn take(arguments: &mut Arguments, [a, b]: Self::Names) -> Result<Self> {
        Ok((arguments.required(a)?, arguments.required(b)?))
    }
}

impl<A: Argument, B: Argument, C: Argument> ArgumentGroup for (A, B, C) {
    const LENGTH: usize = 3;
    type Names = [&'static str; 3];

    fn take(arguments: &mut Arguments, [a, b, c]: Self::Names) -> Result<Self> {
        Ok((
            arguments.required(a)?,
            arguments.required(b)?,
            arguments.required(c)?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static SET: CommandInfo = CommandInfo {
        name: "set",
        usage: "set key value [EX seconds] [NX]",
        ..CommandInfo::unknown()
    };

    fn arguments(words: &[&str], errors: Errors) -> Arguments<'static> {
        let pack = |word: &&str| [&(word.len() as u32).to_le_bytes(), word.as_bytes()].concat();
        let packed: Vec<u8> = words.iter().flat_map(pack).collect();
        let mut arguments = Arguments::packed(packed.leak(), errors);
        arguments.begin(&SET);
        arguments
    }

    fn plain(words: &[&str]) -> Arguments<'static> {
        arguments(words, Errors::Plain)
    }

    #[test]
    fn a_missing_argument_gets_the_usage_line() {
        let mut arguments = plain(&["k"]);
        let _: Key = arguments.required("key").unwrap();
        let Err(Rejection::WrongArity(message)) = arguments.required::<Key>("value") else {
            panic!("it is missing");
        };
        assert_eq!(
            message,
            "wrong number of arguments; usage: set key value [EX seconds] [NX]"
        );
    }

    #[test]
    fn an_optional_argument_is_not_a_keyword() {
        assert_eq!(plain(&[]).optional::<Key>("from", &["EX"]).unwrap(), None);
        assert_eq!(
            plain(&["ex"]).optional::<Key>("from", &["EX"]).unwrap(),
            None
        );
        assert_eq!(
            plain(&["x"]).optional::<Key>("from", &["EX"]).unwrap(),
            Some(Key(b"x".to_vec()))
        );
    }

    #[test]
    fn an_absent_argument_makes_room_for_a_later_one() {
        let mut input = Arguments::new(vec![ABSENT.to_vec(), b"7".to_vec()], Errors::Plain);
        assert_eq!(input.optional::<Key>("from", &[]).unwrap(), None);
        assert_eq!(input.optional::<i64>("count", &[]).unwrap(), Some(7));
    }

    #[test]
    fn redis_has_no_integers_above_the_signed_ones() {
        let take = |word, errors| arguments(&[word], errors).required::<u64>("n").ok();
        assert_eq!(take("9223372036854775808", Errors::Plain), Some(1 << 63));
        assert_eq!(take("9223372036854775808", Errors::Redis), None);
        assert_eq!(
            take("9223372036854775807", Errors::Redis),
            Some(u64::MAX >> 1)
        );
    }

    #[test]
    fn incomplete_groups_are_rejected() {
        let pairs = plain(&["a", "1", "b", "2"]).groups::<(String, i64)>(["key", "value"]);
        assert_eq!(pairs.unwrap(), [("a".into(), 1), ("b".into(), 2)]);
        for words in [&[][..], &["a"], &["a", "1", "b"]] {
            let pairs = plain(words).groups::<(String, i64)>(["key", "value"]);
            assert!(matches!(pairs, Err(Rejection::WrongArity(_))), "{words:?}");
        }
    }

    #[test]
    fn a_keyword_is_given_once_and_with_its_value() {
        let mut seconds = None;
        let mut input = plain(&["5", "6"]);
        input.keyword::<i64>(&mut seconds, "seconds").unwrap();
        assert_eq!(seconds, Some(5));
        assert!(input.keyword(&mut seconds, "seconds").is_err());
        assert!(plain(&[]).keyword::<i64>(&mut None, "seconds").is_err());
        let mut flag = false;
        plain(&[]).flag(&mut flag).unwrap();
        assert!(plain(&[]).flag(&mut flag).is_err());
    }

    #[test]
    fn an_invalid_argument_is_named_but_not_quoted() {
        let Err(Rejection::InvalidArgument(message)) = plain(&["secret"]).required::<i64>("amount")
        else {
            panic!("it is no number");
        };
        assert!(
            message.starts_with("`amount` must be an integer"),
            "{message}"
        );
        assert!(!message.contains("secret"));
    }

    #[test]
    fn redis_wording() {
        let redis = |words: &[&str]| arguments(words, Errors::Redis);
        let Err(Rejection::WrongArity(arity)) = redis(&[]).required::<Key>("key") else {
            panic!("it is missing");
        };
        assert_eq!(arity, "wrong number of arguments for 'set' command");
        let refused = |rejection| match rejection {
            Rejection::Rejected(refusal) => (refusal.code, refusal.message),
            other => panic!("{other:?}"),
        };
        assert_eq!(
            refused(redis(&["x"]).required::<i64>("n").unwrap_err()),
            (
                "ERR".into(),
                "value is not an integer or out of range".into()
            )
        );
        assert_eq!(
            refused(redis(&[]).bad_syntax()),
            ("ERR".into(), "syntax error".into())
        );
    }
}
