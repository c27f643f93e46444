//! The settings of a plugin, as operators see them.

use hostd_kernel::data::settings::{self, Stored};
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::Rejection;
use hostd_protocol::settings::SettingInfo;
use hostd_schema::{Setting, SettingType};
use hostd_store::Layers;

use crate::Fault;

/// Reads the settings of plugins.
pub struct SettingsReader<'a> {
    pub(crate) catalogue: &'a Catalogue,
    pub(crate) layers: &'a Layers,
    pub(crate) dates: hostd_schema::Dates,
}

impl SettingsReader<'_> {
    /// The settings that a plugin declares, and then the values that are kept for other versions. No secret is in them.
    pub fn of_plugin(&self, plugin: &str) -> Result<Result<Vec<SettingInfo>, Rejection>, Fault> {
        if let Err(rejection) = self.catalogue.require(plugin) {
            return Ok(Err(rejection));
        }
        let running = self.catalogue.get(plugin);
        let declared = running.map_or(&[][..], |it| it.plugin.settings.all());
        let mut stored = settings::stored(self.layers, plugin)?;
        let mut all = Vec::new();
        for setting in declared {
            let position = stored.iter().position(|(name, _)| *name == setting.name);
            let set = position.map(|position| stored.remove(position).1);
            all.push(self.declared_setting(setting, set));
        }
        for (name, set) in stored {
            let ty = set.ty()?;
            all.push(SettingInfo {
                name,
                type_name: ty.name(),
                summary: String::new(),
                // The version that declared it last may have made it secret after it was set.
                value: None,
                default: None,
                changed: Some((set.principal, self.dates.date(set.time))),
                is_declared: false,
            });
        }
        Ok(Ok(all))
    }

    fn declared_setting(&self, setting: &Setting, set: Option<Stored>) -> SettingInfo {
        let is_secret = setting.secret || set.as_ref().is_some_and(|set| set.is_secret);
        let shown = |bytes: &[u8]| json(&setting.ty, bytes).filter(|_| !is_secret);
        SettingInfo {
            name: setting.name.clone(),
            type_name: setting.ty.name(),
            summary: setting.summary.clone(),
            value: shown(
                set.as_ref()
                    .map_or(&setting.default[..], |set| &set.value[..]),
            ),
            default: shown(&setting.default),
            changed: set.map(|set| (set.principal, self.dates.date(set.time))),
            is_declared: true,
        }
    }
}

fn json(ty: &SettingType, bytes: &[u8]) -> Option<String> {
    ty.json(bytes).ok().map(|json| json.to_string())
}
