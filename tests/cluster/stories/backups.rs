//! Snapshot files: saved while the cluster serves, checked, and restored as a new cluster.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT};
use hostd_backup::{Restoration, SnapshotFile, SnapshotHeader, write_snapshot};
use hostd_client::Snapshots;
use hostd_machine::{Engine, Machine};
use hostd_replica::open_database;
use serde_json::Value;

use crate::support::{Load, Resp, connect, reason, runtime, story};

/// Takes a snapshot and downloads it. Returns the output of hostctl.
fn save(cluster: &Cluster, file: &Path) -> Result<Value> {
    let file = file.to_string_lossy();
    cluster.hostctl().json(&["snapshot", "save", &file])
}

/// A cluster in a directory of its own whose first node begins with a snapshot.
fn restored(file: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::empty(&[])?;
    let mut launch = cluster.launch(1)?;
    launch.flags = vec!["--restore".into(), file.to_string_lossy().into_owned()];
    cluster.start(launch)?;
    cluster.node(1)?.launch.flags.clear();
    Ok(cluster)
}

/// Fails if a file or directory in a directory belongs to another user than that one does. Links are of the tests' own making.
fn check_owners(directory: &Path) -> Result<()> {
    let owner = fs::metadata(directory)?.uid();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let found = fs::symlink_metadata(&path)?;
        let uid = found.uid();
        ensure!(
            uid == owner || found.is_symlink(),
            "{} belongs to {uid}",
            path.display()
        );
        if found.is_dir() {
            check_owners(&path)?;
        }
    }
    Ok(())
}

#[test]
fn a_restored_cluster_has_the_saved_state_and_others_can_join() {
    story(3, |cluster| {
        for (key, value) in [("a", "1"), ("b", "two words"), ("c", "")] {
            cluster.hostctl().call(&["set", key, value])?;
        }
        let last: u64 = cluster.hostctl().call(&["ticket"])?.parse()?;
        let file = cluster.directory().join("backup.snapshot");
        let saved = save(cluster, &file)?;
        let at = saved["index"].as_u64().context("no index")?;
        let digest = saved["digest"].as_str().context("no digest")?.to_owned();
        // The source's state after the last entry of the snapshot.
        cluster.compare_digests()?;
        let shown = cluster.hostctl().json(&["snapshot", "list"])?;
        ensure!(
            shown[0]["index"] == at && shown[0]["digest"] == digest.as_str(),
            "{shown}"
        );
        cluster.hostctl().call(&["set", "a", "changed later"])?;

        let mut other = restored(&file)?;
        let read = |cluster: &Cluster| -> Result<()> {
            for (key, value) in [("a", "1"), ("b", "two words"), ("c", "")] {
                let found = cluster.hostctl().call(&["get", key])?;
                ensure!(found == value, "{key} is {found:?}");
            }
            Ok(())
        };
        read(&other)?;
        // A watcher that has seen later changes of the source must not continue as if nothing had changed.
        let watch = format!("/v1/watch/kv?from={}", at + 2);
        let told = Resp::to(&other, 1)?.ask(&["SUBSCRIBE", &watch])?;
        ensure!(told.starts_with("-ERR compacted"), "{told}");
        let next: u64 = other.hostctl().call(&["ticket"])?.parse()?;
        ensure!(next == last + 1, "the ticket after {last} is {next}");
        let of = |cluster: &mut Cluster| -> Result<String> {
            let line = cluster.node(1)?.ready_line().context("no ready line")?;
            Ok(line.split("cluster=").nth(1).unwrap_or_default().to_owned())
        };
        let (old, new) = (of(cluster)?, of(&mut other)?);
        ensure!(old != new && !new.is_empty(), "{old} and {new}");

        other.grow_to(3)?;
        other.stop()?;
        for id in other.ids() {
            other.node(id)?.spawn()?;
        }
        other.wait_voters(3)?;
        read(&other)?;
        other.compare_digests()?;

        // The second time, there is data that would be lost.
        other.stop()?;
        let before = fs::read(other.data().join("node-1/log.journal"))?;
        let node = other.node(1)?;
        node.launch.flags = vec!["--restore".into(), file.to_string_lossy().into_owned()];
        node.spawn()?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let said = node.log_since_start();
        ensure!(
            code == Some(2) && said.contains("holds a node's data already"),
            "{code:?}: {said}"
        );
        ensure!(fs::read(other.data().join("node-1/log.journal"))? == before);
        Ok(())
    });
}

#[test]
fn sessions_and_revisions_are_valid_only_in_their_own_cluster() {
    story(1, |cluster| {
        let file = cluster.directory().join("backup.snapshot");
        let mut revision = save(cluster, &file)?["index"]
            .as_u64()
            .context("no index")?
            + 2;
        runtime()?.block_on(async {
            let old = connect(cluster).await?;
            old.call("incr", ["lost"]).await?;
            for clients in [1, 4] {
                cluster.stop()?;
                fs::remove_dir_all(cluster.data().join("node-1"))?;
                cluster.node(1)?.launch.flags =
                    vec!["--restore".into(), file.to_string_lossy().into()];
                cluster.restart(1)?;

                // Enough sessions to reach the number that the old client has.
                let mut others = Vec::new();
                for _ in 0..clients {
                    let new = connect(cluster).await?;
                    new.call("incr", ["new"]).await?;
                    new.call("incr", ["new"]).await?;
                    others.push(new);
                }
                // A read first, so that the write is not sent on the connection that has ended.
                old.call("get", ["old"]).await?;
                old.call("set", ["old", "written"]).await?;
                ensure!(cluster.hostctl().call(&["get", "old"])? == "written");

                // The revisions of another cluster can be lower or higher.
                for from in [revision, 1 << 52] {
                    let watch = format!("/v1/watch/kv?from={from}");
                    let told = Resp::to(cluster, 1)?.ask(&["SUBSCRIBE", &watch])?;
                    ensure!(told.starts_with("-ERR compacted"), "{told}");
                }
                let log = cluster.hostctl().json(&["log", "show", "--count", "1"])?;
                revision = log[0]["index"].as_u64().context("no index")?;
            }
            Ok(())
        })
    });
}

#[test]
fn a_snapshot_is_saved_while_writes_go_on_and_restored_without_a_server() {
    story(3, |cluster| {
        let load = Load::start(cluster)?;
        load.wait_for_more(200)?;
        let file = cluster.directory().join("backup.snapshot");
        let saved = save(cluster, &file)?;
        load.wait_for_more(200)?;
        load.stop()?.check(cluster)?;

        let file = file.to_string_lossy();
        let checked = cluster.hostctl().json(&["snapshot", "check", &file])?;
        ensure!(checked == saved, "{checked} is not {saved}");
        let mut other = Cluster::empty(&[])?;
        let data = other.data().to_string_lossy().into_owned();
        // The data of a service with a user of its own. Only root can give them away.
        fs::create_dir_all(&data)?;
        let _ = chown(&data, Some(65_532), Some(65_532));
        let restore = ["snapshot", "restore", &file, "--data", &data];
        cluster.hostctl().ok(restore)?;
        check_owners(Path::new(&data))?;
        let again = cluster.hostctl().run(restore)?;
        ensure!(
            again.code == Some(3) && again.stderr.contains("holds a node's data already"),
            "{again:?}"
        );
        let launch = other.launch(1)?;
        let address = launch.address();
        other.start(launch)?;
        let written: i64 = other.hostctl().call(&["get", "counter"])?.parse()?;
        ensure!(written > 0, "{written}");
        let rows = other.wait_status("the node's own address", |rows| {
            rows.len() == 1 && rows[0].address == address
        })?;
        ensure!(rows[0].leader && rows[0].health == "ok", "{rows:?}");
        // Nor does a node that root starts leave anything that the service cannot read.
        other.hostctl().ok(["snapshot", "now"])?;
        other.stop()?;
        check_owners(Path::new(&data))
    });
}

#[test]
fn a_truncated_or_altered_snapshot_is_refused_without_changes() {
    story(1, |cluster| {
        cluster.hostctl().call(&["set", "key", "value"])?;
        let directory = cluster.directory().to_owned();
        let good = directory.join("good.snapshot");
        save(cluster, &good)?;
        let bytes = fs::read(&good)?;
        let mut files: Vec<(PathBuf, &str)> = Vec::new();
        let mut add = |name: &str, bytes: &[u8], reason: &'static str| -> Result<()> {
            let file = directory.join(name);
            fs::write(&file, bytes)?;
            files.push((file, reason));
            Ok(())
        };
        add(
            "other",
            b"HOSTDSN?, which is something else",
            "not a snapshot",
        )?;
        add("empty", b"", "not a snapshot")?;
        add("short", &bytes[..bytes.len() - 1], "truncated")?;
        add("half", &bytes[..bytes.len() / 2], "truncated")?;
        add(
            "long",
            &[&bytes[..], b"x"].concat(),
            "has data after its end",
        )?;
        for at in [20, bytes.len() / 2, bytes.len() - 40, bytes.len() - 1] {
            let mut altered = bytes.clone();
            altered[at] ^= 0x10;
            add(&format!("altered-{at}"), &altered, "")?;
        }
        for (file, reason) in &files {
            let name = file.to_string_lossy();
            let checked = cluster.hostctl().run(["snapshot", "check", &name])?;
            ensure!(
                checked.code == Some(3) && checked.stderr.contains(reason),
                "{checked:?}"
            );
        }
        let mut other = Cluster::empty(&[])?;
        let data = other.data();
        let short = directory.join("short").to_string_lossy().into_owned();
        let nowhere = directory.join("nowhere").to_string_lossy().into_owned();
        for (file, code) in [(&short, 3), (&nowhere, 2)] {
            let new = directory.join("new-data");
            let to = new.to_string_lossy();
            let refused = cluster
                .hostctl()
                .run(["snapshot", "restore", file, "--data", &to])?;
            ensure!(refused.code == Some(code), "{refused:?}");
            ensure!(refused.stderr.contains(file), "{refused:?}");
            ensure!(!new.exists(), "a directory was left");
        }
        let unwritable = format!("{nowhere}/backup.snapshot");
        let refused = cluster
            .hostctl()
            .run(["snapshot", "save", &unwritable])?
            .refused(2, "usage")?;
        ensure!(
            refused.contains(&unwritable) && !refused.contains(".tmp"),
            "{refused}"
        );

        let mut launch = other.launch(1)?;
        launch.flags = vec!["--restore".into(), nowhere];
        let node = other.spawn(launch)?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        ensure!(code == Some(2), "{code:?}: {}", node.log_since_start());
        node.launch.flags[1] = short;
        node.spawn()?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let said = node.log_since_start();
        ensure!(
            code == Some(2) && said.contains("truncated"),
            "{code:?}: {said}"
        );
        for name in ["node-1", "pki"] {
            ensure!(!data.join(name).exists(), "{name} was left");
        }
        // With a valid file, the same directory works.
        let node = other.node(1)?;
        node.launch.flags[1] = good.to_string_lossy().into_owned();
        node.spawn()?;
        node.wait_ready(WAIT_TIMEOUT)?;
        ensure!(other.hostctl().call(&["get", "key"])? == "value");
        // Files with the data of all clients must be readable only by their owner.
        other.hostctl().ok(["snapshot", "now"])?;
        let again = other.hostctl().ok(["snapshot", "now"])?;
        ensure!(again.starts_with("nothing new since "), "{again}");
        for name in ["node-1", "node-1/snapshots"] {
            let mode = fs::metadata(data.join(name))?.permissions().mode() & 0o777;
            ensure!(mode == 0o700, "{name} has mode {mode:o}");
        }
        Ok(())
    });
}

#[test]
fn snapshots_are_listed_and_read_in_ranges_and_only_three_are_kept() {
    story(1, |cluster| {
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            let node = client.snapshots().await?;
            ensure!(node.list().await?.is_empty());
            client.call("set", ["key", &"x".repeat(3 << 20)]).await?;
            let taken = node.take(WAIT_TIMEOUT).await?;
            let again = node.take(WAIT_TIMEOUT).await.unwrap_err();
            ensure!(
                again.message().starts_with("nothing new to snapshot"),
                "{again}"
            );
            let file = fs::read(&taken.file)?;
            ensure!(file.len() as u64 == taken.size_bytes);
            for step in [1 << 20, 700_001] {
                ensure!(
                    read_all(&node, &taken.id, step).await? == file,
                    "in ranges of {step}"
                );
            }
            ensure!(node.read(&taken.id, u64::MAX, 3).await?.is_empty());
            for id in ["../state", "1-1-1", "", "..", "/etc/passwd"] {
                let refused = node.read(id, 0, 10).await.unwrap_err();
                ensure!(
                    refused.message().starts_with("no such snapshot"),
                    "{id}: {refused}"
                );
            }
            for round in 0..4 {
                client.call("set", ["key", &round.to_string()]).await?;
                node.take(WAIT_TIMEOUT).await?;
            }
            let kept = node.list().await?;
            ensure!(
                kept.len() == 3 && kept.iter().all(|kept| kept.id != taken.id),
                "{kept:?}"
            );
            client.close().await;
            Ok(())
        })
    });
}

/// The format of a snapshot file.
fn format_of(file: impl AsRef<Path>) -> Result<u8> {
    Ok(fs::read(file)?[8])
}

#[test]
fn a_snapshot_is_compressed_and_a_damaged_one_is_not_saved() {
    story(1, |cluster| {
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            client.call("set", ["key", &"x".repeat(4 << 20)]).await?;
            let file = cluster.directory().join("backup.snapshot");
            let saved = save(cluster, &file)?;
            let size_bytes = fs::metadata(&file)?.len();
            ensure!(format_of(&file)? == 2 && saved["size_bytes"] == size_bytes);

            client.call("set", ["key", &"y".repeat(4 << 20)]).await?;
            let node = client.snapshots().await?;
            let old = node.take(WAIT_TIMEOUT).await?;
            ensure!(format_of(&old.file)? == 2 && old.size_bytes < 4 << 20);
            ensure!(node.list().await?.last() == Some(&old));
            let checked = cluster.hostctl().json(&["snapshot", "check", &old.file])?;
            ensure!(checked["rows"] == saved["rows"], "{checked}");

            let (mut download, mut bytes) = (node.download(&old, WAIT_TIMEOUT), Vec::new());
            while let Some(piece) = download.next_piece().await? {
                bytes.extend(piece);
            }
            ensure!(bytes == fs::read(&old.file)?);

            // A file that was damaged on the node is not saved.
            client.call("set", ["key", "z"]).await?;
            let new = node.take_with_progress(WAIT_TIMEOUT, |_| {}).await?;
            let mut bytes = fs::read(&new.file)?;
            bytes[1_000] ^= 1;
            fs::write(&new.file, bytes)?;
            fs::remove_file(&file)?;
            let refused = cluster
                .hostctl()
                .run(["snapshot", "save", &file.to_string_lossy()])?;
            ensure!(refused.code == Some(3) && !file.exists(), "{refused:?}");
            Ok(())
        })
    });
}

async fn read_all(node: &Snapshots, id: &str, step: u64) -> Result<Vec<u8>> {
    let mut all = Vec::new();
    loop {
        let from = all.len() as u64;
        let piece = node.read(id, from, from + step).await?;
        if piece.is_empty() {
            return Ok(all);
        }
        all.extend(piece);
    }
}

/// A target that no test runs on.
const OTHER_TARGET: &str = "sparc64-unknown-linux-gnu";

/// Makes a node's directory from a snapshot, as a hostd for [`OTHER_TARGET`] does, and replaces the snapshot by one of
/// that node.
fn move_to_other_target(file: &Path, directory: &Path) -> Result<()> {
    let engine =
        Engine::new(hostd_machine::FEATURES)?.keep_compiled(directory.with_file_name("compiled"));
    let engine = Arc::new(engine.with_target_name(OTHER_TARGET));
    let restoration = Restoration {
        node: 1,
        address: "127.0.0.1:1".into(),
        cluster: "other".into(),
        incarnation: 1,
    };
    fs::create_dir(directory)?;
    let snapshot = SnapshotFile::open(file)?;
    let restored = hostd_backup::restore(snapshot, directory, Arc::clone(&engine), &restoration)?;
    let state = open_database(&directory.join("state.redb"), true, 1 << 20)?;
    let machine = Machine::open(engine, state)?;
    let reader = machine.snapshot()?.context("there is no checkpoint")?;
    let header = SnapshotHeader {
        index: reader.position().index,
        digest: reader.digest(),
        ..restored.header
    };
    write_snapshot(fs::File::create(file)?, &header, reader)?;
    Ok(())
}

#[test]
fn a_snapshot_of_another_target_is_restored_and_its_data_directory_is_refused() {
    crate::support::story_with(&["ticket"], 1, |cluster| {
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        let file = cluster.directory().join("backup.snapshot");
        save(cluster, &file)?;
        let (hostctl, name) = (cluster.hostctl(), file.to_string_lossy());
        let before = hostctl.json(&["snapshot", "check", &name])?;
        cluster.stop()?;
        let directory = cluster.node(1)?.launch.directory();
        fs::remove_dir_all(&directory)?;
        move_to_other_target(&file, &directory)?;
        let after = hostctl.json(&["snapshot", "check", &name])?;
        ensure!(before["contents"] == after["contents"]);

        let advises = |text: &str| text.contains(OTHER_TARGET) && text.contains("hostd --restore");
        let node = cluster.node(1)?;
        node.spawn()?;
        ensure!(node.wait_exit(WAIT_TIMEOUT)? == Some(1));
        let log = node.log_since_start();
        ensure!(advises(reason(&log)), "{log}");
        let mut recover = Command::new(&cluster.artifacts.hostd);
        recover.args(["recover-cluster", "--yes", "--data"]);
        let recovered = recover.arg(cluster.data()).output()?;
        let told = String::from_utf8_lossy(&recovered.stderr);
        ensure!(!recovered.status.success() && advises(&told), "{told}");

        let mut other = restored(&file)?;
        other.grow_to(2)?;
        ensure!(other.hostctl().call(&["ticket"])? == "2");
        other.hostctl().ok(["verify"])?;

        fs::remove_dir_all(&directory)?;
        let data = cluster.data();
        hostctl.ok([
            "snapshot",
            "restore",
            &name,
            "--data",
            &data.to_string_lossy(),
        ])?;
        cluster.restart(1)?;
        ensure!(cluster.hostctl().call(&["ticket"])? == "2");
        Ok(())
    });
}
