//! A project with conversions moves to steps, in each language. Then its steps split and merge
//! tables, and convert a job and a counter. The projects are in `migration/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{has, workspace_root};
use hostd_testing::{Host, Reply};
use tempfile::TempDir;

use crate::steps::shell;
use crate::{GO, TYPESCRIPT, build, plugin};

fn fixture(name: &str) -> PathBuf {
    workspace_root()
        .join("tests/conformance/migration")
        .join(name)
}

/// Makes a fixture the source of a new plugin, and returns the plugin's directory.
fn tracker(place: &Path, language: &str, source: &str, file: &str) -> Result<PathBuf> {
    let (root, directory) = (workspace_root(), place.join(language));
    if !directory.exists() {
        let sdk = root.to_string_lossy();
        let mut words = vec!["new", language, "--name", "tracker", "--lang", language];
        if language == "rust" {
            words.extend(["--sdk", &sdk]);
        }
        plugin(place, &words)?;
    }
    fs::copy(fixture(file), directory.join(source))?;
    Ok(directory)
}

#[test]
fn conversions_give_way_to_steps_in_all_languages() -> Result<()> {
    if !has(&[GO.tool, TYPESCRIPT.tool]) {
        return Ok(());
    }
    let place = TempDir::new()?;
    let built = |directory: &Path| -> Result<_> { Ok(fs::read(build(directory, place.path())?)?) };
    let old = built(&tracker(place.path(), "rust", "src/lib.rs", "old.rs")?)?;
    let manifest = place.path().join("rust/Cargo.toml");
    let with_rand = fs::read_to_string(&manifest)? + "[dependencies.rand]\nversion = \"0.10\"\n";
    fs::write(manifest, with_rand)?;
    for (language, source, file) in [
        ("rust", "src/lib.rs", "new.rs"),
        (GO.name, GO.source, "new.go"),
        (TYPESCRIPT.name, TYPESCRIPT.source, "new.ts"),
    ] {
        println!("migrating to {file}");
        let directory = tracker(place.path(), language, source, file)?;
        let refusal = built(&directory).err().context("conversions are built")?;
        ensure!(
            format!("{refusal:#}").contains("run `hostctl migration adopt`"),
            "{refusal:#}"
        );
        shell(
            &directory,
            "hostctl migration adopt | grep -x '  job/own is new' && hostctl migration adopt",
        )?;
        let original = directory.join(source).with_added_extension("orig");
        assert_eq!(fs::read(original)?, fs::read(fixture(file))?);
        let extension = file.trim_start_matches("new");
        shell(
            &directory,
            &format!(
                r#"test "$(ls migrations | wc -l)" -eq 1 && grep -q '"job/walk"' migrations/*_initial.json && rm migrations/* &&
                   cp '{0}'/*.json '{0}'/*{extension} migrations"#,
                fixture("steps").display()
            ),
        )?;
        let mut host = Host::new(&old);
        migrates_beside_writes(&mut host, &built(&directory)?);
        a_step_decides_about_its_own_job(&mut host);
    }
    Ok(())
}

fn migrates_beside_writes(host: &mut Host, new: &[u8]) {
    host.call("fill", &["1100"]).unwrap();
    assert_eq!(host.advance(Duration::from_nanos(1)), 1);
    host.begin_upgrade(new).unwrap();
    assert_eq!(host.migrate_some(), Ok(true));
    // These rows are converted again, by the same instance and by a new one, and must get the same tokens.
    host.call("user", &["1", "bob"]).unwrap();
    host.restart();
    host.call("user", &["3", "user3a"]).unwrap();
    host.call("user", &["1", "ada"]).unwrap();
    while host.migrate_some().unwrap() {}
    assert_eq!(host.advance(Duration::from_secs(1)), 10);
    let report = "ada +1; 1100 tokens, 550 phones, 1101 walked; next 1101 1100 4; closed: first:FIRST second:SECOND";
    assert_eq!(host.call("report", &[]), Ok(Reply::Text(report.into())));
    // The job that was started with the state "abc" still has its timer.
    assert_eq!(host.advance(Duration::from_hours(1)), 1);
    assert_eq!(*host.events()[0].payload, *b"3");
}

fn a_step_decides_about_its_own_job(host: &mut Host) {
    // The states that the steps get within a minute, and within the next hour.
    for (action, expected) in [
        ("delay", ["0", "1"]),
        ("restart", ["01", ""]),
        ("cancel", ["0", ""]),
    ] {
        for how in [action, &format!("{action}-done")] {
            host.call("begin", &[how]).unwrap();
            let states = [60, 3600].map(|seconds| -> String {
                host.advance(Duration::from_secs(seconds));
                let events = host.events();
                events
                    .iter()
                    .map(|event| char::from(event.payload[0]))
                    .collect()
            });
            assert_eq!(states, expected, "{how}");
            assert_eq!((host.next_timer(), host.failed_timers()), (None, vec![]));
        }
    }
}
