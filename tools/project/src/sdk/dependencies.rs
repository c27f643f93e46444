//! Finds the dependencies in a `Cargo.toml`.

use toml_edit::{DocumentMut, Item, TableLike};

const DEPENDENCIES: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

/// Visits the lists of dependencies: those of the package, of each target, and of the workspace.
pub(super) fn for_each_list(manifest: &mut DocumentMut, mut visit: impl FnMut(&mut dyn TableLike)) {
    let mut visit_all = |parent: &mut Item| {
        let entries = parent.as_table_like_mut().into_iter();
        for (kind, list) in entries.flat_map(TableLike::iter_mut) {
            if DEPENDENCIES.contains(&kind.get())
                && let Some(list) = list.as_table_like_mut()
            {
                visit(list);
            }
        }
    };
    visit_all(manifest.as_item_mut());
    let targets = manifest.get_mut("target").and_then(Item::as_table_like_mut);
    for (_, target) in targets.into_iter().flat_map(TableLike::iter_mut) {
        visit_all(target);
    }
    if let Some(workspace) = manifest.get_mut("workspace") {
        visit_all(workspace);
    }
}

/// The package of a dependency, which may be renamed.
pub(super) fn package<'a>(name: &'a str, dependency: &'a Item) -> &'a str {
    let package = dependency.get("package").and_then(Item::as_str);
    package.unwrap_or(name)
}
