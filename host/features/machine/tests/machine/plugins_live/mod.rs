//! Plugins are uploaded, activated, migrated, rolled back and removed. A node that was away reaches the same state.

pub(crate) mod accounting;
pub(crate) mod cluster;
pub(crate) mod deploys;
pub(crate) mod settings;
pub(crate) mod sites;
pub(crate) mod steps;
pub(crate) mod stock;

mod backends;
mod bulk;
mod calls;
mod databases;
mod deliveries;
mod encoded_replies;
mod failed_timers;
mod guards;
mod indexes;
mod jobs;
mod logins;
mod migrations;
mod outbox;
mod quotas;
mod relations;
mod request_ids;
mod rollbacks;
mod schedules;
mod schemas;
mod shared_buffer;
mod skips;
mod tables;
mod time;
mod turns;
mod uploads;
mod verdicts;
mod versions;
mod wasi;
