//! `[plugins.NAME]`: where a plugin comes from, its settings and its limits.

use std::path::PathBuf;

use hostd_protocol::cluster_version::VERSION_LATEST;
use hostd_protocol::deploy::DeclaredPlugin;
use hostd_protocol::settings::SettingValue;
use hostd_protocol::{Candidate, Limits};
use hostd_schema::Settings;

use crate::error::{Error, Place};
use crate::secret::Secret;
use crate::tree::{DEV, Kind, Node};

/// A declared plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plugin {
    /// The name that the component must have.
    pub name: String,
    /// A directory to build or a component, joined to the directory of the file; `None` for a standard plugin.
    pub path: Option<PathBuf>,
    /// In the order of the file.
    pub settings: Vec<Setting>,
    /// Limits that a plugin can have, within their ranges, sorted by name.
    pub limits: Vec<(String, u64)>,
    /// Where it is declared.
    pub place: Place,
    /// Whether a secret setting may have its value in the file.
    is_dev: bool,
}

/// A declared value of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The setting's name.
    pub name: String,
    /// Its value, which only the plugin's schema can check.
    pub value: Value,
    /// Where it is declared.
    pub place: Place,
}

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// It is in `app.toml`.
    Literal(SettingValue),
    /// It comes from a variable or a file, and must not be printed.
    Secret(Secret),
}

impl Plugin {
    pub(crate) fn parse(node: &Node, environment: Option<&str>) -> Result<Self, Error> {
        node.check_keys(&["path", "settings", "limits"])?;
        let path = node.get("path").map(Node::text).transpose()?;
        let settings = node.entries_of("settings")?.iter().map(Setting::parse);
        let limits = node.entries_of("limits")?.iter().map(limit);
        let mut limits: Vec<_> = limits.collect::<Result<_, _>>()?;
        limits.sort();
        Ok(Self {
            name: name(&node.key, &node.place)?,
            path: path.map(|path| node.place.directory().join(path)),
            settings: settings.collect::<Result<_, _>>()?,
            limits,
            place: node.place.clone(),
            is_dev: environment == Some(DEV),
        })
    }

    /// Checks the declaration against the compiled plugin, and returns the values of the settings, with their secrets read.
    ///
    /// # Errors
    /// The component has another name, a setting is unknown or has a wrong value, or a secret is missing or is in the file.
    pub fn resolve(
        &self,
        compiled: &hostd_machine::Plugin,
    ) -> Result<Vec<(String, SettingValue)>, Error> {
        let (name, actual) = (&self.name, &compiled.description().name);
        if name != actual {
            let message = format!(
                "the plugin at this path is named `{actual}`, not `{name}`; write [plugins.{actual}]"
            );
            return Err(self.place.error(message));
        }
        self.values(compiled.settings())
    }

    /// What a cluster is asked for. It names the compiled plugin by its digest. The errors are those of [`Self::resolve`].
    pub fn declared(&self, compiled: &hostd_machine::Plugin) -> Result<DeclaredPlugin, Error> {
        let secrets = self.settings.iter().filter(|it| it.is_secret());
        Ok(DeclaredPlugin {
            settings: self.resolve(compiled)?.into_iter().collect(),
            secrets: secrets.map(|it| it.name.clone()).collect(),
            limits: self.limits.iter().cloned().collect(),
            ..DeclaredPlugin::new(&self.name, Candidate::Stored(compiled.digest()))
        })
    }

    pub(crate) fn values(&self, declared: &Settings) -> Result<Vec<(String, SettingValue)>, Error> {
        let checked = |setting: &Setting| {
            let Setting { name, place, .. } = setting;
            let Some(declaration) = declared.get(name) else {
                let known = declared.all().iter().map(|known| known.name.as_str());
                return Err(place.unknown("setting", name, known));
            };
            if declaration.secret && !setting.is_secret() && !self.is_dev {
                return Err(place.error(format!(
                    "`{name}` is a secret setting; write {{ env = \"VARIABLE\" }} or {{ file = \"PATH\" }}"
                )));
            }
            let value = setting.read()?;
            // The error about a secret setting quotes no part of the value.
            let mut declaration = declaration.clone();
            declaration.secret |= setting.is_secret();
            let encoded = declaration.encode(&value, VERSION_LATEST);
            encoded.map_err(|invalid| place.error(invalid.to_string()))?;
            Ok((name.clone(), value))
        };
        self.settings.iter().map(checked).collect()
    }
}

impl Setting {
    fn parse(node: &Node) -> Result<Self, Error> {
        let value = match &node.kind {
            _ if Secret::is_meant(node) => Value::Secret(Secret::parse(node)?),
            Kind::Text(text) | Kind::Bare(text) => Value::Literal(SettingValue::Text(text.clone())),
            Kind::List(_) | Kind::Table(_) => Value::Literal(SettingValue::Json(node.to_json())),
        };
        Ok(Self {
            name: node.key.clone(),
            value,
            place: node.place.clone(),
        })
    }

    /// Whether the value comes from a variable or a file, and so must not be printed.
    pub fn is_secret(&self) -> bool {
        matches!(self.value, Value::Secret(_))
    }

    /// The value. A secret is read now.
    pub fn read(&self) -> Result<SettingValue, Error> {
        match &self.value {
            Value::Literal(value) => Ok(value.clone()),
            Value::Secret(secret) => secret.read().map(SettingValue::Text),
        }
    }
}

fn limit(node: &Node) -> Result<(String, u64), Error> {
    match Limits::info(&node.key) {
        Some(info) if info.per_plugin => {}
        Some(_) => {
            return Err(
                node.error("is a limit of the whole cluster; set it with `hostctl plugin limits`")
            );
        }
        None => {
            let known = Limits::ALL.iter().filter(|info| info.per_plugin);
            return Err((node.place).unknown("limit", &node.key, known.map(|info| info.name)));
        }
    }
    let value = node.size()?;
    let checked = Limits::default().set(&node.key, value);
    checked.map_err(|message| node.place.error(message))?;
    Ok((node.key.clone(), value))
}

/// Checks the name of a plugin. Applications and environments have the same kind of name.
pub(crate) fn name(text: &str, place: &Place) -> Result<String, Error> {
    if !hostd_machine::is_name(text) {
        return Err(place.error(
            "a name has up to 64 lowercase letters, digits, '-' and '_', and begins with a letter",
        ));
    }
    Ok(text.to_owned())
}
