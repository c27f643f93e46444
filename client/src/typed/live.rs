//! A live query with a typed reply.

use std::marker::PhantomData;

use hostd_protocol::Outcome;

use super::{Decode, Error};

/// A live query with replies of the type `T`, and errors of the type `E`. It continues after breaks as an untyped
/// [`Live`](crate::Live) does, and is cancelled when it is dropped.
#[derive(Debug)]
pub struct Live<T, E = Error> {
    untyped: crate::Live,
    types: PhantomData<fn() -> (T, E)>,
}

impl<T: Decode, E: From<Error>> Live<T, E> {
    pub(super) fn new(untyped: crate::Live) -> Self {
        Self {
            untyped,
            types: PhantomData,
        }
    }

    /// Returns the newest result, as soon as it differs from the last one. The inner result is what a call would return, and
    /// the query goes on after its error. Dropping the future loses nothing.
    ///
    /// # Errors
    /// The outer error ends the query: see [`Live::next`](crate::Live::next).
    pub async fn next(&mut self) -> Result<Result<T, E>, E> {
        let outcome = self.untyped.next().await.map_err(Error::Call)?;
        Ok(Self::decode(outcome))
    }

    /// As [`next`](Self::next), but returns `None` instead of waiting.
    pub fn try_next(&mut self) -> Result<Option<Result<T, E>>, E> {
        let outcome = self.untyped.try_next().map_err(Error::Call)?;
        Ok(outcome.map(Self::decode))
    }

    /// A log index at which the last returned result was true: see [`Live::revision`](crate::Live::revision).
    pub fn revision(&self) -> Option<u64> {
        self.untyped.revision()
    }

    fn decode(outcome: Outcome) -> Result<T, E> {
        let reply = outcome.map_err(|rejection| Error::Call(rejection.into()))?;
        Ok(T::decode(reply.into()).map_err(Error::Mismatch)?)
    }
}

impl<T, E> From<Live<T, E>> for crate::Live {
    fn from(typed: Live<T, E>) -> Self {
        typed.untyped
    }
}
