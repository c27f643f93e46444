//! The loop over the instructions.

use std::rc::Rc;

use super::{ALL, Lua};
use crate::compile::{self, Op, Operand, modulo};
use crate::heap::{Closure, Function, Upvalue};
use crate::libraries::internal::NEXT_ITEM;
use crate::library::Result;
use crate::value::{FunctionId, TableId, Value};

/// How many values an instruction means.
fn count(given: u16) -> usize {
    if given == compile::ALL {
        ALL
    } else {
        usize::from(given)
    }
}

impl Lua<'_> {
    /// Runs until only `floor` frames are left.
    pub(super) fn run_frames(&mut self, floor: usize) -> Result<()> {
        while self.thread.frames.len() > floor {
            if let Err(error) = self.run_frame() {
                self.catch(error, floor)?;
            }
        }
        Ok(())
    }

    /// Runs the last frame until it calls another one or returns.
    fn run_frame(&mut self) -> Result<()> {
        let frame = self.thread.frames.last().expect("a function runs");
        let closure = Rc::clone(&frame.closure);
        let base = frame.base;
        let mut next = frame.next;
        let code = closure.prototype.code.as_slice();
        let constants = closure.prototype.constants.as_slice();

        macro_rules! register {
            ($register:expr) => {
                self.thread.stack[base + usize::from($register)]
            };
        }
        macro_rules! value {
            ($operand:expr) => {
                match Operand::place($operand) {
                    Ok(register) => register!(register),
                    Err(constant) => constants[constant],
                }
            };
        }
        // Says where the function is, before something that needs to know it: a call, or an error.
        macro_rules! stop {
            () => {
                self.thread.frames.last_mut().expect("a function runs").next = next
            };
        }
        macro_rules! arithmetic {
            ($to:expr, $left:expr, $right:expr, $metamethod:ident, $compute:expr) => {{
                let (left, right) = (value!($left), value!($right));
                register!($to) = if let (Value::Number(a), Value::Number(b)) = (left, right) {
                    let compute: fn(f64, f64) -> f64 = $compute;
                    Value::Number(compute(a, b))
                } else {
                    stop!();
                    let which = crate::heap::Metamethod::$metamethod;
                    self.arithmetic(which, left, right, [$left, $right], $compute)?
                };
            }};
        }
        // Takes the jump behind a comparison, or leaves it out.
        macro_rules! jump_if {
            ($condition:expr) => {
                if $condition {
                    let Op::Jump { to } = code[next] else {
                        unreachable!("a jump is behind a comparison");
                    };
                    next = to as usize;
                } else {
                    next += 1;
                }
            };
        }

        loop {
            let op = &code[next];
            next += 1;
            match *op {
                Op::Move { to, from } => register!(to) = register!(from),
                Op::Constant { to, constant } => register!(to) = constants[usize::from(constant)],
                Op::Nil { first, last } => {
                    let registers = base + usize::from(first)..=base + usize::from(last);
                    self.thread.stack[registers].fill(Value::Nil);
                }
                Op::Boolean { to, value, skip } => {
                    register!(to) = Value::Boolean(value);
                    next += usize::from(skip);
                }
                Op::GetUpvalue { to, upvalue } => {
                    register!(to) = self.upvalue(closure.upvalues[usize::from(upvalue)]);
                }
                Op::SetUpvalue { from, upvalue } => {
                    let value = register!(from);
                    self.set_upvalue(closure.upvalues[usize::from(upvalue)], value);
                }
                Op::GetGlobal { to, name } => {
                    stop!();
                    let globals = Value::Table(self.heap.globals);
                    register!(to) = self.index(globals, constants[usize::from(name)], None)?;
                }
                Op::GetKnown {
                    to, known, skip, ..
                } => {
                    register!(to) = constants[usize::from(known)];
                    next += usize::from(skip);
                }
                Op::SetGlobal { from, name } => {
                    stop!();
                    let globals = Value::Table(self.heap.globals);
                    let value = register!(from);
                    self.set_index(globals, constants[usize::from(name)], value, None)?;
                }
                Op::Get { to, table, key } => {
                    if let Value::Table(id) = register!(table) {
                        let value = self.heap.tables.at(id.0).get(value!(key));
                        if !value.is_nil() {
                            register!(to) = value;
                            continue;
                        }
                    }
                    stop!();
                    register!(to) = self.index(register!(table), value!(key), Some(table))?;
                }
                Op::GetItem {
                    to,
                    table,
                    key,
                    place,
                } => {
                    if let Value::Table(id) = register!(table)
                        && let Some(item) = self.heap.tables.at(id.0).array.get(usize::from(place))
                        && !item.is_nil()
                    {
                        register!(to) = *item;
                        continue;
                    }
                    stop!();
                    register!(to) = self.index(register!(table), value!(key), Some(table))?;
                }
                Op::Set { table, key, value } => {
                    let (object, key, value) = (register!(table), value!(key), value!(value));
                    if let Value::Table(id) = object
                        && let found = self.heap.tables.at_mut(id.0)
                        && found.metatable.is_none()
                        && let Some(item) = found.item_mut(key)
                    {
                        *item = value;
                        continue;
                    }
                    stop!();
                    self.set_index(object, key, value, Some(table))?;
                }
                Op::Table { to } => {
                    stop!();
                    self.collect_if_needed();
                    register!(to) = Value::Table(self.heap.table());
                }
                Op::Method { to, object, name } => {
                    stop!();
                    let value = register!(object);
                    let name = value!(name);
                    let method = self.index(value, name, Some(object))?;
                    register!(to + 1) = value;
                    register!(to) = method;
                }
                Op::Add { to, left, right } => arithmetic!(to, left, right, Add, |a, b| a + b),
                Op::Subtract { to, left, right } => {
                    arithmetic!(to, left, right, Subtract, |a, b| a - b);
                }
                Op::Multiply { to, left, right } => {
                    arithmetic!(to, left, right, Multiply, |a, b| a * b);
                }
                Op::Divide { to, left, right } => {
                    arithmetic!(to, left, right, Divide, |a, b| a / b);
                }
                Op::Modulo { to, left, right } => arithmetic!(to, left, right, Modulo, modulo),
                Op::Power { to, left, right } => arithmetic!(to, left, right, Power, f64::powf),
                Op::Negate { to, from } => {
                    let from = Operand::register(from);
                    arithmetic!(to, from, from, Negate, |a, _| -a);
                }
                Op::Not { to, from } => {
                    register!(to) = Value::Boolean(!register!(from).is_true());
                }
                Op::Length { to, from } => {
                    stop!();
                    register!(to) = self.length(register!(from), from)?;
                }
                Op::Concatenate { to, first, last } => {
                    stop!();
                    self.collect_if_needed();
                    register!(to) = self.concatenate(base, first, last)?;
                }
                Op::Jump { to } => next = to as usize,
                Op::Equal {
                    expected,
                    left,
                    right,
                } => {
                    let (left, right) = (value!(left), value!(right));
                    let is_equal = if let (Value::Table(_), Value::Table(_)) = (left, right) {
                        stop!();
                        self.equal(left, right)?
                    } else {
                        left == right
                    };
                    jump_if!(is_equal == expected);
                }
                Op::Less {
                    expected,
                    left,
                    right,
                } => {
                    let (left, right) = (value!(left), value!(right));
                    let is_less = if let (Value::Number(a), Value::Number(b)) = (left, right) {
                        a < b
                    } else {
                        stop!();
                        self.less(left, right)?
                    };
                    jump_if!(is_less == expected);
                }
                Op::LessOrEqual {
                    expected,
                    left,
                    right,
                } => {
                    let (left, right) = (value!(left), value!(right));
                    let holds = if let (Value::Number(a), Value::Number(b)) = (left, right) {
                        a <= b
                    } else {
                        stop!();
                        self.less_or_equal(left, right)?
                    };
                    jump_if!(holds == expected);
                }
                Op::Test { expected, from } => jump_if!(register!(from).is_true() == expected),
                Op::TestCopy { expected, to, from } => {
                    let value = register!(from);
                    if value.is_true() == expected {
                        register!(to) = value;
                    }
                    jump_if!(value.is_true() == expected);
                }
                Op::Call {
                    function,
                    arguments,
                    results,
                } => {
                    stop!();
                    self.collect_if_needed();
                    let place = base + usize::from(function);
                    let arguments = self.given(place + 1, arguments);
                    if self.begin_inline(place, arguments, count(results))? {
                        return Ok(());
                    }
                }
                Op::TailCall {
                    function,
                    arguments,
                } => {
                    stop!();
                    self.collect_if_needed();
                    let place = base + usize::from(function);
                    let arguments = self.given(place + 1, arguments);
                    if self.replace_frame(place, arguments)?
                        || self.begin_inline(place, arguments, ALL)?
                    {
                        return Ok(());
                    }
                }
                Op::Return { first, count } => {
                    let from = base + usize::from(first);
                    let count = self.given(from, count);
                    self.end(from, count);
                    return Ok(());
                }
                Op::PrepareFor { first, to } => {
                    stop!();
                    self.prepare_for(base + usize::from(first))?;
                    next = to as usize;
                }
                Op::For { first, to } => {
                    let place = base + usize::from(first);
                    let registers = &mut self.thread.stack[place..place + 4];
                    let &mut [
                        Value::Number(index),
                        Value::Number(limit),
                        Value::Number(step),
                        _,
                    ] = registers
                    else {
                        unreachable!("a loop has numbers");
                    };
                    let index = index + step;
                    if if step > 0.0 {
                        index <= limit
                    } else {
                        limit <= index
                    } {
                        registers[0] = Value::Number(index);
                        registers[3] = Value::Number(index);
                        next = to as usize;
                    }
                }
                Op::CallIterator { first, results } => {
                    let place = base + usize::from(first);
                    if results <= 2 && self.step_ipairs(place) {
                        continue;
                    }
                    stop!();
                    self.collect_if_needed();
                    self.thread.stack.copy_within(place..place + 3, place + 3);
                    if self.begin(place + 3, 2, usize::from(results))? {
                        return Ok(());
                    }
                }
                Op::ForEach { first, to } => {
                    let control = register!(first + 3);
                    if !control.is_nil() {
                        register!(first + 2) = control;
                        next = to as usize;
                    }
                }
                Op::SetItems { table, count, from } => {
                    let first = base + usize::from(table) + 1;
                    let count = self.given(first, count);
                    if let Value::Table(id) = register!(table) {
                        self.set_items(id, from as usize, first, count);
                    }
                }
                Op::Close { first } => self.close(base + usize::from(first)),
                Op::Function { to, prototype } => {
                    let prototype = &closure.prototype.functions[usize::from(prototype)];
                    let captures = prototype.captures.iter();
                    let upvalues = captures.map(|capture| {
                        if capture.is_local {
                            self.capture(base + usize::from(capture.place))
                        } else {
                            closure.upvalues[usize::from(capture.place)]
                        }
                    });
                    let function = Function::Lua(Rc::new(Closure {
                        upvalues: upvalues.collect(),
                        prototype: Rc::clone(prototype),
                    }));
                    self.heap.allocated += 100;
                    let function = FunctionId(self.heap.functions.add(function));
                    register!(to) = Value::Function(function);
                }
                Op::Varargs {
                    first,
                    count: wanted,
                } => {
                    self.varargs(base, base + usize::from(first), count(wanted));
                }
                Op::VarargTable { to } => register!(to) = self.vararg_table(base),
            }
        }
    }

    /// Does what the iterator of `ipairs` does, without a call. Returns whether the loop at this place has that iterator,
    /// and an item that is in the table's array.
    #[inline]
    fn step_ipairs(&mut self, place: usize) -> bool {
        if let Some(registers) = self.thread.stack.get_mut(place..place + 5)
            && let [
                Value::Native(NEXT_ITEM),
                Value::Table(table),
                Value::Number(done),
                ..,
            ] = *registers
            && done == f64::from(done as u32)
            && let Some(item) = self.heap.tables.at(table.0).array.get(done as usize)
            && !item.is_nil()
        {
            (registers[3], registers[4]) = (Value::Number(done + 1.0), *item);
            return true;
        }
        false
    }

    /// How many values there are from a place on.
    fn given(&self, from: usize, given: u16) -> usize {
        match count(given) {
            ALL => self.thread.top.saturating_sub(from),
            given => given,
        }
    }

    /// Ends the last frame in favour of the function that it calls last. Returns whether it was possible.
    fn replace_frame(&mut self, place: usize, arguments: usize) -> Result<bool> {
        let frame = self.thread.frames.last().expect("a function runs");
        let Value::Function(id) = self.thread.stack[place] else {
            return Ok(false);
        };
        let is_lua = matches!(self.heap.functions.at(id.0), Function::Lua(_));
        if !is_lua || !matches!(frame.guard, super::Guard::None) {
            return Ok(false);
        }
        let (base, function, wanted) = (frame.base, frame.function, frame.wanted);
        self.close(base);
        self.thread
            .stack
            .copy_within(place..=place + arguments, function);
        self.thread.frames.pop();
        self.begin(function, arguments, wanted)
    }

    fn prepare_for(&mut self, place: usize) -> Result<()> {
        for (offset, what) in ["initial value", "limit", "step"].iter().enumerate() {
            let value = self.thread.stack[place + offset];
            let Some(number) = self.heap.number(value) else {
                return Err(self.located(&format!("'for' {what} must be a number")));
            };
            self.thread.stack[place + offset] = Value::Number(number);
        }
        // The end of the loop adds a step before the first round.
        if let (Value::Number(index), Value::Number(step)) =
            (self.thread.stack[place], self.thread.stack[place + 2])
        {
            self.thread.stack[place] = Value::Number(index - step);
        }
        Ok(())
    }

    fn varargs(&mut self, base: usize, place: usize, wanted: usize) {
        let given = self.thread.frames.last().map_or(0, |frame| frame.varargs);
        let count = if wanted == ALL { given } else { wanted };
        self.need(place + count);
        let copied = count.min(given);
        let stack = &mut self.thread.stack;
        stack.copy_within(base - given..base - given + copied, place);
        stack[place + copied..place + count].fill(Value::Nil);
        if wanted == ALL {
            self.thread.top = place + count;
        }
    }

    #[cold]
    fn vararg_table(&mut self, base: usize) -> Value {
        let given = self.thread.frames.last().map_or(0, |frame| frame.varargs);
        let table = self
            .heap
            .array(self.thread.stack[base - given..base].to_vec());
        self.heap.set_field(table, "n", Value::Number(given as f64));
        Value::Table(table)
    }

    fn set_items(&mut self, table: TableId, from: usize, first: usize, count: usize) {
        let table = self.heap.tables.at_mut(table.0);
        let values = &self.thread.stack[first..first + count];
        self.heap.allocated += count * 16;
        if table.array.len() + 1 == from {
            // Also those that are `nil`.
            table.array.extend_from_slice(values);
            table.absorb(from - 1);
            return;
        }
        for (offset, value) in values.iter().enumerate() {
            table.set(Value::Number((from + offset) as f64), *value);
        }
    }

    fn upvalue(&self, id: u64) -> Value {
        match *self.heap.upvalues.at(id) {
            Upvalue::Closed(value) => value,
            Upvalue::Open { thread, place } if thread == self.current => {
                self.thread.stack[place as usize]
            }
            Upvalue::Open { thread, place } => self.threads[thread as usize].stack[place as usize],
        }
    }

    fn set_upvalue(&mut self, id: u64, value: Value) {
        match self.heap.upvalues.at_mut(id) {
            Upvalue::Closed(old) => *old = value,
            Upvalue::Open { thread, place } if *thread == self.current => {
                self.thread.stack[*place as usize] = value;
            }
            Upvalue::Open { thread, place } => {
                self.threads[*thread as usize].stack[*place as usize] = value;
            }
        }
    }

    /// The upvalue for a local variable of the present function.
    fn capture(&mut self, place: usize) -> u64 {
        let open = &mut self.thread.open;
        let at = open.partition_point(|(other, _)| *other < place);
        if let Some((other, id)) = open.get(at)
            && *other == place
        {
            return *id;
        }
        let id = self.heap.upvalues.add(Upvalue::Open {
            thread: self.current,
            place: place as u32,
        });
        open.insert(at, (place, id));
        id
    }
}
