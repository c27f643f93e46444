//! Which compiler a build chooses. That depends on the environment, so each case runs in a child process, with the
//! programs of `fake` first in its `PATH`.

use std::path::Path;
use std::process::Command;

use hostd_plugin_build::{Language, Options, TARGET};

/// Makes this test program a child, and names what it does.
const ACTION: &str = "HOSTD_TEST_TOOLCHAIN_ACTION";

/// Returns what a child prints in a directory with these files. `variables` has words such as `NAME=value`.
fn said(action: &str, files: &[(&str, &str)], variables: &str) -> String {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("plugin");
    std::fs::create_dir(&directory).unwrap();
    for (name, text) in files {
        std::fs::write(directory.join(name), text).unwrap();
    }
    std::fs::create_dir_all(
        directory
            .join("sysroot/lib/rustlib")
            .join(TARGET)
            .join("lib"),
    )
    .unwrap();
    let fake = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/build/fake");
    let path = format!("{}:{}", fake.display(), std::env::var("PATH").unwrap());
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "toolchains::child", "--nocapture"])
        .current_dir(directory)
        .env_clear()
        .envs([(ACTION, action), ("PATH", &path)])
        .envs(variables.split(' ').filter_map(|word| word.split_once('=')))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn child() {
    let options = Options::default();
    let here = Path::new(".");
    let build = |language: Language| eprint!("{:#}", language.build(here, &options).unwrap_err());
    match std::env::var(ACTION).as_deref() {
        Ok("go") => build(Language::Go),
        Ok("rust") => build(Language::Rust),
        _ => {}
    }
}

#[test]
fn an_untested_go_fetches_the_newest_tested_one() {
    let said = said("go", &[("go.mod", "go 1.27")], "");
    assert_eq!(said.matches("note: ").count(), 1, "{said}");
    assert!(said.contains("the build uses go1.27.5"), "{said}");
    assert!(said.ends_with("go1.27.5 has run"), "{said}");
}

#[test]
fn a_tested_go_that_the_user_has_chosen_stays() {
    let said = said("go", &[("go.mod", "go 1.27")], "GOTOOLCHAIN=go1.27.1");
    assert!(said.ends_with("go1.27.1 has run"), "{said}");
    assert!(!said.contains("note: "), "{said}");
}

#[test]
fn an_untested_go_that_cannot_be_replaced_is_refused_with_advice() {
    for (module, variables, advice) in [
        ("go 1.27", "GOTOOLCHAIN=local", "set GOTOOLCHAIN=go1.27.5"),
        (
            "go 1.27",
            "GOTOOLCHAIN=go1.999.1",
            "set GOTOOLCHAIN=go1.27.5",
        ),
        ("go 1.27", "GOPROXY=off", "check the network and GOPROXY"),
        ("go 1.999", "", "write `go 1.27` there"),
    ] {
        let said = said("go", &[("go.mod", module)], variables);
        assert!(said.contains("not tested with go1.999."), "{said}");
        assert!(said.contains(advice) && !said.contains("has run"), "{said}");
    }
}

#[test]
fn a_named_rust_comes_before_a_toolchain_file_and_that_before_an_outer_cargo() {
    for (origin, is_named) in [
        ("", true),
        ("CARGO=cargo RUSTUP_TOOLCHAIN_SOURCE=cli", true),
        ("CARGO=cargo RUSTUP_TOOLCHAIN_SOURCE=env", true),
        ("CARGO=cargo RUSTUP_TOOLCHAIN_SOURCE=default", false),
        ("CARGO=cargo RUSTUP_TOOLCHAIN_SOURCE=toolchain-file", false),
        ("CARGO=cargo", false),
    ] {
        let variables = format!("RUSTUP_TOOLCHAIN=beta {origin}");
        let runs_beta = |files| said("rust", files, &variables).ends_with("beta has run");
        assert!(runs_beta(&[]), "{origin}");
        for files in [&[("rust-toolchain", "")], &[("../rust-toolchain.toml", "")]] {
            assert_eq!(runs_beta(files), is_named, "{origin}");
        }
    }
}

#[test]
fn a_target_that_rustup_cannot_add_is_named_with_its_command() {
    let said = said("rust", &[("no-target", "")], "RUSTUP_TOOLCHAIN=beta");
    assert!(said.contains("error: no network"), "{said}");
    let command = "rustup target add wasm32-unknown-unknown --toolchain beta";
    assert!(said.ends_with(command), "{said}");
}
