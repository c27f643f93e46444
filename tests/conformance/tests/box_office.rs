//! The example `examples/box-office`: its own test in two browsers, its types, and the code in its tutorial.

use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Tool, has, workspace_root};

#[test]
fn sales_equal_charges_tickets_audit_records_and_webhooks() -> Result<()> {
    if !has(&[Tool::NODE, Tool::CHROMIUM]) {
        return Ok(());
    }
    let path = Artifacts::locate()?.search_path();
    // The types are checked last, because the test generates the client.
    for words in ["ci --no-audit --no-fund", "test", "run check"] {
        let mut npm = Command::new("timeout");
        npm.args(["900", "npm"]).args(words.split(' '));
        npm.current_dir(workspace_root().join("examples/box-office"));
        let output = npm.env("PATH", &path).output()?;
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        ensure!(output.status.success(), "npm {words}:\n{printed}");
    }
    Ok(())
}

/// A block such as `rust shop/src/lib.rs` has parts of that file, with a line `…` between them.
#[test]
fn the_tutorial_shows_the_code_as_it_is() -> Result<()> {
    let example = workspace_root().join("examples/box-office");
    let page = std::fs::read_to_string(workspace_root().join("docs/tutorial.md"))?;
    let mut compared = 0;
    for block in page.split("```").skip(1).step_by(2) {
        let (heading, code) = block.split_once('\n').unwrap_or_default();
        let Some((_, file)) = heading.split_once(' ') else {
            continue;
        };
        let source = std::fs::read_to_string(example.join(file))?;
        for part in code.split("…\n") {
            ensure!(source.contains(part), "{file} does not have:\n{part}");
            compared += 1;
        }
    }
    ensure!(compared > 0, "the tutorial names no file");
    Ok(())
}
