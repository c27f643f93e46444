//! Gives a host what the project's `app.toml` declares for the environment `dev`.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;

use hostd_app::{App, AppFile, access};
use hostd_protocol::outbox::OutboxChange;
use hostd_protocol::settings::SettingValue;
use hostd_protocol::{Command, PluginChange, PolicyChange};
use parking_lot::Mutex;

use super::{Host, compile};
use crate::lookup;

/// An application whose plugins are built, and whose settings are checked.
pub(crate) struct Project {
    pub(crate) app: App,
    /// The components of all plugins but the one under test.
    others: Vec<Arc<[u8]>>,
    /// Each value with the names of its plugin and its setting.
    settings: Vec<(String, (String, SettingValue))>,
}

impl Project {
    /// The project of the plugin under test, whose directory this is; `None` if it has no `app.toml`.
    pub(crate) fn find(component: &[u8], directory: &Path) -> Result<Option<Arc<Self>>, String> {
        // The host says why this is no plugin.
        let Ok(tested) = compile(component) else {
            return Ok(None);
        };
        let name = &tested.description().name;
        let Some(file) = AppFile::find(directory, Some(name)).map_err(|it| it.to_string())? else {
            return Ok(None);
        };
        let app = file.dev().clone();
        if app.plugins.iter().all(|declared| declared.name != *name) {
            let file = file.path().display();
            return Err(format!(
                "{file} does not declare the plugin `{name}`; write [plugins.{name}] with its path"
            ));
        }
        let (mut others, mut settings, mut plugins) = (Vec::new(), Vec::new(), Vec::new());
        for declared in &app.plugins {
            let located = |why: String| format!("{}: {why}", declared.place);
            let plugin = if declared.name == *name {
                Arc::clone(&tested)
            } else {
                let other = match &declared.path {
                    Some(path) => lookup::load(path),
                    None => lookup::find(&declared.name, directory),
                };
                let other = other.map_err(located)?;
                others.push(Arc::clone(&other));
                compile(&other).map_err(located)?
            };
            let values = declared.resolve(&plugin).map_err(|it| it.to_string())?;
            settings.extend(values.into_iter().map(|it| (declared.name.clone(), it)));
            plugins.push(plugin);
        }
        let descriptions: Vec<_> = plugins.iter().map(|it| it.description()).collect();
        app.unknown_names(&descriptions).iter().for_each(warn_once);
        Ok(Some(Arc::new(Self {
            app,
            others,
            settings,
        })))
    }
}

/// Not with `eprintln!`, whose output `cargo test` hides if the test passes.
fn warn_once(warning: &hostd_app::Error) {
    static SHOWN: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if SHOWN.lock().insert(warning.to_string()) {
        let _ = writeln!(std::io::stderr(), "warning: {warning}");
    }
}

impl Host {
    /// A host with the plugin in a directory, and with the plugins, settings, limits, endpoints and access rules of its
    /// `app.toml`, if it has one. The caller `test` is an admin.
    ///
    /// # Panics
    /// If a plugin does not build, or the file has a mistake. The message says why.
    pub fn of_project(directory: impl AsRef<Path>) -> Self {
        let component = crate::component(&directory);
        let mut host = Self::new(&component);
        let project = Project::find(&component, directory.as_ref());
        let applied = project.and_then(|project| host.set_up(project));
        applied.unwrap_or_else(|error| panic!("{error}"));
        host
    }

    /// Applies a project to a new host.
    pub(crate) fn set_up(&mut self, project: Option<Arc<Project>>) -> Result<(), String> {
        let Some(project) = project else {
            return Ok(());
        };
        for other in &project.others {
            self.install(other)?;
        }
        let (app, principal) = (&project.app, || "test".to_owned());
        let limits = app.plugins.iter().filter(|it| !it.limits.is_empty());
        let limits = limits.map(|plugin| {
            let values = plugin.limits.iter();
            let values = values.map(|(name, value)| (name.clone(), Some(*value)));
            let change = PluginChange::Limit {
                plugin: Some(plugin.name.clone()),
                values: values.collect(),
            };
            (
                &plugin.place,
                Command::Plugin {
                    principal: principal(),
                    change,
                },
            )
        });
        let endpoints = app.endpoints.iter().map(|endpoint| {
            let (settings, options) = endpoint.unresolved();
            let change = Box::new(OutboxChange::SetEndpointWith(
                settings.clone(),
                options.clone(),
            ));
            (
                &endpoint.place,
                Command::Outbox {
                    principal: principal(),
                    change,
                },
            )
        });
        // The author of the first rules becomes an admin.
        let rules = app.rules.first().map(|first| {
            let change = PolicyChange::Allow(app.rules.iter().map(|it| it.rule.clone()).collect());
            (
                &first.place,
                Command::Policy {
                    principal: principal(),
                    change,
                },
            )
        });
        for (place, command) in limits.chain(endpoints).chain(rules) {
            self.apply(command)
                .map_err(|why| format!("{place}: {why}"))?;
        }
        self.project = Some(project);
        self.set_declared_settings();
        Ok(())
    }

    /// Gives the settings that have no value yet those of the project.
    pub(crate) fn set_declared_settings(&mut self) {
        let project = self.project.clone();
        for (plugin, value) in project.iter().flat_map(|it| &it.settings) {
            let known = self.settings(Some(plugin)).unwrap_or_default();
            if known
                .iter()
                .any(|it| it.name == value.0 && it.changed.is_none())
            {
                // The version under test takes the value. An older one, with which a script begins, may have another type.
                drop(self.change_settings(Some(plugin), vec![value.clone()]));
            }
        }
    }

    pub(crate) fn app(&self) -> Option<&App> {
        self.project.as_ref().map(|project| &project.app)
    }

    /// Whether the access rules let an identity make a call. An unknown command is not refused by them.
    pub(crate) fn allows(
        &self,
        identity: &str,
        command: &str,
        arguments: &[impl AsRef<[u8]>],
    ) -> bool {
        let (view, plugin) = (
            self.view(),
            self.has_command(command).then_some(&*self.plugin),
        );
        let Ok(command) = view.catalogue().command(plugin, command) else {
            return true;
        };
        access::allows(view.policy(), identity, &command.spec, arguments)
    }
}
