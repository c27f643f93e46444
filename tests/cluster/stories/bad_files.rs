//! Database files that were damaged while their node was stopped. Wrong data must never be served.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Launch, Tool, WAIT_TIMEOUT, has, skip, wait_for_value};

use crate::support::{Resp, copy_directory, noise, reason, story};

/// The file to which the log's commits are written first.
const JOURNAL: &str = "log.journal";

/// A value that is easy to find in the files. No part of it is in other rows, so a compressed block has it whole once.
const NEEDLE: &str = "Qz7JxW3vKp9YhB5nGd2RmT8cLf4XsV6w";

/// A stopped one-node cluster with 200 keys of this value: the first half in the state's file, the
/// second in the journal.
fn prepare(cluster: &mut Cluster) -> Result<()> {
    prepare_with_history(cluster, "64KiB")
}

/// With a long history for watchers, the state's file is too large to be verified at a start.
fn prepare_with_history(cluster: &mut Cluster, size: &str) -> Result<()> {
    let mut launch = cluster.launch(1)?;
    launch.flags = vec!["--watch-history".into(), size.into()];
    cluster.start(launch)?;
    set_keys(cluster, 0..100)?;
    // So much that the log is purged. A complete log would replace a lost state.
    cluster.fill_log()?;
    cluster.compare_digests()?;
    set_keys(cluster, 100..200)?;
    // SIGTERM would make another checkpoint.
    cluster.node(1)?.kill()
}

fn set_keys(cluster: &Cluster, numbers: std::ops::Range<u32>) -> Result<()> {
    let mut client = Resp::to(cluster, 1)?;
    for number in numbers {
        ensure!(client.ask(&["set", &format!("k{number}"), NEEDLE])? == "+OK");
    }
    Ok(())
}

fn file(cluster: &mut Cluster, name: &str) -> Result<PathBuf> {
    Ok(cluster.node(1)?.launch.directory().join(name))
}

/// The positions of the value's halves in a file. The end of a page can divide one of them.
fn find(bytes: &[u8]) -> Vec<usize> {
    let (first, second) = NEEDLE.as_bytes().split_at(NEEDLE.len() / 2);
    let is_half = |rest: &[u8]| rest.starts_with(first) || rest.starts_with(second);
    (0..bytes.len())
        .filter(|&position| is_half(&bytes[position..]))
        .collect()
}

/// Checks that the node ends with exit code 1, and that its error names the file and says what to
/// do.
fn ensure_refused(cluster: &mut Cluster, path: &Path, how: &str) -> Result<()> {
    let node = cluster.node(1)?;
    node.spawn()?;
    let code = node.wait_exit(WAIT_TIMEOUT)?;
    let log = node.log_since_start();
    let why = reason(&log);
    ensure!(
        code == Some(1),
        "{how} in {}: it ended with {code:?}:\n{log}",
        path.display()
    );
    ensure!(
        node.ready_line().is_none(),
        "{how}: it said that it was ready"
    );
    ensure!(!why.is_empty(), "{how}: it gave no reason:\n{log}");
    ensure!(
        why.contains(&path.display().to_string()),
        "{how}: the file is not named: {why}"
    );
    ensure!(
        why.contains("--recover"),
        "{how}: it does not say what to do: {why}"
    );
    Ok(())
}

fn each_damage(name: &str) {
    story(0, |cluster| {
        prepare(cluster)?;
        let path = file(cluster, name)?;
        let whole = std::fs::read(&path)?;
        let mut header = whole.clone();
        let positions = find(&whole);
        if name == JOURNAL {
            // It has only the headers of frames, and its first frames are purged. This covers one after the checkpoint.
            let last_values = &positions[positions.len() - 100..];
            header[last_values[0]..last_values[2]].fill(0);
        } else {
            header[..64].fill(0);
        }
        let mut damages = vec![("a zeroed header", header), ("an empty file", Vec::new())];
        if let Some(last) = positions.last() {
            let mut flipped = whole.clone();
            for position in &positions {
                flipped[*position] ^= 1;
            }
            damages.push(("a flipped bit in a value", flipped));
            damages.push(("the last value cut off", whole[..*last].to_vec()));
        }
        // After its last write, the journal has nothing of use.
        if name != JOURNAL {
            damages.push(("half of the file", whole[..whole.len() / 2].to_vec()));
            damages.push(("the last byte cut off", whole[..whole.len() - 1].to_vec()));
        }
        // The log's database only has entries for which the journal has no room.
        ensure!(
            positions.is_empty() == (name == "log.redb"),
            "{name} has {} values",
            positions.len()
        );
        for (how, damaged) in damages {
            std::fs::write(&path, damaged)?;
            ensure_refused(cluster, &path, how)?;
        }

        // The failed start changed nothing: with the original file, the node works.
        std::fs::write(&path, &whole)?;
        cluster.restart(1)?;
        ensure!(cluster.hostctl().call(&["get", "k199"])? == NEEDLE);
        Ok(())
    });
}

#[test]
fn a_damaged_state_file_is_never_served() {
    each_damage("state.redb");
}

#[test]
fn damage_in_a_large_state_file_stops_the_node_although_no_client_reads() {
    story(0, |cluster| {
        prepare_with_history(cluster, "64MiB")?;
        let path = file(cluster, "state.redb")?;
        let mut bytes = std::fs::read(&path)?;
        ensure!(bytes.len() > 32 << 20, "it has {} bytes", bytes.len());
        for position in find(&bytes) {
            bytes[position] ^= 1;
        }
        std::fs::write(&path, bytes)?;
        let node = cluster.node(1)?;
        node.spawn()?;
        let code = node.wait_exit(WAIT_TIMEOUT)?;
        let log = node.log_since_start();
        let why = reason(&log);
        ensure!(
            code == Some(1) && why.contains("state.redb") && why.contains("--recover"),
            "it ended with {code:?}:\n{log}"
        );
        Ok(())
    });
}

/// redb panics on such a page.
#[test]
fn a_zeroed_page_that_a_client_reads_is_reported_as_damage() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--watch-history".into(), "64KiB".into()];
        cluster.start(launch)?;
        let (mut client, filler) = (Resp::to(cluster, 1)?, noise(500_000));
        ensure!(client.ask(&["set", "k", &filler.to_uppercase()])? == "+OK");
        // So much that the file is not verified at a start.
        for number in 0..70 {
            ensure!(client.ask(&["set", &format!("k{number}"), &filler])? == "+OK");
        }
        cluster.compare_digests()?;
        cluster.node(1)?.kill()?;
        let path = file(cluster, "state.redb")?;
        let mut bytes = std::fs::read(&path)?;
        let is_of_k = |page: &&mut [u8]| page[100..].iter().all(u8::is_ascii_uppercase);
        for page in bytes.chunks_exact_mut(4096).filter(is_of_k) {
            page.fill(0);
        }
        std::fs::write(&path, bytes)?;
        let hostctl = cluster.hostctl_at(1)?.timeout("2s");
        let node = cluster.node(1)?;
        node.spawn()?;
        let code = wait_for_value("the node ends", WAIT_TIMEOUT, || {
            assert!(hostctl.call(&["get", "k"]).is_err());
            node.exit_code()
        })?;
        let log = node.log_since_start();
        let why = reason(&log);
        ensure!(
            code == Some(1)
                && why.contains("state.redb")
                && why.contains("--recover")
                && !log.contains("internal error"),
            "it ended with {code:?}:\n{log}"
        );
        Ok(())
    });
}

#[test]
fn one_read_with_wrong_bytes_starts_no_recovery() {
    if !has(&[Tool::STRACE]) {
        return;
    }
    let traced = std::process::Command::new("strace").arg("true").output();
    if !traced.is_ok_and(|output| output.status.success()) {
        skip("strace may not trace here");
        return;
    }
    story(1, |cluster| {
        for name in ["state.redb", "log.redb"] {
            let path = file(cluster, name)?.display().to_string();
            let node = cluster.node(1)?;
            node.kill()?;
            let strace = "strace -D -o /dev/null -e inject=pread64:poke_exit=@arg2=ffff:when=1 -P";
            node.launch.through = strace.split(' ').map(String::from).chain([path]).collect();
            node.launch.flags = vec!["--recover".into()];
            node.spawn()?;
            node.wait_ready(WAIT_TIMEOUT)?;
            let log = node.log_since_start();
            ensure!(
                log.contains("to confirm the damage") && log.contains("nothing is set aside"),
                "{log}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_damaged_log_file_is_never_served() {
    each_damage("log.redb");
}

#[test]
fn a_damaged_journal_is_never_served() {
    each_damage(JOURNAL);
}

#[test]
fn a_missing_file_is_not_replaced_by_an_empty_one() {
    story(0, |cluster| {
        prepare(cluster)?;
        for name in ["state.redb", "log.redb", JOURNAL] {
            let path = file(cluster, name)?;
            let aside = path.with_extension("aside");
            std::fs::rename(&path, &aside)?;
            ensure_refused(cluster, &path, "a missing file")?;
            std::fs::rename(&aside, &path)?;
        }
        cluster.restart(1)?;
        Ok(())
    });
}

/// A disk that loses a write can leave such a state too.
#[test]
fn a_state_that_is_older_than_the_start_of_the_log_is_refused() {
    story(1, |cluster| {
        cluster.compare_digests()?;
        cluster.node(1)?.kill()?;
        let path = file(cluster, "state.redb")?;
        let older = std::fs::read(&path)?;
        cluster.restart(1)?;
        cluster.fill_log()?;
        cluster.compare_digests()?;
        set_keys(cluster, 0..100)?;
        cluster.node(1)?.kill()?;
        std::fs::write(&path, older)?;
        ensure_refused(cluster, &path, "an older checkpoint")
    });
}

#[test]
fn a_changed_byte_at_any_place_never_leads_to_wrong_answers() {
    story(0, |cluster| {
        prepare(cluster)?;
        for name in ["state.redb", "log.redb", JOURNAL] {
            let path = file(cluster, name)?;
            let whole = std::fs::read(&path)?;
            // Some bytes are unused. If one of those is changed, the node may start.
            for round in 0..12 {
                let position = (whole.len() / 12) * round + 1_000 + 37 * round;
                let mut flipped = whole.clone();
                let Some(byte) = flipped.get_mut(position) else {
                    continue;
                };
                *byte ^= 0x10;
                std::fs::write(&path, flipped)?;
                start_or_refuse(cluster, &path, &format!("byte {position} flipped"))?;
            }
            std::fs::write(&path, &whole)?;
        }
        Ok(())
    });
}

/// Checks that the node either ends with exit code 1 and names the file, or serves all values
/// unchanged.
fn start_or_refuse(cluster: &mut Cluster, path: &Path, how: &str) -> Result<()> {
    // Works on a copy, so that every round begins with the same files.
    let copy = tempfile::tempdir()?;
    let launch = cluster.node(1)?.launch.clone();
    copy_directory(&launch.directory(), &copy.path().join("node-1"))?;
    let mut launch = Launch {
        data: copy.path().to_owned(),
        ..launch
    };
    launch.flags = vec!["--pki".into(), cluster.pki().display().to_string()];
    let mut node = cluster_tests::Node::new(launch, &cluster.artifacts.hostd, copy.path());
    node.spawn()?;
    let ended = wait_for_value(
        &format!("{how}: the node is ready or ends"),
        WAIT_TIMEOUT,
        || {
            let ready = node.ready_line().map(|_| None);
            ready.or_else(|| node.exit_code().map(Some))
        },
    )?;
    if let Some(code) = ended {
        let log = node.log_since_start();
        let why = reason(&log);
        let name = path
            .file_name()
            .and_then(|name| name.to_str())
            .unwrap_or_default();
        ensure!(code == Some(1), "{how}: it ended with {code:?}:\n{log}");
        ensure!(why.contains(name), "{how}: it said:\n{log}");
        return Ok(());
    }
    let keys: Vec<String> = (0..200).map(|number| format!("k{number}")).collect();
    let words = ["call", "mget"]
        .into_iter()
        .chain(keys.iter().map(String::as_str));
    let values = cluster.hostctl_at(1)?.ok(words)?;
    ensure!(
        values.lines().count() == 200,
        "{how}: {} values",
        values.lines().count()
    );
    ensure!(
        values.lines().all(|value| value == NEEDLE),
        "{how}: wrong values are served"
    );
    Ok(())
}
