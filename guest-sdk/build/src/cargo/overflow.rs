//! Finds a project that has not decided whether integer overflow fails a call.
//!
//! Cargo's release profile lets integers wrap. The build does not change that by itself, because existing code may rely on it.

use anyhow::{Context as _, Result};
use toml::{Table, Value};

use super::{Package, flags};

const SETTING: &str = "overflow-checks";

/// What to tell the author, if neither a profile nor the crate's compiler flags have the setting.
pub(super) fn warning(package: &Package) -> Result<Option<String>> {
    let file = package.workspace.join("Cargo.toml");
    let read = || anyhow::Ok(std::fs::read_to_string(&file)?.parse()?);
    let mut settings = flags::configurations(&package.workspace, &flags::homes())?;
    settings.push(read().with_context(|| format!("cannot read {}", file.display()))?);

    let directory = package.manifest.parent().unwrap_or(&package.workspace);
    let in_flags = (flags::of(directory)?.iter()).any(|flag| flag.contains(SETTING));
    if in_flags || settings.iter().any(|file| decides(file, &package.name)) {
        return Ok(None);
    }
    let table = match package.members.len() {
        1 => "profile.release".to_owned(),
        _ => format!("profile.release.package.{}", package.name),
    };
    Ok(Some(format!(
        "integers wrap in this plugin, so 3u32 - 5 is 4294967294. To fail the call instead, add these lines to {}:\n\n    \
         [{table}]\n    {SETTING} = true\n\nWith `false`, integers keep wrapping and this warning ends",
        file.display()
    )))
}

/// Whether the release profile in a manifest or a configuration file has the setting, for all packages or for this one.
fn decides(file: &Table, package: &str) -> bool {
    let Some(release) = file.get("profile").and_then(|all| all.get("release")) else {
        return false;
    };
    let overrides = release.get("package").and_then(Value::as_table);
    let own = (overrides.into_iter().flatten())
        .filter(|(spec, _)| spec.split(['@', ':']).next() == Some(package))
        .map(|(_, profile)| profile);
    (own.chain([release])).any(|profile| profile.get(SETTING).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_release_profile_that_applies_to_the_plugin_decides() {
        for (key, expected) in [
            ("release", true),
            ("release.package.shop", true),
            ("release.package.'shop@1.0.0'", true),
            ("dev", false),
            ("release.package.shopping", false),
            // These leave out the members of the workspace.
            ("release.package.'*'", false),
            ("release.build-override", false),
        ] {
            for choice in [true, false] {
                let file = format!("profile.{key}.overflow-checks = {choice}");
                assert_eq!(decides(&file.parse().unwrap(), "shop"), expected, "{file}");
            }
        }
        assert!(!decides(
            &"profile.release.lto = true".parse().unwrap(),
            "shop"
        ));
    }
}
