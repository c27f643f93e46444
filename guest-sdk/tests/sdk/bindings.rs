//! The committed bindings are what wit-bindgen makes of the WIT files.

use std::path::Path;

use wit_bindgen_core::{Files, WorldGenerator, wit_parser::Resolve};
use wit_bindgen_rust::{Opts, Ownership};

/// Compares a generated file with the committed one, or writes it if `UPDATE_GOLDENFILES` is set.
fn check(file: &str, wit: &str, world: &str, options: Opts) {
    let sdk = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut resolve = Resolve::default();
    let (package, _) = resolve.push_path(sdk.join(wit)).unwrap();
    let world = resolve.select_world(&[package], Some(world)).unwrap();
    let mut files = Files::default();
    let mut generator = options.build();
    generator.generate(&mut resolve, world, &mut files).unwrap();
    let (_, generated) = files.iter().next().unwrap();

    let file = sdk.join(file);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&file, generated).unwrap();
    }
    let committed = std::fs::read(&file).unwrap_or_default();
    assert!(
        committed == generated,
        "{} is out of date: run `UPDATE_GOLDENFILES=1 cargo xtask test bindings::`, and commit it",
        file.display()
    );
}

#[test]
fn plugin_world_is_current() {
    let options = Opts {
        format: true,
        ownership: Ownership::Borrowing {
            duplicate_if_necessary: false,
        },
        pub_export_macro: true,
        // Generated code would free the list.
        skip: vec!["shared-buffer".into()],
        export_macro_name: Some("export_plugin".into()),
        default_bindings_module: Some("::hostd_sdk::bindings".into()),
        ..Opts::default()
    };
    check("src/bindings/plugin.rs", "../wit", "full-plugin", options);
}

#[test]
fn parts_of_wasi_are_current() {
    let options = || Opts {
        format: true,
        generate_all: true,
        ..Opts::default()
    };
    let [file, wit] = ["clocks.rs", "clocks.wit"].map(|name| format!("src/bindings/{name}"));
    check(&file, &wit, "clocks", options());
    let fixture = |name| format!("../tests/fixtures/wasi/src/{name}");
    let [file, wit] = ["bindings.rs", "system.wit"].map(fixture);
    check(&file, &wit, "system", options());
}
