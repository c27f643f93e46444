//! Sets and resets the settings of a plugin for an operator.

use std::collections::BTreeSet;

use hostd_kernel::data::settings::{self, Stored};
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_kernel::plugins::migrations::Migrations;
use hostd_kernel::state::context::Context;
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::text::shortened;
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply};
use hostd_store::{Writes, encode};

use crate::Fault;

/// Changes the rows of settings.
pub(crate) struct Settings<'a> {
    cx: Context<'a>,
    catalogue: &'a Catalogue,
    migrations: &'a Migrations,
}

impl<'a> Settings<'a> {
    pub(crate) fn new(
        cx: Context<'a>,
        catalogue: &'a Catalogue,
        migrations: &'a Migrations,
    ) -> Self {
        Self {
            cx,
            catalogue,
            migrations,
        }
    }

    /// Applies all values of a change, or none if one is refused.
    #[hostd_planted::site("half-settings")]
    pub(crate) fn change_settings(
        &mut self,
        principal: &str,
        SettingsChange { plugin, values }: &SettingsChange,
    ) -> Result<Outcome, Fault> {
        if let Err(rejection) = self.catalogue.require(plugin) {
            return Ok(Err(rejection));
        }
        let (mut writes, mut named) = (Writes::new(), BTreeSet::new());
        for (name, value) in values {
            let key = settings::key(plugin, name);
            // Also a value that the running version does not declare can be removed.
            let is_removal = *value == SettingValue::Default && self.cx.layers.get(&key)?.is_some();
            let row = if !named.insert(name) {
                Err(format!("`{name}` is named twice"))
            } else if is_removal {
                Ok(None)
            } else {
                self.setting_row(principal, plugin, name, value)
            };
            match row {
                Ok(row) => {
                    writes.insert(key, row.map(|row| encode(&row).into()));
                }
                Err(problem) => return Ok(Err(refusal(plugin, &problem))),
            }
        }
        let revision = self.cx.moment.revision;
        self.cx.layers.merge(writes, revision)?;
        // The takeover must not undo this change.
        if let Some(mut staged) = settings::staged::of(self.cx.layers, plugin)? {
            staged.rows.retain(|name, _| !named.contains(name));
            settings::staged::stage(self.cx.layers, plugin, staged, revision)?;
        }
        Ok(Ok(Reply::Ok))
    }

    /// The row for a value, which is none for the default. The error never quotes the value.
    fn setting_row(
        &self,
        principal: &str,
        plugin: &str,
        name: &str,
        value: &SettingValue,
    ) -> Result<Option<Stored>, String> {
        let Some(installed) = self.catalogue.get(plugin) else {
            return Err(format!(
                "'{plugin}' is removed, so its values can only be reset"
            ));
        };
        let Some(setting) = installed.plugin.settings.get(name) else {
            let name = shortened(name, 64);
            return Err(format!(
                "'{plugin}' has no setting `{}`",
                name.escape_default()
            ));
        };
        let encoded = setting.encode(value, self.cx.cluster_version);
        let Some(bytes) = encoded.map_err(|it| it.to_string())? else {
            return Ok(None);
        };
        // The next version can read settings while it migrates.
        if let Some(moving) = self.migrations.get(&installed.id)
            && let Some(next) = moving.plugin.settings.get(name)
            && !next.ty.reads(&bytes, &setting.ty)
        {
            return Err(format!(
                "'{plugin}' is being migrated to version {}, where `{name}` is {} and does not hold this value",
                moving.plugin.description().version,
                next.ty.name()
            ));
        }
        Ok(Some(Stored::new(
            setting,
            bytes,
            principal,
            self.cx.moment.now,
        )))
    }
}

fn refusal(plugin: &str, problem: &str) -> Rejection {
    let message =
        format!("{problem}, so nothing was changed; see `hostctl plugin settings {plugin}`");
    Rejection::new(RejectionCode::InvalidArgument, message)
}
