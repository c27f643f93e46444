//! The forms in which a command can give keys and ranges.

use core::ops::{
    Bound, Range, RangeBounds, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive,
};

use super::key::{write_bytes, write_checked, write_text};
use super::{KeyField, ListOf};
use crate::Key;

/// What can be looked up where a table has the type `F`: a value or a reference, `&str` for `String`, `&[u8]` for bytes,
/// a plain value for an `Option`, and a tuple of these for a primary key of several fields.
#[diagnostic::on_unimplemented(message = "the table has `{F}` here, not `{Self}`")]
pub trait Lookup<F> {
    /// Appends the encoding that the same value has as an `F`.
    fn write_lookup(&self, out: &mut Vec<u8>);
}

macro_rules! lookup {
    ([$($generics:tt)*] $given:ty => $field:ty, $write:expr) => {
        impl<$($generics)*> Lookup<$field> for $given {
            fn write_lookup(&self, out: &mut Vec<u8>) {
                $write(self, out);
            }
        }

        impl<$($generics)*> Lookup<Option<$field>> for $given {
            fn write_lookup(&self, out: &mut Vec<u8>) {
                $write(self, out);
            }
        }
    };
}

lookup!([F: KeyField] F => F, write_checked::<F>);
lookup!([F: KeyField] &F => F, write_checked::<F>);
lookup!([] &str => String, write_text);
lookup!([] &[u8] => Vec<u8>, write_bytes);
lookup!([] &[u8] => Key, write_bytes);
lookup!([] &Key => Vec<u8>, write_bytes);

macro_rules! tuple {
    ($($field:ident $given:ident $place:tt),*) => {
        impl<$($field, $given: Lookup<$field>),*> Lookup<($($field,)*)> for ($($given,)*) {
            fn write_lookup(&self, out: &mut Vec<u8>) {
                $(self.$place.write_lookup(out);)*
            }
        }

        impl<$($field, $given: Lookup<$field>),*> Lookup<($($field,)*)> for &($($given,)*) {
            fn write_lookup(&self, out: &mut Vec<u8>) {
                $(self.$place.write_lookup(out);)*
            }
        }
    };
}

tuple!(A P 0, B Q 1);
tuple!(A P 0, B Q 1, C R 2);
tuple!(A P 0, B Q 1, C R 2, D S 3);
tuple!(A P 0, B Q 1, C R 2, D S 3, E T 4);
tuple!(A P 0, B Q 1, C R 2, D S 3, E T 4, F U 5);

/// A range of a field of the type `F`: `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..` or a pair of [`Bound`]s.
// With `RangeBounds`, the compiler could not infer the type of `&a..&b` or `..`.
#[diagnostic::on_unimplemented(message = "`{Self}` is not a range of `{F}`")]
pub trait Bounds<F> {
    /// The type of its ends.
    type End: Lookup<F>;

    /// Its start and its end.
    fn ends(&self) -> (Bound<&Self::End>, Bound<&Self::End>);
}

macro_rules! bounds {
    ($($range:ty),*) => {$(
        impl<F, Q: Lookup<F>> Bounds<F> for $range {
            type End = Q;

            fn ends(&self) -> (Bound<&Q>, Bound<&Q>) {
                (self.start_bound(), self.end_bound())
            }
        }
    )*};
}

bounds!(Range<Q>, RangeInclusive<Q>, RangeFrom<Q>);
bounds!(RangeTo<Q>, RangeToInclusive<Q>, (Bound<Q>, Bound<Q>));

impl<F: KeyField> Bounds<F> for RangeFull {
    type End = F;

    fn ends(&self) -> (Bound<&F>, Bound<&F>) {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

/// The types of the fields that a query can still narrow, as nested pairs: `(String, (Time, ()))`.
#[diagnostic::on_unimplemented(
    message = "this query has no further field to narrow",
    note = "each `eq` takes one field of the key or the index, and nothing can be narrowed after `range`"
)]
pub trait Fields {
    /// The next field.
    type First;
    /// The fields after it.
    type Rest;
}

impl<First, Rest> Fields for (First, Rest) {
    type First = First;
    type Rest = Rest;
}

/// The [`Fields`] of an index over a list.
#[diagnostic::on_unimplemented(
    message = "`containing` needs an index over a list, and stands before `range` and `starting_with`"
)]
pub trait HasList {
    /// The type of the list's items.
    type Item;
}

impl<T> HasList for ListOf<T> {
    type Item = T;
}

impl<First, Rest: HasList> HasList for (First, Rest) {
    type Item = Rest::Item;
}
