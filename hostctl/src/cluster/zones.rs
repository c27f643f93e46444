//! `hostctl zones`: shows and updates the rules of time zones. It must not know what uses them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use hostd_client::Client;
use hostd_protocol::zones::{ZONES_MAX, ZoneData};
use hostd_schema::{bundled_zones, bundled_zones_version};
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::{connect, output};

/// Copies of all zones, and the system's own zone.
const NOT_ZONES: [&str; 4] = ["posix", "right", "posixrules", "localtime"];

/// More than any file of a zoneinfo directory has.
const FILE_BYTES_MAX: u64 = 1 << 20;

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

pub(crate) async fn run(global: &Global, command: Command) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let done = match command {
        Command::Show => show(global, &client).await,
        Command::Update { directory, force } => update(global, &client, directory, force).await,
    };
    client.close().await;
    done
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
    match global.output {
        Format::Json => {
            output::json(
                &json!({"version": version, "before": before, "zones": count, "missing": missing}),
            )?;
        }
        Format::Text => output::line(&format!("updated {count} time zones to {version}"))?,
    }
    Ok(())
}

fn read(directory: &Path) -> Result<ZoneData, Exit> {
    let version = ["tzdata.zi", "+VERSION"].into_iter().find_map(|name| {
        let bytes = hostd_files::read(&directory.join(name), FILE_BYTES_MAX).ok()?;
        let line = str::from_utf8(&bytes).ok()?.lines().next()?;
        let word = line
            .trim_start_matches('\u{feff}')
            .trim_start_matches("# version");
        Some(word.trim().to_owned())
    });
    let Some(version) = version else {
        return Err(Exit::invalid(format!(
            "{} has no file tzdata.zi or +VERSION that names the release in UTF-8; give a directory such as /usr/share/zoneinfo",
            directory.display()
        )));
    };
    let mut data = ZoneData {
        version,
        zones: Vec::new(),
    };
    collect(directory, "", &mut data)?;
    // Without this file, `missing_names` reports the links.
    if let Ok(source) = hostd_files::read(&directory.join("tzdata.zi"), FILE_BYTES_MAX) {
        add_links(&String::from_utf8_lossy(&source), &mut data);
    }
    Ok(data)
}

/// Adds the names that the text of `tzdata.zi` links to a zone. Debian 13 has no files for old ones such as `Europe/Kiev`.
fn add_links(source: &str, data: &mut ZoneData) {
    let links =
        source.lines().filter_map(
            |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["L" | "Link", target, name, ..] => Some((name, target)),
                _ => None,
            },
        );
    let links: BTreeMap<_, _> = links.take(ZONES_MAX).collect();
    let mut zones: BTreeMap<_, _> = data.zones.drain(..).collect();
    for name in links.keys() {
        // A link can lead to another one. The limit ends a circle.
        let chain = std::iter::successors(Some(name), |name| links.get(**name));
        if let Some(rules) = chain
            .take(links.len() + 1)
            .find_map(|name| zones.get(*name))
            .cloned()
        {
            zones.insert((*name).to_owned(), rules);
        }
    }
    data.zones.extend(zones);
}

/// The zones that come with hostctl, and that an update with this data leaves as they are.
fn missing_names(data: &ZoneData) -> Vec<String> {
    let names = bundled_zones().zones.into_iter().map(|(name, _)| name);
    names
        .filter(|name| !data.zones.iter().any(|it| it.0.eq_ignore_ascii_case(name)))
        .collect()
}

fn collect(directory: &Path, prefix: &str, data: &mut ZoneData) -> Result<(), Exit> {
    let unreadable =
        |path: &Path, error: io::Error| Exit::invalid(format!("{}: {error}", path.display()));
    let entries = directory
        .read_dir()
        .and_then(Iterator::collect::<io::Result<Vec<_>>>);
    for entry in entries.map_err(|error| unreadable(directory, error))? {
        let (path, name) = (
            entry.path(),
            format!("{prefix}{}", entry.file_name().display()),
        );
        if NOT_ZONES.contains(&&*name) || name.contains('.') || data.zones.len() > ZONES_MAX {
            continue;
        }
        if path.is_dir() {
            collect(&path, &format!("{name}/"), data)?;
            continue;
        }
        let rules = hostd_files::read(&path, FILE_BYTES_MAX).map_err(|it| unreadable(&path, it))?;
        // Only the top has other files. Below it, one without the signature is damaged, and the cluster says so.
        if rules.starts_with(b"TZif") || !prefix.is_empty() {
            data.zones.push((name, rules.into()));
        }
    }
    Ok(())
}
