//! Rewrites a core module, and prices its instantiation.

use std::convert::Infallible;

use wasm_encoder::reencode::{Reencode, utils};
use wasm_encoder::{
    BlockType, CodeSection, EntityType, ImportSection, Module, SectionId, TypeSection, ValType,
};
use wasmparser::{
    ConstExpr, CustomSectionReader, DataKind, ElementItems, ElementKind, ExternalKind,
    FunctionBody, ImportSectionReader, KnownCustom, Operator, Parser, Payload, TypeRef,
    TypeSectionReader,
};

use super::function::Functions;
use super::{ADDED, Error, IMPORT, INTRINSICS};
use crate::sandbox::source_lines::SourceLines;

/// Data that is spread over more than this, and fills less than half of it, is paid for by the byte.
const SPARSE_BYTES_MIN: u64 = 16 << 20;

/// A module that exports an `i32` global under this name reads the frames that it has left, instead of the global's value. It is
/// no import, because older cluster versions would refuse that.
const FRAMES_LEFT: &str = "hostd-frames-left";

/// A table segment with more elements counts as large.
const SMALL_ELEMENTS_MAX: u32 = 128;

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
                        _ => {}
                    }
                }
            }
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
        code.function(&functions.instrument((&body, ty, results), offsets)?);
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
/// each instruction, byte and element. As in wasmtime 48, small globals and table segments are paid only with a later large segment,
/// with data that is copied, or with the start function of a module without data.
pub(super) fn instantiation_fuel(module: &[u8]) -> Result<u64, Error> {
    // The fuel of each thing that needs code to run.
    let mut work = Vec::new();
    // What is not paid yet: globals and passive segments, which come first, and the active segments after the last large one.
    let (mut early, mut late, mut has_large, mut pays_all) = (0, 0, false, false);
    // The initial sizes, which are unknown for imports.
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
                tables.extend(section.into_iter().flatten().map(|it| Some(it.ty.initial)))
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
                        ref others => {
                            work.push(others.len() as u64);
                            early += others.len() as u64;
                        }
                    }
                }
            }
            Payload::StartSection { .. } => {
                work.push(1);
                pays_all = true;
            }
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
                            if !is_prepared {
                                let (own, items) =
                                    (price(&offset_expr) + u64::from(length), items.unwrap_or(0));
                                work.push(own + items);
                                has_large |= length > SMALL_ELEMENTS_MAX;
                                late = if length > SMALL_ELEMENTS_MAX {
                                    items
                                } else {
                                    late + own + items
                                };
                            }
                        }
                        ElementKind::Passive => {
                            work.push(items.unwrap_or(0));
                            early += items.unwrap_or(0);
                        }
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
                        match fits(&memories, memory_index, &offset_expr, length) {
                            Some(place) if length > 0 => {
                                (first, end) = (first.min(place.start), end.max(place.end))
                            }
                            place => is_prepared &= place.is_some(),
                        }
                    }
                }
                let is_sparse = end.saturating_sub(first) >= SPARSE_BYTES_MIN.max(2 * bytes);
                work.extend((is_sparse || !is_prepared).then_some(fuel));
                pays_all = is_sparse || !is_prepared || (pays_all && bytes == 0);
            }
            _ => {}
        }
    }
    let unpaid = if pays_all {
        0
    } else {
        late + if has_large { 0 } else { early }
    };
    Ok(u64::from(!work.is_empty()) + work.iter().sum::<u64>() - unpaid)
}

/// Those of a valid expression, without its `end`.
fn instructions<'a>(expression: &ConstExpr<'a>) -> Vec<Operator<'a>> {
    let operators = expression.get_operators_reader().into_iter().flatten();
    operators
        .filter(|it| !matches!(it, Operator::End))
        .collect()
}
