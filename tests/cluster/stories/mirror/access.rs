//! Owner, group and mode of mirrored files.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::Hostctl;
use serde_json::json;

use super::{Directories, text, write};
use crate::support::{copy_directory, story_with};

/// Numbers of users and groups. They need no names.
const SERVICE: u32 = 60_001;
const MIRROR: u32 = 60_002;

/// Owner, group and mode.
fn access(path: &Path) -> Result<(u32, u32, u32)> {
    let found = fs::metadata(path)?;
    Ok((found.uid(), found.gid(), found.mode() & 0o7777))
}

fn chmod(path: &Path, mode: u32) -> Result<()> {
    Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
}

/// The owner and group that a test can give to files: the service's if it is root, otherwise its own.
fn service(directories: &Directories) -> Result<(u32, u32)> {
    let _ = chown(&directories.source, Some(SERVICE), Some(SERVICE));
    let (owner, group, _) = access(&directories.source)?;
    Ok((owner, group))
}

/// The words that start a program after a shell command.
fn after(command: &str) -> Vec<String> {
    let script = format!("{command} && exec \"$@\"");
    ["sh", "-c", &script, "sh"].map(String::from).into()
}

/// Whether the test is allowed to start programs with these words. Otherwise it says that it is skipped.
fn can_run(words: &[String]) -> bool {
    let tried = Command::new(&words[0])
        .args(&words[1..])
        .arg("true")
        .output();
    let can = tried.is_ok_and(|tried| tried.status.success());
    if !can {
        cluster_tests::skip(&format!("{} needs root", words[0]));
    }
    can
}

#[test]
fn an_update_keeps_owner_group_and_mode() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, target) = (cluster.hostctl(), &directories.target);
        let (owner, group) = service(&directories)?;
        let once = ["pull", "/app", text(target), "--once"];
        let (tls, key) = (target.join("tls"), target.join("tls/key"));
        symlink(&directories.other, target)?;
        hostctl.call(&["store", "/app/tls/key", "old"])?;
        hostctl.ok(once)?;
        let private = access(&key)?;
        for (path, mode) in [(&tls, 0o750), (&key, 0o640)] {
            chown(path, Some(owner), Some(group))?;
            chmod(path, mode)?;
        }
        hostctl.call(&["store", "/app/tls/key", "new"])?;
        hostctl.ok(once)?;
        ensure!(fs::read(&key)? == b"new");
        ensure!(access(&key)? == (owner, group, 0o640));

        // The directory keeps its access while it is empty. A new file does not get that of an earlier one.
        hostctl.call(&["remove", "/app/tls/key"])?;
        hostctl.ok(once)?;
        hostctl.call(&["store", "/app/tls/key", "newer"])?;
        hostctl.ok(once)?;
        ensure!(access(&tls)? == (owner, group, 0o750));
        ensure!(access(&key)? == private);

        // A user who can write to the directory does not get the secret by putting a file of its own there.
        if chown(&key, Some(MIRROR), None).is_ok() {
            chmod(&tls, 0o1777)?;
            hostctl.call(&["store", "/app/tls/key", "newest"])?;
            let pulled = hostctl.run(once)?;
            ensure!(pulled.stderr.contains("another user"), "{pulled:?}");
            ensure!(fs::read(&key)? == b"newest" && access(&key)? == private);
        }
        Ok(())
    });
}

#[test]
fn options_set_the_access_of_files_and_new_directories_under_any_umask() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let hostctl = cluster.hostctl().through(after("umask 077"));
        let (owner, group) = service(&directories)?;
        let target = directories.target.join("app");
        let (triggers, umask) = (
            directories.other.join("triggers"),
            directories.other.join("umask"),
        );
        let trigger = json!({ "path": "/", "command": format!("umask > {}", text(&umask)) });
        write(&triggers, &[("note", trigger.to_string().as_bytes())])?;
        let pull = |target: &Path, mode: &str| {
            let options = format!("--once --owner {owner} --group {group} --mode {mode}");
            let words = [
                "pull",
                "/app",
                text(target),
                "--triggers-dir",
                text(&triggers),
            ];
            hostctl.run(words.into_iter().chain(options.split(' ')))
        };
        hostctl.call(&["store", "/app/tls/key", "1"])?;
        let pulled = pull(&target, "0640")?;
        ensure!(pulled.stderr.is_empty(), "{pulled:?}");
        for directory in [&directories.target, &target, &target.join("tls")] {
            ensure!(access(directory)? == (owner, group, 0o750), "{directory:?}");
        }
        ensure!(access(&target.join("tls/key"))? == (owner, group, 0o640));
        ensure!(access(&target.join(".hostd"))?.2 == 0o700);
        ensure!(fs::read_to_string(&umask)?.trim() == "0077");
        ensure!(
            pull(&target, "0640")?.ok()?.is_empty(),
            "nothing has changed"
        );

        // Other options apply without a change of the object.
        pull(&target, "0400")?.ok()?;
        ensure!(access(&target.join("tls/key"))? == (owner, group, 0o400));

        // A directory that exists may protect other files, so it is only reported.
        chmod(&directories.source, 0o700)?;
        let pulled = pull(&directories.source, "0640")?;
        ensure!(pulled.stderr.contains("only its owner can"), "{pulled:?}");
        ensure!(access(&directories.source)?.2 == 0o700);
        Ok(())
    });
}

#[test]
fn a_mirror_without_privileges_uses_setgid_and_never_lets_another_group_in() {
    let words = format!("setpriv --reuid {MIRROR} --regid {MIRROR} --clear-groups");
    let mut words: Vec<String> = words.split(' ').map(String::from).collect();
    if !can_run(&words) {
        return;
    }
    words.extend(after("umask 077"));
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (other, target) = (&directories.other, &directories.target);
        // That user may be unable to reach the originals.
        let (program, pki) = (other.join("hostctl"), other.join("pki"));
        let original = &cluster.artifacts.hostctl;
        fs::hard_link(original, &program).or_else(|_| fs::copy(original, &program).map(drop))?;
        copy_directory(&cluster.pki(), &pki)?;
        for file in fs::read_dir(&pki)? {
            chown(file?.path(), Some(MIRROR), None)?;
        }
        for directory in [&other.join(".."), other, &pki] {
            chmod(directory, 0o755)?;
        }
        let hostctl = Hostctl::new(&program, cluster.addresses(), &pki).through(words);
        let pull = |options: &[&str]| {
            hostctl.run(
                ["pull", "/app", text(target), "--once"]
                    .iter()
                    .chain(options),
            )
        };
        fs::create_dir(target)?;
        chown(target, Some(MIRROR), Some(SERVICE))?;
        chmod(target, 0o2750)?;
        let key = target.join("a/b/key");
        hostctl.call(&["store", "/app/a/b/key", "1"])?;
        pull(&["--mode", "0640"])?.ok()?;
        ensure!(access(&target.join("a/b"))? == (MIRROR, SERVICE, 0o2750));
        ensure!(access(&key)? == (MIRROR, SERVICE, 0o640));

        chown(&key, None, Some(0))?;
        hostctl.call(&["store", "/app/a/b/key", "2"])?;
        let pulled = pull(&[])?;
        ensure!(pulled.stderr.contains("cannot set group 0"), "{pulled:?}");
        ensure!(fs::read(&key)? == b"2" && access(&key)?.2 == 0o600);

        let refused = pull(&["--owner", "root"])?.refused(2, "usage")?;
        ensure!(refused.contains("--owner"), "{refused}");
        Ok(())
    });
}

#[test]
fn files_are_written_to_a_file_system_that_is_mounted_inside_the_mirror() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (other, target) = (&directories.other, &directories.target);
        let tls = target.join("tls");
        fs::create_dir_all(&tls)?;
        let mut words = vec!["unshare".to_owned(), "--mount".to_owned()];
        words.extend(after(&format!(
            "mount --bind {} {}",
            text(other),
            text(&tls)
        )));
        if !can_run(&words) {
            return Ok(());
        }
        let hostctl = cluster.hostctl().through(words);
        for (content, mode) in [("old", 0o600), ("new", 0o640)] {
            hostctl.call(&["store", "/app/tls/key", content])?;
            hostctl.ok(["pull", "/app", text(target), "--once"])?;
            let key = other.join("key");
            ensure!(fs::read_to_string(&key)? == content && access(&key)?.2 == mode);
            ensure!(fs::read_dir(other)?.count() == 1, "a file was left");
            chmod(&key, 0o640)?;
        }
        Ok(())
    });
}
