//! Requests about the settings of plugins.

use hostd_protocol::settings::{CHANGE_BYTES_MAX, SettingsChange};
use hostd_protocol::{CallError, Command, FailureCode, Response};

use super::core::query::off_thread;
use super::core::{Core, failure, unreadable};

pub(super) async fn plugin_settings(core: &Core, plugin: String) -> Result<Response, CallError> {
    let view = core.current_view().await?;
    off_thread(move || {
        let settings = view.settings().of_plugin(&plugin);
        let settings =
            settings.map_err(|fault| unreadable(fault, "the settings cannot be read"))?;
        Ok(Response::Settings(settings?))
    })
    .await
}

pub(super) async fn change_settings(
    core: &Core,
    principal: &str,
    change: Box<SettingsChange>,
) -> Result<Response, CallError> {
    if change.size_bytes() > CHANGE_BYTES_MAX {
        let message = "a change of settings has at most 1 MiB; keep large data in a table";
        return Err(failure(FailureCode::TooLarge, message));
    }
    let principal = principal.to_owned();
    let command = Command::Settings { principal, change };
    core.run_command(command).await?;
    Ok(Response::Done)
}
