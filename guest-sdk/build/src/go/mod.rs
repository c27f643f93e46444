//! Builds a plugin in Go, with an ordinary `go` and nothing else. It writes nothing into the plugin's directory.

mod component;
mod constants;
pub(crate) mod inputs;
mod jumps;
mod lines;
mod toolchain;

use std::path::Path;

use anyhow::{Context as _, Result, bail};
use serde_json::{Value, json};

use crate::steps::{self, StepFiles};
use crate::{Options, sdk_copy};
use toolchain::Go;

/// The module of guest-sdk/go.
const SDK: &str = "hostd.local/sdk";

/// The name that the generated file has in the author's package. It exists only in the compiler's overlay.
const GENERATED: &str = "zz_hostd_source.go";

/// The same for the file that imports the package of the steps.
const IMPORTS_STEPS: &str = "zz_hostd_migrations.go";

/// Libraries for ids, which the SDK's `ids_wasip1.go` seeds anew in each call, each with the minor versions whose private
/// variables that file names. With other variables, all calls would make the same ids.
const ID_PACKAGES: [(&str, &[&str]); 5] = [
    ("github.com/oklog/ulid/v2", &["v2.1"]),
    ("github.com/rs/xid", &["v1.6"]),
    ("github.com/segmentio/ksuid", &["v1.0"]),
    ("go.mongodb.org/mongo-driver/bson/primitive", &["v1.17"]),
    (
        "go.mongodb.org/mongo-driver/v2/bson",
        &["v2.8", "v2.9", "v2.10", "v2.11"],
    ),
];

pub(crate) fn build(directory: &Path, steps: &[StepFiles], options: &Options) -> Result<Vec<u8>> {
    let go = Go::find(directory, true)?;
    let package = Package::list(&go, steps)?;
    let scratch = tempfile::tempdir().context("cannot make a temporary directory")?;
    let overlay = scratch.path().join("overlay.json");
    let generated = scratch.path().join(GENERATED);
    let module = scratch.path().join("module.wasm");

    // Comments and rejection codes are not in the compiled program, so a tool of the SDK reads them from the source.
    let mut reader = go.native();
    reader.args([
        "run",
        "-buildvcs=false",
        // `go mod vendor` does not copy the tool.
        "-mod=readonly",
        &format!("{SDK}/internal/cmd/source"),
    ]);
    let source =
        Go::output(reader.args(&package.files)).context("cannot read the plugin's comments")?;
    std::fs::write(&generated, &source)?;
    let replaced = format!("{}/{GENERATED}", package.directory);
    let mut files = json!({replaced: generated});
    if steps::code_of(steps).next().is_some() {
        let file = scratch.path().join(IMPORTS_STEPS);
        let path = format!("{}/{}", package.module, steps::DIRECTORY);
        std::fs::write(&file, format!("package main\n\nimport _ {path:?}\n"))?;
        files[format!("{}/{IMPORTS_STEPS}", package.directory)] = json!(file);
    }
    std::fs::write(&overlay, json!({"Replace": files}).to_string())?;

    let strip = if options.keep_names { "-w" } else { "-s -w" };
    // guest-sdk/go/internal/host explains the tag and the last two flags.
    let flags = format!(
        "-ldflags={strip} -buildid= -checklinkname=0 -X {SDK}/internal/host.module={}",
        package.module
    );
    let mut compiler = go.for_plugins("build");
    compiler.args(["-buildmode=c-shared", &flags]);
    compiler
        .arg("-overlay")
        .arg(&overlay)
        .arg("-o")
        .arg(&module);
    Go::output(&mut compiler).context("the plugin does not compile")?;
    report_mistakes(&String::from_utf8_lossy(&source), &package.directory)?;
    let (module, lines) = lines::find(&std::fs::read(&module)?, &package.module)?;
    let mut component = component::make(&module)?;
    lines.append_to(&mut component);
    Ok(component)
}

/// Shows what the SDK's tool has found in the source. It writes that as comments.
fn report_mistakes(generated: &str, directory: &str) -> Result<()> {
    let directory = format!("{directory}/");
    let lines = generated
        .lines()
        .filter_map(|it| it.strip_prefix("// error: "));
    let errors: Vec<_> = lines
        .map(|it| it.strip_prefix(&directory).unwrap_or(it))
        .collect();
    match &errors[..] {
        [] => Ok(()),
        errors => bail!("{}", errors.join("\n")),
    }
}

/// The plugin's package `main`.
#[derive(Debug, PartialEq, Eq)]
struct Package {
    /// The path of its module.
    module: String,
    directory: String,
    /// Its files, and those of the author's other packages that it imports.
    files: Vec<String>,
}

impl Package {
    fn list(go: &Go, steps: &[StepFiles]) -> Result<Self> {
        let mut list = go.for_plugins("list");
        list.args(["-deps", "-json=ImportPath,Name,Dir,GoFiles,Module"]);
        for (_, file) in steps::code_of(steps) {
            steps::check_go_name(file)?;
        }
        if steps::code_of(steps).next().is_some() {
            list.args([&format!("./{}", steps::DIRECTORY), "."]);
        }
        Self::parse(&Go::output(&mut list).context("the plugin does not compile")?)
    }

    /// Reads the output of `go list -deps`, in which the listed package comes last.
    fn parse(listed: &[u8]) -> Result<Self> {
        let packages = serde_json::Deserializer::from_slice(listed).into_iter();
        let packages: Vec<Value> = packages.collect::<Result<_, _>>()?;
        let main = packages.last().context("`go list` found no package")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if main["Name"] != "main" {
            bail!(
                "this is the package `{}`, and a plugin is a package `main`; `hostctl plugin new DIR --lang go` makes one",
                text(&main["Name"])
            );
        }
        let Some(sdk) = packages.iter().find(|package| package["ImportPath"] == SDK) else {
            bail!(
                "this program is no plugin, because it does not import \"{SDK}\"; `hostctl plugin new DIR --lang go` makes one"
            );
        };
        sdk_copy::check(Path::new(&text(&sdk["Dir"])))?;
        check_id_packages(&packages)?;
        let own = packages.iter().filter(|package| {
            // Shared code is in a module of the workspace, or in one that is replaced by a directory.
            let module = &package["Module"];
            let is_local = module["Replace"].is_object() && module["Replace"]["Version"].is_null();
            module["Path"] != SDK && (module["Main"] == true || is_local)
        });
        let files = own.flat_map(|package| {
            let names = package["GoFiles"].as_array().into_iter().flatten();
            names.map(move |name| format!("{}/{}", text(&package["Dir"]), text(name)))
        });
        Ok(Self {
            module: text(&main["Module"]["Path"]),
            directory: text(&main["Dir"]),
            files: files.collect(),
        })
    }
}

fn check_id_packages(packages: &[Value]) -> Result<()> {
    let named = |path: &str| packages.iter().find(|it| it["ImportPath"] == path);
    for (path, tested) in ID_PACKAGES {
        let Some(module) = named(path).map(|package| &package["Module"]) else {
            continue;
        };
        let [name, version] = ["Path", "Version"].map(|it| module[it].as_str().unwrap_or_default());
        if !tested
            .iter()
            .any(|it| version.starts_with(&format!("{it}.")))
        {
            let newest = tested[tested.len() - 1];
            bail!(
                "hostd's SDK is not tested with {name} {version}, which could make the same ids in every call; run `go get \
                 {name}@{newest}`"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEPENDENCIES: &str = r#"
        {"ImportPath": "fmt", "Name": "fmt", "Dir": "/go/fmt", "GoFiles": ["print.go"]}
        {"ImportPath": "hostd.local/sdk", "Name": "hostd", "Dir": "/sdk", "GoFiles": ["doc.go"], "Module": {"Path": "hostd.local/sdk", "Replace": {}}}
        {"ImportPath": "fork", "Name": "fork", "Dir": "/fork", "GoFiles": ["fork.go"], "Module": {"Path": "fork", "Replace": {"Version": "v1.0.0"}}}
        {"ImportPath": "rules", "Name": "rules", "Dir": "/rules", "GoFiles": ["rules.go"], "Module": {"Path": "rules", "Replace": {}}}
        {"ImportPath": "shop/seats", "Name": "seats", "Dir": "/shop/seats", "GoFiles": ["seats.go"], "Module": {"Path": "shop", "Main": true}}"#;
    const MAIN: &str = r#"{"ImportPath": "shop", "Name": "main", "Dir": "/shop", "GoFiles": ["main.go"], "Module": {"Path": "shop", "Main": true}}"#;

    #[test]
    fn only_the_files_of_the_authors_modules_are_read() {
        let package = Package::parse([DEPENDENCIES, MAIN].concat().as_bytes()).unwrap();
        assert_eq!((&*package.module, &*package.directory), ("shop", "/shop"));
        assert_eq!(
            package.files,
            ["/rules/rules.go", "/shop/seats/seats.go", "/shop/main.go"]
        );
    }

    #[test]
    fn an_untested_library_for_ids_is_refused_by_name() {
        let parse = |version| {
            let xid = "github.com/rs/xid";
            let xid = json!({"ImportPath": xid, "Module": {"Path": xid, "Version": version}});
            Package::parse(format!("{xid}{DEPENDENCIES}{MAIN}").as_bytes())
        };
        parse("v1.6.3").unwrap();
        let error = parse("v1.60.0").unwrap_err().to_string();
        assert!(error.contains("github.com/rs/xid v1.60.0"), "{error}");
    }

    #[test]
    fn a_library_or_a_program_without_the_sdk_is_refused() {
        let error = |listed: &str| Package::parse(listed.as_bytes()).unwrap_err().to_string();
        assert!(error(DEPENDENCIES).contains("the package `seats`"));
        assert!(error(MAIN).contains("does not import \"hostd.local/sdk\""));
    }
}
