//! `hostctl plugin` as the author of a plugin uses it: its output as snapshots (`tests/cmd-plugin`), and the steps from
//! an empty directory to a tested plugin.
//!
//! `TRYCMD=overwrite cargo xtask test plugin` writes the snapshots anew.

#[path = "support/files.rs"]
mod files;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster_tests::{Postgres, Tool, has};
use serde_json::Value;
use tempfile::TempDir;

const HERE: &str = env!("CARGO_MANIFEST_DIR");
const VERSION: &str = env!("CARGO_PKG_VERSION");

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
        .env("CARGO_TARGET_DIR", "target")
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
        // The directory in which other tests build plugins, so the dependencies are compiled already.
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

    fn write(&self, file: &str, text: &str) {
        let path = self.path(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    fn hostctl(&self, arguments: &[&str]) -> Said {
        self.run("hostctl", arguments)
    }

    /// Runs commands that must succeed, and returns their output.
    fn shell(&self, commands: &str) -> String {
        let said = self.run("sh", &["-ec", commands]);
        assert_eq!(said.code, 0, "{commands}: {}{}", said.out, said.error);
        said.out
    }

    fn run(&self, program: &str, arguments: &[&str]) -> Said {
        let path = std::env::var("PATH").unwrap();
        let output = Command::new(program)
            .args(arguments)
            .current_dir(self.place.path())
            .env("PATH", format!("{}:{path}", self.place.path().display()))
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

    /// Leaves only what git keeps of a directory, in another place.
    fn commit_and_clone(&self, directory: &str, clone: &str) {
        self.shell(&format!(
            "cd {directory}; git init -q; git add .; git checkout-index -a --prefix=../{clone}/; cd ..; rm -rf {directory}"
        ));
    }

    /// The names of hostd's crates in a lock file. None may come from a registry.
    fn locked(&self, file: &str) -> Vec<String> {
        let lock: toml_edit::DocumentMut = self.read(file).parse().unwrap();
        let mut names = Vec::new();
        for package in lock["package"].as_array_of_tables().unwrap() {
            let name = package["name"].as_str().unwrap();
            if name.starts_with("hostd") {
                assert!(!package.contains_key("source"), "{package}");
                names.push(name.to_owned());
            }
        }
        names
    }

    /// Makes two plugins in the workspace `made`, which must get one copy of the SDK.
    fn two_plugins(&self, language: &str, copy: &str) {
        for directory in ["made/plugins/votes", "made/plugins/likes"] {
            self.done(&["plugin", "new", directory, "--lang", language]);
        }
        assert_eq!(
            self.shell("find made -name 'hostd-sdk*'"),
            format!("made/{copy}\n")
        );
        for directory in ["made", "made/plugins/likes"] {
            self.write(&format!("made/{copy}/VERSION"), "0.0.1");
            self.done(&["plugin", "sdk", directory]);
            assert_eq!(self.read(&format!("made/{copy}/VERSION")), VERSION);
        }
    }

    /// Tests `votes` in a clone of that workspace. Its script builds `likes`, and gets a rejection from the shared code.
    fn test_shared_code(&self) {
        let script = "install ../likes\n> votes.forget home\n> likes.visit home\n---\n";
        self.write("made/plugins/votes/tests/scripts/both.script", script);
        self.commit_and_clone("made", "app");
        self.done(&["plugin", "test", "app/plugins/votes", "both", "--bless"]);
        let replies = self.read("app/plugins/votes/tests/scripts/both.script");
        assert!(
            replies.contains("from shared code\n(integer) 1\n"),
            "{replies}"
        );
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
    author.commit_and_clone("made", "page-votes");

    // The new crate builds and passes its tests unchanged.
    let built = author.done(&["plugin", "build", "page-votes"]);
    let file = Author::target().join("plugins/page-votes.wasm");
    let first = format!("{} is a plugin\n", file.display());
    assert!(built.starts_with(&first), "{built}");
    assert!(built.contains("\nname           page-votes\nversion        0.1.0\n"));
    let tested = author.done(&["plugin", "test", "page-votes"]);
    assert_eq!(
        tested,
        "passed   pages_are_forgotten\npassed   visitors_cannot_forget\npassed   visits_are_counted\n3 passed, 0 failed\n"
    );
    assert_eq!(
        author.done(&["plugin", "check", file.to_str().unwrap()]),
        built
    );

    // The second check reads what the first has compiled. A cache that cannot be made changes nothing.
    let check = |cache: &str| {
        let file = file.display();
        let command = format!("XDG_CACHE_HOME=\"$PWD/{cache}\" hostctl plugin check '{file}' 2>&1");
        assert_eq!(author.shell(&command), built);
        author.shell("ls -i cache/hostd/compiled/*")
    };
    assert_eq!(check("cache"), check("cache"));
    check("hostctl");

    assert_eq!(
        author.locked("page-votes/Cargo.lock"),
        ["hostd-sdk", "hostd-sdk-macros"]
    );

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
    assert!(said.out.ends_with("1 passed, 2 failed\n"), "{}", said.out);
    assert!(said.error.contains("\nfailed: 2 of 3 scripts"));
    let one = ["plugin", "test", "page-votes", "pages_are_forgotten"];
    assert!(author.done(&one).ends_with("\n1 passed, 0 failed\n"));
    let blessed = author.done(&["plugin", "test", "page-votes", "--bless"]);
    assert!(blessed.contains("blessed  visits_are_counted\n"));
    // What `cargo test` runs, without compiling the SDK for this machine. It fails where there is no plugin.
    author.shell("rustc --edition 2024 --test page-votes/tests/golden.rs; ! ./golden");
    assert!(
        author
            .shell("cd page-votes; ../golden")
            .contains("\n3 passed, 0 failed\n")
    );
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
fn an_integer_that_overflows_fails_the_call_unless_the_project_lets_it_wrap() {
    let author = Author::new();
    author.done(&["plugin", "new", "stock"]);
    let source = "use hostd_sdk::prelude::*; struct Stock; #[plugin] impl Stock {\n\
        /// Takes from a stock of three.\n#[write] fn take(count: u32) -> u32 { 3 - count } }";
    author.write("stock/src/lib.rs", source);
    let script = "stock/tests/scripts/take.script";
    author.write(script, "> take 5\n---\n");
    let take = || {
        let said = author.hostctl(&["plugin", "test", "stock", "take", "--bless"]);
        assert_eq!(said.code, 0, "{}", said.error);
        (author.read(script), said.error)
    };
    let (reply, log) = take();
    assert!(reply.contains("(error) trapped"), "{reply}");
    assert!(log.contains("subtract with overflow"), "{log}");
    assert!(!log.contains("integers wrap"), "{log}");

    for (decision, should_warn) in [("#", true), ("overflow-checks = false", false)] {
        let manifest = author.read("stock/Cargo.toml");
        author.edit("stock/Cargo.toml", "overflow-checks = true", decision);
        let (reply, log) = take();
        assert!(reply.contains("4294967294"), "{reply}");
        assert_eq!(log.contains("integers wrap"), should_warn, "{log}");
        author.write("stock/Cargo.toml", &manifest);
    }
}

#[test]
fn common_crates_work_in_a_plugin() {
    let author = Author::new();
    author.done(&["plugin", "new", "common"]);
    let write = |file: &str, text: &str| author.write(&format!("common/{file}"), text);
    write("Cargo.lock", include_str!("../../Cargo.lock"));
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
    let author = Author::new();
    author.done(&["plugin", "new", "votes"]);
    let manifest = author.read("votes/Cargo.toml");

    // A crate with an older copy.
    author.edit("votes/hostd-sdk/Cargo.toml", VERSION, "0.0.1");
    author.write("votes/hostd-sdk/VERSION", "0.0.1");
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
    assert!(old.contains(&format!("\"{checkout}/guest-sdk\"")));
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

#[test]
fn a_copy_of_the_sdk_has_no_tests_and_nothing_of_the_host() {
    let author = Author::new();
    for language in ["rust", "go", "typescript"] {
        author.done(&["plugin", "new", language, "--lang", language]);
    }
    let search = r"find */hostd-sdk -name '*test*' -o -name 'example*'; ! grep -rlE '^ *#\[test\]|wasmtime' */hostd-sdk */*.lock";
    assert_eq!(author.shell(search), "");
}

#[test]
fn the_machine_is_copied_only_while_a_crate_depends_on_hostd_testing() {
    let author = Author::new();
    author.done(&["plugin", "new", "votes"]);
    let files = "cat votes/tests/golden.rs; find votes -type f | sort";
    let slim = author.shell(files);

    // An update keeps all that the tests need.
    author.done(&["plugin", "sdk", "votes", "--testing"]);
    author.write("votes/Cargo.lock", include_str!("../../Cargo.lock"));
    author.write("votes/hostd-sdk/VERSION", "0.0.1");
    let said = author.hostctl(&["plugin", "sdk", "votes"]);
    assert!(said.error.contains("--no-testing"), "{}", said.error);
    author.shell("cd votes; cargo update --workspace --offline");
    let locked = author.locked("votes/Cargo.lock").join(" ");
    assert!(
        locked.contains("hostd-machine") && !locked.contains("hostd-replica"),
        "{locked}"
    );

    let remove = ["plugin", "sdk", "votes", "--no-testing"];
    author.write("votes/tests/own.rs", "use hostd_testing::Host;");
    let said = author.hostctl(&remove);
    assert_eq!(said.code, 2);
    assert!(said.error.contains("own.rs uses"), "{}", said.error);
    author.shell("rm votes/tests/own.rs");
    author.done(&remove);
    assert_eq!(author.shell(files), slim);
}

#[test]
fn ignored_files_fit_a_workspace() {
    let author = Author::new();
    author.write("Cargo.toml", "[workspace]\nresolver = '3'\n");
    author.write("package.json", r#"{"workspaces": ["web"]}"#);
    author.done(&["plugin", "new", "plugins/votes"]);
    assert_eq!(author.read(".gitignore"), "/target\n");

    author.write(".gitignore", "target/\r\n*.log");
    author.done(&["plugin", "new", "likes"]);
    author.done(&["plugin", "new", "web", "--lang", "typescript"]);
    assert_eq!(
        author.read(".gitignore"),
        "target/\r\n*.log\nnode_modules\n"
    );

    let said = author.hostctl(&["plugin", "test"]);
    assert_eq!(said.code, 2);
    assert!(
        said.error.ends_with(": likes, plugins/votes, web\n"),
        "{}",
        said.error
    );
}

#[test]
fn a_new_member_inherits_the_lints_of_its_workspace() {
    let author = Author::new();
    for (name, lints) in [("votes", ""), ("likes", "[workspace.lints.rust]\n")] {
        author.write("Cargo.toml", &format!("[workspace]\n{lints}"));
        author.done(&["plugin", "new", name]);
        let manifest = author.read(&format!("{name}/Cargo.toml"));
        let inherits = manifest.contains("\n[lints]\nworkspace = true\n");
        assert_eq!(inherits, !lints.is_empty(), "{manifest}");
    }
}

#[test]
fn a_script_is_chosen_by_its_listed_name() {
    let author = Author::new();
    author.write("tests/scripts/notepad.script.txt", "");
    author.write("tests/scripts/v1.2.script", "");
    let said = author.hostctl(&["plugin", "test", ".", "notepad", "v1.2", "other"]);
    assert_eq!(
        said.error,
        "usage: there is no script other; there are: notepad, v1.2\n"
    );
}

#[test]
fn plugins_share_code_in_a_cargo_workspace() {
    let author = Author::new();
    let root = "[workspace]\nresolver = '3'\nmembers = ['rules', 'plugins/v*']\n";
    author.write("made/Cargo.toml", root);
    author.write("made/Cargo.lock", include_str!("../../Cargo.lock"));
    author.write(
        "made/rules/Cargo.toml",
        "[package]\nname = 'rules'\nedition = '2024'\n[dependencies]\nhostd-sdk.workspace = true\n",
    );
    author.write("made/rules/src/lib.rs", r#"use hostd_sdk::prelude::*; pub fn refuse(_: &str) -> Rejection { Rejection::new("shared", "from shared code") }"#);
    author.two_plugins("rust", "hostd-sdk");
    let root = author.read("made/Cargo.toml");
    assert!(root.contains("'plugins/v*', \"plugins/likes\"]"), "{root}");
    author.done(&["plugin", "new", "made/apart", "--standalone"]);
    assert_eq!(author.read("made/Cargo.toml"), root);

    author.edit(
        "made/plugins/votes/Cargo.toml",
        "hostd-sdk",
        "rules.path = '../../rules'\nhostd-sdk",
    );
    author.edit(
        "made/plugins/votes/src/lib.rs",
        "Rejection::not_found",
        "rules::refuse",
    );
    author.test_shared_code();
}

#[test]
fn plugins_share_code_in_a_go_workspace() {
    if !has(&[Tool::GO]) {
        return;
    }
    let author = Author::new();
    author.write("made/go.work", "go 1.27\n\nuse ./rules\n");
    author.write("made/rules/go.mod", "module shop/rules\n\ngo 1.27\n");
    author.write("made/rules/rules.go", r#"package rules; import hostd "hostd.local/sdk"; func Refuse(string) error { return hostd.NewError("shared", "from shared code") }"#);
    author.two_plugins("go", "hostd-sdk-go");
    let source = "made/plugins/votes/main.go";
    author.edit(source, "\"math\"", "\"math\"; \"shop/rules\"");
    author.edit(source, "hostd.NotFound", "rules.Refuse");
    author.test_shared_code();
}

#[test]
fn plugins_share_code_in_an_npm_workspace() {
    if !has(&[Tool::NODE]) {
        return;
    }
    let author = Author::new();
    // The root has another version of TypeScript than the plugins.
    author.write(
        "made/package.json",
        r#"{"workspaces": ["rules", "plugins/*"], "devDependencies": {"typescript": "file:old"}}"#,
    );
    author.write(
        "made/old/package.json",
        r#"{"name": "typescript", "version": "5.0.0"}"#,
    );
    author.write("made/.npmrc", "strict-peer-deps=true\n");
    author.write(
        "made/rules/package.json",
        r#"{"name": "@shop/rules", "version": "1.0.0", "main": "index.ts"}"#,
    );
    author.write("made/rules/index.ts", r#"import { Rejection } from "@hostd/sdk"; export const refuse = (_: string) => new Rejection("shared", "from shared code");"#);
    author.two_plugins("typescript", "hostd-sdk-typescript");

    // Each plugin that shares the copy gets the engine that it needs.
    let likes = "made/plugins/likes/package.json";
    let current = author.read(likes);
    author.edit(likes, "\"quickjs-wasi\": \"", "\"quickjs-wasi\": \"<");
    author.done(&["plugin", "sdk", "made/plugins/votes"]);
    assert_eq!(author.read(likes), current);

    let manifest = "made/plugins/votes/package.json";
    author.edit(manifest, "\"votes", "\"@shop/votes");
    author.edit(manifest, "\"@hostd", "\"@shop/rules\": \"*\", \"@hostd");
    let source = "made/plugins/votes/src/plugin.ts";
    author.edit(
        source,
        "import",
        "import { refuse } from '@shop/rules'; import",
    );
    author.edit(source, "Rejection.notFound", "refuse");
    author.test_shared_code();

    // The build notices that the root's packages are gone.
    author.shell("rm -r app/node_modules");
    author.done(&["plugin", "build", "app/plugins/likes"]);
}

#[test]
fn a_database_has_the_same_tables_in_every_language() {
    if !has(&[Tool::POSTGRESQL, Tool::GO, Tool::NODE]) {
        return;
    }
    let (author, postgres) = (Author::new(), Postgres::start().unwrap());
    postgres
        .sql(include_str!("../../tests/cluster/stories/moving_in.sql"))
        .unwrap();
    let [rust, go, typescript] = ["rust", "go", "typescript"].map(|language| {
        let made = author.done(&[
            "plugin",
            "new",
            language,
            "--name=club",
            "--lang",
            language,
            "--from",
            &postgres.url(),
        ]);
        for gap in [
            "views are left out: sponsors",
            "checks are left out: fee_check",
        ] {
            assert!(made.contains(gap), "{made}");
        }
        author.done(&["plugin", "build", language, "--out", "club.wasm"]);
        let mut schema: Value =
            serde_json::from_str(&author.done(&["plugin", "schema", "./club.wasm"])).unwrap();
        for table in schema["tables"].as_array_mut().unwrap() {
            table["indexes"]
                .as_array_mut()
                .unwrap()
                .sort_by_key(|it| it["name"].to_string());
        }
        // Comments, and the name of the enum, depend on the language.
        let fields = schema["types"]["MemberRow"]["record"]
            .as_array()
            .unwrap()
            .iter();
        let fields = fields.map(|it| {
            let ty = it["type"]["ref"]
                .as_str()
                .map_or(&it["type"], |name| &schema["types"][name]);
            format!("{} {ty} {}", it["name"], it["default"])
        });
        (schema["tables"].clone(), fields.collect::<Vec<_>>())
    });
    author.done(&["plugin", "test", "rust"]);
    assert_eq!(rust.1[8], r#""dues" {"decimal":2} "e204""#);
    assert_eq!(rust.0[0]["references"][0]["on_delete"], "cascade");
    assert_eq!(rust.0[3]["references"][0]["fields"], rust.0[0]["key"]);
    let indexes = rust.0[2]["indexes"].as_array().unwrap().iter();
    let conditions = indexes.filter_map(|it| Some(it["where"].as_array()?.len()));
    assert_eq!(conditions.collect::<Vec<_>>(), [4, 1]);
    assert_eq!(rust, go);
    assert_eq!(rust, typescript);
}
