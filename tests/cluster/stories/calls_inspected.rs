//! What operators and authors see of calls between plugins and of the outbox: in checks, in the log and in dry runs.

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Cluster, Hostctl, Mock, MockReply, WAIT_TIMEOUT, wait_for};
use serde_json::{Value, json};

use crate::support::story_with;

/// The fixture `caller` as the plugin `relay-b`, which `relay-x` may call.
pub(crate) const INNER: [(&str, &str); 2] = [("relay-b.", "relay-z."), ("relay-x", "relay-b")];
/// A version of `relay-x` whose calls of `relay-b.run` are refused.
const UNDECLARED: [(&str, &str); 1] = [("relay-b.run", "relay-b.fly")];

/// The file of the fixture `caller`, with texts exchanged for others of the same length.
pub(crate) fn relay(cluster: &Cluster, exchanges: &[(&str, &str)]) -> Result<String> {
    exchanged(cluster, "caller", exchanges)
}

/// The file of a fixture, with texts exchanged for others of the same length.
pub(crate) fn exchanged(
    cluster: &Cluster,
    fixture: &str,
    exchanges: &[(&str, &str)],
) -> Result<String> {
    let mut bytes = std::fs::read(Artifacts::locate()?.plugin(fixture)?)?;
    let mut name = fixture.to_owned();
    for (old, new) in exchanges {
        for start in 0..bytes.len() {
            if bytes[start..].starts_with(old.as_bytes()) {
                bytes[start..][..new.len()].copy_from_slice(new.as_bytes());
            }
        }
        name.push_str(new);
    }
    let file = cluster.directory().join(name + ".wasm");
    std::fs::write(&file, bytes)?;
    Ok(file.to_string_lossy().into_owned())
}

fn run(hostctl: &Hostctl, script: &str) -> Result<String> {
    let words: Vec<_> = ["relay-x.run"]
        .into_iter()
        .chain(script.split(' '))
        .collect();
    hostctl.call(&words)
}

/// The report of a dry run that finds differences.
fn dry_run(hostctl: &Hostctl, file: &str) -> Result<Value> {
    let told = hostctl.run(["-o", "json", "plugin", "upgrade", file, "--dry-run"])?;
    ensure!(told.code == Some(4), "{told:?}");
    Ok(serde_json::from_str(&told.stdout)?)
}

#[test]
fn nested_calls_are_checked_shown_and_compared() {
    story_with(&["ticket", "secrets", "desk"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let node = cluster.node(1)?;
        wait_for("a warning about a missing callee", WAIT_TIMEOUT, || {
            node.log_since_start().contains("log.append by desk fails")
        })?;

        // A caller can come before its callee.
        let told = hostctl.run(["plugin", "install", &relay(cluster, &[])?])?;
        let warning = "call of relay-b.run by relay-x: fails, because relay-b is not installed";
        ensure!(told.stderr.contains(warning), "{told:?}");
        told.ok()?;
        hostctl.ok(["plugin", "install", &relay(cluster, &INNER)?])?;
        let shown = hostctl.ok(["plugin", "show", "ticket"])?;
        ensure!(shown.contains("desk (ticket)"), "{shown}");

        run(
            &hostctl,
            "call relay-b.run [ put k v call ticket.ticket [ ] ]",
        )?;
        run(
            &hostctl,
            "try relay-b.run [ call ticket.ticket [ ] reject ]",
        )?;
        hostctl.call(&["desk.set-code", "open-sesame"])?;
        the_log_shows_nested_calls(&hostctl)?;

        // Only `relay-x` was called by a client.
        let without_ticket = [INNER[0], INNER[1], ("ticket.ticket", "ticket.tickle")];
        let without_ticket = relay(cluster, &without_ticket)?;
        let report = dry_run(&hostctl, &without_ticket)?;
        ensure!(report["calls"] == 2 && report["differing"] == 2, "{report}");
        let writes = &report["differences"][0]["writes"];
        ensure!(
            writes[0]["plugin"] == "relay-b" && writes[0]["key"] == "k",
            "{writes}"
        );
        ensure!(writes[1]["plugin"] == "ticket", "{writes}");
        let calls = &report["differences"][0]["nested_calls"];
        ensure!(calls[1]["present"] == "ticket.ticket  =>  1", "{calls}");

        let told = hostctl.run(["plugin", "upgrade", &without_ticket])?;
        ensure!(
            told.stdout.contains("ticket has no such command"),
            "{told:?}"
        );
        ensure!(told.refused(4, "rejected")?.contains("breaking_changes"));

        let told = hostctl.run(["plugin", "remove", "ticket"])?;
        ensure!(
            told.stdout.contains("called by: desk, relay-b, relay-x"),
            "{told:?}"
        );
        ensure!(told.refused(4, "rejected")?.contains("breaking_changes"));
        ensure!(hostctl.call(&["ticket"])? == "2");
        hostctl.ok(["plugin", "remove", "ticket", "--allow-breaking"])?;

        hostctl.ok(["policy", "allow", "admin", "admin"])?;
        let told = hostctl.run([
            "plugin",
            "install",
            &Artifacts::locate()?.plugin("ticket")?.to_string_lossy(),
        ])?;
        let rule = "hostctl policy allow plugin:desk call ticket.ticket /";
        ensure!(told.stderr.contains(rule), "{told:?}");
        told.ok().map(drop)
    });
}

fn the_log_shows_nested_calls(hostctl: &Hostctl) -> Result<()> {
    let log = hostctl.json(&["log", "show", "--plugin", "ticket", "--count", "2"])?;
    let shape = |command: usize| -> Vec<Value> {
        let inner = log[command]["inner"].as_array().into_iter().flatten();
        let shape = |call: &Value| json!([call["plugin"], call["depth"], call["rolled_back"]]);
        inner.map(shape).collect()
    };
    let callee = json!(["relay-b", 1, false]);
    ensure!(
        shape(0) == [callee.clone(), json!(["ticket", 2, false])],
        "{log}"
    );
    ensure!(shape(1) == [callee, json!(["ticket", 2, true])], "{log}");
    let log = hostctl.ok(["log", "show"])?;
    ensure!(
        log.contains("    ticket.ticket  =>  2  (rolled back)"),
        "{log}"
    );
    ensure!(log.contains("  secrets.store (secret) (secret)"), "{log}");
    ensure!(!log.contains("sesame"), "{log}");
    Ok(())
}

#[test]
fn a_dry_run_gives_logged_responses_to_the_right_handlers() {
    story_with(&["ticket", "caller"], 1, |cluster| {
        let hostctl = cluster.hostctl();
        let mock = Mock::start(|_| MockReply::Header(201, "x-private", "sesame".into()))?;
        hostctl.ok(["plugin", "install", &relay(cluster, &INNER)?])?;
        let plugins = ["--plugin", "relay-x", "--plugin", "relay-b"];
        hostctl.ok(["endpoint", "add", "out", &mock.url()]
            .into_iter()
            .chain(plugins))?;
        hostctl.ok(["outbox", "pause"])?;
        run(&hostctl, "try relay-b.run [ send [ put first 1 ] ]")?;
        run(&hostctl, "send [ call ticket.ticket [ ] ]")?;

        let told = hostctl.run(["plugin", "remove", "relay-x"])?;
        ensure!(told.stdout.contains("1 request to out"), "{told:?}");
        told.refused(4, "rejected")?;

        hostctl.ok(["outbox", "resume"])?;
        let mut log = String::new();
        wait_for("both handlers", WAIT_TIMEOUT, || {
            log = hostctl.ok(["log", "show"]).unwrap_or_default();
            log.matches("  [handler] relay-").count() == 2
        })?;
        ensure!(
            log.contains("to out: status 201") && !log.contains("sesame"),
            "{log}"
        );
        ensure!(log.contains("    ticket.ticket  =>  1"), "{log}");

        // Without the first request, the second has another number. Its handler still gets its response.
        let sent = mock.requests().len();
        let report = dry_run(&hostctl, &relay(cluster, &UNDECLARED)?)?;
        ensure!(report["calls"] == 3 && report["differing"] == 1, "{report}");
        let request = &report["differences"][0]["requests"][0];
        ensure!(
            request["present"].is_string() && request["candidate"].is_null(),
            "{report}"
        );
        ensure!(mock.requests().len() == sent);
        Ok(())
    });
}
