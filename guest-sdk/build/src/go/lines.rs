//! Finds the author's lines in the table that Go's runtime has for its own stack traces (runtime/symtab.go).
//!
//! Go's program counter in WebAssembly is a function's number and a position in it. The code has these as constants: it
//! stores one before each call, and sets local 0 to one before each jump.

use std::collections::HashMap;

use anyhow::{Context as _, Result, bail, ensure};
use wasm_encoder::{BlockType, CodeSection, Encode as _, InstructionSink, Module, RawSection};
use wasmparser::{BinaryReader, DataKind, FunctionBody, Operator, Parser, Payload, TypeRef};

use super::constants::{Pool, Segment};
use crate::source_lines::{Place, SourceLines};

/// How the table begins since Go 1.20, with pointers of 8 bytes.
const HEADER: &[u8] = b"\xf1\xff\xff\xff\0\0\x01\x08";

/// Go's number for the first function that a module defines.
const FIRST_FUNCTION: i64 = 0x1000;

/// Further loops of a function have the function's line. Each makes a jump check the fuel once more, and compiling slower.
const LOOPS_MAX: usize = 6;

/// Returns the module, with direct jumps, a constant pool and checks of fuel where its lines need them, and the lines of the
/// files of the Go module `own`.
pub(super) fn find(module: &[u8], own: &str) -> Result<(Vec<u8>, SourceLines)> {
    let segments = segments(module)?;
    let memory = initial_memory(&segments);
    let table = memory.windows(HEADER.len()).position(|it| it == HEADER);
    let table = table.context("this Go's table of lines has a format that hostd does not know")?;
    // Types and strings come before the table.
    let read_only = segments.first().map_or(0, |first| first.0)..table;
    let table = Table(&memory[table..]);
    let mut pool = Pool::new(table.field(0).unwrap_or(0), read_only);
    let functions = table.functions(&format!("{own}/"));
    let functions = functions.unwrap_or_default();

    let (mut out, mut lines) = (Module::new(), SourceLines::default());
    let (mut code, mut imported, mut defined, mut jumps) = (CodeSection::new(), 0, 0, 0);
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        match &payload {
            Payload::ImportSection(section) => {
                for import in section.clone().into_imports() {
                    imported += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                }
            }
            Payload::CodeSectionStart { count, .. } => {
                defined = *count;
                continue;
            }
            Payload::CodeSectionEntry(body) => {
                let number = code.len();
                let mut body = pool.rewrite(body)?;
                if let Some(function) = functions.iter().find(|it| it.number == number) {
                    let pooled = FunctionBody::new(BinaryReader::new(&body, 0));
                    body = function.add(&pooled, imported, &mut lines)?;
                }
                jumps += super::jumps::make_direct(&mut body)?;
                code.raw(&body);
                if code.len() == defined {
                    out.section(&code);
                }
            }
            Payload::DataSection(_) => {
                out.section(&pool.data(&segments));
                continue;
            }
            _ => {}
        }
        if let Some((id, range)) = payload.as_section() {
            let data = &module[range.start as usize..range.end as usize];
            out.section(&RawSection { id, data });
        }
    }
    ensure!(
        jumps > 0,
        "this Go compiles jumps in a way that hostd does not know"
    );
    Ok((out.finish(), lines))
}

/// Go writes them in the order of their addresses.
fn segments(module: &[u8]) -> Result<Vec<Segment<'_>>> {
    let mut segments = Vec::new();
    for payload in Parser::new(0).parse_all(module) {
        let Payload::DataSection(section) = payload? else {
            continue;
        };
        for segment in section {
            let segment = segment?;
            if let DataKind::Active { offset_expr, .. } = segment.kind
                && let Operator::I32Const { value } = offset_expr.get_operators_reader().read()?
            {
                segments.push((value as usize, segment.data));
            } else {
                bail!("this Go writes data in a way that hostd does not know");
            }
        }
    }
    Ok(segments)
}

fn initial_memory(segments: &[Segment<'_>]) -> Vec<u8> {
    let ends = segments.iter().map(|(address, data)| address + data.len());
    let mut memory = vec![0; ends.max().unwrap_or(0)];
    for &(address, data) in segments {
        memory[address..][..data.len()].copy_from_slice(data);
    }
    memory
}

/// A function with code of the author.
struct Function {
    /// Among those that the module defines.
    number: u32,
    /// The line of each position. Inlined code of others has the author's last line before it.
    places: Vec<Option<Place>>,
}

/// The lines of a function's loops. Also for each jump inside of one, by the number of its instruction, the innermost.
type Loops<'a> = (Vec<Option<&'a Place>>, HashMap<usize, u32>);

/// An instruction with its offset in the module.
type Instruction<'a> = (Operator<'a>, usize);

impl Function {
    fn place(&self, position: i64) -> Option<&Place> {
        self.places.get(position as usize)?.as_ref()
    }

    /// Adds the function's lines, and returns its new body.
    ///
    /// Each backward jump goes to one `loop` around the whole function, which branches to the target's block. Fuel is checked there. So
    /// each loop of the source gets a `loop` of its own inside that one, which costs no fuel.
    fn add(
        &self,
        body: &FunctionBody<'_>,
        imported: u32,
        lines: &mut SourceLines,
    ) -> Result<Vec<u8>> {
        let code = body.get_operators_reader()?.into_iter_with_offsets();
        let code = code.map(|it| it.map(|(operator, at)| (operator, at as usize)));
        let code = code.collect::<Result<Vec<_>, _>>()?;
        let (loops, jumps) = self.loops(&code)?;
        let (function, added) = (imported + self.number, loops.len() as u32);
        lines.add(function, 0, self.place(0));

        let (old, start) = (body.as_bytes(), body.range().start as usize);
        let mut new = old[..code[0].1 - start].to_vec();
        // The blocks that are open inside the outer loop, while that is open.
        let mut depth = None;
        for (number, (operator, offset)) in code.iter().enumerate() {
            let next = code.get(number + 1);
            let bytes = &old[offset - start..next.map_or(old.len(), |it| it.1 - start)];
            match (operator, &mut depth) {
                (Operator::Loop { .. }, None) => {
                    depth = Some(0);
                    new.extend(bytes);
                    for place in &loops {
                        lines.add(function, new.len(), *place);
                        InstructionSink::new(&mut new).loop_(BlockType::Empty);
                    }
                    continue;
                }
                (
                    Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. },
                    Some(depth),
                ) => *depth += 1,
                (Operator::End, Some(0)) => {
                    depth = None;
                    new.extend(bytes.repeat(loops.len()));
                }
                (Operator::End, Some(depth)) => *depth -= 1,
                (
                    Operator::Br { relative_depth } | Operator::BrIf { relative_depth },
                    Some(depth),
                ) if relative_depth >= depth => {
                    let passed = jumps.get(&number).map_or(added, |own| added - 1 - own);
                    new.push(bytes[0]);
                    (relative_depth + passed).encode(&mut new);
                    continue;
                }
                (Operator::I64Const { value }, _)
                    if value >> 16 == FIRST_FUNCTION + i64::from(self.number)
                        && matches!(next, Some((Operator::I64Store { .. }, _))) =>
                {
                    lines.add(function, new.len(), self.place((value & 0xffff) - 1));
                }
                _ => {}
            }
            new.extend(bytes);
        }
        Ok(new)
    }

    fn loops(&self, code: &[Instruction<'_>]) -> Result<Loops<'_>> {
        // The block of each position, and how many of these blocks have ended.
        let (mut blocks, mut ended, mut nested) = (Vec::new(), 0, 0);
        let (mut loops, mut jumps) = (Vec::new(), Vec::new());
        for (number, window) in code.windows(3).enumerate() {
            match [&window[0].0, &window[1].0, &window[2].0] {
                [Operator::BrTable { targets }, ..] if blocks.is_empty() => {
                    blocks = targets.targets().collect::<Result<_, _>>()?;
                    blocks.push(targets.default());
                    (ended, nested) = (0, 0);
                }
                [
                    Operator::Block { .. } | Operator::Loop { .. } | Operator::If { .. },
                    ..,
                ] => nested += 1,
                [Operator::End, ..] if nested > 0 => nested -= 1,
                [Operator::End, ..] => ended += 1,
                [
                    Operator::I32Const { value },
                    Operator::LocalSet { local_index: 0 },
                    Operator::Br { .. },
                ] => {
                    jumps.push((number + 2, ended));
                    if let Some(&target) = blocks.get(*value as usize).filter(|it| **it < ended) {
                        loops.push((target + 1..=ended, self.place((*value).into())));
                    }
                }
                _ => {}
            }
        }
        loops.sort_by_key(|(blocks, _)| blocks.end() - blocks.start());
        loops.truncate(LOOPS_MAX);
        let jumps = jumps.into_iter().filter_map(|(number, block)| {
            let innermost = loops.iter().position(|it| it.0.contains(&block))?;
            Some((number, innermost as u32))
        });
        let jumps = jumps.collect();
        Ok((loops.into_iter().map(|(_, place)| place).collect(), jumps))
    }
}

/// The memory from the table's header on.
struct Table<'a>(&'a [u8]);

impl Table<'_> {
    /// The functions that have code from files with this prefix.
    fn functions(&self, prefix: &str) -> Option<Vec<Function>> {
        let field = |number| self.field(number);
        let (units, files, values, functions) = (field(4)?, field(5)?, field(6)?, field(7)?);
        let count = field(0)?;
        let mut own = Vec::new();
        for (number, entry) in (0..).zip((functions..).step_by(8).take(count)) {
            let function = functions + self.word(entry + 4)?;
            let (of_files, of_lines) = (self.word(function + 20)?, self.word(function + 24)?);
            if of_files == 0 || of_lines == 0 {
                continue;
            }
            let unit = self.word(function + 32)?;
            let file = |number: i64| {
                let name = self.word(units + 4 * (unit + usize::try_from(number).ok()?))?;
                let name = self
                    .0
                    .get(files + name..)?
                    .strip_prefix(prefix.as_bytes())?;
                str::from_utf8(name.split(|byte| *byte == 0).next()?).ok()
            };
            let names: Vec<_> = self
                .values(values + of_files)?
                .into_iter()
                .map(file)
                .collect();
            if names.iter().all(Option::is_none) {
                continue;
            }
            let mut last = None;
            let places = names.into_iter().zip(self.values(values + of_lines)?);
            let places = places.map(|(name, line)| {
                last = name
                    .map(|name| (name.to_owned(), line as u32))
                    .or(last.take());
                last.clone()
            });
            own.push(Function {
                number,
                places: places.collect(),
            });
        }
        Some(own)
    }

    /// A value for each position of a function. They are stored as differences, each with the number of its positions.
    fn values(&self, at: usize) -> Option<Vec<i64>> {
        let mut reader = BinaryReader::new(self.0.get(at..)?, 0);
        let (mut values, mut value) = (Vec::new(), -1);
        loop {
            let zigzag = i64::from(reader.read_var_u32().ok()?);
            if zigzag == 0 && reader.current_position() > 1 {
                return Some(values);
            }
            value += (zigzag >> 1) ^ -(zigzag & 1);
            let positions = u16::try_from(reader.read_var_u32().ok()?).ok()?;
            values.extend(std::iter::repeat_n(value, positions.into()));
        }
    }

    /// A field of the header. The first is the number of functions.
    fn field(&self, number: usize) -> Option<usize> {
        self.word(8 + 8 * number)
    }

    fn word(&self, at: usize) -> Option<usize> {
        Some(u32::from_le_bytes(*self.0.get(at..)?.first_chunk()?) as usize)
    }
}
