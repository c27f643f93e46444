//! An erasure leaves no byte of a removed row in the file, waits where it must, and survives a power cut.

use super::disk::{Disk, Image};
use crate::*;

const MARKER: &[u8] = b"QzJxVkWpYbGfHmKd";
const ROWS: u32 = 300;

fn open(disk: &Disk) -> Store {
    let options = StoreOptions {
        unit_bytes: 4 << 10,
        file: Some(Box::new(disk.clone())),
        ..StoreOptions::default()
    };
    Store::open(disk.open(), options).unwrap()
}

/// Of each five rows, one has the marker in its key and its value.
fn is_marked(number: u32) -> bool {
    number.is_multiple_of(5)
}

fn write(store: &Store, index: u64, numbers: impl Iterator<Item = u32>, exists: bool) {
    let mut layers = Layers::new(store.base());
    for number in numbers {
        let text = if is_marked(number) { MARKER } else { b"live" };
        let value = exists.then(|| Value::from(text.repeat(20)));
        let key = Table::Data.key(&[&number.to_be_bytes(), text]);
        layers.set(key, value, Revision::start_of(index));
    }
    let position = Position { term: 1, index };
    let job = FlushJob::new(store, &mut layers, position, None);
    job.run().unwrap();
}

fn settle(store: &Store) -> ErasureProgress {
    let mut maintenance = Maintenance::new(store);
    assert!((0..1_000).any(|_| !maintenance.step().unwrap()));
    store.erasure.progress()
}

fn has_marker(image: &Image) -> bool {
    let mut blocks = image.iter().flatten();
    blocks.any(|block| block.windows(MARKER.len()).any(|it| it == MARKER))
}

#[test]
fn an_erasure_leaves_no_removed_key_or_value() {
    let disk = Disk::of(&Image::new());
    let store = open(&disk);
    write(&store, 1, 0..1, true);
    write(&store, 2, 1..ROWS, true);
    settle(&store);
    let tree = store.writer().tree();
    assert!(tree.partitions.iter().any(|it| it.start.ends_with(MARKER)));
    drop(tree);
    let reader = store.base().rows(&[], None);
    write(&store, 3, (0..ROWS).filter(|it| is_marked(*it)), false);

    store.erasure.request(3);
    disk.files().is_almost_full = true;
    assert!(settle(&store).waits.unwrap().contains("disk space"));
    disk.files().is_almost_full = false;
    assert!(settle(&store).waits.unwrap().contains("release old rows"));
    assert!(has_marker(&disk.image()));
    drop(reader);
    disk.files().cuts = Some(Vec::new());
    assert_eq!(settle(&store).done, 3);
    assert!(!has_marker(&disk.image()));

    let cuts = disk.files().cuts.take().unwrap();
    for image in cuts.iter().chain([&disk.image()]) {
        let rows = open(&Disk::of(image)).base().rows(&[], None).count();
        assert_eq!(rows, (0..ROWS).filter(|it| !is_marked(*it)).count());
    }
}
