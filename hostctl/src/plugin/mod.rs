//! `hostctl plugin`: its subcommands. Those for authors (`new`, `sdk`, `build`, `test`, `fuzz`, `check`, `world`) need no server.

mod access;
pub(crate) mod activate;
mod audit;
mod blame;
mod build;
mod calls;
pub(crate) mod changes;
mod check;
mod client;
pub(crate) mod compatibility;
mod corpus;
mod coverage;
mod differences;
mod dry_run;
mod explain;
mod fuzz;
pub(crate) mod limits;
mod list;
mod logs;
mod new;
mod ownership;
pub(crate) mod package;
mod profile;
pub(crate) mod remove;
pub(crate) mod report;
pub(crate) mod schema;
mod sdk;
mod settings;
mod show;
mod test;
pub(crate) mod versions;
mod world;

use std::path::Path;
use std::time::Duration;

use hostd_client::Client;
use hostd_install::{Location, locate_plugin};
use hostd_protocol::PluginInfo;

use crate::args::Global;
use crate::exit::Exit;
use crate::{run_connected, run_here};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl plugin new ~/votes           make a plugin to start from
  hostctl plugin test ~/votes          build it and run its test scripts
  hostctl plugin fuzz ~/votes          search for bugs in its logic
  hostctl plugin build ~/votes         build the component votes.wasm
  hostctl plugin check votes.wasm      find everything that is wrong with a file
  hostctl plugin install votes.wasm    add the plugin to the cluster
  hostctl plugin upgrade votes.wasm    replace it by a new version while it runs
  hostctl plugin rollback votes        go back to the version before
  hostctl plugin show votes            show its versions, state and limits
  hostctl plugin logs votes --follow   print its output and failures
  hostctl plugin profile votes         show what each of its commands uses
  hostctl plugin limits -p votes keys_max=1000000

The first five need no server. docs/guide/2-plugin.md explains how to write a plugin.")]
pub(crate) enum Command {
    /// List the cluster's plugins
    List,
    /// Show a plugin of the cluster: its versions, state and limits
    Show(show::Show),
    /// Print a plugin's output and failures, from all nodes
    Logs(logs::Logs),
    /// Show the calls, time, fuel and rows of each command
    Profile(profile::Profile),
    /// Check a plugin's invariants in the current state
    Audit(audit::Audit),
    /// Find the call that broke an invariant, or those that broke ownership checks
    Blame(Box<blame::Blame>),
    /// Print the types of a plugin's commands and data, as JSON
    Schema(schema::Schema),
    /// Show how each declared query of a plugin reads its tables
    Explain(explain::Explain),
    /// Write a typed client of a plugin, in Rust, Go, Python or TypeScript
    Client(client::Client),
    /// Add a plugin to the cluster
    Install(activate::Install),
    /// Replace a plugin by another version while it runs
    Upgrade(Box<activate::Upgrade>),
    /// End a migration or an index build; the old version goes on
    Cancel(versions::Cancel),
    /// Go back to an earlier version that the cluster keeps
    Rollback(versions::Rollback),
    /// Delete a version that the cluster keeps for a rollback
    Forget(versions::Forget),
    /// Remove a plugin
    Remove(remove::Remove),
    /// Show and change how much plugins may use
    Limits(limits::Limits),
    /// Show and change the settings of a plugin
    Settings(settings::Settings),
    /// Make a new plugin in Rust, Go or TypeScript, with code and tests to start from
    New(new::New),
    /// Update the SDK in a plugin's directory to the one of this hostctl
    Sdk(sdk::Sdk),
    /// Build a plugin into a component
    Build(build::Build),
    /// Build a plugin and run its test scripts
    Test(test::Test),
    /// Search for a sequence of events after which a plugin is wrong
    Fuzz(fuzz::Fuzz),
    /// Find everything that is wrong with a plugin file
    Check(check::Check),
    /// Write the interface files for plugins in other languages than Rust
    World(world::World),
}

pub(crate) fn run(global: &Global, command: Command) -> Result<(), Exit> {
    let changing = &global.with_timeout(TIMEOUT_MIN);
    match command {
        Command::List => run_connected(global, list::run, ()),
        Command::Show(show) => run_connected(global, show::run, show),
        Command::Logs(logs) => run_here(logs::run(global, logs)),
        Command::Profile(profile) => run_here(profile::run(global, profile)),
        Command::Audit(audit) => run_connected(global, audit::run, audit),
        Command::Blame(blame) => run_here(blame::run(global, *blame)),
        Command::Schema(schema) => schema::run(global, schema),
        Command::Explain(explain) => explain::run(global, &explain),
        Command::Client(client) => client::run(global, client),
        Command::Install(install) => run_here(activate::install(changing, install)),
        Command::Upgrade(upgrade) => run_here(activate::upgrade(changing, *upgrade)),
        Command::Cancel(cancel) => run_connected(changing, versions::cancel, cancel),
        Command::Rollback(rollback) => run_connected(changing, versions::rollback, rollback),
        Command::Forget(forget) => run_connected(changing, versions::forget, forget),
        Command::Remove(remove) => run_connected(changing, remove::run, remove),
        Command::Limits(limits) => run_connected(changing, limits::run, limits),
        Command::Settings(settings) => run_here(settings::run(global, settings)),
        Command::New(new) => new::run(global, &new),
        Command::Sdk(sdk) => sdk::run(global, sdk),
        Command::Build(build) => build::run(global, build),
        Command::Test(test) => test::run(global, test),
        Command::Fuzz(fuzz) => fuzz::run(global, fuzz),
        Command::Check(check) => check::run(global, check),
        Command::World(world) => world::run(global, world),
    }
}

/// The shortest deadline for changes of plugins.
pub(crate) const TIMEOUT_MIN: Duration = Duration::from_mins(1);

/// Bytes of a plugin's file. A component may have less; this leaves room for debug information, which is removed.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A plugin's file, or the shipped plugin of that name.
fn read(file: &Path) -> Result<Vec<u8>, Exit> {
    let file = match locate_plugin(file).map_err(|error| Exit::Usage(error.to_string()))? {
        Location::File(file) => file,
        Location::BuiltIn(component) => return Ok(component.to_vec()),
    };
    hostd_files::read(&file, FILE_BYTES_MAX).map_err(|error| {
        let file = file.display();
        Exit::Usage(format!(
            "cannot read {file}: {error}; name a file that `hostctl plugin build` made"
        ))
    })
}

/// As [`read`], for a file that is sent to the cluster.
fn read_component(file: &Path) -> Result<Vec<u8>, Exit> {
    let component = read(file)?;
    if component.is_empty() {
        return Err(Exit::invalid(format!(
            "{}: the file is empty",
            file.display()
        )));
    }
    Ok(component)
}

/// One of the cluster's plugins.
pub(crate) async fn find(client: &Client, name: &str) -> Result<PluginInfo, Exit> {
    among(client.plugins().await?.0, name)
}

/// The plugin with this name.
fn among(plugins: Vec<PluginInfo>, name: &str) -> Result<PluginInfo, Exit> {
    let names: Vec<String> = plugins.iter().map(|plugin| plugin.name.clone()).collect();
    plugins
        .into_iter()
        .find(|plugin| plugin.name == name)
        .ok_or_else(|| {
            let known = if names.is_empty() {
                "the cluster has no plugins".to_owned()
            } else {
                format!("the cluster has: {}", names.join(", "))
            };
            Exit::not_found(format!("no plugin is named '{name}'; {known}"))
        })
}

/// The first digits of a digest, for tables.
fn short(digest: &str) -> String {
    digest.chars().take(12).collect()
}
