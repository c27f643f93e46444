//! The file in which `hostctl plugin fuzz` keeps its sequences for the next run, one in each line.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

/// The size of the file. The newest run's sequences come first, and among them the shortest.
const BYTES_MAX: usize = 4 << 20;

/// Where it is, for the plugin in this directory.
pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join("target/fuzz/corpus")
}

/// Its lines. The fuzzer leaves out damaged ones, and a file that cannot be read only costs time.
pub(super) fn load(path: &Path) -> Vec<String> {
    let mut bytes = Vec::new();
    drop(File::open(path).and_then(|it| it.take(BYTES_MAX as u64).read_to_end(&mut bytes)));
    let text = String::from_utf8_lossy(&bytes);
    text.lines().map(str::to_owned).collect()
}

/// Replaces the lines that a run has begun with by those that it has kept. What another run has added meanwhile stays.
pub(super) fn save(path: &Path, loaded: &[String], kept: &[String]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let lock = File::create(path.with_file_name("lock"))?;
    lock.lock()?;
    // Not every project ignores `target`.
    fs::write(path.with_file_name(".gitignore"), "*\n")?;
    let (present, loaded) = (load(path), loaded.iter().collect::<HashSet<_>>());
    let others = present.iter().filter(|it| !loaded.contains(it));
    let (mut text, mut seen) = (String::new(), HashSet::new());
    for line in kept.iter().chain(others) {
        if text.len() + line.len() < BYTES_MAX && seen.insert(line) {
            text.extend([line, "\n"]);
        }
    }
    hostd_files::replace_file(path, &text, 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_runs_at_once_keep_the_sequences_of_both_within_the_limit() {
        let place = tempfile::tempdir().unwrap();
        let path = path(place.path());
        save(&path, &[], &["old".into()]).unwrap();
        let loaded = load(&path);
        save(&path, &loaded, &["one".into()]).unwrap();
        save(&path, &loaded, &["two".into(), "x".repeat(BYTES_MAX)]).unwrap();
        assert_eq!(load(&path), ["two", "one"]);
    }
}
