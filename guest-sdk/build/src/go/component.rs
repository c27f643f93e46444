//! Makes a component of the module that Go has compiled.
//!
//! Go imports WASI preview 1. The usual adapter for it allocates, and calls the host for each reading of a clock, also while a
//! component must not. So the SDK implements the few functions that Go needs, and the adapter here only connects them.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, bail};
use wasmparser::{FuncType, Parser, Payload, TypeRef};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};

use crate::component::check_world;

const PREVIEW_1: &str = "wasi_snapshot_preview1";

/// The SDK exports its implementation of an import under the import's name with this prefix.
const PREFIX: &str = "hostd_";

/// Error numbers of preview 1. Go looks for open directories until it gets the first.
const BAD_DESCRIPTOR: u32 = 8;
const NOT_IMPLEMENTED: u32 = 52;

/// hostd's limit for a table. Go's has an element for each function, after 4096 unused ones.
const TABLE_ELEMENTS_MAX: u64 = 20_000;

pub(super) fn make(module: &[u8]) -> Result<Vec<u8>> {
    let interface = Interface::of(module)?;
    if interface.table_elements > TABLE_ELEMENTS_MAX {
        bail!(
            "the plugin has {} functions more than hostd can run; remove large dependencies",
            interface.table_elements - TABLE_ELEMENTS_MAX
        );
    }
    let encode = || {
        let adapter = wat::parse_str(interface.adapter()?)?;
        let (mut resolve, _) = crate::wit::parsed(crate::wit::FULL);
        let package = resolve.push_str("wasi.wit", include_str!("wasi.wit"))?;
        let world = resolve.select_world(&[package], None)?;
        let mut module = module.to_vec();
        embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false)?;
        let component = ComponentEncoder::default()
            .module(&module)?
            .adapter(PREVIEW_1, &adapter)?
            .validate(true)
            .encode()?;
        check_world(&component)?;
        anyhow::Ok(component)
    };
    encode().context(
        "the compiled module is no plugin; remove functions with go:wasmimport or go:wasmexport, and update the SDK \
         with `hostctl plugin sdk`",
    )
}

/// What a module imports of preview 1, what it exports, and the size of its table.
#[derive(Default)]
struct Interface<'a> {
    imports: Vec<(&'a str, FuncType)>,
    exports: Vec<&'a str>,
    table_elements: u64,
}

impl<'a> Interface<'a> {
    fn of(module: &'a [u8]) -> Result<Self> {
        let (mut interface, mut types) = (Self::default(), Vec::new());
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::TypeSection(section) => {
                    types = section
                        .into_iter_err_on_gc_types()
                        .collect::<Result<_, _>>()?;
                }
                Payload::ImportSection(section) => {
                    for import in section.into_imports() {
                        let import = import?;
                        if let (PREVIEW_1, TypeRef::Func(index)) = (import.module, import.ty) {
                            let ty = types.get(index as usize).context("an import has no type")?;
                            interface.imports.push((import.name, ty.clone()));
                        }
                    }
                }
                Payload::TableSection(section) => {
                    for table in section {
                        interface.table_elements += table?.ty.initial;
                    }
                }
                Payload::ExportSection(section) => {
                    for export in section {
                        interface.exports.push(export?.name);
                    }
                }
                _ => {}
            }
        }
        // The packages `runtime` and `syscall` import some functions each.
        interface.imports.sort_by_key(|(name, _)| *name);
        interface.imports.dedup_by_key(|(name, _)| *name);
        Ok(interface)
    }

    /// The adapter in the text format. Each function calls the SDK's, or fails if the SDK has none.
    fn adapter(&self) -> Result<String> {
        let (mut imports, mut functions) = (String::new(), String::new());
        for (name, ty) in &self.imports {
            let parameters = ty.params().iter().map(|ty| format!("(param {ty})"));
            let results = ty.results().iter().map(|ty| format!("(result {ty})"));
            let signature: String = parameters.chain(results).collect();
            write!(functions, "(func (export {name:?}) {signature}")?;
            let own = format!("{PREFIX}{name}");
            if self.exports.contains(&&*own) {
                write!(
                    imports,
                    "(import \"__main_module__\" {own:?} (func ${own} {signature}))"
                )?;
                for index in 0..ty.params().len() {
                    write!(functions, " local.get {index}")?;
                }
                write!(functions, " call ${own})")?;
            } else if ty.results().is_empty() {
                bail!("the SDK does not implement `{name}`");
            } else if name.starts_with("fd_") {
                write!(functions, " i32.const {BAD_DESCRIPTOR})")?;
            } else {
                write!(functions, " i32.const {NOT_IMPLEMENTED})")?;
            }
        }
        Ok(format!("(module {imports} {functions})"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_adapter_calls_the_sdk_or_fails() {
        let module = wat::parse_str(
            r#"(module
                (import "wasi_snapshot_preview1" "random_get" (func (param i32 i32) (result i32)))
                (import "wasi_snapshot_preview1" "fd_close" (func (param i32) (result i32)))
                (import "wasi_snapshot_preview1" "random_get" (func (param i32 i32) (result i32)))
                (func (export "hostd_random_get") (param i32 i32) (result i32) i32.const 0))"#,
        )
        .unwrap();
        let adapter = Interface::of(&module).unwrap().adapter().unwrap();
        wasmparser::validate(&wat::parse_str(&adapter).unwrap()).unwrap();
        assert!(adapter.contains("local.get 1 call $hostd_random_get)"));
        assert!(adapter.contains("(result i32) i32.const 8)"));
    }

    #[test]
    fn a_module_with_too_many_functions_is_refused() {
        let module = wat::parse_str("(module (table 20003 funcref))").unwrap();
        let error = make(&module).unwrap_err().to_string();
        assert!(error.contains("3 functions more"), "{error}");
    }

    #[test]
    fn a_module_without_the_sdks_exports_is_refused() {
        let error = make(b"\0asm\x01\0\0\0").unwrap_err();
        assert!(error.to_string().contains("no plugin"), "{error:#}");
    }
}
