//! What a crate must never reach, by any path of normal dependencies. `ARCHITECTURE.md` says why.

use anyhow::{Result, bail, ensure};
use cluster_tests::workspace_root;

use crate::run;

/// The plugin log. Another crate has the same name.
const LOG: &str = concat!("log@", env!("CARGO_PKG_VERSION"));

/// (from, never to)
const RULES: &[(&str, &str)] = &[
    ("hostd-protocol", "tokio"),
    ("hostd-protocol", "openraft"),
    ("hostd-protocol", "wasmtime"),
    ("hostd-schema", "tokio"),
    ("hostd-schema", "wasmtime"),
    ("hostd-query", "tokio"),
    ("hostd-query", "wasmtime"),
    ("hostd-store", "hostd-schema"),
    ("hostd-store", "wasmtime"),
    ("hostd-store", "tokio"),
    ("hostd-store", "openraft"),
    ("hostd-kernel", "argon2"),
    ("hostd-kernel", "openraft"),
    ("hostd-kernel", "tokio"),
    ("hostd-machine", "tokio"),
    ("hostd-machine", "openraft"),
    ("hostd-archive", "openraft"),
    ("hostd-archive", "wasmtime"),
    ("hostd-client", "hostd-archive"),
    ("hostd-gateway", "openraft"),
    ("hostd-gateway", "wasmtime"),
    ("hostd-replica", "hostd-gateway"),
    ("hostd-replica", "hostd-backup"),
    ("hostd-backup", "hostd-gateway"),
    ("hostd-backup", "hostd-replay"),
    ("hostd-replay", "hostd-gateway"),
    ("hostd-client", "openraft"),
    ("hostd-client", "wasmtime"),
    ("hostd-client", "hostd-machine"),
    ("hostd-client", "clap"),
    ("hostd-app", "clap"),
    ("hostd-app", "tokio"),
    ("hostd-codegen", "clap"),
    ("hostd-codegen", "tokio"),
    ("hostd-data", "clap"),
    ("hostd-data", "indicatif"),
    ("hostd-data", "hostd-archive"),
    ("hostd-data", "hostd-machine"),
    ("hostd-past", "clap"),
    ("hostd-past", "indicatif"),
    ("hostd-project", "clap"),
    ("hostd-project", "hostd-machine"),
    ("hostd", "libsqlite3-sys"),
    ("hostd", "tokio-postgres"),
    ("hostd-sdk", "tokio"),
    ("ticket", "tokio"),
    ("ticket", "hostd-machine"),
    ("kv", "tokio"),
    ("kv", "hostd-machine"),
    ("secrets", "tokio"),
    ("secrets", "hostd-machine"),
    (LOG, "tokio"),
    (LOG, "hostd-machine"),
    ("timeseries", "tokio"),
    ("timeseries", "hostd-machine"),
    ("orset", "tokio"),
    ("orset", "hostd-machine"),
    ("xtask", "wasmtime"),
    ("hostd-history", "hostd-protocol"),
];

/// Checks every rule and names each path that breaks one.
pub(crate) fn check() -> Result<()> {
    // A rule about a crate that nobody uses, or that is misspelt, would hold by itself.
    let lock = std::fs::read_to_string(workspace_root().join("Cargo.lock"))?;
    let mut broken = 0;
    for rules in RULES.chunk_by(|one, next| one.0 == next.0) {
        let reached = tree(rules[0].0, "--prefix=none")?;
        for (from, never) in rules {
            ensure!(
                lock.contains(&format!("name = \"{never}\"\n")),
                "Cargo.lock does not know {never}"
            );
            if reached.contains(&format!("\n{never} v")) {
                broken += 1;
                let path = tree(from, &format!("--invert={never}"))?;
                println!("{from} REACHES {never}, which it must not:\n{path}");
            } else {
                println!("{from} does not reach {never}");
            }
        }
    }
    if broken > 0 {
        bail!("{broken} of {} boundaries broken", RULES.len());
    }
    Ok(())
}

/// The normal dependencies of a crate.
fn tree(from: &str, form: &str) -> Result<String> {
    let words = ["tree", "--color=never", "--edges=normal", "-p", from, form];
    run::output(&mut run::cargo(&words))
}
