//! Makes Go's forward jumps direct.
//!
//! Go compiles each jump to "set local 0, and repeat the loop around the whole function", which begins with a `br_table` on that
//! local. An indirect branch for each `if` is slow. The target of a forward jump is the end of a block that is still open, so a
//! plain `br` gets there too.

use anyhow::Result;
use wasm_encoder::InstructionSink;
use wasmparser::{BinaryReader, FunctionBody, Operator};

const NOP: u8 = 0x01;

/// Changes a function's body, in which nothing moves. One that has another form stays as it is. Returns the number of
/// changed jumps.
pub(super) fn make_direct(body: &mut [u8]) -> Result<usize> {
    let code = FunctionBody::new(BinaryReader::new(body, 0)).get_operators_reader()?;
    let code = code.into_iter_with_offsets();
    let code = code.map(|it| it.map(|(operator, at)| (operator, at as usize)));
    let code = code.collect::<Result<Vec<_>, _>>()?;
    let jumps = forward_jumps(&code).unwrap_or_default();
    for &Jump { start, end, depth } in &jumps {
        let mut direct = Vec::new();
        InstructionSink::new(&mut direct).br(depth);
        direct.resize(end - start, NOP);
        body[start..end].copy_from_slice(&direct);
    }
    Ok(jumps.len())
}

/// The bytes of a jump, and the depth of its target's block.
struct Jump {
    start: usize,
    end: usize,
    depth: u32,
}

fn forward_jumps(code: &[(Operator<'_>, usize)]) -> Option<Vec<Jump>> {
    use Operator::{Block, Br, BrIf, BrTable, End, I32Const, If, LocalGet, LocalSet, Loop};
    let operator = |number: usize| code.get(number).map(|it| &it.0);
    // Only the table may read the local, and only loops and blocks may come before it.
    let reads = |number: &usize| matches!(operator(*number), Some(LocalGet { local_index: 0 }));
    let [read] = (0..code.len()).filter(reads).collect::<Vec<_>>()[..] else {
        return None;
    };
    let before = code[..read].iter();
    let head = before.clone().position(|it| matches!(it.0, Loop { .. }))?;
    (before.skip(head))
        .try_for_each(|it| matches!(it.0, Block { .. } | Loop { .. }).then_some(()))?;

    // A block is known by the number of its first instruction.
    let (mut open, mut targets, mut jumps) = (Vec::new(), Vec::new(), Vec::new());
    for (number, (instruction, _)) in code.iter().enumerate() {
        let block = |depth: u32| open.iter().rev().nth(depth as usize).copied();
        let repeats = |depth| {
            block(depth).is_some_and(|it| it < read && matches!(operator(it), Some(Loop { .. })))
        };
        match instruction {
            Block { .. } | Loop { .. } | If { .. } => open.push(number),
            End => drop(open.pop()),
            BrTable { targets: table } if number == read + 1 => {
                let depths = table.targets().chain([Ok(table.default())]);
                targets = depths.map(|it| block(it.ok()?)).collect::<Option<_>>()?;
            }
            BrTable { .. } => return None,
            BrIf { relative_depth } if repeats(*relative_depth) => return None,
            Br { relative_depth } if repeats(*relative_depth) => {
                let (Some(I32Const { value }), Some(LocalSet { local_index: 0 })) =
                    (operator(number - 2), operator(number - 1))
                else {
                    return None;
                };
                let target = targets.get(*value as usize).or(targets.last())?;
                if let Some(depth) = open.iter().rev().position(|it| it == target) {
                    jumps.push(Jump {
                        start: code[number - 2].1,
                        end: code[number + 1].1,
                        depth: depth as u32,
                    });
                }
            }
            _ => {}
        }
    }
    Some(jumps)
}

#[cfg(test)]
mod tests {
    use wasmparser::{Parser, Payload};

    use super::*;

    /// A function with three blocks, of which the second has this code.
    fn body(code: &str) -> Vec<u8> {
        let text = format!(
            "(module (func (param i32) loop block block block local.get 0 br_table 0 1 2 end end {code} end end))"
        );
        let module = wat::parse_str(text).unwrap();
        let mut payloads = Parser::new(0).parse_all(&module).map(Result::unwrap);
        let body = payloads.find_map(|payload| match payload {
            Payload::CodeSectionEntry(body) => Some(body.as_bytes().to_vec()),
            _ => None,
        });
        body.unwrap()
    }

    fn direct(code: &str) -> Vec<u8> {
        let mut body = body(code);
        make_direct(&mut body).unwrap();
        body
    }

    const FORWARD: &str = "i32.const 1 if i32.const 2 local.set 0 br 2 end";

    #[test]
    fn only_forward_jumps_become_direct() {
        let backward = "i32.const 1 local.set 0 br 1";
        let expected = format!("i32.const 1 if br 1 nop nop nop nop end {backward}");
        assert_eq!(direct(&format!("{FORWARD} {backward}")), body(&expected));
    }

    #[test]
    fn a_function_that_needs_the_local_stays_as_it_is() {
        for other in ["local.get 0 drop", "br 1", "i32.const 1 br_if 1"] {
            let code = format!("{FORWARD} {other}");
            assert_eq!(direct(&code), body(&code), "{other}");
        }
    }
}
