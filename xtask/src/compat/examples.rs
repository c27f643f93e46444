//! Code as users of a release have it, with today's SDKs and clients.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::{Artifacts, Cluster, target_directory, workspace_root};

use super::clients;
use super::libraries::Libraries;
use super::release::{Release, TEMPLATE_LANGUAGES};
use super::tree::{Tree, empty_directory, shell};
use crate::run;

/// Directories with plugins in Rust.
const CRATES: [&str; 3] = ["plugins", "plugins/recipes", BOX_OFFICE];

/// Directories with plugins in other languages.
const OTHER_PLUGINS: [&str; 2] = ["guest-sdk/go/examples", "guest-sdk/typescript/examples"];

/// A program that embeds a node.
const EMBEDDER: &str = "host/hostd/examples/embed.rs";

const BOX_OFFICE: &str = "examples/box-office";

/// A client's example that takes longer hangs.
const EXAMPLE_TIMEOUT: Duration = Duration::from_mins(10);

pub(super) fn check(release: &Release, today: &Artifacts, libraries: &Libraries) -> Result<()> {
    let names = ["hostd", "hostd_client", "hostd_protocol", "tokio"];
    libraries.check_program(&release.tree.root.join(EMBEDDER), &names)?;
    let tree = mixed_tree(release)?;
    plugins(release, today, &tree)?;
    clients(release, today, &tree)
}

/// A copy of today's tree, with the release's examples in place of its own.
fn mixed_tree(release: &Release) -> Result<Tree> {
    let tree = Tree::in_directory(&release.directory.join("mixed"))?;
    empty_directory(&tree.root)?;
    let copy = r#"git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -xC "$1""#;
    run::run(&mut shell(workspace_root(), copy, &[&tree.root]))?;
    for path in CRATES.iter().chain(&OTHER_PLUGINS) {
        empty_directory(&tree.root.join(path))?;
        release.extract(path, &tree.root)?;
    }
    Ok(tree)
}

/// The paths of the release's directories in these.
fn directories_in(release: &Release, parents: &[&str]) -> Result<Vec<String>> {
    let mut paths = Vec::new();
    for parent in parents {
        for entry in fs::read_dir(release.tree.root.join(parent))? {
            paths.push(format!("{parent}/{}", entry?.file_name().display()));
        }
    }
    paths.retain(|path| release.tree.root.join(path).is_dir());
    paths.sort();
    Ok(paths)
}

fn plugins(release: &Release, today: &Artifacts, tree: &Tree) -> Result<()> {
    let mut cargo = tree.cargo(&["check", "--lib"]);
    for path in directories_in(release, &CRATES)? {
        if release.has(&format!("{path}/Cargo.toml")) {
            cargo.arg(format!(
                "--package=path+file://{}/{path}",
                tree.root.display()
            ));
        }
    }
    run::run(&mut cargo)?;

    let hostctl = |command: &str, plugin: &Path| {
        let mut hostctl = Command::new(&today.hostctl);
        hostctl.env("CARGO_TARGET_DIR", target_directory());
        run::run(hostctl.args(["plugin", command]).arg(plugin))
    };
    for language in TEMPLATE_LANGUAGES {
        let plugin = release.new_plugin(language, &tree.root)?;
        hostctl("sdk", &plugin)?;
        hostctl("test", &plugin)?;
    }
    for path in directories_in(release, &OTHER_PLUGINS)? {
        let plugin = tree.root.join(path);
        if plugin.join("package.json").exists() {
            // An example has no copy of the SDK, so `hostctl plugin sdk` does not update its engine.
            let pin = r#"version=$(node -p 'require("../../package.json").peerDependencies["quickjs-wasi"]')
                npm pkg set devDependencies.quickjs-wasi="$version""#;
            run::run(&mut shell(&plugin, pin, &[]))?;
        }
        hostctl("test", &plugin)?;
    }
    Ok(())
}

fn clients(release: &Release, today: &Artifacts, tree: &Tree) -> Result<()> {
    let shop = release.plugin(&format!("{BOX_OFFICE}/shop"))?;
    let generate = |hostctl: &Path, language: &str, out: &Path| {
        let mut hostctl = Command::new(hostctl);
        hostctl.args(["plugin", "client", "--lang", language, "--out"]);
        run::run(hostctl.arg(out).arg(&shop))
    };
    for client in clients::ALL {
        client.install(tree)?;
        let project = client.project(tree);
        // Users commit generated code, and update the library without generating it again.
        generate(
            &release.program("hostctl")?,
            client.language,
            &project.join("shop"),
        )?;
        let (fence, file) = client.example;
        let page = fs::read_to_string(release.tree.root.join(client.path()).join("README.md"))?;
        let block = page.split(&format!("\n```{fence}\n")).nth(1);
        let (code, _) = block
            .and_then(|block| block.split_once("\n```"))
            .context("the README has no example")?;
        fs::write(project.join(file), code)?;

        let data = tempfile::tempdir()?;
        let mut cluster = Cluster::in_directory(data.path(), today.clone(), &[])?;
        cluster.plugins = vec![
            release.plugin("plugins/ticket")?,
            release.plugin("plugins/kv")?,
        ];
        cluster.grow_to(1)?;
        run::run_within(
            EXAMPLE_TIMEOUT,
            &mut client.command(client.check, tree, &cluster),
        )?;
    }
    // The page must also fit a client that is generated again.
    let box_office = tree.root.join(BOX_OFFICE);
    generate(&today.hostctl, "typescript", &box_office.join("web"))?;
    run::run(&mut shell(
        &box_office,
        "npm install --no-audit --no-fund; npm run check",
        &[],
    ))
}
