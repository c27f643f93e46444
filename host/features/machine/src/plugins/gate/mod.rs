//! A migration takes over only if the new version's invariants hold on its result.
//!
//! Invariants may take any time, so they do not run while the log is applied. A migration that has converted all rows waits.
//! The leader checks one view (`reads`), and logs the verdict (`migrations::commands`). Writes after that view are
//! converted, but not checked.
//!
//! It must not know: which node leads, and how rows are converted.

pub(crate) mod reads;
