//! How much of the stack a function takes. It is fixed by the cluster version.

use std::convert::Infallible;

use wasm_encoder::reencode::{Reencode, utils};
use wasmparser::{FunctionBody, MemArg, MemArgTarget, Operator, RefType};

use super::Error;
use super::counters::FRAME_BYTES;
use super::function::Functions;

/// Values that fit into one frame, if each is a vector.
const FRAME_VALUES: u64 = (FRAME_BYTES / 16) as u64;

/// Room in each function for the return address, saved registers and the added locals.
const FIXED_VALUES: u64 = 16;

const NO_PATH: u64 = u64::MAX;

/// An open block, with the shortest path to its end and to its `else`.
struct Label {
    is_loop: bool,
    end: u64,
    otherwise: u64,
}

impl Label {
    fn new(is_loop: bool, otherwise: u64) -> Self {
        Self {
            is_loop,
            end: NO_PATH,
            otherwise,
        }
    }
}

/// Notes a path to the label at this depth. A branch to a loop shortens no path.
fn branch(labels: &mut [Label], depth: u32, path: u64) {
    let label = labels.iter_mut().nth_back(depth as usize);
    if let Some(label) = label.filter(|it| !it.is_loop) {
        label.end = label.end.min(path);
    }
}

/// The memory and the offset of an instruction. [`Reencode`] knows which instructions have them.
struct Access(Option<MemArg>);

impl Reencode for Access {
    type Error = Infallible;

    fn mem_arg(&mut self, place: MemArg) -> Result<wasm_encoder::MemArg, Error> {
        self.0 = Some(place);
        utils::mem_arg(self, place)
    }
}

impl Functions {
    /// The number of parameters and results of a type.
    fn width(&self, ty: u32) -> u64 {
        let ty = &self.types[ty as usize];
        (ty.params().len() + ty.results().len()) as u64
    }

    /// Whether a compiler may know from the module's types that an instruction always traps, and so end its path there.
    fn may_end_path(&self, operator: &Operator<'_>) -> Result<bool, Error> {
        if let Operator::CallIndirect { table_index, .. } = *operator {
            return Ok(self.tables[table_index as usize].element_type != RefType::FUNCREF);
        }
        let mut access = Access(None);
        access.instruction(operator.clone())?;
        Ok(access.0.is_some_and(|place| {
            let MemArgTarget::Memory(memory) = place.target else {
                return true;
            };
            let pages_max = self.memories[memory as usize].maximum;
            place.offset + 16 > pages_max.unwrap_or(1 << 16) << 16
        }))
    }

    /// How many frames a function counts as: none if it calls no other, and else by the values that it may hold at once.
    ///
    /// Locals and operands are not all of those, because an optimiser keeps the result of any instruction if it finds a later use.
    /// But a value is only usable where its instruction has certainly run. So each place has at most as many values as the
    /// shortest path to it has instructions. If a path may be a dead end, all instructions count.
    pub(super) fn frames(&self, body: &FunctionBody<'_>, locals: u32) -> Result<i64, Error> {
        let (mut labels, mut calls) = (vec![Label::new(false, NO_PATH)], false);
        let (mut path, mut longest, mut all, mut has_dead_end) = (0u64, 0, 0, false);
        for operator in body.get_operators_reader()? {
            let operator = operator?;
            let called = match operator {
                Operator::Call { function_index } | Operator::ReturnCall { function_index } => {
                    Some(self.type_indexes[function_index as usize])
                }
                Operator::CallIndirect { type_index, .. }
                | Operator::CallRef { type_index }
                | Operator::ReturnCallIndirect { type_index, .. }
                | Operator::ReturnCallRef { type_index } => Some(type_index),
                _ => None,
            };
            calls |= called.is_some();
            has_dead_end |= self.may_end_path(&operator)?;
            let values = match (&operator, called) {
                (_, Some(ty)) => 1 + 2 * self.width(ty),
                (
                    Operator::Block { blockty }
                    | Operator::Loop { blockty }
                    | Operator::If { blockty },
                    _,
                ) => match blockty {
                    wasmparser::BlockType::Empty => 0,
                    wasmparser::BlockType::Type(_) => 2,
                    wasmparser::BlockType::FuncType(ty) => 2 * self.width(*ty),
                },
                (
                    Operator::LocalGet { .. }
                    | Operator::LocalSet { .. }
                    | Operator::LocalTee { .. }
                    | Operator::End,
                    _,
                ) => 0,
                _ => 1,
            };
            (path, all) = (path.saturating_add(values), all + values);
            if path != NO_PATH {
                longest = longest.max(path);
            }
            match operator {
                Operator::Block { .. } => labels.push(Label::new(false, NO_PATH)),
                Operator::Loop { .. } => labels.push(Label::new(true, NO_PATH)),
                Operator::If { .. } => labels.push(Label::new(false, path)),
                Operator::Else => {
                    branch(&mut labels, 0, path);
                    path = labels
                        .last_mut()
                        .map_or(NO_PATH, |it| std::mem::replace(&mut it.otherwise, NO_PATH));
                }
                Operator::End => {
                    path = labels
                        .pop()
                        .map_or(path, |it| path.min(it.end).min(it.otherwise));
                }
                Operator::BrIf { relative_depth }
                | Operator::BrOnNull { relative_depth }
                | Operator::BrOnNonNull { relative_depth }
                | Operator::BrOnCast { relative_depth, .. }
                | Operator::BrOnCastFail { relative_depth, .. } => {
                    branch(&mut labels, relative_depth, path);
                }
                Operator::Br { relative_depth } => branch(
                    &mut labels,
                    relative_depth,
                    std::mem::replace(&mut path, NO_PATH),
                ),
                Operator::BrTable { targets } => {
                    for depth in targets.targets().chain([Ok(targets.default())]) {
                        branch(&mut labels, depth?, path);
                    }
                    path = NO_PATH;
                }
                Operator::Return
                | Operator::ReturnCall { .. }
                | Operator::ReturnCallIndirect { .. }
                | Operator::ReturnCallRef { .. }
                | Operator::Unreachable => path = NO_PATH,
                _ => {}
            }
        }
        let values =
            FIXED_VALUES + 2 * u64::from(locals) + if has_dead_end { all } else { longest };
        Ok(if calls {
            values.div_ceil(FRAME_VALUES).cast_signed()
        } else {
            0
        })
    }
}
