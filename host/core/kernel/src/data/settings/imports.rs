//! The import `wit/settings.wit`: the values of the plugin's settings.

use hostd_protocol::text::shortened;
use hostd_store::Writes;

use crate::data::settings;
use crate::sandbox::errors::trapped;
use crate::sandbox::host::{Interface, charge, charge_bytes};

pub(crate) fn add(interface: &mut Interface<'_>) -> wasmtime::Result<()> {
    interface.func_wrap("get", |mut store, (name,): (String,)| {
        charge(&mut store, name.len())?;
        let host = store.data();
        let (task, _) = host.scope.readable()?;
        let Some(setting) = host.settings.get(&name) else {
            let name = shortened(&name, 64);
            let name = name.escape_default();
            let message =
                format!("the plugin reads the setting `{name}`, which it does not declare");
            return Err(trapped(&message).into());
        };
        let staged = if task.migrating {
            settings::staged::writes(&task.layers, &task.plugin_name)?
        } else {
            Writes::new()
        };
        let value = settings::value(&task.layers, &staged, &task.plugin_name, setting)?;
        charge_bytes(&mut store, value.len())?;
        Ok((value,))
    })
}
