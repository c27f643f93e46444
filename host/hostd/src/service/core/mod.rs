//! Submits calls, and runs queries.

pub(super) mod advice;
mod deduplicate;
pub(super) mod lanes;
pub(super) mod query;
mod scan;
pub(super) mod sessions;
pub(super) mod shedding;
pub(super) mod submit;
pub(super) mod traces;
