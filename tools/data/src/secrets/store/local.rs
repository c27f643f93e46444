//! Finds the files of a directory that can be objects, and says why others cannot.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use crate::secrets::names::{self, MIRRORS_OWN, PATH_BYTES_MAX};

/// The link by which Kubernetes switches all files of a mounted Secret or ConfigMap at once.
const KUBERNETES_DATA: &str = "..data";

/// The directory with the present files, if this is a volume of Kubernetes: `..data` is a link to a directory beside it, and
/// each file `NAME` is a link to `..data/NAME`.
pub(super) fn kubernetes_data(directory: &Path) -> Option<PathBuf> {
    let is_internal = |name: &Path| {
        name.to_str()
            .is_some_and(|it| it.starts_with("..") && it.len() > 2 && !it.contains('/'))
    };
    let data = directory.join(KUBERNETES_DATA).read_link().ok()?;
    for entry in directory.read_dir().ok()? {
        let name = PathBuf::from(entry.ok()?.file_name());
        let link = directory.join(&name).read_link();
        if !is_internal(&name) && link.ok()? != Path::new(KUBERNETES_DATA).join(name) {
            return None;
        }
    }
    let present = directory.join(&data);
    (is_internal(&data) && !present.is_symlink()).then_some(present)
}

/// The content of a directory.
#[derive(Debug, Default)]
pub(super) struct Local {
    /// Files and their sizes in bytes, by their path relative to the directory.
    pub(super) files: BTreeMap<String, u64>,
    /// Why other files cannot be objects.
    pub(super) refused: Vec<String>,
    /// How many directories are empty.
    pub(super) empty: u64,
}

impl Local {
    /// Reads a directory. An object's path has `prefix_bytes` more than that of its file; a file may have `bytes_max` bytes.
    pub(super) fn read(
        directory: &Path,
        prefix_bytes: usize,
        bytes_max: u64,
        follow_links: bool,
    ) -> io::Result<Self> {
        let mut local = Self::default();
        let mut directories = vec![(directory.to_owned(), String::new())];
        while let Some((directory, behind)) = directories.pop() {
            let mut is_empty = true;
            let named = |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", directory.display()))
            };
            for entry in std::fs::read_dir(&directory).map_err(named)? {
                let entry = entry?;
                is_empty = false;
                if behind.is_empty() && entry.file_name() == MIRRORS_OWN {
                    // The own files of `hostctl pull`, which mirrors to this directory.
                    continue;
                }
                let file = entry.path();
                let Some(name) = entry
                    .file_name()
                    .to_str()
                    .map(|name| format!("{behind}{name}"))
                else {
                    local.refuse(&file, "the name is not UTF-8");
                    continue;
                };
                if let Err(why) = names::check(&name) {
                    local.refuse(&file, why);
                } else if entry.file_name() == KUBERNETES_DATA
                    && kubernetes_data(&directory).is_some()
                {
                    local.refuse(
                        &directory,
                        "it is a volume of Kubernetes; store it with a command of its own",
                    );
                } else if entry.file_type()?.is_dir() {
                    directories.push((file, name + "/"));
                } else if prefix_bytes + name.len() > PATH_BYTES_MAX {
                    local.refuse(&file, "the object's path would have more than 1024 bytes");
                } else {
                    local.add(&file, name, bytes_max, follow_links)?;
                }
            }
            local.empty += u64::from(is_empty);
        }
        Ok(local)
    }

    fn add(
        &mut self,
        file: &Path,
        name: String,
        bytes_max: u64,
        follow_links: bool,
    ) -> io::Result<()> {
        let mut metadata = std::fs::symlink_metadata(file)?;
        if metadata.is_symlink() && follow_links {
            metadata = match std::fs::metadata(file) {
                Ok(metadata) => metadata,
                Err(error) => {
                    self.refuse(file, &format!("the symbolic link is broken: {error}"));
                    return Ok(());
                }
            };
        }
        if metadata.is_symlink() {
            self.refuse(
                file,
                "it is a symbolic link; --follow-links stores the file behind it",
            );
        } else if !metadata.is_file() {
            self.refuse(file, "it is not a regular file");
        } else if metadata.len() > bytes_max {
            let bytes = metadata.len();
            self.refuse(
                file,
                &format!("it has {bytes} bytes; an object may have {bytes_max}"),
            );
        } else {
            self.files.insert(name, metadata.len());
        }
        Ok(())
    }

    #[expect(
        clippy::unnecessary_debug_formatting,
        reason = "names may have line breaks, or bytes that are not text"
    )]
    fn refuse(&mut self, file: &Path, why: &str) {
        self.refused.push(format!("{file:?}: {why}"));
    }
}
