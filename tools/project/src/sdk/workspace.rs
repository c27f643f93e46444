//! Workspaces of Cargo, Go and npm. Their plugins share one copy of the SDK, so that they can share code that uses it.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use hostd_glob::Pattern;
use hostd_plugin_build::{Language, npm_workspace};
use hostd_protocol::text::decode;
use serde_json::Value;

use super::manifest;
use super::sources::DIRECTORY;
use crate::Error;

const GO_MODULE: &str = "hostd.local/sdk";

/// The root of the workspace above a directory, whose path is canonical.
pub(crate) fn above(directory: &Path, language: Language) -> Option<&Path> {
    let mut parents = directory.ancestors().skip(1);
    match language {
        Language::Rust => parents.find(|root| {
            manifest::read(root).is_ok_and(|manifest| {
                let mut excluded = manifest::paths(&manifest, "exclude").into_iter();
                manifest.contains_key("workspace")
                    && !excluded.any(|path| directory.starts_with(root.join(path)))
            })
        }),
        Language::Go => parents.find(|root| root.join("go.work").is_file()),
        Language::TypeScript => npm_workspace(directory),
    }
}

/// The relative path from a directory to one above it.
pub(crate) fn way_up(directory: &Path, root: &Path) -> PathBuf {
    let below = directory.ancestors().take_while(|above| *above != root);
    below.map(|_| Component::ParentDir).collect()
}

/// The SDK that a workspace shares, seen from its root. One directory can be the root for all three languages.
pub(crate) fn shared_copy(root: &Path, language: Language) -> PathBuf {
    match language {
        Language::Rust => cargo_sdk(root).unwrap_or_else(|| DIRECTORY.into()),
        Language::Go => go_replacement(&root.join("go.work"))
            .unwrap_or_else(|| format!("./{DIRECTORY}-go").into()),
        Language::TypeScript => format!("{DIRECTORY}-typescript").into(),
    }
}

/// The directory of the manifest that says which SDK a crate uses: that of its workspace, or its own.
pub(super) fn cargo_root(directory: &Path) -> Result<PathBuf, Error> {
    let is_root = manifest::read(directory)?.contains_key("workspace");
    let canonical = directory.canonicalize()?;
    let root = above(&canonical, Language::Rust).filter(|_| !is_root);
    Ok(root.unwrap_or(directory).to_owned())
}

/// The copy that the plugin or workspace in a directory uses for a language.
pub(super) fn copy_of(directory: &Path, language: Language) -> Option<PathBuf> {
    let named = match language {
        Language::Rust => {
            let root = cargo_root(directory).ok()?;
            let uses_sdk = manifest::use_copy(&mut manifest::read(&root).ok()?);
            return uses_sdk.then(|| root.join(DIRECTORY));
        }
        Language::Go => go_sdk(directory),
        Language::TypeScript => npm_sdk(directory),
    };
    let path = named.or_else(|| {
        Some(shared_copy(directory, language)).filter(|path| directory.join(path).is_dir())
    })?;
    let is_copy = path.file_name()?.to_str()?.starts_with(DIRECTORY);
    is_copy.then(|| directory.join(path).components().collect())
}

/// The copy or checkout that `[workspace.dependencies]` names.
fn cargo_sdk(root: &Path) -> Option<PathBuf> {
    let manifest = manifest::read(root).ok()?;
    let dependencies = manifest.get("workspace")?.get("dependencies")?;
    let path = Path::new(dependencies.get("hostd-sdk")?.get("path")?.as_str()?).parent()?;
    super::is_checkout(&root.join(path)).then(|| path.to_owned())
}

pub(super) fn npm_sdk(directory: &Path) -> Option<PathBuf> {
    let manifest = decode(&std::fs::read(directory.join("package.json")).ok()?).ok()?;
    let manifest: Value = serde_json::from_str(&manifest).ok()?;
    let mut kinds = ["dependencies", "devDependencies"].into_iter();
    let origin = kinds.find_map(|kind| manifest[kind]["@hostd/sdk"].as_str())?;
    Some(origin.trim_start_matches("file:").into())
}

/// A `replace` in go.work overrides those of the modules that it lists.
fn go_sdk(directory: &Path) -> Option<PathBuf> {
    let of_workspace = || {
        let directory = directory.canonicalize().ok()?;
        let root = above(&directory, Language::Go)?;
        let file = root.join("go.work");
        let words = go_words(&file).concat();
        words.iter().find(|word| root.join(word) == directory)?;
        Some(root.join(go_replacement(&file)?))
    };
    go_replacement(&directory.join("go.work"))
        .or_else(of_workspace)
        .or_else(|| go_replacement(&directory.join("go.mod")))
}

/// The directory by which a go.mod or go.work replaces the SDK's module.
fn go_replacement(file: &Path) -> Option<PathBuf> {
    go_words(file).iter().find_map(|line| match &line[..] {
        [old @ .., arrow, new] if arrow == "=>" && old.iter().any(|word| word == GO_MODULE) => {
            Some(new.into())
        }
        _ => None,
    })
}

/// The words in each line of a go.mod or go.work.
fn go_words(file: &Path) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split("//").next());
    lines.filter_map(shlex::split).collect()
}

/// Makes a new plugin a member. With `shares_sdk`, the workspace names the SDK for all members. Returns warnings.
///
/// npm's `workspaces` stays as it is: a plugin that it does not match installs its packages by itself.
pub(crate) fn join(
    root: &Path,
    directory: &Path,
    name: &str,
    language: Language,
    shares_sdk: bool,
) -> Result<Vec<String>, Error> {
    let mut warnings = Vec::new();
    let member = directory.strip_prefix(root).unwrap_or(directory);
    let member = member.to_string_lossy();
    match language {
        Language::Rust => {
            let mut has_lints = false;
            manifest::edit(root, |manifest| {
                has_lints = manifest["workspace"].get("lints").is_some();
                let members = manifest::paths(manifest, "members");
                if !members.iter().any(|pattern| matches(pattern, &member)) {
                    manifest::add_path(manifest, "members", &member);
                }
                manifest::check_overflows(manifest, name);
                if shares_sdk {
                    let path = format!("{DIRECTORY}/{}", language.sdk_directory());
                    let workspace = &mut manifest["workspace"];
                    manifest::add_dependency(workspace, "dependencies", "hostd-sdk", &path);
                    manifest::add_path(manifest, "exclude", DIRECTORY);
                }
            })?;
            if has_lints {
                // As `cargo new` does. Cargo warns about a member that has no `[lints]`.
                manifest::edit(directory, |manifest| {
                    manifest["lints"] = toml_edit::table();
                    manifest["lints"]["workspace"] = toml_edit::value(true);
                })?;
            }
            warnings.extend(ignore(root, "/target"));
        }
        Language::Go => {
            if shares_sdk {
                // Without this, Go refuses a workspace in which another plugin has its own copy.
                let copy = shared_copy(root, language);
                let replace = format!("-replace={GO_MODULE}={}", copy.display());
                warnings.extend(go_work(root, "edit", &replace));
            }
            warnings.extend(go_work(root, "use", &format!("./{member}")));
        }
        Language::TypeScript => warnings.extend(ignore(root, "node_modules")),
    }
    Ok(warnings)
}

/// Adds a directory that builds fill to the root's `.gitignore`, unless a line names it. Returns a warning if it cannot.
fn ignore(root: &Path, pattern: &str) -> Option<String> {
    let path = root.join(".gitignore");
    let decoration = ['/', '*', '!', ' '];
    let is_named = |line: &str| line.trim_matches(decoration) == pattern.trim_matches(decoration);
    let add = || {
        let text = decode(&std::fs::read(&path).unwrap_or_default()).map_err(io::Error::other)?;
        if text.lines().any(is_named) {
            return Ok(());
        }
        let is_ended = text.is_empty() || text.ends_with('\n');
        let start = if is_ended { "" } else { "\n" };
        let mut file = File::options().create(true).append(true).open(&path)?;
        writeln!(file, "{start}{pattern}")
    };
    let (error, shown) = (add().err()?, path.display());
    Some(format!(
        "cannot change {shown} ({error}); add {pattern} to it"
    ))
}

/// Whether an entry of Cargo's `members` stands for a path.
fn matches(pattern: &str, path: &str) -> bool {
    let patterns = pattern.split('/').filter(|part| !matches!(*part, "" | "."));
    patterns.clone().count() == path.split('/').count()
        && (patterns.zip(path.split('/')))
            .all(|(pattern, name)| Pattern::new(pattern.as_bytes()).matches(name.as_bytes()))
}

/// A failure is only a warning, because the plugin also builds without its workspace.
fn go_work(root: &Path, command: &str, argument: &str) -> Option<String> {
    let mut go = Command::new("go");
    go.args(["work", command, argument]).env_remove("GOWORK");
    let problem = match go.current_dir(root).output() {
        Ok(output) if output.status.success() => return None,
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => format!("go does not start: {error}"),
    };
    Some(format!(
        "cannot change go.work ({problem}); run `go work {command} {argument}` in {}",
        root.display()
    ))
}
