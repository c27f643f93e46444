//! The settings of plugins. They are for admins.

use hostd_protocol::settings::{SettingInfo, SettingValue, SettingsChange};
use hostd_protocol::{CallError, Request, Response};

use crate::client::Client;
use crate::failure;

impl Client {
    /// The settings of a plugin, with their types, values and defaults. Secret values are left out.
    pub async fn settings(&self, plugin: &str) -> Result<Vec<SettingInfo>, CallError> {
        let plugin = plugin.to_owned();
        match self.ask(Request::Settings { plugin }).await? {
            Response::Settings(settings) => Ok(settings),
            _ => Err(failure::unexpected()),
        }
    }

    /// Sets and resets settings of a plugin with one log entry. If one name or value is wrong, nothing changes.
    ///
    /// The change is sent once, because a second attempt could undo somebody else's. After a timeout, [`Client::settings`]
    /// shows whether it has taken effect.
    pub async fn change_settings<N: Into<String>>(
        &self,
        plugin: &str,
        values: impl IntoIterator<Item = (N, SettingValue)>,
    ) -> Result<(), CallError> {
        let change = Box::new(SettingsChange {
            plugin: plugin.to_owned(),
            values: (values.into_iter())
                .map(|(name, value)| (name.into(), value))
                .collect(),
        });
        self.ask(Request::ChangeSettings(change)).await.map(drop)
    }
}
