//! Requests that depend on a plugin's schema: the schema itself, the rows of its tables, and the check of an upgrade.

use std::sync::Arc;

use hostd_gateway::Caller;
use hostd_machine::Fault;
use hostd_protocol::{
    CallError, Candidate, Consistency, FailureCode, RejectionCode, TablePage, TableQuery,
    UpgradeCheck,
};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use super::changes::prepare;
use super::core::query::{off_thread, too_many_long_queries};
use super::core::{Core, TIMEOUT, failure, unreadable};

/// The schema of a running plugin, as JSON, with the correction that a client needs to show its times as dates.
pub(super) async fn schema_text(
    core: &Core,
    plugin: &str,
    consistency: Consistency,
) -> Result<String, CallError> {
    // An unknown plugin may be newer than this node's state.
    let is_known = core.views.latest().tables().schema_named(plugin).is_ok();
    if consistency == Consistency::Linearizable || !is_known {
        let deadline = Instant::now() + TIMEOUT;
        core.replica.read_barrier(deadline).await?;
    }
    #[derive(serde::Serialize)]
    struct Answer<'a> {
        #[serde(flatten)]
        schema: &'a hostd_schema::Schema,
        time_correction_ns: i64,
        keeps_memory: bool,
    }
    let view = core.views.latest();
    let running = view.catalogue().plugin(plugin);
    json(&Answer {
        keeps_memory: running.is_none_or(|it| it.keeps_memory(view.cluster_version())),
        schema: view.tables().schema_named(plugin)?,
        time_correction_ns: view.schema_dates().0,
    })
}

/// A page of a table's rows.
pub(super) async fn table_page(
    core: &Core,
    caller: &Caller,
    query: TableQuery,
) -> Result<TablePage, CallError> {
    use RejectionCode::{NotFound, PermissionDenied};
    let deadline = Instant::now() + TIMEOUT;
    let query = Arc::new(query);
    if query.consistency == Consistency::Stale {
        match read_page(core, caller, &query, deadline).await {
            // The table, or the rule that allows reading it, may be newer than this node's state.
            Err(CallError::Rejected(refused))
                if matches!(refused.code, NotFound | PermissionDenied) => {}
            page => return page,
        }
    }
    core.replica.read_barrier(deadline).await?;
    read_page(core, caller, &query, deadline).await
}

/// Reads a page as a long query, because even a page of one row can be megabytes from the disk.
async fn read_page(
    core: &Core,
    caller: &Caller,
    query: &Arc<TableQuery>,
    deadline: Instant,
) -> Result<TablePage, CallError> {
    core.gate.refuse_while_quarantined()?;
    let turn = timeout_at(deadline, core.lanes.long.take(caller.key()));
    let turn = turn.await.map_err(|_| too_many_long_queries())?;
    core.check_credential(caller)?;
    let view = core.views.latest();
    let (identity, query) = (Arc::clone(&caller.identity), Arc::clone(query));
    let read = move || {
        let _turn = turn;
        Ok(view
            .tables()
            .table_page(&identity, &query)
            .map_err(unreadable_state)??)
    };
    off_thread(read).await
}

/// Compares a version's schema with those of the running version and of the stored rows. While the version is
/// compiled, the error is [`StillCompiling`](hostd_protocol::cause::FailureCause::StillCompiling).
pub(super) async fn check_upgrade(
    core: &Core,
    principal: &str,
    candidate: Candidate,
    deadline: Instant,
) -> Result<UpgradeCheck, CallError> {
    let digest = match candidate {
        Candidate::Stored(digest) => {
            prepare(core, principal, digest, deadline).await?;
            digest
        }
        Candidate::Component(component) => {
            core.replica.compile(&component).await?;
            *blake3::hash(&component).as_bytes()
        }
    };
    let plugin = core.replica.compiled_plugin(digest).await?;
    let view = core.views.latest();
    let report = view
        .plugins()
        .check_upgrade(&plugin)
        .map_err(unreadable_state)?;
    let next = plugin.schema();
    let schemas = view
        .catalogue()
        .schema(&next.name)
        .into_iter()
        .chain([next]);
    let tables = schemas.flat_map(|schema| &schema.tables);
    let mut tables: Vec<String> = tables.map(|table| table.name.clone()).collect();
    tables.sort();
    tables.dedup();
    Ok(UpgradeCheck {
        plugin: next.name.clone(),
        version: next.version.clone(),
        tables,
        report: json(&report)?,
    })
}

fn json(document: &impl Serialize) -> Result<String, CallError> {
    serde_json::to_string(document).map_err(|error| failure(FailureCode::Fault, &error.to_string()))
}

fn unreadable_state(fault: Fault) -> CallError {
    unreadable(fault, "the state cannot be read")
}
