//! Limits the memory that an instance takes outside of its linear memory and its tables.
//!
//! wasmtime has such a limit too, but it measures its own structures, which change with its version. The sizes here are at most
//! those of wasmtime 48, so each plugin that a release has accepted stays valid.

use std::collections::BTreeSet;

use wasmparser::{
    BinaryReaderError, ElementItems, ExternalKind, Operator, Parser, Payload, TypeRef,
};

use super::PluginError;

/// The limit for all core modules of a component, and the sizes of their items. Fixed by the cluster version.
const BYTES_MAX: u64 = 1 << 20;
const FUNCTION_BYTES: u64 = 32;
const GLOBAL_BYTES: u64 = 16;
const OTHER_IMPORT_BYTES: u64 = 24;

/// wasmtime's own limit. No component that is valid and passes [`check`] reaches it.
pub(super) const POOL_BYTES_MAX: usize = 1 << 30;

/// Refuses a component with too many globals, imports, and functions that are exported or in a table.
pub(super) fn check(component: &[u8]) -> Result<(), PluginError> {
    let bytes = bytes(component).map_err(|error| PluginError::Invalid(error.to_string()))?;
    if bytes > BYTES_MAX {
        return Err(PluginError::Resources(format!(
            "its globals, imports, exports and the functions in its tables take {bytes} bytes; the limit is {BYTES_MAX}"
        )));
    }
    Ok(())
}

fn bytes(component: &[u8]) -> Result<u64, BinaryReaderError> {
    // The functions of the present module that can be referred to.
    let (mut bytes, mut referred) = (0, BTreeSet::new());
    for payload in Parser::new(0).parse_all(component) {
        let mut expressions = Vec::new();
        match payload? {
            Payload::ImportSection(imports) => {
                for import in imports.into_imports() {
                    bytes += match import?.ty {
                        TypeRef::Func(_) => FUNCTION_BYTES,
                        _ => OTHER_IMPORT_BYTES,
                    };
                }
            }
            Payload::GlobalSection(globals) => {
                for global in globals {
                    bytes += GLOBAL_BYTES;
                    expressions.push(global?.init_expr);
                }
            }
            Payload::ExportSection(exports) => {
                let exports = exports.into_iter().flatten();
                let functions = exports.filter(|it| it.kind == ExternalKind::Func);
                referred.extend(functions.map(|it| it.index));
            }
            Payload::ElementSection(segments) => {
                for segment in segments {
                    match segment?.items {
                        ElementItems::Functions(it) => referred.extend(it.into_iter().flatten()),
                        ElementItems::Expressions(_, it) => {
                            expressions.extend(it.into_iter().flatten());
                        }
                    }
                }
            }
            Payload::End(_) => bytes += FUNCTION_BYTES * std::mem::take(&mut referred).len() as u64,
            _ => {}
        }
        for expression in expressions {
            if let Operator::RefFunc { function_index } =
                expression.get_operators_reader().read()?
            {
                referred.insert(function_index);
            }
        }
    }
    Ok(bytes)
}
