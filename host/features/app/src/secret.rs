//! Values that come from a variable or a file.

use std::env::{self, VarError};
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use hostd_protocol::text;

use crate::error::{Error, Place};
use crate::tree::Node;

/// Most bytes of `app.toml`, and of a file that it names.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Where a value comes from that must not be printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secret {
    source: Source,
    place: Place,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    Variable(String),
    File(String),
}

impl Secret {
    /// Whether a value has the form `{ env = … }` or `{ file = … }`.
    pub(crate) fn is_meant(node: &Node) -> bool {
        matches!(node.entries(), Ok([only]) if only.key == "env" || only.key == "file")
    }

    pub(crate) fn parse(node: &Node) -> Result<Self, Error> {
        let Ok([only]) = node.entries() else {
            return Err(node.error("must be { env = \"VARIABLE\" } or { file = \"PATH\" }, so that no secret is in this file"));
        };
        node.check_keys(&["env", "file"])?;
        let name = only.text()?.to_owned();
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
        let source = match only.key.as_str() {
            "file" => Source::File(name),
            _ if !name.is_empty() && name.bytes().all(is_plain) => Source::Variable(name),
            _ => {
                return Err(only.error(
                    "must be the name of a variable: letters, digits and '_', without '$'",
                ));
            }
        };
        let place = node.place.clone();
        Ok(Self { source, place })
    }

    /// Reads the value, without a line break at its end.
    ///
    /// # Errors
    /// It is missing, or empty: CI services give an empty variable for a secret that they do not have.
    pub fn read(&self) -> Result<String, Error> {
        let value = match &self.source {
            Source::Variable(name) => env::var(name).map_err(|error| match error {
                VarError::NotPresent => "is not set".to_owned(),
                VarError::NotUnicode(_) => "is not UTF-8".to_owned(),
            }),
            Source::File(path) => read_text(&self.place.directory().join(path))
                .map_err(|error| format!("cannot be read: {error}")),
        };
        let value = value.map_err(|problem| self.error(&problem))?;
        match text::setting(&value) {
            "" => Err(self.error("is empty")),
            value => Ok(value.to_owned()),
        }
    }

    /// An error that begins with the variable or the file.
    pub(crate) fn error(&self, problem: &str) -> Error {
        self.place.error(match &self.source {
            Source::Variable(name) => format!("the variable {name} {problem}"),
            Source::File(path) => format!("the file {path} {problem}"),
        })
    }
}

/// Reads a file, unless it is too large to be the right one.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut file = File::open(path)?.take(FILE_BYTES_MAX + 1);
    if file.read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it has more than 4 MiB"));
    }
    Ok(bytes)
}

pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    text::decode(&read_bytes(path)?).map_err(io::Error::other)
}
