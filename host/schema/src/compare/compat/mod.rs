//! Checks *conversions*, by which components from before 0.8 migrate between schema versions. Old
//! logs have the results.

mod conversions;
mod once;

pub use once::{Declarations, Once, OtherConversion, Past};
