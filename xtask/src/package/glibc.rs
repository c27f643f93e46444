//! Which C library programs for Linux need, from the headers that the loader checks before it starts them.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::install::PROGRAMS;
use crate::run;

/// How the names of the libraries begin that the Debian package depends on, and that each Linux has.
const LIBRARIES: [&str; 4] = ["ld-linux-", "libc.so.6", "libgcc_s.so.1", "libm.so.6"];

/// A release of the GNU C library.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Glibc(pub(crate) u32, pub(crate) u32);

impl fmt::Display for Glibc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Glibc {
    /// The oldest release with which the programs below a prefix start. Fails if they need other [`LIBRARIES`].
    pub(crate) fn needed_by(prefix: &Path) -> Result<Self> {
        let mut objdump = Command::new("objdump");
        objdump.env("LC_ALL", "C").arg("--private-headers");
        objdump.args(PROGRAMS.map(|program| prefix.join("bin").join(program)));
        Self::newest_in(&run::output(&mut objdump)?)
    }

    fn newest_in(headers: &str) -> Result<Self> {
        let mut newest = None;
        for line in headers.lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["NEEDED", library] => ensure!(
                    LIBRARIES.iter().any(|known| library.starts_with(known)),
                    "a program needs {library}, which users may not have; link it statically"
                ),
                [_, _, _, name] if name.starts_with("GLIBC_") => {
                    let unknown = || format!("a program needs {name}; add it to {}", file!());
                    newest = newest.max(Some(Self::introducing(name).with_context(unknown)?));
                }
                _ => {}
            }
        }
        newest.context("the programs are not linked with glibc")
    }

    /// The first release that has a symbol version, such as `GLIBC_2.2.5`.
    fn introducing(name: &str) -> Option<Self> {
        if name == "GLIBC_ABI_DT_RELR" {
            return Some(Self(2, 36));
        }
        let mut numbers = name.strip_prefix("GLIBC_")?.split('.').map(str::parse);
        Some(Self(numbers.next()?.ok()?, numbers.next()?.ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needed(library: &str, versions: &str) -> String {
        let mut headers = format!("  NEEDED   {library}\n  required from {library}:\n");
        for version in versions.split(' ') {
            headers.extend(["    0x09691a75 0x00 03 ", version, "\n"]);
        }
        Glibc::newest_in(&headers).map_or_else(|error| error.to_string(), |it| it.to_string())
    }

    #[test]
    fn the_newest_symbol_version_counts_and_an_unknown_need_is_refused() {
        for (library, versions, expected) in [
            ("libc.so.6", "GLIBC_2.2.5 GLIBC_2.34 GLIBC_2.9", "2.34"),
            ("libc.so.6", "GLIBC_ABI_DT_RELR GLIBC_2.34", "2.36"),
            ("libc.so.6", "GLIBC_2.34 GLIBC_PRIVATE", "GLIBC_PRIVATE"),
            ("libssl.so.3", "GLIBC_2.34", "needs libssl.so.3"),
            ("libgcc_s.so.1", "GCC_3.0", "not linked with glibc"),
        ] {
            let found = needed(library, versions);
            assert!(found.contains(expected), "{versions}: {found}");
        }
    }
}
