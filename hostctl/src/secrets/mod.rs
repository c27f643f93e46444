//! Commands for the plugin `secrets`: `store` makes objects of files, and `pull` mirrors objects to files.

pub(crate) mod pull;
pub(crate) mod store;

use std::path::Path;

use hostd_data::secrets::Key;

use crate::exit::Exit;

/// Reads the file of `--seal` or `--unseal`.
fn key(file: &Path) -> Result<Key, Exit> {
    let keys = hostd_archive::read_key_file(file).map_err(Exit::Usage)?;
    // The message does not quote the file, which may hold a key.
    Key::parse(&keys).ok_or_else(|| {
        Exit::Usage(format!(
            "{} has no key of age, or a line that is none; make a key file with `age-keygen -o FILE`",
            file.display()
        ))
    })
}
