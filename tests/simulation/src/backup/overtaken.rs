//! A verification that pruning overtakes still passes.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use hostd_archive::{MemoryStore, Pending, Store, Visitor};
use hostd_protocol::backup::Target;

use super::moments;
use super::successor::{CLUSTER, Successor};

/// A store that has its later objects after so many reads.
struct Changing {
    earlier: MemoryStore,
    later: MemoryStore,
    reads_left: AtomicI64,
}

impl Changing {
    fn now(&self) -> &MemoryStore {
        if self.reads_left.load(Relaxed) < 0 {
            &self.later
        } else {
            &self.earlier
        }
    }
}

impl fmt::Display for Changing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.now().fmt(formatter)
    }
}

impl Store for Changing {
    fn put(&self, _: String, _: Bytes) -> Pending<()> {
        unreachable!("a reader changes nothing")
    }

    fn get(&self, path: String) -> Pending<Option<Bytes>> {
        self.reads_left.fetch_sub(1, Relaxed);
        self.now().get(path)
    }

    fn delete(&self, _: Vec<String>) -> Pending<()> {
        unreachable!("a reader changes nothing")
    }

    fn list(&self, folder: String, after: Option<String>, visit: Visitor) -> Pending<()> {
        self.now().list(folder, after, visit)
    }

    fn folders(&self) -> Pending<Vec<String>> {
        self.now().folders()
    }
}

/// Prunes a part or all of what was listed, at random points of the verification.
pub(super) fn check(it: &mut Successor) -> Result<()> {
    it.store.keep = std::time::Duration::from_secs(4);
    it.start()?;
    it.run(6)?;
    let earlier = it.store.objects();
    let verify = |it: &Successor, reads: i64| -> Result<i64> {
        let store = Arc::new(Changing {
            earlier: MemoryStore(earlier.clone().into()),
            later: MemoryStore(it.store.objects().into()),
            reads_left: reads.into(),
        });
        let mut source = moments::source(&earlier, Some(CLUSTER));
        source.store = store.clone();
        moments::verify(source.open(Target::Latest)?, &it.world.fixtures.engine)
            .with_context(|| format!("pruning overtakes a verification after {reads} reads"))?;
        Ok(reads - store.reads_left.load(Relaxed))
    };
    let reads = verify(it, i64::MAX)?;
    for _ in 0..3 {
        it.run_until_pruned()?;
        // The log is read first and last, and has few of the objects.
        let few = it.chance.below(12) as i64;
        for after in [
            few,
            it.chance.below(reads as u64) as i64,
            (reads - 1 - few).max(0),
        ] {
            verify(it, after)?;
            it.world.counters.add("verifications overtaken", 1);
        }
    }
    it.switch_off();
    Ok(())
}
