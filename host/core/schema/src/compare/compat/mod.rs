//! Checks *conversions*, by which components from before 0.8 migrate between schema versions. Stored
//! logs contain such upgrades, and their replay must accept and refuse the same ones.

mod conversions;
mod once;

pub use once::{Declarations, Once, OtherConversion, Past};
