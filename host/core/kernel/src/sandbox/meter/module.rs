//! Rewrites a core module, and prices its instantiation.

use std::convert::Infallible;

use wasm_encoder::reencode::{Reencode, utils};
use wasm_encoder::{
    BlockType, CodeSection, EntityType, ImportSection, Module, SectionId, TypeSection, ValType,
};
use wasmparser::{
    ConstExpr, CustomSectionReader, DataKind, ElementItems, ElementKind, ExternalKind,
    FunctionBody, ImportSectionReader, KnownCustom, Operator, Parser, Payload, TableInit, TypeRef,
    TypeSectionReader,
};

use super::function::{Functions, UNCHECKED_SIZE_MAX};
use super::{ADDED, Error, IMPORT, INTRINSICS};
use crate::sandbox::source_lines::SourceLines;

/// Data that is spread over more than this, and fills less than half of it, is paid for by the byte.
const SPARSE_BYTES_MIN: u64 = 16 << 20;

/// A module that exports an `i32` global under this name reads the frames that it has left, instead of the global's value. It is
/// no import, because older cluster versions would refuse that.
const FRAMES_LEFT: &str = "hostd-frames-left";

/// Returns the rewritten module. If it is the main one, its `lines` are moved along.
pub(super) fn instrument(module: &[u8], lines: &mut SourceLines) -> Result<Module, Error> {
    let (mut functions, mut is_main) = (Functions::default(), false);
    let mut globals = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        match payload? {
            Payload::TypeSection(types) => {
                functions.types = types
                    .into_iter_err_on_gc_types()
                    .collect::<Result<_, _>>()?;
            }
            Payload::ImportSection(imports) => {
                for import in imports.into_imports() {
                    match import?.ty {
                        TypeRef::Func(ty) | TypeRef::FuncExact(ty) => {
                            functions.type_indexes.push(ty);
                            functions.imported += 1;
                        }
                        TypeRef::Global(ty) => globals.push(ty.content_type),
                        TypeRef::Memory(ty) => functions.memories.push(ty),
                        TypeRef::Table(ty) => functions.tables.push(ty),
                        TypeRef::Tag(_) => {}
                    }
                }
            }
            Payload::MemorySection(memories) => {
                functions.memories.extend(memories.into_iter().flatten());
            }
            Payload::TableSection(tables) => functions
                .tables
                .extend(tables.into_iter().flatten().map(|it| it.ty)),
            Payload::FunctionSection(types) => {
                for ty in types {
                    functions.type_indexes.push(ty?);
                }
            }
            Payload::GlobalSection(section) => {
                globals.extend(section.into_iter().flatten().map(|it| it.ty.content_type));
            }
            Payload::ExportSection(exports) => {
                let find = |name| {
                    exports
                        .clone()
                        .into_iter()
                        .flatten()
                        .find(|it| it.name == name)
                };
                is_main = find("memory").is_some();
                functions.frames_left = find(FRAMES_LEFT)
                    .filter(|it| it.kind == ExternalKind::Global)
                    .map(|it| it.index)
                    .filter(|it| globals[*it as usize] == wasmparser::ValType::I32);
            }
            _ => {}
        }
    }
    let mut rewriter = Rewriter {
        next: functions.imported,
        functions,
        lines: is_main.then_some(lines),
        has_types: false,
        has_imports: false,
    };
    let mut out = Module::new();
    rewriter.parse_core_module(&mut out, Parser::new(0), module)?;
    if let Some(lines) = rewriter.lines {
        lines.renumber(|function| rewriter.functions.moved(function));
    }
    Ok(out)
}

/// The parameters and results of each intrinsic.
pub(super) fn signatures() -> [(&'static str, Vec<ValType>, Option<ValType>); 3] {
    INTRINSICS.map(|(name, parameters, has_result)| {
        let result = has_result.then_some(ValType::I64);
        (name, vec![ValType::I64; parameters.len()], result)
    })
}

struct Rewriter<'a> {
    functions: Functions,
    lines: Option<&'a mut SourceLines>,
    /// The function whose body comes next.
    next: u32,
    /// Whether the added ones are written.
    has_types: bool,
    has_imports: bool,
}

impl Rewriter<'_> {
    /// The types of the intrinsics follow the module's own. If a function has several results, a block type for each of the
    /// module's own follows them.
    fn add_types(&mut self, section: &mut TypeSection) -> Result<(), Error> {
        self.has_types = true;
        for (_, parameters, result) in signatures() {
            section.ty().function(parameters, result);
        }
        let types = &self.functions.types;
        if types.iter().any(|ty| ty.results().len() > 1) {
            for ty in types {
                let results = ty.results().iter().map(|it| ValType::try_from(*it));
                section
                    .ty()
                    .function([], results.collect::<Result<Vec<_>, _>>()?);
            }
        }
        Ok(())
    }

    fn add_imports(&mut self, section: &mut ImportSection) {
        self.has_imports = true;
        for (ty, (name, ..)) in (self.functions.types.len() as u32..).zip(INTRINSICS) {
            section.import(IMPORT, name, EntityType::Function(ty));
        }
    }
}

impl Reencode for Rewriter<'_> {
    type Error = Infallible;

    fn function_index(&mut self, function: u32) -> Result<u32, Error> {
        Ok(self.functions.moved(function))
    }

    fn parse_type_section(
        &mut self,
        types: &mut TypeSection,
        section: TypeSectionReader<'_>,
    ) -> Result<(), Error> {
        utils::parse_type_section(self, types, section)?;
        self.add_types(types)
    }

    fn parse_import_section(
        &mut self,
        imports: &mut ImportSection,
        section: ImportSectionReader<'_>,
    ) -> Result<(), Error> {
        utils::parse_import_section(self, imports, section)?;
        self.add_imports(imports);
        Ok(())
    }

    /// Adds these two sections to a module that lacks them.
    fn intersperse_section_hook(
        &mut self,
        module: &mut Module,
        _: Option<SectionId>,
        next: Option<SectionId>,
    ) -> Result<(), Error> {
        if !self.has_types && next != Some(SectionId::Type) {
            let mut types = TypeSection::new();
            self.add_types(&mut types)?;
            module.section(&types);
        }
        if !self.has_imports && !matches!(next, Some(SectionId::Type | SectionId::Import)) {
            let mut imports = ImportSection::new();
            self.add_imports(&mut imports);
            module.section(&imports);
        }
        Ok(())
    }

    fn parse_function_body(
        &mut self,
        code: &mut CodeSection,
        body: FunctionBody<'_>,
    ) -> Result<(), Error> {
        let (functions, index) = (&self.functions, self.next);
        self.next += 1;
        let ty = functions.type_indexes[index as usize];
        let results = match functions.types[ty as usize].results() {
            [] => BlockType::Empty,
            [one] => BlockType::Result((*one).try_into()?),
            _ => BlockType::FunctionType(functions.types.len() as u32 + ADDED + ty),
        };
        let offsets = self.lines.iter_mut().flat_map(|it| it.offsets_in(index));
        code.function(&functions.instrument(&body, ty, results, offsets)?);
        Ok(())
    }

    /// Keeps only names, for backtraces and profilers. A valid module can have malformed ones.
    fn parse_custom_section(
        &mut self,
        module: &mut Module,
        section: CustomSectionReader<'_>,
    ) -> Result<(), Error> {
        if let KnownCustom::Name(names) = section.as_known()
            && let Ok(names) = self.custom_name_section(names)
        {
            module.section(&names);
        }
        Ok(())
    }
}

/// The fuel for instantiating a module, without that of its start function. Fixed by the cluster version.
///
/// What is constant and in the module's own memory or table is free, because an engine can prepare it once. The rest costs 1 for
/// each instruction, byte and element, except for small things that [`Work::fuel`] leaves out.
pub(super) fn instantiation_fuel(module: &[u8]) -> Result<u64, Error> {
    let mut work = Work::default();
    // The initial sizes. Imports have none, nor has a table that code must fill first.
    let (mut tables, mut memories) = (Vec::new(), Vec::new());
    let fits = |sizes: &[Option<u64>], index: u32, offset: &ConstExpr<'_>, length: u64| {
        let [Operator::I32Const { value }] = instructions(offset)[..] else {
            return None;
        };
        let start = u64::from(value.cast_unsigned());
        (start + length <= sizes[index as usize]?).then_some(start..start + length)
    };
    let price = |expression: &ConstExpr<'_>| instructions(expression).len() as u64;
    for payload in Parser::new(0).parse_all(module) {
        match payload? {
            Payload::ImportSection(imports) => {
                for import in imports.into_imports() {
                    match import?.ty {
                        TypeRef::Table(_) => tables.push(None),
                        TypeRef::Memory(_) => memories.push(None),
                        _ => {}
                    }
                }
            }
            Payload::TableSection(section) => {
                for table in section.into_iter().flatten() {
                    let size = table.ty.initial;
                    match table.init {
                        TableInit::Expr(value)
                            if !matches!(instructions(&value)[..], [Operator::RefFunc { .. }]) =>
                        {
                            work.tables.push([price(&value), size, 0]);
                            tables.push(None);
                        }
                        _ => tables.push(Some(size)),
                    }
                }
            }
            Payload::MemorySection(section) => memories.extend(
                section
                    .into_iter()
                    .flatten()
                    .map(|it| Some(it.initial << 16)),
            ),
            Payload::GlobalSection(globals) => {
                use Operator::{F32Const, F64Const, I32Const, I64Const, V128Const};
                for global in globals {
                    match instructions(&global?.init_expr)[..] {
                        [
                            I32Const { .. }
                            | I64Const { .. }
                            | F32Const { .. }
                            | F64Const { .. }
                            | V128Const { .. },
                        ] => {}
                        ref others => work.values.push(others.len() as u64),
                    }
                }
            }
            Payload::StartSection { .. } => work.last.push(1),
            Payload::ElementSection(segments) => {
                // Segments are written in their order, so none after a computed one is prepared.
                let mut is_prepared = true;
                for segment in segments {
                    let segment = segment?;
                    let (length, items) = match segment.items {
                        ElementItems::Functions(it) => (it.count(), None),
                        ElementItems::Expressions(_, it) => (
                            it.count(),
                            Some(it.into_iter().flatten().map(|it| price(&it)).sum()),
                        ),
                    };
                    match segment.kind {
                        ElementKind::Active {
                            table_index,
                            offset_expr,
                        } => {
                            is_prepared &= items.is_none()
                                && fits(
                                    &tables,
                                    table_index.unwrap_or(0),
                                    &offset_expr,
                                    length.into(),
                                )
                                .is_some();
                            let write = [price(&offset_expr), length.into(), items.unwrap_or(0)];
                            work.tables.extend((!is_prepared).then_some(write));
                        }
                        ElementKind::Passive => work.values.push(items.unwrap_or(0)),
                        ElementKind::Declared => {}
                    }
                }
            }
            Payload::DataSection(segments) => {
                let (mut fuel, mut bytes, mut is_prepared) = (0, 0, true);
                let (mut first, mut end) = (u64::MAX, 0);
                for segment in segments {
                    let segment = segment?;
                    let length = segment.data.len() as u64;
                    if let DataKind::Active {
                        memory_index,
                        offset_expr,
                    } = segment.kind
                    {
                        (fuel, bytes) = (fuel + price(&offset_expr) + length, bytes + length);
                        work.has_image |= length > 0;
                        match fits(&memories, memory_index, &offset_expr, length) {
                            Some(place) if length > 0 => {
                                (first, end) = (first.min(place.start), end.max(place.end));
                            }
                            place => is_prepared &= place.is_some(),
                        }
                    }
                }
                let is_sparse = end.saturating_sub(first) >= SPARSE_BYTES_MIN.max(2 * bytes);
                if is_sparse || !is_prepared {
                    work.has_image = false;
                    work.last.push(fuel);
                }
            }
            _ => {}
        }
    }
    Ok(work.fuel())
}

/// The fuel of each thing that needs code to run at an instantiation, in the order in which wasmtime 48 runs them.
#[derive(Default)]
struct Work {
    /// Globals and passive elements.
    values: Vec<u64>,
    /// For each write to a table: the fuel before it, the number of elements, and the fuel of their values.
    tables: Vec<[u64; 3]>,
    /// Whether the memory has prepared data.
    has_image: bool,
    /// Data that is not prepared, and the call of the start function.
    last: Vec<u64>,
}

impl Work {
    fn fuel(&self) -> u64 {
        let mut paid = u64::from(self.values.len() + self.tables.len() + self.last.len() > 0);
        let mut unpaid: u64 = self.values.iter().sum();
        for [before, elements, values] in &self.tables {
            unpaid += before + elements;
            if *elements > u64::from(UNCHECKED_SIZE_MAX) {
                paid += std::mem::take(&mut unpaid);
            }
            unpaid += values;
        }
        // wasmtime 48 charges the rest only with a later step. If that is the copying of an image, it does not run.
        let is_charged = !self.has_image && !self.last.is_empty();
        paid + if is_charged { unpaid } else { 0 } + self.last.iter().sum::<u64>()
    }
}

/// Those of a valid expression, without its `end`.
fn instructions<'a>(expression: &ConstExpr<'a>) -> Vec<Operator<'a>> {
    let operators = expression.get_operators_reader().into_iter().flatten();
    operators
        .filter(|it| !matches!(it, Operator::End))
        .collect()
}
