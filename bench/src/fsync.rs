//! Measures the disk's own fsync: how long one small durable write takes without a server.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;

use crate::median::median;

const BLOCK_BYTES: usize = 4096;

/// The median time of a 4 KiB write and its `fdatasync`, in a new file in `dir`. The file's blocks exist already, so the filesystem
/// writes no journal.
pub(crate) fn median_us(dir: &Path, writes: usize) -> Result<f64> {
    let file = File::create(dir.join("fsync-probe"))?;
    let offsets = (0..writes).map(|block| (block * BLOCK_BYTES) as u64);
    for offset in offsets.clone() {
        file.write_all_at(&[1; BLOCK_BYTES], offset)?;
    }
    file.sync_all()?;
    let times = offsets.map(|offset| {
        let start = Instant::now();
        file.write_all_at(&[2; BLOCK_BYTES], offset)?;
        file.sync_data()?;
        Ok(start.elapsed().as_secs_f64() * 1e6)
    });
    Ok(median(times.collect::<Result<Vec<_>>>()?))
}
