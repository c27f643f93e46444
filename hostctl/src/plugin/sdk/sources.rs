//! The sources of the SDKs, which are part of this program, and the copy of one in a plugin's directory.

use std::borrow::Cow;
use std::io;
use std::path::Path;

use hostd_plugin_build::Language;
use toml_edit::{Array, DocumentMut, value};

use crate::exit::Exit;
use crate::plugin::write_file;

/// The directory of the copy, in the directory of the plugin.
pub(in crate::plugin) const DIRECTORY: &str = "hostd-sdk";

/// The version of these sources.
pub(in crate::plugin) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each file's path in hostd's workspace, and its text. `build.rs` lists them.
const SOURCES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/sdk.rs"));

/// The beginning of the copy's README, by which a copy of any version is recognised.
const HEADING: &str = "# hostd's SDK, copied by hostctl";

/// Files that only the copy has. The README is written first.
const ADDED: [(&str, &str); 3] = [
    (
        "README.md",
        include_str!("../../../templates/sdk-README.md"),
    ),
    (".gitattributes", "* linguist-generated\n"),
    (VERSION_FILE, VERSION),
];

const VERSION_FILE: &str = "VERSION";

/// `cargo fmt --all` also formats dependencies that have a path.
const NO_FORMATTING: (&str, &str) = ("rustfmt.toml", "disable_all_formatting = true\n");

/// Makes the copy in a plugin's directory equal to the sources. Returns whether it had to be written.
pub(in crate::plugin) fn copy_into(directory: &Path, language: Language) -> Result<bool, Exit> {
    let copy = directory.join(DIRECTORY);
    let read = |path: &str| std::fs::read_to_string(copy.join(path));
    if files(language).all(|(path, text)| read(path).is_ok_and(|found| found == text)) {
        return Ok(false);
    }
    if copy.symlink_metadata().is_ok() {
        let shown = copy.display();
        if !read("README.md").is_ok_and(|text| text.starts_with(HEADING)) {
            return Err(Exit::Usage(format!(
                "{shown} is not a copy of the SDK that hostctl made; move it away"
            )));
        }
        std::fs::remove_dir_all(&copy).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot remove {shown}: {error}"))
        })?;
    }
    for (path, text) in files(language) {
        write_file(&copy.join(path), text.as_bytes())?;
    }
    Ok(true)
}

/// The version of the copy in a plugin's directory, if there is one. Older copies for Rust have no `VERSION`.
pub(super) fn version_in(directory: &Path) -> Option<String> {
    let read = |file| std::fs::read_to_string(directory.join(DIRECTORY).join(file)).ok();
    let Some(manifest) = read("Cargo.toml") else {
        return Some(read(VERSION_FILE)?.trim().to_owned());
    };
    let manifest: DocumentMut = manifest.parse().ok()?;
    let version = manifest.get("workspace")?.get("package")?.get("version")?;
    version.as_str().map(str::to_owned)
}

/// The path of one of the SDK's packages, seen from the directory of the crate.
pub(super) fn path_of(package: &str) -> Option<String> {
    let (directory, _) = crates()
        .find(|(_, manifest)| parsed(manifest)["package"]["name"].as_str() == Some(package))?;
    Some(format!("{DIRECTORY}/{directory}"))
}

/// The versions of all dependencies with which the SDK was tested.
pub(in crate::plugin) fn lock_file() -> &'static str {
    let found = SOURCES.iter().find(|(path, _)| *path == "Cargo.lock");
    found.expect("build.rs lists Cargo.lock").1
}

/// The files of a copy.
fn files(language: Language) -> impl Iterator<Item = (&'static str, Cow<'static, str>)> {
    let sources = SOURCES.iter();
    let sources = sources.filter_map(move |&(path, text)| Some((place(path, language)?, text)));
    let for_cargo = (language == Language::Rust).then_some(NO_FORMATTING);
    let all = ADDED.into_iter().chain(for_cargo).chain(sources);
    all.map(|(path, text)| match path {
        "Cargo.toml" => (path, workspace(text).into()),
        _ => (path, text.into()),
    })
}

/// Where a file of hostd's workspace is in the copy for a language, if it belongs there. Rust's SDK is several crates,
/// which keep their places. Each of the others is one directory.
fn place(path: &str, language: Language) -> Option<&str> {
    let inside = |other: Language| path.strip_prefix(other.sdk_directory())?.strip_prefix('/');
    match language {
        _ if path.starts_with("LICENSE") => Some(path),
        Language::Rust => {
            let other = inside(Language::Go).or(inside(Language::TypeScript));
            other.is_none().then_some(path)
        }
        _ => inside(language).filter(|path| *path != "README.md"),
    }
}

/// The directory and the manifest of each crate.
fn crates() -> impl Iterator<Item = (&'static str, &'static str)> {
    let sources = SOURCES.iter();
    sources.filter_map(|&(path, text)| Some((path.strip_suffix("/Cargo.toml")?, text)))
}

/// hostd's workspace with only the SDK's crates as members. They inherit their version and their dependencies from it.
fn workspace(manifest: &str) -> String {
    let mut manifest = parsed(manifest);
    manifest.retain(|key, _| key == "workspace");
    let workspace = manifest["workspace"].as_table_mut();
    let workspace = workspace.expect("hostd's manifest is that of a workspace");
    workspace.retain(|key, _| !matches!(key, "exclude" | "default-members"));
    workspace["members"] = value(crates().map(|(directory, _)| directory).collect::<Array>());
    manifest.to_string()
}

fn parsed(manifest: &str) -> DocumentMut {
    manifest.parse().expect("cargo has read this manifest")
}
