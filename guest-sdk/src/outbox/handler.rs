//! Names a method with `#[response]`, and gives it the end of a request.

use core::fmt;
use core::marker::PhantomData;

use super::{Response, Undelivered};
use crate::{Rejection, Result, Value, bindings};

/// A method with [`#[response]`](macro@crate::response) whose context is of type `C`. The macro makes a constant of it:
/// `Self::CHARGED` for `fn charged`.
pub struct Handler<C> {
    pub(super) name: &'static str,
    context: PhantomData<fn(C)>,
}

impl<C> Handler<C> {
    #[doc(hidden)]
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            context: PhantomData,
        }
    }
}

impl<C> Clone for Handler<C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for Handler<C> {}

impl<C> fmt::Debug for Handler<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Handler({})", self.name)
    }
}

/// A value that a handler gets as `C`: a `C` itself, `str` for a `String`, and `[u8]` for a `Vec<u8>`.
#[diagnostic::on_unimplemented(
    message = "the handler takes `{C}`, not `{Self}`",
    note = "pass a reference to what the method with #[response] takes after `ctx`, or `&()` if it takes only the response"
)]
pub trait AsContext<C> {
    /// The value encoding of the `C`.
    #[doc(hidden)]
    fn to_context(&self) -> Vec<u8>;
}

impl<C: Value> AsContext<C> for C {
    fn to_context(&self) -> Vec<u8> {
        self.to_bytes()
    }
}

impl AsContext<String> for str {
    fn to_context(&self) -> Vec<u8> {
        self.as_bytes().to_vec()
    }
}

impl AsContext<Vec<u8>> for [u8] {
    fn to_context(&self) -> Vec<u8> {
        self.to_vec()
    }
}

/// The return types of a method with `#[response]`.
#[diagnostic::on_unimplemented(
    message = "a method with #[response] cannot return `{Self}`",
    note = "return nothing or `Result<()>`: no client waits for a reply"
)]
pub trait HandlerResult {
    /// Its outcome.
    fn into_outcome(self) -> Result<()>;
}

impl HandlerResult for () {
    fn into_outcome(self) -> Result<()> {
        Ok(())
    }
}

impl<E: Into<Rejection>> HandlerResult for Result<(), E> {
    fn into_outcome(self) -> Result<()> {
        self.map_err(Into::into)
    }
}

/// A request that has ended, as the export `respond` gets it.
#[derive(Debug)]
pub struct Ended {
    pub(crate) handler: String,
    pub(crate) context: Vec<u8>,
    pub(crate) outcome: Result<bindings::Response, bindings::Undelivered>,
}

impl Ended {
    /// Whether it is for this handler.
    pub fn is_for<C>(&self, handler: Handler<C>) -> bool {
        self.handler == handler.name
    }

    /// Runs its handler.
    pub fn run<C: Value, R: HandlerResult>(
        self,
        _: Handler<C>,
        method: impl FnOnce(C, Result<Response, Undelivered>) -> R,
    ) -> Result<()> {
        let context = C::decode(&self.context).ok_or_else(|| self.bad_context())?;
        method(context, self.outcome.map(Response).map_err(Undelivered)).into_outcome()
    }

    #[cold]
    fn bad_context(&self) -> Rejection {
        let message = format!(
            "the handler '{}' cannot read the context of this request; install a version in which it takes the earlier \
             type, then retry the request",
            self.handler
        );
        Rejection::new("bad_context", message)
    }

    /// The rejection for a request whose handler this version of the plugin does not have.
    #[cold]
    pub fn unknown(&self) -> Rejection {
        let message = format!(
            "no method with #[response] has the name '{}'; install a version that has it, then retry the request",
            self.handler
        );
        Rejection::new("unknown_handler", message)
    }
}
