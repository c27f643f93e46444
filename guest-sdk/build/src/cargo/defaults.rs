//! Gives a plugin the SDK's allocator and `memcmp`, unless it has its own.
//!
//! A program has only one of each, and stable Rust has no weak definitions. So `#[plugin]` defines them under a `cfg`.

use std::path::Path;

use anyhow::Result;

struct Definition {
    /// The compiler flag that adds it.
    flag: &'static str,
    /// What a source file says that has its own.
    in_source: &'static str,
    /// What the compiler says if there are two.
    in_error: &'static str,
}

const DEFINITIONS: [Definition; 2] = [
    Definition {
        flag: "--cfg=hostd_allocator",
        in_source: "global_allocator",
        in_error: "global allocator",
    },
    Definition {
        flag: "--cfg=hostd_memcmp",
        in_source: "memcmp",
        in_error: "memcmp",
    },
];

/// Compiles a crate with the definitions that it lacks. `rustc` takes flags, and whether to print the compiler's messages
/// instead of returning them.
pub(super) fn compile<T>(
    sources: &Path,
    verbose: bool,
    rustc: impl Fn(&[&str], bool) -> Result<T>,
) -> Result<T> {
    let mut added = Vec::from(DEFINITIONS);
    added.retain(|definition| !mentions(sources, definition.in_source));
    loop {
        let flags: Vec<_> = added.iter().map(|definition| definition.flag).collect();
        let error = match rustc(&flags, verbose) {
            Err(error) if !flags.is_empty() => error,
            result => return result,
        };
        // Only the compiler finds a definition in a dependency or a macro.
        let repeated = verbose.then(|| rustc(&flags, false).err()).flatten();
        let messages = repeated.as_ref().unwrap_or(&error).to_string();
        added.retain(|definition| !messages.contains(definition.in_error));
        if added.len() == flags.len() {
            return Err(error);
        }
        if verbose {
            eprintln!(
                "note: a dependency has its own allocator or memcmp, so the build starts again without the SDK's. To skip \
                 the first attempt, write `global_allocator` or `memcmp` in a comment in src/"
            );
        }
    }
}

/// Whether a Rust file in this directory or below it contains the word.
fn mentions(directory: &Path, word: &str) -> bool {
    let mut entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            return mentions(&path, word);
        }
        path.extension().is_some_and(|extension| extension == "rs")
            && std::fs::read_to_string(path).is_ok_and(|text| text.contains(word))
    })
}

#[cfg(test)]
mod tests {
    use anyhow::{bail, ensure};

    use super::*;

    #[test]
    fn a_definition_in_the_sources_is_not_added() {
        let sources = tempfile::tempdir().unwrap();
        let flags = || compile(sources.path(), false, |flags, _| Ok(flags.join(" "))).unwrap();
        assert_eq!(flags(), "--cfg=hostd_allocator --cfg=hostd_memcmp");
        std::fs::create_dir(sources.path().join("heap")).unwrap();
        std::fs::write(sources.path().join("heap/mod.rs"), "#[global_allocator]").unwrap();
        assert_eq!(flags(), "--cfg=hostd_memcmp");
    }

    #[test]
    fn a_definition_that_conflicts_is_left_out() {
        let sources = tempfile::tempdir().unwrap();
        let rustc = |flags: &[&str], prints: bool| {
            let message = if prints {
                ""
            } else {
                "conflicts with global allocator in: heap"
            };
            ensure!(!flags.contains(&"--cfg=hostd_allocator"), "{message}");
            Ok(flags.join(" "))
        };
        for verbose in [false, true] {
            assert_eq!(
                compile(sources.path(), verbose, rustc).unwrap(),
                "--cfg=hostd_memcmp"
            );
            assert!(
                compile::<()>(sources.path(), verbose, |_, _| bail!("mismatched types")).is_err()
            );
        }
    }
}
