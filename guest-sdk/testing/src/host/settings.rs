//! The settings of plugins, as an operator sees and changes them.

use hostd_protocol::settings::{SettingInfo, SettingValue, SettingsChange};
use hostd_protocol::{Command, Outcome, Rejection};

use super::{Host, IN_MEMORY};

impl Host {
    /// Sets settings of the plugin under test, all or none. The values are written as for `hostctl plugin settings`.
    pub fn set_settings(&mut self, values: &[(&str, &str)]) -> Outcome {
        let value = |&(name, text): &(&str, &str)| (name.into(), SettingValue::Text(text.into()));
        self.change_settings(None, values.iter().map(value).collect())
    }

    /// Sets and resets settings of a plugin, all or none. `None` is the plugin under test.
    pub fn change_settings(
        &mut self,
        plugin: Option<&str>,
        values: Vec<(String, SettingValue)>,
    ) -> Outcome {
        let plugin = plugin.unwrap_or(&self.plugin).to_owned();
        self.apply(Command::Settings {
            principal: "test".into(),
            change: Box::new(SettingsChange { plugin, values }),
        })
    }

    /// The settings of a plugin. `None` is the plugin under test.
    ///
    /// # Errors
    /// If no plugin has this name.
    pub fn settings(&self, plugin: Option<&str>) -> Result<Vec<SettingInfo>, Rejection> {
        let settings = self
            .view()
            .settings()
            .of_plugin(plugin.unwrap_or(&self.plugin));
        settings.expect(IN_MEMORY)
    }
}
