//! Passes two facts to the crate: the target triple, for the engine's identity, and a hash of all that compiled code depends on.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

fn main() {
    let target = std::env::var("TARGET").expect("cargo sets TARGET");
    println!("cargo::rustc-env=HOSTD_TARGET={target}");

    let mut hasher = DefaultHasher::new();
    for path in ["src/sandbox", "../../../Cargo.lock"] {
        println!("cargo::rerun-if-changed={path}");
        hash(Path::new(path), &mut hasher);
    }
    let build = hasher.finish();
    println!("cargo::rustc-env=HOSTD_SANDBOX_BUILD={build:016x}");
}

fn hash(path: &Path, hasher: &mut DefaultHasher) {
    let Ok(entries) = path.read_dir() else {
        return std::fs::read(path).expect("a source file").hash(hasher);
    };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        hash(&path, hasher);
    }
}
