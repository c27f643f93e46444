//! Triggers of `hostctl pull`: commands that run after changes.

use std::fs::{self, File};
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use anyhow::{Context as _, ensure};
use cluster_tests::{Signal, WAIT_TIMEOUT, wait_for};
use serde_json::json;

use super::{Directories, Mirror, text, write};
use crate::support::story_with;

#[test]
fn triggers_run_once_for_each_batch_of_their_path_until_they_succeed() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let hostctl = cluster.hostctl();
        let triggers = directories.other.join("triggers");
        let ran = |name: &str| fs::read_to_string(directories.other.join(name)).unwrap_or_default();
        let trigger = |path: &str, command: &str| {
            json!({ "path": path, "command": format!("cd {}; {command}", text(&directories.other)) })
                .to_string()
        };
        let note = r#"echo "$HOSTD_CHANGED" | tr '\n' ' ' >> tls; echo >> tls"#;
        let flaky = "echo run >> flaky; test -e repaired";
        write(
            &triggers,
            &[
                ("tls", trigger("/app/tls", note).as_bytes()),
                ("flaky", trigger("/app/db", flaky).as_bytes()),
                ("tls.bak", trigger("/", "echo run >> bak").as_bytes()),
                ("broken", b"{"),
            ],
        )?;
        let log = directories.other.join("log");
        let pull = [
            "/app",
            text(&directories.target),
            "--triggers-dir",
            text(&triggers),
        ];
        let source = &directories.source;
        write(
            source,
            &[("tls/cert", b"1"), ("tls/key", b"1"), ("tlsx", b"1")],
        )?;
        directories.store(&hostctl)?;
        let mirror = Mirror::start(&hostctl, &pull, &log)?;
        let mut expected = "/app/tls/cert /app/tls/key \n".to_owned();
        wait_for("the first run", WAIT_TIMEOUT, || ran("tls") == expected)?;

        // The changes of one command are always one batch.
        hostctl.call(&["store", "/app/tls/key", "2"])?;
        hostctl.call(&["store", "/app/tlsx", "2"])?;
        hostctl.call(&["store", "/app/tls/key", "3"])?;
        hostctl.call(&["remove", "/app/tls/cert"])?;
        expected += "/app/tls/key \n/app/tls/key \n/app/tls/cert \n";
        wait_for("a run for each change", WAIT_TIMEOUT, || {
            ran("tls") == expected
        })?;

        // A failing trigger does not delay others. Later it gets all changes that came meanwhile.
        hostctl.call(&["store", "/app/db/password", "hunter2"])?;
        wait_for("a run that fails", WAIT_TIMEOUT, || {
            ran("flaky").starts_with("run\n")
        })?;
        hostctl.call(&["store", "/app/db/password", "hunter3"])?;
        hostctl.call(&["store", "/app/tls/key", "4"])?;
        expected += "/app/tls/key \n";
        wait_for("others run", WAIT_TIMEOUT, || ran("tls") == expected)?;
        let password = fs::read(directories.target.join("db/password"))?;
        ensure!(password == b"hunter3");
        let said = mirror.stop_after_triggers()?;
        ensure!(said.contains("warning: trigger flaky: "), "{said}");
        ensure!(said.contains("warning: trigger broken: "), "{said}");
        let ignored = "warning: trigger tls.bak: it is not run";
        ensure!(said.matches(ignored).count() == 1, "{said}");
        ensure!(!said.contains("hunter"), "a value was told: {said}");

        // It is still due for the next mirror, which runs it once for all these changes.
        let once: Vec<_> = ["pull"]
            .iter()
            .chain(&pull)
            .chain(&["--once"])
            .copied()
            .collect();
        fs::remove_file(directories.other.join("flaky"))?;
        let failed = hostctl.run(&once)?;
        let expected_error = "\nfailed: all files are up to date, but these triggers failed";
        ensure!(
            failed.code == Some(1) && failed.stderr.contains(expected_error),
            "{failed:?}"
        );
        ensure!(failed.stderr.ends_with("broken, flaky"), "{failed:?}");
        // Changes are kept for a trigger whose file was invalid at that time.
        let repaired = trigger("/app/db", r#"echo "$HOSTD_CHANGED" >> late"#);
        write(&triggers, &[("broken", repaired.as_bytes())])?;
        write(&directories.other, &[("repaired", b"")])?;
        hostctl.ok(&once)?;
        let changed = ran("late");
        ensure!(
            !changed.is_empty() && changed.lines().all(|path| path == "/app/db/password"),
            "{changed}"
        );
        hostctl.ok(&once)?;
        ensure!(ran("flaky") == "run\nrun\n");
        ensure!(ran("tls") == expected, "nothing has changed there");
        ensure!(ran("bak").is_empty(), "a backup is not a trigger");
        Ok(())
    });
}

#[test]
fn a_mirror_reports_ready_when_all_files_exist_and_runs_triggers_for_missed_changes() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, target) = (cluster.hostctl(), &directories.target);
        let (triggers, ran) = (
            directories.other.join("triggers"),
            directories.other.join("ran"),
        );
        let command = format!("echo \"$HOSTD_CHANGED\" >> {}", text(&ran));
        // In the form that an editor on Windows saves.
        let trigger = format!(
            "\u{feff}{:#}\n",
            json!({ "path": "/app/a", "command": command })
        );
        let saved: Vec<u8> = trigger.encode_utf16().flat_map(u16::to_le_bytes).collect();
        write(&triggers, &[("note.json", saved.as_slice())])?;
        // A foreign file prevents one object from being written.
        write(target, &[("b", b"mine")])?;
        let socket = directories.other.join("notify");
        let systemd = UnixDatagram::bind(&socket)?;
        systemd.set_read_timeout(Some(WAIT_TIMEOUT))?;
        let mut expected = String::new();
        for round in [&b"1"[..], b"2"] {
            write(&directories.source, &[("a", round), ("b", round)])?;
            directories.store(&hostctl)?;
            let pull = [
                "pull",
                "/app",
                text(target),
                "--triggers-dir",
                text(&triggers),
            ];
            let mut command = hostctl.command(pull);
            let log = File::create(directories.other.join("log"))?;
            let mirror = Mirror {
                process: command.env("NOTIFY_SOCKET", &socket).stderr(log).spawn()?,
                log: directories.other.join("log"),
            };
            let mut told = [0; 64];
            let length = systemd.recv(&mut told).context("it never started")?;
            ensure!(told[..length] == *b"READY=1\n");
            ensure!(fs::read(target.join("a"))? == round);
            ensure!(fs::read(target.join("b"))? == b"mine");
            expected += "/app/a\n";
            wait_for("the trigger runs", WAIT_TIMEOUT, || {
                fs::read_to_string(&ran).is_ok_and(|ran| ran == expected)
            })?;
            mirror.stop_after_triggers()?;
        }
        Ok(())
    });
}

#[test]
fn a_mirror_that_was_stopped_fetches_only_the_last_version() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let hostctl = cluster.hostctl();
        let triggers = directories.other.join("triggers");
        let runs = directories.other.join("runs");
        let command = json!({ "path": "/app", "command": format!("echo run >> {}", text(&runs)) });
        write(&triggers, &[("note", command.to_string().as_bytes())])?;
        let pull = [
            "pull",
            "/app",
            text(&directories.target),
            "--once",
            "--triggers-dir",
            text(&triggers),
        ];
        hostctl.call(&["store", "/app/cert", "0"])?;
        hostctl.ok(pull)?;
        for version in 1..=5 {
            hostctl.call(&["store", "/app/cert", &version.to_string()])?;
        }
        let told = hostctl.ok(pull)?;
        ensure!(told.matches("written 1").count() == 1, "{told}");
        ensure!(fs::read(directories.target.join("cert"))? == b"5");
        ensure!(fs::read_to_string(&runs)? == "run\nrun\n");
        Ok(())
    });
}

/// Whether the process runs whose id is in this file. A zombie has no command line.
fn runs(id_file: &Path) -> bool {
    let id = fs::read_to_string(id_file).unwrap_or_default();
    let words = fs::read(format!("/proc/{}/cmdline", id.trim()));
    id.ends_with('\n') && words.is_ok_and(|words| !words.is_empty())
}

#[test]
fn a_trigger_that_hangs_is_ended_with_its_children_and_run_again() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, other) = (cluster.hostctl(), &directories.other);
        // The first run hangs, with a child that ignores SIGTERM.
        let command = format!(
            "cd {}; if test -e child; then touch again; else trap '' TERM; sleep 600 & echo $! > child; trap - TERM; wait; fi",
            text(other)
        );
        let trigger = json!({ "path": "/app", "command": command, "timeout": "1s" });
        let triggers = other.join("triggers");
        write(&triggers, &[("reload", trigger.to_string().as_bytes())])?;
        hostctl.call(&["store", "/app/key", "1"])?;
        let target = text(&directories.target);
        let pull = ["/app", target, "--triggers-dir", text(&triggers)];
        let mirror = Mirror::start(&hostctl, &pull, &other.join("log"))?;
        wait_for("it runs again", WAIT_TIMEOUT, || {
            other.join("again").exists()
        })?;
        wait_for("the child ends", WAIT_TIMEOUT, || {
            !runs(&other.join("child"))
        })?;
        let said = mirror.stop()?;
        let expected = "warning: trigger reload: its command was ended after 1s";
        ensure!(said.contains(expected), "{said}");
        Ok(())
    });
}

#[test]
fn a_trigger_that_hangs_stops_nothing_and_ends_with_the_mirror() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let (hostctl, other) = (cluster.hostctl(), &directories.other);
        let triggers = other.join("triggers");
        for (name, command) in [
            ("a", "trap 'exit 0' TERM; sleep 600 & echo $! > child; wait"),
            ("b", "cp \"$HOSTD_DIR/key\" seen"),
        ] {
            let command = format!("cd {}; {command}", text(other));
            let trigger = json!({ "path": "/app", "command": command });
            write(&triggers, &[(name, trigger.to_string().as_bytes())])?;
        }
        let (target, child) = (text(&directories.target), other.join("child"));
        let pull = ["/app", target, "--triggers-dir", text(&triggers), "--once"];
        let wait_seen = |version: &str| {
            wait_for("the other trigger runs", WAIT_TIMEOUT, || {
                fs::read_to_string(other.join("seen")).is_ok_and(|seen| seen == version)
            })
        };
        hostctl.call(&["store", "/app/key", "1"])?;
        let mut once = Mirror::start(&hostctl, &pull, &other.join("log"))?;
        wait_for("the trigger hangs", WAIT_TIMEOUT, || runs(&child))?;
        wait_seen("1")?;
        Signal::Term.send(once.process.id())?;
        ensure!(once.process.wait()?.code() == Some(1), "{}", once.says());
        wait_for("the child ends", WAIT_TIMEOUT, || !runs(&child))?;

        // It was interrupted, so it is still due.
        let mirror = Mirror::start(&hostctl, &pull[..4], &other.join("log"))?;
        wait_for("the trigger hangs again", WAIT_TIMEOUT, || runs(&child))?;
        hostctl.call(&["store", "/app/key", "2"])?;
        wait_seen("2")?;
        mirror.stop()?;
        wait_for("the child ends", WAIT_TIMEOUT, || !runs(&child))?;
        Ok(())
    });
}
