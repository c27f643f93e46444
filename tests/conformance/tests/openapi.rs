//! Schemathesis compares the routes and calls of the fixture `exact` with their description in `/openapi.json`.

mod support;

use std::process::Command;

use anyhow::Result;
use cluster_tests::{Cluster, Tool, has, workspace_root};
use support::{empty_directory, run};

/// A fixed seed, so that a commit passes or fails everywhere alike. A watch never ends.
const OPTIONS: &str = "--checks all --phases coverage,fuzzing --max-examples 15 --seed 1 --no-shrink --generation-database none \
                       --suppress-health-check all --request-timeout 60 --exclude-path-regex ^/v1/watch";

#[test]
fn schemathesis_finds_no_contradiction() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    let (place, conformance) = (
        empty_directory("openapi")?,
        workspace_root().join("tests/conformance"),
    );
    let own = conformance.join("openapi");
    let mut install = Command::new(conformance.join("python-environment"));
    install
        .args(["env", "--requirement"])
        .arg(own.join("requirements.txt"));
    run(
        install.current_dir(&place),
        "Schemathesis cannot be installed",
    )?;

    let cluster = Cluster::of(1, &["exact"])?;
    let mut schemathesis = Command::new(place.join("env/bin/schemathesis"));
    schemathesis
        .env("SCHEMATHESIS_HOOKS", own.join("hooks.py"))
        .env("PYTHONPYCACHEPREFIX", &place);
    schemathesis
        .arg("--config-file")
        .arg(own.join("schemathesis.toml"));
    let document = format!("http://{}/openapi.json?plugin=exact", cluster.address(1)?);
    schemathesis
        .args(["run", &document])
        .args(OPTIONS.split(' '));
    run(
        schemathesis.current_dir(&place),
        "correct host/features/gateway/src/http/openapi, or the route",
    )
}
