//! The invariants of a plugin are checked on request, regularly, in `hostd dev`, and by the fuzzer.

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Hostctl, WAIT_TIMEOUT, free_address, wait_for};
use serde_json::{Value, json};

use crate::develop::Terminal;
use crate::support::http::get;
use crate::support::story_with;

#[test]
fn audits_find_a_broken_row_and_never_pass_what_they_cannot_check() {
    story_with(&["audited", "ticket"], 0, |cluster| {
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--audit-every=1s".into()];
        cluster.start(launch)?;
        let (hostctl, address) = (cluster.hostctl(), cluster.address(1)?);
        let audit = |words: &str| {
            let mut ran = hostctl.run(format!("plugin audit {words}").split(' '))?;
            // On a busy machine, lines of progress come first.
            ran.stderr = ran.stderr.lines().last().unwrap_or_default().into();
            anyhow::Ok(ran)
        };
        let measured = |verdict: &str, name: &str, count: u64| {
            let sample = format!(
                "hostd_invariant_{verdict}{{plugin=\"audited\",invariant=\"{name}\"}} {count}\n"
            );
            wait_for(&sample, WAIT_TIMEOUT, || {
                get(&address, "/metrics").is_ok_and(|it| it.text().contains(&sample))
            })
        };
        hostctl.call(&["open-many", "1", "1100"])?;
        hostctl.call(&["open", "2000", "5"])?;
        let table = audit("audited")?.ok()?;
        ensure!(table.contains("1101 rows of accounts"), "{table}");
        measured("broken", "solvent", 0)?;

        hostctl.call(&["transfer", "2000", "1", "6"])?;
        let broken = audit("audited solvent -o json")?;
        let report: Value = serde_json::from_str(&broken.stdout)?;
        let it = &report["invariants"][0];
        let found = json!([
            it["verdict"],
            it["runs"],
            it["broken"],
            it["failures"][0]["key"]
        ]);
        ensure!(found == json!(["broken", 1101, 1, "2000"]), "{report}");
        let advice = broken.refused(4, "broken")?;
        ensure!(
            advice.contains("plugin blame audited solvent --row 2000"),
            "{advice}"
        );
        audit("audited balanced")?.ok()?;
        measured("broken", "solvent", 1)?;
        ensure!(cluster.tails(100).contains("an invariant is broken"));

        hostctl.call(&["transfer", "1", "2000", "1"])?;
        hostctl.ok([
            "plugin",
            "limits",
            "-p",
            "audited",
            "fuel_per_command=10000000",
        ])?;
        hostctl.call(&["stall", "true"])?;
        audit("audited")?.refused(1, "failed")?;
        measured("unknown", "ends", 1)?;
        measured("broken", "solvent", 0)?;
        audit("ticket")?.refused(1, "failed")?;
        audit("audited nothing")?.refused(4, "not_found")?;

        audit("audited timely")?.ok()?;
        hostctl.call(&["lend"])?;
        measured("broken", "timely", 1)?;
        audit("audited timely")?.refused(4, "broken")?;

        hostctl.ok(["pki", "issue", "ada"])?;
        hostctl.ok(["policy", "allow", "admin", "admin"])?;
        hostctl.ok(["policy", "allow", "ada", "observe"])?;
        audit("audited --identity ada")?.refused(5, "permission_denied")?;
        Ok(())
    });
}

#[test]
fn an_author_sees_when_an_invariant_breaks_and_holds_again() -> Result<()> {
    let (artifacts, data) = (Artifacts::locate()?, tempfile::tempdir()?);
    let (plugin, address) = (artifacts.plugin("audited")?, free_address()?.to_string());
    let (file, directory) = (plugin.to_string_lossy(), data.path().to_string_lossy());
    let words = ["--plugin", &file, "-a", &address, "--data", &directory];
    let terminal = Terminal::open(&artifacts, &words)?;
    terminal.wait_for("ready on")?;
    let hostctl = Hostctl::new(&artifacts.hostctl, vec![address], &data.path().join("pki"));
    let listed = hostctl.ok(["plugin", "check", &file])?;
    ensure!(
        listed.contains("solvent (each row of accounts)"),
        "{listed}"
    );

    hostctl.call(&["open", "1", "5"])?;
    hostctl.call(&["open", "2", "5"])?;
    hostctl.call(&["transfer", "1", "2", "6"])?;
    let line = terminal.wait_for("audited: invariant")?;
    ensure!(line.contains("solvent is broken for accounts/1"), "{line}");
    // One that stays broken is not printed again.
    hostctl.call(&["open", "3", "5"])?;
    hostctl.call(&["transfer", "2", "1", "1"])?;
    let line = terminal.wait_for("audited: invariant")?;
    ensure!(line.contains("solvent holds again"), "{line}");
    Ok(())
}

#[test]
fn the_fuzzer_saves_a_finding_once_as_a_script_that_fails() -> Result<()> {
    let (artifacts, place) = (Artifacts::locate()?, tempfile::tempdir()?);
    let hostctl = Hostctl::new(
        &artifacts.hostctl,
        vec![free_address()?.to_string()],
        &place.path().join("pki"),
    );
    let run = |verb: &str, plugin: &str, more: &[&str]| {
        let file = artifacts.plugin(plugin)?;
        let (directory, file) = (place.path().to_string_lossy(), file.to_string_lossy());
        let words = [
            "-o",
            "json",
            "plugin",
            verb,
            &directory,
            "--component",
            &file,
        ];
        let ran = hostctl.run([&words, more].concat())?;
        anyhow::Ok((ran.code, serde_json::from_str::<Value>(&ran.stdout)?))
    };
    let fuzz = |plugin| run("fuzz", plugin, &["--seed", "1", "--steps", "1000"]);
    let (code, clean) = fuzz("ticket")?;
    assert_eq!((code, &clean["ok"]), (Some(0), &json!(true)));

    let [(code, found), (_, again)] = [fuzz("audited-next")?, fuzz("audited-next")?];
    assert_eq!((code, &found["finding"]), (Some(4), &again["finding"]));
    let (code, tested) = run("test", "audited-next", &[])?;
    assert_eq!(code, Some(1), "{found} {tested}");
    assert_eq!(tested["scripts"].as_array().map(Vec::len), Some(1));
    Ok(())
}
