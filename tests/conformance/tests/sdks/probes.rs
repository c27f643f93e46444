//! The same plugin in each language, which must pass the same script.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, has, target_directory, workspace_root};
use tempfile::TempDir;

use crate::{GO, TYPESCRIPT, template};

const PROBES: &str = "tests/conformance/probes";

/// Whether `hostctl plugin …` succeeds, and all that it prints.
fn said(directory: &Path, words: &[&str]) -> Result<(bool, String)> {
    let mut hostctl = Command::new(Artifacts::locate()?.hostctl);
    hostctl.arg("plugin").args(words).current_dir(directory);
    let output = hostctl
        .env("CARGO_TARGET_DIR", target_directory())
        .output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.success(), text))
}

/// Builds the probes in a new project as `votes.wasm`, and runs their script. Returns the code.
fn passes(directory: &Path, file: &str) -> Result<String> {
    let probes = workspace_root().join(PROBES);
    let code = std::fs::read_to_string(probes.join(file.trim_start_matches("src/")))?;
    std::fs::write(directory.join(file), &code)?;
    std::fs::remove_file(directory.join("app.toml"))?;
    let script = directory.join("tests/scripts/probes.script");
    std::fs::copy(probes.join("all.script"), script)?;
    let (is_built, printed) = said(directory, &["build", "--out", "votes.wasm"])?;
    ensure!(is_built && !printed.contains("warning"), "{printed}");

    let test = ["test", "--component", "votes.wasm", ".", "probes"];
    let (has_passed, printed) = said(directory, &test)?;
    ensure!(has_passed, "{printed}");
    let line = code.lines().position(|line| line.contains("bad "));
    let place = format!("{file}:{}", line.context("nothing panics")? + 1);
    let is_panic = |line: &str| line.contains("bad hunter2") && line.contains(&place);
    ensure!(printed.lines().any(is_panic), "{printed}");

    let script = directory.join("tests/scripts/secrets.script");
    std::fs::write(&script, "> leak marked-secret\n> user\n---\n")?;
    let test = [
        "test",
        "--component",
        "votes.wasm",
        "--bless",
        ".",
        "secrets",
    ];
    let (printed, script) = (said(directory, &test)?.1, std::fs::read_to_string(script)?);
    let (_, outcomes) = script
        .split_once("---")
        .context("the script has outcomes")?;
    ensure!(
        printed.contains("leak has crashed") && outcomes.contains("has the secret field"),
        "{printed}\n{script}"
    );
    let shown = printed + outcomes;
    ensure!(
        !shown.contains("wrong marked-secret") && !shown.contains("sk-4711"),
        "{shown}"
    );

    std::fs::write(
        directory.join(file),
        code.replace("\"smtp_password\"", "\"other\""),
    )?;
    let (is_built, printed) = said(directory, &["build", "--out", "plain.wasm"])?;
    ensure!(
        !is_built && printed.contains("stays readable in the log"),
        "{printed}"
    );
    Ok(code)
}

#[test]
fn rust_passes_and_logs_through_the_crate_log() -> Result<()> {
    let place = TempDir::new()?;
    let sdk = workspace_root().to_string_lossy();
    let directory = template(&place, "rust", &["--sdk", &sdk])?;
    let manifest = directory.join("Cargo.toml");
    let dependencies = "log = \"0.4\"\nhostd-sdk = { features = [\"log\", \"uuid\"], ";
    let text = std::fs::read_to_string(&manifest)?.replace("hostd-sdk = { ", dependencies);
    std::fs::write(manifest, text)?;
    passes(&directory, "src/lib.rs")?;

    let script = directory.join("tests/scripts/note.script");
    std::fs::write(script, "> note\n---\nOK\n")?;
    let test = ["test", "--component", "votes.wasm", ".", "note"];
    let (has_passed, printed) = said(&directory, &test)?;
    ensure!(has_passed && printed.contains(": noted"), "{printed}");
    let (_, schema) = said(&directory, &["schema", "votes.wasm"])?;
    ensure!(schema.contains("Map seen"), "{schema}");
    // Only the UUID needs cryptographic bytes.
    let component = std::fs::read(directory.join("votes.wasm"))?;
    ensure!(String::from_utf8_lossy(&component).contains("wasi:random/random"));
    Ok(())
}

#[test]
fn go_and_typescript_pass_and_a_mistake_fails_their_build() -> Result<()> {
    for (sdk, right, declaration) in [
        (GO, "total.Add(ctx, 1)", "var n int"),
        (TYPESCRIPT, "ctx.counter(\"total\").add(1n)", "let n = 0;"),
    ] {
        if !has(&[sdk.tool]) {
            continue;
        }
        let place = TempDir::new()?;
        let directory = template(&place, sdk.name, &[])?;
        let code = passes(&directory, sdk.source).context(sdk.name)?;
        if sdk.name == GO.name {
            let keyed =
                code.replace("\"time\"\n", "\"time\"\n\"crypto/rand\"\n") + "var key = rand.Text()";
            std::fs::write(directory.join(sdk.source), keyed)?;
            let (is_built, printed) = said(&directory, &["build"])?;
            ensure!(
                !is_built && printed.contains("from crypto/rand"),
                "{printed}"
            );
        }
        let code = code.replace(right, "n++") + declaration;
        std::fs::write(directory.join(sdk.source), code)?;
        let (is_built, printed) = said(&directory, &["build"])?;
        ensure!(!is_built && printed.contains("first value"), "{printed}");
    }
    Ok(())
}
