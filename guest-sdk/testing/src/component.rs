//! Builds the component under test, once in a process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hostd_plugin_build::{Language, Options};
use parking_lot::Mutex;

/// The component that the crate at `manifest_dir` makes.
///
/// Built when first asked for; tests that run at the same time wait for each other. Test
/// binaries that run at the same time wait in cargo.
///
/// # Panics
/// When the crate does not build, with the compiler's output, or when no toolchain is found,
/// with the command that installs one.
pub fn component(manifest_dir: impl AsRef<Path>) -> Arc<[u8]> {
    built(manifest_dir.as_ref()).unwrap_or_else(|error| panic!("{error}"))
}

/// The component of the plugin in a directory, in any language.
pub(crate) fn built(directory: &Path) -> Result<Arc<[u8]>, String> {
    static BUILT: Mutex<BTreeMap<PathBuf, Arc<[u8]>>> = Mutex::new(BTreeMap::new());
    // A build that failed left nothing half done: the next test may report it again.
    let mut built = BUILT.lock();
    if let Some(component) = built.get(directory) {
        return Ok(Arc::clone(component));
    }
    let language =
        Language::of(directory).map_err(|error| format!("{} {error}", directory.display()))?;
    let component = language.build(directory, &Options::default());
    let component: Arc<[u8]> = component.map_err(|error| format!("{error:#}"))?.into();
    built.insert(directory.to_owned(), Arc::clone(&component));
    Ok(component)
}
