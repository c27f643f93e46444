//! No circles between the modules of a crate: if one uses another, that one does not use the first, by any way. So each can
//! be read, tested and changed with only those below it in mind.
//!
//! Modules are those that the crate's `lib.rs` declares, with all that is in them. Tests may import what they like.

mod source;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use cluster_tests::workspace_root;
use source::Module;

/// Crates whose modules are layers. The first lines of each module say what it must not know.
const LAYERED: [&str; 4] = ["host/gateway", "host/hostd", "host/machine", "host/replica"];

/// Crates whose first lines say it for all of their modules.
const FLAT: [&str; 5] = [
    "client",
    "host/pki",
    "host/protocol",
    "host/quic",
    "tests/history",
];

/// Checks all crates, and says which files close a circle.
pub(super) fn check() -> Result<()> {
    let mut broken = 0;
    for name in LAYERED.into_iter().chain(FLAT) {
        let directory = workspace_root().join(name).join("src");
        let graph = Graph::of(&source::read(&directory)?);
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

/// Which module uses which, by which files.
struct Graph {
    uses: BTreeMap<String, BTreeMap<String, Vec<Use>>>,
    /// What the first lines of each module say.
    about: BTreeMap<String, String>,
}

/// A file that uses something of another module.
struct Use {
    file: PathBuf,
    path: String,
}

impl Graph {
    fn of(modules: &[Module]) -> Self {
        let tops: BTreeSet<&String> = modules.iter().filter_map(|one| one.path.first()).collect();
        // Names that the root takes from its modules can be used by all others.
        let named = modules.iter().flat_map(|module| &module.named);
        let named: BTreeMap<&String, &String> = named
            .filter_map(|path| Some((path.last()?, path.first()?)))
            .collect();
        let mut graph = Self {
            uses: BTreeMap::new(),
            about: BTreeMap::new(),
        };
        for module in modules {
            let Some(top) = module.path.first() else {
                continue;
            };
            if module.path.len() == 1 {
                graph.about.insert(top.clone(), module.about.clone());
            }
            let uses = graph.uses.entry(top.clone()).or_default();
            for path in &module.imports {
                let Some(first) = path.first() else {
                    continue;
                };
                let used = if tops.contains(first) {
                    Some(first)
                } else {
                    named.get(first).copied().filter(|used| tops.contains(used))
                };
                if let Some(used) = used.filter(|used| *used != top) {
                    uses.entry(used.clone()).or_default().push(Use {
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

    /// The modules whose first lines do not say what they must not know.
    fn without_border(&self) -> Vec<&str> {
        let about = self.about.iter();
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

    #[test]
    fn a_circle_is_told_with_its_files_and_the_rules_that_they_break() {
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in [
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
        ] {
            let file = directory.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, text).unwrap();
        }
        let graph = Graph::of(&source::read(directory.path()).unwrap());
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
