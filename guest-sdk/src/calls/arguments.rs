//! The arguments of a call. They travel as one value: an array by position, or a map by name.

use core::fmt;
use core::time::Duration;

use crate::replies::ReplyBuffer;
use crate::{IntoReply, Key, Result, Time, Value};

/// The arguments of [`View::call`](crate::View::call).
///
/// | write | for |
/// |---|---|
/// | `()` | no arguments |
/// | `"greeting"`, `7`, `key` | one argument that is text, bytes, a number, a `bool`, a UUID, a timestamp, a date, a time or a duration |
/// | `(order,)` | one argument of any type |
/// | `("greeting", value, "EX", 60)` | up to 12 arguments, in the order in which a client types them |
/// | [`Positional`] | a number of arguments that is known only at run time |
/// | [`Named`] | arguments by name |
///
/// Each argument is of a type that [can be a reply](IntoReply), or a reference to one. `None` leaves out an optional
/// argument. hostd converts each to the type that the callee declares.
///
/// A `Vec` in a tuple is one argument, a list. Alone it could mean one argument or many, so it does not compile:
///
/// ```compile_fail,E0277
/// # use hostd_sdk::prelude::*;
/// fn remove(ctx: &Context, keys: Vec<Key>) -> Result<u64> {
///     ctx.call("kv.del", keys)
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the arguments of a call",
    note = "write a tuple with one item for each argument: `()`, `(order,)`, `(key, value)`",
    note = "to make each item of a collection an argument, write `hostd_sdk::calls::Positional::new().with_all(items)`"
)]
pub trait CallArguments {
    /// Appends one array or map.
    #[doc(hidden)]
    fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()>;
}

impl CallArguments for () {
    fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_array(0);
        Ok(())
    }
}

macro_rules! single {
    ($($type:ty),*) => {$(
        impl CallArguments for $type {
            fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
                (self,).write_arguments(out)
            }
        }
    )*};
}

single!(bool, i8, i16, i32, i64, u16, u32, u64, usize, f32, f64);
single!(&str, String, &String, &[u8], Vec<u8>, &Vec<u8>, Key, &Key);
single!(Time, Duration);

/// Implements the trait for the tuple of these types, and for all shorter ones.
macro_rules! tuples {
    () => {};
    ($first:ident $($name:ident)*) => {
        impl<$first: IntoReply, $($name: IntoReply),*> CallArguments for ($first, $($name,)*) {
            #[expect(non_snake_case, reason = "each binding is named after its type")]
            fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
                let ($first, $($name,)*) = self;
                out.push_array([stringify!($first), $(stringify!($name)),*].len());
                $first.into_reply(out)?;
                $($name.into_reply(out)?;)*
                Ok(())
            }
        }

        tuples!($($name)*);
    };
}

tuples!(A B C D E F G H I J K L);

/// The arguments so far, or the first error in one.
struct Items {
    count: usize,
    tokens: Result<ReplyBuffer>,
}

impl Default for Items {
    fn default() -> Self {
        Self {
            count: 0,
            tokens: Ok(ReplyBuffer::new()),
        }
    }
}

/// Leaves out the values, which may be secrets.
impl fmt::Debug for Items {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} arguments", self.count)
    }
}

impl Items {
    fn with(self, write: impl FnOnce(&mut ReplyBuffer) -> Result<()>) -> Self {
        Self {
            count: self.count + 1,
            tokens: self
                .tokens
                .and_then(|mut out| write(&mut out).map(|()| out)),
        }
    }
}

/// Arguments in the order in which a client types them, for a call whose arguments are not always the same.
///
/// ```no_run
/// # use hostd_sdk::prelude::*;
/// use hostd_sdk::calls::Positional;
///
/// fn audit(ctx: &Context, lines: Vec<String>) -> Result<u64> {
///     ctx.call("log.append", Positional::new().with("audit").with_all(lines))
/// }
/// ```
#[derive(Debug, Default)]
#[must_use]
pub struct Positional(Items);

impl Positional {
    /// No arguments yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds one argument.
    pub fn with(self, value: impl IntoReply) -> Self {
        Self(self.0.with(|out| value.into_reply(out)))
    }

    /// Adds each item as an argument.
    pub fn with_all(self, values: impl IntoIterator<Item: IntoReply>) -> Self {
        values.into_iter().fold(self, Self::with)
    }
}

impl CallArguments for Positional {
    fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_array(self.0.count);
        out.append(self.0.tokens?);
        Ok(())
    }
}

/// Arguments by the names that `hostctl plugin schema` shows. A repeated argument is a `Vec`, and a flag a `bool`.
///
/// ```no_run
/// # use hostd_sdk::prelude::*;
/// use hostd_sdk::calls::Named;
///
/// fn audit(ctx: &Context, lines: Vec<String>) -> Result<u64> {
///     ctx.call("log.append", Named::new().with("stream", "audit").with("records", lines))
/// }
/// ```
#[derive(Debug, Default)]
#[must_use]
pub struct Named(Items);

impl Named {
    /// No arguments yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an argument. `None` is the same as leaving it out.
    pub fn with(self, name: &str, value: impl IntoReply) -> Self {
        Self(self.0.with(|out| {
            name.into_reply(out)?;
            value.into_reply(out)
        }))
    }

    /// As [`with`](Self::with), for any type that a record can hold. Some of these cannot be a reply, such as `u8`.
    pub fn with_value(self, name: &str, value: impl Value) -> Self {
        Self(self.0.with(|out| {
            name.into_reply(out)?;
            value.reply(out)
        }))
    }
}

impl CallArguments for Named {
    fn write_arguments(self, out: &mut ReplyBuffer) -> Result<()> {
        out.push_map(self.0.count);
        out.append(self.0.tokens?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rejection;
    use crate::Reply::{self, Array, Bytes, Integer, Map, Nil};

    fn sent(arguments: impl CallArguments) -> Result<Reply> {
        let mut out = ReplyBuffer::new();
        arguments.write_arguments(&mut out)?;
        let mut tokens = out.into_tokens().into_iter();
        let value = Reply::take(&mut tokens);
        assert_eq!(tokens.len(), 0);
        Ok(value)
    }

    fn text(text: &str) -> Reply {
        Reply::Text(text.to_owned())
    }

    #[test]
    fn each_item_of_a_tuple_is_an_argument() {
        assert_eq!(sent(()).unwrap(), Array(vec![]));
        assert_eq!(sent(7).unwrap(), Array(vec![Integer(7)]));
        assert_eq!(sent(vec![7u8]).unwrap(), Array(vec![Bytes(vec![7])]));
        let list = Array(vec![Integer(1), Integer(2)]);
        assert_eq!(sent((vec![1, 2],)).unwrap(), Array(vec![list]));
        assert_eq!(
            sent((&"a".to_owned(), b"b", None::<i64>, "NX", true)).unwrap(),
            Array(vec![
                text("a"),
                Bytes(vec![b'b']),
                Nil,
                text("NX"),
                Integer(1)
            ])
        );
    }

    #[test]
    fn builders_count_their_arguments() {
        let positional = Positional::new().with("a").with_all([1, 2]);
        assert_eq!(sent(positional).unwrap(), sent(("a", 1, 2)).unwrap());
        let named = Named::new().with("a", vec![1]).with_value("b", 2u8);
        let first = (text("a"), Array(vec![Integer(1)]));
        assert_eq!(
            sent(named).unwrap(),
            Map(vec![first, (text("b"), Integer(2))])
        );
    }

    #[test]
    fn an_error_in_an_argument_is_the_result() {
        let arguments = Positional::new().with(Err::<i64, _>(Rejection::not_found("x")));
        assert_eq!(sent(arguments.with(1)).unwrap_err().code(), "not_found");
    }
}
