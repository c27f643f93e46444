//! Merges `archive` into `tickets`.

use hostd_sdk::{Migration, Record};

#[derive(Record)]
struct Archived {
    id: u64,
    title: String,
}

#[derive(Record)]
struct Ticket {
    id: u64,
    title: String,
    text: String,
}

pub(crate) fn functions(step: &mut Migration) {
    step.fill("tickets", |Archived { id, title }| {
        let text = String::new();
        Ok(vec![Ticket { id, title, text }])
    });
}
