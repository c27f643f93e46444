//! An operator updates the time zones.

use std::fs;

use anyhow::ensure;
use cluster_tests::{WAIT_TIMEOUT, wait_for};

use crate::support::story_with;

/// A TZif file of version 1, for a zone that is always five hours ahead.
fn five_hours_ahead() -> Vec<u8> {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let offset = 18_000_u32.to_be_bytes();
    [b"TZif", &[0; 16][..], &counts, &offset, b"\0\0+05\0"].concat()
}

#[test]
fn time_zones_come_with_a_plugin_and_can_be_updated() {
    story_with(&["web"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let local = |zone| hostctl.call(&["web.local", zone, "2025-07-01T07:00:00Z"]);
        let shown = hostctl.json(&["zones", "show"])?;
        ensure!(shown["version"].is_string() && shown["version"] == shown["bundled"]);
        ensure!(local("europe/berlin")?.contains("T09:00:00+02:00 Europe/Berlin"));

        let directory = cluster.directory().join("zoneinfo");
        fs::create_dir_all(directory.join("Europe"))?;
        let update = ["zones", "update", directory.to_str().unwrap()];
        ensure!(hostctl.run(update)?.stderr.contains("+VERSION"));
        fs::write(directory.join("+VERSION"), "\u{feff}2999a\r\n")?;
        fs::write(directory.join("Europe/Berlin"), &five_hours_ahead()[..50])?;
        ensure!(hostctl.run(update)?.stderr.contains("Europe/Berlin is not"));
        fs::write(directory.join("Europe/Berlin"), five_hours_ahead())?;
        ensure!(hostctl.json(&update)?["version"] == "2999a");
        ensure!(local("Europe/Berlin")?.contains("T12:00:00+05:00"));
        ensure!(local("Asia/Tokyo")?.contains("T16:00:00+09:00"));
        // From 04:00 UTC until nine in Berlin, the update moves today's run into the past. That run comes first.
        wait_for("a run at nine in the new zone", WAIT_TIMEOUT, || {
            let pending = hostctl.ok(["timer", "list", "--pending"]);
            pending.is_ok_and(|it| it.contains("09:00:00+05:00"))
        })?;

        // Old names have no files. One is linked through another, and one to itself.
        let links = "# version 2999b\nL Europe/Berlin Poland\nL Poland CET\nL Japan Japan\n";
        fs::write(directory.join("tzdata.zi"), links)?;
        let warning = hostctl.run(update)?.stderr;
        ensure!(local("CET")?.contains("T12:00:00+05:00"));
        ensure!(
            warning.contains("Japan") && !warning.contains("Poland"),
            "{warning}"
        );

        ensure!(hostctl.run(["zones", "update"])?.stderr.contains("--force"));
        hostctl.ok(["zones", "update", "--force"])?;
        ensure!(local("Europe/Berlin")?.contains("T09:00:00+02:00"));
        Ok(())
    });
}
