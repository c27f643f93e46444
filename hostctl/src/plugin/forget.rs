//! `hostctl plugin forget`: deletes a version that the cluster keeps for a rollback.

use hostd_protocol::PluginChange;

use super::{connect_with_long_timeout, find, version_of};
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

pub(super) async fn run(global: &Global, forget: Forget) -> Result<(), Exit> {
    let client = connect_with_long_timeout(global).await?;
    let done = async {
        let plugin = find(&client, &forget.name).await?;
        let digest = version_of(&plugin, &forget.version)?;
        let plugin = plugin.name;
        client
            .change_plugins(PluginChange::Forget { plugin, digest })
            .await?;
        Ok::<_, Exit>(())
    }
    .await;
    client.close().await;
    done?;
    match global.output {
        Format::Json => output::json(&"OK")?,
        Format::Text => output::line("OK")?,
    }
    Ok(())
}
