//! What is wrong with a configuration.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use hostd_protocol::text::one_line;
use thiserror::Error;

/// Errors in a configuration. Each message says what to change.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// A flag's value, or a combination.
    #[error("{flag}: {}", one_line(detail))]
    Flag {
        /// The flag or flags.
        flag: &'static str,
        /// What is wrong.
        detail: String,
    },
    /// The configuration file.
    #[error("--config {}: {detail}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// A plugin's file.
    #[error("--plugin {}: {}", path.display(), one_line(detail))]
    Plugin {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
}

impl ConfigError {
    pub(crate) fn flag(flag: &'static str, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self::Flag { flag, detail }
    }

    pub(crate) fn plugin(path: &Path, detail: impl Display) -> Self {
        let (path, detail) = (path.to_owned(), detail.to_string());
        Self::Plugin { path, detail }
    }
}

impl From<hostd_jwt::SettingsError> for ConfigError {
    fn from(error: hostd_jwt::SettingsError) -> Self {
        Self::flag(error.flag, error.detail)
    }
}
