//! Which SDK a new plugin depends on.

use std::fmt;
use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use serde_json::{Value, json};

use crate::Error;
use crate::sdk::sources::{self, Contents};
use crate::sdk::{is_checkout, workspace};

/// Where the SDK comes from.
#[derive(Debug)]
pub enum Sdk {
    /// A copy of this program's own, in the plugin's directory or in its workspace.
    Copy {
        /// Its directory, seen from the plugin.
        path: PathBuf,
        /// Its version, if the workspace has it already. A new plugin does not change the SDK of the others.
        found: Option<String>,
    },
    /// The root of a checkout of hostd, for work on the SDK itself.
    Checkout(PathBuf),
}

impl Sdk {
    /// The one that was asked for: a checkout, or the SDK's directory in one.
    pub(super) fn at(path: &Path) -> Result<Self, Error> {
        let mut roots = [path.to_owned(), path.join("..")].into_iter();
        let root = roots.find(|root| is_checkout(root)).ok_or_else(|| {
            let shown = path.display();
            Error::Usage(format!(
                "{shown} has no hostd-sdk; name a checkout of hostd with --sdk"
            ))
        })?;
        Ok(Self::Checkout(root.canonicalize()?))
    }

    /// Makes the copy for a plugin, unless its workspace has one.
    pub(super) fn copy(
        directory: &Path,
        root: Option<&Path>,
        language: Language,
    ) -> Result<Self, Error> {
        let path: PathBuf = match root {
            Some(root) => {
                let shared = workspace::shared_copy(root, language);
                workspace::way_up(directory, root)
                    .join(shared)
                    .components()
                    .collect()
            }
            None => sources::DIRECTORY.into(),
        };
        let copy = directory.join(&path);
        let found = sources::version_of(&copy);
        if found.is_none() {
            sources::write(&copy, Contents::Sdk(language))?;
        }
        Ok(Self::Copy { path, found })
    }

    /// The directory of the SDK's package, seen from the plugin.
    pub(super) fn path(&self, language: Language) -> PathBuf {
        match (self, language) {
            (Self::Checkout(path), _) | (Self::Copy { path, .. }, Language::Rust) => {
                path.join(language.sdk_directory())
            }
            (Self::Copy { path, .. }, _) if path.starts_with("..") => path.clone(),
            // Go takes only such a path for a directory.
            (Self::Copy { path, .. }, _) => Path::new(".").join(path),
        }
    }

    /// The versions of all dependencies with which the SDK was tested.
    pub(super) fn lock_file(&self) -> Option<String> {
        match self {
            Self::Copy { .. } => Some(sources::lock_file()),
            Self::Checkout(root) => std::fs::read_to_string(root.join("Cargo.lock")).ok(),
        }
    }

    /// Its path for the plugin in `directory`, and the version of a copy.
    pub fn to_json(&self, directory: &Path, language: Language) -> Value {
        let path: PathBuf = directory.join(self.path(language)).components().collect();
        let mut sdk = json!({ "path": path.to_string_lossy() });
        if let Self::Copy { found, .. } = self {
            sdk["version"] = found.as_deref().unwrap_or(sources::VERSION).into();
        }
        sdk
    }
}

impl fmt::Display for Sdk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy { path, found: None } => write!(
                f,
                "SDK: {}, copied to {}/; commit it with the plugin",
                sources::VERSION,
                path.display()
            ),
            Self::Copy {
                path,
                found: Some(version),
            } => {
                write!(
                    f,
                    "SDK: {version}, the workspace's copy in {}/",
                    path.display()
                )
            }
            Self::Checkout(root) => write!(f, "SDK: in {}, as --sdk says", root.display()),
        }
    }
}
