//! `hostctl plugin cancel`: ends a migration or an index build.

use hostd_client::Client;
use hostd_protocol::PluginInfo;
use serde_json::json;

use super::find;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin cancel votes

The version that runs goes on with all of its data. Writes that waited continue, and timers that became due meanwhile fire. \
What the migration has written is deleted in the background. If the new version has taken over already, hostctl ends with 4.")]
pub(crate) struct Cancel {
    /// Name of the plugin
    name: String,
}

pub(super) async fn run(global: &Global, client: &Client, cancel: Cancel) -> Result<(), Exit> {
    migration(global, client, &find(client, &cancel.name).await?).await
}

/// Cancels a plugin's migration, and prints the result.
pub(super) async fn migration(
    global: &Global,
    client: &Client,
    plugin: &PluginInfo,
) -> Result<(), Exit> {
    let name = &plugin.name;
    let cancelled = client.cancel_migration(name).await?;
    let version = plugin
        .description
        .as_ref()
        .map_or("", |running| &running.version);
    match global.output {
        Format::Json => output::json(
            &json!({"result": "cancelled", "plugin": name, "version": version, "cancelled": cancelled}),
        )?,
        Format::Text => output::line(&format!(
            "cancelled: the migration to {cancelled}; {name} {version} goes on"
        ))?,
    }
    Ok(())
}
