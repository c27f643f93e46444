//! `hostctl plugin limits`: shows and changes how much plugins may use.

use std::collections::BTreeMap;

use hostd_client::Client;
use hostd_protocol::slow_command::delay_by;
use hostd_protocol::text::size;
use hostd_protocol::{Limits as Values, PluginChange};
use serde_json::json;

use super::find;
use crate::args::{Format, Global, time};
use crate::exit::Exit;
use crate::output;

const FUEL: &str = "fuel_per_command";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin limits                                   limits of the cluster
  hostctl plugin limits -p votes                          limits of one plugin
  hostctl plugin limits -p votes data_bytes_max=2GiB      limit its state
  hostctl plugin limits -p votes data_bytes_max=default   as the cluster has it
  hostctl plugin limits fuel_per_command=500M             for all other plugins")]
pub(crate) struct Limits {
    /// Show or change the limits of this plugin [default: those of the cluster]
    #[arg(short, long, value_name = "NAME")]
    plugin: Option<String>,
    /// Limits to change. VALUE is a number, also with K, M, G, KiB, MiB or GiB; a time such as 2h; or `default`
    #[arg(value_name = "LIMIT=VALUE", value_parser = assignment)]
    changes: Vec<(String, Option<u64>)>,
}

pub(super) async fn run(global: &Global, client: &Client, limits: Limits) -> Result<(), Exit> {
    let changes_fuel = limits.changes.iter().any(|(name, _)| name == FUEL);
    if !limits.changes.is_empty() {
        let change = PluginChange::Limit {
            plugin: limits.plugin.clone(),
            values: limits.changes,
        };
        client.change_plugins(change).await?;
    }
    let (_, cluster) = client.plugins().await?;
    let own = match &limits.plugin {
        Some(name) => Some(find(client, name).await?.limits),
        None => None,
    };
    let fuel = own.as_deref().and_then(own_fuel);
    let fuel = fuel.unwrap_or(cluster.fuel_per_command);
    if changes_fuel && fuel > Values::default().fuel_per_command {
        let delay = delay_by(fuel);
        output::note(&match &limits.plugin {
            Some(plugin) => format!("a write of {plugin} {delay}"),
            None => format!("a write {delay}; a transaction ten times as long"),
        });
    }
    print(global.output, &cluster, own.as_deref())
}

fn own_fuel(own: &[(String, u64)]) -> Option<u64> {
    let mut own = own.iter();
    own.find_map(|(name, value)| (name == FUEL).then_some(*value))
}

/// The cluster's plugins, with the fuel of their commands. Plugins that have no more than the cluster's are missing.
pub(crate) async fn raised_fuel(client: &Client) -> BTreeMap<String, u64> {
    let Ok((plugins, cluster)) = client.plugins().await else {
        return BTreeMap::new();
    };
    let raised = plugins.into_iter().filter_map(|plugin| {
        let fuel = own_fuel(&plugin.limits).filter(|fuel| *fuel > cluster.fuel_per_command)?;
        Some((plugin.name, fuel))
    });
    raised.collect()
}

/// Says how long writes can wait, if a new version of a plugin has declared more fuel than it had `before`.
pub(crate) async fn note_declared_fuel(
    client: &Client,
    plugin: &str,
    before: &BTreeMap<String, u64>,
) {
    if let Some(fuel) = raised_fuel(client).await.get(plugin)
        && Some(fuel) > before.get(plugin)
    {
        let delay = delay_by(*fuel);
        output::note(&format!(
            "{plugin} declares {FUEL}={fuel}, so a write {delay}"
        ));
    }
}

fn print(format: Format, cluster: &Values, own: Option<&[(String, u64)]>) -> Result<(), Exit> {
    let defaults = Values::default();
    let rows: Vec<_> = Values::ALL
        .iter()
        .filter(|info| own.is_none() || info.per_plugin)
        .map(|info| {
            let set = own.and_then(|own| own.iter().find(|(name, _)| name == info.name));
            let from = match set {
                Some(_) => "plugin",
                None if cluster.get(info.name) == defaults.get(info.name) => "default",
                None => "cluster",
            };
            let value = set.map(|(_, value)| *value).or(cluster.get(info.name));
            (info, value.unwrap_or_default(), from)
        })
        .collect();
    match format {
        Format::Json => {
            let rows: Vec<_> = rows
                .iter()
                .map(|(info, value, from)| {
                    json!({"name": info.name, "value": value, "from": from, "min": info.min, "max": info.max})
                })
                .collect();
            output::json(&rows)?;
        }
        Format::Text => output::table(
            &["LIMIT", ">VALUE", "FROM", "WHAT"],
            rows.into_iter()
                .map(|(info, value, from)| {
                    let what = info.summary.trim();
                    let first = what.split_inclusive(&['.', ';'][..]).next().unwrap_or(what);
                    vec![
                        info.name.to_owned(),
                        value.to_string(),
                        from.to_owned(),
                        first.trim_end_matches(&['.', ';'][..]).to_owned(),
                    ]
                })
                .collect(),
        )?,
    }
    Ok(())
}

/// Parses `name=value`.
fn assignment(text: &str) -> Result<(String, Option<u64>), String> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| "write LIMIT=VALUE, such as keys_max=1000".to_owned())?;
    let value = match value {
        "default" => None,
        value if name.contains("_ns") => Some(nanoseconds(value)?),
        value => Some(size(value)?),
    };
    Ok((name.to_owned(), value))
}

/// Parses a time. A number without a unit is in nanoseconds, as the limit's name says; K, M and G mean thousands,
/// millions and billions of them.
fn nanoseconds(text: &str) -> Result<u64, String> {
    if let (Ok(number), false) = (size(text), text.contains(char::is_lowercase)) {
        return Ok(number);
    }
    match time(text) {
        Ok(time) => u64::try_from(time.as_nanos()).map_err(|_| format!("{text:?} is too long")),
        Err(why) => size(text).map_err(|_| why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_units() {
        assert_eq!(assignment("a=12"), Ok(("a".into(), Some(12))));
        assert_eq!(assignment("a=2GiB"), Ok(("a".into(), Some(2 << 30))));
        assert_eq!(assignment("a=5M"), Ok(("a".into(), Some(5_000_000))));
        assert_eq!(assignment("a=1K"), Ok(("a".into(), Some(1_000))));
        assert_eq!(assignment("a=1.5 GiB"), Ok(("a".into(), Some(3 << 29))));
        assert_eq!(assignment("a=default"), Ok(("a".into(), None)));
        for bad in [
            "a",
            "a=",
            "a=x",
            "a=1x",
            "a=99999999999999999999",
            "a=99999999999G",
        ] {
            assert!(assignment(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_limit_of_time_is_written_as_a_time() {
        let value = |value: &str| assignment(&format!("session_idle_ns_max={value}"));
        let is = |ns| Ok(("session_idle_ns_max".to_owned(), ns));
        assert_eq!(value("2h"), is(Some(7_200_000_000_000)));
        assert_eq!(value("10m"), is(Some(600_000_000_000)));
        assert_eq!(value("3600000000000"), is(Some(3_600_000_000_000)));
        assert_eq!(value("3600G"), is(Some(3_600_000_000_000)));
        assert_eq!(value("default"), is(None));
        let error = value("soon").unwrap_err();
        assert!(error.contains("write a time such as"), "{error}");
        assert!(value("900000000000y").is_err());
    }
}
