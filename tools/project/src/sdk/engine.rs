//! Keeps the JavaScript engine that plugins install at the version that their copy of the SDK needs.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::Value;

use super::workspace::npm_sdk;

const PACKAGE: &str = "quickjs-wasi";

/// Sets the engine's version in the `package.json` beside a copy, and in that of each plugin below that uses the copy.
/// Returns whether a file has changed. The next build installs the engine, and updates the lock file.
pub(super) fn pin(copy: &Path) -> io::Result<bool> {
    let copy = copy.canonicalize()?;
    let manifest: Value = serde_json::from_slice(&fs::read(copy.join("package.json"))?)?;
    let version = manifest["tools"][PACKAGE].as_str();
    let version = version.expect("the SDK names its engine");
    let root = copy.parent().expect("a copy is in a directory");

    let mut changed = false;
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        let sdk = npm_sdk(&directory).and_then(|sdk| directory.join(sdk).canonicalize().ok());
        if directory == root || sdk.is_some_and(|sdk| sdk == copy) {
            changed |= set_version(&directory.join("package.json"), version)?;
        }
        // A directory that cannot be read has no plugin that the author builds.
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            let name = entry.file_name();
            let is_generated = matches!(name.to_str(), Some("node_modules" | "target" | ".git"));
            if !is_generated && entry.file_type()?.is_dir() {
                directories.push(entry.path());
            }
        }
    }
    Ok(changed)
}

fn set_version(manifest: &Path, version: &str) -> io::Result<bool> {
    let Ok(old) = fs::read_to_string(manifest) else {
        return Ok(false);
    };
    let new = with_version(&old, version);
    if new != old {
        fs::write(manifest, &new).map_err(|error| {
            let shown = manifest.display();
            io::Error::new(error.kind(), format!("cannot write {shown}: {error}"))
        })?;
    }
    Ok(new != old)
}

/// Changes only the version, so that the file keeps its format. A path or an alias is the author's choice, and stays.
fn with_version(manifest: &str, version: &str) -> String {
    let key = format!("\"{PACKAGE}\"");
    let replaced = |after_key: &str| {
        let (separator, rest) = after_key.split_once('"')?;
        let (old, rest) = rest.split_once('"')?;
        let is_version = separator.trim() == ":" && !old.contains([':', '/', '$']);
        is_version.then(|| format!("{separator}\"{version}\"{rest}"))
    };
    let mut parts = manifest.split(&key);
    let first = parts.next().map(str::to_owned);
    let others = parts.map(|part| replaced(part).unwrap_or_else(|| part.to_owned()));
    let parts: Vec<_> = first.into_iter().chain(others).collect();
    parts.join(&key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_of_the_engine_changes() {
        let old = "{\"a\": \"1.0.0\",\r\n\t\"quickjs-wasi\" :\"^1.0.0\", \"b\": \"1.0.0\"}";
        assert_eq!(with_version(old, "2.0.0"), old.replace("^1", "2"));
        for other in [
            r#"{"quickjs-wasi": "file:../engine"}"#,
            r#"{"keywords": ["quickjs-wasi", "1.0.0"]}"#,
        ] {
            assert_eq!(with_version(other, "2.0.0"), other);
        }
    }
}
