//! Chooses instructions and registers for expressions.
//!
//! An expression is put into a register as late as possible, because the instruction that uses it may take it from
//! where it is. The jumps of `and`, `or` and comparisons wait in lists until it is known where they lead. Such a list is
//! threaded through the jumps: each one's target is the next jump of the list.

use std::rc::Rc;

use super::code::{Capture, LocalName, Op, Operand, Prototype};
use crate::table::Table;
use crate::value::{StringId, Value};

/// The end of a list of jumps.
pub(super) const NONE: u32 = u32::MAX;

/// More registers than this would need larger instructions.
const REGISTERS_MAX: usize = 249;

/// An expression: where its value is, or how to get it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Expression {
    pub(super) kind: ExpressionKind,
    /// Jumps that are taken when the value is known to be true or false.
    when_true: u32,
    when_false: u32,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum ExpressionKind {
    Nil,
    True,
    False,
    Number(f64),
    Constant(u16),
    Local(u8),
    Upvalue(u8),
    Global(u16),
    Indexed {
        table: u8,
        key: Operand,
    },
    /// The outcome of the comparison before this jump.
    Jump(u32),
    /// The result of this instruction, which can go to any register.
    Result(u32),
    /// A register that is used for this expression only.
    Register(u8),
    Call(u32),
    Varargs(u32),
}

impl From<ExpressionKind> for Expression {
    fn from(kind: ExpressionKind) -> Self {
        Self {
            kind,
            when_true: NONE,
            when_false: NONE,
        }
    }
}

impl Expression {
    fn has_jumps(&self) -> bool {
        self.when_true != self.when_false
    }

    fn number(&self) -> Option<f64> {
        match self.kind {
            ExpressionKind::Number(number) if !self.has_jumps() => Some(number),
            _ => None,
        }
    }

    pub(super) fn is_multiple(&self) -> bool {
        matches!(
            self.kind,
            ExpressionKind::Call(_) | ExpressionKind::Varargs(_)
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binary {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
    Concatenate,
    NotEqual,
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    And,
    Or,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unary {
    Negate,
    Not,
    Length,
}

/// The function that is compiled.
pub(super) struct Emitter {
    pub(super) code: Vec<Op>,
    lines: Vec<u32>,
    /// The line of the next instructions.
    pub(super) line: u32,
    constants: Vec<Value>,
    /// The places of constants.
    constant_places: Table,
    pub(super) functions: Vec<Rc<Prototype>>,
    pub(super) captures: Vec<Capture>,
    /// The first register that is free.
    pub(super) free: usize,
    registers: usize,
    /// Local variables that can be used now: their places in `locals`. Each has the register of its place here.
    pub(super) active: Vec<usize>,
    pub(super) locals: Vec<LocalName>,
    /// Jumps to the next instruction.
    pending: u32,
    pub(super) takes_varargs: bool,
    /// Whether it needs too many registers or constants.
    pub(super) is_too_complex: bool,
}

impl Emitter {
    pub(super) fn new() -> Self {
        Self {
            code: Vec::with_capacity(32),
            lines: Vec::with_capacity(32),
            line: 0,
            constants: Vec::new(),
            constant_places: Table::default(),
            functions: Vec::new(),
            captures: Vec::new(),
            free: 0,
            registers: 2,
            active: Vec::new(),
            locals: Vec::new(),
            pending: NONE,
            takes_varargs: false,
            is_too_complex: false,
        }
    }

    /// In a function that uses `...`, the variable `arg` is `nil`.
    pub(super) fn omit_vararg_table(&mut self) {
        if let Some(op) = self.code.first_mut()
            && let Op::VarargTable { to } = *op
        {
            *op = Op::Nil {
                first: to,
                last: to,
            };
        }
    }

    pub(super) fn finish(self, parameters: u8, chunk: Rc<str>) -> Prototype {
        Prototype {
            code: self.code,
            lines: self.lines,
            constants: self.constants,
            functions: self.functions,
            captures: self.captures,
            parameters,
            takes_varargs: self.takes_varargs,
            registers: self.registers as u8,
            chunk,
            locals: self.locals,
        }
    }

    pub(super) fn emit(&mut self, op: Op) -> u32 {
        let here = self.here();
        if self.pending != NONE {
            let pending = std::mem::replace(&mut self.pending, NONE);
            self.land(pending, here, None, here);
        }
        self.code.push(op);
        self.lines.push(self.line);
        here
    }

    pub(super) fn here(&self) -> u32 {
        self.code.len() as u32
    }

    /// Sets the line of the last instruction.
    pub(super) fn fix_line(&mut self, line: u32) {
        if let Some(last) = self.lines.last_mut() {
            *last = line;
        }
    }

    pub(super) fn reserve(&mut self, count: usize) {
        if self.free + count > REGISTERS_MAX {
            self.is_too_complex = true;
            // The function is refused. Until then registers only have to be in range.
            self.free = self.active.len().min(REGISTERS_MAX - count);
        }
        self.free += count;
        self.registers = self.registers.max(self.free + 1);
    }

    fn free_register(&mut self, register: u8) {
        if usize::from(register) >= self.active.len() {
            self.free = self.free.saturating_sub(1);
        }
    }

    fn free_operand(&mut self, operand: Operand) {
        if let Ok(register) = operand.place() {
            self.free_register(register);
        }
    }

    fn free_expression(&mut self, expression: &Expression) {
        if let ExpressionKind::Register(register) = expression.kind {
            self.free_register(register);
        }
    }

    fn constant(&mut self, key: Value, value: Value) -> u16 {
        if let Value::Number(place) = self.constant_places.get(key) {
            return place as u16;
        }
        let place = self.constants.len();
        self.is_too_complex |= place >= Operand::CONSTANTS_MAX;
        self.constants.push(value);
        self.constant_places.set(key, Value::Number(place as f64));
        place as u16 & 0x7fff
    }

    pub(super) fn string(&mut self, text: StringId) -> u16 {
        self.constant(Value::String(text), Value::String(text))
    }

    fn number(&mut self, number: f64) -> u16 {
        // 0 and -0 are the same key, and NaN is none.
        let key = if number.is_nan() || (number == 0.0 && number.is_sign_negative()) {
            Value::Boolean(number.is_nan())
        } else {
            Value::Number(number)
        };
        self.constant(key, Value::Number(number))
    }

    pub(super) fn jump(&mut self) -> u32 {
        let pending = std::mem::replace(&mut self.pending, NONE);
        let mut jump = self.emit(Op::Jump { to: NONE });
        self.join(&mut jump, pending);
        jump
    }

    fn next(&self, jump: u32) -> u32 {
        match self.code[jump as usize] {
            Op::Jump { to } => to,
            _ => NONE,
        }
    }

    pub(super) fn set_target(&mut self, jump: u32, target: u32) {
        match &mut self.code[jump as usize] {
            Op::Jump { to }
            | Op::PrepareFor { to, .. }
            | Op::For { to, .. }
            | Op::ForEach { to, .. } => {
                *to = target;
            }
            _ => unreachable!("only jumps have targets"),
        }
    }

    /// Adds a list of jumps to another.
    pub(super) fn join(&mut self, list: &mut u32, other: u32) {
        if other == NONE {
            return;
        }
        if *list == NONE {
            *list = other;
            return;
        }
        let mut last = *list;
        while self.next(last) != NONE {
            last = self.next(last);
        }
        self.set_target(last, other);
    }

    /// The place of the instruction that decides whether a jump is taken.
    fn condition(&self, jump: u32) -> usize {
        let before = (jump as usize).wrapping_sub(1);
        match self.code.get(before) {
            Some(
                Op::Equal { .. }
                | Op::Less { .. }
                | Op::LessOrEqual { .. }
                | Op::Test { .. }
                | Op::TestCopy { .. },
            ) => before,
            _ => jump as usize,
        }
    }

    /// Whether a jump of the list leaves without its value in a register.
    fn needs_value(&self, mut list: u32) -> bool {
        while list != NONE {
            if !matches!(self.code[self.condition(list)], Op::TestCopy { .. }) {
                return true;
            }
            list = self.next(list);
        }
        false
    }

    /// Says where a test copies its value. Returns whether it copies one.
    fn set_copy(&mut self, jump: u32, register: Option<u8>) -> bool {
        let place = self.condition(jump);
        let Op::TestCopy { expected, from, .. } = self.code[place] else {
            return false;
        };
        self.code[place] = match register {
            Some(to) if to != from => Op::TestCopy { expected, to, from },
            _ => Op::Test { expected, from },
        };
        true
    }

    fn remove_copies(&mut self, mut list: u32) {
        while list != NONE {
            self.set_copy(list, None);
            list = self.next(list);
        }
    }

    /// Leads the jumps of a list to `with_value` if they copy a value to `register`, and the others to `without`.
    fn land(&mut self, mut list: u32, with_value: u32, register: Option<u8>, without: u32) {
        while list != NONE {
            let next = self.next(list);
            let target = if self.set_copy(list, register) {
                with_value
            } else {
                without
            };
            self.set_target(list, target);
            list = next;
        }
    }

    /// Leads jumps to the next instruction.
    pub(super) fn land_here(&mut self, list: u32) {
        let mut pending = self.pending;
        self.join(&mut pending, list);
        self.pending = pending;
    }

    pub(super) fn land_at(&mut self, list: u32, target: u32) {
        if target == self.here() {
            self.land_here(list);
        } else {
            self.land(list, target, None, target);
        }
    }

    pub(super) fn set_results(&mut self, expression: &Expression, count: u16) {
        match expression.kind {
            ExpressionKind::Call(call) => {
                if let Op::Call { results, .. } = &mut self.code[call as usize] {
                    *results = count;
                }
            }
            ExpressionKind::Varargs(varargs) => {
                let register = self.free as u8;
                if let Op::Varargs {
                    first,
                    count: wanted,
                } = &mut self.code[varargs as usize]
                {
                    (*first, *wanted) = (register, count);
                }
                self.reserve(1);
            }
            _ => {}
        }
    }

    fn set_register(&mut self, place: u32, register: u8) {
        match &mut self.code[place as usize] {
            Op::GetUpvalue { to, .. }
            | Op::GetGlobal { to, .. }
            | Op::Get { to, .. }
            | Op::Table { to }
            | Op::Add { to, .. }
            | Op::Subtract { to, .. }
            | Op::Multiply { to, .. }
            | Op::Divide { to, .. }
            | Op::Modulo { to, .. }
            | Op::Power { to, .. }
            | Op::Negate { to, .. }
            | Op::Not { to, .. }
            | Op::Length { to, .. }
            | Op::Concatenate { to, .. }
            | Op::Function { to, .. }
            | Op::Varargs { first: to, .. } => *to = register,
            op => unreachable!("{op:?} has no result"),
        }
    }

    /// Makes a variable or a call a value.
    pub(super) fn load(&mut self, expression: &mut Expression) {
        expression.kind = match expression.kind {
            ExpressionKind::Local(register) => ExpressionKind::Register(register),
            ExpressionKind::Upvalue(upvalue) => {
                ExpressionKind::Result(self.emit(Op::GetUpvalue { to: 0, upvalue }))
            }
            ExpressionKind::Global(name) => {
                ExpressionKind::Result(self.emit(Op::GetGlobal { to: 0, name }))
            }
            ExpressionKind::Indexed { table, key } => {
                self.free_operand(key);
                self.free_register(table);
                ExpressionKind::Result(self.emit(Op::Get { to: 0, table, key }))
            }
            ExpressionKind::Call(call) => match self.code[call as usize] {
                Op::Call { function, .. } => ExpressionKind::Register(function),
                _ => unreachable!("a call is a call"),
            },
            ExpressionKind::Varargs(varargs) => {
                if let Op::Varargs { count, .. } = &mut self.code[varargs as usize] {
                    *count = 1;
                }
                ExpressionKind::Result(varargs)
            }
            other => other,
        };
    }

    /// Puts a value into a register, without its jumps.
    fn put(&mut self, expression: &mut Expression, register: u8) {
        self.load(expression);
        match expression.kind {
            ExpressionKind::Nil => {
                self.emit(Op::Nil {
                    first: register,
                    last: register,
                });
            }
            ExpressionKind::True | ExpressionKind::False => {
                let value = matches!(expression.kind, ExpressionKind::True);
                self.emit(Op::Boolean {
                    to: register,
                    value,
                    skip: false,
                });
            }
            ExpressionKind::Constant(constant) => {
                self.emit(Op::Constant {
                    to: register,
                    constant,
                });
            }
            ExpressionKind::Number(number) => {
                let constant = self.number(number);
                self.emit(Op::Constant {
                    to: register,
                    constant,
                });
            }
            ExpressionKind::Result(place) => self.set_register(place, register),
            ExpressionKind::Register(from) => {
                if from != register {
                    self.emit(Op::Move { to: register, from });
                }
            }
            ExpressionKind::Jump(_) => return,
            _ => unreachable!("it was loaded"),
        }
        expression.kind = ExpressionKind::Register(register);
    }

    /// Puts a value into a register.
    pub(super) fn to_register(&mut self, expression: &mut Expression, register: u8) {
        self.put(expression, register);
        if let ExpressionKind::Jump(jump) = expression.kind {
            let mut list = expression.when_true;
            self.join(&mut list, jump);
            expression.when_true = list;
        }
        if expression.has_jumps() {
            let (mut put_false, mut put_true) = (NONE, NONE);
            if self.needs_value(expression.when_true) || self.needs_value(expression.when_false) {
                let over = match expression.kind {
                    ExpressionKind::Jump(_) => NONE,
                    _ => self.jump(),
                };
                put_false = self.emit(Op::Boolean {
                    to: register,
                    value: false,
                    skip: true,
                });
                put_true = self.emit(Op::Boolean {
                    to: register,
                    value: true,
                    skip: false,
                });
                self.land_here(over);
            }
            let end = self.here();
            self.land(expression.when_false, end, Some(register), put_false);
            self.land(expression.when_true, end, Some(register), put_true);
        }
        *expression = ExpressionKind::Register(register).into();
    }

    /// Puts a value into the next free register.
    pub(super) fn to_next_register(&mut self, expression: &mut Expression) {
        self.load(expression);
        self.free_expression(expression);
        self.reserve(1);
        self.to_register(expression, (self.free - 1) as u8);
    }

    /// Puts a value into a register, if it is not in one. Returns which.
    pub(super) fn to_any_register(&mut self, expression: &mut Expression) -> u8 {
        self.load(expression);
        if let ExpressionKind::Register(register) = expression.kind {
            if !expression.has_jumps() {
                return register;
            }
            if usize::from(register) >= self.active.len() {
                self.to_register(expression, register);
                return register;
            }
        }
        self.to_next_register(expression);
        match expression.kind {
            ExpressionKind::Register(register) => register,
            _ => unreachable!("it was put into a register"),
        }
    }

    pub(super) fn to_value(&mut self, expression: &mut Expression) {
        if expression.has_jumps() {
            self.to_any_register(expression);
        } else {
            self.load(expression);
        }
    }

    /// Makes a value a constant or puts it into a register.
    pub(super) fn operand(&mut self, expression: &mut Expression) -> Operand {
        self.to_value(expression);
        if !expression.has_jumps() {
            let constant = match expression.kind {
                ExpressionKind::Nil => Some(self.constant(Value::Null, Value::Nil)),
                // Keys that no other constant has: -0 and NaN have the booleans.
                ExpressionKind::True => {
                    Some(self.constant(Value::Table(crate::TableId(1)), Value::Boolean(true)))
                }
                ExpressionKind::False => {
                    Some(self.constant(Value::Table(crate::TableId(0)), Value::Boolean(false)))
                }
                ExpressionKind::Number(number) => Some(self.number(number)),
                ExpressionKind::Constant(constant) => Some(constant),
                _ => None,
            };
            if let Some(constant) = constant {
                expression.kind = ExpressionKind::Constant(constant);
                return Operand::constant(constant);
            }
        }
        Operand::register(self.to_any_register(expression))
    }

    /// Assigns a value to a variable.
    pub(super) fn store(&mut self, variable: &Expression, value: &mut Expression) {
        match variable.kind {
            ExpressionKind::Local(register) => {
                self.free_expression(value);
                self.to_register(value, register);
                return;
            }
            ExpressionKind::Upvalue(upvalue) => {
                let from = self.to_any_register(value);
                self.emit(Op::SetUpvalue { from, upvalue });
            }
            ExpressionKind::Global(name) => {
                let from = self.to_any_register(value);
                self.emit(Op::SetGlobal { from, name });
            }
            ExpressionKind::Indexed { table, key } => {
                let value = self.operand(value);
                self.emit(Op::Set { table, key, value });
            }
            _ => unreachable!("it is no variable"),
        }
        self.free_expression(value);
    }

    /// Makes `object` its method `name`, with the object behind it.
    pub(super) fn method(&mut self, object: &mut Expression, name: StringId) {
        let from = self.to_any_register(object);
        self.free_expression(object);
        let to = self.free as u8;
        self.reserve(2);
        let constant = self.string(name);
        let name = Operand::constant(constant);
        self.emit(Op::Method {
            to,
            object: from,
            name,
        });
        object.kind = ExpressionKind::Register(to);
    }

    pub(super) fn index(&mut self, table: &mut Expression, key: &mut Expression) {
        let ExpressionKind::Register(register) = table.kind else {
            unreachable!("the table is in a register");
        };
        let key = self.operand(key);
        table.kind = ExpressionKind::Indexed {
            table: register,
            key,
        };
    }

    fn invert(&mut self, jump: u32) {
        let place = self.condition(jump);
        match &mut self.code[place] {
            Op::Equal { expected, .. }
            | Op::Less { expected, .. }
            | Op::LessOrEqual { expected, .. } => {
                *expected = !*expected;
            }
            op => unreachable!("{op:?} does not compare"),
        }
    }

    /// Jumps if the value is true or false, as `expected` says.
    fn jump_if(&mut self, expression: &mut Expression, expected: bool) -> u32 {
        if let ExpressionKind::Result(place) = expression.kind
            && let Op::Not { from, .. } = self.code[place as usize]
        {
            self.code.pop();
            self.lines.pop();
            self.emit(Op::Test {
                expected: !expected,
                from,
            });
            return self.jump();
        }
        let from = if let ExpressionKind::Register(register) = expression.kind {
            register
        } else {
            self.reserve(1);
            let register = (self.free - 1) as u8;
            self.put(expression, register);
            register
        };
        self.free_expression(expression);
        self.emit(Op::TestCopy {
            expected,
            to: u8::MAX,
            from,
        });
        self.jump()
    }

    /// Goes on if the value is true. Returns the jumps that are taken otherwise.
    pub(super) fn go_if_true(&mut self, expression: &mut Expression) -> u32 {
        self.load(expression);
        let jump = match expression.kind {
            ExpressionKind::Constant(_) | ExpressionKind::Number(_) | ExpressionKind::True => NONE,
            ExpressionKind::Jump(jump) => {
                self.invert(jump);
                jump
            }
            _ => self.jump_if(expression, false),
        };
        let mut list = expression.when_false;
        self.join(&mut list, jump);
        expression.when_false = list;
        self.land_here(expression.when_true);
        expression.when_true = NONE;
        list
    }

    fn go_if_false(&mut self, expression: &mut Expression) {
        self.load(expression);
        let jump = match expression.kind {
            ExpressionKind::Nil | ExpressionKind::False => NONE,
            ExpressionKind::Jump(jump) => jump,
            _ => self.jump_if(expression, true),
        };
        let mut list = expression.when_true;
        self.join(&mut list, jump);
        expression.when_true = list;
        self.land_here(expression.when_false);
        expression.when_false = NONE;
    }

    fn not(&mut self, expression: &mut Expression) {
        self.load(expression);
        match expression.kind {
            ExpressionKind::Nil | ExpressionKind::False => expression.kind = ExpressionKind::True,
            ExpressionKind::Constant(_) | ExpressionKind::Number(_) | ExpressionKind::True => {
                expression.kind = ExpressionKind::False;
            }
            ExpressionKind::Jump(jump) => self.invert(jump),
            _ => {
                let from = if let ExpressionKind::Register(register) = expression.kind {
                    register
                } else {
                    self.reserve(1);
                    let register = (self.free - 1) as u8;
                    self.put(expression, register);
                    register
                };
                self.free_expression(expression);
                expression.kind = ExpressionKind::Result(self.emit(Op::Not { to: 0, from }));
            }
        }
        std::mem::swap(&mut expression.when_true, &mut expression.when_false);
        self.remove_copies(expression.when_false);
        self.remove_copies(expression.when_true);
    }

    pub(super) fn unary(&mut self, operator: Unary, expression: &mut Expression, line: u32) {
        match operator {
            Unary::Not => return self.not(expression),
            Unary::Negate => {
                if let Some(number) = expression.number() {
                    expression.kind = ExpressionKind::Number(-number);
                    return;
                }
            }
            Unary::Length => {}
        }
        let from = self.to_any_register(expression);
        self.free_expression(expression);
        let op = match operator {
            Unary::Negate => Op::Negate { to: 0, from },
            _ => Op::Length { to: 0, from },
        };
        expression.kind = ExpressionKind::Result(self.emit(op));
        self.fix_line(line);
    }

    /// Prepares the left side of an operator, before the right side is compiled.
    pub(super) fn left_side(&mut self, operator: Binary, expression: &mut Expression) {
        match operator {
            Binary::And => {
                self.go_if_true(expression);
            }
            Binary::Or => self.go_if_false(expression),
            Binary::Concatenate => self.to_next_register(expression),
            Binary::Add
            | Binary::Subtract
            | Binary::Multiply
            | Binary::Divide
            | Binary::Modulo
            | Binary::Power => {
                if expression.number().is_none() {
                    self.operand(expression);
                }
            }
            _ => {
                self.operand(expression);
            }
        }
    }

    /// Joins both sides of an operator into `left`.
    pub(super) fn binary(
        &mut self,
        operator: Binary,
        left: &mut Expression,
        mut right: Expression,
        line: u32,
    ) {
        match operator {
            Binary::And => {
                self.load(&mut right);
                let mut list = right.when_false;
                self.join(&mut list, left.when_false);
                right.when_false = list;
                *left = right;
            }
            Binary::Or => {
                self.load(&mut right);
                let mut list = right.when_true;
                self.join(&mut list, left.when_true);
                right.when_true = list;
                *left = right;
            }
            Binary::Concatenate => self.concatenate(left, right, line),
            Binary::Equal => self.compare(Comparison::Equal, true, left, right),
            Binary::NotEqual => self.compare(Comparison::Equal, false, left, right),
            Binary::Less => self.compare(Comparison::Less, true, left, right),
            Binary::LessOrEqual => self.compare(Comparison::LessOrEqual, true, left, right),
            Binary::Greater => self.compare(Comparison::Less, false, left, right),
            Binary::GreaterOrEqual => self.compare(Comparison::LessOrEqual, false, left, right),
            _ => self.arithmetic(operator, left, right, line),
        }
    }

    fn concatenate(&mut self, left: &mut Expression, mut right: Expression, line: u32) {
        self.to_value(&mut right);
        if let (ExpressionKind::Result(place), ExpressionKind::Register(register)) =
            (right.kind, left.kind)
            && let Op::Concatenate { first, .. } = &mut self.code[place as usize]
        {
            *first = register;
            self.free_expression(left);
            left.kind = right.kind;
            return;
        }
        self.to_next_register(&mut right);
        let (ExpressionKind::Register(first), ExpressionKind::Register(last)) =
            (left.kind, right.kind)
        else {
            unreachable!("both are in registers");
        };
        self.free_register(last);
        self.free_register(first);
        left.kind = ExpressionKind::Result(self.emit(Op::Concatenate { to: 0, first, last }));
        self.fix_line(line);
    }

    fn arithmetic(
        &mut self,
        operator: Binary,
        left: &mut Expression,
        mut right: Expression,
        line: u32,
    ) {
        if let (Some(a), Some(b)) = (left.number(), right.number())
            && let Some(number) = fold(operator, a, b)
        {
            left.kind = ExpressionKind::Number(number);
            return;
        }
        let (right_side, left_side) = (self.operand(&mut right), self.operand(left));
        self.free_both(left_side, right_side);
        let to = 0;
        let op = match operator {
            Binary::Add => Op::Add {
                to,
                left: left_side,
                right: right_side,
            },
            Binary::Subtract => Op::Subtract {
                to,
                left: left_side,
                right: right_side,
            },
            Binary::Multiply => Op::Multiply {
                to,
                left: left_side,
                right: right_side,
            },
            Binary::Divide => Op::Divide {
                to,
                left: left_side,
                right: right_side,
            },
            Binary::Modulo => Op::Modulo {
                to,
                left: left_side,
                right: right_side,
            },
            _ => Op::Power {
                to,
                left: left_side,
                right: right_side,
            },
        };
        *left = ExpressionKind::Result(self.emit(op)).into();
        self.fix_line(line);
    }

    fn free_both(&mut self, one: Operand, other: Operand) {
        self.free_operand(one);
        self.free_operand(other);
    }

    fn compare(
        &mut self,
        comparison: Comparison,
        expected: bool,
        left: &mut Expression,
        mut right: Expression,
    ) {
        let mut one = self.operand(left);
        let mut other = self.operand(&mut right);
        self.free_both(one, other);
        let mut expected = expected;
        if !expected && comparison != Comparison::Equal {
            // a > b is b < a.
            std::mem::swap(&mut one, &mut other);
            expected = true;
        }
        let (left_side, right_side) = (one, other);
        self.emit(match comparison {
            Comparison::Equal => Op::Equal {
                expected,
                left: left_side,
                right: right_side,
            },
            Comparison::Less => Op::Less {
                expected,
                left: left_side,
                right: right_side,
            },
            Comparison::LessOrEqual => Op::LessOrEqual {
                expected,
                left: left_side,
                right: right_side,
            },
        });
        *left = ExpressionKind::Jump(self.jump()).into();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Less,
    LessOrEqual,
}

/// Computes with constants, unless the result is no usual number.
fn fold(operator: Binary, left: f64, right: f64) -> Option<f64> {
    let number = match operator {
        Binary::Add => left + right,
        Binary::Subtract => left - right,
        Binary::Multiply => left * right,
        Binary::Divide if right != 0.0 => left / right,
        Binary::Modulo if right != 0.0 => modulo(left, right),
        Binary::Power => left.powf(right),
        _ => return None,
    };
    (!number.is_nan()).then_some(number)
}

/// The remainder with the sign of the divisor.
pub(crate) fn modulo(left: f64, right: f64) -> f64 {
    left - (left / right).floor() * right
}
