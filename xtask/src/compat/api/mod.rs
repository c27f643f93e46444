//! Compares the public Rust API of a release with today's, by rustdoc's JSON.
//!
//! Most types of the libraries are re-exports of other crates, so the comparison follows `pub use` from crate to crate.

mod defaults;
mod signature;
mod surface;

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::workspace_root;
use serde_json::Value;

use super::libraries::Libraries;
use super::release::{NEWEST, Release};
use crate::build::Build;
use crate::run;
use surface::Surface;

/// The crates that users depend on.
const CRATES: [&str; 4] = ["hostd", "hostd_client", "hostd_sdk", "hostd_testing"];

/// The API of the newest release, so that the tests need not build that.
const RECORD: &str = "tests/outside/released-api.json";

/// The programs do not depend on the SDK.
const BUILD_SDK: [&str; 3] = ["build", "--package=hostd-sdk", "--all-features"];

/// Compares with the API that the release's sources have. For the newest release, it also writes [`RECORD`].
pub(super) fn check(release: &Release, build: Build) -> Result<()> {
    let rustdoc = run::cargo(&["--version"]).output()?.stdout;
    let rustdoc = String::from_utf8(rustdoc)?;
    // The format of the JSON depends on the toolchain.
    let cache = release
        .directory
        .join("api")
        .join(rustdoc.split(' ').nth(1).unwrap_or_default());
    fs::create_dir_all(&cache)?;
    let old = Surface::of(&CRATES, None, &|name| {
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

    if release.commit.starts_with(NEWEST) {
        fs::write(workspace_root().join(RECORD), old.to_record()?)?;
    }
    compare(&old, build, !release.commit.starts_with(NEWEST))
}

/// Compares with the recorded API of the newest release.
pub(crate) fn check_recorded(build: Build) -> Result<()> {
    let record = fs::read_to_string(workspace_root().join(RECORD)).context(RECORD)?;
    compare(&Surface::from_record(&record)?, build, false).with_context(|| {
        format!("if only the Rust toolchain has changed, `cargo xtask compat --only api` writes {RECORD} anew")
    })
}

/// `is_superseded`: a later release may have made a change, which then cannot be taken back.
fn compare(old: &Surface, build: Build, is_superseded: bool) -> Result<()> {
    let packages = CRATES.map(|name| format!("--package={}", name.replace('_', "-")));
    let mut cargo = build.cargo("build", &packages.each_ref().map(String::as_str));
    let today = Libraries::build(cargo.arg("--lib"))?;
    let metadata = metadata(workspace_root())?;
    // A released name may be hidden today.
    let new = Surface::of(&CRATES, Some(old), &|name| {
        today.document(name, &metadata, true)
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

    /// `«old|new»` marks a change.
    const PROTOCOL: &str = "
        mod private { «#[derive(Clone)]|» pub struct Closed { pub a: u8, «|pub b: u8» } }
        pub use private::Closed;
        pub enum Kind { A { x: u8, «|y: u8» }, «|B» }
        pub struct Policy { pub rules: u8, «|_private: u8» }
        pub trait Plugin { fn run(); «|fn stop(); fn provided() {}» }
        #[non_exhaustive] pub struct Open { pub a: «u8|u16», «|pub b: u8» }
        impl Open { «pub fn removed() {}|pub fn added() {}» }
        «pub struct Renamed {}|pub struct Better {} pub type Renamed = Better;»
        pub mod functions {
            pub fn changed(_: &«|mut» u8) {}
            pub «|const» fn same(«a|b»: super::«Renamed|Better») {}
        }";

    /// `Query` stays compatible. Each of the other structs breaks a caller.
    const DEFAULTS: &str = "
        pub trait Row {}
        pub trait Pick { type Same; type Other; }
        impl<T: Row> Pick for T { type Same = T; type Other = u8; }
        pub struct Query<'a, R, F = ()«|, S = R»>(&'a R, F«|, S»);
        impl<«|'a,» R: Row, F«|, S: Pick»> Query<«'_|'a», R, F«|, S»> {
            pub fn get(&self) -> Option<«R|S::Same»> { None }
            pub fn range(self) -> Query<'static, R«|, (), S»> { loop {} }
        }
        impl<R: Row, F«|, S: Pick»> Iterator for Query<'_, R, F«|, S»> {
            type Item = «R|S::Same»;
            fn next(&mut self) -> Option<Self::Item> { None }
        }
        pub struct Bad<R«|, S = R»>(R«|, S»);
        impl<R: Row«|, S: Pick»> Bad<R«|, S»> {
            pub fn new(_: R) -> Self { loop {} }
            pub fn other_output(self) -> «R|S::Other» { loop {} }
            pub fn other_argument(self) -> Bad<R«|, u8»> { loop {} }
        }
        impl<R«|, S»> Default for Bad<R«|, S»> { fn default() -> Self { loop {} } }
        impl<R«|, S: Pick»> Bad<R«|, S»> { pub fn unproven(self) {} }
        impl<R«|, S»> Bad<R«|, S»> «|where S: Copy» { pub fn narrower(self) {} }
        pub struct Bounded<R«|, S: Copy = R»>(R«|, S»);
        pub struct Changed<R = «u8|u16»>(R);
        pub struct Required<R«|, S»>(R«|, S»);";

    fn surface(facade: &str, protocol: &str, released: Option<&Surface>) -> Surface {
        let side = usize::from(released.is_some());
        let parts = protocol.split(['«', '»']);
        let protocol: String = parts
            .map(|part| part.split('|').nth(side).unwrap_or(part))
            .collect();
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        fs::write(directory.join("hostd_protocol.rs"), protocol).unwrap();
        fs::write(directory.join("hostd.rs"), facade).unwrap();
        let script = "flags='--edition=2024 --crate-type=lib --cap-lints=allow'
            rustc $flags --emit=metadata hostd_protocol.rs
            RUSTC_BOOTSTRAP=1 rustdoc $flags -Zunstable-options --output-format=json --output=- -L. --extern hostd_protocol $1.rs";
        let document = |name: &str| {
            let output = shell(directory, script, &[&name])
                .stderr(Stdio::inherit())
                .output()?;
            Ok(serde_json::from_slice(&output.stdout)?)
        };
        Surface::of(&["hostd"], released, &document).unwrap()
    }

    /// The subjects of the breaking changes.
    fn findings(facade: &str, protocol: &str) -> Vec<String> {
        let old = surface(facade, protocol, None);
        let recorded = Surface::from_record(&old.to_record().unwrap()).unwrap();
        let new = surface(facade, protocol, Some(&recorded));
        let [found, by_record] = [old, recorded].map(|old| {
            let differences = old.differences(&new);
            let promised = differences.iter().filter(|it| it.is_promised);
            let found = promised.filter_map(|difference| difference.text.lines().next());
            found.map(String::from).collect::<Vec<_>>()
        });
        assert_eq!(found, by_record);
        found
    }

    #[test]
    fn an_added_type_parameter_is_compared_at_its_default() {
        let facade = "pub use hostd_protocol::{Bad, Bounded, Changed, Query, Required};";
        let mut found = findings(facade, DEFAULTS);
        // These repeat the finding about their struct, for each auto trait.
        found.retain(|it| !it.contains("for Bounded") && !it.contains("for Required"));
        let expected = [
            "hostd::Bad, impl Default for Bad<R>",
            "hostd::Bad<R>::narrower, bounds of its block",
            "hostd::Bad<R>::new()",
            "hostd::Bad<R>::new, bounds of its block",
            "hostd::Bad<R>::other_argument()",
            "hostd::Bad<R>::other_output()",
            "hostd::Bad<R>::unproven()",
            "hostd::Bad<R>::unproven, bounds of its block",
            "hostd::Bounded",
            "hostd::Changed",
            "hostd::Required",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn breaking_changes_of_re_exported_items_are_found_and_no_others() {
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
        assert_eq!(findings(FACADE, PROTOCOL), expected);
    }
}
