//! hostd's chores: `cargo xtask demo`, `box-office`, `tracker`, `test`, `compat`, `build`, `install`, `package`, `release`,
//! `plugins`, `docs`, `sim`, `nemesis`, `fuzz`, `bench`.

#![forbid(unsafe_code)]

mod bench;
mod build;
mod check;
mod compat;
mod demo;
mod docs;
mod example;
mod fuzz;
mod install;
mod nemesis;
mod package;
mod plugins;
mod release;
mod run;
mod sim;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// hostd's chores
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    chore: Chore,
}

#[derive(Subcommand)]
enum Chore {
    /// Starts three nodes, kills the leader and upgrades a plugin under load, and shows that no call fails
    Demo(demo::Options),
    /// Starts the example application in Rust on three nodes, and prints the address of its page. Needs Node.js
    BoxOffice,
    /// Starts the example application in TypeScript and React on three nodes. Needs Node.js
    Tracker,
    /// Runs the tests that need only Rust; with --long or --all the others; or one test by its name
    Test(check::Options),
    /// Checks this tree against a release: its examples, and rolling upgrades from its programs
    Compat(compat::Options),
    /// Builds hostd, hostctl (release) and the plugins
    Build,
    /// Builds hostd, hostctl (release) and the plugins, and installs them under a prefix
    Install(install::Options),
    /// Makes an archive and a Debian package with tuned programs and the plugins
    Package(package::Options),
    /// Runs one of the other steps of the release workflow. None of them publishes anything
    #[command(subcommand)]
    Release(release::Step),
    /// Builds plugins/ into target/plugins/NAME.wasm
    Plugins(plugins::Options),
    /// Builds the manual and the API reference into target/docs, as a site with search. Needs Node.js, Python and Go
    Docs(docs::Options),
    /// Simulates clusters: passes its arguments to the simulator
    Sim(sim::Options),
    /// Measures: passes its arguments to the bench
    Bench(bench::Options),
    /// Looks for inputs that break decoders, plugin upload or host calls
    Fuzz(fuzz::Options),
    /// Harms a cluster of real processes and checks what clients saw: passes its arguments to the
    /// nemesis
    Nemesis(nemesis::Options),
}

fn main() -> ExitCode {
    if let Some(code) = fuzz::as_rustc() {
        return code;
    }
    let done = match Arguments::parse().chore {
        Chore::Demo(options) => demo::run(&options),
        Chore::BoxOffice => example::run("box-office", &["ticket", "log"]),
        Chore::Tracker => example::run("tracker", &[]),
        Chore::Test(options) => check::run(&options),
        Chore::Compat(options) => compat::run(&options),
        Chore::Build => build::release(),
        Chore::Install(options) => install::run(&options),
        Chore::Package(options) => package::run(&options),
        Chore::Release(step) => release::run(&step),
        Chore::Plugins(options) => plugins::run(&options),
        Chore::Docs(options) => docs::run(&options),
        Chore::Sim(options) => sim::run(&options),
        Chore::Bench(options) => bench::run(&options),
        Chore::Fuzz(options) => fuzz::run(&options),
        Chore::Nemesis(options) => nemesis::run(&options),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    /// The first build of this program takes a minute and more. Cargo shows how far it is.
    #[test]
    fn the_first_build_is_not_silent() {
        let file = cluster_tests::workspace_root().join(".cargo/config.toml");
        let aliases = std::fs::read_to_string(file).unwrap();
        let xtask = aliases.lines().find(|line| line.starts_with("xtask = "));
        let words: Vec<&str> = xtask.unwrap().split_whitespace().collect();
        assert!(!words.contains(&"--quiet") && !words.contains(&"-q"));
    }
}
