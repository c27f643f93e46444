//! Builds plugins in other languages than Rust, with the commands from `docs/reference/plugins/other-languages.md`. The last command for
//! each language runs the golden scripts of the plugin that `hostctl plugin new` creates in Rust, in the real machine.

mod support;

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, Tool, has, workspace_root};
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
