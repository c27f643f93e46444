//! The rules of fuel and stack, and the code that applies them in one function. All of them are fixed by the cluster version.
//!
//! The prices and the places of checks are those of wasmtime 48, whose fuel the cluster versions up to 14 have recorded. Fuel is
//! counted in a local, which is written back before the function calls, returns or panics.

use std::convert::Infallible;
use std::mem::offset_of;

use wasm_encoder::reencode::{Reencode, utils};
use wasm_encoder::{BlockType, Function, InstructionSink, ValType};
use wasmparser::{FuncType, FunctionBody, MemArg, MemoryType, Operator, RefType, TableType};

use super::counters::{Counters, FRAME_BYTES};
use super::{ADDED, Error};

/// Fuel for entering a function.
const ENTRY_FUEL: i64 = 1;

/// A bulk instruction whose size is a constant up to this does not check the fuel.
pub(super) const UNCHECKED_SIZE_MAX: u32 = 128;

/// Values that fit into one frame, if each is a vector.
const FRAME_VALUES: u64 = (FRAME_BYTES / 16) as u64;

/// Room in each function for the return address, saved registers and the added locals.
const FIXED_VALUES: u64 = 16;

const FUEL: usize = offset_of!(Counters, fuel);
const FRAMES: usize = offset_of!(Counters, frames);
const HAS_PANICKED: usize = offset_of!(Counters, has_panicked);
const SHOWS_FRAMES: usize = offset_of!(Counters, shows_frames);

/// The functions of a module, before it is rewritten.
#[derive(Default)]
pub(super) struct Functions {
    pub(super) types: Vec<FuncType>,
    /// The type of each function, beginning with the imported ones.
    pub(super) type_indexes: Vec<u32>,
    pub(super) imported: u32,
    /// The global in which they read how many frames are left.
    pub(super) frames_left: Option<u32>,
    pub(super) memories: Vec<MemoryType>,
    pub(super) tables: Vec<TableType>,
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
    /// The index of a function afterwards. The intrinsics follow the module's own imports.
    pub(super) fn moved(&self, function: u32) -> u32 {
        if function < self.imported {
            function
        } else {
            function.saturating_add(ADDED)
        }
    }

    /// The number of parameters and results of a type.
    fn width(&self, ty: u32) -> u64 {
        let ty = &self.types[ty as usize];
        (ty.params().len() + ty.results().len()) as u64
    }

    /// Rewrites the body of a function, whose results are those of the block type `results`. `offsets` are sorted places in the
    /// body, which are moved along.
    pub(super) fn instrument<'a>(
        &self,
        (body, ty, results): (&FunctionBody<'_>, u32, BlockType),
        offsets: impl Iterator<Item = &'a mut u32>,
    ) -> Result<Function, Error> {
        let mut locals = Vec::new();
        let mut count = self.types[ty as usize].params().len() as u32;
        for declared in body.get_locals_reader()? {
            let (number, ty) = declared?;
            locals.push((number, ValType::try_from(ty)?));
            count += number;
        }
        locals.extend([(2, ValType::I64), (1, ValType::I32)]);
        let mut writer = Writer {
            functions: self,
            code: Function::new(locals),
            counters: count,
            fuel: count + 1,
            size: count + 2,
            frames: self.frames(body, count)?,
            unpaid: ENTRY_FUEL,
            depth: 0,
            constant: None,
        };
        writer.enter(results);
        let (start, mut offsets) = (body.range().start, offsets.peekable());
        let mut operators = body.get_operators_reader()?;
        while !operators.eof() {
            let (operator, from) = operators.read_with_offset()?;
            let place = from - start..operators.original_position() - start;
            while let Some(offset) = offsets.next_if(|offset| (**offset as usize) < place.end) {
                *offset = writer.code.byte_len() as u32;
            }
            writer.instruction(&operator, &body.as_bytes()[place]);
        }
        offsets.for_each(|offset| *offset = u32::MAX);
        writer.leave();
        writer.sink().end();
        Ok(writer.code)
    }

    /// Whether a compiler may know from the module's types that an instruction always traps, and so end its path there.
    fn may_end_path(&self, operator: &Operator<'_>) -> Result<bool, Error> {
        if let Operator::CallIndirect { table_index, .. } = *operator {
            return Ok(self.tables[table_index as usize].element_type != RefType::FUNCREF);
        }
        let mut access = Access(None);
        access.instruction(operator.clone())?;
        Ok(access.0.is_some_and(|place| {
            let pages_max = self.memories[place.memory as usize].maximum;
            place.offset + 16 > pages_max.unwrap_or(1 << 16) << 16
        }))
    }

    /// How many frames a function counts as: none if it calls no other, and else by the values that it may hold at once.
    ///
    /// Locals and operands are not all of those, because an optimiser keeps the result of any instruction if it finds a later use.
    /// But a value is only usable where its instruction has certainly run. So each place has at most as many values as the
    /// shortest path to it has instructions. If a path may be a dead end, all instructions count.
    fn frames(&self, body: &FunctionBody<'_>, locals: u32) -> Result<i64, Error> {
        const NO_PATH: u64 = u64::MAX;
        /// For each open block, the shortest path to its end and to its `else`. A branch to a loop shortens no path.
        struct Label {
            is_loop: bool,
            end: u64,
            otherwise: u64,
        }
        let label = |is_loop, otherwise| Label {
            is_loop,
            end: NO_PATH,
            otherwise,
        };
        let branch = |labels: &mut [Label], depth: u32, path: u64| {
            if let Some(label) = labels
                .iter_mut()
                .nth_back(depth as usize)
                .filter(|it| !it.is_loop)
            {
                label.end = label.end.min(path);
            }
        };
        let (mut labels, mut calls) = (vec![label(false, NO_PATH)], false);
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
                Operator::Block { .. } => labels.push(label(false, NO_PATH)),
                Operator::Loop { .. } => labels.push(label(true, NO_PATH)),
                Operator::If { .. } => labels.push(label(false, path)),
                Operator::Else => {
                    branch(&mut labels, 0, path);
                    path = labels
                        .last_mut()
                        .map_or(NO_PATH, |it| std::mem::replace(&mut it.otherwise, NO_PATH));
                }
                Operator::End => {
                    path = labels
                        .pop()
                        .map_or(path, |it| path.min(it.end).min(it.otherwise))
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

/// Writes one function.
struct Writer<'a> {
    functions: &'a Functions,
    code: Function,
    /// The added locals: the address of the counters, the fuel that is left, and the size of a bulk instruction.
    counters: u32,
    fuel: u32,
    size: u32,
    frames: i64,
    /// The fuel of the instructions since the last branch, which is not subtracted yet.
    unpaid: i64,
    /// How many of the function's own blocks are open.
    depth: u32,
    /// The value of the previous instruction, if that is `i32.const`.
    constant: Option<u32>,
}

impl Writer<'_> {
    /// Copies an instruction, with the code that goes before and after it.
    fn instruction(&mut self, operator: &Operator<'_>, bytes: &[u8]) {
        use Operator as Op;
        self.unpaid += match operator {
            Op::Block { .. } | Op::Loop { .. } | Op::Else | Op::End => 0,
            Op::Drop | Op::Nop | Op::Return | Op::Unreachable => 0,
            _ => 1,
        };
        match operator {
            Op::Loop { .. } | Op::If { .. } | Op::Else | Op::End | Op::Return => self.pay(),
            Op::Br { .. }
            | Op::BrIf { .. }
            | Op::BrTable { .. }
            | Op::BrOnNull { .. }
            | Op::BrOnNonNull { .. }
            | Op::BrOnCast { .. }
            | Op::BrOnCastFail { .. } => self.pay(),
            Op::Call { .. } | Op::CallIndirect { .. } | Op::CallRef { .. } => self.save_fuel(),
            Op::ReturnCall { .. } | Op::ReturnCallIndirect { .. } | Op::ReturnCallRef { .. } => {
                self.leave()
            }
            Op::Unreachable => {
                self.save_fuel();
                let store = self.store();
                self.address(HAS_PANICKED).i64_const(1).call(store);
            }
            Op::MemoryCopy { .. } | Op::MemoryFill { .. } | Op::MemoryInit { .. } => {
                self.pay_for_size()
            }
            Op::TableCopy { .. }
            | Op::TableFill { .. }
            | Op::TableInit { .. }
            | Op::TableGrow { .. } => self.pay_for_size(),
            // New pages are free.
            Op::MemoryGrow { .. } if self.constant.is_none() => self.check_fuel(),
            _ => {}
        }
        let (functions, depth) = (self.functions, self.depth);
        match *operator {
            Op::Call { function_index } => _ = self.sink().call(functions.moved(function_index)),
            Op::ReturnCall { function_index } => {
                _ = self.sink().return_call(functions.moved(function_index))
            }
            Op::RefFunc { function_index } => {
                _ = self.sink().ref_func(functions.moved(function_index))
            }
            Op::Return => _ = self.sink().br(depth),
            Op::GlobalGet { global_index } if functions.frames_left == Some(global_index) => {
                self.frames_left(global_index);
            }
            _ => _ = self.code.raw(bytes.iter().copied()),
        }
        match operator {
            Op::Block { .. } | Op::If { .. } => self.depth += 1,
            Op::Loop { .. } => {
                self.depth += 1;
                self.check_fuel();
            }
            Op::End => self.depth = depth.saturating_sub(1),
            Op::Call { .. } | Op::CallIndirect { .. } | Op::CallRef { .. } => self.load_fuel(),
            _ => {}
        }
        self.constant = match operator {
            Op::I32Const { value } => Some(value.cast_unsigned()),
            _ => None,
        };
    }

    /// Takes the function's frames, checks the fuel, and opens the block that the body's last `end` closes. Each way out of
    /// the function then leads through the code behind that.
    fn enter(&mut self, results: BlockType) {
        let (data_address, counters, load) = (self.functions.imported, self.counters, self.load());
        self.sink().call(data_address).local_set(counters);
        if self.frames > 0 {
            self.add_frames(-self.frames);
            self.address(FRAMES).call(load).i64_const(0).i64_lt_s();
            self.stop_if();
        }
        self.load_fuel();
        self.check_fuel();
        self.sink().block(results);
    }

    fn leave(&mut self) {
        self.save_fuel();
        if self.frames > 0 {
            self.add_frames(self.frames);
        }
    }

    fn add_frames(&mut self, frames: i64) {
        let (load, store) = (self.load(), self.store());
        self.address(FRAMES);
        self.address(FRAMES)
            .call(load)
            .i64_const(frames)
            .i64_add()
            .call(store);
    }

    /// Pushes the frames that are left, or the value of `global` if the counters do not show them.
    fn frames_left(&mut self, global: u32) {
        let load = self.load();
        self.address(FRAMES).call(load).i32_wrap_i64();
        self.sink().global_get(global);
        self.address(SHOWS_FRAMES)
            .call(load)
            .i32_wrap_i64()
            .select();
    }

    /// Charges 1 for each byte or element, before the instruction does its work. The size is the last operand.
    fn pay_for_size(&mut self) {
        let (fuel, size) = (self.fuel, self.size);
        if let Some(constant) = self.constant {
            self.unpaid += i64::from(constant);
        } else {
            let mut code = self.sink();
            code.local_tee(size).local_get(fuel).local_get(size);
            code.i64_extend_i32_u().i64_sub().local_set(fuel);
        }
        if self.constant.is_none_or(|size| size > UNCHECKED_SIZE_MAX) {
            self.check_fuel();
        }
    }

    fn pay(&mut self) {
        let (fuel, unpaid) = (self.fuel, std::mem::take(&mut self.unpaid));
        if unpaid > 0 {
            self.sink()
                .local_get(fuel)
                .i64_const(-unpaid)
                .i64_add()
                .local_set(fuel);
        }
    }

    fn check_fuel(&mut self) {
        self.pay();
        let fuel = self.fuel;
        self.sink().local_get(fuel).i64_const(0).i64_le_s();
        self.stop_if();
    }

    /// [`Counters::explain`] tells why.
    fn stop_if(&mut self) {
        self.sink().if_(BlockType::Empty).unreachable().end();
    }

    fn save_fuel(&mut self) {
        self.pay();
        let (fuel, store) = (self.fuel, self.store());
        self.address(FUEL).local_get(fuel).call(store);
    }

    fn load_fuel(&mut self) {
        let (fuel, load) = (self.fuel, self.load());
        self.address(FUEL).call(load).local_set(fuel);
    }

    /// Pushes the address of a counter.
    fn address(&mut self, offset: usize) -> InstructionSink<'_> {
        let counters = self.counters;
        let mut code = self.sink();
        code.local_get(counters);
        if offset > 0 {
            code.i64_const((offset as u64).cast_signed()).i64_add();
        }
        code
    }

    /// The indexes of these intrinsics.
    fn load(&self) -> u32 {
        self.functions.imported + 1
    }

    fn store(&self) -> u32 {
        self.functions.imported + 2
    }

    fn sink(&mut self) -> InstructionSink<'_> {
        self.code.instructions()
    }
}
