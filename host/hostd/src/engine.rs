//! Sets up the WebAssembly engine of a node: its code cache, its entropy, the clock for profiles, and `--perf-map`.
//!
//! It must not know which plugins run.

use std::fs::{self, File};
use std::path::Path;

use hostd_files::system;
use hostd_machine::{Engine, Fault};
use parking_lot::Mutex;

use crate::config::{ConfigError, NodeConfig};
use crate::data_dir;
use crate::start_error::StartError;

/// `data` is the data directory that keeps compiled code.
pub(crate) fn open(config: &NodeConfig, data: &Path) -> Result<Engine, StartError> {
    let engine = if config.plugins.perf_map {
        create_perf_map()?;
        Engine::with_perf_map(hostd_machine::FEATURES)?
    } else {
        Engine::new(hostd_machine::FEATURES)?
    };
    let mut entropy = [0; 16];
    getrandom::fill(&mut entropy)
        .map_err(|error| Fault::Engine(format!("the system gives no random bytes: {error}")))?;
    let budget = crate::memory::Budget::of(config);
    let engine = engine
        .with_read_memory(budget.reads, budget.large_read())
        .with_compiler_memory(budget.compiler())
        .keep_compiled(data_dir::compiled(data))
        .with_entropy(entropy)
        .with_stopwatch(system::uptime);
    Ok(match config.cluster.version_max {
        Some(newest) => engine.up_to_cluster_version(newest),
        None => engine,
    })
}

/// Creates the file that all nodes of this process share. wasmtime appends to whatever has its name, which could be the
/// map of an earlier process, or another user's link.
fn create_perf_map() -> Result<(), ConfigError> {
    static IS_CREATED: Mutex<bool> = Mutex::new(false);
    let mut is_created = IS_CREATED.lock();
    if !*is_created {
        let path = format!("/tmp/perf-{}.map", std::process::id());
        // If a file remains, the next step reports it.
        let _ = fs::remove_file(&path);
        File::create_new(&path).map_err(|error| {
            ConfigError::flag("--perf-map", format!("cannot create {path}: {error}"))
        })?;
        *is_created = true;
    }
    Ok(())
}
