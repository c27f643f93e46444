//! Compares the public Rust API of a release with today's, by rustdoc's JSON.
//!
//! Most types of the libraries are re-exports of other crates, so the comparison follows `pub use` from crate to crate.

mod signature;
mod surface;

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::workspace_root;
use serde_json::Value;

use super::libraries::Libraries;
use super::release::Release;
use crate::{build, run};
use surface::Surface;

/// The crates that users depend on.
const CRATES: [&str; 4] = ["hostd", "hostd_client", "hostd_sdk", "hostd_testing"];

/// The programs do not depend on the SDK.
const BUILD_SDK: [&str; 3] = ["build", "--package=hostd-sdk", "--all-features"];

/// `is_superseded`: a later release may have made a change, which then cannot be taken back.
pub(super) fn check(release: &Release, today: &Libraries, is_superseded: bool) -> Result<()> {
    let rustdoc = run::cargo(&["--version"]).output()?.stdout;
    let rustdoc = String::from_utf8(rustdoc)?;
    // The format of the JSON depends on the toolchain.
    let cache = release
        .directory
        .join("api")
        .join(rustdoc.split(' ').nth(1).unwrap_or_default());
    fs::create_dir_all(&cache)?;
    let old = Surface::of(&CRATES, &|name| {
        let file = cache.join(format!("{name}.json"));
        if let Ok(Ok(cached)) = fs::read(&file).map(|bytes| serde_json::from_slice(&bytes)) {
            return Ok(cached);
        }
        let libraries = if is_sdk(name) {
            Libraries::build(&mut release.tree.cargo(&BUILD_SDK))?
        } else {
            release.build()?
        };
        let json = libraries.document(name, &metadata(&release.tree.root)?, false)?;
        fs::write(file, json.to_string())?;
        Ok(json)
    })?;

    let sdk = Libraries::build(run::cargo(&BUILD_SDK).args(["--profile", build::QUICK]))?;
    let metadata = metadata(workspace_root())?;
    // A released name may be hidden today.
    let new = Surface::of(&CRATES, &|name| {
        let libraries = if is_sdk(name) { &sdk } else { today };
        libraries.document(name, &metadata, true)
    })?;

    let mut errors = 0;
    for difference in old.differences(&new) {
        let is_error = difference.is_promised && !is_superseded;
        errors += usize::from(is_error);
        eprintln!(
            "{}: {}",
            if is_error { "error" } else { "warning" },
            difference.text
        );
    }
    eprintln!(
        "compared {} names, signatures and implementations",
        old.len()
    );
    ensure!(
        errors == 0,
        "{errors} changes can break callers; keep the released items as they are, and add new ones beside them"
    );
    Ok(())
}

fn is_sdk(name: &str) -> bool {
    name.starts_with("hostd_sdk")
}

fn metadata(root: &Path) -> Result<Value> {
    let mut cargo = run::cargo(&[
        "metadata",
        "--format-version=1",
        "--all-features",
        "--filter-platform=host-tuple",
    ]);
    let output = cargo.current_dir(root).stderr(Stdio::inherit()).output()?;
    serde_json::from_slice(&output.stdout).context("`cargo metadata` has failed")
}

#[cfg(test)]
mod tests {
    use super::super::tree::shell;
    use super::*;

    const FACADE: &str = "
        pub use hostd_protocol::{Closed, Kind, Open, Plugin, Renamed, functions::*};
        pub fn policy() -> hostd_protocol::Policy { loop {} }";

    /// `<old|new>` marks a change.
    const PROTOCOL: &str = "
        mod private { <#[derive(Clone)]|> pub struct Closed { pub a: u8, <|pub b: u8> } }
        pub use private::Closed;
        pub enum Kind { A { x: u8, <|y: u8> }, <|B> }
        pub struct Policy { pub rules: u8, <|_private: u8> }
        pub trait Plugin { fn run(); <|fn stop(); fn provided() {}> }
        #[non_exhaustive] pub struct Open { pub a: <u8|u16>, <|pub b: u8> }
        impl Open { <pub fn removed() {}|pub fn added() {}> }
        <pub struct Renamed {}|pub struct Better {} pub type Renamed = Better;>
        pub mod functions {
            pub fn changed(_: &<|mut> u8) {}
            pub <|const> fn same(<a|b>: super::<Renamed|Better>) {}
        }";

    fn surface(side: usize) -> Surface {
        let parts = PROTOCOL.split(['<', '>']);
        let protocol: String = parts
            .map(|part| part.split('|').nth(side).unwrap_or(part))
            .collect();
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        fs::write(directory.join("hostd_protocol.rs"), protocol).unwrap();
        fs::write(directory.join("hostd.rs"), FACADE).unwrap();
        let script = "flags='--edition=2024 --crate-type=lib --cap-lints=allow'
            rustc $flags --emit=metadata hostd_protocol.rs
            RUSTC_BOOTSTRAP=1 rustdoc $flags -Zunstable-options --output-format=json --output=- -L. --extern hostd_protocol $1.rs";
        let document = |name: &str| {
            let output = shell(directory, script, &[&name])
                .stderr(Stdio::inherit())
                .output()?;
            Ok(serde_json::from_slice(&output.stdout)?)
        };
        Surface::of(&["hostd"], &document).unwrap()
    }

    #[test]
    fn breaking_changes_of_re_exported_items_are_found_and_no_others() {
        let differences = surface(0).differences(&surface(1));
        let promised = differences
            .iter()
            .filter(|difference| difference.is_promised);
        let found = promised.filter_map(|difference| difference.text.lines().next());
        let expected = [
            "hostd::Closed, all fields",
            "hostd::Closed, impl Clone for Closed",
            "hostd::Kind, all variants",
            "hostd::Kind::A, all fields",
            "hostd::Open.a",
            "hostd::Open::removed()",
            "hostd::Plugin, required items",
            "hostd::changed()",
            "hostd_protocol::Policy, all fields",
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
