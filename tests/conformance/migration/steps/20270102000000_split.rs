//! Splits `users` into `members` and `phones`, and converts a job and a counter.

use hostd_sdk::{Migration, Record};

#[derive(Record)]
struct User {
    id: u64,
    name: String,
    phone: Option<String>,
}

#[derive(Record)]
struct Member {
    login: String,
    token: String,
}

#[derive(Record)]
struct Phone {
    id: u64,
    phone: String,
}

#[derive(Record)]
struct Title {
    title: String,
}

#[derive(Record)]
struct Text {
    text: String,
}

#[derive(Record)]
struct OldJob {
    state: String,
}

#[derive(Record)]
struct Job {
    state: u32,
}

#[derive(Record)]
struct Counter {
    value: i64,
}

pub(crate) fn functions(step: &mut Migration) {
    step.up("members", |row: User| {
        let (login, token) = (row.name, rand::random::<u64>().to_string());
        Ok(Some(Member { login, token }))
    });
    step.fill("phones", |User { id, phone, .. }| Ok(Vec::from_iter(phone.map(|phone| Phone { id, phone }))));
    step.up("tickets", |row: Title| Ok(Some(Text { text: row.title.to_uppercase() })));
    step.up("job/own", |row: OldJob| Ok(Some(Job { state: row.state.len() as u32 })));
    step.up("counter/walked", |row: Counter| Ok(Some(Counter { value: row.value + 1 })));
}
