//! The names of timers for people, with the keys of jobs as their plugins wrote them.
//!
//! It must not know: the state.

use hostd_protocol::timers::{job_name, job_of, name};
use hostd_schema::{Dates, Schema};
use serde_json::Value;

/// The name of a timer, and the key as typed JSON if it is a job's whose type the schema declares.
pub fn name_and_key(schema: Option<&Schema>, id: &[u8], dates: Dates) -> (String, Option<Value>) {
    let typed = || {
        let ((kind, key), schema) = (job_of(id)?, schema?);
        let (json, parts) = schema.job_key(schema.job_named(kind)?, key, dates).ok()?;
        Some((job_name(kind, &parts), Some(json)))
    };
    typed().unwrap_or_else(|| (name(id), None))
}
