//! The languages that have an SDK, and how a plugin's directory shows its language.

use std::fmt;
use std::path::Path;

use anyhow::Result;

use crate::inputs::{self, Inputs};
use crate::{Options, cargo, go, steps, typescript};

/// A language that has an SDK.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Language {
    /// A crate.
    Rust,
    /// A module with a package `main`.
    Go,
    /// A package of npm.
    TypeScript,
}

impl Language {
    /// All of them. A directory with several manifests has the first of their languages.
    pub const ALL: [Self; 3] = [Self::Rust, Self::Go, Self::TypeScript];

    /// The language of the plugin in a directory.
    pub fn of(directory: &Path) -> Result<Self, NoManifest> {
        let mut all = Self::ALL.into_iter();
        all.find(|language| directory.join(language.manifest()).is_file())
            .ok_or(NoManifest)
    }

    /// The file that makes a directory a project of this language.
    pub fn manifest(self) -> &'static str {
        match self {
            Self::Rust => "Cargo.toml",
            Self::Go => "go.mod",
            Self::TypeScript => "package.json",
        }
    }

    /// The directory of the language's SDK in hostd's sources.
    pub fn sdk_directory(self) -> &'static str {
        match self {
            Self::Rust => "guest-sdk",
            Self::Go => "guest-sdk/go",
            Self::TypeScript => "guest-sdk/typescript",
        }
    }

    /// Builds the plugin in a directory into a component. Of the options, only `verbose` applies to all languages.
    pub fn build(self, directory: &Path, options: &Options) -> Result<Vec<u8>> {
        let build = match self {
            Self::Rust => return Ok(crate::build(directory, options)?.component),
            Self::Go => go::build,
            Self::TypeScript => typescript::build,
        };
        let steps = steps::read(directory, self)?;
        let mut component = build(directory, &steps, options)
            .map_err(|error| crate::conversions::advise(error, directory, self))?;
        crate::collections::append(directory, &mut component)?;
        steps::append(&steps, &mut component)?;
        Ok(component)
    }

    /// Adds the inputs of the last build of the plugin in `directory`, which is an absolute path.
    ///
    /// # Errors
    /// A tool fails, as it does with a malformed manifest. The directory and its manifests are added nevertheless.
    pub fn add_inputs(self, directory: &Path, options: &Options, found: &mut Inputs) -> Result<()> {
        found.directories.insert(directory.to_owned());
        steps::add_inputs(found, directory, self);
        let (listed, names) = match self {
            Self::Rust => (cargo::inputs::add(found, directory, options), inputs::RUST),
            Self::Go => (go::inputs::add(found, directory), inputs::GO),
            Self::TypeScript => (
                typescript::inputs::add(found, directory),
                inputs::TYPESCRIPT,
            ),
        };
        found.add_manifests(&names);
        listed
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rust => "Rust",
            Self::Go => "Go",
            Self::TypeScript => "TypeScript",
        })
    }
}

/// The error for a directory that is no plugin's. Its text follows the directory's name.
#[derive(Clone, Copy, Debug)]
pub struct NoManifest;

impl fmt::Display for NoManifest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "has no Cargo.toml, go.mod or package.json; name a plugin's directory, or make one with \
             `hostctl plugin new DIR`",
        )
    }
}

impl std::error::Error for NoManifest {}
