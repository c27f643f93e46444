//! The sources of the SDKs, which are part of this program, and the copy of one in a project.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use hostd_plugin_build::Language;
use serde_json::{Map, Value};
use toml_edit::{Array, DocumentMut, Item, Table, value};

use super::dependencies::for_each_list;
use crate::{Error, write_file};

/// The directory of the copy, in the directory of the plugin.
pub(crate) const DIRECTORY: &str = "hostd-sdk";

/// The directory of the copy of the client for browsers, in the directory of a web application.
pub(crate) const CLIENT_DIRECTORY: &str = "hostd-client";

/// The client's sources in hostd's workspace.
const CLIENT: &str = "client/typescript";

/// Lets a bundler use the client's sources, which then need no build of their own.
const CLIENT_PACKAGE: (&str, &str) = (
    "package.json",
    include_str!("../../../../hostctl/templates/client-package.json"),
);

/// The version of these sources.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Each file's path in hostd's workspace, and its text. `build.rs` lists them.
const SOURCES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/sdk.rs"));

/// The beginning of the copy's README, by which a copy of any version is recognised.
const HEADING: &str = "# hostd's SDK, copied by hostctl";

/// Files that only the copy has. The README is written first.
const ADDED: [(&str, &str); 3] = [
    (
        "README.md",
        include_str!("../../../../hostctl/templates/sdk-README.md"),
    ),
    (".gitattributes", "* linguist-generated\n"),
    (VERSION_FILE, VERSION),
];

const VERSION_FILE: &str = "VERSION";

/// `cargo fmt --all` also formats dependencies that have a path.
const NO_FORMATTING: (&str, &str) = ("rustfmt.toml", "disable_all_formatting = true\n");

/// The crates that a plugin is compiled with. The others are `hostd-testing` and its dependencies.
const GUEST_CRATES: [&str; 2] = ["guest-sdk", "guest-sdk/macros"];

/// What a copy holds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    /// What is needed to build a plugin in this language.
    Sdk(Language),
    /// The SDK for Rust, and `hostd-testing` with the machine.
    WithTesting,
    /// The client library for browsers.
    Client,
}

/// Makes a copy equal to the sources. Returns whether it had to be written.
pub(crate) fn write(copy: &Path, contents: Contents) -> Result<bool, Error> {
    let read = |path: &str| std::fs::read_to_string(copy.join(path));
    if files(contents).all(|(path, text)| read(path).is_ok_and(|found| found == text)) {
        return Ok(false);
    }
    if copy.symlink_metadata().is_ok() {
        let shown = copy.display();
        if !read("README.md").is_ok_and(|text| text.starts_with(HEADING)) {
            return Err(Error::Usage(format!(
                "{shown} is not a copy of the SDK that hostctl made; move it away"
            )));
        }
        std::fs::remove_dir_all(copy).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot remove {shown}: {error}"))
        })?;
    }
    for (path, text) in files(contents) {
        write_file(&copy.join(path), text.as_bytes())?;
    }
    Ok(true)
}

/// The version of a copy, if it is one.
pub fn version_of(copy: &Path) -> Option<String> {
    let version = std::fs::read_to_string(copy.join(VERSION_FILE)).ok()?;
    Some(version.trim().to_owned())
}

/// The path of one of the SDK's packages, seen from the directory of the crate.
pub(super) fn path_of(package: &str) -> Option<String> {
    let (directory, _) = crates(Contents::WithTesting)
        .find(|(_, manifest)| manifest["package"]["name"].as_str() == Some(package))?;
    Some(format!("{DIRECTORY}/{directory}"))
}

/// The packages that only [`Contents::WithTesting`] has.
pub(super) fn testing_packages() -> Vec<String> {
    crates(Contents::WithTesting)
        .filter(|(directory, _)| !GUEST_CRATES.contains(directory))
        .filter_map(|(_, manifest)| Some(manifest["package"]["name"].as_str()?.to_owned()))
        .collect()
}

/// The versions of the SDK's dependencies with which it was tested. Cargo adds the plugin at its first build.
pub(crate) fn lock_file() -> String {
    let found = SOURCES.iter().find(|(path, _)| *path == "Cargo.lock");
    let mut lock = parsed(found.expect("build.rs lists Cargo.lock").1);
    let packages = lock["package"].as_array_of_tables_mut();
    let packages = packages.expect("a lock file has packages");
    let is_among = |names: &BTreeSet<String>, package: &Table| {
        package.contains_key("source")
            && names.contains(package["name"].as_str().unwrap_or_default())
    };
    let mut needed = dependencies(Contents::Sdk(Language::Rust));
    loop {
        let indirect: BTreeSet<_> = (packages.iter())
            .filter(|package| is_among(&needed, package))
            .filter_map(|package| package.get("dependencies")?.as_array())
            .flatten()
            .filter_map(|entry| Some(entry.as_str()?.split(' ').next()?.to_owned()))
            .collect();
        if indirect.is_subset(&needed) {
            break;
        }
        needed.extend(indirect);
    }
    packages.retain(|package| is_among(&needed, package));
    lock.to_string()
}

/// The files of a copy.
fn files(contents: Contents) -> impl Iterator<Item = (&'static str, Cow<'static, str>)> {
    let for_cargo = place("Cargo.toml", contents).map(|_| NO_FORMATTING);
    let for_npm = (contents == Contents::Client).then_some(CLIENT_PACKAGE);
    let added = ADDED.into_iter().chain(for_cargo).chain(for_npm);
    let all = added.chain(sources(contents));
    all.map(move |(path, text)| match path {
        "Cargo.toml" => (path, workspace(text, contents).into()),
        "package.json" if for_npm.is_none() => (path, npm_package(text).into()),
        _ if path.ends_with("/Cargo.toml") => (path, without_tests(text).to_string().into()),
        _ => (path, text.into()),
    })
}

fn sources(contents: Contents) -> impl Iterator<Item = (&'static str, &'static str)> {
    let sources = SOURCES.iter();
    sources.filter_map(move |&(path, text)| Some((place(path, contents)?, text)))
}

/// Where a file of hostd's workspace is in a copy, if it belongs there. Rust's SDK is several crates, which keep their
/// places. Each of the others is one directory.
fn place(path: &str, contents: Contents) -> Option<&str> {
    let inside = |directory: &str| path.strip_prefix(directory)?.strip_prefix('/');
    match contents {
        _ if path.starts_with("LICENSE") => Some(path),
        Contents::Client => inside(CLIENT).filter(|path| !path.starts_with("src/node")),
        Contents::WithTesting => {
            let others = [Language::Go, Language::TypeScript].map(Language::sdk_directory);
            let other = others.into_iter().chain([CLIENT]).find_map(inside);
            other.is_none().then_some(path)
        }
        Contents::Sdk(Language::Rust) => {
            let mut parts = GUEST_CRATES.into_iter().filter_map(inside).chain([path]);
            let is_needed = parts.any(|part| part == "Cargo.toml" || part.starts_with("src/"));
            is_needed.then_some(path)
        }
        Contents::Sdk(other) => inside(other.sdk_directory()).filter(|path| *path != "README.md"),
    }
}

/// The directory and the manifest of each crate.
fn crates(contents: Contents) -> impl Iterator<Item = (&'static str, DocumentMut)> {
    sources(contents)
        .filter_map(|(path, text)| Some((path.strip_suffix("/Cargo.toml")?, without_tests(text))))
}

/// The names of the crates' direct dependencies.
fn dependencies(contents: Contents) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (_, mut manifest) in crates(contents) {
        for_each_list(&mut manifest, |list| {
            names.extend(list.iter().map(|(name, _)| name.to_owned()));
        });
    }
    names
}

fn without_tests(manifest: &str) -> DocumentMut {
    let mut manifest = parsed(manifest);
    manifest.retain(|key, _| !matches!(key, "dev-dependencies" | "test" | "bench" | "example"));
    manifest
}

/// hostd's workspace with only the SDK's crates as members. They inherit their version and their dependencies from it.
fn workspace(manifest: &str, contents: Contents) -> String {
    let mut manifest = parsed(manifest);
    manifest.retain(|key, _| key == "workspace");
    let workspace = manifest["workspace"].as_table_mut();
    let workspace = workspace.expect("hostd's manifest is that of a workspace");
    workspace.retain(|key, _| !matches!(key, "exclude" | "default-members"));
    let members = crates(contents).map(|(directory, _)| directory);
    workspace["members"] = value(members.collect::<Array>());
    if let Item::Table(all) = &mut workspace["dependencies"] {
        let used = dependencies(contents);
        all.retain(|name, _| used.contains(name));
    }
    manifest.to_string()
}

/// The package without dependencies. npm would install them beside it, where a workspace can have other versions. The
/// build uses those of the plugin.
fn npm_package(manifest: &str) -> String {
    let mut manifest: Map<_, _> = serde_json::from_str(manifest).expect("npm reads this file");
    manifest.retain(|key, _| !matches!(key.as_str(), "scripts" | "devDependencies"));
    let tools = manifest.remove("peerDependencies");
    manifest.insert("tools".into(), tools.unwrap_or_default());
    format!("{:#}\n", Value::Object(manifest))
}

fn parsed(manifest: &str) -> DocumentMut {
    manifest.parse().expect("cargo has read this manifest")
}
