//! Requests about time zones.

use hostd_protocol::zones::ZoneData;
use hostd_protocol::{CallError, Command, Rejection, RejectionCode, Reply, Response};

use super::core::{Core, unreadable};

pub(super) async fn zones_version(core: &Core) -> Result<Response, CallError> {
    let version = core.current_view().await?.zones().version();
    let version = version.map_err(|fault| unreadable(fault, "the time zones cannot be read"))?;
    Ok(Response::Reply(version.map_or(Reply::Nil, Reply::Text)))
}

pub(super) async fn update_zones(
    core: &Core,
    principal: &str,
    data: Box<ZoneData>,
) -> Result<Response, CallError> {
    // Also here, so that what is too large or damaged stays out of the log.
    hostd_schema::check_zones(&data)
        .map_err(|problem| Rejection::new(RejectionCode::InvalidArgument, problem))?;
    let principal = Some(principal.to_owned());
    let command = Command::Zones { principal, data };
    core.run_command(command).await?;
    Ok(Response::Done)
}
