//! The node's wasmtime engine, configured so that every node computes the same.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hostd_protocol::cluster_version::{SUPPORTED, VERSION_OWN_METER};
use hostd_protocol::{EngineIdentity, Limits};
use wasmtime::component::Linker;
use wasmtime::{Config, InstanceAllocationStrategy, PoolingAllocationConfig, ProfilingStrategy};

use super::code_cache::CodeCache;
use super::compiled::Compiled;
use super::config::{PARTS_MAX, config};
use super::host::{HostState, TYPED_TABLE_ELEMENTS_MAX};
use super::read_memory::ReadMemory;
use super::slots::{QUERY_INSTANCES_MAX, Slots};
use super::{Extensions, Plugin, address_space, imports, instance_size};
use crate::Fault;

/// Linear memory that one instance can have. Replicated limits above this are refused.
const POOL_MEMORY_BYTES: u64 = 1 << 30;

/// How many plugins a cluster can have. For each, the pool reserves an instance for log commands, and one for the
/// version that its state is being migrated to. Replicated limits above this are refused.
const PLUGINS_MAX: u32 = 64;

/// A dry run can need as many instances as the log, at the same time.
const LOG_INSTANCES_MAX: u32 = 2 * 2 * PLUGINS_MAX;

/// Instances for reading the description of a plugin: by the log, when this node starts, when a version is prepared,
/// and in a dry run.
const DESCRIBE_INSTANCES: u32 = 4;

/// With so many instances, commands never wait for one. They take 1.3 TiB of addresses.
const INSTANCES_MAX: u32 = LOG_INSTANCES_MAX + QUERY_INSTANCES_MAX + DESCRIBE_INSTANCES;

/// A node's WebAssembly engine and the plugins it has compiled. Clones share them.
///
/// Compiled code is this node's own cache, never state.
#[derive(Clone)]
pub struct Engine {
    pub(super) wasmtime: wasmtime::Engine,
    pub(super) linker: Linker<HostState>,
    pub(crate) extensions: &'static Extensions,
    /// Oldest first.
    supported: Arc<[EngineIdentity]>,
    /// Whether plugins are accepted under a cluster version that lacks their imports.
    accepts_all_imports: bool,
    /// Whether an instance serves more than one call.
    pub(super) reuses_instances: bool,
    /// Whether instances are dropped at checkpoints.
    pub drops_instances: bool,
    /// Whether it only loads a snapshot for a restore, which can be of any target.
    restores: bool,
    pub(super) compiled: Arc<Compiled>,
    /// Where compiled code is kept over restarts.
    pub(super) code_cache: Option<Arc<CodeCache>>,
    /// The most memory that the compiler may take for a new file, however large that is.
    pub(super) compiler_bytes_max: u64,
    /// The digest of a component at which the compiler pretends to crash.
    pub(super) fails_at: Option<[u8; 32]>,
    pub(super) slots: Arc<Slots>,
    /// `None` if only the limits of plugins bound their reads.
    pub read_memory: Option<Arc<ReadMemory>>,
    /// Times some runs of plugins, for profiles. No result depends on it.
    pub stopwatch: fn() -> Duration,
    /// The node's secret for the cryptographic bytes of reads, and how many views it has seeded. No write depends on it.
    entropy: Option<Arc<(u128, AtomicU64)>>,
}

impl Engine {
    /// The triple of this build.
    pub const TARGET: &str = env!("HOSTD_TARGET");

    /// Sets up the engine, with as many instances as fit into the address space of this process.
    pub fn new(extensions: &'static Extensions) -> Result<Self, Fault> {
        Self::with_compiler(extensions, |_| {})
    }

    /// Like [`Engine::new`], but it appends the address and name of each function that it loads to `/tmp/perf-PID.map`.
    /// Compiled code is the same.
    pub fn with_perf_map(extensions: &'static Extensions) -> Result<Self, Fault> {
        Self::with_compiler(extensions, |config| {
            config.profiler(ProfilingStrategy::PerfMap);
        })
    }

    /// Like [`Engine::new`], but with other settings of the compiler. Tests compare with it: no result may differ.
    pub fn with_compiler(
        extensions: &'static Extensions,
        adjust: impl FnOnce(&mut Config),
    ) -> Result<Self, Fault> {
        let mut config = config();
        adjust(&mut config);
        let (wasmtime, instances) = with_largest_pool(config)?;
        Ok(Self {
            linker: imports::linker(&wasmtime, extensions).map_err(|error| broken(&error))?,
            wasmtime,
            extensions,
            supported: supported(Self::TARGET).collect(),
            accepts_all_imports: false,
            reuses_instances: true,
            drops_instances: true,
            restores: false,
            compiled: Arc::default(),
            code_cache: None,
            fails_at: None,
            compiler_bytes_max: u64::MAX,
            slots: Arc::new(Slots::new(instances)),
            stopwatch: || Duration::ZERO,
            entropy: None,
            read_memory: None,
        })
    }

    /// Times a sample of the runs of plugins with this monotonic clock. Without one, profiles show no time.
    #[must_use]
    pub fn with_stopwatch(self, stopwatch: fn() -> Duration) -> Self {
        Self { stopwatch, ..self }
    }

    /// Bounds the memory of clients' reads, in bytes: what all share, and what one at a time may have instead.
    #[must_use]
    pub fn with_read_memory(self, shared_bytes: usize, large_bytes: usize) -> Self {
        let memory = ReadMemory::new(shared_bytes, large_bytes, Arc::clone(&self.slots));
        Self {
            read_memory: Some(Arc::new(memory)),
            ..self
        }
    }

    /// Lowers the memory that the compiler's process may take for a large new file, in bytes.
    #[must_use]
    pub fn with_compiler_memory(self, compiler_bytes_max: u64) -> Self {
        Self {
            compiler_bytes_max,
            ..self
        }
    }

    /// Seeds the cryptographic bytes of reads. Without it they follow from the state, as tests want.
    #[must_use]
    pub fn with_entropy(self, secret: [u8; 16]) -> Self {
        let entropy = Some(Arc::new((u128::from_le_bytes(secret), AtomicU64::new(0))));
        Self { entropy, ..self }
    }

    /// A secret that no other view has.
    pub fn next_entropy(&self) -> [u8; 16] {
        self.entropy.as_deref().map_or([0; 16], |(secret, views)| {
            (secret ^ u128::from(views.fetch_add(1, Ordering::Relaxed))).to_le_bytes()
        })
    }

    /// Keeps compiled code in a directory, which is made when there is some. A user who can write there can run code as
    /// this process, so a directory of another user, or one that others can write to, is not used.
    #[must_use]
    pub fn keep_compiled(self, directory: PathBuf) -> Self {
        Self {
            code_cache: Some(Arc::new(CodeCache::new(directory))),
            ..self
        }
    }

    /// Also keeps single functions in the directory of [`Engine::keep_compiled`], so that an edited plugin compiles faster.
    /// The code is the same. A first compilation takes more time and memory, so the nodes of a cluster do without.
    #[must_use]
    pub fn with_incremental_compilation(mut self) -> Self {
        if let Some(cache) = &mut self.code_cache {
            *cache = Arc::new(cache.incremental());
        }
        self
    }

    /// Keeps compiled code in `~/.cache/hostd`, for a program without a data directory. Without a home directory, or with a
    /// read-only one, it keeps none.
    #[must_use]
    pub fn with_user_cache(self) -> Self {
        let chosen = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let home = std::env::home_dir().filter(|home| home.is_dir());
        let usual = home.map(|home| home.join(".cache"));
        match chosen.filter(|path| path.is_absolute()).or(usual) {
            Some(caches) if std::fs::create_dir_all(caches.join("hostd")).is_ok() => {
                self.keep_compiled(caches.join("hostd/compiled"))
            }
            _ => self,
        }
    }

    /// The newest cluster version that this hostd supports.
    pub fn identity() -> EngineIdentity {
        supported(Engine::TARGET)
            .next_back()
            .expect("the list is not empty")
    }

    /// The same engine without newer cluster versions, like that of an earlier hostd. Tests of upgrades use it. It always keeps
    /// the oldest cluster version.
    #[must_use]
    pub fn up_to_cluster_version(&self, newest: u32) -> Self {
        let oldest = self.supported[0].rules;
        let supported = self.supported.iter().cloned();
        Self {
            supported: supported
                .filter(|known| known.rules <= newest.max(oldest))
                .collect(),
            ..self.clone()
        }
    }

    /// The same engine, but it accepts a plugin under a cluster version that lacks its imports. No older hostd does, so all
    /// nodes must have such an engine. The simulator uses it to run today's plugins through a rolling upgrade.
    #[must_use]
    pub fn with_all_imports(self) -> Self {
        Self {
            accepts_all_imports: true,
            ..self
        }
    }

    /// The same engine, but each call has a new instance. Tests compare with it: no plugin should notice.
    #[must_use]
    pub fn with_new_instances(&self) -> Self {
        Self {
            reuses_instances: false,
            ..self.clone()
        }
    }

    /// The same engine, but instances outlive checkpoints. Tests compare with it too.
    #[must_use]
    pub fn with_lasting_instances(&self) -> Self {
        Self {
            drops_instances: false,
            ..self.clone()
        }
    }

    /// The same engine, but its compiler crashes at the component with this digest. The simulator uses it.
    #[must_use]
    pub fn with_compiler_failing_at(&self, digest: [u8; 32]) -> Self {
        Self {
            fails_at: Some(digest),
            ..self.clone()
        }
    }

    /// The same engine, but it names another target, like that of a hostd on another architecture. Tests use it.
    #[must_use]
    pub fn with_target_name(&self, target: &'static str) -> Self {
        Self {
            supported: supported(target).collect(),
            ..self.clone()
        }
    }

    /// The same engine with only so many instances, like that of a node with little address space. Tests use it.
    #[must_use]
    pub fn with_instances_max(&self, instances: u32) -> Self {
        Self {
            slots: Arc::new(Slots::new(instances)),
            ..self.clone()
        }
    }

    /// The same engine, but it loads the state of any target. Entries can have other results on such a state.
    pub fn for_restore(self) -> Self {
        Self {
            restores: true,
            ..self
        }
    }

    /// An identity with the target of this engine.
    pub fn with_own_target(&self, identity: &EngineIdentity) -> EngineIdentity {
        EngineIdentity {
            target: platform(&self.supported[0].target, identity.rules).into(),
            ..identity.clone()
        }
    }

    /// Whether a plugin can be installed under this cluster version.
    pub fn accepts(&self, plugin: &Plugin, cluster_version: u32) -> bool {
        self.accepts_all_imports || plugin.cluster_version_min() <= cluster_version
    }

    /// The cluster versions that this engine supports, oldest first.
    pub fn honours(&self) -> &[EngineIdentity] {
        &self.supported
    }

    /// Refuses an identity that this engine cannot follow, and says how it differs.
    pub(crate) fn check_supported(&self, asked: &EngineIdentity) -> Result<(), Fault> {
        if self.restores {
            if self.supported.contains(&self.with_own_target(asked)) {
                return Ok(());
            }
            return Err(Fault::Engine(format!(
                "the snapshot is of {asked}, which this version does not know. Restore it with the version of hostd that \
                 made it; `hostctl snapshot check -o json` shows which"
            )));
        }
        Self::mismatch(asked, &self.supported, "this hostd")
            .map_or(Ok(()), |why| Err(Fault::Engine(why)))
    }

    /// Why a hostd that knows the engines `known` cannot be in a cluster that `runs` this one, and what to do. `None` if
    /// it can. `name` is what the text calls that hostd.
    pub fn mismatch(runs: &EngineIdentity, known: &[EngineIdentity], name: &str) -> Option<String> {
        if known.contains(runs) {
            return None;
        }
        let own = known.first().map(|oldest| &oldest.target);
        if let Some(own) = own.filter(|own| platform(own, runs.rules) != runs.target) {
            let cluster = &runs.target;
            return Some(format!(
                "the cluster runs {runs}, and {name} is built for {own}, where the same log can have other results. Use a \
                 hostd for {cluster}. To move the cluster to {own}, run `hostctl snapshot save` while it is on {cluster}, \
                 and start a new cluster with `hostd --restore`"
            ));
        }
        let known: Vec<String> = known.iter().map(ToString::to_string).collect();
        Some(format!(
            "the cluster runs {runs}; {name} has {}. Start the hostd version that the other nodes run",
            known.join(", or ")
        ))
    }

    /// Refuses limits that this hostd cannot enforce, and says how they differ.
    pub(crate) fn check_limits(limits: &Limits) -> Result<(), Fault> {
        if limits.memory_bytes_max > POOL_MEMORY_BYTES || limits.plugins_max > PLUGINS_MAX.into() {
            return Err(Fault::Engine(format!(
                "the cluster's limits are {} bytes of memory for a plugin and {} plugins; this hostd can do \
                 {POOL_MEMORY_BYTES} and {PLUGINS_MAX}",
                limits.memory_bytes_max, limits.plugins_max
            )));
        }
        Ok(())
    }

    /// Refuses more plugins than fit into the address space. A version that a state is migrated to counts as one.
    pub fn check_plugins(&self, plugins: usize) -> Result<(), Fault> {
        self.slots.check_plugins(plugins)
    }
}

/// wasmtime with the largest pool that can be reserved, and its number of instances. Nothing else depends on that number:
/// compiled code is the same, and so are the components that are accepted.
fn with_largest_pool(mut config: Config) -> Result<(wasmtime::Engine, u32), Fault> {
    let mut instances = address_space::instances_allowed().min(INSTANCES_MAX.into()) as u32;
    while instances > 0 {
        config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool(instances)));
        match wasmtime::Engine::new(&config) {
            Ok(wasmtime) => return Ok((wasmtime, instances)),
            // Only trying tells how many addresses the kernel has in one piece.
            Err(error) if error.is::<rustix::io::Errno>() => instances -= instances.div_ceil(16),
            Err(error) => return Err(broken(&error)),
        }
    }
    Err(address_space::too_small("running 1 plugin", 2))
}

fn broken(error: &wasmtime::Error) -> Fault {
    Fault::Engine(format!("{error:#}"))
}

fn pool(instances: u32) -> PoolingAllocationConfig {
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(instances)
        .total_core_instances(instances * PARTS_MAX)
        .total_memories(instances)
        .total_tables(instances * PARTS_MAX)
        .max_core_instances_per_component(PARTS_MAX)
        .max_memories_per_component(1)
        .max_tables_per_component(PARTS_MAX)
        .max_memories_per_module(1)
        .max_tables_per_module(1)
        .max_core_instance_size(instance_size::POOL_BYTES_MAX)
        .max_component_instance_size(instance_size::POOL_BYTES_MAX)
        .table_elements(TYPED_TABLE_ELEMENTS_MAX)
        .max_memory_size(POOL_MEMORY_BYTES as usize);
    pool
}

/// The supported cluster versions, oldest first, for a target of the compiler.
fn supported(target: &'static str) -> impl DoubleEndedIterator<Item = EngineIdentity> {
    SUPPORTED
        .iter()
        .map(move |(wasmtime, version)| EngineIdentity {
            wasmtime: (*wasmtime).into(),
            target: platform(target, *version).into(),
            rules: *version,
        })
}

/// What the nodes of a cluster must have in common. A target shares it with others once it has replayed the recorded logs.
fn platform(target: &str, cluster_version: u32) -> &str {
    match target {
        "x86_64-unknown-linux-gnu" | "aarch64-unknown-linux-gnu"
            if cluster_version >= VERSION_OWN_METER =>
        {
            "64-bit Linux"
        }
        _ => target,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_engine_that_differs_in_anything_is_refused() {
        let engine = Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let own = Engine::identity();
        engine.check_supported(&own).unwrap();
        let others = [
            EngineIdentity {
                wasmtime: "1.0.0".into(),
                ..own.clone()
            },
            EngineIdentity {
                target: "riscv64gc-unknown-linux-gnu".into(),
                ..own.clone()
            },
            EngineIdentity {
                rules: own.rules + 1,
                ..own
            },
        ];
        for other in others {
            let fault = engine.check_supported(&other).unwrap_err();
            assert!(fault.to_string().contains(&other.to_string()), "{fault}");
        }
    }

    #[test]
    fn x86_and_arm_share_a_cluster_from_version_15_on() {
        let engine = Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let [x86, arm, mac] = [
            "x86_64-unknown-linux-gnu",
            "aarch64-unknown-linux-gnu",
            "aarch64-apple-darwin",
        ]
        .map(|target| engine.with_target_name(target));
        for runs in x86.honours() {
            let refusal = |engine: &Engine| Engine::mismatch(runs, engine.honours(), "it");
            assert_eq!(
                refusal(&arm).is_none(),
                runs.rules >= VERSION_OWN_METER,
                "{runs}"
            );
            assert!(
                refusal(&mac)
                    .unwrap()
                    .contains("is built for aarch64-apple-darwin")
            );
        }
        // An older hostd on the same platform needs an upgrade, and no restore.
        let (runs, older) = (
            x86.honours().last().unwrap(),
            arm.up_to_cluster_version(VERSION_OWN_METER - 1),
        );
        let refusal = Engine::mismatch(runs, older.honours(), "it").unwrap();
        assert!(refusal.contains("Start the hostd version"), "{refusal}");
    }

    #[test]
    fn a_restore_takes_any_target_and_no_unknown_version() {
        let engine = Engine::new(&crate::sandbox::Extensions::NONE)
            .unwrap()
            .for_restore();
        let mut other = Engine::identity();
        other.target = "riscv64gc-unknown-linux-gnu".into();
        engine.check_supported(&other).unwrap();
        other.rules += 1;
        let fault = engine.check_supported(&other).unwrap_err().to_string();
        assert!(fault.contains("Restore it with the version"), "{fault}");
    }

    #[test]
    fn every_cluster_version_is_supported_up_to_the_newest_one_known() {
        let engine = Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
        let versions = |engine: &Engine| -> Vec<u32> {
            engine.honours().iter().map(|known| known.rules).collect()
        };
        let all = versions(&engine);
        assert!(all.is_sorted_by(|one, next| one < next), "{all:?}");
        let [.., before, newest] = engine.honours() else {
            panic!("no upgrade without two")
        };
        let earlier = engine.up_to_cluster_version(before.rules);
        assert_eq!(versions(&earlier), all[..all.len() - 1]);
        earlier.check_supported(before).unwrap();
        assert!(matches!(
            earlier.check_supported(newest),
            Err(Fault::Engine(_))
        ));
        assert_eq!(versions(&engine.up_to_cluster_version(0)), all[..1]);
    }
}
