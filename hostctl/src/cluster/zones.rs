//! `hostctl zones`: shows and updates the rules of time zones. It must not know what uses them.

use std::path::PathBuf;

use hostd_client::Client;
use hostd_data::zones::{missing_names, read};
use hostd_schema::{bundled_zones, bundled_zones_version};
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl zones show
  hostctl zones update
  hostctl zones update /usr/share/zoneinfo

Schedules and plugins use the rules in the cluster's state, never those of a node's system. A cluster gets them with the \
first plugin that needs them.")]
pub(crate) enum Command {
    /// Show which release of the IANA time zone database the cluster has
    Show,
    /// Replace the rules on all nodes
    Update {
        /// A directory with TZif files [default: the rules that come with hostctl]
        directory: Option<PathBuf>,
        /// Also if they are older than the cluster's
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(global: &Global, client: &Client, command: Command) -> Result<(), Exit> {
    match command {
        Command::Show => show(global, client).await,
        Command::Update { directory, force } => update(global, client, directory, force).await,
    }
}

async fn show(global: &Global, client: &Client) -> Result<(), Exit> {
    let (version, bundled) = (client.zones_version().await?, bundled_zones_version());
    match (global.output, version.as_deref()) {
        (Format::Json, _) => output::json(&json!({"version": version, "bundled": bundled}))?,
        (Format::Text, None) => {
            output::line("the cluster has no time zones, because no plugin has needed them")?;
        }
        (Format::Text, Some(version)) => {
            output::line(&format!("the cluster has the time zones of {version}"))?;
            if version < bundled {
                output::note(&format!(
                    "`hostctl zones update` replaces them with those of {bundled}"
                ));
            }
        }
    }
    Ok(())
}

async fn update(
    global: &Global,
    client: &Client,
    directory: Option<PathBuf>,
    force: bool,
) -> Result<(), Exit> {
    let data = directory.map_or_else(|| Ok(bundled_zones()), |it| read(&it))?;
    let (version, count) = (data.version.clone(), data.zones.len());
    let before = client.zones_version().await?;
    if let Some(before) = before.as_ref().filter(|it| **it > version && !force) {
        return Err(Exit::invalid(format!(
            "these time zones are of {version}, and the cluster has the newer ones of {before}; --force goes back"
        )));
    }
    let missing = missing_names(&data);
    client.update_zones(data).await?;
    if !missing.is_empty() {
        output::warn(&format!(
            "the directory lacks these time zones, which keep the rules that they had: {}. Use a complete one; Debian and \
             Ubuntu have the old names in the package tzdata-legacy",
            missing.join(" ")
        ));
    }
    let json = json!({"version": version, "before": before, "zones": count, "missing": missing});
    let text = format!("updated {count} time zones to {version}");
    Ok(output::result(global.output, &json, &text)?)
}
