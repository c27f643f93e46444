//! The imports for time.

pub(crate) mod clock;
pub(crate) mod deadlines;
pub(crate) mod zones;
