//! Estimates from a component's bytes how long it takes to compile, and refuses components that take too long.
//!
//! The compiler needs far more time than in proportion to a function's size if many values are in use over many
//! branches. Two hundred nested loops with two hundred locals take only 3 KB, and took a minute to compile. Every node
//! must compile a plugin that is activated, and all must agree whether it is accepted. So the limit cannot be a time or
//! an amount of memory. It is an estimate from the bytes, which is the same on every node. For code that no compiler
//! writes, the estimate is too high.

use wasmparser::{BinaryReaderError, BlockType, FunctionBody, Operator, Parser, Payload};

use super::PluginError;

/// Limits of one function and of a whole component, in units. On the machine where the weights below were measured, a
/// unit was about a microsecond of one core. Fixed by the cluster version.
const FUNCTION_UNITS_MAX: u64 = 5_000_000;
const COMPONENT_UNITS_MAX: u64 = 30_000_000;

/// Largest body of a function. The compiler's memory for a function is proportional to this size. Fixed by the cluster version.
const FUNCTION_BYTES_MAX: usize = 512 << 10;

/// Most functions and types together. The compiler keeps tables for each of them until all are compiled. Fixed by the
/// cluster version.
const PARTS_MAX: u64 = 50_000;

/// Units of an empty function or type.
const PART_UNITS: u64 = 60;

/// Refuses a component whose compilation would take too long or too much memory.
pub(super) fn check(component: &[u8]) -> Result<(), PluginError> {
    let invalid = |error: BinaryReaderError| PluginError::Invalid(error.to_string());
    let (mut parts, mut units) = (0u64, 0u64);
    // The number of parameters and results of the module's largest function type. It is used for all of them.
    let mut width = 0;
    for payload in Parser::new(0).parse_all(component) {
        match payload.map_err(invalid)? {
            Payload::Version { .. } => width = 0,
            Payload::TypeSection(types) => {
                for ty in types.into_iter_err_on_gc_types() {
                    let ty = ty.map_err(invalid)?;
                    width = width.max(ty.params().len() as u64 + ty.results().len() as u64);
                    parts += 1;
                }
            }
            Payload::CodeSectionEntry(body) => {
                parts += 1;
                let own = function(&body, width).map_err(invalid)?;
                if own > FUNCTION_UNITS_MAX || body.as_bytes().len() > FUNCTION_BYTES_MAX {
                    return Err(too_costly(&format!(
                        "the function at byte {} is too large with {} bytes, or has too many locals alive over too \
                         many branches",
                        body.range().start,
                        body.as_bytes().len()
                    )));
                }
                units += own;
            }
            _ => {}
        }
    }
    if parts > PARTS_MAX {
        return Err(too_costly(&format!(
            "it has {parts} functions and types; {PARTS_MAX} are the most"
        )));
    }
    if units + parts * PART_UNITS > COMPONENT_UNITS_MAX {
        return Err(too_costly("all of its functions together are too much"));
    }
    Ok(())
}

fn too_costly(what: &str) -> PluginError {
    PluginError::CompileCost(what.into())
}

/// The units of a function.
fn function(body: &FunctionBody<'_>, width: u64) -> Result<u64, BinaryReaderError> {
    let mut locals = width;
    for declared in body.get_locals_reader()? {
        locals += u64::from(declared?.0);
    }
    // Branches, values that are in use over them, and values that calls and blocks pass.
    let (mut branches, mut alive, mut handed) = (0u64, 0u64, 0u64);
    let mut loops = 0u64;
    let mut frames = Vec::new();
    let mut operators = body.get_operators_reader()?;
    while !operators.eof() {
        // The cost of nested loops grows with the square of their number.
        let crossing = |width: u64| (locals + width) * (1 + loops * loops / 16);
        match operators.read()? {
            Operator::Loop { blockty } => {
                frames.push(true);
                loops += 1;
                branches += 1;
                let crossing = (locals + passed(blockty, width)) * (1 + loops * loops / 16);
                alive = alive.saturating_add(crossing);
            }
            Operator::Block { blockty } | Operator::If { blockty } => {
                frames.push(false);
                branches += 1;
                alive = alive.saturating_add(crossing(passed(blockty, width)));
            }
            Operator::End => loops -= u64::from(frames.pop() == Some(true)),
            Operator::Else | Operator::Br { .. } | Operator::BrIf { .. } => {
                branches += 1;
                alive = alive.saturating_add(crossing(0));
            }
            Operator::BrTable { targets } => {
                let mut distinct: Vec<u32> = targets.targets().collect::<Result<_, _>>()?;
                distinct.sort_unstable();
                distinct.dedup();
                branches += distinct.len() as u64;
                alive = alive.saturating_add(crossing(0).saturating_mul(distinct.len() as u64));
            }
            Operator::Call { .. }
            | Operator::CallIndirect { .. }
            | Operator::ReturnCall { .. }
            | Operator::ReturnCallIndirect { .. } => handed += width,
            _ => {}
        }
    }
    Ok((body.as_bytes().len() as u64)
        .saturating_add(locals / 6)
        .saturating_add(branches.saturating_mul(branches) / 100)
        .saturating_add(handed / 2)
        .saturating_add(alive / 2))
}

/// The number of parameters and results of a block.
fn passed(block: BlockType, width: u64) -> u64 {
    match block {
        BlockType::Empty => 0,
        BlockType::Type(_) => 1,
        BlockType::FuncType(_) => width,
    }
}
