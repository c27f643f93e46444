//! The version and the commit that `hostd` and `hostctl` print.
//!
//! This is a macro and not a build script, because cargo compiles a whole package anew when its build script runs again.
//! With the macro, a new commit concerns only the crate that calls it. So call it only in a program's `main.rs`.

#![forbid(unsafe_code)]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// `git archive` writes the commit and its date into this file, as `.gitattributes` says.
const ARCHIVED: &str = "host/support/version/archived-commit";

/// Digits of a commit's hash that are shown.
const HASH_DIGITS: usize = 9;

/// A `&'static str` such as `0.3.0 (7562b629d 2026-12-26)`. Changes that are not committed do not show.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    let package = std::env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let package = package.unwrap_or_default();
    let root = package
        .ancestors()
        .find(|root| root.join(ARCHIVED).exists());
    let commit = root.and_then(Commit::of).unwrap_or_else(|| Commit {
        shown: "unknown commit".into(),
        watched: Vec::new(),
    });

    // Cargo compiles a crate again when a file that it includes has changed. Unused constants do not reach the program.
    let mut code = String::new();
    for file in commit.watched.iter().filter_map(|file| file.to_str()) {
        write!(code, "const _: &[u8] = include_bytes!({file:?});").expect("a string takes all");
    }
    let text = format!("{} ({})", env!("CARGO_PKG_VERSION"), commit.shown);
    let code = format!("{{ {code} {text:?} }}");
    code.parse().expect("the code is a block")
}

/// The commit of a tree of sources.
struct Commit {
    /// The beginning of its hash, and its date.
    shown: String,
    /// One of these files changes when the tree gets another commit.
    watched: Vec<PathBuf>,
}

impl Commit {
    /// `None` for a copy that git did not make. A repository around the tree is another project's, and does not count.
    fn of(root: &Path) -> Option<Self> {
        let archived = root.join(ARCHIVED);
        let text = std::fs::read_to_string(&archived).ok()?;
        if let Some(shown) = shown(&text) {
            let watched = vec![archived];
            return Some(Self { shown, watched });
        }

        let last = ["log", "-1", "--no-show-signature", "--format=%H %cs"];
        let shown = shown(&git(root, &last)?)?;
        let branch = git(root, &["symbolic-ref", "--quiet", "HEAD"]);
        // A branch has no file of its own after `git gc`, or in a repository with a reftable.
        let names = ["HEAD", "logs/HEAD", "reftable/tables.list"];
        let names = names.into_iter().chain(branch.as_deref());
        let watched = names
            .filter_map(|name| git(root, &["rev-parse", "--git-path", name]))
            .map(|file| root.join(file))
            .filter(|file| file.is_file())
            .collect();
        Some(Self { shown, watched })
    }
}

/// Shortens the hash in `HASH DATE`. `None` for any other text.
fn shown(text: &str) -> Option<String> {
    let (hash, date) = text.trim().split_once(' ')?;
    let hash = hash.get(..HASH_DIGITS)?;
    let is_hash = hash.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_hash.then(|| format!("{hash} {date}"))
}

/// What git prints about the repository in this directory, if it succeeds.
fn git(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    git.current_dir(root).arg("--git-dir=.git").args(arguments);
    let output = git.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Runs a command line of the shell, with none of the user's settings for git.
    fn run(directory: &Path, line: &str) -> String {
        let output = Command::new("sh")
            .args(["-ec", line])
            .current_dir(directory)
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .env("GIT_CONFIG_NOSYSTEM", "1")
            .env("GIT_COMMITTER_DATE", "2026-01-31T12:00:00Z")
            .envs(["AUTHOR", "COMMITTER"].map(|who| (format!("GIT_{who}_NAME"), "test")))
            .env("EMAIL", "test@example.com")
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// A directory with the repository `origin`, which has this project's files for archives. `None` without git.
    fn repository() -> Option<tempfile::TempDir> {
        if Command::new("git").arg("--version").output().is_err() {
            eprintln!("skipped: git is not installed");
            return None;
        }
        let place = tempfile::tempdir().unwrap();
        let origin = place.path().join("origin");
        fs::create_dir_all(origin.join("host/support/version")).unwrap();
        let attributes = include_str!("../../../../.gitattributes");
        fs::write(origin.join(".gitattributes"), attributes).unwrap();
        // These tests may themselves come from an archive, where the commit has replaced the pattern.
        let pattern = Some(include_str!("../archived-commit")).filter(|text| shown(text).is_none());
        fs::write(origin.join(ARCHIVED), pattern.unwrap_or("$Format:%H %cs$")).unwrap();
        run(&origin, "git init; git add .; git commit -m first");
        Some(place)
    }

    fn head(directory: &Path) -> String {
        format!("{} 2026-01-31", &run(directory, "git rev-parse HEAD")[..9])
    }

    #[test]
    fn a_clone_has_its_commit_and_a_watched_file_changes_with_it() {
        let Some(place) = repository() else { return };
        run(place.path(), "git clone origin clone");
        run(place.path(), "git -C origin worktree add ../worktree");
        for tree in ["clone", "worktree"].map(|name| place.path().join(name)) {
            for change in [
                "git commit --allow-empty -m second; git pack-refs --all",
                "git commit --allow-empty -m third",
                "git checkout --detach HEAD~",
            ] {
                let watched = Commit::of(&tree).unwrap().watched;
                let read = || {
                    watched
                        .iter()
                        .map(|file| fs::read(file).ok())
                        .collect::<Vec<_>>()
                };
                let before = read();
                run(&tree, change);
                assert_ne!(read(), before, "{change}");
                assert_eq!(Commit::of(&tree).unwrap().shown, head(&tree), "{change}");
            }
        }
    }

    #[test]
    fn an_archive_has_its_commit_and_a_copy_has_none_even_inside_another_repository() {
        let Some(place) = repository() else { return };
        run(
            place.path(),
            "git init; git commit --allow-empty -m other
             git -C origin archive --prefix=archive/ HEAD | tar -x
             mkdir copy; cp -R origin/host copy",
        );
        let archive = Commit::of(&place.path().join("archive")).unwrap();
        assert_eq!(archive.shown, head(&place.path().join("origin")));
        assert!(Commit::of(&place.path().join("copy")).is_none());
    }
}
