//! Checks writes of borrowed values.
//!
//! `Borrow` lets a slice stand for an array, but a slice can have another length.

use core::any::type_name;
use core::borrow::Borrow;
use std::borrow::Cow;

use super::{EncodeValue, StateValue};

/// Whether `Q` may be a slice that stands for an array `T`. Known at compile time, so other types cost no fuel.
const fn may_differ<T, Q: ?Sized>() -> bool {
    align_of::<T>() == 1 && size_of::<&Q>() > size_of::<&T>()
}

/// The bytes to store for a value of type `T`. Panics if they cannot be read as one.
pub(super) fn stored<T, Q>(value: &Q) -> Cow<'_, [u8]>
where
    T: StateValue + Borrow<Q>,
    Q: EncodeValue + ?Sized,
{
    let bytes = value.to_stored();
    if may_differ::<T, Q>() && T::from_stored(bytes.to_vec()).is_none() {
        refuse::<T, Q>();
    }
    bytes
}

#[cold]
fn refuse<T, Q: ?Sized>() -> ! {
    let (owned, borrowed) = (type_name::<T>(), type_name::<Q>());
    panic!("this {borrowed} cannot be read back as {owned}; pass a &{owned}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_that_are_read_back_pass() {
        assert_eq!(stored::<[u8; 2], [u8]>(&[1, 2]).as_ref(), [1, 2]);
    }

    #[test]
    #[should_panic(expected = "pass a &[u8; 2]")]
    fn a_slice_of_another_length_is_refused_as_a_value() {
        stored::<[u8; 2], [u8]>(&[1, 2, 3]);
    }
}
