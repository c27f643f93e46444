//! Which SDK a new plugin depends on.

use std::fmt;
use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use serde_json::{Value, json};

use crate::exit::Exit;
use crate::plugin::sdk::{is_checkout, sources};

/// Where the SDK comes from.
#[derive(Debug)]
pub(super) enum Sdk {
    /// A copy of this program's own, in the plugin's directory.
    Copy,
    /// The root of a checkout of hostd, for work on the SDK itself.
    Checkout(PathBuf),
}

impl Sdk {
    /// The one that was asked for: a checkout, or the SDK's directory in one.
    pub(super) fn at(path: &Path) -> Result<Self, Exit> {
        let mut roots = [path.to_owned(), path.join("..")].into_iter();
        let root = roots.find(|root| is_checkout(root)).ok_or_else(|| {
            let shown = path.display();
            Exit::Usage(format!(
                "{shown} has no hostd-sdk; name a checkout of hostd with --sdk"
            ))
        })?;
        Ok(Self::Checkout(root.canonicalize()?))
    }

    /// The directory of the SDK's package, seen from the plugin.
    pub(super) fn path(&self, language: Language) -> PathBuf {
        let copy = Path::new(sources::DIRECTORY);
        match (self, language) {
            (Self::Copy, Language::Rust) => copy.join(language.sdk_directory()),
            // Go takes only such a path for a directory.
            (Self::Copy, _) => Path::new(".").join(copy),
            (Self::Checkout(root), _) => root.join(language.sdk_directory()),
        }
    }

    /// What `Cargo.toml` says of the SDK and of its test harness.
    pub(super) fn dependencies(&self) -> [String; 2] {
        let path = self.path(Language::Rust);
        [path.clone(), path.join("testing")]
            // JSON's strings are TOML's as well.
            .map(|path| format!("{{ path = {} }}", json!(path.to_string_lossy())))
    }

    /// The versions of all dependencies with which the SDK was tested.
    pub(super) fn lock_file(&self) -> Option<String> {
        match self {
            Self::Copy => Some(sources::lock_file().to_owned()),
            Self::Checkout(root) => std::fs::read_to_string(root.join("Cargo.lock")).ok(),
        }
    }

    pub(super) fn to_json(&self, directory: &Path, language: Language) -> Value {
        let path: PathBuf = directory.join(self.path(language)).components().collect();
        let mut sdk = json!({ "path": path.to_string_lossy() });
        if let Self::Copy = self {
            sdk["version"] = sources::VERSION.into();
        }
        sdk
    }
}

impl fmt::Display for Sdk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy => write!(
                f,
                "SDK: {}, copied to {}/; commit it with the plugin",
                sources::VERSION,
                sources::DIRECTORY
            ),
            Self::Checkout(root) => write!(f, "SDK: in {}, as --sdk says", root.display()),
        }
    }
}
