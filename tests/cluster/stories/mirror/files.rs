//! Which files `hostctl store` and `hostctl pull` write, and which they leave alone.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use anyhow::ensure;
use cluster_tests::{Signal, WAIT_TIMEOUT, wait_for, wait_until_idle};

use super::{Directories, Mirror, read, text, write};
use crate::support::story_with;

/// How much of a core an idle mirror may use. One that checks again and again would use all of it.
const IDLE_PERCENT_MAX: u64 = 20;

#[test]
fn a_directory_is_mirrored_over_a_kill_and_only_changes_are_sent() {
    story_with(&["secrets"], 3, |cluster| {
        let directories = Directories::new()?;
        let hostctl = cluster.hostctl();
        let (source, target) = (&directories.source, &directories.target);
        let large: Vec<u8> = (0..10 << 20).map(|byte: u32| (byte % 251) as u8).collect();
        write(
            source,
            &[
                ("tls/cert", b"a certificate"),
                ("tls/key", b"\0\xff\r\n\0"),
                ("tls/empty", b""),
                ("large", &large),
                ("odd/ two words", b"1"),
                ("odd/-n", b"2"),
                ("odd/$(id);'\"*", b"3"),
                ("odd/...", b"4"),
                ("odd/\u{65e5}\u{672c}", b"5"),
            ],
        )?;
        ensure!(directories.store(&hostctl)?["stored"] == 9);
        ensure!(directories.store(&hostctl)?["unchanged"] == 9);

        let log = directories.other.join("log");
        let pull = ["/app", text(target)];
        let mirror = Mirror::start(&hostctl, &pull, &log)?;
        directories.wait_mirrored()?;
        for entry in [target.join("tls/key"), target.join("large")] {
            let mode = fs::metadata(&entry)?.permissions().mode();
            ensure!(mode & 0o777 == 0o600, "{} has {mode:o}", entry.display());
        }
        wait_for("the mirror is done", WAIT_TIMEOUT, || {
            mirror.says().contains("written 9")
        })?;
        wait_until_idle(mirror.process.id(), IDLE_PERCENT_MAX)?;

        let leader = cluster.wait_leader()?;
        cluster.node(leader)?.kill()?;
        write(source, &[("tls/key", b"another key")])?;
        fs::remove_file(source.join("tls/cert"))?;
        let stored = directories.store(&cluster.hostctl())?;
        ensure!(stored["stored"] == 1 && stored["removed"] == 1, "{stored}");
        directories.wait_mirrored()?;
        let said = mirror.stop()?;
        let expected = "written 9 (10.0 MiB), removed 0\nwritten 1 (11 B), removed 1\n";
        ensure!(said == expected, "{said}");

        // There are changes from the time without a mirror, and a directory was replaced by a file and the other way
        // round.
        cluster.restart(leader)?;
        cluster.wait_voters(3)?;
        fs::remove_dir_all(source.join("odd"))?;
        fs::remove_file(source.join("large"))?;
        write(
            source,
            &[("odd", b"a file"), ("large/one", b"in a directory")],
        )?;
        directories.store(&hostctl)?;
        let once = ["pull", "/app", text(target), "--once"];
        ensure!(hostctl.ok(once)? == "written 2 (20 B), removed 6");
        ensure!(read(target)? == read(source)?);
        ensure!(hostctl.ok(once)?.is_empty(), "nothing has changed");

        // A file that was changed locally differs from the stored object.
        write(target, &[("odd", b"changed here")])?;
        hostctl.ok(once)?;
        ensure!(read(target)? == read(source)?);
        Ok(())
    });
}

#[test]
fn files_that_cannot_be_objects_are_refused_before_anything_is_stored() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, source) = (cluster.hostctl(), &directories.source);
        // At the top level, `.hostd` belongs to a mirror, and is left out.
        write(
            source,
            &[("good", b"1"), ("deep/.hostd", b"1"), (".hostd", b"1")],
        )?;
        let store = ["store", text(source), "/app"];
        symlink("good", source.join("link"))?;
        fs::write(source.join("line\nbreak"), "")?;
        fs::write(source.join(OsStr::from_bytes(b"\xff")), "")?;
        File::create(source.join("large"))?.set_len((15 << 20) + 1)?;
        let refused = hostctl.run(store)?.refused(3, "invalid_argument")?;
        for part in [
            "link\": it is a symbolic link",
            "line\\nbreak\": the name has control characters",
            "\\xFF\": the name is not UTF-8",
            "deep/.hostd\": the name .hostd is reserved for hostctl pull",
            "large\": it has 15728641 bytes",
        ] {
            ensure!(refused.contains(part), "{part:?} is not told: {refused}");
        }
        ensure!(
            hostctl.call(&["list", "/"])?.is_empty(),
            "something was stored"
        );

        fs::remove_dir_all(source.join("deep"))?;
        fs::remove_file(source.join("line\nbreak"))?;
        fs::remove_file(source.join(OsStr::from_bytes(b"\xff")))?;
        File::create(source.join("large"))?.set_len(15 << 20)?;
        fs::create_dir(source.join("nothing"))?;
        let stored = hostctl.run(store.iter().chain(&["--follow-links"]))?;
        ensure!(
            stored
                .stderr
                .contains("empty directories were left out (1)"),
            "{}",
            stored.stderr
        );
        stored.ok()?;
        ensure!(hostctl.call(&["list", "/"])? == "/app/good\n/app/large\n/app/link");

        // Objects that others have stored are kept, unless `--delete` is given.
        hostctl.call(&["store", "/app/other", "1"])?;
        ensure!(hostctl.json(&["store", text(source), "/app", "--follow-links"])?["removed"] == 0);
        for (arguments, part) in [
            (["store", text(source), "/app/../x"], ". or .. in it"),
            (["store", text(source), ""], "write a path"),
            (["store", "/nowhere", "/app"], "/nowhere"),
            (["pull", "..", text(&directories.target)], ". or .. in it"),
        ] {
            let answer = hostctl.run(arguments)?;
            ensure!(
                answer.code == Some(2) && answer.stderr.contains(part),
                "{answer:?}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_mirror_changes_only_files_that_it_has_written() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, target) = (cluster.hostctl(), &directories.target);
        let mirrored = [
            ("a/one", &b"1"[..]),
            ("b/two", b"2"),
            ("c", b"3"),
            ("same", b"4"),
        ];
        write(&directories.source, &mirrored)?;
        directories.store(&hostctl)?;
        write(
            target,
            &[
                ("notes", b"mine"),
                ("a/mine", b"mine"),
                ("c", b"mine"),
                ("same", b"4"),
            ],
        )?;
        symlink(&directories.other, target.join("b"))?;
        let once = ["pull", "/app", text(target), "--once"];
        let refused = hostctl.run(once)?;
        ensure!(refused.code == Some(1), "{refused:?}");
        for name in ["/target/b/two is not", "/target/c is not"] {
            ensure!(refused.stderr.contains(name), "{}", refused.stderr);
        }
        ensure!(
            fs::read_dir(&directories.other)?.count() == 0,
            "it went through a link"
        );
        ensure!(fs::read(target.join("c"))? == b"mine");
        ensure!(
            fs::read(target.join("a/one"))? == b"1",
            "the others are mirrored"
        );

        fs::remove_file(target.join("b"))?;
        fs::remove_file(target.join("c"))?;
        hostctl.ok(once)?;
        fs::remove_dir_all(&directories.source)?;
        fs::create_dir(&directories.source)?;
        hostctl.ok(["store", text(&directories.source), "/app", "--delete-all"])?;
        hostctl.ok(once)?;
        let left = read(target)?;
        let left: Vec<_> = left.keys().collect();
        ensure!(left == ["a/mine", "notes"], "{left:?}");

        // Triggers inside the mirrored directory could be written by the cluster, so they are refused.
        let inside = target.join("a");
        let triggers = ["--triggers-dir", text(&inside)];
        let refused = hostctl.run(once.iter().chain(&triggers))?;
        refused.refused(2, "usage")?;
        let other = hostctl.run(["pull", "/", text(target), "--once"])?;
        other.refused(3, "invalid_argument")?;
        Ok(())
    });
}

#[test]
fn a_running_mirror_has_its_directory_alone_and_compares_all_files_on_sighup() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, target) = (cluster.hostctl(), &directories.target);
        write(&directories.source, &[("key", b"1")])?;
        directories.store(&hostctl)?;
        let log = directories.other.join("log");
        let mirror = Mirror::start(&hostctl, &["/app", text(target)], &log)?;
        directories.wait_mirrored()?;
        let second = hostctl.run(["pull", "/app", text(target), "--once"])?;
        ensure!(
            second.stderr.contains("another `hostctl pull`"),
            "{second:?}"
        );
        fs::remove_file(target.join("key"))?;
        Signal::Hup.send(mirror.process.id())?;
        directories.wait_mirrored()?;
        mirror.stop()?;
        Ok(())
    });
}
