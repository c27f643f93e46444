//! `[site]`: the built pages of an application, and the plugin whose routes are served beside them.

use std::path::PathBuf;

use hostd_protocol::site::{Rules, check_api};

use crate::error::{Error, Place};
use crate::plugin::Plugin;
use crate::tree::{Kind, Node};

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
    /// Its fallback page, redirects, headers and content types.
    pub rules: Rules,
    /// Where it is declared.
    pub place: Place,
}

impl Site {
    pub(crate) fn parse(node: &Node, plugins: &[Plugin]) -> Result<Self, Error> {
        node.check_keys(&[
            "path",
            "build",
            "plugin",
            "api",
            "immutable",
            "fallback",
            "redirects",
            "headers",
            "types",
        ])?;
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
        let api = text("api")?.unwrap_or("/api");
        Ok(Self {
            plugin: plugin.to_owned(),
            api: api.to_owned(),
            rules: rules(node, api)?,
            path: text("path")?.map(|it| directory.join(it)),
            build: text("build")?.map(|it| (it.to_owned(), directory.join("."))),
            immutable: immutable.map(|all| all.iter().map(folder).collect()),
            place: node.place.clone(),
        })
    }

    /// The site as a cluster gets it, still without files.
    pub fn without_files(&self) -> hostd_protocol::site::Site {
        hostd_protocol::site::Site {
            rules: self.rules.clone(),
            ..hostd_protocol::site::Site::new(&self.api)
        }
    }

    /// Whether the file with this path is in a folder of `immutable`. Without that key, it is `None`,
    /// and the bundler's manifest decides.
    pub fn is_immutable(&self, path: &str) -> Option<bool> {
        let folders = self.immutable.as_ref()?;
        Some(folders.iter().any(|it| path.starts_with(it)))
    }
}

/// Each rule is checked alone first, so that its error has its line.
fn rules(site: &Node, api: &str) -> Result<Rules, Error> {
    let mut all = Rules::default();
    let mut add = |node: &Node, push: &dyn Fn(&mut Rules)| {
        let mut alone = Rules::default();
        push(&mut alone);
        push(&mut all);
        alone.check(api).map_err(|it| node.place.error(it))
    };
    if let Some(node) = site.get("fallback") {
        let (page, status) = with_status(node, "page")?;
        let page = format!("/{}", page.trim_start_matches('/'));
        let status = status.unwrap_or(if page == "/404.html" { 404 } else { 200 });
        add(node, &|it| it.fallback = Some((page.clone(), status)))?;
    }
    for node in site.entries_of("redirects")? {
        let (target, status) = with_status(node, "to")?;
        let rule = (node.key.clone(), target.to_owned(), status.unwrap_or(301));
        add(node, &|it| it.redirects.push(rule.clone()))?;
    }
    for pattern in site.entries_of("headers")? {
        for node in pattern.entries()? {
            let (name, value) = (node.key.to_ascii_lowercase(), node.text()?.trim());
            let rule = (pattern.key.clone(), name, value.to_owned());
            add(node, &|it| it.headers.push(rule.clone()))?;
        }
    }
    for node in site.entries_of("types")? {
        let rule = (node.key.clone(), node.text()?.to_owned());
        add(node, &|it| it.types.push(rule.clone()))?;
    }
    all.check(api).map_err(|it| site.place.error(it))?;
    Ok(all)
}

/// Reads `"TEXT"`, or `{ KEY = "TEXT", status = NUMBER }`.
fn with_status<'a>(node: &'a Node, key: &str) -> Result<(&'a str, Option<u16>), Error> {
    if !matches!(node.kind, Kind::Table(_)) {
        return Ok((node.text()?, None));
    }
    node.check_keys(&[key, "status"])?;
    let text = node.get(key).ok_or_else(|| node.lacks(key, None))?.text()?;
    let status = node.get("status").map(|it| {
        let status = it.to_json().parse();
        status.map_err(|_| it.error("must be a number such as 302"))
    });
    Ok((text, status.transpose()?))
}
