//! The store for a directory.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::SystemTime;

use tempfile::tempdir;

use super::{assert_every_request_fails, list, put};
use crate::location::requests::THREADS_MAX;
use crate::{Access, Location, MemoryStore, Store, wait};

fn open(root: &Path, access: Access) -> Arc<dyn Store> {
    let location: Location = root.to_str().unwrap().parse().unwrap();
    location.open(access).unwrap()
}

#[test]
fn it_is_private_and_behaves_as_the_store_in_memory() {
    let parent = tempdir().unwrap();
    let root = parent.path().join("new/100% #1");
    for store in [&*open(&root, Access::Write), &MemoryStore::default()] {
        assert!(list(store, "c", None).unwrap().is_empty());
        for path in ["c/log/1", "c/log/2", "c/log/2", "c/start/1", "cc/log/1"] {
            put(store, path).unwrap();
        }
        assert_eq!(
            list(store, "c/log", None).unwrap(),
            ["c/log/1 7", "c/log/2 7"]
        );
        assert_eq!(
            list(store, "c", Some("c/log/1")).unwrap(),
            ["c/log/2 7", "c/start/1 7"]
        );
        wait(store.delete(vec!["c/none/1".into(), "c/log/1".into()])).unwrap();
        assert_eq!(wait(store.get("c/log/1".into())).unwrap(), None);
        assert_eq!(
            wait(store.get("c/log/2".into())).unwrap().unwrap(),
            "content"
        );
        let mut folders = wait(store.folders()).unwrap();
        folders.sort();
        assert_eq!(folders, ["c", "cc"]);
    }
    for folder in [root.join("c"), root] {
        assert_eq!(
            folder.metadata().unwrap().permissions().mode() & 0o777,
            0o700
        );
    }
}

#[test]
fn foreign_links_and_folders_do_not_break_a_listing() {
    let root = tempdir().unwrap();
    let store = &*open(root.path(), Access::Write);
    put(store, "c/log/1").unwrap();
    put(store, "c/lost+found/1").unwrap();
    for (link, target) in [("loop", "loop"), ("up", ".."), ("below", "1/x"), ("2", "1")] {
        symlink(target, root.path().join("c/log").join(link)).unwrap();
    }
    assert_eq!(list(store, "c", None).unwrap(), ["c/log/1 7", "c/log/2 7"]);
}

#[test]
fn a_reader_makes_nothing() {
    let parent = tempdir().unwrap();
    assert_every_request_fails(
        &*open(&parent.path().join("typo"), Access::Read),
        "typo: there is no such directory",
    );
    assert!(put(&*open(parent.path(), Access::Read), "c/log/1").is_err());
    assert_eq!(parent.path().read_dir().unwrap().count(), 0);
}

#[test]
fn requests_fail_while_the_directory_is_unusable_or_gone() {
    let parent = tempdir().unwrap();
    let (root, away) = (parent.path().join("root"), parent.path().join("away"));
    fs::write(&root, "").unwrap();
    let store = &*open(&root, Access::Write);
    assert_every_request_fails(store, "Not a directory");
    fs::remove_file(&root).unwrap();
    put(store, "c/log/1").unwrap();

    fs::rename(&root, &away).unwrap();
    assert_every_request_fails(store, "is gone");
    assert!(!root.exists());
    fs::rename(&away, &root).unwrap();
    assert_eq!(list(store, "c", None).unwrap(), ["c/log/1 7"]);
}

#[test]
fn a_writer_removes_only_old_files_of_interrupted_writes() {
    let root = tempdir().unwrap();
    fs::create_dir(root.path().join("c")).unwrap();
    let files =
        ["c/.hostd-partial-1", "c/.hostd-partial-2", "c/notes"].map(|name| root.path().join(name));
    File::create(&files[0]).unwrap();
    for old in &files[1..] {
        File::create(old)
            .unwrap()
            .set_modified(SystemTime::UNIX_EPOCH)
            .unwrap();
    }
    for (access, stays) in [(Access::Read, true), (Access::Write, false)] {
        assert_eq!(
            list(&*open(root.path(), access), "c", None).unwrap(),
            ["c/notes 0"]
        );
        assert_eq!(
            files.each_ref().map(|file| file.exists()),
            [true, stays, true]
        );
    }
}

#[tokio::test]
async fn threads_that_hang_neither_keep_cancelled_requests_nor_block_the_drop() {
    let root = tempdir().unwrap();
    let store = open(root.path(), Access::Write);
    put(&*store, "c/log/1").unwrap();
    let hang = |_| {
        let ((enter, entered), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let visit = move |_: &str, _| _ = (enter.send(()), released.recv());
        let _unpolled = store.list("c".into(), None, Box::new(visit));
        entered.recv().unwrap();
        release
    };
    let _hanging: Vec<_> = (0..THREADS_MAX).map(hang).collect();
    let (enter, entered) = mpsc::channel();
    drop(store.list("c".into(), None, Box::new(move |_, _| _ = enter.send(()))));
    assert_eq!(entered.recv(), Err(mpsc::RecvError));
    drop(store);
}

#[test]
fn a_request_outlives_its_store() {
    let root = tempdir().unwrap();
    let request = open(root.path(), Access::Write).put("c/1".into(), "x".into());
    wait(request).unwrap();
    assert_eq!(fs::read(root.path().join("c/1")).unwrap(), b"x");
}

#[test]
fn nothing_is_written_below_a_missing_mount() {
    let point = tempdir().unwrap();
    let root = point.path().join("hostd");
    let location: Location = root.to_str().unwrap().parse().unwrap();
    let on = |point: &Path| {
        let mount = crate::Mount {
            point: point.into(),
            source: "/etc/fstab".into(),
        };
        location.open_on(Access::Write, vec![mount], false).unwrap()
    };
    assert_every_request_fails(&*on(point.path()), "is not mounted");
    assert!(!root.exists());
    put(&*on(Path::new("/dev")), "c/1").unwrap();
}
