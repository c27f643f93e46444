//! Makes what the cluster is asked for: builds the plugins, and reads the secrets.

use std::collections::BTreeMap;
use std::path::Path;

use hostd_app::{App, AppFile};
use hostd_data::DataError;
use hostd_protocol::deploy::{Application, DeclaredPlugin};
use hostd_protocol::{Candidate, PluginDescription};

use super::site::{self, Pieces};
use crate::args::Global;
use crate::exit::Exit;
use crate::output::{self, progress::Terminal};
use crate::plugin::package;

/// An application that is ready to be deployed.
pub(super) struct Built {
    /// It names the components by their digests.
    pub(super) application: Application,
    pub(super) descriptions: Vec<PluginDescription>,
    components: BTreeMap<[u8; 32], Vec<u8>>,
    pub(super) pieces: Pieces,
}

impl Built {
    pub(super) fn of(global: &Global, file: &AppFile, app: &App) -> Result<Self, Exit> {
        let read_ca = |file: &Path| {
            hostd_data::ca::read(file, &Terminal).map_err(|error| match error {
                DataError::Usage(why) => why,
                other => format!("{other:?}"),
            })
        };
        // These are found before the slow builds.
        refuse([unknown_plugins(file), app.missing_secrets()].concat())?;
        let mut application = app.application(read_ca).map_err(wrong)?;
        let (mut descriptions, mut components) = (Vec::new(), BTreeMap::new());
        for plugin in &app.plugins {
            let made = match &plugin.path {
                Some(directory) if directory.is_dir() => {
                    package::for_tests(global, directory, None)
                }
                // With `./`, a missing file is never taken for a standard plugin.
                Some(file) => package::for_tests(global, file, Some(&Path::new(".").join(file))),
                None => package::for_tests(global, Path::new("."), Some(Path::new(&plugin.name))),
            }?;
            refuse(file.mistakes(plugin, &made.plugin))?;
            let component = hostd_machine::Plugin::component_bytes(&made.component);
            let component = component.map_err(|it| wrong(plugin.place.error(it.to_string())))?;
            let digest = *blake3::hash(&component).as_bytes();
            application.plugins.push(DeclaredPlugin {
                component: Candidate::Stored(digest),
                ..plugin.declared(&made.plugin).map_err(wrong)?
            });
            descriptions.push(made.plugin.description().clone());
            components.insert(digest, component);
        }
        let mut pieces = Pieces::default();
        for plugin in &mut application.plugins {
            if let Some(declared) = app.site.as_ref().filter(|it| it.plugin == plugin.name) {
                let Candidate::Stored(digest) = &plugin.component else {
                    unreachable!("each component is named by its digest above");
                };
                plugin.site = Some(site::build(declared, &components[digest], &mut pieces)?);
            }
        }
        for warning in app.warnings() {
            output::warn(&warning.to_string());
        }
        Ok(Self {
            application,
            descriptions,
            components,
            pieces,
        })
    }

    /// The component with this digest; empty if it is none of the application's.
    pub(super) fn component(&self, digest: &[u8; 32]) -> &[u8] {
        self.components.get(digest).map_or(&[], Vec::as_slice)
    }
}

/// The plugins of any environment that have no path, and are no standard plugins.
fn unknown_plugins(file: &AppFile) -> Vec<hostd_app::Error> {
    let plugins = file.all().flat_map(|it| &it.plugins);
    let unknown = plugins.filter(|it| it.path.is_none()).filter_map(|it| {
        let why = hostd_install::locate_plugin(Path::new(&it.name)).err()?;
        Some(
            it.place
                .error(format!("`{}` has no `path`: {why}", it.name)),
        )
    });
    unknown.collect()
}

/// Fails with all these errors, if there are any. Environments repeat those of the common values, so each is shown once.
pub(super) fn refuse(mut errors: Vec<hostd_app::Error>) -> Result<(), Exit> {
    errors.sort_by_key(|it| (it.place.line, it.message.clone()));
    errors.dedup();
    match &errors[..] {
        [] => Ok(()),
        [one] => Err(Exit::invalid(one.to_string())),
        all => Err(Exit::Invalid(
            "nothing was changed, for these reasons".into(),
            all.iter().map(ToString::to_string).collect(),
        )),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
pub(super) fn wrong(error: hostd_app::Error) -> Exit {
    Exit::invalid(error.to_string())
}
