//! `hostctl plugin sdk`: gives a plugin or a workspace a copy of the SDK that this program was built with.
//!
//! hostd's packages are in no registry. With a copy, a plugin builds wherever it is cloned, also without hostd.

mod dependencies;
mod manifest;
pub(super) mod sources;
mod testing;
pub(super) mod workspace;

use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;
use sources::{Contents, DIRECTORY, VERSION};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin sdk
  hostctl plugin sdk ~/votes
  hostctl plugin sdk --no-testing

Replaces the plugin's copy of the SDK by the SDK that is part of this hostctl. Changes in the copy are lost. In a \
workspace it replaces the copy that the plugins share. In Rust it also points the dependencies in Cargo.toml to the \
copy, which has hostd-testing only if a crate depends on that.")]
pub(crate) struct Sdk {
    /// Directory of the plugin, or of a workspace
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    /// Add hostd-testing, for tests that are written in Rust, and the host's sources that it needs
    #[arg(long)]
    testing: bool,

    /// Remove hostd-testing; `cargo test` then runs the scripts with hostctl
    #[arg(long, conflicts_with = "testing")]
    no_testing: bool,
}

pub(super) fn run(global: &Global, arguments: Sdk) -> Result<(), Exit> {
    let directory = &arguments.directory;
    let copies: Vec<_> = (Language::ALL.into_iter())
        .filter_map(|language| Some((language, workspace::copy_of(directory, language)?)))
        .collect();
    let Some(&(first, _)) = copies.first() else {
        return Err(Exit::Usage(why_no_copy(directory)?));
    };
    if arguments.testing && first != Language::Rust {
        return Err(Exit::Usage(format!(
            "--testing is for Rust; test a plugin in {first} with `hostctl plugin test`"
        )));
    }

    let mut reports = Vec::new();
    for (language, copy) in copies {
        let before = sources::version_of(&copy);
        let changed = match language {
            Language::Rust => update_crates(&arguments)?,
            _ => sources::write(&copy, Contents::Sdk(language))?,
        };
        let shown = copy.display();
        match global.output {
            Format::Json => reports.push(json!({
                "path": std::path::absolute(&copy)?.to_string_lossy(),
                "version": VERSION,
                "before": before,
                "changed": changed,
            })),
            Format::Text if changed => {
                let before = before
                    .filter(|before| before != VERSION)
                    .map_or_else(String::new, |before| format!(" (it was {before})"));
                output::line(&format!(
                    "the plugin uses SDK {VERSION} in {shown} now{before}; test it, and commit the changes"
                ))?;
            }
            Format::Text => output::line(&format!("{shown} is up to date: SDK {VERSION}"))?,
        }
    }
    if let Some((report, others)) = reports.split_first_mut() {
        if !others.is_empty() {
            report["others"] = Value::Array(others.to_vec());
        }
        output::json(&*report)?;
    }
    Ok(())
}

/// Replaces the copy for Rust, and makes the crate or its workspace depend on it. Returns whether anything has changed.
fn update_crates(arguments: &Sdk) -> Result<bool, Exit> {
    let root = workspace::cargo_root(&arguments.directory)?;
    if is_checkout(&root) {
        return Err(Exit::Usage(format!(
            "{} has the SDK's own sources; name a plugin's directory",
            root.display()
        )));
    }
    let mut changed = arguments.no_testing && testing::remove(&arguments.directory)?;
    let contents = if arguments.testing || testing::is_needed(&root) {
        Contents::WithTesting
    } else {
        Contents::Sdk(Language::Rust)
    };
    changed |= sources::write(&root.join(DIRECTORY), contents)?;
    changed |= manifest::edit(&root, |manifest| {
        manifest::use_copy(manifest);
    })?;
    if arguments.testing {
        changed |= testing::add(&arguments.directory, &root)?;
    } else if changed && contents == Contents::WithTesting {
        output::note(&format!(
            "the copy has the host's sources, for hostd-testing; if all tests are scripts, \
             `hostctl plugin sdk {} --no-testing` removes them",
            root.display()
        ));
    }
    Ok(changed)
}

/// What to do about a directory that uses no copy.
fn why_no_copy(directory: &Path) -> Result<String, Exit> {
    let language = language(directory)?;
    let file = directory.join(language.manifest());
    let file = file.display();
    let line = match language {
        Language::Rust => {
            let root = workspace::cargo_root(directory)?;
            return Ok(if root == directory {
                format!(
                    "{file} does not depend on hostd-sdk; name a plugin's directory, or make one with `hostctl plugin new DIR`"
                )
            } else {
                format!(
                    "{file} is in the workspace {}, whose members share one SDK: put `hostd-sdk = {{}}` into its \
                     [workspace.dependencies] first",
                    root.display()
                )
            });
        }
        Language::Go => format!("replace hostd.local/sdk => ./{DIRECTORY}"),
        Language::TypeScript => format!(r#""@hostd/sdk": "file:./{DIRECTORY}""#),
    };
    Ok(format!(
        "{file} does not use a copy of the SDK; if this is a plugin, give it `{line}` first"
    ))
}

/// The language of the plugin in a directory.
pub(super) fn language(directory: &Path) -> Result<Language, Exit> {
    Language::of(directory).map_err(|error| Exit::Usage(format!("{} {error}", directory.display())))
}

/// Tells the author if a plugin has the SDK of another hostctl.
pub(super) fn note_other_version(directory: &Path, language: Language) {
    if let Some(copy) = workspace::copy_of(directory, language)
        && let Some(version) = sources::version_of(&copy).filter(|version| version != VERSION)
    {
        output::note(&format!(
            "the plugin has SDK {version}; `hostctl plugin sdk {}` replaces it by {VERSION}",
            directory.display()
        ));
    }
}

/// Whether a directory is laid out like a checkout of hostd.
pub(super) fn is_checkout(directory: &Path) -> bool {
    let manifest = manifest::read(&directory.join("guest-sdk"));
    manifest.is_ok_and(|manifest| {
        let name = manifest.get("package").and_then(|table| table.get("name"));
        name.and_then(|name| name.as_str()) == Some("hostd-sdk")
    })
}
