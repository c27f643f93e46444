//! Reduces a module's debug information to the author's lines.

use std::collections::{BTreeSet, HashMap};
use std::path::Path;

use addr2line::Context;
use addr2line::gimli::{Dwarf, EndianSlice, LittleEndian};
use anyhow::Result;
use wasm_encoder::{Module, RawSection};
use wasmparser::{Operator, Parser, Payload, TypeRef};

use super::silent;
use crate::source_lines::{Place, SourceLines};

/// Sections that the linker leaves only because it does not strip the module.
const NAMES: [&str; 3] = ["name", "producers", "target_features"];

/// Instructions at the start of a loop or a function among which its line is looked for.
const LOOK_AHEAD: usize = 16;

/// Returns the module without debug information, and the lines of the files of the package in `directory`. It warns of
/// lines that print, because only this information tells the plugin's code from that of tests.
pub(super) fn split(
    module: &[u8],
    directory: &Path,
    keeps_names: bool,
) -> Result<(Vec<u8>, SourceLines)> {
    let (mut stripped, mut debug) = (Module::new(), HashMap::new());
    let (mut imported, mut code_start, mut bodies) = (0, 0, Vec::new());
    for payload in Parser::new(0).parse_all(module) {
        let payload = payload?;
        match &payload {
            Payload::CustomSection(section) if section.name().starts_with(".debug") => {
                debug.insert(section.name(), section.data());
                continue;
            }
            Payload::CustomSection(section) if !keeps_names && NAMES.contains(&section.name()) => {
                continue;
            }
            Payload::ImportSection(section) => {
                for import in section.clone().into_imports() {
                    imported += u32::from(matches!(import?.ty, TypeRef::Func(_)));
                }
            }
            Payload::CodeSectionStart {
                unchecked_range, ..
            } => code_start = unchecked_range.start as usize,
            Payload::CodeSectionEntry(body) => bodies.push(body.clone()),
            _ => {}
        }
        if let Some((id, range)) = payload.as_section() {
            let data = &module[range.start as usize..range.end as usize];
            stripped.section(&RawSection { id, data });
        }
    }

    let dwarf = Dwarf::load(|id| {
        let data = debug.get(id.name()).copied().unwrap_or_default();
        anyhow::Ok(EndianSlice::new(data, LittleEndian))
    })?;
    let context = Context::from_dwarf(dwarf)?;
    let mut files = HashMap::new();
    // Of inlined functions, the innermost that is the author's.
    let mut place = |position: usize| -> Option<Place> {
        let frames = context.find_frames((position - code_start) as u64);
        let mut frames = frames.skip_all_loads().ok()?;
        loop {
            if let Some(location) = frames.next().ok()??.location
                && let (Some(file), Some(line)) = (location.file, location.line)
                && let Some((file, source)) = files.entry(file).or_insert_with(|| own(file, directory))
                // The code that an attribute such as `#[plugin]` has written.
                && !source.get((line as usize).wrapping_sub(1)).is_some_and(|it| it.starts_with("#["))
            {
                return Some((file.clone(), line));
            }
        }
    };
    let (mut lines, mut compiled) = (SourceLines::default(), BTreeSet::new());
    for (function, body) in (imported..).zip(bodies) {
        let operators = body.get_operators_reader()?.into_iter_with_offsets();
        let operators = operators.map(|it| it.map(|(operator, at)| (operator, at as usize)));
        let operators = operators.collect::<Result<Vec<_>, _>>()?;
        let start = body.range().start as usize;
        let entry = operators.iter().take(LOOK_AHEAD).find_map(|it| place(it.1));
        lines.add(function, 0, entry.as_ref());
        // Fuel is checked at loops and at the start of functions. Safe Rust traps only at these other instructions.
        for (number, (operator, position)) in operators.iter().enumerate() {
            let found = match operator {
                Operator::Loop { .. } => {
                    let ahead = operators[number + 1..].iter().take(LOOK_AHEAD);
                    let inside = ahead.map(|it| it.1).find_map(&mut place);
                    inside.or_else(|| place(*position))
                }
                Operator::Call { .. }
                | Operator::CallIndirect { .. }
                | Operator::Unreachable
                | Operator::MemoryCopy { .. }
                | Operator::MemoryFill { .. } => place(*position),
                _ => continue,
            };
            lines.add(function, position - start, found.as_ref());
            compiled.extend(found);
        }
    }
    let sources: HashMap<_, _> = files.into_values().flatten().collect();
    for (file, line) in compiled {
        let text = sources[&file].get((line as usize).wrapping_sub(1));
        if let Some(warning) = text.and_then(|text| silent::of_line(text)) {
            eprintln!("warning: {file}:{line}: {warning}");
        }
    }
    Ok((stripped.finish(), lines))
}

/// The path within the package in `directory` and the trimmed lines of a file, unless it belongs to another package, such as a copy of the SDK.
fn own(file: &str, directory: &Path) -> Option<(String, Vec<String>)> {
    let relative = Path::new(file).strip_prefix(directory).ok()?;
    let mut above = relative.ancestors().filter(|it| *it != Path::new(""));
    let is_foreign = above.any(|it| directory.join(it).join("Cargo.toml").exists());
    if is_foreign || relative.starts_with("target") {
        return None;
    }
    let source = std::fs::read_to_string(file).ok()?;
    let lines = source.lines().map(|line| line.trim().to_owned());
    Some((relative.to_string_lossy().into_owned(), lines.collect()))
}
