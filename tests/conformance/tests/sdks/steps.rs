//! `hostctl migration new` writes code for a table with every kind of type, in each language. The projects are in `steps/`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::{Artifacts, has, target_directory, workspace_root};
use tempfile::TempDir;

use crate::support::run;
use crate::{GO, TYPESCRIPT, build, cluster_for_fixtures, template};

struct Project {
    language: &'static str,
    source: &'static str,
    /// Shell commands that add the libraries for decimals and UUIDs.
    prepare: &'static str,
    /// The type of `price` before and after the step.
    prices: [&'static str; 2],
    /// What the author writes into the gaps of `up` and `down`.
    gaps: [&'static str; 2],
    /// Shell commands that check what the build does not.
    check: &'static str,
}

#[test]
fn a_generated_step_in_typescript_converts_every_type() -> Result<()> {
    let project = Project {
        language: "typescript",
        source: "src/plugin.ts",
        prepare: "npm pkg set 'dependencies[big.js]=7.0.1' 'dependencies[@types/big.js]=7.0.0'",
        prices: ["text", "u32"],
        gaps: [
            "Number(row.price) + row.shops!.fee",
            "String(row.price - 1)",
        ],
        check: "true",
    };
    if has(&[TYPESCRIPT.tool]) {
        project.migrate()
    } else {
        Ok(())
    }
}

#[test]
fn a_generated_step_in_go_converts_every_type() -> Result<()> {
    let project = Project {
        language: "go",
        source: "main.go",
        prepare: "go get github.com/shopspring/decimal@v1.6.0",
        prices: ["string", "uint32"],
        gaps: [
            "uint32(decimal.RequireFromString(row.Price).IntPart()) + row.Shops.Fee",
            "decimal.NewFromUint64(uint64(row.Price - 1)).String()",
        ],
        check: "go vet ./migrations && ! gofmt -d migrations | grep .",
    };
    if has(&[GO.tool]) {
        project.migrate()
    } else {
        Ok(())
    }
}

#[test]
fn a_generated_step_in_rust_converts_every_type() -> Result<()> {
    let project = Project {
        language: "rust",
        source: "src/lib.rs",
        prepare: r#"sed -i.old '/^hostd-sdk/s/ }/, features = ["uuid"] }/' Cargo.toml"#,
        prices: ["String", "u32"],
        gaps: [
            "row.price.parse::<u32>().unwrap() + row.shops.unwrap().fee",
            "(row.price - 1).to_string()",
        ],
        check: "true",
    };
    project.migrate()
}

pub(crate) fn shell(directory: &Path, script: &str) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).current_dir(directory);
    shell.env("PATH", Artifacts::locate()?.search_path());
    shell.env("FIXTURES", workspace_root().join("tests/conformance/steps"));
    run(
        shell.env("CARGO_TARGET_DIR", target_directory()),
        "see docs/reference/plugins/migrations.md",
    )
}

impl Project {
    fn migrate(&self) -> Result<()> {
        let place = TempDir::new()?;
        let directory = &template(
            &place,
            self.language,
            &["--sdk", &workspace_root().to_string_lossy()],
        )?;
        let name = self.source.trim_start_matches("src/");
        let source = fs::read_to_string(
            workspace_root().join(format!("tests/conformance/steps/{name}.in")),
        )?;
        let file = directory.join(self.source);
        fs::write(&file, source.replace("@PRICE@", self.prices[0]))?;
        shell(directory, self.prepare)?;
        fs::write(directory.join("shops.json"), r#"[{"id": 7, "fee": 1}]"#)?;
        shell(
            directory,
            r#"hostctl migration new initial --seed shops=shops.json --seed items="$FIXTURES/items.json""#,
        )?;
        let cluster = cluster_for_fixtures(&[])?;
        let hostctl = cluster.hostctl().timeout("2m");
        hostctl.ok(["plugin", "install", &build(directory, place.path())?])?;
        let rows = |table| -> Result<String> {
            let query = format!("select * from votes.{table}");
            let printed = hostctl.ok(["sql", "-o", "json", &query])?;
            Ok(serde_json::from_str::<serde_json::Value>(&printed)?["rows"].to_string())
        };
        let before = rows("items")?;

        fs::write(
            &file,
            source
                .replace("@PRICE@", self.prices[1])
                .replace("// @NEW@", ""),
        )?;
        shell(
            directory,
            "hostctl migration new cents --lookup shops.fee --fill tags=items",
        )?;
        let unfinished = build(directory, place.path())
            .err()
            .context("the marker is ignored")?;
        ensure!(
            unfinished
                .to_string()
                .contains(":2: this step is not finished")
        );
        self.finish(&directory.join("migrations"))?;
        shell(directory, self.check)?;
        hostctl.ok([
            "plugin",
            "upgrade",
            &build(directory, place.path())?,
            "--allow-breaking",
        ])?;
        assert_eq!(rows("items")?, before.replace("\"499\"", "500"));
        assert_eq!(rows("tags")?, r#"[{"id":1}]"#);

        // After a look-up, hostd counts each changed value as a loss.
        hostctl.ok("plugin rollback votes --allow-breaking --allow-data-loss".split(' '))?;
        assert_eq!(rows("items")?, before);
        Ok(())
    }

    /// Does what the author does with the generated code.
    fn finish(&self, migrations: &Path) -> Result<()> {
        let mut files = fs::read_dir(migrations)?.flatten().map(|it| it.path());
        let file = files.find(|it| it.extension() == Path::new(self.source).extension());
        let file = file.context("the step has no code")?;
        let code = fs::read_to_string(&file)?;
        println!("{code}");
        let lines = code
            .split_inclusive('\n')
            .filter(|it| !it.contains("TODO(hostctl)"));
        let fill = |code: String, gap: &&str| code.replacen("TODO", gap, 1);
        Ok(fs::write(
            file,
            self.gaps.iter().fold(lines.collect(), fill),
        )?)
    }
}
