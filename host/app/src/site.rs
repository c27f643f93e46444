//! `[site]`: the built pages of an application, and the plugin whose routes are served beside them.

use std::path::PathBuf;

use hostd_protocol::site::check_api;

use crate::error::{Error, Place};
use crate::plugin::Plugin;
use crate::tree::Node;

/// A declared site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// The name of one of the application's plugins.
    pub plugin: String,
    /// The path of its routes.
    pub api: String,
    /// The built folder, joined to the directory of the file; `None` for a site without pages.
    pub path: Option<PathBuf>,
    /// The shell command that builds the folder, and the directory in which it runs.
    pub build: Option<(String, PathBuf)>,
    /// The folders whose files never change under one name, each with a slash at both ends; `None` for Vite's convention.
    pub immutable: Option<Vec<String>>,
    /// Where it is declared.
    pub place: Place,
}

impl Site {
    pub(crate) fn parse(node: &Node, plugins: &[Plugin]) -> Result<Self, Error> {
        node.check_keys(&["path", "build", "plugin", "api", "immutable"])?;
        let text = |key| node.get(key).map(Node::text).transpose();
        let names = plugins.iter().map(|it| it.name.as_str());
        let plugin = match (node.get("plugin"), plugins) {
            (None, [only]) => only.name.as_str(),
            (None, _) => {
                return Err(node.error("needs a `plugin`, unless the file declares exactly one"));
            }
            (Some(named), _) => {
                let name = named.text()?;
                let known = names.clone().find(|it| *it == name);
                known.ok_or_else(|| named.place.unknown("plugin", name, names))?
            }
        };
        if let Some(api) = node.get("api") {
            check_api(api.text()?).map_err(|problem| api.place.error(problem))?;
        }
        if let (Some(build), None) = (node.get("build"), node.get("path")) {
            return Err(build.error("needs a `path`: the folder that the command builds"));
        }
        let folder =
            |name: &String| format!("/{}/", name.trim_start_matches("./").trim_matches('/'));
        let immutable = node.get("immutable").map(Node::texts).transpose()?;
        let directory = node.place.directory();
        Ok(Self {
            plugin: plugin.to_owned(),
            api: text("api")?.unwrap_or("/api").to_owned(),
            path: text("path")?.map(|it| directory.join(it)),
            build: text("build")?.map(|it| (it.to_owned(), directory.join("."))),
            immutable: immutable.map(|all| all.iter().map(folder).collect()),
            place: node.place.clone(),
        })
    }

    /// Whether browsers may keep the file with this path, such as `/assets/index-B1a2c3D4.js`, without asking again.
    pub fn is_immutable(&self, path: &str) -> bool {
        if let Some(folders) = &self.immutable {
            return folders.iter().any(|it| path.starts_with(it));
        }
        // Vite ends the name with a dash and eight characters of Base64. A word in lowercase is more likely a person's choice.
        let stem = path
            .strip_prefix("/assets/")
            .and_then(|it| it.rsplit_once('.'));
        match stem.and_then(|(stem, _)| stem.as_bytes().last_chunk::<9>()) {
            Some([b'-', hash @ ..]) => {
                hash.iter()
                    .all(|it| it.is_ascii_alphanumeric() || b"-_".contains(it))
                    && hash[1..].iter().any(u8::is_ascii_uppercase)
            }
            _ => false,
        }
    }
}
