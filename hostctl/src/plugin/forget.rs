//! `hostctl plugin forget`: deletes a version that the cluster keeps for a rollback.

use hostd_client::Client;
use hostd_protocol::PluginChange;

use super::{find, version_of};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
pub(crate) struct Forget {
    /// Name of the plugin
    name: String,
    /// A version, or the first digits of its digest
    version: String,
}

pub(super) async fn run(global: &Global, client: &Client, forget: Forget) -> Result<(), Exit> {
    let plugin = find(client, &forget.name).await?;
    let digest = version_of(&plugin, &forget.version)?;
    let plugin = plugin.name;
    let change = PluginChange::Forget { plugin, digest };
    client.change_plugins(change).await?;
    match global.output {
        Format::Json => output::json(&"OK")?,
        Format::Text => output::line("OK")?,
    }
    Ok(())
}
