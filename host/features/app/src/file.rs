//! The whole file: gives each environment the common values and its own, and checks all environments.

use std::path::Path;

use hostd_protocol::text;

use crate::app::App;
use crate::endpoint::KEYS_OF_SERVICE;
use crate::error::{Error, Place};
use crate::plugin;
use crate::secret::{self, Secret};
use crate::tree::{self, DEV, Kind, Node};

/// The name of the file, in the directory of a project.
pub const FILE: &str = "app.toml";

/// Levels of tables that an environment changes key by key: the root, `plugins`, a plugin, and its `settings`.
const MERGED_LEVELS: usize = 4;

/// A checked `app.toml`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppFile {
    place: Place,
    dev: App,
    /// One for each environment but `dev`; if there is none, one of the common values.
    deployed: Vec<App>,
}

impl AppFile {
    /// Reads the file in a directory.
    ///
    /// # Errors
    /// It cannot be read, or has a mistake in any environment.
    pub fn read(directory: &Path) -> Result<Self, Error> {
        let path = directory.join(FILE);
        let path = path.strip_prefix(".").unwrap_or(&path);
        let bytes = secret::read_bytes(path);
        let bytes = bytes.map_err(|error| whole(path).error(error.to_string()))?;
        Self::parse(path, &bytes)
    }

    /// The file of the plugin in a directory: the one that is there, or else the nearest one above that declares this
    /// directory or a plugin with this name.
    ///
    /// # Errors
    /// A file on the way has a mistake. One that does not have the word `plugin` counts as another program's.
    pub fn find(directory: &Path, name: Option<&str>) -> Result<Option<Self>, Error> {
        let Ok(directory) = directory.canonicalize() else {
            return Ok(None);
        };
        let is_it = |plugin: &plugin::Plugin| {
            let path = plugin.path.as_ref();
            path.is_some_and(|path| {
                name == Some(&plugin.name) || path.canonicalize().is_ok_and(|it| it == directory)
            })
        };
        for above in directory.ancestors() {
            let path = above.join(FILE);
            let is_foreign = || secret::read_text(&path).is_ok_and(|text| !text.contains("plugin"));
            if !path.is_file() || is_foreign() {
                continue;
            }
            let file = Self::read(above)?;
            if above == directory || file.dev.plugins.iter().any(is_it) {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    /// As [`Self::read`], for the contents of the file at `path`. It reads no file and no variable.
    pub fn parse(path: &Path, bytes: &[u8]) -> Result<Self, Error> {
        let place = whole(path);
        let text = text::decode(bytes).map_err(|error| place.error(error.to_string()))?;
        let mut common = tree::parse(&place, &text)?;
        common.check_keys(&[
            "name",
            "rules",
            "plugins",
            "endpoints",
            "users",
            "site",
            "env",
        ])?;
        let environments = common.entries_of("env")?.to_vec();
        common.retain(|entry| entry.key != "env");

        let (mut dev, mut deployed) = (for_dev(common.clone()), Vec::new());
        for own in &environments {
            let name = plugin::name(&own.key, &own.place)?;
            own.check_keys(&["rules", "plugins", "endpoints", "users", "site"])?;
            if name == DEV {
                merge(&mut dev, own, MERGED_LEVELS);
                continue;
            }
            let mut merged = common.clone();
            merge(&mut merged, own, MERGED_LEVELS);
            deployed.push(App::parse(&merged, Some(&name))?);
        }
        if deployed.is_empty() {
            deployed.push(App::parse(&common, None)?);
        }
        let dev = App::parse(&dev, Some(DEV))?;
        Ok(Self {
            place,
            dev,
            deployed,
        })
    }

    /// The file, as it was named.
    pub fn path(&self) -> &Path {
        &self.place.file
    }

    /// The application for `hostd dev` and for tests. It has no URL and no secret of another environment.
    pub fn dev(&self) -> &App {
        &self.dev
    }

    /// The application in each environment, also in `dev`.
    pub fn all(&self) -> impl Iterator<Item = &App> {
        self.deployed.iter().chain([&self.dev])
    }

    /// Checks settings and rules against a compiled plugin, in each environment that has it from the same path. It reads no secret.
    pub fn mistakes(
        &self,
        declared: &plugin::Plugin,
        compiled: &hostd_machine::Plugin,
    ) -> Vec<Error> {
        let mut errors = Vec::new();
        for app in self.all() {
            let mut plugins = app.plugins.iter();
            if let Some(same) =
                plugins.find(|it| it.name == declared.name && it.path == declared.path)
            {
                let mut same = same.clone();
                // An unknown setting is refused before its value is read.
                same.settings
                    .retain(|it| !it.is_secret() || compiled.settings().get(&it.name).is_none());
                errors.extend(same.resolve(compiled).err());
                errors.extend(
                    app.rules
                        .iter()
                        .filter_map(|it| it.unknown_command(compiled.description())),
                );
            }
        }
        errors
    }

    /// The application to deploy, for the value of `--env`.
    ///
    /// # Errors
    /// The environment is unknown or is `dev`, or none is named although the file has some.
    pub fn environment(&self, name: Option<&str>) -> Result<&App, Error> {
        let mut all = self.deployed.iter();
        if let Some(app) = all.find(|app| app.environment.as_deref() == name) {
            return Ok(app);
        }
        let names = self.deployed.iter();
        let names: Vec<_> = names.filter_map(|app| app.environment.as_deref()).collect();
        Err(match name {
            None => (self.place).error(format!("choose an environment with --env: {}", names.join(", "))),
            Some(DEV) => self.place.error(
                "the environment dev is for `hostd dev` and for tests; give that of a cluster another name, such as staging",
            ),
            Some(name) => self.place.unknown("environment", name, names),
        })
    }
}

fn whole(path: &Path) -> Place {
    Place {
        file: path.into(),
        line: None,
    }
}

/// Adds an environment's rules to the common ones, and replaces other values.
fn merge(common: &mut Node, own: &Node, levels: usize) {
    let is_rules = levels == MERGED_LEVELS - 1 && own.key == "rules";
    let is_merged = levels > 1 || levels == 1 && !["url", "secret"].contains(&own.key.as_str());
    match (&mut common.kind, &own.kind) {
        _ if is_rules => common.kind = Kind::List([common.items(), own.items()].concat()),
        (Kind::Table(entries), Kind::Table(others)) if is_merged => {
            for other in others {
                match entries.iter_mut().find(|entry| entry.key == other.key) {
                    Some(entry) => merge(entry, other, levels - 1),
                    None => entries.push(other.clone()),
                }
            }
        }
        _ => *common = own.clone(),
    }
}

/// The common values without those that may be production's: URLs, credentials, and all that comes from variables and files.
fn for_dev(mut common: Node) -> Node {
    common.retain(|section| {
        let name = section.key.clone();
        section.retain(|declared| {
            declared.retain(|entry| match (name.as_str(), entry.key.as_str()) {
                ("endpoints", key) => !KEYS_OF_SERVICE.contains(&key),
                ("users", "secret") => false,
                ("plugins", "settings") => {
                    entry.retain(|setting| !Secret::is_meant(setting));
                    true
                }
                _ => true,
            });
            true
        });
        true
    });
    common
}
