//! Makes a component of a core module, and refuses modules that are not plugins.

use std::fmt;

use anyhow::{Context as _, Result, bail};
use wasmparser::{ComponentImport, ComponentTypeRef, Parser, Payload};
use wit_component::ComponentEncoder;

use crate::getrandom;

/// The only allowed imports of a plugin: those of the plugin world, and WASI in a crate with bindings for it.
const IMPORTS: [&str; 2] = ["hostd:plugin/", "wasi:"];

/// What a plugin exports: the functions of `wit/world.wit`.
const EXPORTS: [&str; 5] = ["describe", "apply", "query", "wake", "migrate"];

/// The error for a module that uses wasm-bindgen.
#[derive(Debug)]
pub(crate) struct NeedsJavaScript;

impl fmt::Display for NeedsJavaScript {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "a dependency calls JavaScript, which hostd does not have; turn off the feature that \
             `cargo tree --target wasm32-unknown-unknown -e features -i wasm-bindgen` shows",
        )
    }
}

/// Turns a core module with wit-bindgen's metadata into a component.
///
/// Fails when the module is no plugin: when it lacks an export of the plugin world, or imports
/// what no host provides.
pub fn componentize(module: &[u8]) -> Result<Vec<u8>> {
    let imports = imports(module).context("the module cannot be made a component")?;
    if imports.iter().any(|(from, _)| from.contains("wbindgen")) {
        bail!(NeedsJavaScript);
    }
    let component = ComponentEncoder::default()
        .module(module)
        .and_then(|encoder| getrandom::adapt(encoder, &imports))
        .and_then(|encoder| encoder.validate(true).encode())
        .context("the module cannot be made a component")?;
    check_world(&component)?;
    Ok(component)
}

/// What a core module imports: the module and the name of each.
fn imports(module: &[u8]) -> Result<Vec<(&str, &str)>> {
    let mut imports = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        if let Payload::ImportSection(section) = payload? {
            for import in section.into_imports() {
                let import = import?;
                imports.push((import.module, import.name));
            }
        }
    }
    Ok(imports)
}

/// Checks what the component exports and imports.
pub(crate) fn check_world(component: &[u8]) -> Result<()> {
    let mut exports = Vec::new();
    // Modules and components inside the component have exports and imports of their own.
    let mut depth = 0;
    for payload in Parser::new(0).parse_all(component) {
        match payload? {
            Payload::Version { .. } => depth += 1,
            Payload::End(_) => depth -= 1,
            Payload::ComponentExportSection(section) if depth == 1 => {
                for export in section {
                    exports.push(export?.name.name);
                }
            }
            Payload::ComponentImportSection(section) if depth == 1 => {
                for import in section {
                    check_import(&import?)?;
                }
            }
            _ => {}
        }
    }
    match EXPORTS.iter().find(|name| !exports.contains(name)) {
        None => Ok(()),
        Some(name) => {
            bail!("it does not export `{name}`; is there an `impl` block with #[plugin]?")
        }
    }
}

fn check_import(import: &ComponentImport<'_>) -> Result<()> {
    let name = import.name.name;
    // An import of a type needs nothing from the host. It names a type of another import.
    let is_type = matches!(import.ty, ComponentTypeRef::Type(_));
    if !is_type && !IMPORTS.iter().any(|known| name.starts_with(known)) {
        bail!("it imports `{name}`, which hostd does not provide");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The smallest module: magic number and version.
    const EMPTY_MODULE: &[u8] = b"\0asm\x01\0\0\0";

    #[test]
    fn the_error_for_a_module_without_exports_names_the_plugin_attribute() {
        let error = componentize(EMPTY_MODULE).unwrap_err();
        assert!(format!("{error:#}").contains("#[plugin]"), "{error:#}");
    }

    #[test]
    fn a_module_that_imports_javascript_is_refused() {
        let module = [EMPTY_MODULE, b"\x02\x10\x01\x0a__wbindgen\x01f\0\0"].concat();
        assert!(componentize(&module).unwrap_err().is::<NeedsJavaScript>());
    }

    #[test]
    fn garbage_is_refused() {
        assert!(componentize(b"not wasm").is_err());
        assert!(componentize(b"").is_err());
    }
}
