//! Data directories of older versions can be opened, and no data is missing.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use cluster_tests::{PATIENCE, Tool, has, wait_for};

use crate::support::story_with;

/// The data of three nodes that were killed under load, written by commit af22b3f. Their certificates end in December
/// 2028.
const AF22B3F: &str = "stories/data/af22b3f.tar.xz";

#[test]
fn data_and_idempotency_keys_of_af22b3f_are_still_valid() {
    if !has(&[Tool::XZ]) {
        return;
    }
    story_with(&[], 0, |cluster| {
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(AF22B3F);
        let unpacked = Command::new("tar")
            .arg("-xJf")
            .arg(&archive)
            .current_dir(cluster.directory())
            .status()
            .context("tar")?;
        ensure!(unpacked.success(), "cannot unpack {}", archive.display());
        for id in 1..=3 {
            let mut launch = cluster.launch(id)?;
            // The members know each other by these addresses.
            launch.listen = ([127, 0, 0, 1], 28_000 + id as u16).into();
            cluster.spawn(launch)?;
        }
        cluster.wait_voters(3)?;
        let hostctl = cluster.hostctl();
        for key in [1, 200, 400] {
            let value = hostctl.call(&["get", &format!("key:{key}")])?;
            ensure!(value == format!("value-{key}"), "key:{key} is {value}");
        }
        for (call, expected) in [
            (&["get", "session:1"][..], "alive"),
            (&["pexpiretime", "session:1"], "4102444800000"),
            (&["--key", "once-2", "incr", "counter"], "2"),
            (&["get", "counter"], "2"),
            (&["fetch", "/app/db"], "password 2"),
            (&["fetch", "/app/db", "VERSION", "1"], "password 1"),
            (&["log.read", "orders", "0"], "one\ntwo\nthree"),
        ] {
            let reply = hostctl.call(call)?;
            ensure!(reply == expected, "{call:?} answers {reply:?}");
        }
        let ticket: u64 = hostctl.call(&["ticket"])?.parse()?;
        ensure!(ticket > 20, "ticket {ticket} was given out before");
        // The rules change by themselves. Then today's kv can take over, and use the old keys as those of any database.
        let kv = cluster.artifacts.plugin("kv")?.display().to_string();
        let patient = cluster.hostctl().timeout("2m");
        wait_for("kv is upgraded", PATIENCE, || {
            patient.ok(["plugin", "upgrade", &kv]).is_ok()
        })?;
        hostctl.call(&["swapdb", "0", "7"])?;
        for (call, expected) in [
            (&["kv@7.get", "key:200"][..], "value-200"),
            (&["kv@7.pexpiretime", "session:1"], "4102444800000"),
            (&["dbsize"], "0"),
        ] {
            let reply = hostctl.call(call)?;
            ensure!(reply == expected, "{call:?} answers {reply:?}");
        }
        cluster.compare_digests()?;
        Ok(())
    });
}
