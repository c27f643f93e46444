//! `hostctl plugin` as the author of a plugin uses it: its output as snapshots (`tests/cmd-plugin`), and the steps from
//! an empty directory to a tested plugin.
//!
//! `TRYCMD=overwrite cargo test -p hostctl --test plugin` writes the snapshots anew.

#[path = "support/files.rs"]
mod files;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

const HERE: &str = env!("CARGO_MANIFEST_DIR");

/// Each snapshot runs in a temporary directory with files made for it, outside of any checkout.
#[test]
fn replies() {
    let place = TempDir::new().unwrap();
    for name in ["check", "new", "crates"] {
        let snapshot = Path::new(HERE).join(format!("tests/cmd-plugin/{name}.trycmd"));
        let linked = place.path().join(format!("{name}.trycmd"));
        std::os::unix::fs::symlink(snapshot, linked).unwrap();
        let directory = place.path().join(format!("{name}.in"));
        std::fs::create_dir(&directory).unwrap();
        match name {
            "check" => files::write(&directory),
            "new" => std::fs::create_dir(directory.join("there")).unwrap(),
            _ => {
                let scripts = directory.join("votes/tests/scripts");
                std::fs::create_dir_all(&scripts).unwrap();
                std::fs::write(scripts.join("one.script"), "> top\n---\n").unwrap();
                std::fs::create_dir_all(directory.join("bare/tests/scripts")).unwrap();
            }
        }
    }
    trycmd::TestCases::new()
        .insert_var("[VERSION]", env!("CARGO_PKG_VERSION"))
        .unwrap()
        .case(place.path().join("*.trycmd"))
        .run();
}

/// A directory in which an author types commands, with a copy of `hostctl` and nothing else of hostd, and a target
/// directory that all tests share.
struct Author {
    place: TempDir,
}

struct Said {
    code: i32,
    out: String,
    error: String,
}

impl Author {
    fn new() -> Self {
        let place = TempDir::new().unwrap();
        // The directory in which other tests build plugins. If the toolchain has to compile the standard library, it is
        // there already.
        let guest = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../guest");
        std::fs::create_dir_all(&guest).unwrap();
        std::fs::create_dir_all(Self::target()).unwrap();
        // Relative, so that it stays right if the target directory is moved.
        match std::os::unix::fs::symlink("../../guest", Self::target().join("guest")) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => panic!("{error}"),
            _ => {}
        }
        // Not `std::fs::copy`: a process that another test starts meanwhile would inherit the open file, and a file that is
        // open for writing cannot be run.
        let mut copy = Command::new("cp");
        copy.arg(env!("CARGO_BIN_EXE_hostctl")).arg(place.path());
        assert!(copy.status().unwrap().success());
        Self { place }
    }

    fn target() -> PathBuf {
        Path::new(env!("CARGO_TARGET_TMPDIR")).join("plugin-authors")
    }

    fn path(&self, file: &str) -> PathBuf {
        self.place.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).unwrap()
    }

    fn hostctl(&self, arguments: &[&str]) -> Said {
        let output = Command::new(self.path("hostctl"))
            .args(arguments)
            .current_dir(self.place.path())
            .env("CARGO_TARGET_DIR", Self::target())
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .output()
            .unwrap();
        Said {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            error: String::from_utf8(output.stderr).unwrap(),
        }
    }

    fn done(&self, arguments: &[&str]) -> String {
        let said = self.hostctl(arguments);
        assert_eq!(said.code, 0, "{arguments:?}: {}{}", said.out, said.error);
        said.out
    }

    /// Replaces a part of a file.
    fn edit(&self, file: &str, old: &str, new: &str) {
        let text = self.read(file);
        assert!(text.contains(old), "{file} has no {old:?}");
        std::fs::write(self.path(file), text.replacen(old, new, 1)).unwrap();
    }
}

#[test]
fn a_new_plugin_builds_and_passes_its_tests() {
    let author = Author::new();
    author.done(&["plugin", "new", "made", "--name", "page-votes"]);
    // The crate does not depend on its place.
    std::fs::rename(author.path("made"), author.path("page-votes")).unwrap();

    // The new crate builds and passes its tests unchanged.
    let built = author.done(&["plugin", "build", "page-votes"]);
    let file = Author::target().join("plugins/page-votes.wasm");
    let first = format!("{} is a plugin\n", file.display());
    assert!(built.starts_with(&first), "{built}");
    assert!(built.contains("\nname           page-votes\nversion        0.1.0\n"));
    let tested = author.done(&["plugin", "test", "page-votes"]);
    assert_eq!(
        tested,
        "passed   pages_are_forgotten\npassed   visits_are_counted\n2 passed, 0 failed\n"
    );
    assert_eq!(
        author.done(&["plugin", "check", file.to_str().unwrap()]),
        built
    );

    // All of hostd's crates that it needs, also for `cargo test`, come from its own directory.
    let lock: toml_edit::DocumentMut = author.read("page-votes/Cargo.lock").parse().unwrap();
    let packages = lock["package"].as_array_of_tables().unwrap().iter();
    let ours: Vec<_> = packages
        .filter(|package| package["name"].as_str().unwrap().starts_with("hostd"))
        .collect();
    assert!(ours.iter().all(|package| !package.contains_key("source")));
    let has = |name| ours.iter().any(|one| one["name"].as_str() == Some(name));
    assert!(has("hostd-machine") && !has("hostd-replica"), "{lock}");

    // A changed reply is shown as a difference until it is blessed. The crate builds with the new version although
    // `Cargo.lock` has the old one.
    author.edit("page-votes/Cargo.toml", "0.1.0", "0.2.0");
    author.edit(
        "page-votes/src/lib.rs",
        "by.unwrap_or(1)",
        "by.unwrap_or(2)",
    );
    let said = author.hostctl(&["plugin", "test", "page-votes"]);
    assert_eq!(said.code, 1, "{}", said.error);
    let difference = "\n-(integer) 1\n-(integer) 11\n";
    assert!(said.out.contains("FAILED   visits_are_counted\n--- "));
    assert!(said.out.contains(difference), "{}", said.out);
    assert!(said.out.contains("\n+(integer) 2\n+(integer) 12\n"));
    assert!(said.out.ends_with("1 passed, 1 failed\n"), "{}", said.out);
    assert!(said.error.contains("\nfailed: 1 of 2 scripts"));
    let one = ["plugin", "test", "page-votes", "pages_are_forgotten"];
    assert!(author.done(&one).ends_with("\n1 passed, 0 failed\n"));
    let blessed = author.done(&["plugin", "test", "page-votes", "--bless"]);
    assert!(blessed.contains("blessed  visits_are_counted\n"));
    author.done(&["plugin", "test", "page-votes"]);
    let out = ["--out", "votes.wasm", "-o", "json"];
    let built = author.done(&[&["plugin", "build", "page-votes"], out.as_slice()].concat());
    let built: Value = serde_json::from_str(&built).unwrap();
    assert_eq!(built["file"], "votes.wasm");
    assert_eq!(built["plugin"]["version"], "0.2.0");
    let bytes = std::fs::metadata(author.place.path().join("votes.wasm")).unwrap();
    assert_eq!(built["plugin"]["bytes"], bytes.len());

    // If a script cannot be run, the message names its line.
    let script = "page-votes/tests/scripts/pages_are_forgotten.script";
    author.edit(script, "> forget home", "sleep 1s\n> forget home");
    let said = author.hostctl(&["plugin", "test", "page-votes", "-o", "json"]);
    assert_eq!(said.code, 1);
    let report: Value = serde_json::from_str(&said.out).unwrap();
    let error = report["scripts"][0]["error"].as_str().unwrap();
    assert!(
        error.contains("line 3") && error.contains("sleep"),
        "{error}"
    );
    assert_eq!(report["scripts"][1]["ok"], true);

    // Compiler errors are shown as cargo prints them.
    author.edit("page-votes/src/lib.rs", "unwrap_or(2)", "unwrap_or(\"2\")");
    for command in ["build", "test"] {
        let said = author.hostctl(&["plugin", command, "page-votes"]);
        assert_eq!(said.code, 1);
        assert_eq!(said.out, "");
        assert!(said.error.contains("error[E0308]: mismatched types"));
        let last = "\nbuild: package `page-votes` does not compile to WebAssembly\n";
        assert!(said.error.ends_with(last), "{}", said.error);
    }
}

#[test]
fn common_crates_work_in_a_plugin() {
    let author = Author::new();
    author.done(&["plugin", "new", "common"]);
    let write = |file: &str, text: &str| {
        let path = author.path("common").join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    write("src/lib.rs", include_str!("plugin-crates/plugin.rs"));
    let script = include_str!("plugin-crates/common.script");
    write("tests/scripts/common.script", script);
    let flags = "[target.wasm32-unknown-unknown]\nrustflags = ['--cfg', 'own_flag']";
    write(".cargo/config.toml", flags);
    let manifest = "common/Cargo.toml";
    let dependencies = include_str!("plugin-crates/dependencies.toml");
    let sdk = "guest-sdk\" }\n";
    let with_serde = format!("guest-sdk\", features = [\"serde\"] }}\n{dependencies}");
    author.edit(manifest, sdk, &with_serde);
    // Optimising takes several times as long.
    author.edit(manifest, "opt-level = 1", "opt-level = 0");
    let build = [
        "plugin",
        "build",
        "common",
        "--debug",
        "--out",
        "common.wasm",
    ];

    author.done(&build);
    author.done(&[
        "plugin",
        "test",
        "common",
        "common",
        "--component",
        "common.wasm",
    ]);

    // The build names a missing feature.
    author.edit(manifest, ", \"rng-getrandom\"", "");
    let said = author.hostctl(&build);
    assert_eq!(said.code, 1);
    let help = "\nhelp: in Cargo.toml, write uuid = ";
    assert!(said.error.contains(help), "{}", said.error);
}

#[test]
fn the_sdk_of_a_crate_is_replaced_by_that_of_hostctl() {
    const VERSION: &str = env!("CARGO_PKG_VERSION");
    let author = Author::new();
    author.done(&["plugin", "new", "votes"]);
    let manifest = author.read("votes/Cargo.toml");

    // A crate with an older copy.
    author.edit("votes/hostd-sdk/Cargo.toml", VERSION, "0.0.1");
    let obsolete = author.path("votes/hostd-sdk/guest-sdk/src/obsolete.rs");
    std::fs::write(&obsolete, "").unwrap();
    let told = author.done(&["plugin", "sdk", "votes"]);
    let expected = format!("SDK {VERSION} in votes/hostd-sdk now (it was 0.0.1)");
    assert!(told.contains(&expected), "{told}");
    assert!(!obsolete.exists());
    assert!(author.read("votes/hostd-sdk/Cargo.toml").contains(VERSION));
    assert_eq!(author.read("votes/Cargo.toml"), manifest);

    // A crate that depends on a checkout gets a copy, but not in place of the author's own files.
    let checkout = Path::new(HERE).parent().unwrap().canonicalize().unwrap();
    let checkout = checkout.to_str().unwrap();
    author.done(&["plugin", "new", "old", "--name", "votes", "--sdk", checkout]);
    let old = author.read("old/Cargo.toml");
    assert!(old.contains(&format!("\"{checkout}/guest-sdk/testing\"")));
    std::fs::create_dir(author.path("old/hostd-sdk")).unwrap();
    std::fs::write(author.path("old/hostd-sdk/README.md"), "mine").unwrap();
    let said = author.hostctl(&["plugin", "sdk", "old"]);
    assert_eq!(said.code, 2);
    assert!(said.error.contains("move it away"), "{}", said.error);
    assert_eq!(author.read("old/hostd-sdk/README.md"), "mine");
    assert_eq!(author.read("old/Cargo.toml"), old);
    std::fs::remove_dir_all(author.path("old/hostd-sdk")).unwrap();
    author.done(&["plugin", "sdk", "old"]);
    assert_eq!(author.read("old/Cargo.toml"), manifest);
    assert!(author.path("old/hostd-sdk/guest-sdk/src/lib.rs").exists());
}
