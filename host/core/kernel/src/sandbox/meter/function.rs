//! The rules of fuel, and the code that counts fuel and stack in one function. The rules are fixed by the cluster version.
//!
//! The prices and the places of checks are those of wasmtime 48, whose fuel the cluster versions up to 14 have recorded. Fuel is
//! counted in a local, which is written back before the function calls, returns or panics.

use std::mem::offset_of;

use wasm_encoder::{BlockType, Function, InstructionSink, ValType};
use wasmparser::{FuncType, FunctionBody, MemoryType, Operator, TableType};

use super::counters::Counters;
use super::{ADDED, Error, span};

/// Fuel for entering a function.
const ENTRY_FUEL: i64 = 1;

/// A bulk instruction whose size is a constant up to this does not check the fuel.
pub(super) const UNCHECKED_SIZE_MAX: u32 = 128;

const FUEL: usize = offset_of!(Counters, fuel);
const FRAMES: usize = offset_of!(Counters, frames);
const HAS_PANICKED: usize = offset_of!(Counters, has_panicked);
const HAS_OWN_STACK_RULES: usize = offset_of!(Counters, has_own_stack_rules);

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

impl Functions {
    /// The index of a function afterwards. The intrinsics follow the module's own imports.
    pub(super) fn moved(&self, function: u32) -> u32 {
        if function < self.imported {
            function
        } else {
            function.saturating_add(ADDED)
        }
    }

    /// Rewrites the body of a function, whose results are those of the block type `results`. `offsets` are sorted places in the
    /// body, which are moved along.
    pub(super) fn instrument<'a>(
        &self,
        body: &FunctionBody<'_>,
        ty: u32,
        results: BlockType,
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
            let place = span(from - start..operators.original_position() - start);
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
            Op::Block { .. }
            | Op::Loop { .. }
            | Op::Else
            | Op::End
            | Op::Drop
            | Op::Nop
            | Op::Return
            | Op::Unreachable => 0,
            _ => 1,
        };
        match operator {
            Op::Loop { .. }
            | Op::If { .. }
            | Op::Else
            | Op::End
            | Op::Return
            | Op::Br { .. }
            | Op::BrIf { .. }
            | Op::BrTable { .. }
            | Op::BrOnNull { .. }
            | Op::BrOnNonNull { .. }
            | Op::BrOnCast { .. }
            | Op::BrOnCastFail { .. } => self.pay(),
            Op::Call { .. } | Op::CallIndirect { .. } | Op::CallRef { .. } => self.save_fuel(),
            Op::ReturnCall { .. } | Op::ReturnCallIndirect { .. } | Op::ReturnCallRef { .. } => {
                self.leave();
            }
            Op::Unreachable => {
                self.save_fuel();
                let store = self.store();
                self.address(HAS_PANICKED).i64_const(1).call(store);
            }
            Op::MemoryCopy { .. }
            | Op::MemoryFill { .. }
            | Op::MemoryInit { .. }
            | Op::TableCopy { .. }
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
                self.sink().return_call(functions.moved(function_index));
            }
            Op::RefFunc { function_index } => {
                self.sink().ref_func(functions.moved(function_index));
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

    /// In an old log, a function takes only the first of its frames.
    fn add_frames(&mut self, frames: i64) {
        let (load, store) = (self.load(), self.store());
        self.address(FRAMES);
        self.address(FRAMES).call(load);
        let (one, further) = (frames.signum(), frames - frames.signum());
        if further != 0 {
            let mut code = self.address(HAS_OWN_STACK_RULES);
            code.call(load).i64_const(further).i64_mul().i64_add();
        }
        self.sink().i64_const(one).i64_add().call(store);
    }

    /// Pushes the frames that are left, or the value of `global` if the counters do not show them.
    fn frames_left(&mut self, global: u32) {
        let load = self.load();
        self.address(FRAMES).call(load).i32_wrap_i64();
        self.sink().global_get(global);
        self.address(HAS_OWN_STACK_RULES)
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
