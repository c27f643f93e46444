//! Uploads of components.

use hostd_protocol::{Command, PluginChange, RejectionCode, UPLOAD_CHUNK_BYTES};

use super::cluster::{Cluster, activate, change, digest, result, tally, upload};
use crate::common::{Rig, code, integer};

#[test]
fn an_interrupted_upload_is_continued() {
    let mut cluster = Cluster::new(vec![]);
    let component = [tally(), vec![0; 600_000]].concat();
    let pieces = upload(&component);
    assert_eq!(pieces.len(), 3);
    assert_eq!(
        integer(&cluster.one(pieces[0].clone())),
        UPLOAD_CHUNK_BYTES as i64
    );
    // A repeated piece, and one that comes too early: the answer says where to continue.
    assert_eq!(
        integer(&cluster.one(pieces[0].clone())),
        UPLOAD_CHUNK_BYTES as i64
    );
    assert_eq!(
        integer(&cluster.one(pieces[2].clone())),
        UPLOAD_CHUNK_BYTES as i64
    );
    cluster.checkpoint();
    cluster.rig = std::mem::replace(&mut cluster.rig, Rig::new()).restart();
    integer(&cluster.one(pieces[1].clone()));
    assert_eq!(
        integer(&cluster.one(pieces[2].clone())),
        component.len() as i64
    );
    // The upload is complete, so any piece gets the same answer.
    assert_eq!(
        integer(&cluster.one(pieces[0].clone())),
        component.len() as i64
    );
    let view = cluster.rig.machine.views().latest();
    let stored = view.component(&digest(&component)).unwrap().unwrap();
    assert_eq!(*stored, *component);
}

#[test]
fn uploads_with_a_wrong_digest_or_size_are_refused() {
    let mut cluster = Cluster::new(vec![]);
    let lie = change(PluginChange::Upload {
        digest: [7; 32],
        total: 5,
        offset: 0,
        bytes: b"hello".to_vec(),
    });
    assert_eq!(*code(&cluster.one(lie)), RejectionCode::InvalidArgument);
    let never = change(PluginChange::Activate {
        digest: [7; 32],
        replace: true,
    });
    assert_eq!(*code(&cluster.one(never)), RejectionCode::NotFound);
    // Invalid bytes can be uploaded under their own digest. Activating them fails and removes them.
    let garbage = b"\0asm and then nothing".to_vec();
    assert_eq!(
        *code(&cluster.upgrade(&garbage)),
        RejectionCode::InvalidArgument
    );
    assert_eq!(
        *code(&cluster.one(activate(&garbage))),
        RejectionCode::NotFound
    );
    let large = change(PluginChange::Upload {
        digest: [8; 32],
        total: 1 << 40,
        offset: 0,
        bytes: vec![1],
    });
    assert_eq!(*code(&cluster.one(large)), RejectionCode::TooLarge);
}

#[test]
fn uploads_are_limited_and_abandoned_ones_make_room() {
    let mut cluster = Cluster::new(vec![]);
    let begin = |number: u8| {
        change(PluginChange::Upload {
            digest: [number; 32],
            total: 100,
            offset: 0,
            bytes: vec![number],
        })
    };
    for number in 0..8 {
        assert_eq!(integer(&cluster.one(begin(number))), 1);
    }
    assert_eq!(*code(&cluster.one(begin(9))), RejectionCode::NoSpace);
    cluster.time += 61_000_000_000;
    cluster.one(begin(1)).unwrap();
    cluster.time += 30_000_000_000;
    assert_eq!(integer(&cluster.one(begin(9))), 1);
    // The first one, which had no progress for the longest time, was removed and begins again.
    assert_eq!(
        integer(&cluster.one(change(PluginChange::Upload {
            digest: [0; 32],
            total: 100,
            offset: 1,
            bytes: vec![0],
        }))),
        0
    );
}

#[test]
fn an_installed_component_is_not_removed_with_its_upload() {
    let mut cluster = Cluster::new(vec![]);
    cluster.batch(upload(&tally()));
    cluster
        .one(Command::Install {
            principal: "hostd".into(),
            component: tally(),
        })
        .unwrap();
    for number in 0..9 {
        cluster.time += 61_000_000_000;
        cluster
            .one(change(PluginChange::Upload {
                digest: [number; 32],
                total: 100,
                offset: 0,
                bytes: vec![number],
            }))
            .unwrap();
    }
    cluster.others_agree();
    assert_eq!(integer(&cluster.call("count apples 1")), 1);
}

#[test]
fn a_discarded_upload_makes_room_and_a_running_plugin_is_kept() {
    let mut cluster = Cluster::new(vec![]);
    assert_eq!(result(&cluster.upgrade(&tally())), "installed");
    let discard = |digest| change(PluginChange::Discard { digest });
    let garbage = |number: u8| [b"\0asm".as_slice(), &[number]].concat();
    for number in 0..20 {
        let garbage = garbage(number);
        cluster.batch(upload(&garbage)).remove(0).unwrap();
        cluster.one(discard(digest(&garbage))).unwrap();
        assert_eq!(
            *code(&cluster.one(activate(&garbage))),
            RejectionCode::NotFound
        );
    }
    // An upload that is not complete, and one that does not exist.
    let large = [tally(), vec![0; 600_000]].concat();
    cluster.one(upload(&large).remove(0)).unwrap();
    cluster.one(discard(digest(&large))).unwrap();
    cluster.one(discard([9; 32])).unwrap();
    assert_eq!(
        integer(&cluster.one(upload(&large).remove(1))),
        0,
        "it begins anew"
    );
    // The component of a running plugin is kept.
    cluster.one(discard(digest(&tally()))).unwrap();
    cluster.others_agree();
    assert_eq!(integer(&cluster.call("count apples 2")), 2);
}
