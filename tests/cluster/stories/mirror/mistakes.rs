//! Wrong directories, lost clusters and other accidents cost no secret, and never pass for success.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::ensure;
use cluster_tests::{Signal, WAIT_TIMEOUT, wait_for, wait_for_value};
use serde_json::json;

use super::{Directories, Mirror, read, text, write};
use crate::support::{copy_directory, replace_cluster, story_with};

#[test]
fn a_running_mirror_keeps_its_files_when_the_cluster_comes_back_empty() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        write(&at.source, &[("cert", b"1"), ("key", b"1")])?;
        at.store(&hostctl)?;
        let mirror = Mirror::start(&hostctl, &["/app", text(&at.target)], &at.other.join("log"))?;
        at.wait_mirrored()?;
        replace_cluster(cluster, None)?;
        wait_for("a warning", WAIT_TIMEOUT, || {
            mirror.says().contains("last copies")
        })?;
        ensure!(read(&at.target)? == read(&at.source)?);

        // After the advice, the files are the new cluster's.
        hostctl.ok(["store", text(&at.target), "/app"])?;
        wait_for("they are written", WAIT_TIMEOUT, || {
            mirror.says().matches("written 2").count() == 2
        })?;
        fs::remove_file(at.source.join("key"))?;
        at.store(&hostctl)?;
        at.wait_mirrored()
    });
}

#[test]
fn a_removal_that_no_node_reports_any_more_is_found_in_the_history() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        write(&at.source, &[("forgotten", b"1"), ("removed", b"1")])?;
        at.store(&hostctl)?;
        let pull = ["pull", "/app", text(&at.target), "--once"];
        hostctl.ok(pull)?;
        // That ends all watches.
        hostctl.ok(["plugin", "remove", "secrets"])?;
        hostctl.ok(["plugin", "rollback", "secrets"])?;
        hostctl.call(&["remove", "/app/removed"])?;
        hostctl.call(&["remove", "/app/forgotten"])?;
        hostctl.call(&["forget", "/app/forgotten"])?;
        ensure!(hostctl.run(pull)?.code == Some(1));
        ensure!(read(&at.target)?.keys().eq(["forgotten"]));
        Ok(())
    });
}

#[test]
fn a_mirror_ends_when_its_directory_is_replaced_or_emptied() {
    story_with(&["secrets"], 1, |cluster| {
        for is_copied in [true, false] {
            let (at, hostctl) = (Directories::new()?, cluster.hostctl());
            write(&at.source, &[("key", b"old")])?;
            at.store(&hostctl)?;
            let log = at.other.join("log");
            let mut mirror = Mirror::start(&hostctl, &["/app", text(&at.target)], &log)?;
            at.wait_mirrored()?;
            if is_copied {
                fs::rename(&at.target, at.other.join("moved"))?;
                copy_directory(&at.other.join("moved"), &at.target)?;
                hostctl.call(&["store", "/app/key", "new"])?;
            } else {
                fs::remove_dir_all(at.target.join(".hostd"))?;
                Signal::Hup.send(mirror.process.id())?;
            }
            let ended = wait_for_value("it ends", WAIT_TIMEOUT, || {
                mirror.process.try_wait().ok()?
            })?;
            ensure!(ended.code() == Some(1) && mirror.says().contains("removed or replaced"));
        }
        Ok(())
    });
}

#[test]
fn what_a_mirror_leaves_out_is_named() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        write(&at.source, &[("key", b"1")])?;
        let told = hostctl.run(["store", text(&at.source), "web"])?;
        ensure!(
            told.stderr.contains("`hostctl pull /` leaves it out"),
            "{told:?}"
        );
        hostctl.call(&["store", "/db/password", "1"])?;
        write(&at.target, &[("db/revoked", b"1")])?;
        let told = hostctl.run(["pull", "/", text(&at.target), "--once"])?;
        ensure!(told.stderr.contains("with a slash: web/key"), "{told:?}");
        let other = format!("and stay: {}/db/revoked\n", text(&at.target));
        ensure!(told.stderr.contains(&other), "{told:?}");
        Ok(())
    });
}

#[test]
fn removing_a_whole_tree_needs_a_flag() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        write(&at.source, &[("cert", b"1"), ("key", b"1")])?;
        at.store(&hostctl)?;
        let store = |flag| hostctl.run(["store", text(&at.other), "/app", flag]);
        for stray in [None, Some("README")] {
            write(
                &at.other,
                &Vec::from_iter(stray.map(|name| (name, &b"1"[..]))),
            )?;
            ensure!(
                store("--delete")?
                    .refused(3, "invalid_argument")?
                    .contains("--delete-all")
            );
            ensure!(hostctl.call(&["list", "/app"])? == "/app/cert\n/app/key");
        }
        store("--delete-all")?.ok()?;
        write(&at.source.join("wrong"), &[(".gitkeep", b"")])?;
        let wrong = hostctl.run(["store", text(&at.source.join("wrong")), "/app", "--delete"])?;
        ensure!(wrong.stderr.contains("--delete-all"), "{wrong:?}");
        fs::rename(at.other.join("README"), at.other.join("renamed"))?;
        store("--delete")?.ok()?;
        ensure!(hostctl.call(&["list", "/app"])? == "/app/renamed");
        Ok(())
    });
}

#[test]
fn a_mounted_secret_of_kubernetes_is_stored() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        let present = "..2027_01_04_09_00_00.1234";
        write(
            &at.source.join(present),
            &[("tls.key", b"key"), ("ca/root.pem", b"ca")],
        )?;
        symlink(present, at.source.join("..data"))?;
        for name in ["tls.key", "ca"] {
            symlink(format!("..data/{name}"), at.source.join(name))?;
        }
        at.store(&hostctl)?;
        ensure!(hostctl.call(&["list", "/app"])? == "/app/ca/root.pem\n/app/tls.key");
        // A file beside them would be left out.
        write(&at.source, &[("other", b"1")])?;
        ensure!(at.store(&hostctl).is_err());
        Ok(())
    });
}

#[test]
fn a_trigger_never_sees_half_of_a_change() {
    story_with(&["secrets"], 1, |cluster| {
        let (at, hostctl) = (Directories::new()?, cluster.hostctl());
        let (triggers, loaded) = (at.other.join("triggers"), at.other.join("loaded"));
        let command = format!(
            r#"cd "$HOSTD_DIR"; cert=$(cat cert); sleep 0.1; echo $cert $(cat key) >> {}"#,
            text(&loaded)
        );
        let trigger = json!({ "path": "/app", "command": command }).to_string();
        write(&triggers, &[("reload", trigger.as_bytes())])?;
        let change =
            |it: &str| hostctl.call(&["change", "store", "/app/cert", it, "store", "/app/key", it]);
        let pull = [
            "pull",
            "/app",
            text(&at.target),
            "--triggers-dir",
            text(&triggers),
            "--once",
        ];
        write(&at.target, &[("key", b"placed by hand")])?;
        change("0")?;
        for _ in 0..2 {
            let told = hostctl.run(pull)?;
            ensure!(
                told.code == Some(1) && told.stderr.contains("trigger reload: it does not run")
            );
            ensure!(!loaded.exists());
        }
        fs::remove_file(at.target.join("key"))?;
        let _mirror = Mirror::start(&hostctl, &pull[1..5], &at.other.join("log"))?;
        for round in 1..=20 {
            change(&round.to_string())?;
        }
        let seen = || fs::read_to_string(&loaded).unwrap_or_default();
        wait_for("the last change", WAIT_TIMEOUT, || {
            seen().ends_with("20 20\n")
        })?;
        let is_whole = |line: &str| line.split_once(' ').is_some_and(|(cert, key)| cert == key);
        ensure!(seen().lines().all(is_whole), "{}", seen());
        Ok(())
    });
}
