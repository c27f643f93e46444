//! The languages of plugins.

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "lower")]
pub(crate) enum Language {
    TypeScript,
    Go,
    Rust,
}

impl Language {
    /// The name in paths.
    pub(crate) fn id(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The name under which `cargo xtask plugins` builds a plugin in this language.
    pub(crate) fn plugin(self, name: &str) -> String {
        match self {
            Self::Rust => name.to_owned(),
            _ => format!("{name}-{}", self.id()),
        }
    }
}
