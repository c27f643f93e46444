//! Gives each node a wall clock of its own, with libfaketime (Debian's package `libfaketime`). Clocks that measure elapsed
//! time do not change, as when somebody sets a machine's clock.

use std::path::{Path, PathBuf};

use anyhow::Result;

/// Paths of the variant for programs with threads, in different distributions.
const PLACES: [&str; 5] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/faketime/libfaketimeMT.so.1",
    "/usr/lib64/faketime/libfaketimeMT.so.1",
    "/usr/local/lib/faketime/libfaketimeMT.so.1",
];

/// The nodes' clocks.
#[derive(Debug)]
pub struct Clocks {
    library: &'static str,
    directory: PathBuf,
}

impl Clocks {
    /// The largest error that faults give a clock. The cluster's time only rises, so its largest step is twice that.
    pub const FAR_MS: u64 = 180_000;

    /// Whether clocks can be changed here.
    pub fn exist() -> bool {
        library().is_some()
    }

    /// Like [`Clocks::find`], for a test that is skipped without them.
    pub fn or_skip(directory: &Path) -> Option<Self> {
        let clocks = Self::find(directory);
        if clocks.is_none() {
            crate::tools::missing("libfaketime", "apt-get install faketime");
        }
        clocks
    }

    /// `None` where the library is missing.
    pub fn find(directory: &Path) -> Option<Self> {
        Some(Self {
            library: library()?,
            directory: directory.to_owned(),
        })
    }

    /// The words before a node's command line that give it its own clock. At first the clock is right.
    pub fn through(&self, id: u64) -> Result<Vec<String>> {
        self.set(id, 0)?;
        Ok(vec![
            "env".into(),
            format!("LD_PRELOAD={}", self.library),
            format!("FAKETIME_TIMESTAMP_FILE={}", self.file(id).display()),
            // Changes take effect at once.
            "FAKETIME_NO_CACHE=1".into(),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
            "NO_FAKE_STAT=1".into(),
        ])
    }

    /// Sets how far a node's clock is ahead of the machine's; a negative number puts it behind.
    pub fn set(&self, id: u64, ahead_ms: i64) -> Result<()> {
        let sign = if ahead_ms < 0 { '-' } else { '+' };
        let (seconds, ms) = (
            ahead_ms.unsigned_abs() / 1000,
            ahead_ms.unsigned_abs() % 1000,
        );
        // Replaces the file in one step, because the node may read it at any time.
        let new = self.directory.join(format!("clock-{id}.new"));
        std::fs::write(&new, format!("{sign}{seconds}.{ms:03}\n"))?;
        std::fs::rename(new, self.file(id))?;
        Ok(())
    }

    fn file(&self, id: u64) -> PathBuf {
        self.directory.join(format!("clock-{id}"))
    }
}

fn library() -> Option<&'static str> {
    PLACES.into_iter().find(|place| Path::new(place).is_file())
}
