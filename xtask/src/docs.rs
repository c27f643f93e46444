//! The manual as one static site, with search and the API reference of each language. `xtask/site` has the generators'
//! versions and settings, and collects the pages.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Result, ensure};
use cluster_tests::{Tool, has, target_directory, workspace_root};

use crate::{build::Build, run};

/// What the site needs besides Rust and git.
pub(crate) const TOOLS: [Tool; 3] = [Tool::NODE, Tool::PYTHON, Tool::GO];

const CRATES: [&str; 4] = ["hostd-sdk", "hostd-testing", "hostd-client", "hostd"];

/// Each package's folder in the site, its folder in the repository, and the modules that it exports.
const TYPESCRIPT_PACKAGES: [(&str, &str, &[&str]); 2] = [
    ("typescript-sdk", "guest-sdk/typescript", &["index"]),
    (
        "typescript-client",
        "client/typescript",
        &["node", "browser", "react", "typed"],
    ),
];

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Then serves the site at 127.0.0.1, until Ctrl-C
    #[arg(long, value_name = "PORT", num_args = 0..=1, default_missing_value = "8000")]
    serve: Option<u16>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    build()?;
    let Some(port) = options.serve else {
        let site = site_directory();
        eprintln!(
            "The site is in {}. To read it: cargo xtask docs --serve",
            site.display()
        );
        return Ok(());
    };
    // VitePress's own server listens on all addresses.
    let mut server = Command::new("python3");
    server.args(["-m", "http.server", "--bind=127.0.0.1", &port.to_string()]);
    run::run(server.arg("--directory").arg(site_directory()))
}

/// Builds the site in `target/docs`. Fails if a link of the manual is dead.
pub(crate) fn build() -> Result<()> {
    ensure!(has(&TOOLS), "install that first: the site needs it");
    let place = target_directory().join("docs-build");
    if place.exists() {
        fs::remove_dir_all(&place)?;
    }
    install(&place)?;
    // VitePress copies `public` into the site as it is.
    let api = place.join("pages/public/api");
    fs::create_dir_all(&api)?;
    rustdoc(&place, &api)?;
    typedoc(&place, &api)?;
    pdoc(&place, &api)?;
    let mut vitepress = installed(&place, "node_modules/.bin/vitepress");
    vitepress.env("HOSTD_REPOSITORY", workspace_root());
    run::run(vitepress.args(["build", "--outDir"]).arg(site_directory()))
}

/// Copies `xtask/site` to `place`, and installs its packages from npm there, so that the repository stays clean.
pub(crate) fn install(place: &Path) -> Result<()> {
    copy(&workspace_root().join("xtask/site"), place)?;
    let mut npm = Command::new("npm");
    npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]);
    run::run(npm.arg("--prefer-offline").current_dir(place))
}

fn site_directory() -> PathBuf {
    target_directory().join("docs")
}

fn installed(place: &Path, program: &str) -> Command {
    let mut command = Command::new(place.join(program));
    command.current_dir(place);
    command
}

fn copy(directory: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let mut cp = Command::new("cp");
    run::run(cp.arg("-R").arg(directory.join(".")).arg(to))
}

fn rustdoc(place: &Path, api: &Path) -> Result<()> {
    let packages = CRATES.map(|name| format!("--package={name}"));
    let mut doc = Build::Unoptimised.cargo("doc", &packages.each_ref().map(String::as_str));
    // In the usual directory, the site and its search would get every crate that was ever documented there.
    let own = place.join("cargo");
    doc.env("CARGO_BUILD_BUILD_DIR", target_directory());
    run::run(doc.args(["--no-deps", "--lib", "--target-dir"]).arg(&own))?;
    copy(&own.join("doc"), &api.join("rust"))
}

fn typedoc(place: &Path, api: &Path) -> Result<()> {
    for (name, directory, modules) in TYPESCRIPT_PACKAGES {
        let mut typedoc = installed(place, "node_modules/.bin/typedoc");
        typedoc.arg("--options").arg(place.join("typedoc.json"));
        // The modules are glob patterns, so an absolute path could have special characters.
        typedoc.current_dir(workspace_root().join(directory));
        typedoc.args(modules.iter().map(|module| format!("src/{module}.ts")));
        run::run(typedoc.arg("--out").arg(api.join(name)))?;
    }
    Ok(())
}

fn pdoc(place: &Path, api: &Path) -> Result<()> {
    let mut pip = Command::new(workspace_root().join("tests/conformance/python-environment"));
    pip.args(["venv", "--requirement=requirements.txt"]);
    run::run(pip.current_dir(place))?;
    let mut pdoc = installed(place, "venv/bin/pdoc");
    pdoc.env("PYTHONPATH", workspace_root().join("client/python/src"));
    pdoc.args(["hostd", "hostd.typed", "--output-directory"]);
    run::run(pdoc.arg(api.join("python")))
}
