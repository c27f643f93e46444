//! The files of a new crate. They are in `templates/plugin` as they come out, but for the names.

use std::path::Path;

use super::name::Name;
use super::sdk::Sdk;
use crate::exit::Exit;
use crate::plugin::sdk::sources;
use crate::plugin::write_file;

const FILES: [(&str, &str); 7] = [
    (
        "Cargo.toml",
        include_str!("../../../templates/plugin/Cargo.toml.in"),
    ),
    (
        "src/lib.rs",
        include_str!("../../../templates/plugin/lib.rs.in"),
    ),
    (
        "tests/golden.rs",
        include_str!("../../../templates/plugin/golden.rs.in"),
    ),
    (
        "tests/scripts/visits_are_counted.script",
        include_str!("../../../templates/plugin/visits_are_counted.script"),
    ),
    (
        "tests/scripts/pages_are_forgotten.script",
        include_str!("../../../templates/plugin/pages_are_forgotten.script"),
    ),
    (
        "README.md",
        include_str!("../../../templates/plugin/README.md.in"),
    ),
    (".gitignore", "/target\n/data\n"),
];

/// Writes them, and tells which they are.
pub(super) fn write(directory: &Path, name: &Name, sdk: &Sdk) -> Result<Vec<&'static str>, Exit> {
    let [sdk_itself, testing] = sdk.dependencies();
    for (path, template) in FILES {
        let text = template
            .replace("@NAME@", name.as_str())
            .replace("@TYPE@", &name.type_name())
            .replace("@SDK@", &sdk_itself)
            .replace("@TESTING@", &testing);
        write_file(&directory.join(path), text.as_bytes())?;
    }
    let mut files: Vec<_> = FILES.iter().map(|(path, _)| *path).collect();
    if let Some(lock) = sdk.lock_file() {
        write_file(&directory.join("Cargo.lock"), lock.as_bytes())?;
        files.push("Cargo.lock");
    }
    if let Sdk::Copy = sdk {
        sources::copy_into(directory)?;
    }
    Ok(files)
}
