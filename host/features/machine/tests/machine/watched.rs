//! The changes that watchers are sent, also after a restart.

use std::sync::Arc;

use crate::common::{Disk, Log, Rig, call, call_once, component, hostile, integer};
use hostd_machine::{Applied, InitialSnapshotCursor, Past};
use hostd_protocol::{
    Batch, Change, ChangeEvent, Changed, Command, Entry, PluginChange, Revision, show_bytes,
};

const PAST_BYTES: usize = 1 << 20;

fn kv() -> Vec<u8> {
    component("plugins/kv")
}

/// A machine with the plugin kv that saves changes for watchers.
fn rig() -> (Rig, Past) {
    let mut rig = Rig::new();
    let past = rig.machine.keep_past(PAST_BYTES).unwrap();
    rig.follow(&Log::bootstrapped(vec![kv(), hostile()]));
    (rig, past)
}

fn show_value(value: Option<&[u8]>) -> String {
    value.map_or_else(|| "omitted".into(), show_bytes)
}

fn show(change: &Change) -> String {
    let what = match &change.event {
        ChangeEvent::Put { key, value } => {
            format!("put {} {}", show_bytes(key), show_value(value.as_deref()))
        }
        ChangeEvent::Delete { key, expired } => {
            let what = if *expired { "expired" } else { "delete" };
            format!("{what} {}", show_bytes(key))
        }
        ChangeEvent::Published { topic, payload } => {
            format!("publish {topic} of {} bytes", payload.len())
        }
        ChangeEvent::Renewed => "renewed".into(),
    };
    format!("{} {what}", change.plugin)
}

fn read(applied: &Applied) -> Vec<String> {
    let changed: Vec<_> = applied
        .changed
        .iter()
        .map(hostd_machine::LazyChanged::read)
        .collect();
    for (lazy, changed) in applied.changed.iter().zip(&changed) {
        assert_eq!(lazy.size_bytes(), changed.size_bytes());
    }
    shown(&changed)
}

fn shown(changed: &[Arc<Changed>]) -> Vec<String> {
    changed
        .iter()
        .map(|changed| {
            let changes: Vec<_> = changed.changes.iter().map(show).collect();
            format!("{}: {}", changed.revision, changes.join(", "))
        })
        .collect()
}

fn apply(rig: &mut Rig, time: u64, commands: Vec<Command>) -> Vec<String> {
    let entry = Entry::Batch(Batch {
        time,
        seed: [9; 16],
        commands,
    });
    read(&rig.apply(&entry))
}

fn calls(rig: &mut Rig, time: u64, lines: &[&str]) -> Vec<String> {
    apply(rig, time, lines.iter().map(|line| call(line)).collect())
}

#[test]
fn each_change_has_the_key_as_users_know_it() {
    let (mut rig, _) = rig();
    let lines = [
        "kv.set a 1",
        "kv.get a",
        "kv.mset b 2 c 3",
        "kv.set a 4 NX",
        "kv.incr a",
        "kv.expire b 100",
        "kv.rename c d",
        "kv.del a nothing",
        "kv.set",
        "kv.flushdb",
    ];
    assert_eq!(
        calls(&mut rig, 2_000_000, &lines),
        [
            "2-0: kv put a 1",
            "2-2: kv put b 2, kv put c 3",
            "2-4: kv put a 2",
            "2-5: kv put b 2",
            "2-6: kv delete c, kv put d 3",
            "2-7: kv delete a",
            "2-9: kv delete b, kv delete d",
        ]
    );
}

#[test]
fn a_string_in_pieces_is_sent_whole_unless_only_a_part_has_changed() {
    let (mut rig, _) = rig();
    // The values of `put`, and those of the initial snapshot.
    let sent = |rig: &mut Rig, line: &str| {
        let batch = Batch {
            time: 2_000_000,
            seed: [9; 16],
            commands: vec![call(line)],
        };
        let changed = rig.apply(&Entry::Batch(batch)).changed[0].read();
        let put = changed
            .changes
            .iter()
            .find_map(|change| match &change.event {
                ChangeEvent::Put { value, .. } => Some(value.as_deref().map(<[u8]>::to_vec)),
                _ => None,
            });
        let view = rig.machine.views().latest();
        let cursor = InitialSnapshotCursor::default();
        let page = view
            .watches()
            .initial_snapshot(Some("kv"), None, b"", &cursor, 1);
        (
            put.unwrap(),
            page.unwrap().keys[0].value.as_deref().map(<[u8]>::to_vec),
        )
    };
    let mut value: Vec<u8> = (b'a'..=b'w').cycle().take(100_000).collect();
    let set = format!(
        "kv.setmedia k text/plain {}",
        str::from_utf8(&value).unwrap()
    );
    assert!(sent(&mut rig, &set) == (Some(value.clone()), Some(value.clone())));
    value.resize(200_000, 0);
    value.push(b'!');
    assert!(sent(&mut rig, "kv.setrange k 200000 !") == (None, Some(value.clone())));
    rig.checkpoint(2_000_000);
    for line in [
        "kv.expire k 100",
        "kv.rename k l",
        "kv.move l 3",
        "kv@3.persist l",
    ] {
        assert!(
            sent(&mut rig, line) == (Some(value.clone()), Some(value.clone())),
            "{line}"
        );
    }
    // Beyond `value_bytes_max` nothing is joined.
    for line in ["kv@3.setrange l 9000000 !", "kv@3.expire l 100"] {
        assert!(sent(&mut rig, line) == (None, None), "{line}");
    }
    // Nor is a collection.
    assert!(sent(&mut rig, "kv@3.hset h field 1") == (None, None));
}

#[test]
fn a_new_ttl_or_name_of_a_large_string_is_read_only_for_a_watcher() {
    const LENGTH: usize = 100_000;
    let (mut rig, _) = rig();
    let set = format!("kv.set k {}", "v".repeat(LENGTH));
    rig.call(2_000_000, &set).unwrap();
    let lines = [
        "kv.expire k 100",
        "kv.append k !",
        "kv.persist k",
        "kv.rename k l",
        "kv.del l",
    ];
    let applied = rig.apply(&Entry::Batch(Batch {
        time: 2_000_000,
        seed: [9; 16],
        commands: lines.map(call).into(),
    }));
    // Missing pieces would be zeros.
    let bytes = |changed: &Arc<Changed>| match &changed.changes.last().unwrap().event {
        ChangeEvent::Put {
            value: Some(value), ..
        } => value.iter().filter(|byte| **byte != 0).count(),
        _ => 0,
    };
    for changed in &applied.changed {
        assert_eq!(bytes(&changed.read_for(|_| false)), 0);
    }
    // Each has the value of its own time, although the key is gone.
    let first = applied.changed[0].read();
    assert_eq!(bytes(&first), LENGTH);
    assert_eq!(first.size_bytes(), applied.changed[0].size_bytes());
    drop(applied);
    rig.checkpoint(2_000_000);
    let past = rig.restart().machine.keep_past(PAST_BYTES).unwrap();
    let saved: Vec<_> = past.changed.iter().map(bytes).collect();
    assert_eq!(saved, [LENGTH, LENGTH, 0, LENGTH + 1, LENGTH + 1, 0]);
}

#[test]
fn an_expired_key_is_reported_as_expired() {
    let (mut rig, _) = rig();
    calls(&mut rig, 2_000_000, &["kv.set a 1 PX 5", "kv.set b 2 PX 5"]);
    let told = apply(&mut rig, 9_000_000, vec![Command::Wake]);
    assert_eq!(told, ["3-0: kv expired a, kv expired b"]);
}

#[test]
fn rejected_and_repeated_commands_are_not_reported() {
    let (mut rig, _) = rig();
    let open = Command::OpenSession {
        principal: "test".into(),
    };
    let session = rig.command(2_000_000, open);
    let session = integer(&session) as u64;
    let retried = call_once("kv.incr n", session, 1);
    let commands = vec![
        retried.clone(),
        retried,
        call("hostile.reject"),
        call("hostile.panic"),
        call("hostile.publish 2 10"),
    ];
    let told = apply(&mut rig, 3_000_000, commands);
    assert_eq!(told.len(), 2, "{told:?}");
    assert_eq!(told[0], "3-0: kv put n 1");
    assert!(told[1].starts_with("3-4: hostile publish "), "{told:?}");
    assert_eq!(told[1].matches("of 10 bytes").count(), 2);
}

#[test]
fn replicas_report_the_same_changes() {
    let log = {
        let mut log = Log::bootstrapped(vec![kv(), hostile()]);
        log.calls(2_000_000, &["kv.mset x 1 y 2", "hostile.draw", "kv.del y"]);
        log.checkpoint(3_000_000);
        log.calls(4_000_000, &["kv.append x 5", "hostile.publish 1 1"]);
        log
    };
    let tell = |rig: &mut Rig| -> Vec<String> {
        let from = rig.next_index() as usize - 1;
        log.0[from..]
            .iter()
            .flat_map(|entry| read(&rig.apply(entry)))
            .collect()
    };
    let mut one = Rig::new();
    let told = tell(&mut one);
    assert_eq!(told.len(), 4, "{told:?}");
    // A machine that begins at the checkpoint reports the rest.
    let mut other = one.clone_by_snapshot();
    assert_eq!(tell(&mut other), told[2..]);
}

#[test]
fn a_replaced_state_is_reported_once() {
    let (mut rig, _) = rig();
    calls(&mut rig, 2_000_000, &["kv.set a 1"]);
    let plugin = |change| Command::Plugin {
        principal: "test".into(),
        change,
    };
    let remove = |purge| {
        plugin(PluginChange::Remove {
            plugin: "kv".into(),
            purge,
        })
    };
    let install = || Command::Install {
        principal: "test".into(),
        component: kv(),
    };
    let change = |rig: &mut Rig, time, command| apply(rig, time, vec![command]);
    assert_eq!(
        change(&mut rig, 3_000_000, remove(false)),
        ["3-0: kv renewed"]
    );
    let rollback = plugin(PluginChange::Activate {
        digest: *blake3::hash(&kv()).as_bytes(),
        replace: false,
    });
    let back = change(&mut rig, 4_000_000, rollback);
    assert_eq!(back, ["4-0: kv renewed"], "it finds what it left behind");
    assert_eq!(change(&mut rig, 5_000_000, install()), [""; 0]);
}

#[test]
fn present_keys_are_read_in_pages_with_their_revisions() {
    let (mut rig, _) = rig();
    calls(
        &mut rig,
        2_000_000,
        &["kv.mset a 1 b 2", "kv.set user:1 x", "kv.set user:2 y"],
    );
    rig.checkpoint(3_000_000);
    calls(
        &mut rig,
        4_000_000,
        &["kv.set b 3", "kv.del user:1", "kv.set user:3 z"],
    );
    let view = rig.machine.views().latest();
    let all = |plugin, prefix: &str, bytes_max| {
        let mut cursor = Some(InitialSnapshotCursor::default());
        let mut told = Vec::new();
        let mut pages = 0;
        while let Some(at) = cursor {
            let page = view
                .watches()
                .initial_snapshot(plugin, Some(0), prefix.as_bytes(), &at, bytes_max)
                .unwrap();
            for key in page.keys {
                let (name, value) = (show_bytes(&key.key), show_value(key.value.as_deref()));
                told.push(format!("{name}={value}@{}", key.revision));
            }
            cursor = page.next;
            pages += 1;
        }
        (told, pages)
    };
    let expected = ["a=1@2-0", "b=3@4-0", "user:2=y@2-2", "user:3=z@4-2"];
    for bytes_max in [1, 10, 1_000] {
        assert_eq!(all(Some("kv"), "", bytes_max).0, expected);
        assert_eq!(all(None, "user:", bytes_max).0, expected[2..]);
    }
    assert!(all(None, "", 1).1 > 3);
    assert_eq!(all(Some("hostile"), "", 1).0, [""; 0]);
}

#[test]
fn changes_up_to_the_last_checkpoint_survive_a_restart() {
    let (mut rig, past) = rig();
    assert_eq!((past.from, past.changed.len()), (Revision::start_of(0), 0));
    let mut told = calls(&mut rig, 2_000_000, &["kv.set a 1", "kv.set b 2"]);
    rig.checkpoint(3_000_000);
    told.extend(calls(&mut rig, 4_000_000, &["kv.del a"]));
    rig.checkpoint(5_000_000);
    // This change is only in the log, and not in a checkpoint.
    calls(&mut rig, 6_000_000, &["kv.set c 3"]);

    let mut again = rig.restart();
    let past = again.machine.keep_past(PAST_BYTES).unwrap();
    assert_eq!(past.from, Revision::start_of(0));
    assert_eq!(shown(&past.changed), told);
    assert_eq!(again.next_index(), 6);
    assert_eq!(
        calls(&mut again, 6_000_000, &["kv.set c 3"]),
        ["6-0: kv put c 3"]
    );
}

#[test]
fn after_a_snapshot_earlier_changes_are_not_known() {
    let (mut rig, _) = rig();
    calls(&mut rig, 2_000_000, &["kv.set a 1"]);
    rig.checkpoint(3_000_000);
    let mut other = Rig::on(Disk::default());
    other.machine.keep_past(PAST_BYTES).unwrap();
    other.install(&rig);
    let told = calls(&mut other, 4_000_000, &["kv.set b 2"]);
    other.checkpoint(5_000_000);
    let past = other.restart().machine.keep_past(PAST_BYTES).unwrap();
    assert_eq!(past.from, Revision::start_of(4));
    assert_eq!(shown(&past.changed), told);
}
