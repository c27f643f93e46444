//! Runs the commands of the guides, and compares their output with the page.
//!
//! Each page has its own shell, which begins in a directory that has only `target/plugins`. These rules apply:
//!
//! - The commands in a block of the language `console` are typed. `$ ` begins a command, `> ` continues it, and the
//!   lines below are its output.
//! - `…` stands for any text, and alone on a line for any number of lines.
//! - `&` runs a command in the background. Its later output is shown after the output of the last command.
//! - `^C` stops a command that would never end.
//! - A block with the name of a file, such as `rust src/lib.rs`, is written to that file. If it is indented, it is
//!   inserted before the last line of the file.
//! - A block such as `diff src/lib.rs` changes that file. Its lines begin with `-`, `+` or a space, and `…` alone on a
//!   line separates its hunks. The old lines of each hunk must be in the file exactly once.
//! - Ports from 11001 on are replaced by free ones.
//!
//! A cluster needs a moment to accept a node. So commands that only show something (`LOOKS`) are repeated until they
//! print what the page shows. Commands that install or compile hostd itself are printed but not run: those that begin
//! with a word of [`NOT_TYPED`].

#[path = "pages/script.rs"]
mod script;
#[path = "pages/shell.rs"]
mod shell;

use std::io::Write as _;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{
    Artifacts, Tool, free_address, has, share_compiled, target_directory, workspace_root,
};
use script::{Step, steps};
use shell::Shell;

/// First words of commands that install or compile hostd.
const NOT_TYPED: [&str; 5] = ["apt-get", "cargo", "rustup", "sudo", "tar"];

/// A page that types one of these commands needs its tool.
const TOOLS: [(&str, Tool); 2] = [("$ curl ", Tool::CURL), ("$ redis-cli ", Tool::REDIS_CLI)];

/// Ports on the pages. The first is the default of hostd and hostctl.
const PORTS: [&str; 3] = ["11001", "11002", "11003"];

fn follow(page: &str) -> Result<()> {
    let place = target_directory().join("conformance/pages").join(page);
    // The reader begins without files of their own.
    if place.exists() {
        std::fs::remove_dir_all(&place)?;
    }
    std::fs::create_dir_all(place.join("target"))?;
    std::os::unix::fs::symlink(
        target_directory().join("plugins"),
        place.join("target/plugins"),
    )?;
    // The README shows that a node starts from nothing. The others need not compile the same plugins again.
    if page != "README.md" {
        share_compiled(&place.join("data"), &Artifacts::locate()?.hostd)?;
    }

    let mut text = std::fs::read_to_string(workspace_root().join(page))?;
    let tools = TOOLS.into_iter().filter(|(word, _)| text.contains(word));
    if !has(&tools.map(|(_, tool)| tool).collect::<Vec<_>>()) {
        return Ok(());
    }
    let mut addresses = Vec::new();
    for port in PORTS {
        let address = free_address()?;
        text = text.replace(port, &address.port().to_string());
        addresses.push(address.to_string());
    }
    let mut shell = Shell::start(&place, &addresses[0])?;
    let mut typed = 0;
    for (line, step) in steps(&text) {
        let done = match &step {
            Step::Write { file, text } => shell.write(file, text),
            Step::Change { file, diff } => shell.change(file, diff),
            Step::Type { command, .. }
                if NOT_TYPED.contains(&command.split(' ').next().unwrap_or_default()) =>
            {
                // Also shown if the test passes.
                writeln!(std::io::stderr(), "{page}:{line}: not typed: {command}")?;
                continue;
            }
            Step::Type { command, shown } => {
                typed += 1;
                shell.type_in(command, shown)
            }
        };
        done.with_context(|| format!("{page}:{line}"))?;
    }
    ensure!(typed > 0, "{page} has no commands");
    Ok(())
}

#[test]
fn first_steps() -> Result<()> {
    follow("docs/guide/1-first-steps.md")
}

#[test]
fn plugin_guide() -> Result<()> {
    follow("docs/guide/2-plugin.md")
}

#[test]
fn clients() -> Result<()> {
    follow("docs/reference/clients.md")
}

#[test]
fn redis() -> Result<()> {
    follow("docs/reference/redis.md")
}

#[test]
fn plugins() -> Result<()> {
    for plugin in [
        "kv",
        "log",
        "orset",
        "recipes",
        "secrets",
        "ticket",
        "timeseries",
    ] {
        follow(&format!("plugins/{plugin}/README.md"))?;
    }
    Ok(())
}
