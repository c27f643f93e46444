//! A disk that is almost full, and then completely full. The node still answers reads, and accepts
//! commands that free space.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{WAIT_TIMEOUT, skip, wait_for};

use crate::support::{Resp, noise, story};

/// Size of the disk. Clients must leave a tenth of it free.
const DISK_BYTES: usize = 200 << 20;

/// A small disk in memory, for as long as this lives.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// `None` if this user may not mount a file system.
    fn mount(path: PathBuf) -> Result<Option<Self>> {
        std::fs::create_dir_all(&path)?;
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={DISK_BYTES}"), "tmpfs"])
            .arg(&path)
            .output();
        let is_mounted = mounted.is_ok_and(|output| output.status.success());
        Ok(is_mounted.then(|| Self(path)))
    }

    fn ballast(&self) -> PathBuf {
        self.0.join("ballast")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Detached, because the node may still use it for a moment.
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(unmounted.is_ok_and(|status| status.success()));
    }
}

#[test]
fn a_full_disk_refuses_writes_serves_reads_and_recovers_by_itself() {
    story(0, |cluster| {
        let Some(disk) = SmallDisk::mount(cluster.data().join("node-1"))? else {
            skip("this user may not mount a small disk");
            return Ok(());
        };
        cluster.grow_to(1)?;
        let hostctl = cluster.hostctl().timeout("2s");
        hostctl.call(&["set", "color", "blue"])?;
        // Fills the disk until a twentieth is left.
        let mut ballast = File::create(disk.ballast())?;
        let used = usize::try_from(fs_used(&disk.0)?)?;
        ballast.write_all(&vec![1; DISK_BYTES * 19 / 20 - used])?;
        wait_for("writes are refused", WAIT_TIMEOUT, || {
            let answer = hostctl.run(["call", "set", "color", "red"]);
            answer.is_ok_and(|answer| answer.refused(7, "no_space").is_ok())
        })?;
        let color = hostctl.call(&["get", "color"])?;
        // The last write that was accepted. How many writes were accepted before the node checked
        // the disk does not matter.
        ensure!(["blue", "red"].contains(&color.trim()), "read {color:?}");
        let health = hostctl.json(&["status"])?[0]["health"].clone();
        ensure!(health == "no_space", "its health is {health}");
        ensure!(hostctl.call(&["del", "color"])? == "1");
        hostctl.call(&["flushall"])?;
        hostctl.ok(["plugin", "remove", "ticket"])?;
        // Fills the disk completely.
        while ballast.write_all(&[1; 4096]).is_ok() {}
        // The checkpoint may have to wait for room, and so may the next one.
        hostctl.run(["snapshot", "now"])?;
        hostctl.run(["snapshot", "now"])?;
        ensure!(hostctl.call(&["get", "color"])?.is_empty());
        ensure!(hostctl.json(&["status"])?[0]["health"] == "no_space");
        // The space becomes free when the file is closed.
        drop(ballast);
        std::fs::remove_file(disk.ballast())?;
        wait_for("writes go on", WAIT_TIMEOUT, || {
            hostctl.call(&["set", "color", "green"]).is_ok()
        })?;
        ensure!(hostctl.call(&["get", "color"])?.trim() == "green");
        wait_for("a snapshot is taken", WAIT_TIMEOUT, || {
            hostctl.ok(["snapshot", "now"]).is_ok()
        })?;
        cluster.stop()
    });
}

#[test]
fn deleting_half_of_the_rows_ends_a_full_disk() {
    story(0, |cluster| {
        let Some(disk) = SmallDisk::mount(cluster.data().join("node-1"))? else {
            skip("this user may not mount a small disk");
            return Ok(());
        };
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--watch-history".into(), "64KiB".into()];
        cluster.start(launch)?;
        let (mut client, value) = (Resp::to(cluster, 1)?, noise(100_000));
        for number in 0..500 {
            ensure!(client.ask(&["set", &format!("k{number:03}"), &value])? == "+OK");
            if number % 100 == 99 {
                cluster.compare_digests()?;
            }
        }
        // The node may give some space back before any row is deleted.
        let ballast = File::create(disk.ballast())?;
        cluster.wait_status("the disk is almost full", |rows| {
            let used = fs_used(&disk.0).unwrap() as usize;
            let more = (DISK_BYTES * 23 / 25).saturating_sub(used);
            (&ballast).write_all(&vec![1; more]).unwrap();
            rows[0].health == "no_space"
        })?;
        for number in (0..500).step_by(2) {
            ensure!(client.ask(&["del", &format!("k{number:03}")])? == ":1");
        }
        cluster.compare_digests()?;
        wait_for("writes go on in a smaller file", WAIT_TIMEOUT, || {
            let file = disk.0.join("state.redb").metadata();
            file.is_ok_and(|file| file.blocks() * 512 < 40_000_000)
                && client.ask(&["set", "new", "1"]).is_ok_and(|it| it == "+OK")
        })?;
        cluster.hostctl().ok(["verify"])?;
        cluster.stop()
    });
}

/// Bytes in use on the file system of a directory.
fn fs_used(path: &std::path::Path) -> Result<u64> {
    let output = Command::new("df")
        .args(["--block-size=1", "--output=used"])
        .arg(path)
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    let used = text.lines().last().unwrap_or_default().trim().parse()?;
    Ok(used)
}
