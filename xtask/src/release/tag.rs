//! Checks that the tag and all files that state a version agree.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::workspace_root;

use crate::package::VERSION;

/// Files with a client's version, and the text in front of it. The first occurrence counts.
const CLIENTS: [(&str, &str); 3] = [
    ("client/python/pyproject.toml", "\nversion = \""),
    ("client/typescript/package-lock.json", "\"version\": \""),
    ("client/typescript/package.json", "\"version\": \""),
];

pub(super) fn check(tag: &str) -> Result<()> {
    let problems = problems(tag, VERSION, workspace_root())?;
    ensure!(
        problems.is_empty(),
        "the tag {tag} cannot be released. Correct this, and tag again:\n- {}",
        problems.join("\n- ")
    );
    println!("{tag} is the version of the workspace, the clients and CHANGELOG.md");
    Ok(())
}

/// `version` is that of the workspace in `root`.
fn problems(tag: &str, version: &str, root: &Path) -> Result<Vec<String>> {
    let read = |file: &str| {
        fs::read_to_string(root.join(file)).with_context(|| format!("cannot read {file}"))
    };
    let mut problems = Vec::new();
    if tag.strip_prefix('v') != Some(version) {
        problems.push(format!(
            "Cargo.toml has the version {version}, whose tag is v{version}"
        ));
    }
    // Debian would sort 1.0.0-rc.1 after 1.0.0, and Python would rename it.
    if !version.split('.').all(|part| part.parse::<u32>().is_ok()) {
        problems.push(format!("the version {version} must be three numbers"));
    }
    for (file, before) in CLIENTS {
        let text = read(file)?;
        let rest = text.split_once(before).map_or("", |(_, rest)| rest);
        let found = rest.split('"').next().unwrap_or_default();
        if found != version {
            problems.push(format!("{file} has the version `{found}`, not {version}"));
        }
    }
    let changes = read("CHANGELOG.md")?;
    let newest = changes.split("\n## ").nth(1).unwrap_or_default();
    let (heading, text) = newest.split_once('\n').unwrap_or((newest, ""));
    if heading != version {
        problems.push(format!(
            "the first section of CHANGELOG.md is `## {heading}`, not `## {version}`"
        ));
    } else if text.trim().is_empty() {
        problems.push(format!("the section {version} of CHANGELOG.md is empty"));
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::install::copy;

    /// The problems with today's clients and this changelog. `$` stands for today's version.
    fn found(tag: &str, version: &str, changes: &str) -> Vec<String> {
        let root = tempfile::tempdir().unwrap();
        for (file, _) in CLIENTS {
            copy(&workspace_root().join(file), &root.path().join(file)).unwrap();
        }
        let [tag, version, changes] = [tag, version, changes].map(|it| it.replace('$', VERSION));
        let changelog = root.path().join("CHANGELOG.md");
        fs::write(changelog, format!("# Changelog\n\n{changes}")).unwrap();
        problems(&tag, &version, root.path()).unwrap()
    }

    #[test]
    fn the_clients_have_the_version_of_the_workspace() {
        assert_eq!(found("v$", "$", "## $\n\n- New.\n"), [""; 0]);
        let problems = found("v99.0.0", "99.0.0", "## 99.0.0\n\n- New.\n");
        assert_eq!(problems.len(), CLIENTS.len(), "{problems:?}");
    }

    #[test]
    fn a_tag_needs_its_version_and_a_finished_section_of_the_changelog() {
        for (tag, version, changes, expected) in [
            ("$", "$", "## $\n- New.", "whose tag is v"),
            ("v$1", "$", "## $\n- New.", "whose tag is v"),
            ("v$-rc.1", "$-rc.1", "## $-rc.1\n- New.", "three numbers"),
            ("v$", "$", "## $ (unreleased)\n- New.", "(unreleased)`, not"),
            (
                "v$",
                "$",
                "## 99.0.0\n- Newer.\n## $\n- New.",
                "99.0.0`, not",
            ),
            ("v$", "$", "## $\n\n## 0.0.1\n- Old.", "is empty"),
            ("v$", "$", "", "first section"),
        ] {
            let problems = found(tag, version, changes).join("\n");
            assert!(problems.contains(expected), "{tag} {changes}: {problems}");
        }
    }
}
