//! Files of older releases: in format 1, or converted in part. Their layout is spelled out here, so that it cannot change
//! together with the code that reads it.

use redb::{Database, TableDefinition};

use super::crashes::Model;
use super::disk::{Disk, Image};
use crate::lsm::checksum;
use crate::*;

fn write(image: &Image, rows: &Model, record: &[u8]) -> Image {
    let disk = Disk::of(image);
    let database = Database::builder().create_with_backend(disk.open());
    let database = database.unwrap();
    let transaction = database.begin_write().unwrap();
    // The second table is left from a snapshot that was being installed.
    for (name, count) in [("rows", rows.len()), ("incoming", 2)] {
        let table = TableDefinition::<&[u8], &[u8]>::new(name);
        let mut table = transaction.open_table(table).unwrap();
        for (key, row) in rows.iter().take(count) {
            table.insert(&**key, &*row.encode(key).0).unwrap();
        }
    }
    let meta = TableDefinition::<&str, &[u8]>::new("meta");
    let mut meta = transaction.open_table(meta).unwrap();
    meta.insert("checkpoint", record).unwrap();
    drop(meta);
    transaction.commit().unwrap();
    disk.image()
}

pub(super) fn digest(rows: &Model) -> [u8; 32] {
    let mut digest = StateDigest::default();
    for (key, row) in rows {
        digest.add(&row.hash(key));
    }
    digest.to_bytes()
}

/// A file of format 1 with these rows.
pub(super) fn whole(checkpoint: Checkpoint, rows: &Model) -> Image {
    let record = encode(&(1_u32, checkpoint.position, checkpoint.digest));
    write(&Image::new(), rows, &record)
}

/// A file in which the rows of `store` are converted, and the `rest` from the key `start` on is not.
pub(super) fn half((store, image): (&Store, &Image), start: &[u8], rest: &Model) -> Image {
    let (base, checkpoint) = store.retained.newest();
    let mut all = StateDigest::from_bytes(&checkpoint.digest);
    all.add(&digest(rest));
    let tree = base.tree.load();
    let partitions: Vec<_> = tree.partitions.iter().map(|it| it.record()).collect();
    let manifest = (partitions, Some((start, digest(rest))));
    let mut record = encode(&(2_u32, checkpoint.position, all.to_bytes(), manifest));
    record.extend(checksum(&record));
    write(image, rest, &record)
}
