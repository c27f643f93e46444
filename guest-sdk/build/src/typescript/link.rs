//! Joins the engine, the glue and a snapshot into one core module with one memory.
//!
//! The glue imports the engine's memory and functions from the module `engine`. The names of its exports say what they are:
//!
//! | export | |
//! |---|---|
//! | `engine:NAME` | the engine's import `NAME`. Its other imports trap |
//! | `native:NAME` | a function that the engine calls by pointer. These follow the engine's own in the table, in their order |
//! | a global | gets its value from the snapshot |
//! | any other function | an export of the plugin |
//!
//! Of the engine's exports, only the memory and [`FRAMES_LEFT`] stay.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;

use anyhow::{Context as _, Result};
use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{
    CodeSection, ConstExpr, DataSection, ElementSection, Elements, EntityType, ExportKind,
    ExportSection, Function, FunctionSection, GlobalSection, ImportSection, MemorySection,
    MemoryType, Module, RefType, TableSection, TableType, TypeSection,
};
use wasmparser::{Export, ExternalKind, Parser, Payload, TypeRef};

const PAGE_BYTES: usize = 64 << 10;

/// The memory is stored in blocks of this size, without those that are all zero.
const BLOCK_BYTES: usize = 256;

/// The global in which hostd shows how much of its stack is left.
const FRAMES_LEFT: &str = "hostd-frames-left";

/// The state of the engine after the author's module has loaded.
pub(super) struct Snapshot {
    pub(super) memory: Vec<u8>,
    /// The values of the globals that the glue exports, by name.
    pub(super) globals: BTreeMap<String, i32>,
    /// Interfaces that the glue imports and this plugin never calls. Their functions trap, so it runs on hosts without them.
    pub(super) unused: Vec<String>,
}

/// What must be known of both modules before either can be renumbered.
#[derive(Default)]
struct Outline<'a> {
    /// The module, name and type of each imported function.
    imports: Vec<(&'a str, &'a str, u32)>,
    exports: Vec<Export<'a>>,
    types: u32,
    functions: u32,
    globals: u32,
    table_size: u64,
}

impl<'a> Outline<'a> {
    fn of(module: &'a [u8]) -> Result<Self> {
        let mut outline = Self::default();
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::TypeSection(section) => outline.types = section.count(),
                Payload::FunctionSection(section) => outline.functions = section.count(),
                Payload::GlobalSection(section) => outline.globals = section.count(),
                Payload::TableSection(section) => {
                    for table in section {
                        outline.table_size = table?.ty.initial;
                    }
                }
                Payload::ImportSection(section) => {
                    for import in section.into_imports() {
                        let import = import?;
                        if let TypeRef::Func(ty) = import.ty {
                            outline.imports.push((import.module, import.name, ty));
                        }
                    }
                }
                Payload::ExportSection(section) => {
                    outline.exports = section.into_iter().collect::<Result<_, _>>()?;
                }
                _ => {}
            }
        }
        Ok(outline)
    }

    /// The position of an exported function among those that the module defines.
    fn defined(&self, name: &str) -> Option<u32> {
        let export = self.exports.iter().find(|export| export.name == name)?;
        export.index.checked_sub(self.imports.len() as u32)
    }
}

/// Where the items of one module are in the joined module.
struct Renumbering {
    functions: Vec<u32>,
    first_type: u32,
    first_global: u32,
}

impl Reencode for Renumbering {
    type Error = Infallible;

    fn function_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.functions[index as usize])
    }

    fn type_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.first_type + index)
    }

    fn global_index(&mut self, index: u32) -> Result<u32, Error> {
        Ok(self.first_global + index)
    }
}

#[derive(Default)]
struct Sections {
    types: TypeSection,
    imports: ImportSection,
    functions: FunctionSection,
    globals: GlobalSection,
    exports: ExportSection,
    elements: ElementSection,
    code: CodeSection,
}

/// Makes the module. Its functions are the host's, the engine's, the glue's, and then those that trap.
pub(super) fn link(
    engine_module: &[u8],
    glue_module: &[u8],
    snapshot: &Snapshot,
) -> Result<Vec<u8>> {
    let (engine, glue) = (Outline::of(engine_module)?, Outline::of(glue_module)?);
    let is_unused = |module| snapshot.unused.iter().any(|unused| unused == module);
    let modules = glue.imports.iter().map(|import| import.0);
    let from_host = modules.filter(|&module| module != "engine" && !is_unused(module));
    let first_of_engine = from_host.count() as u32;
    let first_of_glue = first_of_engine + engine.functions;
    let first_trap = first_of_glue + glue.functions;
    let mut sections = Sections::default();

    let mut traps = Vec::new();
    let mut functions = Vec::new();
    for &(_, name, ty) in &engine.imports {
        functions.push(
            if let Some(position) = glue.defined(&format!("engine:{name}")) {
                first_of_glue + position
            } else {
                traps.push(ty);
                first_trap + traps.len() as u32 - 1
            },
        );
    }
    functions.extend(first_of_engine..first_of_glue);
    let mut renumbering = Renumbering {
        functions,
        first_type: 0,
        first_global: 0,
    };
    sections.append(engine_module, &mut renumbering, &BTreeMap::new())?;
    let frames = engine.exports.iter().find(|it| it.name == FRAMES_LEFT);
    let frames = frames.with_context(|| format!("the engine has no `{FRAMES_LEFT}`"))?;
    (sections.exports).export(FRAMES_LEFT, ExportKind::Global, frames.index);

    let mut functions = Vec::new();
    for &(module, name, ty) in &glue.imports {
        functions.push(if module == "engine" {
            let position = engine.defined(name);
            first_of_engine + position.with_context(|| format!("the engine has no `{name}`"))?
        } else if is_unused(module) {
            traps.push(engine.types + ty);
            first_trap + traps.len() as u32 - 1
        } else {
            sections
                .imports
                .import(module, name, EntityType::Function(engine.types + ty));
            sections.imports.len() - 1
        });
    }
    functions.extend(first_of_glue..first_trap);
    let mut renumbering = Renumbering {
        functions,
        first_type: engine.types,
        first_global: engine.globals,
    };
    let mut natives = Vec::new();
    let mut values = BTreeMap::new();
    for &Export { name, kind, index } in &glue.exports {
        if kind == ExternalKind::Global {
            values.extend(snapshot.globals.get(name).map(|value| (index, *value)));
        } else if name.starts_with("native:") {
            natives.push(renumbering.function_index(index)?);
        } else if !name.starts_with("engine:") {
            sections
                .exports
                .export(name, ExportKind::Func, renumbering.function_index(index)?);
        }
    }
    sections.append(glue_module, &mut renumbering, &values)?;

    for ty in traps {
        let mut trap = Function::new([]);
        trap.instructions().unreachable().end();
        sections.functions.function(ty);
        sections.code.function(&trap);
    }
    Ok(sections.finish(engine.table_size, &natives, &snapshot.memory))
}

impl Sections {
    /// Adds what a module defines, except its data. `values` replaces the initial values of globals, by index.
    fn append(
        &mut self,
        module: &[u8],
        to: &mut Renumbering,
        values: &BTreeMap<u32, i32>,
    ) -> Result<()> {
        for payload in Parser::new(0).parse_all(module) {
            match payload? {
                Payload::TypeSection(section) => to.parse_type_section(&mut self.types, section)?,
                Payload::FunctionSection(section) => {
                    to.parse_function_section(&mut self.functions, section)?;
                }
                Payload::ElementSection(section) => {
                    to.parse_element_section(&mut self.elements, section)?;
                }
                Payload::CodeSectionEntry(body) => to.parse_function_body(&mut self.code, body)?,
                Payload::GlobalSection(section) => {
                    for (index, global) in (0..).zip(section) {
                        let global = global?;
                        let value = match values.get(&index) {
                            Some(value) => ConstExpr::i32_const(*value),
                            None => to.const_expr(global.init_expr)?,
                        };
                        self.globals.global(to.global_type(global.ty)?, &value);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn finish(mut self, first_native: u64, natives: &[u32], memory: &[u8]) -> Vec<u8> {
        let mut tables = TableSection::new();
        let size = first_native + natives.len() as u64;
        tables.table(TableType {
            element_type: RefType::FUNCREF,
            table64: false,
            minimum: size,
            maximum: Some(size),
            shared: false,
        });
        self.elements.active(
            None,
            &address(first_native as usize),
            Elements::Functions(natives.into()),
        );

        let mut memories = MemorySection::new();
        memories.memory(MemoryType {
            minimum: memory.len().div_ceil(PAGE_BYTES) as u64,
            maximum: None,
            memory64: false,
            shared: false,
            page_size_log2: None,
        });
        self.exports.export("memory", ExportKind::Memory, 0);
        let mut data = DataSection::new();
        for range in used_ranges(memory) {
            data.active(0, &address(range.start), memory[range].iter().copied());
        }

        let mut module = Module::new();
        module
            .section(&self.types)
            .section(&self.imports)
            .section(&self.functions)
            .section(&tables)
            .section(&memories)
            .section(&self.globals)
            .section(&self.exports)
            .section(&self.elements)
            .section(&self.code)
            .section(&data);
        module.finish()
    }
}

fn address(position: usize) -> ConstExpr {
    ConstExpr::i32_const((position as u32).cast_signed())
}

/// The runs of blocks that are not all zero.
fn used_ranges(memory: &[u8]) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for (number, block) in memory.chunks(BLOCK_BYTES).enumerate() {
        if *block == [0; BLOCK_BYTES] {
            continue;
        }
        let start = number * BLOCK_BYTES;
        match ranges.last_mut() {
            Some(last) if last.end == start => last.end += block.len(),
            _ => ranges.push(start..start + block.len()),
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_with_data_are_stored() {
        let mut memory = vec![0; 5 * BLOCK_BYTES];
        for position in [BLOCK_BYTES, 3 * BLOCK_BYTES - 1, 4 * BLOCK_BYTES] {
            memory[position] = 1;
        }
        let expected = [
            BLOCK_BYTES..3 * BLOCK_BYTES,
            4 * BLOCK_BYTES..5 * BLOCK_BYTES,
        ];
        assert_eq!(used_ranges(&memory), expected);
    }
}
