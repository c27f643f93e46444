//! Checks that everything exists that the manual refers to: relative links, their headings, and paths.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests::workspace_root;

/// All pages below a directory, except those in directories that builds and nodes create.
fn pages(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("the directory can be read") {
        let path = entry.expect("an entry").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let left_behind = ["target", "data", "node_modules"].contains(&&*name);
        if path.is_dir() && !left_behind && !name.starts_with('.') {
            pages(&path, found);
        } else if path.extension().is_some_and(|ending| ending == "md") {
            found.push(path);
        }
    }
}

/// A page without its blocks of code.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).expect("the page is text");
    text.split("```").step_by(2).collect()
}

/// The anchor of a heading.
fn anchor(heading: &str) -> String {
    let heading = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = heading.chars().filter_map(|letter| match letter {
        ' ' => Some('-'),
        _ if letter.is_alphanumeric() || "-_".contains(letter) => Some(letter),
        _ => None,
    });
    kept.collect()
}

/// Whether a link of a page has a target. Addresses on the web are not checked.
fn leads(page: &Path, link: &str) -> bool {
    if link.contains("://") {
        return true;
    }
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => page.to_owned(),
        _ => page.with_file_name(file),
    };
    let has = || {
        let text = prose(&target);
        let mut headings = text.lines().filter(|line| line.starts_with('#'));
        headings.any(|line| anchor(line) == heading)
    };
    target.exists() && (heading.is_empty() || has())
}

/// Whether a name in backticks exists, if it is a path of this repository: `tests/fuzz`, a path relative to the page,
/// or a module with its crate, such as `replica/clock` for `host/core/replica/src/clock`.
fn exists(page: &Path, name: &str) -> bool {
    let Some((first, rest)) = name.trim_end_matches('/').split_once('/') else {
        return true;
    };
    let is_path = |letter: char| letter.is_ascii_alphanumeric() || "/._-".contains(letter);
    // `hostd/1` is a protocol.
    if !name.chars().all(is_path) || rest.parse::<u32>().is_ok() || first == "target" {
        return true;
    }
    let root = workspace_root();
    let crates = ["host", "host/core", "host/features", "host/support", ""]
        .map(|group| root.join(group).join(first));
    let is_first = |at: &PathBuf| !first.is_empty() && !first.starts_with('.') && at.is_dir();
    let modules = crates.iter().map(|at| at.join("src").join(rest));
    !crates.iter().any(is_first)
        || root.join(name).exists()
        || page.with_file_name(name).exists()
        || modules
            .into_iter()
            .any(|module| module.exists() || module.with_extension("rs").exists())
}

#[test]
fn all_links_and_paths_of_the_manual_exist() {
    let mut found = Vec::new();
    pages(workspace_root(), &mut found);
    assert!(found.len() > 20, "{} pages were found", found.len());
    let mut missing = Vec::new();
    for page in found {
        let text = prose(&page);
        // Backticks come in pairs within a paragraph.
        let parts = |skipped| {
            let paragraphs = text.split("\n\n");
            paragraphs.flat_map(move |it| it.split('`').skip(skipped).step_by(2))
        };
        let links = parts(0).flat_map(|outside| outside.split("](").skip(1));
        let links = links.filter_map(|rest| rest.split_once(')'));
        let dead = links
            .map(|(link, _)| link)
            .filter(|link| !leads(&page, link));
        let wrong = parts(1).filter(|name| !exists(&page, name));
        missing.extend(
            dead.chain(wrong)
                .map(|what| format!("{}: {what}", page.display())),
        );
    }
    assert!(missing.is_empty(), "not there:\n{}", missing.join("\n"));
}
