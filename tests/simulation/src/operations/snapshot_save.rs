//! Takes a snapshot and fetches it, during other faults.

use std::path::PathBuf;
use std::time::Duration;

use hostd_backup::SnapshotFile;

use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::{Violation, World};

/// The longest time that the client waits for the snapshot.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The number of bytes in each request. It is small, so that a file needs several answers.
const PIECE_BYTES: u64 = 50_000;

/// A snapshot file that was fetched and checked.
#[derive(Clone, Debug)]
pub(crate) struct Saved {
    /// The path of the file.
    pub(crate) file: PathBuf,
    /// The digest of the rows that stay the same when a cluster is restored from the file.
    pub(crate) contents: [u8; 32],
}

/// The file must be complete, and have the digest that a node reported at that checkpoint.
pub(crate) struct Save;

impl Fault for Save {
    fn name(&self) -> &'static str {
        "snapshot-save"
    }

    fn begin(&self, world: &mut World, _chance: &mut Chance, for_ms: u64) {
        let has_deadline = for_ms.is_multiple_of(3);
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        operator.act(world, "snapshot save", move |client| {
            Box::pin(async move {
                let node = client.snapshots().await?;
                let info = if has_deadline {
                    node.take(WAIT_TIMEOUT).await?
                } else {
                    node.take_with_progress(WAIT_TIMEOUT, |_| {}).await?
                };
                let mut bytes = Vec::new();
                while (bytes.len() as u64) < info.size_bytes {
                    let from = bytes.len() as u64;
                    let piece = node.read(&info.id, from, from + PIECE_BYTES).await?;
                    if piece.is_empty() {
                        break;
                    }
                    bytes.extend(piece);
                }
                mailbox.put(move |world| {
                    if let Err(text) = judge(world, &info.id, &bytes) {
                        world.fail(Violation::new("snapshots", text));
                    }
                });
                Ok(())
            })
        });
    }
}

fn judge(world: &mut World, id: &str, bytes: &[u8]) -> Result<(), String> {
    let text = |error: &dyn std::fmt::Display| format!("snapshot {id}: {error}");
    let file = world.fixtures.directory.join(format!("{id}.saved"));
    std::fs::write(&file, bytes).map_err(|error| text(&error))?;
    let checked = SnapshotFile::open(&file).and_then(SnapshotFile::check);
    let checked = checked.map_err(|error| text(&error))?;
    let mut told = world
        .nodes
        .keys()
        .filter_map(|node| world.invariants.digest(*node, checked.header.index))
        .peekable();
    let digest = u64::from_le_bytes(std::array::from_fn(|byte| checked.header.digest[byte]));
    if told.peek().is_some() && !told.any(|told| told == digest) {
        return Err(text(&"no node reported this digest at that checkpoint"));
    }
    world.counters.add("snapshots saved", 1);
    world.saved = Some(Saved {
        file,
        contents: checked.contents,
    });
    Ok(())
}
