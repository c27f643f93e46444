//! Everything that waits for a compilation says so, and goes on waiting.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::{DirBuilderExt as _, symlink};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, WAIT_TIMEOUT, free_address, wait_for};
use hostd_client::{Client, Credentials, UpgradeOptions};
use hostd_machine::Engine;
use serde_json::Value;

use crate::develop::Terminal;
use crate::live_plugins::fixture;
use crate::support::http::get;
use crate::support::{runtime, story_with};

/// Holds up every compilation of a plugin until it is dropped, on a machine of any speed. A named pipe takes the place of
/// its compiled code, and a node waits when it opens that.
struct Hold(PathBuf);

impl Hold {
    /// Call it before the first node starts, so that the nodes do not share compiled code with other tests.
    fn of(cluster: &Cluster, component: &[u8]) -> Result<Self> {
        let directory = cluster.data().join("compiled");
        fs::create_dir_all(cluster.data())?;
        DirBuilder::new()
            .mode(0o700)
            .recursive(true)
            .create(&directory)?;
        let engine = Engine::new(hostd_machine::FEATURES)?.keep_compiled(directory.clone());
        engine.compile(component)?;
        let mut files = fs::read_dir(directory)?.flatten();
        // All others are pipes.
        let file = files.find(|file| file.path().is_file());
        let file = file.context("no compiled code was kept")?.path();
        fs::remove_file(&file)?;
        ensure!(Command::new("mkfifo").arg(&file).status()?.success());
        Ok(Self(file))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let _open = OpenOptions::new().read(true).write(true).open(&self.0);
        let _ = fs::remove_file(&self.0);
    }
}

#[test]
fn installs_and_dry_runs_outlast_their_timeout_and_hostctl_shows_progress() {
    const TIMEOUT: Duration = Duration::from_secs(6);
    story_with(&["chance"], 0, |cluster| {
        let ticket = fs::read(fixture("ticket")?)?;
        let mut next = fs::read(fixture("chance")?)?;
        // An empty core module makes it other code. Components that differ only in a custom section share their compiled code.
        next.extend_from_slice(b"\x01\x08\0asm\x01\0\0\0");
        let mut holds = Some([Hold::of(cluster, &ticket)?, Hold::of(cluster, &next)?]);
        cluster.grow_to(3)?;
        let mut install = cluster
            .hostctl()
            .command(["-o", "json", "plugin", "install"]);
        install.arg(fixture("ticket")?);
        let mut install = install
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        let mut lines = BufReader::new(install.stderr.take().context("no pipe")?).lines();

        let mut is_shown = false;
        let activated = runtime()?.block_on(async {
            let client = Client::builder()
                .servers(cluster.addresses())
                .credentials(Credentials::from_dir_client(&cluster.pki(), "admin")?);
            let client = client.timeout(TIMEOUT).connect().await?;
            let digest = client.upload(&ticket, |_| {}).await?;
            let other = client.clone();
            let dry_run = tokio::spawn(async move {
                other
                    .dry_run_report(next, 1, UpgradeOptions::default())
                    .await
            });
            let begun = Instant::now();
            let progress = |_: &str| {
                if holds.is_some() && begun.elapsed() > TIMEOUT {
                    let mut lines = lines.by_ref().map_while(Result::ok).take(10);
                    is_shown =
                        lines.any(|line| line.starts_with("waiting: still compiling on nodes "));
                    holds = None;
                }
            };
            let activated = client.activate(digest, false, progress).await?;
            ensure!(dry_run.await??.calls.plugin == "chance");
            Ok(activated)
        });
        drop(holds);
        let output = install.wait_with_output()?;
        ensure!(is_shown, "{activated:?}");
        // The log has two activations. The client's began before the plugin was there, so it is never "unchanged".
        ensure!(activated?.result == "installed");
        let told: Value = serde_json::from_slice(&output.stdout)?;
        // hostctl has waited in its check of compatibility, and may begin its activation after the client's has ended.
        let result = told["result"].as_str();
        ensure!(matches!(result, Some("installed" | "unchanged")), "{told}");
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        for node in cluster.nodes() {
            let audit = fs::read_to_string(node.launch.directory().join("audit.log"))?;
            ensure!(!audit.contains("still compiling"), "{audit}");
        }
        Ok(())
    });
}

#[test]
fn a_starting_node_and_hostd_dev_show_progress() {
    story_with(&["ticket"], 0, |cluster| {
        let hold = Hold::of(cluster, &fs::read(fixture("ticket")?)?)?;
        let data = cluster.directory().join("dev");
        fs::create_dir(&data)?;
        symlink(cluster.data().join("compiled"), data.join("compiled"))?;
        let (file, listen) = (fixture("ticket")?, free_address()?.to_string());
        let (file, data) = (file.to_string_lossy(), data.to_string_lossy());
        let words = ["--plugin", &file, "--data", &data, "--listen", &listen];
        let dev = Terminal::open(&cluster.artifacts, &words)?;
        let launch = cluster.launch(1)?;
        let address = launch.listen.to_string();
        let node = cluster.spawn(launch)?;

        wait_for("the node logs its progress", WAIT_TIMEOUT, || {
            node.log_since_start().contains("still compiling")
        })?;
        ensure!(get(&address, "/livez")?.status == 200);
        let ready = get(&address, "/readyz")?;
        ensure!(ready.status == 503 && ready.text().contains("compiling the plugin"));
        dev.wait_for("waiting: still compiling")?;
        drop(hold);
        dev.wait_for("installed: ticket")?;
        node.wait_ready(WAIT_TIMEOUT)?;
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        Ok(())
    });
}
