//! Nodes and hostctl compile plugins in child processes. Whatever happens to those, the cluster goes on.

mod shapes;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Cluster, Signal, WAIT_TIMEOUT, wait_for};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::SeedableRng as _;

use crate::live_plugins::{file_ok, fixture, plugin, slow_to_compile};
use crate::support::{Load, story, story_with};

/// The most memory that a node may have after any of these files.
const MEMORY_KIB_MAX: u64 = 400 << 10;

fn write(cluster: &Cluster, name: &str, content: &[u8]) -> Result<PathBuf> {
    let file = cluster.directory().join(format!("{name}.wasm"));
    fs::write(&file, content)?;
    Ok(file)
}

/// The plugin `tally` in a file that takes seconds to compile.
fn slow_tally(cluster: &Cluster) -> Result<PathBuf> {
    let tally = fs::read(fixture("tally")?)?;
    write(cluster, "slow", &slow_to_compile(cluster, &tally))
}

/// Begins to install a file through node 1.
fn begin_install(cluster: &Cluster, file: &Path) -> Result<Child> {
    let hostctl = cluster.hostctl_at(1)?.timeout("2m");
    let mut command = hostctl.command(["plugin", "install"]);
    command.arg(file).stdout(Stdio::piped());
    Ok(command.stderr(Stdio::piped()).spawn()?)
}

/// Waits until a node compiles, and returns the id of that process.
fn compiler_of(cluster: &mut Cluster, id: u64) -> Result<u32> {
    let node = cluster.node(id)?.process_id().context("it does not run")?;
    let mut found = None;
    wait_for("a compiler starts", WAIT_TIMEOUT, || {
        let threads = fs::read_dir(format!("/proc/{node}/task")).into_iter();
        let mut children = (threads.flatten().flatten())
            .filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
        found = children.find_map(|ids| ids.split_whitespace().next()?.parse().ok());
        // Before that name, the process still shares its memory with the node.
        found.is_some_and(|id: u32| {
            fs::read_to_string(format!("/proc/{id}/comm")).is_ok_and(|name| name == "worker\n")
        })
    })?;
    found.context("no compiler")
}

fn wait_ended(process: u32) -> Result<()> {
    let stat = format!("/proc/{process}/stat");
    wait_for("the compiler ends", WAIT_TIMEOUT, || {
        !fs::read_to_string(&stat).is_ok_and(|it| !it.contains(") Z "))
    })
    .map(drop)
}

fn ensure_small(cluster: &Cluster) -> Result<()> {
    for node in cluster.nodes() {
        let peak = node.peak_memory_kib()?;
        ensure!(peak < MEMORY_KIB_MAX, "a node had {peak} KiB");
    }
    Ok(())
}

#[test]
fn generated_components_are_installed_or_refused_with_a_cause() {
    let seed = std::env::var("HOSTD_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    story_with(&["ticket"], 1, |cluster| {
        let ticket = fs::read(fixture("ticket")?)?;
        let (mut random, mut installed, mut refused) = (SplitMix64::seed_from_u64(seed), 0, 0);
        for (number, (name, addition)) in (1..).zip(shapes::generate(&mut random)) {
            let file = write(cluster, "generated", &[&ticket[..], &addition].concat())?;
            let answer = plugin(cluster, &["upgrade", &file.to_string_lossy()])?;
            println!("seed {seed}, {name}: {}{}", answer.stdout, answer.stderr);
            if answer.code == Some(0) {
                installed += 1;
            } else {
                let cause = answer.refused(3, "invalid_argument")?;
                let causes = ["the compiler ", "more than a plugin may have"];
                ensure!(causes.iter().any(|it| cause.contains(it)), "{cause}");
                refused += 1;
            }
            ensure!(cluster.hostctl().call(&["ticket"])? == number.to_string());
        }
        ensure!(installed >= 10 && refused >= 1, "{installed}, {refused}");
        ensure_small(cluster)
    });
}

#[test]
fn a_component_that_needs_gigabytes_is_refused_by_nodes_and_by_hostctl() {
    story(3, |cluster| {
        let load = Load::start(cluster)?;
        let component = [fs::read(fixture("tally")?)?, shapes::elements(1_000_000)].concat();
        let file = write(cluster, "elements", &component)?;
        for verb in ["check", "install"] {
            let answer = plugin(cluster, &[verb, &file.to_string_lossy()])?;
            let said = format!("{}{}", answer.stdout, answer.stderr);
            let has_cause = said.contains("the compiler needed more than");
            ensure!(answer.code == Some(3) && has_cause, "{answer:?}");
        }
        ensure_small(cluster)?;
        load.stop()?.check(cluster)
    });
}

#[test]
fn a_file_beyond_the_limits_keeps_only_a_new_node_from_starting() {
    story_with(&["ticket"], 1, |cluster| {
        let component = [fs::read(fixture("tally")?)?, shapes::elements(1_000_000)].concat();
        let file = write(cluster, "elements", &component)?;
        let mut launch = cluster.launch_joining(2)?;
        launch.plugins.push(file.clone());
        let new = cluster.spawn(launch)?;
        ensure!(new.wait_exit(WAIT_TIMEOUT)? == Some(2));
        ensure!(new.log_since_start().contains("the compiler needed more"));
        cluster.forget(2);

        let node = cluster.node(1)?;
        node.stop(WAIT_TIMEOUT)?;
        node.launch.plugins.push(file);
        cluster.restart(1)?;
        let log = cluster.node(1)?.log_since_start();
        ensure!(log.contains("the compiler needed more"), "{log}");
        ensure!(cluster.hostctl().call(&["ticket"])? == "1");
        Ok(())
    });
}

#[test]
fn a_program_that_ignores_sigchld_compiles_and_one_that_cannot_start_itself_says_so() {
    story_with(&[], 0, |cluster| {
        let mut check = Command::new("env");
        check
            .arg("--ignore-signal=CHLD")
            .arg(&cluster.artifacts.hostctl);
        check.args(["plugin", "check"]).arg(fixture("ticket")?);
        let output = check.env("XDG_CACHE_HOME", cluster.directory()).output()?;
        ensure!(output.status.success(), "{output:?}");

        let copy = cluster.directory().join("copy-of-hostd");
        // Not `fs::copy`: a process that another test starts meanwhile would keep the file open for writing.
        let copied = Command::new("cp")
            .arg(&cluster.artifacts.hostd)
            .arg(&copy)
            .status()?;
        ensure!(copied.success());
        cluster.artifacts.hostd.clone_from(&copy);
        cluster.grow_to(1)?;
        fs::set_permissions(&copy, fs::Permissions::from_mode(0o644))?;
        let answer = plugin(cluster, &["install", &fixture("ticket")?.to_string_lossy()])?;
        let cause = answer.refused(3, "invalid_argument")?;
        ensure!(cause.contains("cannot run as a child process"), "{cause}");
        Ok(())
    });
}

#[test]
fn a_crash_of_any_nodes_compiler_refuses_the_file_until_it_is_tried_again() {
    story(3, |cluster| {
        let (load, file) = (Load::start(cluster)?, slow_tally(cluster)?);
        let install = begin_install(cluster, &file)?;
        let compiler = compiler_of(cluster, 1)?;
        Signal::Kill.send(compiler)?;
        let output = install.wait_with_output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        let has_cause = said.contains("the compiler ended with signal: 9");
        ensure!(output.status.code() == Some(3) && has_cause, "{output:?}");
        ensure!(file_ok(cluster, "install", &file)? == "installed: tally 1.0.0");
        load.stop()?.check(cluster)
    });
}

#[test]
fn an_endless_compilation_holds_up_no_rollback_no_other_file_and_no_stop() {
    story_with(&[], 1, |cluster| {
        file_ok(cluster, "install", &fixture("ticket")?)?;
        file_ok(cluster, "upgrade", &fixture("ticket-next")?)?;
        // The node then has to load the first version again.
        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        cluster.restart(1)?;
        let file = slow_tally(cluster)?;
        let freeze = |cluster: &mut Cluster| {
            let install = begin_install(cluster, &file)?;
            let compiler = compiler_of(cluster, 1)?;
            Signal::Stop.send(compiler)?;
            anyhow::Ok((install, compiler))
        };

        let (mut install, compiler) = freeze(cluster)?;
        plugin(cluster, &["rollback", "ticket", "--allow-breaking"])?.ok()?;
        install.kill()?;
        install.wait()?;
        let told = file_ok(cluster, "install", &fixture("tally")?)?;
        ensure!(told == "installed: tally 1.0.0", "{told}");
        wait_ended(compiler)?;

        plugin(cluster, &["remove", "tally", "--purge"])?.ok()?;
        let (mut install, compiler) = freeze(cluster)?;
        cluster.node(1)?.stop(WAIT_TIMEOUT)?;
        install.kill()?;
        install.wait()?;
        wait_ended(compiler)
    });
}

#[test]
fn a_node_that_cannot_compile_an_installed_plugin_stops_and_loses_nothing() {
    story_with(&[], 0, |cluster| {
        // A directory of its own, so that the test can empty it.
        let compiled = cluster.data().join("compiled");
        fs::create_dir_all(&compiled)?;
        cluster.grow_to(1)?;
        file_ok(cluster, "install", &slow_tally(cluster)?)?;
        ensure!(cluster.hostctl().call(&["count", "a", "1"])? == "1");
        cluster.node(1)?.kill()?;
        fs::remove_dir_all(&compiled)?;
        fs::create_dir(&compiled)?;

        // A compiler does not outlive a node that is killed.
        cluster.node(1)?.spawn()?;
        let compiler = compiler_of(cluster, 1)?;
        cluster.node(1)?.kill()?;
        wait_ended(compiler)?;

        cluster.node(1)?.spawn()?;
        Signal::Kill.send(compiler_of(cluster, 1)?)?;
        let node = cluster.node(1)?;
        let (code, log) = (node.wait_exit(WAIT_TIMEOUT)?, node.log_since_start());
        let has_cause = log.contains("cannot compile a plugin that the cluster has accepted");
        ensure!(code == Some(1) && has_cause, "{code:?}: {log}");
        cluster.restart(1)?;
        ensure!(cluster.hostctl().call(&["count", "a", "1"])? == "2");
        Ok(())
    });
}
