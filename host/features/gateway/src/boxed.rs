//! Puts the future of a request on the heap. It must not know the protocols.

use std::pin::Pin;

/// `Box::pin` makes a future on the stack and copies all of its kilobytes. This allocates first, so the compiler writes only
/// the captured values, and writes them in place.
#[inline]
pub(crate) fn in_place<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::into_pin(Box::write(Box::new_uninit(), make()))
}
