//! `EventSource` in a real browser.

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Tool, WAIT_TIMEOUT, has};
use serde_json::json;

use crate::live_plugins::{file_ok, fixture};
use crate::support::browser::Browser;
use crate::support::story;

/// Mirrors keys as `docs/reference/clients.md` shows, and records the codes of errors.
const MIRROR: &str = "
    function mirror(path) {
        const source = new EventSource(path);
        const seen = { source, keys: {}, codes: [], changes: 0, synced: 0 };
        let next = {};
        const on = (name, take) => source.addEventListener(name, (event) => take(JSON.parse(event.data ?? '{}')));
        on('present', ({ keys }) => keys.forEach(({ key, value }) => next[key] = value));
        on('synced', () => { seen.keys = next; next = {}; seen.synced += 1; });
        on('changed', ({ changes }) => changes.forEach(({ key, value }) => { seen.keys[key] = value; seen.changes += 1; }));
        on('error', ({ code }) => { next = {}; if (code) seen.codes.push(code); });
        return seen;
    }";

fn page(cluster: &Cluster) -> Result<Browser> {
    let mut browser = Browser::open(&format!("http://{}/", cluster.address(1)?))?;
    browser.run(MIRROR)?;
    Ok(browser)
}

#[test]
fn an_event_source_outlasts_a_lost_majority_and_a_restart() {
    if !has(&[Tool::CHROMIUM]) {
        return;
    }
    story(2, |cluster| {
        let mut browser = page(cluster)?;
        browser.run("var kv = mirror('/v1/watch/kv?present=true')")?;
        browser.wait("kv.synced == 1")?;
        cluster.node(2)?.kill()?;
        // The first one ends the stream, and the others refuse the next attempts.
        browser.wait("kv.codes.filter((code) => code == 'no_leader').length >= 3")?;
        cluster.restart(2)?;
        cluster.wait_voters(2)?;
        cluster.hostctl().call(&["set", "a", "1"])?;
        browser.wait("kv.keys.a == '1'")?;

        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        browser.wait("kv.codes.includes('unreachable')")?;
        cluster.restart(1)?;
        cluster.wait_voters(2)?;
        cluster.hostctl().call(&["set", "b", "2"])?;
        browser.wait("kv.keys.b == '2'")?;
        let counts = browser.run("[kv.synced, kv.changes]")?;
        ensure!(counts == json!([1, 2]), "it began again: {counts}");
        Ok(())
    });
}

#[test]
fn an_event_source_is_told_of_a_gap_once_and_goes_on() {
    if !has(&[Tool::CHROMIUM]) {
        return;
    }
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--watch-history".into(), "64KiB".into()];
        cluster.start(launch)?;
        let hostctl = cluster.hostctl();
        file_ok(cluster, "install", &fixture("tenants")?)?;
        hostctl.call(&["set", "old", "1"])?;
        let mut browser = page(cluster)?;
        browser.run("var kv = mirror('/v1/watch/kv?present=true')")?;
        browser.run("var tenants = mirror('/v1/watch/tenants?topics=')")?;
        browser.wait("kv.keys.old == '1' && tenants.source.readyState == EventSource.OPEN")?;

        let moved = fixture("tenants-moved")?;
        hostctl.ok([
            "plugin",
            "upgrade",
            "--allow-breaking",
            &moved.to_string_lossy(),
        ])?;
        browser.wait("tenants.codes.includes('compacted')")?;
        hostctl.call(&["swapdb", "0", "1"])?;
        hostctl.call(&["set", "new", "2"])?;
        browser.wait(r#"JSON.stringify(kv.keys) == '{"new":"2"}'"#)?;
        browser.run("kv.source.close()")?;

        // Other clients get 410 for this.
        for _ in 0..8 {
            hostctl.call(&["set", "large", &"x".repeat(10_000)])?;
        }
        browser.run("var late = mirror('/v1/watch/kv?from=1')")?;
        browser.wait("late.codes.includes('compacted')")?;
        hostctl.call(&["set", "last", "3"])?;
        browser.wait("late.keys.last == '3'")?;
        let told = browser.run("[tenants, kv, late].map((one) => one.codes).join(' ')")?;
        ensure!(told == "compacted compacted compacted", "{told}");
        ensure!(browser.run("tenants.source.readyState == EventSource.OPEN")? == true);
        Ok(())
    });
}
