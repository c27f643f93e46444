//! Clients that `hostctl plugin client` writes pass their language's checks, and work against a node.
//!
//! Each language gets clients of `tests/fixtures/zoo`, of a released kv that has no schema, and of a schema with awkward
//! names. The programs that use them are in `generated/`.

#[path = "../generated/rust/mod.rs"]
mod program;
mod support;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_tests::{Artifacts, Cluster, Hostctl, Tool, WAIT_TIMEOUT, has, workspace_root};
use hostd_client::{Client, Credentials};
use support::{copy_sources, empty_directory, run};

fn programs() -> PathBuf {
    workspace_root().join("tests/conformance/generated")
}

fn generate(hostctl: &Hostctl, plugin: &str, language: &str, out: &Path) -> Command {
    let mut command = hostctl.command(["plugin", "client", "--lang", language, "--out"]);
    match plugin {
        "awkward" => command.arg(out).arg(programs().join("awkward.json")),
        _ => command.arg(out).arg(plugin),
    };
    command
}

/// Generates the clients into a new project, and runs a script there. The client library is in `../client`.
fn check(language: &str, script: &str) -> Result<()> {
    let place = empty_directory(&format!("generated/{language}"))?;
    let project = place.join("project");
    copy_sources(
        &workspace_root().join("client").join(language),
        &place.join("client"),
    )?;
    copy_sources(&programs().join(language), &project)?;

    let cluster = Cluster::of(1, &["zoo"])?;
    let hostctl = cluster.hostctl();
    let released_kv = workspace_root().join("tests/cluster/stories/data/kv-af22b3f.wasm");
    hostctl.ok([Path::new("plugin"), Path::new("install"), &released_kv])?;
    for plugin in ["zoo", "kv", "awkward"] {
        // A directory has one package of Go.
        let out = project.join(if language == "go" { plugin } else { "" });
        run(
            &mut generate(&hostctl, plugin, language, &out),
            "no client was generated",
        )?;
    }

    let mut shell = Command::new("bash");
    shell.args(["-euxc", script]).current_dir(&project);
    shell
        .env("HOSTCTL_SERVER", cluster.address(1)?)
        .env("HOSTCTL_PKI", cluster.pki());
    shell
        .env_remove("HOSTCTL_IDENTITY")
        .env_remove("HOSTCTL_SECRET");
    shell.env("HOSTD", workspace_root());
    run(&mut shell, "the generated client is wrong")
}

#[test]
fn go() -> Result<()> {
    if !has(&[Tool::GO]) {
        return Ok(());
    }
    check(
        "go",
        r#"go mod init example
           go mod edit -require hostd.local/client@v0.0.0 -replace hostd.local/client=../client
           go mod tidy
           test -z "$(gofmt -d .)"
           go vet -tags generated ./...
           go build -tags generated -o main .
           timeout 120 ./main"#,
    )
}

#[test]
fn python() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    check(
        "python",
        r#""$HOSTD/tests/conformance/python-environment" ../env ../client --requirement "$HOSTD/tests/lint/requirements.txt"
           ../env/bin/ruff check --isolated --no-cache ./*_client.py
           ../env/bin/mypy --strict --cache-dir=/dev/null main.py
           timeout 120 ../env/bin/python main.py"#,
    )
}

#[test]
fn typescript() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    // Installing the library also installs the compiler, in the library's directory.
    check(
        "typescript",
        r#"echo '{"type": "module"}' > package.json
           npm install --no-audit --no-fund --install-links ../client
           ../client/node_modules/.bin/tsc --typeRoots ../client/node_modules/@types
           timeout 120 node main.js"#,
    )
}

/// The clients are committed, so that they are compiled and linted with this test.
#[tokio::test]
async fn rust() -> Result<()> {
    let cluster = Cluster::of(1, &["zoo"])?;
    let committed = programs().join("rust");
    let out = match std::env::var_os("UPDATE_GOLDENFILES") {
        Some(_) => committed.clone(),
        None => empty_directory("generated/rust")?,
    };
    for plugin in ["zoo", "awkward"] {
        run(
            &mut generate(&cluster.hostctl(), plugin, "rust", &out),
            "no client was generated",
        )?;
        let file = format!("{plugin}_client.rs");
        let is_same = fs::read(out.join(&file))? == fs::read(committed.join(&file))?;
        ensure!(
            is_same,
            "{file} has changed; run this test with UPDATE_GOLDENFILES=1, and then again"
        );
    }

    let credentials = Credentials::from_dir_client(&cluster.pki(), "admin")?;
    let builder = Client::builder().timeout(WAIT_TIMEOUT);
    let builder = builder.servers(cluster.addresses());
    let client = builder.credentials(credentials).connect().await?;
    tokio::time::timeout(WAIT_TIMEOUT, program::run(&client)).await?
}

#[test]
fn only_a_generated_file_is_replaced() -> Result<()> {
    let (artifacts, out) = (Artifacts::locate()?, tempfile::tempdir()?);
    let generate = || {
        let mut command = Command::new(&artifacts.hostctl);
        command.args([
            "-o", "json", "plugin", "client", "--lang", "python", "--out",
        ]);
        Ok::<_, anyhow::Error>(
            command
                .arg(out.path())
                .arg(artifacts.plugin("zoo")?)
                .output()?,
        )
    };
    let file = out.path().join("zoo_client.py");
    let report: serde_json::Value = serde_json::from_slice(&generate()?.stdout)?;
    assert_eq!(report["files"], serde_json::json!([file]));

    let generated = fs::read_to_string(&file)?;
    fs::write(&file, generated.replace("def ", "def old_"))?;
    assert!(generate()?.status.success());
    assert_eq!(fs::read_to_string(&file)?, generated);

    fs::write(&file, "# mine\n")?;
    assert_eq!(generate()?.status.code(), Some(2));
    assert_eq!(fs::read_to_string(&file)?, "# mine\n");
    Ok(())
}

#[test]
fn a_schema_file_is_read_however_it_was_saved() -> Result<()> {
    let (artifacts, place) = (Artifacts::locate()?, tempfile::tempdir()?);
    let generate = |content: &[u8]| {
        fs::write(place.path().join("SAVED.JSON"), content)?;
        let mut command = Command::new(&artifacts.hostctl);
        command.args(["plugin", "client", "SAVED.JSON", "--lang=go", "--out=."]);
        let output = command.current_dir(&place).output()?;
        ensure!(output.status.success(), String::from_utf8(output.stderr)?);
        Ok(fs::read(place.path().join("awkward_client.go"))?)
    };
    let json = fs::read_to_string(programs().join("awkward.json"))?;
    let expected = generate(json.as_bytes())?;

    let windows = format!("\u{feff}{}", json.replace('\n', "\r\n"));
    let utf16: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(generate(windows.as_bytes())?, expected);
    assert_eq!(generate(&utf16)?, expected);

    let error = generate(br#"{"name": "awkward", "version": "1.0.0"}"#).unwrap_err();
    assert!(error.to_string().contains("`commands`"), "{error}");
    Ok(())
}
