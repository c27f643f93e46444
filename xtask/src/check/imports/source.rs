//! Reads the modules of a crate, and the paths in them that lead to other modules.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use proc_macro2::{TokenStream, TokenTree};
use syn::UseTree;
use syn::visit_mut::{self, VisitMut};

/// A module in a file of its own, without what only tests see.
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// Its path from the root of the crate, such as `["log_store", "writer"]`.
    pub(super) path: Vec<String>,
    /// What its first lines say: the first paragraph, and all that say what it must not know.
    pub(super) about: String,
    /// The paths to other modules and what is in them, from the root of the crate.
    pub(super) imports: Vec<Vec<String>>,
    /// The names that its `use` items bring in, each with its path from the root of the crate.
    pub(super) named: BTreeMap<String, Vec<String>>,
}

/// Reads a crate from its directory `src`. The first module is the root.
pub(super) fn read(directory: &Path) -> Result<Vec<Module>> {
    let mut modules = Vec::new();
    add(
        directory.join("lib.rs"),
        directory,
        Vec::new(),
        &mut modules,
    )?;
    Ok(modules)
}

/// Reads a module and those below it, which are in `directory`.
fn add(
    file: PathBuf,
    directory: &Path,
    path: Vec<String>,
    modules: &mut Vec<Module>,
) -> Result<()> {
    let text = std::fs::read_to_string(&file)
        .with_context(|| format!("cannot read {}", file.display()))?;
    let found = Found::of(&text).with_context(|| format!("cannot parse {}", file.display()))?;
    let imports = found.paths.iter().map(|it| from_root(it, &path));
    let named = found.named.into_iter();
    modules.push(Module {
        file,
        about: about(&text),
        imports: imports.collect(),
        named: named
            .map(|(name, it)| (name, from_root(&it, &path)))
            .collect(),
        path: path.clone(),
    });
    for name in found.children {
        let below = directory.join(&name);
        let alone = below.with_extension("rs");
        let file = if alone.is_file() {
            alone
        } else {
            below.join("mod.rs")
        };
        add(file, &below, [&path[..], &[name]].concat(), modules)?;
    }
    Ok(())
}

fn about(text: &str) -> String {
    let lines = text.lines().map_while(|line| line.strip_prefix("//!"));
    let lines: Vec<&str> = lines.map(str::trim).collect();
    let paragraphs = lines
        .split(|line| line.is_empty())
        .map(|lines| lines.join(" "));
    let told = paragraphs
        .enumerate()
        .filter(|(number, text)| *number == 0 || text.contains("must not"));
    told.map(|(_, text)| text).collect::<Vec<_>>().join(" ")
}

/// Makes a path that is written in `module` absolute.
fn from_root(path: &[String], module: &[String]) -> Vec<String> {
    if path.first().is_some_and(|first| first == "crate") {
        return path[1..].to_vec();
    }
    let above = path.iter().take_while(|name| *name == "super").count();
    let base = &module[..module.len().saturating_sub(above)];
    [base, &path[above..]].concat()
}

/// What one file names outside of `#[cfg(test)]`. Paths are as they are written.
#[derive(Default)]
struct Found {
    /// The modules that it declares, and that have files of their own.
    children: Vec<String>,
    /// The paths that begin with `crate` or `super`.
    paths: Vec<Vec<String>>,
    /// What `use` items import, by name. The path of another crate leads to no module.
    named: BTreeMap<String, Vec<String>>,
    /// Whether the node that is being visited is only compiled for tests.
    is_test: bool,
}

impl Found {
    fn of(text: &str) -> syn::Result<Self> {
        let mut found = Self::default();
        found.visit_file_mut(&mut syn::parse_file(text)?);
        Ok(found)
    }

    fn add_path(&mut self, path: Vec<String>) {
        if !self.is_test && path.len() > 1 && ["crate", "super"].contains(&&*path[0]) {
            self.paths.push(path);
        }
    }

    fn add_use(&mut self, before: &[String], tree: &UseTree) {
        let with = |name: String| [before, &[name]].concat();
        let (mut path, alias) = match tree {
            UseTree::Path(it) => return self.add_use(&with(it.ident.to_string()), &it.tree),
            UseTree::Group(it) => return it.items.iter().for_each(|it| self.add_use(before, it)),
            UseTree::Name(it) => (with(it.ident.to_string()), None),
            UseTree::Rename(it) => (with(it.ident.to_string()), Some(it.rename.to_string())),
            UseTree::Glob(_) => (with("*".into()), None),
        };
        path.retain(|name| name != "self");
        if let Some(name) = alias.or_else(|| path.last().cloned()) {
            self.named.insert(name, path.clone());
        }
        self.add_path(path);
    }
}

/// Ends the effect of `#[cfg(test)]` with the node that has it. syn visits attributes first.
macro_rules! scopes {
    ($($visit:ident($node:ident)),*) => {$(
        fn $visit(&mut self, node: &mut syn::$node) {
            let outer = self.is_test;
            visit_mut::$visit(self, node);
            self.is_test = outer;
        }
    )*};
}

// Nothing is changed. `Visit` is a feature that no macro needs, so it would compile syn again.
impl VisitMut for Found {
    scopes! {
        visit_item_mut(Item), visit_impl_item_mut(ImplItem), visit_trait_item_mut(TraitItem),
        visit_stmt_mut(Stmt), visit_arm_mut(Arm), visit_variant_mut(Variant),
        visit_field_mut(Field), visit_field_value_mut(FieldValue)
    }

    fn visit_meta_list_mut(&mut self, list: &mut syn::MetaList) {
        let condition = list.tokens.to_string().replace(' ', "");
        self.is_test |=
            list.path.is_ident("cfg") && (condition == "test" || condition.starts_with("all(test"));
        visit_mut::visit_meta_list_mut(self, list);
    }

    fn visit_item_mod_mut(&mut self, item: &mut syn::ItemMod) {
        visit_mut::visit_item_mod_mut(self, item);
        if !self.is_test && item.content.is_none() {
            self.children.push(item.ident.to_string());
        }
    }

    fn visit_use_tree_mut(&mut self, tree: &mut UseTree) {
        if !self.is_test {
            self.add_use(&[], tree);
        }
    }

    fn visit_path_mut(&mut self, path: &mut syn::Path) {
        self.add_path(
            path.segments
                .iter()
                .map(|it| it.ident.to_string())
                .collect(),
        );
        visit_mut::visit_path_mut(self, path);
    }

    /// The arguments of macros have no grammar. A path in them is names with `::` between them.
    fn visit_token_stream_mut(&mut self, tokens: &mut TokenStream) {
        let (mut path, mut colons) = (Vec::new(), 0);
        for token in tokens.clone() {
            if matches!(&token, TokenTree::Punct(it) if it.as_char() == ':') {
                colons += 1;
                continue;
            }
            if std::mem::take(&mut colons) != 2 {
                self.add_path(std::mem::take(&mut path));
            }
            match token {
                TokenTree::Ident(name) => path.push(name.to_string()),
                TokenTree::Group(group) => self.visit_token_stream_mut(&mut group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
        self.add_path(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn imported(text: &str) -> Vec<String> {
        let module = ["log".to_owned(), "writer".to_owned()];
        let paths = Found::of(text).unwrap().paths;
        paths
            .iter()
            .map(|it| from_root(it, &module).join("."))
            .collect()
    }

    #[test]
    fn paths_are_found_in_trees_and_in_code() {
        assert_eq!(
            imported(
                "use crate::{clock::{self, Clock as C}, room}; fn f() { crate::lease::now(); }"
            ),
            ["clock", "clock.Clock", "room", "lease.now"]
        );
        assert_eq!(
            imported("use super::record; use super::super::types::*;"),
            ["log.record", "types.*"]
        );
        assert_eq!(
            imported("m!(a: crate::room::Free, [super::f::<u8>()], other::b);"),
            ["room.Free", "log.f"]
        );
    }

    #[test]
    fn comments_strings_and_tests_import_nothing() {
        let text = r#"
            // crate::a::b
            const A: &str = "\" crate::c::d";
            fn f<'a>(x: &'a crate::found::X) {}
            #[cfg(test)]
            #[allow(dead_code)]
            use crate::{g::h, i};
            #[cfg(test)]
            fn only<A, B>() { crate::j::k(); }
            #[cfg(test)]
            mod tests { use crate::l::m; }
            use crate::last;
        "#;
        assert_eq!(imported(text), ["found.X", "last"]);
    }
}
