//! What operators look at and repair: rows of tables, their history, the log, the backup, plugins' logs and settings, timers and the outbox.
//! Each answer has the JSON that `hostctl -o json` prints.

mod backup;
mod data;
mod outbox;
mod parameters;
mod past;
mod plugin_logs;
mod rows;
mod settings;
mod timers;
mod traces;

use super::route::Route;
use super::{cluster, policy, schemas, whoami};
use crate::Service;

/// The routes of all operations.
pub(super) fn routes<S: Service>() -> impl Iterator<Item = Route<S>> {
    [
        backup::routes(),
        cluster::routes(),
        data::routes(),
        outbox::routes(),
        past::routes(),
        plugin_logs::routes(),
        policy::routes(),
        rows::routes(),
        schemas::routes(),
        settings::routes(),
        timers::routes(),
        traces::routes(),
        whoami::routes(),
    ]
    .into_iter()
    .flatten()
}
