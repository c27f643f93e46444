//! Plugins are uploaded, activated, migrated, rolled back and removed. A node that was away reaches the same state.

mod cluster;

mod databases;
mod failed_timers;
mod migrations;
mod quotas;
mod schemas;
mod time;
mod uploads;
mod versions;
mod wasi;
