//! Data that all runs share and never change: the engine, compiled plugins, and certificates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use hostd::{JwtSettings, PluginFile};
use hostd_client::Credentials;
use hostd_machine::Engine;
use hostd_protocol::cluster_version::VERSION_LATEST;

use crate::entropy;
use crate::faults::Fault as _;
use crate::operations::plugins::versions;
use crate::operations::{LossyMigration, SchemaChange};
use crate::pki::Pki;
use crate::plan::Plan;
use crate::workloads::Chosen;
use crate::workloads::access::GUEST;

/// The highest number that a node can have in a simulation.
pub(crate) const NODES_MAX: u64 = 24;

/// The name in the certificate of all clients.
pub(crate) const CLIENT: &str = "admin";

/// The versions of the plugin `orders`.
#[derive(Clone)]
pub(crate) struct Orders {
    pub(crate) first: Arc<[u8]>,
    /// It has two more indexes.
    pub(crate) next: Arc<[u8]>,
    /// It has another type for a field.
    pub(crate) broken: Arc<[u8]>,
    /// Its migration loses some email addresses.
    pub(crate) lossy: Arc<[u8]>,
}

/// The shared data.
#[derive(Clone)]
pub(crate) struct Fixtures {
    /// Compiles and runs plugins.
    pub(crate) engine: Arc<Engine>,
    /// In runs that compare with it, the engine of nodes with an even number: each call has a new instance.
    pub(crate) without_reuse: Option<Arc<Engine>>,
    /// The engine of the previous version of hostd.
    pub(crate) older: Arc<Engine>,
    /// The plugins with which the cluster begins.
    pub(crate) plugins: Vec<PluginFile>,
    /// Versions of the plugin that is upgraded, one for each layout.
    pub(crate) tallies: Vec<Arc<[u8]>>,
    /// Versions of the plugin whose schema changes.
    pub(crate) orders: Orders,
    /// The version of `purses` that migrates.
    pub(crate) purses_moved: Arc<[u8]>,
    /// The nodes' certificates, by number.
    pub(crate) nodes: BTreeMap<u64, Credentials>,
    /// The clients' certificate.
    pub(crate) client: Credentials,
    /// The certificate of the client for which there are access rules.
    pub(crate) guest: Credentials,
    /// The issuer of tokens, in runs with end users.
    pub(crate) jwt: Option<JwtSettings>,
    /// The versions of the plugin `audited`, in runs with invariants.
    pub(crate) audited: Vec<Arc<[u8]>>,
    /// The commits of the plugin `books`, in runs with steps.
    pub(crate) books: Vec<Arc<crate::workloads::steps::Commit>>,
    /// Both versions of the plugin `poll`, in runs with the workload `collections`.
    pub(crate) polls: Vec<Arc<[u8]>>,
    /// The later versions of the plugin `sales`, in runs with references.
    pub(crate) sales: Vec<Arc<[u8]>>,
    /// Both versions of the plugin `members`, in runs with the workload `indexes`.
    pub(crate) members: Vec<Arc<[u8]>>,
    /// The versions of the plugin `beat`, in runs with webhooks and schedules.
    pub(crate) beats: Vec<Arc<[u8]>>,
    /// The directory of its secrets.
    pub(crate) webhook_secrets: Option<PathBuf>,
    /// The memory that the clients of a node may use.
    pub(crate) client_memory_bytes: usize,
    /// Directory for files of nodes other than their databases.
    pub(crate) directory: PathBuf,
}

impl std::fmt::Debug for Fixtures {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Fixtures").finish_non_exhaustive()
    }
}

impl Fixtures {
    /// Compiles the cluster's plugins from one directory, and creates certificates in another.
    pub(crate) fn prepare(plugins: &Path, names: &[&str], directory: &Path) -> Result<Self> {
        // Each run has its own process. Without this, compiling would take much of its time.
        let compiled = std::env::current_exe()?.with_file_name("compiled");
        Self::with_cache(plugins, names, directory, compiled)
    }

    fn with_cache(
        plugins: &Path,
        names: &[&str],
        directory: &Path,
        compiled: PathBuf,
    ) -> Result<Self> {
        let files: Vec<PathBuf> = names
            .iter()
            .map(|name| plugins.join(format!("{name}.wasm")))
            .collect();
        if let Some(missing) = files.iter().find(|file| !file.exists()) {
            return Err(anyhow!(
                "{} is missing; make it with: cargo xtask plugins",
                missing.display()
            ));
        }
        let read = |name: &str| -> Result<Arc<[u8]>> {
            let file = plugins.join(format!("{name}.wasm"));
            let advice = || {
                format!(
                    "{}; make it with: cargo xtask plugins --all",
                    file.display()
                )
            };
            Ok(std::fs::read(&file).with_context(advice)?.into())
        };
        let tallies = ["tally", "tally-keys", "tally-steps"].into_iter();
        let tallies = tallies.map(read).collect::<Result<_>>()?;
        let orders = Orders {
            first: read("orders")?,
            next: read("orders-next")?,
            broken: read("orders-broken")?,
            lossy: read("orders-migrated")?,
        };
        let engine = Arc::new(
            Engine::new(hostd_machine::FEATURES)?
                .keep_compiled(compiled)
                .with_all_imports(),
        );
        let plugins = hostd::load_plugins(&engine, &files)?;
        let (nodes, client, guest) = certificates(directory)?;
        Ok(Self {
            older: Arc::new(engine.up_to_cluster_version(VERSION_LATEST - 1)),
            engine,
            plugins,
            tallies,
            orders,
            purses_moved: read("purses-moved")?,
            nodes,
            client,
            guest,
            without_reuse: None,
            jwt: None,
            audited: Vec::new(),
            books: Vec::new(),
            polls: Vec::new(),
            sales: Vec::new(),
            members: Vec::new(),
            beats: Vec::new(),
            webhook_secrets: None,
            client_memory_bytes: hostd::NodeConfig::new("").memory.client_bytes,
            directory: directory.to_owned(),
        })
    }

    /// Reads and compiles plugins that only some workloads install.
    pub(crate) fn compile(&self, plugins: &Path, files: &[&str]) -> Result<Vec<Arc<[u8]>>> {
        let mut components = Vec::new();
        for file in files {
            let advice = || format!("{file}; make it with: cargo xtask plugins --all");
            let component = std::fs::read(plugins.join(file)).with_context(advice)?;
            self.engine.compile(&component)?;
            components.push(component.into());
        }
        Ok(components)
    }

    /// Compiles the plugins that a run may install after its start. Compiling makes hash maps, which changes the order
    /// of all later ones in its thread. So the simulation's thread must always find the code in the cache.
    pub(crate) fn compile_installed_later(&self, plan: &Plan, load: &[Chosen]) -> Result<()> {
        let kinds = || plan.events.iter().map(|event| event.what.as_str());
        let mut plugins: Vec<Arc<[u8]>> = Vec::new();
        if load.contains(&Chosen::Tallies) || kinds().any(|kind| kind.starts_with("plugin-")) {
            plugins.extend(versions(&self.tallies));
        }
        if kinds().any(|kind| kind == SchemaChange.name() || kind == LossyMigration.name()) {
            let orders = self.orders.clone();
            plugins.extend([orders.first, orders.next, orders.broken, orders.lossy]);
        }
        if load.contains(&Chosen::Deploys) {
            plugins.extend_from_slice(&self.tallies);
        }
        if load.contains(&Chosen::Tables) {
            plugins.push(Arc::clone(&self.purses_moved));
        }
        for plugin in plugins {
            self.engine.compile(&plugin)?;
        }
        Ok(())
    }
}

/// The certificates of nodes by number, of clients, and of the guest.
type Certificates = (BTreeMap<u64, Credentials>, Credentials, Credentials);

/// Certificates that are the same in every process, because they influence the length of datagrams.
fn certificates(directory: &Path) -> Result<Certificates> {
    let directory = directory.to_owned();
    let make = move || {
        entropy::decide(0);
        let pki = Pki::create(&directory)?;
        let nodes = (1..=NODES_MAX)
            .map(|id| Ok((id, pki.node(id)?)))
            .collect::<Result<_>>()?;
        Ok((nodes, pki.client(CLIENT)?, pki.client(GUEST)?))
    };
    std::thread::spawn(make)
        .join()
        .map_err(|_| anyhow!("panicked"))
        .flatten()
        .context("making certificates")
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher as _, RandomState};

    use super::*;
    use crate::run::simulating;

    #[test]
    fn the_order_of_hash_maps_does_not_depend_on_the_cache_of_compiled_code() {
        let directory = tempfile::tempdir().unwrap();
        let (plugins, empty) = (crate::effects::plugins(), directory.path().join("compiled"));
        let pki = tempfile::tempdir().unwrap();
        let fixtures = Fixtures::with_cache(&plugins, &[], pki.path(), empty).unwrap();
        let plan = Plan::of(1, &["plugin-upgrade", "schema-change"].map(String::from));
        fixtures.compile_installed_later(&plan, &[]).unwrap();
        let [first, second] = [fixtures.clone(), fixtures].map(|fixtures| {
            let hash = simulating(1, false, move |_| {
                let tally = versions(&fixtures.tallies).last().unwrap();
                for plugin in [tally, fixtures.orders.next] {
                    fixtures.engine.compile(&plugin).unwrap();
                }
                RandomState::new().hash_one(0)
            });
            hash.unwrap()
        });
        assert_eq!(first, second);
    }
}
