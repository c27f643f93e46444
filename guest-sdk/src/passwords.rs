//! Passwords. A plugin never has their text: the receiving node replaces it with a word, as `docs/reference/schema.md` specifies.

use core::cell::Cell;
use core::fmt;
use core::marker::PhantomData;

use crate::plugin::import_typed;
use crate::schema::{Type, Types};
use crate::{Argument, ArgumentType, FromReply, IntoReply, Reply, ReplyBuffer, Result, Value};

/// The hash of a password, as a field of a row. It is always secret, and no argument or reply can have it.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(String);

/// An argument, or a field of one, with a new password of at least `MIN` characters. Clients send text.
#[derive(Clone)]
pub struct NewPassword<const MIN: u32>(String);

/// A [`NewPassword`] that reaches the command also if it is too short, so that the command can word the refusal.
#[derive(Clone)]
pub struct LenientPassword<const MIN: u32>(String);

/// Why a [`LenientPassword`] has no hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PasswordProblem {
    /// The client has sent the empty string.
    Empty,
    /// It has some characters, but too few.
    TooShort,
}

/// An argument, or a field of one, with a password that a client tries. The receiving node has verified it against the row
/// that `A` describes.
pub struct PasswordAttempt<A>(String, PhantomData<A>);

/// Where the node finds the hash for a [`PasswordAttempt`].
///
/// ```
/// struct ByEmail;
///
/// impl hostd_sdk::FindAccount for ByEmail {
///     const TABLE: &str = "users";
///     const BY: &[&str] = &["email"];
/// }
/// ```
pub trait FindAccount {
    /// The name of a table that has one field of the type [`PasswordHash`].
    const TABLE: &str;
    /// The fields of its primary key or of a unique index. The call has their values under the same names, beside the attempt
    /// or as arguments; `email:login` takes the field `email` from `login`. Without any, the primary key is the caller's user.
    const BY: &[&str] = &[];
}

impl<const MIN: u32> NewPassword<MIN> {
    /// What to store.
    pub fn hash(&self) -> PasswordHash {
        PasswordHash(self.0.clone())
    }
}

impl<const MIN: u32> LenientPassword<MIN> {
    /// What to store, or why there is nothing.
    pub fn hash(&self) -> Result<PasswordHash, PasswordProblem> {
        match &*self.0 {
            "empty" => Err(PasswordProblem::Empty),
            "too_short" => Err(PasswordProblem::TooShort),
            hash => Ok(PasswordHash(hash.to_owned())),
        }
    }
}

impl<A> PasswordAttempt<A> {
    /// Whether it is the password of this hash. It is false without a hash, and if the password has changed since the node
    /// looked.
    pub fn matches<'a>(&self, hash: impl Into<Option<&'a PasswordHash>>) -> bool {
        examine(&self.0);
        let matched = self
            .0
            .strip_prefix("right ")
            .and_then(|it| it.split(' ').next());
        hash.into().is_some_and(|hash| Some(&*hash.0) == matched)
    }

    /// Whether the client has sent the empty string, which never matches.
    pub fn is_empty(&self) -> bool {
        examine("empty");
        self.0 == "empty"
    }

    fn received(word: String) -> Self {
        UNEXAMINED.set(UNEXAMINED.get() | verdict_bit(&word));
        Self(word, PhantomData)
    }
}

thread_local! {
    /// A bit for each verdict that the running command has got, and has not asked for.
    static UNEXAMINED: Cell<u8> = const { Cell::new(0) };
}

fn verdict_bit(word: &str) -> u8 {
    match word {
        "empty" => 1,
        "wrong" => 2,
        _ => 4,
    }
}

fn examine(word: &str) {
    UNEXAMINED.set(UNEXAMINED.get() & !verdict_bit(word));
}

/// Ends a write. One that succeeds without a look at its attempt accepts any password.
#[inline]
pub(crate) fn check_examined(has_succeeded: bool) {
    const MISTAKE: &str = "the command has succeeded without calling `matches` of its password attempt, so it accepts any \
                           password; call it in any case, with `None` if there is no account";
    if UNEXAMINED.get() != 0 {
        UNEXAMINED.set(0);
        assert!(!has_succeeded, "{MISTAKE}");
    }
}

impl<A> Clone for PasswordAttempt<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

/// `$declared` is the kind of the password in the schema, as JSON.
macro_rules! password {
    ([$($generics:tt)*] $type:ty, $of_word:expr, $declared:expr) => {
        impl<$($generics)*> Value for $type {
            fn value_type(_: &mut Types) -> Type {
                import_typed();
                Type::Password($declared)
            }

            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(self.0.as_bytes());
            }

            fn decode(bytes: &[u8]) -> Option<Self> {
                String::decode(bytes).map($of_word)
            }

            // hostd refuses a schema with such a reply.
            fn reply(self, out: &mut ReplyBuffer) -> Result<()> {
                "(secret)".into_reply(out)
            }
        }

        impl<$($generics)*> FromReply for $type {
            fn from_reply(reply: Reply) -> Result<Self> {
                Err(reply.mismatch("a password, which no reply can have"))
            }
        }

        impl<$($generics)*> Argument for $type {
            const TYPE: ArgumentType = ArgumentType::Text;

            fn parse(bytes: Vec<u8>) -> Result<Self, &'static str> {
                Self::decode(&bytes).ok_or("a password")
            }

            fn argument_type(types: &mut Types) -> Option<Type> {
                Some(Self::value_type(types))
            }
        }

        impl<$($generics)*> fmt::Debug for $type {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("(secret)")
            }
        }
    };
}

password!([] PasswordHash, Self, r#""hash""#.into());
password!([const MIN: u32] NewPassword<MIN>, Self, format!(r#"{{"new":{{"min":{MIN}}}}}"#));
password!([const MIN: u32] LenientPassword<MIN>, Self, format!(r#"{{"new":{{"min":{MIN},"lenient":true}}}}"#));
password!([A: FindAccount] PasswordAttempt<A>, Self::received, crate::schema::attempt_json(A::TABLE, A::BY));
