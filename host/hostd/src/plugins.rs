//! Installs the plugin files that a node was started with, if the cluster does not have them. It must not know what a
//! plugin does.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hostd_install::{Location, locate_plugin};
use hostd_machine::{Engine, Plugin};
use hostd_protocol::slow_command::delay_by;
use hostd_protocol::{Command, Limits, RejectionCode};
use hostd_replica::Replica;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::config::ConfigError;
use crate::start_error::StartError;
use crate::starting::Progress;

/// How long one attempt to install may take before it is tried again.
const ATTEMPT: Duration = Duration::from_secs(5);

/// How long a plugin waits for the cluster version that it needs. A cluster changes to it once its last node is upgraded.
const VERSION_WITHIN: Duration = Duration::from_secs(10);

/// A plugin file, validated and compiled before the node opens anything.
#[derive(Clone)]
pub struct PluginFile {
    path: PathBuf,
    component: Vec<u8>,
    plugin: Arc<Plugin>,
}

/// Reads a plugin: a file, or the name of a shipped one.
///
/// # Errors
/// Names the file, which cannot be read or is larger than a component may be.
pub fn read_plugin(path: &Path) -> Result<Vec<u8>, ConfigError> {
    let file = match locate_plugin(path).map_err(|error| ConfigError::plugin(path, error))? {
        Location::File(file) => file,
        Location::BuiltIn(component) => return Ok(component.to_vec()),
    };
    let limit = Limits::default().component_bytes_max;
    hostd_files::read(&file, limit).map_err(|error| ConfigError::plugin(path, error))
}

/// Reads and compiles every file, so that a bad one is reported before anything starts.
pub fn load(engine: &Engine, paths: &[PathBuf]) -> Result<Vec<PluginFile>, ConfigError> {
    paths
        .iter()
        .map(|path| {
            let (component, plugin) = engine
                .compile_file(read_plugin(path)?)
                .map_err(|error| ConfigError::plugin(path, error))?;
            Ok(PluginFile {
                path: path.clone(),
                component,
                plugin,
            })
        })
        .collect()
}

/// As [`load`], and says in the log which file takes long.
pub(crate) async fn load_with_progress(
    engine: &Arc<Engine>,
    paths: &[PathBuf],
    progress: &Progress,
) -> Result<Vec<PluginFile>, StartError> {
    let mut files = Vec::new();
    for path in paths {
        progress.work("compiling the plugin", path);
        let (result, loaded) = oneshot::channel();
        let (engine, one) = (Arc::clone(engine), [path.clone()]);
        // Not a thread of the runtime, which would wait for it when the node is stopped.
        std::thread::Builder::new()
            .name("compile".into())
            .spawn(move || drop(result.send(load(&engine, &one))))?;
        let panicked = |_| StartError::Fault("the thread that compiled has panicked".into());
        files.extend(loaded.await.map_err(panicked)??);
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
    if let Ok(Some(version)) = view.zones_version()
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
        for finding in view.call_warnings(plugin).findings {
            tracing::warn!(plugin, "{finding}");
        }
    }
}

/// Returns whether nothing is left to do: the plugin is installed, or the cluster refuses it.
async fn try_install(replica: &Replica, file: &PluginFile, version_by: Instant) -> bool {
    let name = &file.plugin.description().name;
    let version = &file.plugin.description().version;
    let digest = file.plugin.digest();
    // A node that is up to date knows the installed plugins without writing to the log.
    let current = replica.read_barrier(Instant::now() + ATTEMPT).await;
    let view = replica.views().latest();
    let installed = view
        .catalogue()
        .plugins()
        .find(|(description, _)| description.name == *name);
    if let Some((_, present)) = installed {
        if present != digest {
            another_version(name, file);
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
        Err(rejection) if matches!(rejection.code, RejectionCode::Rejected(_)) => {
            another_version(name, file);
        }
        Err(rejection) => {
            tracing::error!(plugin = name, file = %file.path.display(), %rejection, "the cluster refused the plugin");
        }
    }
    true
}

fn another_version(name: &str, file: &PluginFile) {
    let path = file.path.display();
    tracing::warn!(
        plugin = name,
        "the cluster runs another version of this plugin, and goes on running it; to replace it: hostctl \
         plugin upgrade {path}"
    );
}
