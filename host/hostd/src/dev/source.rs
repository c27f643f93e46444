//! Builds the author's plugin, and lists the files that it is built from.

use std::path::{Path, PathBuf};

use hostd_install::{Location, locate_plugin};
use hostd_machine::{Engine, Plugin, PluginError};
use hostd_plugin_build::{Inputs, Language, Options, place_of_sql};
use hostd_protocol::Limits;
use hostd_protocol::text::one_line;

use crate::config::ConfigError;

/// A plugin's directory, or a component.
#[derive(Clone)]
pub(super) struct Source {
    path: PathBuf,
    origin: Origin,
}

#[derive(Clone, Copy)]
enum Origin {
    Directory(Language),
    File,
    BuiltIn(&'static [u8]),
}

impl Source {
    pub(super) fn new(path: &Path) -> Result<Self, ConfigError> {
        // A directory comes before a shipped plugin of the same name.
        if path.exists() {
            Self::at(path)
        } else {
            Self::shipped(path)
        }
    }

    pub(super) fn shipped(name: &Path) -> Result<Self, ConfigError> {
        match locate_plugin(name).map_err(|error| ConfigError::plugin(name, error))? {
            Location::File(path) => Self::at(&path),
            Location::BuiltIn(component) => {
                let (path, origin) = (name.to_owned(), Origin::BuiltIn(component));
                Ok(Self { path, origin })
            }
        }
    }

    fn at(path: &Path) -> Result<Self, ConfigError> {
        let path = path
            .canonicalize()
            .map_err(|error| ConfigError::plugin(path, error))?;
        let language = path.is_dir().then(|| Language::of(&path)).transpose();
        let language = language
            .map_err(|error| ConfigError::plugin(&path, format!("the directory {error}")))?;
        let origin = language.map_or(Origin::File, Origin::Directory);
        Ok(Self { path, origin })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// The component. A directory is built first.
    pub(super) fn build(&self) -> Result<Vec<u8>, String> {
        match self.origin {
            Origin::Directory(language) => {
                let built = language.build(&self.path, &options());
                return built.map_err(|error| format!("{error:#}"));
            }
            Origin::BuiltIn(component) => return Ok(component.to_vec()),
            Origin::File => {}
        }
        let limit = Limits::default().component_bytes_max;
        let file = hostd_files::read(&self.path, limit).map_err(|error| error.to_string())?;
        // On one line, also if it quotes a name of the component with line breaks.
        Plugin::component_bytes(&file).map_err(|error| one_line(&error.to_string()).into_owned())
    }

    /// What is wrong with the queries of its component, each with its line in the sources.
    pub(super) fn query_problems(&self, engine: &Engine, component: &[u8]) -> Vec<String> {
        let Origin::Directory(_) = self.origin else {
            return Vec::new();
        };
        let problems = hostd_machine::inspect(engine, component)
            .unwrap_or_default()
            .problems;
        let [PluginError::Query(first), ..] = &problems[..] else {
            return Vec::new();
        };
        let all = std::iter::once(&**first).chain(&first.further);
        all.map(
            |it| match place_of_sql(&it.sql, it.place.start, &self.path) {
                Some(place) => format!("{place}: in `{}`, {}", it.query, one_line(&it.message)),
                None => one_line(&it.to_string()).into_owned(),
            },
        )
        .collect()
    }

    /// Adds the files that the last build has read. After an error, some may be missing.
    pub(super) fn add_inputs(&self, inputs: &mut Inputs) -> Result<(), String> {
        match self.origin {
            Origin::Directory(language) => {
                let listed = language.add_inputs(&self.path, &options(), inputs);
                return listed.map_err(|error| format!("{error:#}"));
            }
            Origin::File => drop(inputs.files.insert(self.path.clone())),
            Origin::BuiltIn(_) => {}
        }
        Ok(())
    }
}

fn options() -> Options {
    Options {
        locked: false,
        verbose: true,
        ..Options::default()
    }
}
