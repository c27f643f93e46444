//! No circles between the modules of a crate: if one uses another, that one does not use the first, by any way. So each can
//! be read, tested and changed with only those below it in mind.
//!
//! The rule holds at every level: in each folder, the child modules, each with all that is in it, form no circle.
//!
//! - A use is a path that begins with `crate::` or `super::`, in a `use` item or in code.
//! - A name that a module only imports or re-exports counts as a use of that module and of the one it comes from. So
//!   `super::Page` uses the sibling `page` if `mod.rs` says `use page::Page`. Glob imports are not followed.
//! - A parent and its children are one unit: a child may use what its parent's `mod.rs` defines, and the parent its children.
//! - A module that only extends another one, as with methods of its type, counts as its child if [`PARTS`] says so. So a
//!   feature's folder can have its rows, which the machine uses, and its commands, which use the machine.
//! - Method calls name no module, so they are not seen. Tests may import what they like.

mod source;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use cluster_tests::workspace_root;
use source::Module;

/// Crates whose modules are layers. The first lines of each module say what it must not know.
const LAYERED: [&str; 8] = [
    "host/core/kernel",
    "host/features/archive",
    "host/features/backup",
    "host/features/gateway",
    "host/hostd",
    "host/features/machine",
    "host/features/replay",
    "host/core/replica",
];

/// Crates whose first lines say it for all of their modules.
const FLAT: [&str; 14] = [
    "client",
    "host/features/app",
    "host/support/pki",
    "host/core/protocol",
    "host/core/query",
    "host/core/quic",
    "host/core/store",
    "host/features/verify",
    "hostctl",
    "tests/history",
    "tools/codegen",
    "tools/data",
    "tools/past",
    "tools/project",
];

/// (crate, child, owner): in this crate, `feature::child` counts as `owner::feature`, also if the feature is in a folder.
const PARTS: [(&str, &str, &str); 4] = [
    ("host/core/kernel", "commands", "apply"),
    ("host/core/kernel", "imports", "sandbox::imports"),
    ("host/features/machine", "commands", "machine"),
    ("host/features/machine", "reads", "view"),
];

/// Checks all crates, and says which files close a circle.
pub(super) fn check() -> Result<()> {
    let mut broken = 0;
    for name in LAYERED.into_iter().chain(FLAT) {
        let directory = workspace_root().join(name).join("src");
        let graph = Graph::of(name, &source::read(&directory)?);
        ensure!(!graph.uses.is_empty(), "{name} has no modules");
        let circles = graph.circles();
        if circles.is_empty() {
            println!("no circle between the modules of {name}");
        }
        for circle in &circles {
            println!("A CIRCLE in {name}: {}", graph.in_words(circle, &directory));
        }
        broken += circles.len();
        if LAYERED.contains(&name) {
            for module in graph.without_border() {
                println!("the first lines of `{module}` in {name} must say what it must not know");
                broken += 1;
            }
        }
    }
    if broken > 0 {
        bail!("{broken} faults in the order of modules");
    }
    Ok(())
}

/// Which module uses which of its siblings, by which files. A module's name is its path, such as `disk::page`.
struct Graph {
    uses: BTreeMap<String, BTreeMap<String, Vec<Use>>>,
    /// What the first lines of each module say.
    about: BTreeMap<String, String>,
    /// The modules that have one of [`PARTS`].
    features: BTreeSet<String>,
}

/// A file that uses something of another module.
struct Use {
    file: PathBuf,
    path: String,
}

/// The modules that a path leads through: the one that it names, then those from which its item is re-exported.
fn resolve<'a>(path: &[String], modules: &BTreeMap<&[String], &'a Module>) -> Vec<&'a [String]> {
    let mut passed = Vec::new();
    let mut path = path.to_vec();
    loop {
        let mut prefixes = (0..=path.len()).rev().map(|length| &path[..length]);
        let Some(&module) = prefixes.find_map(|prefix| modules.get(prefix)) else {
            return passed;
        };
        if passed.contains(&module.path.as_slice()) {
            return passed;
        }
        passed.push(&module.path);
        let rest = &path[module.path.len()..];
        let Some(origin) = rest.first().and_then(|name| module.named.get(name)) else {
            return passed;
        };
        path = [origin, &rest[1..]].concat();
    }
}

/// If a module is in one of [`PARTS`]: the length of its feature's path, and the owner.
fn part(of_crate: &str, path: &[String]) -> Option<(usize, &'static str)> {
    (1..path.len()).find_map(|at| {
        let (.., owner) = PARTS
            .iter()
            .find(|it| it.0 == of_crate && it.1 == path[at])?;
        (path[..=at].join("::") != *owner).then_some((at, *owner))
    })
}

/// Where a module of a crate stands in the order: at its own path, unless it is one of [`PARTS`].
fn place(of_crate: &str, path: &[String]) -> Vec<String> {
    let Some((at, owner)) = part(of_crate, path) else {
        return path.to_vec();
    };
    let mut place: Vec<_> = owner.split("::").map(str::to_owned).collect();
    // As one name, so that the parts of all features are siblings.
    place.push(path[..at].join("/"));
    place.extend_from_slice(&path[at + 1..]);
    place
}

/// The two children of one folder that contain these modules. `None` if one of the modules contains the other.
fn siblings(user: &[String], used: &[String]) -> Option<(String, String)> {
    let fork = user.iter().zip(used).position(|(a, b)| a != b)?;
    Some((user[..=fork].join("::"), used[..=fork].join("::")))
}

impl Graph {
    fn of(of_crate: &str, modules: &[Module]) -> Self {
        let by_path = modules.iter().map(|one| (one.path.as_slice(), one));
        let by_path: BTreeMap<_, _> = by_path.collect();
        let mut graph = Self {
            uses: BTreeMap::new(),
            about: BTreeMap::new(),
            features: BTreeSet::new(),
        };
        for module in modules.iter().filter(|module| !module.path.is_empty()) {
            if let Some((at, _)) = part(of_crate, &module.path) {
                graph.features.insert(module.path[..at].join("::"));
            }
            let own = place(of_crate, &module.path);
            let name = own.join("::");
            graph.about.insert(name.clone(), module.about.clone());
            graph.uses.entry(name).or_default();
            for path in &module.imports {
                let passed = resolve(path, &by_path).into_iter();
                let passed = passed.map(|used| place(of_crate, used));
                for (user, used) in passed.filter_map(|used| siblings(&own, &used)) {
                    let uses = graph.uses.entry(user).or_default();
                    uses.entry(used).or_default().push(Use {
                        file: module.file.clone(),
                        path: format!("crate::{}", path.join("::")),
                    });
                }
            }
        }
        graph
    }

    /// The shortest way from a module back to itself, without its end.
    fn circle(&self, start: &str) -> Option<Vec<&str>> {
        let mut from = BTreeMap::new();
        let mut waiting = VecDeque::from([start]);
        while let Some(module) = waiting.pop_front() {
            for used in self.uses.get(module).into_iter().flat_map(BTreeMap::keys) {
                if used == start {
                    let before = |module: &&str| from.get(*module).copied();
                    let mut circle: Vec<&str> =
                        std::iter::successors(Some(module), before).collect();
                    circle.reverse();
                    // The names are those of the graph, which lives longer than `start`.
                    let own =
                        |name: &str| self.uses.get_key_value(name).map(|(own, _)| own.as_str());
                    return circle.into_iter().map(own).collect();
                }
                if !from.contains_key(used.as_str()) {
                    from.insert(used.as_str(), module);
                    waiting.push_back(used);
                }
            }
        }
        None
    }

    /// The shortest circle of each module that is in one.
    fn circles(&self) -> Vec<Vec<&str>> {
        let mut members = BTreeSet::new();
        let circles = self.uses.keys().filter_map(|module| self.circle(module));
        circles
            .filter(|circle| members.insert(circle.iter().copied().collect::<BTreeSet<_>>()))
            .collect()
    }

    /// The top-level modules and features whose first lines do not say what they must not know.
    fn without_border(&self) -> Vec<&str> {
        let needs_border = |name: &str| !name.contains("::") || self.features.contains(name);
        let about = self.about.iter().filter(|(name, _)| needs_border(name));
        let silent = about.filter(|(_, about)| !about.contains("must not know"));
        silent.map(|(module, _)| module.as_str()).collect()
    }

    fn in_words(&self, circle: &[&str], directory: &Path) -> String {
        let next = circle.iter().cycle().skip(1);
        let uses = circle.iter().zip(next).map(|(module, used)| {
            let uses = &self.uses[*module][*used];
            let file = &uses[0].file;
            let file = file.strip_prefix(directory).unwrap_or(file).display();
            let files: BTreeSet<&PathBuf> = uses.iter().map(|one| &one.file).collect();
            let others = if files.len() > 1 {
                format!(" ({} files of `{module}` use `{used}`)", files.len())
            } else {
                String::new()
            };
            let (path, about) = (&uses[0].path, &self.about[*module]);
            format!("  {file} uses {path}{others}\n    the first lines of `{module}`: {about}\n")
        });
        format!("{}\n{}", circle.join(" → "), uses.collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph_of(files: &[(&str, &str)]) -> (Graph, tempfile::TempDir) {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let file = directory.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        let graph = Graph::of("host/core/kernel", &source::read(directory.path()).unwrap());
        (graph, directory)
    }

    #[test]
    fn circle_inside_a_folder_is_found_through_re_exports() {
        let (graph, _) = graph_of(&[
            ("lib.rs", "mod disk;"),
            (
                "disk/mod.rs",
                "mod cache; mod page; pub use cache::Lru as Cache;",
            ),
            ("disk/cache.rs", "use super::page::Page;"),
            ("disk/page/mod.rs", "mod header;"),
            ("disk/page/header.rs", "fn f(_: &crate::disk::Cache) {}"),
        ]);
        assert_eq!(graph.circles(), [["disk::cache", "disk::page"]]);
    }

    #[test]
    fn child_may_use_what_its_parent_defines() {
        let (graph, _) = graph_of(&[
            ("lib.rs", "mod disk;"),
            (
                "disk/mod.rs",
                "mod cache; mod page; use cache::Cache; struct Disk(Cache);",
            ),
            ("disk/cache.rs", "use super::{Disk, page::Page};"),
            ("disk/page.rs", "use super::Disk;"),
        ]);
        assert!(graph.circles().is_empty());
    }

    #[test]
    fn commands_of_a_feature_may_use_the_kernel_and_its_rows_may_not() {
        let circles = |timers| {
            let (graph, _) = graph_of(&[
                ("lib.rs", "mod apply; mod timers;"),
                ("apply.rs", "use crate::timers::Timer;"),
                ("timers/mod.rs", timers),
                (
                    "timers/commands.rs",
                    "use crate::apply::Kernel; use super::Timer;",
                ),
            ]);
            graph.circles().len()
        };
        assert_eq!(circles("mod commands;"), 0);
        assert_eq!(circles("mod commands; use crate::apply::Kernel;"), 1);
    }

    #[test]
    fn imports_of_a_feature_stand_where_those_of_the_sandbox_do() {
        for (rows, imports, circles) in [
            ("", "use crate::sandbox::host::Host; use super::Row;", 0),
            ("use crate::sandbox::host::Host;", "use super::Row;", 1),
            ("", "use crate::sandbox::engine::Engine;", 1),
            ("", "use crate::apply::Kernel;", 1),
        ] {
            let (graph, _) = graph_of(&[
                ("lib.rs", "mod data; mod apply; mod sandbox;"),
                ("apply.rs", "use crate::sandbox::engine::Engine;"),
                ("sandbox/mod.rs", "mod engine; mod host; mod imports;"),
                ("sandbox/engine.rs", "use super::imports::add_all;"),
                ("sandbox/host.rs", ""),
                ("sandbox/imports.rs", "use crate::data::rows::imports::add;"),
                ("data/mod.rs", "mod rows;"),
                ("data/rows/mod.rs", format!("mod imports; {rows}").as_str()),
                ("data/rows/imports.rs", imports),
            ]);
            assert_eq!(graph.circles().len(), circles, "{rows} {imports}");
            assert!(graph.without_border().contains(&"data::rows"));
        }
    }

    #[test]
    fn a_circle_is_told_with_its_files_and_the_rules_that_they_break() {
        let (graph, directory) = graph_of(&[
            (
                "lib.rs",
                "mod door; mod disk; mod names;\npub use door::Door;",
            ),
            ("door.rs", "//! Serves.\nuse crate::disk::Disk;"),
            (
                "disk/mod.rs",
                "//! Rows. It must not know\n//! the door.\nmod page;",
            ),
            ("disk/page.rs", "use crate::names::Name;\nuse crate::Door;"),
            ("names.rs", "#[cfg(test)]\nuse crate::disk::Disk;"),
        ]);
        assert_eq!(graph.circles(), [["disk", "door"]]);
        assert_eq!(graph.without_border(), ["door", "names"]);
        let words = graph.in_words(&["disk", "door"], directory.path());
        for expected in [
            "disk → door",
            "disk/page.rs uses crate::Door",
            "door.rs uses crate::disk::Disk",
            "Rows. It must not know the door.",
        ] {
            assert!(words.contains(expected), "{expected:?} is not in {words}");
        }
    }
}
