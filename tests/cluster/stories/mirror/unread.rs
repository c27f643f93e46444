//! What a mirror prints never stops it, and a command that prints changes can be ended while nobody reads them.

use std::fs::File;
use std::io::{Read as _, Write as _, pipe};
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use cluster_tests::{Signal, WAIT_TIMEOUT, wait_for};

use super::{Directories, Mirror, text, write};
use crate::support::story_with;

/// Outputs that take nothing: a full pipe that nobody reads, a pipe whose reader has ended, and a full disk.
fn outputs() -> Result<[OwnedFd; 3]> {
    let (reader, unread) = pipe()?;
    let mut filling = unread.try_clone()?;
    // It waits in its last write until the test ends.
    std::thread::spawn(move || {
        let _reader = reader;
        while filling.write_all(&[b'x'; 4096]).is_ok() {}
    });
    let (_, closed) = pipe()?;
    let full = File::options().write(true).open("/dev/full")?;
    Ok([unread.into(), closed.into(), full.into()])
}

#[test]
fn a_mirror_goes_on_when_nothing_takes_its_output() {
    story_with(&["secrets"], 1, |cluster| {
        let directories = Directories::new()?;
        let hostctl = cluster.hostctl();
        let outputs = outputs()?;
        for (number, output) in outputs.into_iter().enumerate() {
            write(&directories.source, &[("key", &[number as u8])])?;
            directories.store(&hostctl)?;
            let mut command = hostctl.command(["pull", "/app", text(&directories.target)]);
            let process = command.stdout(output.try_clone()?).stderr(output).spawn()?;
            let mirror = Mirror {
                process,
                log: PathBuf::new(),
            };
            for change in 0..3 {
                directories.wait_mirrored()?;
                write(&directories.source, &[("key", &[number as u8, change])])?;
                directories.store(&hostctl)?;
            }
            directories.wait_mirrored()?;
            mirror.stop()?;
        }
        Ok(())
    });
}

#[test]
fn a_watch_whose_output_is_not_read_can_be_stopped() {
    story_with(&["kv"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        // More than a pipe takes.
        hostctl.call(&["set", "large", &"x".repeat(100_000)])?;
        let (mut reader, writer) = pipe()?;
        let mut command = hostctl.command(["watch", "--plugin", "kv", "--present"]);
        let mut watch = command.stdout(writer).spawn()?;
        reader.read_exact(&mut [0])?;
        Signal::Term.send(watch.id())?;
        let ended = wait_for("the watch ends", WAIT_TIMEOUT, || {
            watch.try_wait().is_ok_and(|status| status.is_some())
        });
        // Does nothing if it has ended.
        watch.kill()?;
        ended?;
        ensure!(watch.wait()?.code() == Some(0));
        Ok(())
    });
}
