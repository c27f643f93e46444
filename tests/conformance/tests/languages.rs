//! Builds plugins in other languages than Rust, with the commands from `docs/reference/plugins/other-languages.md`. The last command for
//! each language runs the golden scripts of the plugin that `hostctl plugin new` creates in Rust, in the real machine.
//!
//! The plugin in Rust without the SDK, and its script, are the blocks of `docs/reference/plugins/wasip2.md`.

mod support;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Tool, has, skip, workspace_root};
use support::{empty_directory, run};

/// The commands in the page's section about a language.
fn commands(language: &str) -> Result<String> {
    let page = std::fs::read_to_string(
        workspace_root().join("docs/reference/plugins/other-languages.md"),
    )?;
    let part = page
        .split("\n## ")
        .find_map(|part| part.strip_prefix(language)?.strip_prefix('\n'))
        .with_context(|| format!("the page has no section about {language}"))?;
    let blocks = part.split("\n```sh\n").skip(1);
    let commands: String = blocks
        .filter_map(|block| Some(block.split_once("\n```")?.0.to_owned() + "\n"))
        .collect();
    ensure!(
        commands.contains("hostctl plugin test"),
        "the page does not test the plugin in {language}"
    );
    Ok(commands)
}

/// Copies the files of a directory, without the results of builds.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in from.read_dir()? {
        let entry = entry?;
        if std::fs::metadata(entry.path())?.is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

fn passes_the_scripts(language: &str, directory: &str) -> Result<()> {
    let examples = workspace_root().join("plugins/other-languages");
    let place = empty_directory(&format!("languages/{directory}"))?;
    for part in [directory, "tests/scripts"] {
        copy_files(&examples.join(part), &place.join(part))?;
    }

    let mut shell = Command::new("bash");
    shell
        .args(["-euxc", &commands(language)?])
        .current_dir(place.join(directory))
        .env("PATH", Artifacts::locate()?.search_path());
    run(
        &mut shell,
        "docs/reference/plugins/other-languages.md says what has to be installed",
    )
}

#[test]
fn c() -> Result<()> {
    if !has(&[Tool::CLANG]) {
        return Ok(());
    }
    passes_the_scripts("C", "c")
}

#[test]
fn javascript() -> Result<()> {
    if !has(&[Tool::NODE]) {
        return Ok(());
    }
    passes_the_scripts("JavaScript", "javascript")
}

#[test]
fn python() -> Result<()> {
    if !has(&[Tool::PYTHON]) {
        return Ok(());
    }
    passes_the_scripts("Python", "python")
}

/// Whether rustc has the standard library of a target.
fn has_target(target: &str) -> Result<bool> {
    let mut rustc = Command::new("rustc");
    rustc.args(["--print=target-libdir", "--target", target]);
    let directory = String::from_utf8(rustc.output()?.stdout)?;
    Ok(Path::new(directory.trim_end()).is_dir())
}

#[test]
fn rust_for_wasip2() -> Result<()> {
    const PAGE: &str = "docs/reference/plugins/wasip2.md";
    // Not a `Tool`: the target is a download from rustup's servers, which CI may not reach.
    if !has_target("wasm32-wasip2")? {
        skip(
            "Rust lacks the target wasm32-wasip2 (to install it: rustup target add wasm32-wasip2)",
        );
        return Ok(());
    }
    let page = std::fs::read_to_string(workspace_root().join(PAGE))?;
    let block = |language: &str| {
        page.split_once(&format!("\n```{language}\n"))
            .and_then(|(_, rest)| Some(rest.split_once("```")?.0))
            .with_context(|| format!("{PAGE} has no block of {language}"))
    };
    let place = empty_directory("languages/wasip2")?;
    for directory in ["src", "tests/scripts"] {
        std::fs::create_dir_all(place.join(directory))?;
    }
    for (file, language) in [
        ("Cargo.toml", "toml"),
        ("src/lib.rs", "rust"),
        ("tests/scripts/roll.script", "text"),
    ] {
        std::fs::write(place.join(file), block(language)?)?;
    }

    let mut shell = Command::new("bash");
    shell
        .args(["-euxc", block("sh")?])
        .current_dir(&place)
        .env("CARGO_TARGET_DIR", place.join("target"))
        .env("PATH", Artifacts::locate()?.search_path());
    run(&mut shell, &format!("see {PAGE}"))
}
