//! Disks that fail, and crashes in the middle of a write.

use crate::common::{Change, Disk, Log, Rig, call, engine, hostile};
use hostd_machine::{Durable, Fault, Input, Machine, Position, StoreOptions};
use hostd_protocol::{Command, Entry, Reply};

const CHECKPOINT: Entry = Entry::Checkpoint {
    time: 9_000_000,
    previous: None,
};

/// A value that takes its full size on disk: it repeats only beyond what the compression looks back at.
fn noise(seed: u64, bytes: usize) -> String {
    let hashes = (0..=(bytes.min(100_000) / 64))
        .map(|number| blake3::hash(format!("{seed} {number}").as_bytes()));
    let piece: String = hashes.map(|hash| hash.to_string()).collect();
    piece.repeat(bytes.div_ceil(piece.len()))
}

/// A machine whose rows are in no cache, with a block for each.
fn uncached() -> Rig {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]));
    for key in 0..100u64 {
        rig.call(1, &format!("put {key} {}", noise(key, 3_500)))
            .unwrap();
    }
    rig.checkpoint(20);
    let (disk, mut options) = (Disk::of(rig.disk.bytes()), StoreOptions::default());
    options.verify_bytes_max = 0;
    let machine = Machine::open_with(engine(), disk.clone(), options).unwrap();
    let mut rig = Rig { machine, disk };
    // Reads what any command needs, so that only the plugin's own reads are left to fail.
    rig.call(21, "delete 33").unwrap();
    rig
}

#[test]
fn a_read_error_is_a_fault_even_if_the_plugin_goes_on() {
    let mut refused = 0;
    for line in ["walk VALUES", "delete 0", "delete 5", "delete 9"] {
        let mut rig = uncached();
        rig.disk.breaks();
        let mut log = Log::default();
        log.calls(30, &[line]);
        let position = Position {
            term: 1,
            index: rig.next_index(),
        };
        let applied = rig.machine.apply(position, Input::Entry(log.0.remove(0)));
        match applied {
            Ok(applied) => assert!(applied.outcomes[0].is_ok(), "{line}: {applied:?}"),
            Err(Fault::Storage(_)) => {
                refused += 1;
                // Queries continue until the node is stopped.
                rig.machine.publish();
            }
            Err(other) => panic!("{line}: {other}"),
        }
    }
    assert!(refused >= 2, "only {refused} commands met the broken disk");
}

#[test]
fn a_query_on_a_disk_that_cannot_be_read_is_a_fault() {
    let rig = uncached();
    rig.disk.breaks();
    let faults = (0..10)
        .filter(|key| rig.try_query(&format!("get {key}")).is_err())
        .count();
    assert!(faults > 0);
}

#[test]
fn the_next_start_frees_the_space_of_deleted_values() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]));
    let value = noise(0, 7_000_000);
    for key in 0..12u64 {
        // Without optimisation, `call` takes long to split a line of this size into words.
        let mut put = call(&format!("put {key}"));
        if let Command::Call { arguments, .. } = &mut put {
            arguments.push(value.as_bytes().to_vec().into());
        }
        rig.command(key, put).unwrap();
    }
    rig.checkpoint(20);
    for key in 0..11 {
        rig.call(30 + key, &format!("delete {key}")).unwrap();
    }
    rig.checkpoint(50);
    let (disk, digest) = (rig.disk.clone(), rig.digest());
    drop(rig);
    let before = disk.bytes().len();
    assert!(before > 64 << 20, "{before}");
    let machine = Machine::open_compacted(engine(), disk.clone()).unwrap();
    assert_eq!(machine.durable().digest, digest.digest);
    let after = disk.bytes().len();
    assert!(after < 32 << 20, "{after} of {before} bytes are left");
    drop(machine);
    assert_eq!(Rig::on(disk).digest(), digest);
}

/// A checkpoint that is written but not taken over yet does not change a snapshot of the one before
/// it.
#[test]
fn a_snapshot_has_the_state_of_the_checkpoint_that_it_names() {
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![hostile()]));
    rig.call(1, "put a 1").unwrap();
    let digest = rig.checkpoint(2);
    rig.call(3, "put a 2").unwrap();
    let (_, job) = rig.apply_holding_flush(&CHECKPOINT);
    let flushed = job.unwrap().run().unwrap();
    let copy = rig.clone_by_snapshot();
    assert_eq!(copy.digest(), digest);
    assert_eq!(copy.query("get a"), Ok(Reply::Bytes(b"1".to_vec())));
    rig.machine.flushed(flushed);
    assert_eq!(
        rig.clone_by_snapshot().query("get a"),
        Ok(Reply::Bytes(b"2".to_vec()))
    );
}

/// One transaction makes a checkpoint durable: after a power failure at any moment, the machine
/// opens with this checkpoint or the one before it.
#[test]
fn a_crash_during_a_checkpoint_leaves_this_one_or_the_one_before() {
    let mut rig = Rig::new();
    let mut log = Log::bootstrapped(vec![hostile()]);
    log.calls(1, &["fill 300", "put a 1"]).checkpoint(2);
    rig.follow(&log);
    rig.call(3, "empty").unwrap();
    rig.call(4, "put a 2").unwrap();
    rig.call(5, "draw").unwrap();
    let before = rig.machine.durable().clone();
    let bytes = rig.disk.bytes();
    rig.disk.record();
    let (_, job) = rig.apply_holding_flush(&CHECKPOINT);
    rig.machine.flushed(job.unwrap().run().unwrap());
    let after = rig.machine.durable().clone();
    let journal = rig.disk.recorded();
    assert_ne!(before, after);

    let mut seen = [0, 0];
    let mut reopen = |bytes: Vec<u8>, crash: String| {
        let durable = open(bytes, &crash);
        let new = durable == after;
        assert!(new || durable == before, "{crash}: {durable:?}");
        seen[usize::from(new)] += 1;
        new
    };
    for cut in 0..=journal.len() {
        let done = &journal[..cut];
        let new = reopen(
            disk_after(&bytes, done.iter()),
            format!("after {cut} writes"),
        );
        assert!(cut < journal.len() || new, "what was synced is lost");
        if let Some(Change::Write(start, data)) = journal.get(cut) {
            let torn = Change::Write(*start, data[..data.len() / 2].to_vec());
            let writes = done.iter().chain([&torn]);
            reopen(disk_after(&bytes, writes), format!("in write {cut}"));
        }
        // Writes that were not synced may reach the disk in any order, so some of them are left
        // out.
        let synced = done
            .iter()
            .rposition(|change| matches!(change, Change::Sync))
            .map_or(0, |at| at + 1);
        for lost in 0..3 {
            let writes = done.iter().enumerate().filter(|(at, change)| {
                *at < synced || *at % 3 != lost || !matches!(change, Change::Write(..))
            });
            let writes = writes.map(|(_, change)| change);
            reopen(
                disk_after(&bytes, writes),
                format!("after {cut} writes, some lost"),
            );
        }
    }
    assert!(seen[0] > 0 && seen[1] > 0, "{seen:?}");
}

fn disk_after<'a>(bytes: &[u8], changes: impl Iterator<Item = &'a Change>) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for change in changes {
        change.apply(&mut bytes);
    }
    bytes
}

fn open(bytes: Vec<u8>, crash: &str) -> Durable {
    Machine::open(crate::common::engine(), Disk::of(bytes))
        .unwrap_or_else(|error| panic!("{crash}: {error}"))
        .durable()
        .clone()
}
