//! `hostd dev`: the author of a plugin sees each call, and a new version is activated when its file changes.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::resp::Resp;
use cluster_tests::{Artifacts, Hostctl, Signal, WAIT_TIMEOUT, free_address};

/// A terminal in which `hostd dev` runs.
pub(crate) struct Terminal {
    process: Child,
    lines: Receiver<String>,
}

impl Terminal {
    pub(crate) fn open(artifacts: &Artifacts, words: &[&str]) -> Result<Self> {
        Self::open_in(artifacts, Path::new("."), words)
    }

    pub(crate) fn open_in(artifacts: &Artifacts, directory: &Path, words: &[&str]) -> Result<Self> {
        let mut process = Command::new(&artifacts.hostd)
            .current_dir(directory)
            .arg("dev")
            .args(words)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let output = process.stdout.take().context("no output")?;
        let (sender, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Self { process, lines })
    }

    /// Waits for a line that contains this text.
    pub(crate) fn wait_for(&self, what: &str) -> Result<String> {
        loop {
            match self.lines.recv_timeout(WAIT_TIMEOUT) {
                Ok(line) if line.contains(what) => return Ok(line),
                Ok(_) => {}
                Err(_) => bail!("in vain: {what:?}"),
            }
        }
    }

    fn stop(mut self) -> Result<()> {
        Signal::Term.send(self.process.id())?;
        let status = self.process.wait()?;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It may have ended; then there is nothing to end.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Replaces a file in one step, as a build does.
fn replace(from: &Path, to: &Path) -> Result<()> {
    let unfinished = to.with_extension("unfinished");
    std::fs::copy(from, &unfinished)?;
    Ok(std::fs::rename(unfinished, to)?)
}

#[test]
fn an_author_sees_each_call_and_a_changed_file_takes_over() -> Result<()> {
    let artifacts = Artifacts::locate()?;
    let directory = tempfile::tempdir()?;
    let plugin = directory.path().join("tally.wasm");
    replace(&artifacts.plugin("tally")?, &plugin)?;
    let address = free_address()?.to_string();
    let data = directory.path().join("ada's data");
    let words = [
        "--plugin",
        &plugin.to_string_lossy(),
        "-a",
        &address,
        "--data",
        &data.to_string_lossy(),
    ];
    let terminal = Terminal::open(&artifacts, &words)?;
    terminal.wait_for("installed: tally 1.0.0")?;
    terminal.wait_for("ready on")?;
    terminal.wait_for(r"/ada'\''s data/pki' HOSTCTL_SERVER=")?;
    let hostctl = Hostctl::new(&artifacts.hostctl, vec![address.clone()], &data.join("pki"));

    hostctl.call(&["count", "cats", "3"])?;
    let line = terminal.wait_for("count cats 3")?;
    ensure!(line.contains("=>") && line.contains("fuel"), "{line}");
    terminal.wait_for("cats")?;
    // This plugin keeps its memory, as it does on any node.
    ensure!(hostctl.call(&["calls"])? == "1");
    ensure!(hostctl.call(&["calls"])? == "2");
    hostctl.call(&["total", "cats"])?;
    terminal.wait_for("a read")?;

    // An invalid file leaves the old version running.
    let garbage = directory.path().join("garbage");
    std::fs::write(&garbage, b"nothing that runs")?;
    replace(&garbage, &plugin)?;
    terminal.wait_for("does not build")?;
    ensure!(hostctl.call(&["version"])? == "1.0.0");
    replace(&artifacts.plugin("tally-keys")?, &plugin)?;
    terminal.wait_for("tally 2.0.0")?;
    cluster_tests::wait_for("the new version", WAIT_TIMEOUT, || {
        hostctl
            .call(&["version"])
            .is_ok_and(|version| version == "2.0.0")
    })?;
    ensure!(hostctl.call(&["total", "cats"])? == "3");
    terminal.stop()?;

    // The state is kept for the next start, unless `--fresh` is given.
    let terminal = Terminal::open(&artifacts, &words)?;
    terminal.wait_for("ready on")?;
    ensure!(hostctl.call(&["total", "cats"])? == "3");
    terminal.stop()?;
    let fresh: Vec<&str> = words.iter().copied().chain(["--fresh"]).collect();
    let terminal = Terminal::open(&artifacts, &fresh)?;
    terminal.wait_for("ready on")?;
    ensure!(hostctl.call(&["total", "cats"])? != "3");
    terminal.stop()
}

#[test]
fn rows_are_printed_as_json_without_index_entries() -> Result<()> {
    let (artifacts, data) = (Artifacts::locate()?, tempfile::tempdir()?);
    let (plugin, address) = (artifacts.plugin("orders")?, free_address()?.to_string());
    let (file, directory) = (plugin.to_string_lossy(), data.path().to_string_lossy());
    let words = ["--plugin", &file, "-a", &address, "--data", &directory];
    let terminal = Terminal::open(&artifacts, &words)?;
    terminal.wait_for("ready on")?;
    let hostctl = Hostctl::new(&artifacts.hostctl, vec![address], &data.path().join("pki"));

    hostctl.call(&["place", "ada", "7"])?;
    let row = terminal.wait_for("orders 1 = {")?;
    ensure!(row.contains(r#""customer":"ada""#), "{row}");
    ensure!(!row.contains("card"), "{row}");
    // The entry of the index by customer would come next.
    let next = terminal.wait_for("")?;
    ensure!(!next.contains("ada"), "{next}");
    terminal.stop()
}

#[test]
fn breaches_of_ownership_are_printed_below_writes_reads_and_live_queries() -> Result<()> {
    let (artifacts, data) = (Artifacts::locate()?, tempfile::tempdir()?);
    let (directory, address) = (data.path(), free_address()?.to_string());
    std::fs::copy(artifacts.plugin("vaults")?, directory.join("vaults.wasm"))?;
    let app =
        "name = 'app'\nrules = ['default call vaults.*']\nplugins.vaults.path = 'vaults.wasm'";
    std::fs::write(directory.join("app.toml"), app)?;
    let terminal = Terminal::open_in(&artifacts, directory, &["-a", &address])?;
    terminal.wait_for("ready on")?;
    let vault = r#"{"id": 1, "owner": "ada", "label": "gold", "count": 3, "price": "1", "ratio": 0, "at": "2024-05-06T07:08:09Z",
        "day": "2024-02-29", "token": "123e4567-e89b-42d3-a456-426614174000", "blob": "", "colour": "red", "is_public": false,
        "is_locked": true, "pin": ""}"#;
    let mut visitor = Resp::connect(&address)?;
    visitor.ask(&["store", vault])?;
    terminal.wait_for("ownership: store inserts vaults/1, but a visitor may not")?;
    for (path, call, breach) in [
        ("/app/vaults/1/html", "a read)", "page shows `label`"),
        (
            "/v1/live/vaults/ids?arg=ada",
            "a live query)",
            "ids shows `id`",
        ),
    ] {
        let mut client = Resp::connect(&address)?;
        client.send(format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n"))?;
        terminal.wait_for(call)?;
        let line = terminal.wait_for("")?;
        ensure!(line.contains(breach), "{line}");
    }
    terminal.stop()
}

#[test]
fn an_author_sees_routes_schedules_and_their_runs() -> Result<()> {
    let artifacts = Artifacts::locate()?;
    let directory = tempfile::tempdir()?;
    let plugin = directory.path().join("beat.wasm");
    replace(&artifacts.plugin("beat")?, &plugin)?;
    let address = free_address()?.to_string();
    let terminal = Terminal::open(
        &artifacts,
        &["--plugin", &plugin.to_string_lossy(), "-a", &address],
    )?;
    terminal.wait_for("schedule: every 3s  ->  beat.changed")?;
    terminal.wait_for(&format!(
        "route: GET http://{address}/app/beat/deliveries  ->  deliveries"
    ))?;
    let run = terminal.wait_for("[schedule] tick 20")?;
    ensure!(run.contains("Z  =>  OK"), "{run}");
    replace(&artifacts.plugin("beat-next")?, &plugin)?;
    terminal.wait_for("schedule: every 5s  ->  beat.changed")?;
    terminal.stop()
}

const APP: &str = r#"name = "shop"
rules = [
    "backend call tariff.quote",
    "backend call tariff.charge", # goes first
    "backend call tariff.total", # goes later
    "backend call tariff.qoute",
]
users.backend.secret.env = "NOT_SET"
endpoints.payments = { url = "https://pay.invalid", plugin = "tariff" }
plugins.tariff.path = "tariff.wasm"
plugins.tariff.settings.api_key.env = "NOT_SET"
plugins.tariff.settings.fee = 7 # goes first
plugins.tariff.limits.keys_max = 99 # goes later
"#;

#[test]
fn app_file_is_applied_again_when_it_changes() -> Result<()> {
    let (artifacts, directory) = (Artifacts::locate()?, tempfile::tempdir()?);
    let (directory, address) = (directory.path(), free_address()?.to_string());
    std::fs::copy(artifacts.plugin("tariff")?, directory.join("tariff.wasm"))?;
    let write = |without: &str| {
        let lines: Vec<_> = APP.lines().filter(|it| !it.contains(without)).collect();
        std::fs::write(directory.join("app.toml"), lines.join("\n"))
    };
    write("nothing")?;
    let terminal = Terminal::open_in(&artifacts, directory, &["-a", &address])?;
    terminal.wait_for("app.toml:6: unknown command of tariff: `qoute`; did you mean `quote`?")?;
    let line = terminal.wait_for("user backend, with the secret")?;
    let log_in = || {
        let mut client = Resp::connect(&address)?;
        let answer = client.ask(&[
            "auth",
            "backend",
            line.rsplit(' ').next().unwrap_or_default(),
        ])?;
        ensure!(answer == "+OK", "{answer}");
        Ok(client)
    };
    terminal.wait_for("ready on")?;
    let hostctl = Hostctl::new(
        &artifacts.hostctl,
        vec![address.clone()],
        &directory.join("target/hostd-dev/pki"),
    );
    let endpoint = &hostctl.json(&["endpoint", "list"])?[0];
    ensure!(
        endpoint["paused"] == "operator" && !endpoint.to_string().contains("pay.invalid"),
        "{endpoint}"
    );
    let limits = || hostctl.ok(["plugin", "limits", "-p", "tariff"]);
    ensure!(limits()?.contains(" 99 "));
    let mut backend = log_in()?;
    ensure!(backend.ask(&["charge"])?.contains(":7"));
    hostctl.ok(["policy", "allow", "by-hand", "observe"])?;

    std::fs::write(directory.join("app.toml"), format!("{APP}rule = 1"))?;
    terminal.wait_for("stays in force")?;
    std::fs::write(directory.join("app.toml"), APP.replace("= 7", "= true"))?;
    terminal.wait_for("warning: cannot apply app.toml: ")?;
    // A misspelt name removes the plugin, which comes back with the right one.
    std::fs::write(
        directory.join("app.toml"),
        APP.replace("plugins.tariff", "plugins.tarif"),
    )?;
    terminal.wait_for("removed plugin tariff")?;
    write("nothing")?;
    terminal.wait_for("setting tariff.fee = 7")?;
    ensure!(backend.ask(&["total"])? == ":7");
    // A plugin that does not build stays, and the file is still applied.
    std::fs::write(directory.join("tariff.wasm"), "no component")?;
    write("goes first")?;
    terminal.wait_for("removed rule backend call tariff.charge")?;
    ensure!(backend.ask(&["quote"])?.contains(":250"));
    ensure!(backend.ask(&["charge"])?.starts_with('-'));
    terminal.wait_for(r#"the rule "backend call tariff.charge" would allow it"#)?;
    terminal.stop()?;

    // What was deleted meanwhile goes at the next start, and the user keeps its secret.
    write("goes")?;
    let terminal = Terminal::open_in(&artifacts, directory, &["-a", &address])?;
    terminal.wait_for("ready on")?;
    ensure!(log_in()?.ask(&["total"])?.starts_with('-'));
    ensure!(!limits()?.contains(" 99 "));
    ensure!(hostctl.ok(["policy", "show"])?.contains("by-hand"));
    terminal.stop()
}

#[test]
fn app_file_waits_for_a_migration() -> Result<()> {
    let (artifacts, directory) = (Artifacts::locate()?, tempfile::tempdir()?);
    let (directory, address) = (directory.path(), free_address()?.to_string());
    let write = |plugin: &str, keys_max: u32| -> Result<()> {
        let path = artifacts.plugin(plugin)?.canonicalize()?;
        let path = path.display();
        let text =
            format!("name = 'a'\n[plugins.tally]\npath = '{path}'\nlimits.keys_max = {keys_max}");
        Ok(std::fs::write(directory.join("app.toml"), text)?)
    };
    write("tally", 1000)?;
    let terminal = Terminal::open_in(&artifacts, directory, &["-a", &address])?;
    terminal.wait_for("ready on")?;
    let mut client = Resp::connect(&address)?;
    client.ask(&["fill", "slow", "0", "100"])?;
    write("tally-keys", 2000)?;
    terminal.wait_for("the migration has ended: tally 2.0.0 runs")?;
    terminal.wait_for("limit tally.keys_max = 2000")?;
    terminal.stop()
}
