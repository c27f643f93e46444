//! Continuous backup to a real S3 server on loopback, which checks signatures.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Hostctl, Process, Tool, WAIT_TIMEOUT, free_address, has, wait_for};
use serde_json::{Value, json};

use crate::support::story_with;

/// A key of age, made of the bytes 0 to 31, its public key, and another key.
const KEY: &str = "AGE-SECRET-KEY-1QQQSYQCYQ5RQWZQFPG9SCRGWPUGPZYSNZS23V9CCRYDPK8QARC0SWRYDWG";
const RECIPIENT: &str = "age13aqvttdk3ujkyjh9kg2w5an6dmy5mq5a84a4uxk3hfhnugfc9p0sy5p2wh";
const OTHER_KEY: &str =
    "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX";

const SECRET: &str = "hunter2/and+more";
const ARCHIVE: &str = "s3://backups/shop/live";

struct Seaweed {
    command: Command,
    url: String,
    directory: tempfile::TempDir,
}

impl Seaweed {
    fn new() -> Result<Self> {
        let (directory, address) = (tempfile::tempdir()?, free_address()?);
        let keys = json!([{"accessKey": "hostd", "secretKey": SECRET}]);
        let users =
            json!({"identities": [{"name": "hostd", "credentials": keys, "actions": ["Admin"]}]});
        fs::write(directory.path().join("users.json"), users.to_string())?;
        let mut command = Command::new("weed");
        command
            .current_dir(&directory)
            .env_clear()
            .env("PATH", std::env::var("PATH")?);
        let flags = "-logtostderr server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false \
            -master.volumeSizeLimitMB=16 -volume.max=32 -volume.minFreeSpace=0 \
            -filer.localSocket=filer.sock -s3 -s3.config=users.json -s3.localSocket=s3.sock -s3.port.iceberg=0";
        command
            .args(flags.split(' '))
            .arg(format!("-s3.port={}", address.port()));
        let ports = "master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc";
        for flag in ports.split(' ') {
            command.arg(format!("-{flag}={}", free_address()?.port()));
        }
        Ok(Self {
            command,
            url: format!("http://{address}"),
            directory,
        })
    }

    /// For 15 s after its start, the server holds back uploads. That is most of the time of this story.
    fn start(&mut self) -> Result<Process> {
        let mut process = Process::start("weed", &mut self.command, self.directory.path())?;
        wait_for("the S3 server", WAIT_TIMEOUT, || {
            self.ask("GET", "").is_ok() || process.check_running().is_err()
        })?;
        process.check_running()?;
        Ok(process)
    }

    fn ask(&self, method: &str, path: &str) -> Result<String> {
        let output = Command::new("curl")
            .args(["-q", "-sSf", "--noproxy", "*", "-m", "30", "-X", method])
            .args(["--aws-sigv4", "aws:amz:us-east-1:s3"])
            .args(["-u", &format!("hostd:{SECRET}")])
            .arg(format!("{}/{path}", self.url))
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8_lossy(&output.stdout).into())
    }

    /// The paths of the log's segments, the oldest first.
    fn segments(&self) -> Result<Vec<String>> {
        let listing = self.ask("GET", "backups")?;
        let keys = listing
            .split("<Key>")
            .skip(1)
            .filter_map(|it| it.split('<').next());
        Ok(keys
            .filter(|key| key.contains("/log/"))
            .map(|key| format!("backups/{key}"))
            .collect())
    }

    /// Words before a command, which then knows this server and nothing of the caller's account.
    fn environment(&self, secret: &str) -> Vec<String> {
        vec![
            "env".into(),
            "-i".into(),
            format!("AWS_ENDPOINT_URL={}", self.url),
            "AWS_ACCESS_KEY_ID=hostd".into(),
            format!("AWS_SECRET_ACCESS_KEY={secret}"),
        ]
    }
}

impl Drop for Seaweed {
    /// Removes the sockets that a killed server leaves. No flag moves them into its directory.
    fn drop(&mut self) {
        for flag in self.command.get_args() {
            if let Some((part, port)) = flag.to_string_lossy().split_once(".port.grpc=") {
                let _ = fs::remove_file(format!("/tmp/seaweedfs{part}-grpc-{port}.sock"));
            }
        }
    }
}

/// Waits until the node's backup satisfies a condition, whatever the exit code is.
fn wait_status(cluster: &Cluster, what: &str, is_met: impl Fn(&Value) -> bool) -> Result<()> {
    let mut last = String::new();
    let met = wait_for(what, WAIT_TIMEOUT, || {
        let output = cluster.hostctl().run(["backup", "status", "-o", "json"]);
        last = output.map(|it| it.stdout).unwrap_or_default();
        serde_json::from_str(&last).is_ok_and(|members: Value| is_met(&members[0]))
    });
    met.map(drop).context(last)
}

fn wait_archived(cluster: &Cluster) -> Result<()> {
    let applied = cluster.status()?[0].applied;
    wait_status(cluster, "all is archived", |it| {
        it["error"].is_null()
            && it["coverage"]["restorable"][0]["last"]["index"].as_u64() >= Some(applied)
    })
}

fn verify_fails(hostctl: &Hostctl, words: &[&str], expected: &str) -> Result<()> {
    let output = hostctl.run(["backup", "verify"].iter().chain(words))?;
    let said = format!("{}\n{}", output.stdout, output.stderr);
    ensure!(
        output.code != Some(0) && said.contains(expected) && !said.contains("hunter"),
        "{output:?}"
    );
    Ok(())
}

#[test]
fn an_encrypted_archive_in_a_bucket_survives_an_outage_is_pruned_and_restores() {
    if !has(&[Tool::SEAWEEDFS, Tool::CURL]) {
        return;
    }
    story_with(&["ticket"], 0, |cluster| {
        let mut s3 = Seaweed::new()?;
        let mut server = s3.start()?;
        s3.ask("PUT", "backups")?;
        let [key, other_key] =
            ["key", "other"].map(|name| cluster.directory().join(name).display().to_string());
        fs::write(&key, KEY)?;
        fs::write(&other_key, OTHER_KEY)?;
        let mut launch = cluster.launch(1)?;
        launch.through = s3.environment(SECRET);
        launch.flags = ["--backup-to", ARCHIVE, "--backup-recipient", RECIPIENT]
            .map(String::from)
            .into();
        cluster.start(launch.clone())?;
        let hostctl = cluster.hostctl().through(s3.environment(SECRET));
        let with_key = [ARCHIVE, "--backup-identity", &key];
        let verify = [&["backup", "verify", "--replay"][..], &with_key].concat();
        // The next ticket of a restored cluster.
        let ticket_after = |moment: &str| {
            let mut copy = Cluster::empty(&[])?;
            let data = copy.data().display().to_string();
            hostctl.ok(["backup", "restore", "--data", &data, "--to", moment]
                .iter()
                .chain(&with_key))?;
            copy.grow_to(1)?;
            copy.hostctl().call(&["ticket"])
        };
        hostctl.call(&["ticket"])?;
        wait_archived(cluster)?;
        let oldest = s3.segments()?.remove(0);
        ensure!(
            s3.ask("GET", &oldest)?
                .starts_with("hostdarc\x02\x01age-encryption.org/v1")
        );

        // Writes go on without the server, and each of their moments reaches it later.
        server.kill()?;
        hostctl.call(&["ticket"])?;
        wait_status(cluster, "an error", |it| {
            it["error"].to_string().contains("cannot be reached")
        })?;
        let in_outage = cluster.status()?[0].applied;
        cluster.make_checkpoint()?;
        hostctl.call(&["ticket"])?;
        let _server = s3.start()?;
        wait_archived(cluster)?;
        // The server may take new objects before it has found its old ones.
        wait_for("old objects", WAIT_TIMEOUT, || {
            s3.ask("GET", &oldest).is_ok()
        })?;
        assert_eq!(hostctl.json(&verify)?[0]["coverage"]["gaps"], json!([]));
        assert_eq!(ticket_after(&in_outage.to_string())?, "3");

        let stranger = cluster.hostctl().through(s3.environment("hunter3"));
        verify_fails(&stranger, &with_key, "check AWS_SECRET_ACCESS_KEY")?;
        verify_fails(&hostctl, &["s3://typo/shop/live"], "NoSuchBucket")?;
        verify_fails(&hostctl, &[ARCHIVE], "--backup-identity")?;
        verify_fails(
            &hostctl,
            &[ARCHIVE, "--backup-identity", &other_key],
            "another key",
        )?;

        cluster.stop()?;
        ensure!(!cluster.node(1)?.log_since_start().contains(SECRET));
        launch.flags.push("--backup-keep=1s".into());
        cluster.start(launch)?;
        wait_for("pruning", WAIT_TIMEOUT, || {
            s3.segments().is_ok_and(|all| !all.contains(&oldest))
        })?;
        hostctl.call(&["ticket"])?;
        wait_archived(cluster)?;
        cluster.node(1)?.kill()?;
        assert_eq!(hostctl.json(&verify)?[0]["coverage"]["gaps"], json!([]));
        assert_eq!(ticket_after("latest")?, "5");
        Ok(())
    });
}
