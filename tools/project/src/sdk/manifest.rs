//! Reads a crate's `Cargo.toml`, and changes it so that it uses the copy of the SDK. Comments and all other settings stay.

use std::path::Path;

use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, TableLike, value};

use super::dependencies::{for_each_list, package};
use super::sources::{DIRECTORY, path_of};
use crate::{Error, write_file};

/// Keys of a dependency that say where it comes from, besides `path`.
const ORIGINS: [&str; 6] = ["version", "registry", "git", "rev", "tag", "branch"];

pub(super) fn read(directory: &Path) -> Result<DocumentMut, Error> {
    let file = directory.join("Cargo.toml");
    let shown = file.display();
    let text = std::fs::read_to_string(&file).map_err(|error| {
        Error::Usage(format!(
            "cannot read {shown}: {error}; name a plugin's directory, or make one with `hostctl plugin new DIR`"
        ))
    })?;
    text.parse().map_err(|error: toml_edit::TomlError| {
        let problem = error.message();
        Error::Usage(format!(
            "{shown} is not valid TOML: {problem}; `cargo check` shows where"
        ))
    })
}

/// Changes the manifest in a directory. Returns whether it had to be written.
pub(super) fn edit(directory: &Path, change: impl FnOnce(&mut DocumentMut)) -> Result<bool, Error> {
    let mut manifest = read(directory)?;
    let before = manifest.to_string();
    change(&mut manifest);
    let after = manifest.to_string();
    if after != before {
        write_file(&directory.join("Cargo.toml"), after.as_bytes())?;
    }
    Ok(after != before)
}

/// Points all dependencies on the SDK's packages to the copy. Returns whether there are any.
pub(super) fn use_copy(manifest: &mut DocumentMut) -> bool {
    let mut found = false;
    for_each_list(manifest, |list| {
        for (name, dependency) in list.iter_mut() {
            found |= redirect(name.get(), dependency);
        }
    });
    // Otherwise cargo takes the SDK's crates for members of two workspaces.
    add_path(manifest, "exclude", DIRECTORY);
    found
}

/// The `members` or `exclude` of a workspace.
pub(super) fn paths<'a>(manifest: &'a DocumentMut, key: &str) -> Vec<&'a str> {
    let list = (manifest.get("workspace")).and_then(|workspace| workspace.get(key)?.as_array());
    let paths = list.into_iter().flatten();
    paths.filter_map(toml_edit::Value::as_str).collect()
}

/// Adds to [`paths`], if this is the manifest of a workspace.
pub(super) fn add_path(manifest: &mut DocumentMut, key: &str, path: &str) {
    if !paths(manifest, key).contains(&path)
        && let Some(workspace) = table(manifest.as_table_mut(), "workspace")
        && let Some(list) = (workspace.entry(key).or_insert(value(Array::new()))).as_array_mut()
    {
        list.push(path);
    }
}

/// Adds a dependency to the list `kind`, unless that says already where it comes from.
pub(super) fn add_dependency(parent: &mut Item, kind: &str, name: &str, path: &str) {
    if let Some(parent) = parent.as_table_like_mut()
        && let Some(list) = (parent.entry(kind).or_insert(toml_edit::table())).as_table_like_mut()
    {
        let is_empty = |found: &Item| found.as_table_like().is_some_and(TableLike::is_empty);
        if list.get(name).is_none_or(is_empty) {
            list.insert(name, value(InlineTable::from_iter([("path", path)])));
        }
    }
}

/// Turns on overflow checks for one member of a workspace, unless all members have them. The others may be native programs,
/// whose settings stay.
pub(super) fn check_overflows(manifest: &mut DocumentMut, member: &str) {
    let profile = manifest.get("profile");
    let for_all = profile.and_then(|profile| profile.get("release")?.get("overflow-checks"));
    if for_all.and_then(Item::as_bool) == Some(true) {
        return;
    }
    let mut parent: &mut dyn TableLike = manifest.as_table_mut();
    for key in ["profile", "release", "package", member] {
        let mut missing = Table::new();
        missing.set_implicit(true);
        // `insert` also fits a table into an inline one.
        if !parent.contains_key(key) {
            parent.insert(key, missing.into());
        }
        let Some(child) = table(parent, key) else {
            return;
        };
        parent = child;
    }
    parent.entry("overflow-checks").or_insert(value(true));
}

fn table<'a>(parent: &'a mut dyn TableLike, key: &str) -> Option<&'a mut dyn TableLike> {
    parent.get_mut(key)?.as_table_like_mut()
}

/// Returns whether the dependency is on one of the SDK's packages. One that is inherited from a workspace is changed there.
fn redirect(name: &str, dependency: &mut Item) -> bool {
    let path = path_of(package(name, dependency));
    let Some(path) = path.filter(|_| dependency.get("workspace").is_none()) else {
        return false;
    };
    if let Some(version) = dependency.as_value_mut().filter(|value| value.is_str()) {
        let comments = version.decor().clone();
        *version = InlineTable::new().into();
        *version.decor_mut() = comments;
    }
    let Some(keys) = dependency.as_table_like_mut() else {
        return false;
    };
    for key in ORIGINS {
        keys.remove(key);
    }
    if keys.get("path").and_then(Item::as_str) != Some(&path) {
        keys.insert("path", value(path));
        if let Some(inline) = dependency.as_inline_table_mut() {
            inline.fmt();
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(text: &str) -> Option<String> {
        let mut manifest = text.parse().unwrap();
        use_copy(&mut manifest).then(|| manifest.to_string())
    }

    #[test]
    fn a_new_member_gets_overflow_checks_and_the_others_keep_their_profile() {
        let checked = |text: &str| {
            let mut manifest = text.parse().unwrap();
            check_overflows(&mut manifest, "shop");
            manifest.to_string()
        };
        let added = "\n[profile.release.package.shop]\noverflow-checks = true\n";
        for before in [
            "[workspace]\n",
            "[profile.release]\noverflow-checks = false\n",
        ] {
            assert_eq!(checked(before), format!("{before}{added}"));
        }
        let inline: DocumentMut = checked("profile = { release = { lto = true } }")
            .parse()
            .unwrap();
        let setting = &inline["profile"]["release"]["package"]["shop"]["overflow-checks"];
        assert_eq!(setting.as_bool(), Some(true));
        for decided in [
            "[profile.release]\noverflow-checks = true\n",
            "[profile.release.package.shop]\noverflow-checks = false\n",
        ] {
            assert_eq!(checked(decided), decided);
        }
    }

    #[test]
    fn every_origin_of_the_sdk_becomes_the_copy_and_the_rest_stays() {
        let before = r#"
[dependencies]
# The SDK.
hostd-sdk = "0.1.0" # mine
serde = "1"
renamed = { package = "hostd-sdk", git = "file:///hostd", rev = "c601ca0", features = ["serde"] }

[target.'cfg(unix)'.dev-dependencies.hostd-testing]
path = "/usr/lib/hostd/sdk/guest-sdk/testing"

[workspace]
exclude = ["old"]
"#;
        let after = r#"
[dependencies]
# The SDK.
hostd-sdk = { path = "hostd-sdk/guest-sdk" } # mine
serde = "1"
renamed = { package = "hostd-sdk", features = ["serde"], path = "hostd-sdk/guest-sdk" }

[target.'cfg(unix)'.dev-dependencies.hostd-testing]
path = "hostd-sdk/guest-sdk/testing"

[workspace]
exclude = ["old", "hostd-sdk"]
"#;
        assert_eq!(changed(before).unwrap(), after);
        assert_eq!(changed(after).unwrap(), after);
    }

    #[test]
    fn an_inherited_dependency_is_changed_in_its_workspace() {
        assert_eq!(
            changed("[dependencies]\nhostd-sdk.workspace = true\n"),
            None
        );
        assert_eq!(
            changed("[workspace]\n[workspace.dependencies]\nhostd-sdk = \"0.1\"\n").unwrap(),
            "[workspace]\nexclude = [\"hostd-sdk\"]\n[workspace.dependencies]\nhostd-sdk = { path = \"hostd-sdk/guest-sdk\" }\n"
        );
    }
}
