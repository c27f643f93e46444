//! `hostctl plugin sdk`: gives a plugin's directory a copy of the SDK that this program was built with.
//!
//! hostd's packages are in no registry. With a copy, a plugin builds wherever it is cloned, also without hostd.

mod manifest;
pub(super) mod sources;

use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use serde_json::json;
use toml_edit::DocumentMut;

use super::write_file;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;
use sources::{DIRECTORY, VERSION};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin sdk
  hostctl plugin sdk ~/votes

Replaces DIR/hostd-sdk by the SDK that is part of this hostctl, in the plugin's language. Changes in DIR/hostd-sdk are \
lost. In Rust it also points the dependencies in DIR/Cargo.toml to it; for plugins in a workspace, name the workspace's \
directory.")]
pub(crate) struct Sdk {
    /// Directory of the plugin
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,
}

pub(super) fn run(global: &Global, Sdk { directory }: Sdk) -> Result<(), Exit> {
    let before = sources::version_in(&directory);
    let changed = match language(&directory)? {
        Language::Rust => update_crate(&directory)?,
        language => update(&directory, language)?,
    };

    let copy = directory.join(DIRECTORY);
    let shown = copy.display();
    match global.output {
        Format::Json => output::json(&json!({
            "path": std::path::absolute(&copy)?.to_string_lossy(),
            "version": VERSION,
            "before": before,
            "changed": changed,
        }))?,
        Format::Text if changed => {
            let before = before.map_or_else(String::new, |before| format!(" (it was {before})"));
            output::line(&format!(
                "the plugin uses SDK {VERSION} in {shown} now{before}; test it, and commit the changes"
            ))?;
        }
        Format::Text => output::line(&format!("{shown} is up to date: SDK {VERSION}"))?,
    }
    Ok(())
}

/// Replaces the copy, and makes the crate depend on it. Returns whether anything has changed.
fn update_crate(directory: &Path) -> Result<bool, Exit> {
    let mut manifest = read_manifest(directory)?;
    let original = manifest.to_string();
    check_directory(directory, &manifest)?;
    let file = directory.join("Cargo.toml");
    if !manifest::use_copy(&mut manifest) {
        return Err(Exit::Usage(format!(
            "{} does not depend on hostd-sdk; name a plugin's directory, or make one with `hostctl plugin new DIR`",
            file.display()
        )));
    }
    let copied = sources::copy_into(directory, Language::Rust)?;
    let manifest = manifest.to_string();
    if manifest != original {
        write_file(&file, manifest.as_bytes())?;
    }
    Ok(copied || manifest != original)
}

/// Replaces the copy in Go or TypeScript, if the plugin depends on it. Returns whether it has changed.
fn update(directory: &Path, language: Language) -> Result<bool, Exit> {
    let file = directory.join(language.manifest());
    if std::fs::read_to_string(&file)?.contains(DIRECTORY) {
        return sources::copy_into(directory, language);
    }
    let line = match language {
        Language::Go => format!("replace hostd.local/sdk => ./{DIRECTORY}"),
        _ => format!(r#""@hostd/sdk": "file:./{DIRECTORY}""#),
    };
    Err(Exit::Usage(format!(
        "{} does not use a copy of the SDK; if this is a plugin, give it `{line}` first",
        file.display()
    )))
}

/// The language of the plugin in a directory.
pub(super) fn language(directory: &Path) -> Result<Language, Exit> {
    Language::of(directory).map_err(|error| Exit::Usage(format!("{} {error}", directory.display())))
}

/// Tells the author if a plugin has the SDK of another hostctl.
pub(super) fn note_other_version(directory: &Path) {
    if let Some(version) = sources::version_in(directory).filter(|version| version != VERSION) {
        output::note(&format!(
            "the plugin has SDK {version}; `hostctl plugin sdk {}` replaces it by {VERSION}",
            directory.display()
        ));
    }
}

/// Whether a directory is laid out like a checkout of hostd.
pub(super) fn is_checkout(directory: &Path) -> bool {
    let manifest = read_manifest(&directory.join("guest-sdk"));
    manifest.is_ok_and(|manifest| {
        let name = manifest.get("package").and_then(|table| table.get("name"));
        name.and_then(|name| name.as_str()) == Some("hostd-sdk")
    })
}

fn read_manifest(directory: &Path) -> Result<DocumentMut, Exit> {
    let file = directory.join("Cargo.toml");
    let shown = file.display();
    let text = std::fs::read_to_string(&file).map_err(|error| {
        Exit::Usage(format!(
            "cannot read {shown}: {error}; name a plugin's directory, or make one with `hostctl plugin new DIR`"
        ))
    })?;
    text.parse().map_err(|error: toml_edit::TomlError| {
        let problem = error.message();
        Exit::Usage(format!(
            "{shown} is not valid TOML: {problem}; `cargo check` shows where"
        ))
    })
}

/// Refuses a directory in which cargo could not use a copy of the SDK.
fn check_directory(directory: &Path, manifest: &DocumentMut) -> Result<(), Exit> {
    let shown = directory.display();
    if is_checkout(directory) {
        return Err(Exit::Usage(format!(
            "{shown} has the SDK's own sources; name a plugin's directory"
        )));
    }
    if manifest.contains_key("workspace") {
        return Ok(());
    }
    let directory = directory.canonicalize()?;
    let is_workspace =
        |root: &&Path| read_manifest(root).is_ok_and(|manifest| manifest.contains_key("workspace"));
    match directory.ancestors().find(is_workspace) {
        None => Ok(()),
        Some(root) => Err(Exit::Usage(format!(
            "{shown} is in the workspace {root}, whose members share one SDK: put hostd-sdk into its \
             [workspace.dependencies], and run `hostctl plugin sdk {root}`",
            root = root.display()
        ))),
    }
}
