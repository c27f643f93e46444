//! Packs the clients for TypeScript and Python, from copies that have only the files in git and the licences.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use cluster_tests::{Artifacts, Cluster, workspace_root};

use crate::install::copy;
use crate::package::{self, VERSION, tracked};
use crate::run;

/// Each client's directory, and the script that packs a copy of it into `$OUT`.
const CLIENTS: [(&str, &str); 2] = [
    // The pack is built already, so it needs no scripts. Only the checkout is private.
    (
        "client/typescript",
        r#"npm ci --no-audit --no-fund; npm pkg delete private scripts devDependencies; npm pack --silent --pack-destination "$OUT""#,
    ),
    // The wheel is built from the sdist, which shows that the sdist is complete.
    (
        "client/python",
        r#""$HOSTD/tests/conformance/python-environment" ../env build; ../env/bin/python -m build --outdir "$OUT""#,
    ),
];

/// The names of npm's tarball, the wheel and the sdist.
pub(super) fn files() -> [String; 3] {
    [
        format!("hostd-client-{VERSION}.tgz"),
        format!("hostd_client-{VERSION}-py3-none-any.whl"),
        format!("hostd_client-{VERSION}.tar.gz"),
    ]
}

/// Packs the clients, and tests the packs against a node of these programs.
pub(crate) fn pack_and_test(binaries: &Path) -> Result<()> {
    let artifacts = Artifacts::in_directory(&std::path::absolute(binaries)?)?;
    let place = tempfile::Builder::new().prefix("hostd-packs-").tempdir()?;
    let (root, out) = (workspace_root(), package::directory()?);
    let packs = files().map(|file| out.join(file));
    // A pack of an earlier run must not pass in place of a new one.
    for pack in packs.iter().filter(|pack| pack.exists()) {
        fs::remove_file(pack)?;
    }
    for (client, script) in CLIENTS {
        for file in tracked(&[client])? {
            copy(&root.join(&file), &place.path().join(&file))?;
        }
        let sources = place.path().join(client);
        for licence in ["LICENSE-APACHE", "LICENSE-MIT"] {
            copy(&root.join(licence), &sources.join(licence))?;
        }
        let readme = sources.join("README.md");
        fs::write(&readme, standalone(&fs::read_to_string(&readme)?))?;
        package::open_to_all(&sources)?;
        let mut shell = Command::new("sh");
        shell.args(["-euc", script]).current_dir(sources);
        run::run(shell.env("HOSTD", root).env("OUT", &out))?;
    }

    let mut cluster = Cluster::in_directory(place.path(), artifacts, &[])?;
    cluster.plugins = vec!["ticket".into()];
    cluster.grow_to(1)?;
    let mut test = Command::new(root.join("tests/conformance/packs/test"));
    test.env("HOSTCTL_SERVER", cluster.address(1)?);
    run::run(test.env("HOSTCTL_PKI", cluster.pki()).args(packs))?;
    cluster.stop()
}

/// A client's README for readers without the checkout. The manual has no address on the web, so links to it become paths.
fn standalone(readme: &str) -> String {
    let (mut page, mut rest) = (String::new(), readme);
    while let Some((before, after)) = rest.split_once("](../../")
        && let Some((before, text)) = before.rsplit_once('[')
        && let Some((path, after)) = after.split_once(')')
    {
        page.extend([before, text, " (`", path, "`)"]);
        rest = after;
    }
    page + rest
        + "\nThe paths on this page are in hostd's source. Its archive and its Debian package have them in `share/doc/hostd`.\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_into_the_checkout_become_paths() {
        let page = standalone("See [here](#calls), a[0] and the [errors](../../docs/e.md#all).\n");
        let expected = "See [here](#calls), a[0] and the errors (`docs/e.md#all`).\n";
        assert!(page.starts_with(expected), "{page}");
    }
}
