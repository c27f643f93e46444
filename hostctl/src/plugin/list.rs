//! `hostctl plugin list`: lists the plugins of the cluster.

use hostd_client::Client;
use hostd_protocol::PluginInfo;
use hostd_protocol::json::of_plugin;

use super::short;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

pub(super) async fn run(global: &Global, client: &Client, (): ()) -> Result<(), Exit> {
    let (plugins, _) = client.plugins().await?;
    let mut keeps = Vec::new();
    for plugin in &plugins {
        // A removed plugin has no answer.
        keeps.push(client.keeps_memory(&plugin.name).await.ok());
    }
    let plugins = plugins.iter().zip(keeps);
    match global.output {
        Format::Json => {
            let plugins = plugins.map(|(plugin, keeps_memory)| {
                let mut shown = of_plugin(plugin);
                shown["keeps_memory"] = keeps_memory.into();
                shown
            });
            output::json(&plugins.collect::<Vec<_>>())?;
        }
        Format::Text => output::table(
            &[
                "NAME",
                "VERSION",
                "DIGEST",
                ">STATE",
                ">KEYS",
                ">SIZE",
                ">KEPT",
                "CONDITION",
            ],
            plugins.map(row).collect(),
        )?,
    }
    Ok(())
}

fn row((plugin, keeps_memory): (&PluginInfo, Option<bool>)) -> Vec<String> {
    let version = plugin
        .description
        .as_ref()
        .map_or("-", |description| &description.version);
    vec![
        plugin.name.clone(),
        version.to_owned(),
        plugin.digest.as_deref().map_or("-".into(), short),
        plugin.state_version.to_string(),
        plugin.keys.to_string(),
        output::size(plugin.data_bytes),
        plugin.versions.len().to_string(),
        match keeps_memory {
            Some(true) => format!("{}; keeps its memory", condition(plugin)),
            _ => condition(plugin),
        },
    ]
}

/// What a plugin does, in a few words.
pub(super) fn condition(plugin: &PluginInfo) -> String {
    if let Some(migration) = &plugin.migration {
        return format!(
            "migrating to {}, {} keys done",
            migration.version, migration.keys
        );
    }
    if plugin.digest.is_none() {
        return "removed; its state is kept".into();
    }
    match &plugin.failed {
        Some(failed) => format!("runs; the migration to {} failed", failed.version),
        None => "runs".into(),
    }
}
