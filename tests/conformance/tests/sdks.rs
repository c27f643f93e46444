//! Plugins in Go and TypeScript, from an empty directory outside of this checkout to a running cluster.

#[path = "sdks/adopt.rs"]
mod adopt;
#[path = "sdks/model.rs"]
mod model;
#[path = "sdks/probes.rs"]
mod probes;
#[path = "sdks/removed_field.rs"]
mod removed_field;
#[path = "sdks/steps.rs"]
mod steps;
mod support;
#[path = "sdks/sweep.rs"]
mod sweep;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{
    Artifacts, CHECKPOINT_TIMEOUT, Cluster, Hostctl, Signal, Tool, WAIT_TIMEOUT, free_address, has,
    target_directory, wait_for, workspace_root,
};
use hostd_testing::{Host, Reply};
use serde_json::json;
use support::{copy_sources, run, share_compiled_with_hostctl};
use tempfile::TempDir;

/// A language with an SDK.
#[derive(Clone, Copy)]
struct Sdk {
    name: &'static str,
    tool: Tool,
    /// The file with the template's code.
    source: &'static str,
    /// The commands that run the SDK's own tests. The step `lint` runs `go vet`.
    test: &'static str,
}

const GO: Sdk = Sdk {
    name: "go",
    tool: Tool::GO,
    source: "main.go",
    test: "go test -vet=off ./...",
};
const TYPESCRIPT: Sdk = Sdk {
    name: "typescript",
    tool: Tool::NODE,
    source: "src/plugin.ts",
    test: "npm install --no-save --no-audit --no-fund && npm test",
};

impl Sdk {
    fn directory(self) -> PathBuf {
        workspace_root().join("guest-sdk").join(self.name)
    }
}

/// Runs `hostctl plugin …` in a directory.
fn plugin(directory: &Path, words: &[&str]) -> Result<()> {
    let mut hostctl = Command::new(Artifacts::locate()?.hostctl);
    hostctl.arg("plugin").args(words).current_dir(directory);
    // The Rust twin shares what was compiled for the other plugins.
    hostctl.env("CARGO_TARGET_DIR", target_directory());
    run(&mut hostctl, "see docs/reference/plugins")
}

/// Makes the plugin `votes` in a directory that is named after its language.
fn template(place: &TempDir, language: &str, more: &[&str]) -> Result<PathBuf> {
    let words = ["new", language, "--name", "votes", "--lang", language];
    plugin(place.path(), &[&words, more].concat())?;
    Ok(place.path().join(language))
}

fn build(directory: &Path, place: &Path) -> Result<String> {
    let file = place.join("built.wasm").to_string_lossy().into_owned();
    plugin(directory, &["build", "--out", &file])?;
    Ok(file)
}

fn build_fixture(sdk: Sdk, name: &str, place: &Path) -> Result<String> {
    // Several tests need the same fixture, and npm cannot install into one directory twice at a time.
    static BUILT: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = sdk.directory().join("test/fixtures").join(name);
    if let Some(component) = built.get(&directory) {
        let file = place.join("built.wasm");
        std::fs::write(&file, component)?;
        return Ok(file.to_string_lossy().into_owned());
    }
    let file = build(&directory, place)?;
    built.insert(directory, std::fs::read(&file)?);
    Ok(file)
}

/// One node, which finds the code of fixtures where their build has left it.
fn cluster_for_fixtures(plugins: &[&str]) -> Result<Cluster> {
    let mut cluster = Cluster::empty(plugins)?;
    share_compiled_with_hostctl(&cluster.data())?;
    cluster.grow_to(1)?;
    Ok(cluster)
}

/// Here the node compiles a plugin of each language itself.
#[test]
fn a_running_plugin_in_rust_is_upgraded_to_its_twins_without_a_migration() -> Result<()> {
    if !has(&[GO.tool, TYPESCRIPT.tool]) {
        return Ok(());
    }
    let place = TempDir::new()?;
    let cluster = Cluster::of(1, &[])?;
    let hostctl = cluster.hostctl().timeout("2m");
    let rust = template(
        &place,
        "rust",
        &["--sdk", &workspace_root().to_string_lossy()],
    )?;
    hostctl.ok(["plugin", "install", &build(&rust, place.path())?])?;
    hostctl.call(&["visit", "home", "BY", "300"])?;
    hostctl.call(&["visit", "über/uns"])?;
    let schema = || hostctl.json(&["plugin", "schema", "votes"]);
    let in_rust = schema()?;

    for (sdk, home) in [(GO, "301"), (TYPESCRIPT, "302")] {
        let directory = template(&place, sdk.name, &[])?;
        plugin(&directory, &["build"])?;
        let file = directory.join("target/plugins/votes.wasm");
        let bytes = file.metadata()?.len();
        ensure!(
            sdk.name == "go" || bytes < 3_000_000,
            "it has {bytes} bytes"
        );
        let file = file.to_string_lossy();
        plugin(&directory, &["test", "--component", &file])?;

        // A dry run ends with 0 only if all replies and writes are the same.
        hostctl.ok(["plugin", "upgrade", &file, "--dry-run"])?;
        let said = hostctl.ok(["plugin", "upgrade", &file])?;
        ensure!(!said.contains("migrat"), "{said}");
        let now = schema()?;
        ensure!(now["tables"] == in_rust["tables"], "{now}");
        ensure!(hostctl.call(&["visit", "home"])? == home);
        let top = hostctl.json(&["call", "top"])?.to_string();
        ensure!(
            top == format!(r#"[["home",{home}],["über/uns",1]]"#),
            "{top}"
        );
    }
    Ok(())
}

/// The chain is `caller` in Rust, `features` in Go, `stress` in TypeScript, and `orders` in Rust.
#[test]
fn nested_calls_pass_records_and_failures_through_all_languages() -> Result<()> {
    if !has(&[GO.tool, TYPESCRIPT.tool]) {
        return Ok(());
    }
    let cluster = cluster_for_fixtures(&["orders"])?;
    let hostctl = cluster.hostctl().timeout("2m");
    for (sdk, name) in [(TYPESCRIPT, "stress"), (GO, "features")] {
        let file = build_fixture(sdk, name, cluster.directory())?;
        hostctl.ok(["plugin", "install", &file])?;
    }
    // Tests choose the callees of this fixture by exchanging names in its bytes.
    let mut caller = std::fs::read(Artifacts::locate()?.plugin("caller")?)?;
    for start in 0..caller.len() {
        if caller[start..].starts_with(b"relay-a.look") {
            caller[start..][..12].copy_from_slice(b"features.run");
        }
    }
    let file = cluster.directory().join("caller.wasm");
    std::fs::write(&file, caller)?;
    hostctl.ok(["plugin", "install", &file.to_string_lossy()])?;

    let draft = |total: u32| json!({"customer": "ada", "total": total, "email": "a@example.com"});
    let place = |step: &str, total: u32| {
        let draft = draft(total).to_string();
        let call = ["-o", "json", "call", "relay-x.run"];
        hostctl.run(call.iter().chain(&[step, "features.run", "[", &draft, "]"]))
    };
    let reply = |step, total| -> Result<serde_json::Value> {
        Ok(serde_json::from_str(&place(step, total)?.ok()?)?)
    };
    let callers = ["plugin:features", "plugin:relay-x"];
    let placed = |id: u64| json!([{"id": id, "draft": draft(5), "callers": callers}]);

    assert_eq!(reply("call", 5)?, placed(1));
    assert_eq!(reply("try", 0)?, json!(["!free"]));
    assert_eq!(reply("try", 13)?, json!(["!trapped"]));
    for (total, message) in [(0, "nothing is free"), (13, "the plugin panicked")] {
        let output = place("call", total)?;
        ensure!(output.stderr.contains(message), "{}", output.stderr);
    }
    // The orders of the calls that failed are gone, and the plugin that trapped runs again.
    assert_eq!(reply("call", 5)?, placed(2));
    Ok(())
}

/// Runs a script on a fixture in Rust, and on the fixture of each other language that has twins of its commands.
fn all_languages_pass(fixture: &str, twin: &str, script: &str) -> Result<()> {
    let source = format!("tests/fixtures/{fixture}");
    let passes = |file: &str| {
        plugin(
            workspace_root(),
            &["test", &source, script, "--component", file],
        )
    };
    passes(&Artifacts::locate()?.plugin(fixture)?.to_string_lossy())?;
    for sdk in [GO, TYPESCRIPT].into_iter().filter(|sdk| has(&[sdk.tool])) {
        let place = TempDir::new()?;
        passes(&build_fixture(sdk, twin, place.path())?).context(sdk.name)?;
    }
    Ok(())
}

#[test]
fn statuses_rejections_and_nullable_fields_are_the_same_in_all_languages() -> Result<()> {
    all_languages_pass(
        "exact",
        "tariff",
        "tests/fixtures/exact/tests/scripts/answers_are_exact.script",
    )
}

#[test]
fn routes_schedules_zones_and_limits_are_the_same_in_all_languages() -> Result<()> {
    all_languages_pass("web", "stress", "tests/conformance/web.script")
}

#[test]
fn declared_queries_are_the_same_in_all_languages() -> Result<()> {
    all_languages_pass(
        "forum",
        "forum",
        "tests/fixtures/forum/tests/scripts/all_languages_agree.script",
    )
}

#[test]
fn ownership_checks_find_the_same_in_all_languages() -> Result<()> {
    all_languages_pass(
        "owned",
        "accounts",
        "tests/fixtures/owned/tests/scripts/all_languages_agree.script",
    )
}

#[test]
fn the_grpc_example_serves_a_log_over_a_failover() -> Result<()> {
    if !has(&[GO.tool]) {
        return Ok(());
    }
    // Compiled first, so that the leader is still the same when the tests run.
    let place = TempDir::new()?;
    let (mut go, program) = (Command::new("go"), place.path().join("tests"));
    go.args(["test", "-c", "-vet=off", "-o"]).arg(&program);
    // As in the step `lint`, which then finds gRPC in Go's cache. Optimising would take twice as long.
    go.args(["-gcflags=all=-N -l -dwarf=false", "-gcflags=std="]);
    run(
        go.current_dir(workspace_root().join("examples/grpc")),
        "the example does not compile",
    )?;

    let mut cluster = Cluster::of(3, &["log"])?;
    let leader = cluster.wait_leader()?;
    let leader = cluster.node(leader)?.process_id().context("no process")?;
    let mut tests = Command::new(program);
    tests.env_clear().arg("-test.v");
    tests.env("HOSTCTL_SERVER", cluster.addresses().join(","));
    tests.env("HOSTCTL_PKI", cluster.pki());
    tests.env("HOSTD_TEST_LEADER_PID", leader.to_string());
    run(&mut tests, "see examples/grpc")
}

/// The comment at the end of a line of `mistakes` names the command that stops there, or what the build warns of.
#[test]
fn endless_loops_traps_and_early_clocks_are_shown_with_their_lines() -> Result<()> {
    if !has(&[Tool::GO, Tool::NODE]) {
        return Ok(());
    }
    let place = TempDir::new()?;
    for (language, file) in [
        ("rust", "src/lib.rs"),
        ("go", GO.source),
        ("typescript", TYPESCRIPT.source),
    ] {
        let sdk = ["--sdk", workspace_root().to_str().unwrap_or_default()];
        let directory = template(
            &place,
            language,
            if language == "rust" { &sdk } else { &[] },
        )?;
        let mistakes = workspace_root().join("tests/conformance/mistakes");
        let code = std::fs::read_to_string(mistakes.join(file.trim_start_matches("src/")))?;
        std::fs::write(directory.join(file), &code)?;
        let run = |words: &[&str]| -> Result<String> {
            let mut hostctl = Command::new(Artifacts::locate()?.hostctl);
            hostctl.arg("plugin").args(words).current_dir(&directory);
            let output = hostctl
                .env("CARGO_TARGET_DIR", target_directory())
                .output()?;
            Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
        };
        let mut built = run(&["build", "--out", "votes.wasm"])?;
        // Some mistakes fail the build, so the others need one without them.
        let end =
            "void table;\nexport default plugin({ commands: { spin, poll, recurse, hoard } });";
        let others = match code.split_once("const Size = ") {
            Some((start, _)) => format!("{start}{end}"),
            None => code.replace("polls++", "_ = polls"),
        };
        if others != code {
            ensure!(!directory.join("votes.wasm").exists(), "{built}");
            std::fs::write(directory.join(file), others)?;
            built += &run(&["build", "--out", "votes.wasm"])?;
        }
        for (number, line) in (1..).zip(code.lines()) {
            let Some((_, name)) = line.rsplit_once(" // ") else {
                let is_blamed = built.contains(&format!("{file}:{number}:"));
                ensure!(!is_blamed, "{file}:{number} is right:\n{built}");
                continue;
            };
            let is_warning = !["spin", "poll", "recurse", "hoard"].contains(&name);
            let said = if is_warning {
                built.clone()
            } else {
                let call = if name == "spin" { "spin 10" } else { name };
                let script = directory.join("tests/scripts/mistake.script");
                std::fs::write(script, format!("> {call}\n---\n"))?;
                run(&["test", "--component", "votes.wasm", ".", "mistake"])?
            };
            let first = said
                .lines()
                .find(|it| it.contains(&format!("{file}:{number}")));
            ensure!(first.is_some(), "{name} is not at {file}:{number}:\n{said}");
        }
    }
    Ok(())
}

#[test]
fn typescript_throws_before_the_stack_ends() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    let place = TempDir::new()?;
    let component = build_fixture(TYPESCRIPT, "stress", place.path())?;
    let mut cluster = Cluster::empty(&[])?;
    share_compiled_with_hostctl(&cluster.data())?;
    let launch = cluster.launch(1)?;
    cluster.start(launch)?;
    let hostctl = cluster.hostctl().timeout("2m");
    hostctl.ok(["plugin", "install", &component])?;
    let reply = hostctl.call(&["descend"])?;
    let is_deep = |levels: &str| levels.parse().is_ok_and(|it: u32| it >= 2000);
    ensure!(reply.split_whitespace().all(is_deep), "{reply}");
    hostctl.run(["call", "abandon"])?.refused(6, "trapped")?;
    let abandoned = hostctl.ok(["plugin", "logs", "stress"])?;
    let overflow = "RangeError: Maximum call stack size exceeded";
    ensure!(abandoned.contains(overflow), "{abandoned}");
    Ok(())
}

#[test]
fn the_fixture_work_has_the_limits_of_the_typescript_template() {
    let [template, fixture] = [
        include_str!("../../../hostctl/templates/typescript/plugin.ts.in"),
        include_str!("../../../guest-sdk/typescript/test/fixtures/work/src/plugin.ts"),
    ]
    .map(|source| source.lines().find(|line| line.contains("limits: {")));
    assert_eq!(template, fixture);
}

#[test]
fn globals_and_packages_answer_as_in_node() -> Result<()> {
    if !has(&[TYPESCRIPT.tool]) {
        return Ok(());
    }
    let script = r#"npm ci --ignore-scripts --no-audit --no-fund && node run.mjs "$0" && node language.mjs "$0""#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(Artifacts::locate()?.hostctl);
    shell.current_dir(TYPESCRIPT.directory().join("test/differential"));
    run(&mut shell, "see docs/reference/plugins/javascript.md")
}

fn a_slow_query_fails_the_build_at_its_line(sdk: Sdk) -> Result<()> {
    let place = TempDir::new()?;
    let project = template(&place, sdk.name, &[])?;
    let fixture = sdk.directory().join("test/fixtures/forum").join(sdk.source);
    let code = std::fs::read_to_string(fixture)?;
    let hostctl = |words: &[&str], code: &str| {
        std::fs::write(project.join(sdk.source), code)?;
        let mut command = Command::new(Artifacts::locate()?.hostctl);
        let output = command
            .arg("plugin")
            .args(words)
            .current_dir(&project)
            .output()?;
        let said = String::from_utf8([output.stdout, output.stderr].concat())?;
        anyhow::Ok((output.status.success(), said))
    };
    let (_, plan) = hostctl(&["explain", ".", "open"], &code)?;
    ensure!(plan.contains("read posts p by by_open"), "{plan}");

    let line = code.lines().position(|line| line.contains("where p.open"));
    let source = format!("{}:{}", sdk.source, 1 + line.context("the query is gone")?);
    let (is_built, said) = hostctl(
        &["build"],
        &code.replace("where p.open", "where p.score = 1"),
    )?;
    let advises = said.contains(&source) && said.contains("Add an index on (score)");
    ensure!(!is_built && advises, "{said}");

    share_compiled_with_hostctl(&project.join("target/hostd-dev"))?;
    let (log, mut dev) = (
        place.path().join("dev.log"),
        Command::new(Artifacts::locate()?.hostd),
    );
    dev.args(["dev", "--plugin", ".", "-a", &free_address()?.to_string()]);
    let mut dev = dev
        .current_dir(&project)
        .stdout(std::fs::File::create(&log)?)
        .spawn()?;
    let said = || std::fs::read_to_string(&log).unwrap_or_default();
    let named = wait_for(&source, WAIT_TIMEOUT, || said().contains(&source));
    Signal::Term.send(dev.id())?;
    dev.wait()?;
    named.map(drop).context(said())
}

fn unit_tests_pass(sdk: Sdk) -> Result<()> {
    // A copy, because the linters install packages in the checkout at the same time.
    let place = TempDir::new()?;
    let own = format!("guest-sdk/{}", sdk.name);
    for part in [&own, "host/core/schema"] {
        copy_sources(&workspace_root().join(part), &place.path().join(part))?;
    }
    let mut shell = Command::new("sh");
    shell
        .args(["-c", sdk.test])
        .current_dir(place.path().join(own));
    run(&mut shell, "a unit test fails")
}

fn examples_and_fixtures_pass_their_scripts(sdk: Sdk) -> Result<()> {
    let mut tested = 0;
    // The commands of fixtures break invariants on purpose.
    let only_scripts = &["test", "--no-fuzz"][..];
    for (parent, words) in [("test/fixtures", only_scripts), ("examples", &["test"])] {
        for entry in sdk.directory().join(parent).read_dir()? {
            let directory = entry?.path();
            if directory.join("tests/scripts").is_dir() {
                let mut hostctl = Command::new(Artifacts::locate()?.hostctl);
                let output = hostctl
                    .arg("plugin")
                    .args(words)
                    .current_dir(&directory)
                    .output()?;
                let said = String::from_utf8([output.stdout, output.stderr].concat())?;
                ensure!(output.status.success(), "{}:\n{said}", directory.display());
                // A caller does not get the message of a crash, so scripts name it in a comment.
                for script in directory.join("tests/scripts").read_dir()? {
                    let script = std::fs::read_to_string(script?.path()).unwrap_or_default();
                    for line in script.lines().filter_map(|it| it.strip_prefix("# log: ")) {
                        ensure!(said.contains(line), "the log lacks {line}:\n{said}");
                    }
                }
                tested += 1;
            }
        }
    }
    ensure!(tested >= 2, "only {tested} plugins have scripts");
    Ok(())
}

/// Calls, rows and replies take another way if they do not fit into the shared buffer, whose areas have 4 KiB.
fn values_pass_on_both_sides_of_the_shared_buffers_size(sdk: Sdk) -> Result<()> {
    let place = TempDir::new()?;
    let mut host = Host::new(&std::fs::read(build_fixture(sdk, "stress", place.path())?)?);
    for size in (4060..4110).chain([1, 70_000]) {
        let text: String = ('a'..='z').cycle().take(size).collect();
        let reply = host.call("keep", &[&text]);
        ensure!(reply == Ok(Reply::Text(text + ".")), "{size}: {reply:?}");
    }
    let rejection = host.call("keep", &["!"]).unwrap_err();
    assert_eq!(rejection.message, "500 frames");
    Ok(())
}

/// Moves a message of the template to another package of a new workspace. Returns the file that has it then.
fn share_message(sdk: Sdk, workspace: &Path) -> Result<PathBuf> {
    let (before, import, files) = if sdk.name == GO.name {
        let files = [
            ("go.work", "go 1.27\nuse ./go\nuse ./shared\n"),
            ("shared/go.mod", "module plugins.local/shared\ngo 1.27\n"),
            (
                "shared/text.go",
                "package shared\nconst Text = \"nobody visited\"\n",
            ),
        ];
        ("import (", "import \"plugins.local/shared\"", files)
    } else {
        let files = [
            (
                "package.json",
                r#"{"workspaces": ["typescript", "shared"]}"#,
            ),
            (
                "shared/package.json",
                r#"{"name": "shared", "version": "1.0.0", "main": "text.ts"}"#,
            ),
            (
                "shared/text.ts",
                "export const Text = \"nobody visited\";\n",
            ),
        ];
        // The dependency, and a byte order mark as editors on Windows write it.
        let manifest = workspace.join("typescript/package.json");
        let text = std::fs::read_to_string(&manifest)?
            .replace("\"@hostd/sdk\"", "\"shared\": \"1.0.0\", \"@hostd/sdk\"");
        std::fs::write(manifest, format!("\u{feff}{text}"))?;
        ("import {", "import * as shared from \"shared\";", files)
    };
    std::fs::create_dir(workspace.join("shared"))?;
    for (file, text) in files {
        std::fs::write(workspace.join(file), text)?;
    }
    let source = workspace.join(sdk.name).join(sdk.source);
    let code = std::fs::read_to_string(&source)?
        .replacen(before, &format!("{import}\n{before}"), 1)
        .replace("\"nobody visited this page\"", "shared.Text");
    std::fs::write(source, code)?;
    Ok(workspace.join(files[2].0))
}

/// The edit is in shared code, and the output goes to a file among the plugin's sources.
fn hostd_dev_takes_up_an_edit(sdk: Sdk) -> Result<()> {
    let (place, artifacts) = (TempDir::new()?, Artifacts::locate()?);
    let directory = template(&place, sdk.name, &[])?;
    share_compiled_with_hostctl(&directory.join("target/hostd-dev"))?;
    let address = free_address()?.to_string();
    let mut dev = Command::new(&artifacts.hostd);
    dev.args(["dev", "--plugin", ".", "-a", &address]);
    let (file, log) = (share_message(sdk, place.path())?, directory.join("dev.log"));
    let mut dev = dev
        .current_dir(&directory)
        .stdout(std::fs::File::create(&log)?)
        .spawn()?;
    let pki = directory.join("target/hostd-dev/pki");
    let hostctl = Hostctl::new(&artifacts.hostctl, vec![address], &pki);
    let is_refused_with = |text: &str| {
        let said = || hostctl.run(["call", "forget", "home"]);
        wait_for(text, WAIT_TIMEOUT, || {
            said().is_ok_and(|said| said.stderr.contains(text))
        })
    };
    let edited = is_refused_with("nobody visited").and_then(|_| {
        let code = std::fs::read_to_string(&file)?;
        // In one step: if hostd saw the file while it is empty, it would build once more.
        let edited = tempfile::NamedTempFile::new()?;
        std::fs::write(&edited, code.replace("nobody visited", "no one has seen"))?;
        edited.persist(file)?;
        is_refused_with("no one has seen")
    });
    Signal::Term.send(dev.id())?;
    dev.wait()?;
    let log = std::fs::read_to_string(log)?;
    ensure!(log.matches("building ").count() == 2, "{log}");
    println!("the edit was live after {:?}", edited.context(log)?);
    Ok(())
}

/// `say` logs its text in each way that the language has. Each of these statements must be the source of one line.
fn logs_have_their_source_lines(sdk: Sdk, hostctl: &Hostctl) -> Result<()> {
    let (file, statement_end) = match sdk.name {
        "go" => ("web.go", "args.Text)"),
        _ => ("src/web.ts", "args.text)"),
    };
    let code = std::fs::read_to_string(sdk.directory().join("test/fixtures/stress").join(file))?;
    let statements = (1..)
        .zip(code.lines())
        .filter(|(_, line)| line.contains(statement_end));
    let expected: Vec<_> = statements
        .map(|(number, _)| json!(format!("{file}:{number}")))
        .collect();
    ensure!(!expected.is_empty(), "{file} does not log");

    hostctl.call(&["say", "hello"])?;
    let mut sources = Vec::new();
    for line in hostctl
        .ok(["-o", "json", "plugin", "logs", "stress"])?
        .lines()
    {
        let line: serde_json::Value = serde_json::from_str(line)?;
        if line["message"] == "hello" {
            sources.push(line["source"].clone());
        }
    }
    assert_eq!(sources, expected);
    Ok(())
}

/// `churn` stores what the language's clock, random numbers, maps and garbage give it. One node applies all calls without a
/// break, one is killed between checkpoints, and one gets a snapshot. `HOSTD_TEST_CALLS` sets the number of calls.
fn all_nodes_compute_the_same(sdk: Sdk) -> Result<()> {
    let calls =
        std::env::var("HOSTD_TEST_CALLS").map_or(Ok(24_000), |calls| calls.parse::<u64>())?;
    let mut cluster = cluster_for_fixtures(&["kv"])?;
    let file = build_fixture(sdk, "stress", cluster.directory())?;
    cluster
        .hostctl()
        .timeout("2m")
        .ok(["plugin", "install", &file])?;
    logs_have_their_source_lines(sdk, &cluster.hostctl().timeout("2m"))?;
    // The others find the compiled code in the cache that they share.
    cluster.grow_to(3)?;
    let churn = |cluster: &Cluster| {
        let count = (calls / 4).to_string();
        let words = ["bench", "churn", "--in-flight", "200", "--count", &count];
        cluster.hostctl().timeout("2m").ok(words)
    };

    churn(&cluster)?;
    let failed = cluster.hostctl().timeout("40s").run(["call", "fail"])?;
    failed.refused(6, "trapped")?;
    let message = cluster
        .hostctl()
        .ok(["plugin", "logs", "stress", "--level", "error"])?;
    let place = message.split_once(sdk.source.trim_start_matches("src/"));
    let line = place.and_then(|(_, rest)| rest.strip_prefix(':')?.chars().next());
    ensure!(
        line.is_some_and(|digit| digit.is_ascii_digit()),
        "no file and line: {message}"
    );
    churn(&cluster)?;
    let restarted = cluster.follower()?;
    cluster.node(restarted)?.kill()?;
    cluster.restart(restarted)?;
    churn(&cluster)?;
    cluster.compare_digests()?;

    cluster.fill_log()?;
    cluster.make_checkpoint()?;
    cluster.wait_status_for(CHECKPOINT_TIMEOUT, "a purged log", |rows| {
        rows.iter().all(|row| row.first_log > 2)
    })?;

    cluster.start(cluster.launch_joining(4)?)?;
    cluster.wait_voters(4)?;
    ensure!(cluster.node(4)?.log_since_start().contains("snapshot"));
    churn(&cluster)?;
    let (_, digest) = cluster.compare_digests()?;
    let counted = cluster.hostctl().call(&["calls"])?;
    ensure!(
        counted == (calls / 4 * 4).to_string(),
        "{counted} calls have run"
    );
    println!("{counted} calls, and all nodes have the digest {digest}");
    Ok(())
}

macro_rules! for_each_sdk {
    ($($test:ident),*) => {
        for_each_sdk!(@ go GO $($test)*);
        for_each_sdk!(@ typescript TYPESCRIPT $($test)*);
    };
    (@ $module:ident $sdk:ident $($test:ident)*) => {
        mod $module {
            use super::*;
            $(#[test]
            fn $test() -> Result<()> {
                if !has(&[$sdk.tool]) {
                    return Ok(());
                }
                super::$test($sdk).context($sdk.name)
            })*
        }
    };
}

for_each_sdk!(
    unit_tests_pass,
    a_slow_query_fails_the_build_at_its_line,
    examples_and_fixtures_pass_their_scripts,
    values_pass_on_both_sides_of_the_shared_buffers_size,
    hostd_dev_takes_up_an_edit,
    all_nodes_compute_the_same
);
