//! Functions that all stories use.

pub(crate) mod browser;
pub(crate) mod dashboard;
mod diverge;
pub(crate) mod http;
pub(crate) mod http2;
mod load;
pub(crate) mod npm;
pub(crate) mod site;

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::Cluster;
use hostd_client::{Client, Credentials};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

pub(crate) use cluster_tests::resp::{Resp, command};
pub(crate) use diverge::{make_wrong, set};
pub(crate) use load::Load;

/// The default plugins of a story's nodes.
const PLUGINS: [&str; 2] = ["ticket", "kv"];

/// Timeout of a client's calls. Longer than any outage in a story.
const CALL_TIMEOUT: Duration = Duration::from_secs(40);

/// Runs a story with a cluster of so many nodes. If it fails, the report has the nodes' last log
/// lines.
pub(crate) fn story(nodes: u64, tell: impl FnOnce(&mut Cluster) -> Result<()>) {
    story_with(&PLUGINS, nodes, tell);
}

/// The same, with these plugins.
pub(crate) fn story_with(
    plugins: &[&str],
    nodes: u64,
    tell: impl FnOnce(&mut Cluster) -> Result<()>,
) {
    let mut cluster = Cluster::empty(plugins).expect("a cluster can be set up");
    let told = catch_unwind(AssertUnwindSafe(|| {
        cluster.grow_to(nodes)?;
        tell(&mut cluster)
    }));
    match told {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            eprintln!("{}", cluster.tails(40));
            panic!("{error:?}");
        }
        Err(panic) => {
            eprintln!("{}", cluster.tails(40));
            resume_unwind(panic);
        }
    }
}

/// A runtime for a client of the library.
pub(crate) fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?)
}

/// A client of the library that knows all nodes.
pub(crate) async fn connect(cluster: &Cluster) -> Result<Client> {
    let client = Client::builder()
        .servers(cluster.addresses())
        .credentials(Credentials::from_dir_client(&cluster.pki(), "admin")?)
        .timeout(CALL_TIMEOUT);
    client.connect().await.context("a client does not connect")
}

pub(crate) fn ensure_says(message: &str, words: &[&str]) -> Result<()> {
    for word in words {
        anyhow::ensure!(message.contains(word), "{word:?} is not in: {message}");
    }
    Ok(())
}

/// Copies a directory with everything in it. Links stay links: one leads to the compiled plugins of all tests.
pub(crate) fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if let Ok(original) = entry.path().read_link() {
            std::os::unix::fs::symlink(original, target)?;
        } else if entry.path().is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Draws the steps of a generated test. The same seed gives the same steps.
pub(crate) struct Dice(SplitMix64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        (self.0.next_u64() % end as u64) as usize
    }
}

/// Replaces a cluster of one node by another with the same address and certificates: a restored one, or an empty one.
pub(crate) fn replace_cluster(cluster: &mut Cluster, snapshot: Option<&Path>) -> Result<()> {
    cluster.stop()?;
    let data = cluster.data();
    std::fs::remove_dir_all(data.join("node-1"))?;
    if let Some(file) = snapshot {
        let (file, data) = (file.to_string_lossy(), data.to_string_lossy());
        let address = cluster.address(1)?;
        let restore = [
            "snapshot",
            "restore",
            &file,
            "--data",
            &data,
            "--advertise",
            &address,
        ];
        cluster.hostctl().ok(restore)?;
    }
    cluster.restart(1)
}

/// The line in which hostd says why it ended; empty if there is none.
pub(crate) fn reason(log: &str) -> &str {
    log.lines()
        .rfind(|line| line.starts_with("hostd: "))
        .unwrap_or_default()
}

/// Letters that the state's compression cannot make shorter.
pub(crate) fn noise(length: usize) -> String {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let letter = |at: usize| char::from(b'a' + (hasher.hash_one(at) % 26) as u8);
    (0..length).map(letter).collect()
}
