//! Moves the waiting jobs of schema version 1 from their map into the table.

use hostd_sdk::{Migration, Record};

#[derive(Record)]
struct Waiting {
    key: (String, u64),
    value: Vec<u8>,
}

#[derive(Record)]
struct Job {
    id: u64,
    queue: String,
    receipt: Option<i64>,
    body: Vec<u8>,
}

pub(crate) fn functions(step: &mut Migration) {
    step.fill("jobs", |row: Waiting| {
        let ((queue, id), body) = (row.key, row.value);
        Ok(vec![Job { id, queue, receipt: None, body }])
    });
}
