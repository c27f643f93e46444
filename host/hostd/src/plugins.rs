//! Installs the plugin files that a node was started with, if the cluster has neither them nor their data. It must not know
//! what a plugin does.
//!
//! A node's flags are often older than the cluster's plugins. So a start never undoes what an operator has done since.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hostd_install::{Location, locate_plugin};
use hostd_machine::{CompileError, Engine, Plugin, PluginError, View};
use hostd_protocol::slow_command::delay_by;
use hostd_protocol::{Command, Failure, FailureCode, Limits, PluginInfo, database, hex};
use hostd_replica::Replica;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::config::ConfigError;
use crate::start_error::StartError;
use crate::starting::Progress;

/// How long one attempt to install may take before it is tried again.
const ATTEMPT: Duration = Duration::from_secs(5);

/// How long a plugin waits for the cluster version that it needs. A cluster changes to it once its last node is upgraded.
const VERSION_WITHIN: Duration = Duration::from_secs(10);

/// How long a request waits for a plugin that is about to be installed.
const REQUEST_WAIT: Duration = Duration::from_secs(3);

/// A plugin file, validated and compiled before the node opens anything.
#[derive(Clone)]
pub struct PluginFile {
    path: PathBuf,
    component: Vec<u8>,
    plugin: Arc<Plugin>,
}

impl PluginFile {
    pub(crate) fn schema(&self) -> &hostd_schema::Schema {
        self.plugin.schema()
    }

    pub(crate) fn name(&self) -> &str {
        &self.plugin.description().name
    }
}

/// The plugins of `--plugin`, and whether this node has tried to install them yet.
pub(crate) struct Installation {
    names: Vec<String>,
    has_ended: watch::Sender<bool>,
}

impl Installation {
    pub(crate) fn of(files: &[PluginFile]) -> Self {
        Self {
            names: files.iter().map(|file| file.name().to_owned()).collect(),
            has_ended: watch::Sender::new(false),
        }
    }

    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
    }

    /// The names of the plugins, once the installation has ended.
    pub(crate) fn tried(&self) -> Option<&[String]> {
        self.has_ended.borrow().then_some(&self.names)
    }

    /// Waits a moment for `plugin` if this node is about to install it, or with `None` for all such
    /// plugins. The error tells the client to try again.
    ///
    /// Only a plugin that is missing is waited for. The installation may need another request
    /// first, such as one that frees disk space.
    pub(crate) async fn wait_for(
        &self,
        plugin: Option<&str>,
        runs: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let is_meant =
            |name: &str| plugin.is_none_or(|it| database::split(it).0.eq_ignore_ascii_case(name));
        let is_awaited = || {
            self.tried().is_none() && self.names.iter().any(|name| is_meant(name) && !runs(name))
        };
        if !is_awaited() {
            return Ok(());
        }
        let mut has_ended = self.has_ended.subscribe();
        drop(timeout(REQUEST_WAIT, has_ended.wait_for(|it| *it)).await);
        if is_awaited() {
            let message = "this node is still installing its plugins: try again";
            return Err(Failure::new(FailureCode::NoLeader, message));
        }
        Ok(())
    }
}

/// Reads a plugin: a file, or the name of a shipped one.
///
/// # Errors
/// Names the file, which cannot be read or is larger than a component may be.
pub(crate) fn read_plugin(path: &Path) -> Result<Vec<u8>, ConfigError> {
    let file = match locate_plugin(path).map_err(|error| ConfigError::plugin(path, error))? {
        Location::File(file) => file,
        Location::BuiltIn(component) => return Ok(component.to_vec()),
    };
    let limit = Limits::default().component_bytes_max;
    hostd_files::read(&file, limit).map_err(|error| ConfigError::plugin(path, error))
}

/// Reads and compiles every file, so that a bad one is reported before anything starts.
pub fn load(engine: &Engine, paths: &[PathBuf]) -> Result<Vec<PluginFile>, ConfigError> {
    let load = |path: &PathBuf| {
        compile(engine, path, read_plugin(path)?).map_err(|error| ConfigError::plugin(path, error))
    };
    paths.iter().map(load).collect()
}

fn compile(engine: &Engine, path: &Path, file: Vec<u8>) -> Result<PluginFile, CompileError> {
    let (component, plugin) = engine.compile_file(file)?;
    Ok(PluginFile {
        path: path.into(),
        component,
        plugin,
    })
}

/// As [`load`], and says in the log which file takes long.
pub(crate) async fn load_with_progress(
    engine: &Arc<Engine>,
    paths: &[PathBuf],
    has_state: bool,
    progress: &Progress,
) -> Result<Vec<PluginFile>, StartError> {
    let mut files = Vec::new();
    for path in paths {
        progress.work("compiling the plugin", path);
        let (result, loaded) = oneshot::channel();
        let (engine, one) = (Arc::clone(engine), path.clone());
        // Not a thread of the runtime, which would wait for it when the node is stopped.
        std::thread::Builder::new()
            .name("compile".into())
            .spawn(move || {
                drop(result.send(read_plugin(&one).map(|file| compile(&engine, &one, file))));
            })?;
        let panicked = |_| StartError::Fault("the thread that compiled has panicked".into());
        let explain = |error| match error {
            ConfigError::Plugin { path, detail } if has_state && !path.exists() => {
                let detail = format!(
                    "{detail}; a cluster keeps the plugins that were installed, so if it has this one, start without this flag"
                );
                ConfigError::Plugin { path, detail }
            }
            error => error,
        };
        match loaded.await.map_err(panicked)?.map_err(explain)? {
            Ok(file) => files.push(file),
            // The cluster may have it already, and then the limits of a new file must not keep this node from starting.
            Err(CompileError::Plugin(error @ PluginError::Compiler(_))) if has_state => {
                let (file, error) = (path.display(), error.to_string());
                tracing::error!(%file, error, "this file of --plugin is not installed");
            }
            Err(CompileError::Plugin(error)) => return Err(ConfigError::plugin(path, error).into()),
            Err(CompileError::Fault(fault)) => return Err(fault.into()),
        }
    }
    Ok(files)
}

/// Installs the plugins that the cluster does not have. Waits until the cluster accepts writes.
pub(crate) async fn install(replica: &Replica, files: Vec<PluginFile>) {
    let version_by = Instant::now() + VERSION_WITHIN;
    for file in &files {
        while !try_install(replica, file, version_by).await {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
    // Only now, because the files may be in any order.
    let view = replica.views().latest();
    let bundled = hostd_schema::bundled_zones_version();
    if let Ok(Some(version)) = view.zones().version()
        && *version < *bundled
    {
        tracing::warn!(
            "the cluster has the time zones of {version}; for those of {bundled}: hostctl zones update"
        );
    }
    for file in &files {
        let plugin = &file.plugin.description().name;
        for warning in file.plugin.schema().warnings() {
            tracing::warn!(plugin, "{warning}");
        }
        for finding in view.plugins().call_warnings(plugin).findings {
            tracing::warn!(plugin, "{finding}");
        }
    }
}

/// Returns whether nothing is left to do: the cluster knows the plugin, or refuses it.
#[hostd_planted::site("revive-removed")]
async fn try_install(replica: &Replica, file: &PluginFile, version_by: Instant) -> bool {
    let name = &file.plugin.description().name;
    let version = &file.plugin.description().version;
    // A node that is up to date knows the installed plugins without writing to the log.
    let current = replica.read_barrier(Instant::now() + ATTEMPT).await;
    let view = replica.views().latest();
    if let Some(known) = find(&view, name) {
        if current.is_ok() {
            explain(&known, file);
        }
        return true;
    }
    if view.needs_newer_cluster_version(&file.plugin) {
        // A node that is still catching up does not know the cluster's version yet.
        let is_late = current.is_ok() && Instant::now() > version_by;
        if is_late {
            tracing::error!(
                plugin = name,
                "the plugin is not installed, because it needs cluster version {}: upgrade hostd on all nodes, then run: \
                 hostctl plugin install {}",
                file.plugin.cluster_version_min(),
                file.path.display()
            );
        }
        return is_late;
    }
    let command = Command::Install {
        principal: "hostd".into(),
        component: file.component.clone(),
    };
    // An earlier attempt may be in the log already, while the other nodes compile it. It is not logged again.
    let written = async {
        current?;
        let deadline = Instant::now() + ATTEMPT;
        replica.provide_zones(&file.plugin, deadline).await?;
        replica.write(command, deadline).await
    };
    let outcome = match written.await {
        Ok(outcome) => outcome,
        Err(failure) => {
            tracing::info!(plugin = name, %failure, "the plugin is not installed yet; trying again");
            return false;
        }
    };
    match outcome {
        Ok(_) => {
            tracing::info!(plugin = name, version, "plugin installed");
            if let Some(&fuel) = file.plugin.schema().limits.get("fuel_per_command")
                && fuel > view.limits().fuel_per_command
            {
                let delay = delay_by(fuel);
                tracing::info!(
                    plugin = name,
                    fuel,
                    "with the fuel that it declares, a write {delay}"
                );
            }
        }
        Err(rejection) => {
            // Another node or an operator may have been faster.
            if let Some(known) = find(&replica.views().latest(), name) {
                explain(&known, file);
            } else {
                tracing::error!(plugin = name, file = %file.path.display(), %rejection, "the cluster refused the plugin");
            }
        }
    }
    true
}

/// A plugin that runs, or that was removed and has data.
pub(crate) fn find(view: &View, name: &str) -> Option<PluginInfo> {
    view.plugins().list().into_iter().find(|it| it.name == name)
}

/// Logs why a file is not used, unless the cluster runs it.
fn explain(known: &PluginInfo, file: &PluginFile) {
    let (plugin, path) = (&known.name, file.path.display());
    let (digest, version) = (
        hex(&file.plugin.digest()),
        &file.plugin.description().version,
    );
    let Some(running) = known.description.as_ref().map(|it| &it.version) else {
        return tracing::warn!(
            plugin,
            "this plugin was removed and does not run; --plugin does not install it again while its data are kept. To start the \
             version that ran last: hostctl plugin rollback {plugin}"
        );
    };
    match known.versions.iter().find(|kept| kept.digest == digest) {
        Some(kept) if kept.active => {}
        Some(_) => tracing::warn!(
            plugin,
            "the cluster runs another version of this plugin ({running}), which has replaced that of {path} ({version}); give \
             --plugin the file of {running}, or leave the flag out"
        ),
        None => tracing::warn!(
            plugin,
            "the cluster runs another version of this plugin ({running}), and goes on running it; to replace it with {version}: \
             hostctl plugin upgrade {path}"
        ),
    }
}

/// What `/readyz` says about those plugins of `--plugin` that do not run.
pub(crate) fn not_running(view: &View, names: &[String]) -> Option<String> {
    let runs = |name: &&str| view.catalogue().schema(name).is_some();
    let missing: Vec<_> = names
        .iter()
        .map(String::as_str)
        .filter(|it| !runs(it))
        .collect();
    let missing = Some(missing.join(", ")).filter(|names| !names.is_empty())?;
    Some(format!(
        "named by --plugin, but not running: {missing}; see `hostctl plugin list` and this node's log"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_requests_for_a_missing_plugin_wait_for_the_installation() {
        let installation = Installation {
            names: vec!["kv".into(), "ticket".into()],
            has_ended: watch::Sender::new(false),
        };
        let wait_for = |plugin| installation.wait_for(plugin, |name| name == "ticket");
        let begun = Instant::now();
        assert_eq!(wait_for(Some("ticket")).await, Ok(()));
        assert_eq!(wait_for(Some("other")).await, Ok(()));
        assert_eq!(begun.elapsed(), Duration::ZERO);

        for plugin in [Some("KV@1"), None] {
            let refusal = wait_for(plugin).await.unwrap_err();
            assert!(hostd_protocol::CallError::from(refusal).is_retryable());
        }

        let begun = Instant::now();
        let (waited, ()) = tokio::join!(biased; wait_for(None), async { installation.end() });
        assert_eq!((waited, begun.elapsed()), (Ok(()), Duration::ZERO));
    }
}
