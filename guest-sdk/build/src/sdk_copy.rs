//! Refuses a project's copy of the SDK for Go or TypeScript if this build cannot use it.

use std::path::Path;

use anyhow::{Result, ensure};

/// The major and minor version of the oldest copy that fits this build.
const VERSION_MIN: [u32; 2] = [0, 8];

/// Checks the SDK in a directory. A checkout of hostd has no file `VERSION`, and passes.
pub(crate) fn check(sdk: &Path) -> Result<()> {
    let Ok(version) = std::fs::read_to_string(sdk.join("VERSION")) else {
        return Ok(());
    };
    let version = version.trim();
    let numbers = version.split('.').map(|part| part.parse().unwrap_or(0));
    ensure!(
        numbers.ge(VERSION_MIN),
        "the plugin's copy of SDK {version} is too old for this hostd; run `hostctl plugin sdk` to update it"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_copy_is_refused_with_the_command_that_updates_it() {
        let sdk = tempfile::tempdir().unwrap();
        check(sdk.path()).unwrap();
        let with = |version| {
            std::fs::write(sdk.path().join("VERSION"), version).unwrap();
            check(sdk.path())
        };
        for version in ["0.8.0", "0.10.1\n", "1.0.0"] {
            with(version).unwrap();
        }
        let error = with("0.7.9").unwrap_err().to_string();
        assert!(error.contains("0.7.9 is too old"), "{error}");
        assert!(error.contains("`hostctl plugin sdk`"), "{error}");
    }
}
