//! `hostctl plugin remove`: removes a plugin, with or without its state.

use hostd_protocol::PluginChange;

use super::connect_with_long_timeout;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --purge the cluster keeps the state, and the plugin has it again once it is installed again. Timers that \
were due in between do not run.")]
pub(crate) struct Remove {
    /// Name of the plugin
    name: String,
    /// Delete its state and its kept versions too; this cannot be undone
    #[arg(long)]
    purge: bool,
}

pub(super) async fn run(global: &Global, remove: Remove) -> Result<(), Exit> {
    let client = connect_with_long_timeout(global).await?;
    let known = client
        .plugins()
        .await
        .is_ok_and(|(plugins, _)| plugins.iter().any(|plugin| plugin.name == remove.name));
    let change = PluginChange::Remove {
        plugin: remove.name.clone(),
        purge: remove.purge,
    };
    let removed = client.change_plugins(change).await;
    client.close().await;
    removed?;
    if !known {
        // Not an error: a removal may be repeated.
        let name = remove.name;
        output::note(&format!("no plugin is named '{name}'; nothing to do"));
    }
    match global.output {
        Format::Json => output::json(&"OK")?,
        Format::Text => output::line("OK")?,
    }
    Ok(())
}
