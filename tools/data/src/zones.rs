//! Reads the rules of time zones from a directory such as `/usr/share/zoneinfo`.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use hostd_protocol::text::decode;
use hostd_protocol::zones::{ZONES_MAX, ZoneData};
use hostd_schema::bundled_zones;

use crate::DataError;

/// Copies of all zones, and the system's own zone.
const NOT_ZONES: [&str; 4] = ["posix", "right", "posixrules", "localtime"];

/// More than any file of a zoneinfo directory has.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// All zones of a directory, and the name of their release.
pub fn read(directory: &Path) -> Result<ZoneData, DataError> {
    let text = |name| decode(&hostd_files::read(&directory.join(name), FILE_BYTES_MAX).ok()?).ok();
    let version = ["tzdata.zi", "+VERSION"].into_iter().find_map(|name| {
        let text = text(name)?;
        let word = text.lines().next()?.trim_start_matches("# version");
        Some(word.trim().to_owned())
    });
    let Some(version) = version else {
        return Err(DataError::invalid(format!(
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
    add_links(&text("tzdata.zi").unwrap_or_default(), &mut data);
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
pub fn missing_names(data: &ZoneData) -> Vec<String> {
    let names = bundled_zones().zones.into_iter().map(|(name, _)| name);
    names
        .filter(|name| !data.zones.iter().any(|it| it.0.eq_ignore_ascii_case(name)))
        .collect()
}

fn collect(directory: &Path, prefix: &str, data: &mut ZoneData) -> Result<(), DataError> {
    let unreadable =
        |path: &Path, error: io::Error| DataError::invalid(format!("{}: {error}", path.display()));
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
