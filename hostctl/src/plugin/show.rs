//! `hostctl plugin show`: shows a plugin with its versions, its state and its limits.

use hostd_client::Client;
use hostd_protocol::json::of_plugin;
use hostd_protocol::{Consistency, PluginInfo};

use super::calls::{Relations, schemas_of};
use super::{among, list, report, short};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page, Table, counted, date};

#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Name of the plugin
    name: String,
}

pub(super) async fn run(global: &Global, client: &Client, show: Show) -> Result<(), Exit> {
    let (plugins, _) = client.plugins().await?;
    // The rest is worth showing without them.
    let schemas = schemas_of(client, &plugins, Consistency::Stale).await;
    let relations = Relations::of(&show.name, &schemas.unwrap_or_default());
    let plugin = among(plugins, &show.name)?;
    let counts = match plugin.timers {
        0 => None,
        _ => client.failed_timer_counts().await.ok(),
    };
    let failed_timers = counts
        .and_then(|mut all| all.remove(&show.name))
        .unwrap_or(0);
    let migration = report::fetch(client, &show.name).await;
    let is_checked = plugin.migration.is_some()
        && matches!(client.migration_awaits_verdict(&show.name).await, Ok(true));
    match global.output {
        Format::Json => {
            let mut json = of_plugin(&plugin);
            if failed_timers > 0 {
                json["failed_timers"] = failed_timers.into();
            }
            if let Some(migration) = &migration {
                json["migration_report"] = report::to_json(migration);
            }
            if is_checked {
                json["migration"]["checking_invariants"] = true.into();
            }
            relations.add_to(&mut json);
            output::json(&json)?;
        }
        Format::Text => {
            let mut page = page(&plugin, &relations, failed_timers, is_checked);
            if let Some(migration) = &migration {
                page.line("");
                page.lines(report::page(migration).text().trim_end());
            }
            page.print()?;
        }
    }
    Ok(())
}

fn page(plugin: &PluginInfo, relations: &Relations, failed_timers: u64, is_checked: bool) -> Page {
    let mut page = Page::default();
    let mut line = |name: &str, value: &str| page.wrapped(&format!("{name:<12}"), value);
    if let Some(description) = &plugin.description {
        line(
            "plugin",
            &format!("{} {}", plugin.name, description.version),
        );
        line("summary", &description.summary);
        let names: Vec<&str> = description
            .commands
            .iter()
            .map(|command| command.name.as_str())
            .collect();
        line("commands", &names.join(" "));
    } else {
        line("plugin", &plugin.name);
    }
    for (label, text) in relations.lines() {
        line(label, &text);
    }
    line("condition", &list::condition(plugin));
    if is_checked {
        line("", "the invariants are being checked on the result");
    }
    if let Some(migration) = &plugin.migration {
        let writes = if migration.writes_wait {
            "writes wait for its end"
        } else {
            "writes continue meanwhile"
        };
        line(
            "",
            &format!(
                "since {}; {writes}; to end it: hostctl plugin cancel {}",
                date(migration.since),
                plugin.name
            ),
        );
    }
    if let Some(failed) = &plugin.failed
        && plugin.migration.is_none()
    {
        line(
            "",
            &format!(
                "{} after {}: {}",
                date(failed.time),
                counted(failed.keys, "key"),
                failed.reason
            ),
        );
    }
    line(
        "state",
        &format!(
            "version {}, {}, {}, {}",
            plugin.state_version,
            counted(plugin.keys, "key"),
            output::size(plugin.data_bytes),
            counted(plugin.timers, "timer")
        ),
    );
    if failed_timers > 0 {
        line(
            "warning",
            &crate::cluster::timer::warning(&plugin.name, failed_timers),
        );
    }
    for (name, value) in &plugin.limits {
        line("limit", &format!("{name}={value}"));
    }
    page.line("");
    let versions = plugin.versions.iter().rev().map(|kept| {
        vec![
            if kept.active { "*" } else { "" }.to_owned(),
            kept.version.clone(),
            short(&kept.digest),
            kept.state_version.to_string(),
            date(kept.time),
            kept.principal.clone(),
        ]
    });
    page.table(&Table::new(
        &["", "VERSION", "DIGEST", ">STATE", "ACTIVATED", "BY"],
        versions.collect(),
    ));
    page
}
