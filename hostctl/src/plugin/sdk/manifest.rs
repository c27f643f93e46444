//! Changes a crate's `Cargo.toml` so that it uses the copy of the SDK. Comments and all other settings stay.

use toml_edit::{Array, DocumentMut, InlineTable, Item, TableLike, value};

use super::sources::{DIRECTORY, path_of};

const DEPENDENCIES: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// Keys of a dependency that say where it comes from, besides `path`.
const ORIGINS: [&str; 6] = ["version", "registry", "git", "rev", "tag", "branch"];

/// Points all dependencies on the SDK's packages to the copy. Returns whether there are any.
pub(super) fn use_copy(manifest: &mut DocumentMut) -> bool {
    let mut found = redirect_all(manifest.as_table_mut());
    if let Some(targets) = table(manifest.as_table_mut(), "target") {
        for (_, target) in targets.iter_mut() {
            found |= target.as_table_like_mut().is_some_and(redirect_all);
        }
    }
    if let Some(workspace) = table(manifest.as_table_mut(), "workspace") {
        found |= redirect_all(workspace);
        // Otherwise cargo takes the SDK's crates for members of two workspaces.
        let excluded = workspace.entry("exclude").or_insert(value(Array::new()));
        if let Some(excluded) = excluded.as_array_mut()
            && !excluded.iter().any(|path| path.as_str() == Some(DIRECTORY))
        {
            excluded.push(DIRECTORY);
        }
    }
    found
}

fn table<'a>(parent: &'a mut dyn TableLike, key: &str) -> Option<&'a mut dyn TableLike> {
    parent.get_mut(key)?.as_table_like_mut()
}

fn redirect_all(parent: &mut dyn TableLike) -> bool {
    let mut found = false;
    for kind in DEPENDENCIES {
        let dependencies = table(parent, kind).into_iter();
        for (name, dependency) in dependencies.flat_map(TableLike::iter_mut) {
            found |= redirect(name.get(), dependency);
        }
    }
    found
}

/// Returns whether the dependency is on one of the SDK's packages. One that is inherited from a workspace is changed there.
fn redirect(name: &str, dependency: &mut Item) -> bool {
    let package = dependency.get("package").and_then(Item::as_str);
    let path = path_of(package.unwrap_or(name));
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
