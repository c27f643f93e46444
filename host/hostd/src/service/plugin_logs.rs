//! The request for a plugin's output and failures.

use hostd_protocol::plugin_logs::LogsQuery;
use hostd_protocol::text::shortened;
use hostd_protocol::{CallError, Rejection, RejectionCode, Response};

use super::core::Core;

pub(super) async fn plugin_logs(core: &Core, query: LogsQuery) -> Result<Response, CallError> {
    // Following goes on while a plugin is removed and installed again.
    let is_followed = query.after.is_some() && hostd_machine::is_name(&query.plugin);
    if !is_followed
        && core
            .views
            .latest()
            .catalogue()
            .schema(&query.plugin)
            .is_none()
    {
        let name = shortened(&query.plugin, 64);
        let message = format!("no installed plugin is named '{name}'; see `hostctl plugin list`");
        return Err(Rejection::new(RejectionCode::NotFound, message).into());
    }
    let logs = core.replica.plugin_logs(query).await?;
    Ok(Response::PluginLogs(Box::new(logs)))
}
