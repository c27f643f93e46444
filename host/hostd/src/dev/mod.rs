//! `hostd dev`: one node for the author of a plugin. It builds the plugin, runs it, prints each call with what it did,
//! and builds and activates it again when its source changes. It must not know the log or other nodes.

mod changes;
mod print;
mod source;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::BoxFuture;
use hostd_gateway::Listeners;
use hostd_machine::{Engine, Plugin, View};
use hostd_plugin_build::Inputs;
use hostd_protocol::{Activated, CallError};

use crate::browsers;
use crate::config::{Config, ExtendedConfig};
use crate::data_dir::{self, DataDir};
use crate::environment::{self, Environment};
use crate::node::Node;
use crate::start_error::StartError;
use crate::starting::{PROGRESS_EVERY, Progress};
use changes::Changes;
use source::Source;

/// The default directory of the node's data, inside the plugin's directory.
const DATA: &str = "target/hostd-dev";

/// Time between two checks of the plugins' files.
const POLL_EVERY: Duration = Duration::from_millis(250);

/// Delay between a change and its build: an editor writes several files, and may remove one before it writes it.
const SETTLE: Duration = Duration::from_millis(100);

/// Options of `hostd dev`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  hostd dev --plugin ~/votes             the directory of a plugin, built when it changes
  hostd dev --plugin votes.wasm          a component, activated again when the file changes
  hostd dev --plugin . --plugin ticket   with a plugin that it calls
  hostctl call vote cats                 in another terminal, with the HOSTCTL_PKI that is printed

Prints each call with its outcome, its changes, its calls of other plugins, its requests and the fuel that it used. The plugin's memory is dropped after \
each call, as a real node may do at any time: keep data in the state. The state stays when hostd dev is \
started again, in target/hostd-dev of the plugin; --fresh deletes it.")]
pub struct DevOptions {
    /// The directory of a plugin in Rust, Go or TypeScript, a component, or the name of one that comes with hostd; repeatable
    #[arg(long, value_name = "PATH", required = true)]
    plugin: Vec<PathBuf>,

    /// Address to listen on
    #[arg(
        short = 'a',
        long,
        value_name = "ADDR",
        default_value = "127.0.0.1:11001"
    )]
    listen: SocketAddr,

    /// Data directory [default: target/hostd-dev beside the first plugin]
    #[arg(short, long, value_name = "DIR")]
    data: Option<PathBuf>,

    /// Directory of the files that endpoints name: secret headers, signing secrets, client certificates
    #[arg(long, value_name = "DIR")]
    endpoint_secrets: Option<PathBuf>,

    /// Let web pages of this origin, such as `http://localhost:5173`, use HTTP and the WebSocket; repeatable
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    cors: Vec<String>,

    /// Let end users log in with the JSON Web Tokens of this issuer
    #[arg(long, value_name = "ISSUER")]
    jwt_issuer: Option<String>,

    /// The audience (aud) that these tokens must have
    #[arg(long, value_name = "AUDIENCE")]
    jwt_audience: Option<String>,

    /// The issuer's public keys, as a JSON Web Key Set [default: found by OIDC discovery]
    #[arg(long, value_name = "FILE|URL")]
    jwt_keys: Option<String>,

    /// A claim of these tokens that plugins see, such as email; repeatable
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    jwt_claim: Vec<String>,

    /// An issuer with all its settings: name, issuer, audience, client, keys, claim; repeatable
    #[arg(long, value_name = "KEY=VALUE,…", value_delimiter = ';')]
    jwt_provider: Vec<browsers::ProviderOption>,

    /// Delete the state of earlier runs
    #[arg(long)]
    fresh: bool,
}

/// Runs until `stop`.
///
/// # Errors
/// The first build may fail, or the node may not start; later builds that fail are printed.
#[inline(never)]
pub fn run(
    options: DevOptions,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), StartError>> {
    Box::pin(develop(options, stop))
}

async fn develop(options: DevOptions, mut stop: BoxFuture<'static, ()>) -> Result<(), StartError> {
    let sources: Vec<Source> = options
        .plugin
        .iter()
        .map(|path| Source::new(path))
        .collect::<Result<_, _>>()?;
    let data = match options.data {
        Some(data) => data,
        // Not beside a plugin that comes with hostd.
        None => beside(options.plugin.iter().find(|path| path.exists()))?,
    };
    let cors = browsers::origins(&options.cors)?;
    let jwt = browsers::jwt(
        options.jwt_issuer,
        options.jwt_audience,
        options.jwt_keys,
        options.jwt_claim,
    )?;
    let mut config = ExtendedConfig::from(Config {
        listen: options.listen,
        cors,
        jwt,
        endpoint_secrets: options.endpoint_secrets,
        ..Config::new(&data)
    });
    config.jwt_providers = browsers::providers(options.jwt_provider)?;
    browsers::check_providers(&config)?;
    if options.fresh {
        // Certificates stay.
        data_dir::remove(&data_dir::of_node(&data, 1))?;
    }
    crate::endpoint_secrets::check(&config)?;
    crate::memory::resolve(&mut config)?;

    let engine = Arc::new(Engine::new()?.keep_compiled(data_dir::compiled(&data)));
    let credentials = environment::credentials(&config)?;
    let directory = DataDir::open(&config.data, config.node_id)?;
    let doors = Listeners::bind(config.listen, &credentials, config.require).await?;
    let mut environment =
        Environment::of_system(&config, engine, credentials.into(), doors, &directory).await?;
    let views = environment.machine.views();
    let for_calls = environment.machine.views();
    let sink = move |record| print::call(&record, &for_calls.latest());
    environment.machine.develop(Box::new(sink));
    let node = Node::start_with(
        config,
        Vec::new(),
        environment,
        None,
        Some(Arc::new(print::read)),
        Progress::default(),
    )
    .await?;
    let mut watched: Vec<_> = sources
        .iter()
        .map(|source| (source, Changes::default()))
        .collect();
    for (source, changes) in &mut watched {
        take_up_and_watch(&node, source, changes).await;
    }
    warn_of_plugins(&views.latest());
    print::ready(node.address(), &data);
    loop {
        tokio::select! {
            () = &mut stop => break,
            reason = node.fault() => return Err(StartError::Fault(reason)),
            () = tokio::time::sleep(POLL_EVERY) => {}
        }
        for (source, changes) in &mut watched {
            if changes.changed().is_none() {
                continue;
            }
            tokio::time::sleep(SETTLE).await;
            if let Some(file) = changes.changed() {
                print::changed(&file);
                take_up_and_watch(&node, source, changes).await;
                warn_of_plugins(&views.latest());
            }
        }
    }
    node.shutdown().await;
    Ok(())
}

/// Builds and activates the plugin, and tells `changes` which files the build has read.
async fn take_up_and_watch(node: &Node, source: &Source, changes: &mut Changes) {
    let begun = changes.begin_build();
    let is_active = take_up(node, source).await;
    // A failed build may not have reached the files of the one before.
    let mut inputs = if is_active {
        Inputs::default()
    } else {
        changes.inputs().clone()
    };
    let listing = source.clone();
    let listed = tokio::task::spawn_blocking(move || (listing.add_inputs(&mut inputs), inputs));
    let (listed, inputs) = listed
        .await
        .unwrap_or_else(|error| (Err(error.to_string()), changes.inputs().clone()));
    if is_active && let Err(error) = &listed {
        let text = format!("changes of shared code and embedded files may go unnoticed: {error}");
        print::warning(source.path(), &text);
    }
    changes.end_build(begun, inputs, !is_active || listed.is_err());
}

/// Builds the plugin and activates it. Returns whether that has worked. Errors are printed, for the author to correct.
async fn take_up(node: &Node, source: &Source) -> bool {
    print::building(source.path());
    let building = source.clone();
    let built = tokio::task::spawn_blocking(move || building.build()).await;
    let component = match built.unwrap_or_else(|_| Err("the build panicked".into())) {
        Ok(component) => component,
        Err(error) => {
            print::not_built(source.path(), &error);
            return false;
        }
    };
    for warning in Plugin::warnings(&component) {
        print::warning(source.path(), warning);
    }
    let begun = Instant::now();
    let mut next = begun + PROGRESS_EVERY;
    let compiling = || {
        if Instant::now() >= next {
            next += PROGRESS_EVERY;
            print::compiling(source.path(), begun.elapsed());
        }
    };
    let upgraded = node.upgrade("developer", &component, compiling).await;
    match &upgraded {
        Ok(reply) => print::taken_up(&Activated::from(reply)),
        Err(error) => print::not_taken_up(error),
    }
    upgraded.is_ok()
}

/// Names the declared calls that would fail, such as those of a plugin that is not among the options, and the
/// tables that store a time.
fn warn_of_plugins(view: &View) {
    for plugin in view.plugins() {
        let warnings = view.call_warnings(&plugin.name);
        warnings.findings.iter().for_each(print::unmet_call);
        let schema = view.catalogue().schema(&plugin.name);
        for warning in schema.iter().flat_map(|schema| schema.warnings()) {
            print::warning(plugin.name.as_ref(), &warning);
        }
    }
}

/// The directory for a node's data that goes with a plugin's directory, or with a component.
fn beside(plugin: Option<&PathBuf>) -> Result<PathBuf, StartError> {
    let plugin = plugin
        .map_or(Path::new("."), PathBuf::as_path)
        .canonicalize()?;
    let directory = if plugin.is_dir() {
        plugin
    } else {
        plugin.parent().map(Path::to_owned).unwrap_or_default()
    };
    Ok(directory.join(DATA))
}

/// Advice for an upgrade that the cluster refuses.
fn advice(error: &CallError) -> &'static str {
    if error.message().contains("neither read nor migrate") {
        "; or start again with --fresh, without the old state"
    } else {
        ""
    }
}
