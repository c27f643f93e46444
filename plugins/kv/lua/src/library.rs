//! What scripts get from outside: built-in functions and constants, and errors.

use crate::heap::Heap;
use crate::interpreter::{Arguments, Lua};
use crate::value::Value;

/// A table of built-in functions, such as `string`. The first library that an interpreter gets has the global functions.
#[derive(Debug)]
pub struct Library {
    /// Its global name.
    pub name: &'static str,
    /// What it has, by name. At most 256.
    pub items: &'static [(&'static str, Item)],
}

/// A member of a [`Library`].
#[derive(Clone, Copy, Debug)]
pub enum Item {
    /// A function.
    Function(Native),
    /// A number.
    Number(f64),
    /// A string.
    Text(&'static str),
    /// A null pointer.
    Null,
}

/// A built-in function.
#[derive(Clone, Copy, Debug)]
pub enum Native {
    /// Returns one value.
    One(fn(&mut Heap, &[Value]) -> Result<Value>),
    /// Adds any number of results to the last parameter.
    Many(fn(&mut Heap, &[Value], &mut Vec<Value>) -> Result<()>),
    /// As `Many`, for functions that call others.
    Calling(fn(&mut Lua<'_>, Arguments, &mut Vec<Value>) -> Result<()>),
    /// A function of the [`Host`], by its own number.
    Host(u16),
    /// `pcall`.
    Protected,
    /// `xpcall`.
    ProtectedWithHandler,
}

/// The program that runs a script.
pub trait Host {
    /// Runs the function that a library has as [`Native::Host`]. It returns one value or none.
    fn call(
        &mut self,
        function: u16,
        heap: &mut Heap,
        arguments: &[Value],
    ) -> Result<Option<Value>>;

    /// The first seed of `math.random`.
    fn seed(&mut self) -> u32;

    /// What `pcall` returns for this error.
    fn caught(&self, heap: &mut Heap, error: Value) -> Value {
        let _ = heap;
        error
    }
}

/// Why a function did not return.
#[derive(Clone, Debug)]
pub enum Error {
    /// This text, behind the place in the script where the function was called.
    Located(String),
    /// This text alone.
    Plain(String),
    /// An argument is wrong: its place, from 0 on, and why.
    Argument(usize, String),
    /// Any value.
    Thrown(Value),
    /// A text behind the place of the call (1), or of the call around that (2).
    Raised(Value, usize),
    /// Not an error: the coroutine stops here until it is resumed.
    Yield,
}

/// What a built-in function returns.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error with the place of the call in front.
pub fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::Located(message.into()))
}

/// An error for a wrong argument. The first one has place 0.
pub fn wrong<T>(place: usize, message: impl Into<String>) -> Result<T> {
    Err(Error::Argument(place, message.into()))
}
