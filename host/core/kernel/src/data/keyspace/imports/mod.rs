//! The imports for a plugin's keys and databases.

pub(crate) mod databases;
pub(crate) mod state;
