//! The plugin's schema: the types of its commands and data.
//!
//! The macros derive it. Only a type that implements [`IntoReply`](crate::IntoReply), [`Argument`](crate::Argument) or a
//! trait of the [state](crate::state) by hand has to describe itself; if it does not, its type is [`Type::Any`].

mod types;

pub use types::{Field, Type, Types, Variant};
