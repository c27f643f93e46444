//! Builds plugins with the toolchain of this machine.

#[path = "build/toolchains.rs"]
mod toolchains;

use std::path::{Path, PathBuf};

use hostd_plugin_build::{Inputs, Language, Options, Plugin, build};

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// A crate outside of any workspace, with this source.
fn crate_with(source: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let manifest = "[package]\nname = \"lone\"\nversion = \"0.1.0\"\nedition = \"2024\"\n";
    std::fs::write(directory.path().join("Cargo.toml"), manifest).unwrap();
    std::fs::create_dir(directory.path().join("src")).unwrap();
    std::fs::write(directory.path().join("src/lib.rs"), source).unwrap();
    directory
}

fn build_crate(source: &str) -> anyhow::Result<Plugin> {
    let directory = crate_with(source);
    let options = Options {
        // The directory in which other tests build plugins, so the dependencies are compiled already.
        target_dir: Some(Path::new(env!("CARGO_TARGET_TMPDIR")).join("../guest")),
        ..Options::default()
    };
    build(directory.path(), &options)
}

#[test]
fn a_plugin_of_this_workspace_is_built_by_directory_and_by_name() {
    let lock = std::fs::read(workspace().join("Cargo.lock")).unwrap();
    let by_directory = build(workspace().join("plugins/ticket"), &Options::default()).unwrap();
    assert_eq!(by_directory.name, "ticket");
    assert!(
        by_directory.component.starts_with(b"\0asm\x0d\0\x01\0"),
        "it is a component"
    );

    let options = Options {
        keep_names: true,
        ..Options::default()
    };
    let named = build(workspace().join("plugins/ticket"), &options).unwrap();
    // A part of mangled names.
    let has_names = |component: &[u8]| String::from_utf8_lossy(component).contains("9hostd_sdk");
    assert!(has_names(&named.component) && !has_names(&by_directory.component));

    let options = Options {
        package: Some("ticket".into()),
        ..Options::default()
    };
    let by_name = build(workspace(), &options).unwrap();
    assert_eq!(
        by_name.component, by_directory.component,
        "builds are reproducible"
    );
    let lock_after = std::fs::read(workspace().join("Cargo.lock")).unwrap();
    assert!(lock == lock_after, "Cargo.lock was rewritten");
}

#[test]
fn builds_at_the_same_time_do_not_disturb_each_other() {
    let output = tempfile::tempdir().unwrap();
    let builds: Vec<_> = (0..3)
        .map(|_| {
            let output = output.path().to_owned();
            std::thread::spawn(move || {
                let plugin = build(workspace().join("plugins/ticket"), &Options::default())?;
                let file = plugin.write(output)?;
                anyhow::Ok((file, plugin.component))
            })
        })
        .collect();
    for build in builds {
        let (file, component) = build.join().unwrap().unwrap();
        assert_eq!(std::fs::read(file).unwrap(), component);
    }
}

#[test]
fn no_path_of_this_machine_is_in_a_component() {
    let plugin = build(workspace().join("plugins/kv"), &Options::default()).unwrap();
    let text = String::from_utf8_lossy(&plugin.component);
    let home = std::env::home_dir().unwrap();
    assert!(!text.contains(&format!("{}/", home.display())));
}

#[test]
fn the_error_for_a_library_says_what_a_plugin_needs() {
    let error = build_crate("pub fn nothing() {}").unwrap_err();
    assert!(format!("{error:#}").contains("#[plugin]"), "{error:#}");
}

#[test]
fn errors_of_the_compiler_are_passed_on() {
    let error = build_crate("pub fn nothing() -> u32 { \"text\" }").unwrap_err();
    assert!(
        format!("{error:#}").contains("mismatched types"),
        "{error:#}"
    );
}

#[test]
fn the_error_without_a_package_names_the_directory() {
    let empty = tempfile::tempdir().unwrap();
    let error = build(empty.path(), &Options::default()).unwrap_err();
    assert!(
        error.to_string().contains("not a cargo package"),
        "{error:#}"
    );

    let error = build(workspace(), &Options::default()).unwrap_err();
    assert!(
        error.to_string().contains("name one of its packages"),
        "{error:#}"
    );

    let options = Options {
        package: Some("nonesuch".into()),
        ..Options::default()
    };
    let error = build(workspace(), &options).unwrap_err();
    assert!(
        error.to_string().contains("no package `nonesuch`"),
        "{error:#}"
    );
}

#[test]
fn two_work_trees_with_one_target_directory_get_their_own_code() {
    let shared = Path::new(env!("CARGO_TARGET_TMPDIR")).join("../guest");
    let trees = ["first", "second"].map(|word| {
        let sdk = workspace().join("guest-sdk").canonicalize().unwrap();
        let source = format!(
            "use hostd_sdk::prelude::*;\nstruct Lone;\n#[plugin]\nimpl Lone {{\n/// Names the tree.\n#[read]\nfn word() -> &'static str {{ \"the {word} tree\" }}\n}}"
        );
        let tree = crate_with(&source);
        let manifest = tree.path().join("Cargo.toml");
        let text = std::fs::read_to_string(&manifest).unwrap();
        let text = format!("{text}[dependencies]\nhostd-sdk = {{ path = {sdk:?} }}\n");
        std::fs::write(manifest, text).unwrap();
        // Stale results must also go if the user keeps cargo's intermediate files elsewhere.
        std::fs::create_dir(tree.path().join(".cargo")).unwrap();
        let configuration = tree.path().join(".cargo/config.toml");
        std::fs::write(configuration, "build.build-dir = 'elsewhere'").unwrap();
        // Uses dependencies that are downloaded already.
        std::fs::copy(workspace().join("Cargo.lock"), tree.path().join("Cargo.lock")).unwrap();
        (tree, format!("the {word} tree"))
    });
    let options = Options {
        target_dir: Some(shared.clone()),
        locked: false,
        ..Options::default()
    };
    // The first tree is built twice. Its files have not changed in between.
    for (tree, word) in [&trees[0], &trees[1], &trees[0]] {
        let component = build(tree.path(), &options).unwrap().component;
        let text = String::from_utf8_lossy(&component);
        assert!(text.contains(word.as_str()), "{word} is not in its plugin");
    }
    assert!(
        shared.join("CACHEDIR.TAG").is_file(),
        "newer cargo needs it to clean"
    );
}

#[test]
fn the_inputs_of_a_build_include_shared_crates_and_embedded_files() {
    let place = tempfile::tempdir().unwrap();
    let root = place.path().canonicalize().unwrap().join("my work");
    let package = |name| format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n");
    let member = package("a-member") + "[dependencies]\nshared.path = \"../shared\"\n";
    let files = [
        (
            "Cargo.toml",
            "[workspace]\nmembers = [\"member\", \"other\"]\n",
            true,
        ),
        ("member/Cargo.toml", &member, true),
        ("member/src/lib.rs", "pub use shared::WORDS;", true),
        ("member/src/log.txt", "", false),
        ("shared/Cargo.toml", &package("shared"), true),
        (
            "shared/src/lib.rs",
            "pub const WORDS: &str = include_str!(\"words.txt\");",
            true,
        ),
        ("shared/src/words.txt", "", true),
        ("other/Cargo.toml", &package("other"), false),
        ("other/src/lib.rs", "", false),
    ];
    for (file, text, _) in files {
        std::fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
        std::fs::write(root.join(file), text).unwrap();
    }
    let options = Options {
        target_dir: Some(Path::new(env!("CARGO_TARGET_TMPDIR")).join("../guest")),
        ..Options::default()
    };
    let error = build(root.join("member"), &options)
        .unwrap_err()
        .to_string();
    assert!(error.contains("does not make a plugin"), "{error}");
    let mut inputs = Inputs::default();
    Language::Rust
        .add_inputs(&root.join("member"), &options, &mut inputs)
        .unwrap();
    for (file, _, is_input) in files {
        assert_eq!(inputs.files.contains(&root.join(file)), is_input, "{file}");
    }
}
