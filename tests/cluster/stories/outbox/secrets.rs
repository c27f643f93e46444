//! Secrets reach the endpoint, and nothing else.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use cluster_tests::{Mock, MockReply, MockRequest};
use ring::hmac;

use super::{add, notify, run, wait_backlog, wait_endpoint};
use crate::support::story_with;

const TOKEN: &str = "token-that-nobody-may-see";
const KEYS: [&str; 2] = [
    "the old key that signs requests.",
    "the new key that signs requests.",
];

/// Writes a file so that the node never reads a part of it.
fn put(directory: &Path, name: &str, text: &str) -> Result<()> {
    let new = directory.join(".new");
    fs::write(&new, text)?;
    Ok(fs::rename(new, directory.join(name))?)
}

/// Verifies a request as a receiver does by the Standard Webhooks convention.
fn is_signed(request: &MockRequest, key: &str) -> bool {
    let (id, time) = (
        request.header("webhook-id"),
        request.header("webhook-timestamp"),
    );
    let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
    let signature = hmac::sign(&key, format!("{id}.{time}.{}", request.body).as_bytes());
    let expected = format!("v1,{}", BASE64_STANDARD.encode(signature));
    let mut signatures = request.header("webhook-signature").split(' ');
    signatures.any(|signature| signature == expected)
}

fn is_in_a_file(directory: &Path, texts: &[&str]) -> Result<bool> {
    let mut grep = Command::new("grep");
    let status = grep
        .args(["-rqF", &texts.join("\n")])
        .arg(directory)
        .env("LC_ALL", "C")
        .status()?;
    ensure!(
        matches!(status.code(), Some(0 | 1)),
        "grep ended with {status}"
    );
    Ok(status.success())
}

#[test]
fn a_request_waits_for_its_secrets_which_only_the_endpoint_sees() {
    story_with(&["webhook"], 0, |cluster| {
        let directory = tempfile::tempdir()?;
        let directory = directory.path();
        let mut launch = cluster.launch(1)?;
        launch.flags = vec!["--endpoint-secrets".into(), directory.display().to_string()];
        cluster.start(launch)?;
        cluster.wait_leader()?;

        let keys = KEYS.map(|key| BASE64_STANDARD.encode(key));
        put(
            directory,
            "keys",
            &format!("whsec_{}\nwhsec_{}\n", keys[0], keys[1]),
        )?;
        let mock = Mock::start(|_| MockReply::Status(200))?;
        let options = [
            "--secret-header=Authorization=api-token",
            "--sign-with=keys",
            "--header=X-Shop: 7",
            // Waiting for a file is no attempt.
            "--attempts=1",
        ];
        add(cluster, "hooks", &mock, &options)?;
        notify(cluster, "hooks", "a body that is logged")?;
        wait_endpoint(cluster, "hooks", |endpoint| {
            (endpoint["last_error"].as_str()).is_some_and(|error| error.contains("api-token"))
        })?;
        ensure!(mock.requests().is_empty());

        put(directory, "api-token", &format!("Bearer {TOKEN}\n"))?;
        wait_backlog(cluster, "hooks", 0, 0)?;
        let request = &mock.requests()[0];
        ensure!(
            request.header("authorization") == format!("Bearer {TOKEN}"),
            "{request:?}"
        );
        ensure!(request.header("x-shop") == "7" && request.header("webhook-id") == request.key());
        ensure!(
            KEYS.iter().all(|key| is_signed(request, key)),
            "{request:?}"
        );

        let secrets = [TOKEN, KEYS[0], KEYS[1], &keys[0], &keys[1]];
        let snapshot = cluster.directory().join("backup").display().to_string();
        for words in [
            &["log", "show"][..],
            &["log", "show", "-o", "json"],
            &["endpoint", "list", "hooks"],
            &["endpoint", "list", "-o", "json"],
            &["snapshot", "save", &snapshot],
        ] {
            let output = run(cluster, words)?;
            ensure!(
                !secrets.iter().any(|secret| output.contains(secret)),
                "{output}"
            );
        }
        cluster.stop()?;
        ensure!(is_in_a_file(
            cluster.directory(),
            &["a body that is logged"]
        )?);
        ensure!(!is_in_a_file(cluster.directory(), &secrets)?);
        Ok(())
    });
}
