//! Says in error messages where something went wrong, and in which variable.

use super::Lua;
use crate::compile::{Op, Operand, Prototype};
use crate::library::Error;
use crate::value::Value;

impl Prototype {
    /// What a register holds at an instruction: the kind and the name of a variable.
    fn describe(&self, register: u8, at: usize) -> Option<(&'static str, Value)> {
        let is_here = |start: u32, end: u32| start as usize <= at && at < end as usize;
        let mut locals = self.locals.iter().rev();
        let local = locals.find(|one| one.register == register && is_here(one.start, one.end));
        if let Some(local) = local {
            return Some(("local", Value::String(local.name)));
        }
        let unnamed = Value::Nil;
        Some(match self.code[self.setter(register, at)?] {
            Op::GetGlobal { name, .. } | Op::GetKnown { name, .. } => {
                ("global", self.constants[usize::from(name)])
            }
            Op::Move { to, from } if from < to => return self.describe(from, at),
            Op::Get { key, .. } | Op::GetItem { key, .. } => match key.place() {
                Err(constant) => ("field", self.constants[constant]),
                Ok(_) => ("field", unnamed),
            },
            Op::GetUpvalue { upvalue, .. } => {
                let name = self.captures[usize::from(upvalue)].name;
                ("upvalue", Value::String(name))
            }
            Op::Method { name, .. } => match name.place() {
                Err(constant) => ("method", self.constants[constant]),
                Ok(_) => ("method", unnamed),
            },
            _ => return None,
        })
    }

    /// The instruction that has set a register, if it is certain.
    fn setter(&self, register: u8, at: usize) -> Option<usize> {
        let mut setter = None;
        let mut certain_from = 0;
        for (place, op) in self.code[..at].iter().enumerate() {
            let sets = match *op {
                Op::Jump { to } => {
                    let to = to as usize;
                    if place < to && to <= at {
                        certain_from = certain_from.max(to);
                    }
                    false
                }
                Op::Nil { first, last } => (first..=last).contains(&register),
                Op::Call {
                    function: first, ..
                }
                | Op::TailCall {
                    function: first, ..
                }
                | Op::Varargs { first, .. } => register >= first,
                Op::CallIterator { first, .. } => register >= first + 3,
                Op::Method { to, .. } => register == to || register == to + 1,
                Op::Move { to, .. }
                | Op::Constant { to, .. }
                | Op::Boolean { to, .. }
                | Op::GetUpvalue { to, .. }
                | Op::GetGlobal { to, .. }
                | Op::GetKnown { to, .. }
                | Op::Get { to, .. }
                | Op::GetItem { to, .. }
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
                | Op::TestCopy { to, .. }
                | Op::Function { to, .. } => register == to,
                _ => false,
            };
            if sets {
                setter = (place >= certain_from).then_some(place);
            }
        }
        setter
    }
}

impl Lua<'_> {
    /// The line that runs.
    pub(super) fn line(&self) -> u32 {
        self.thread.frames.last().map_or(0, |frame| {
            frame.closure.prototype.lines[frame.next.saturating_sub(1)]
        })
    }

    /// `chunk:line: ` of the function that runs, or of one around it.
    pub(super) fn location(&self, level: usize) -> String {
        let Some(frame) = self.thread.frames.iter().rev().nth(level) else {
            return String::new();
        };
        let prototype = &frame.closure.prototype;
        let line = prototype.lines[frame.next.saturating_sub(1)];
        format!("{}:{line}: ", prototype.chunk)
    }

    /// The name of what a register of the running function holds.
    fn describe(&self, operand: Operand) -> Option<(&'static str, String)> {
        let register = operand.place().ok()?;
        let frame = self.thread.frames.last()?;
        let prototype = &frame.closure.prototype;
        let (kind, name) = prototype.describe(register, frame.next.checked_sub(1)?)?;
        let name = match name {
            Value::String(name) => String::from_utf8_lossy(self.heap.bytes(name)).into_owned(),
            _ => "?".into(),
        };
        Some((kind, name))
    }

    /// The error for an operation that a value does not have.
    #[cold]
    pub(super) fn type_error(
        &mut self,
        operation: &str,
        value: Value,
        operand: Option<Operand>,
    ) -> Error {
        let kind = value.type_name();
        let text = match operand.and_then(|operand| self.describe(operand)) {
            Some((what, name)) => {
                format!("attempt to {operation} {what} '{name}' (a {kind} value)")
            }
            None => format!("attempt to {operation} a {kind} value"),
        };
        self.located(&text)
    }

    /// The error for a call of something that is no function.
    #[cold]
    pub(super) fn cannot_call(&mut self, place: usize) -> Error {
        let value = self.thread.stack[place];
        let register = self.called_register(place);
        self.type_error("call", value, register.map(Operand::register))
    }

    /// The register of the function that the running one calls, if it is at this place.
    fn called_register(&self, place: usize) -> Option<u8> {
        let frame = self.thread.frames.last()?;
        match frame
            .closure
            .prototype
            .code
            .get(frame.next.checked_sub(1)?)?
        {
            Op::Call { function, .. } | Op::TailCall { function, .. }
                if frame.base + usize::from(*function) == place =>
            {
                Some(*function)
            }
            _ => None,
        }
    }

    /// The text for a wrong argument of the built-in function at a place.
    pub(super) fn wrong_argument(
        &self,
        argument: usize,
        reason: &str,
        place: usize,
        is_named: bool,
    ) -> String {
        let register = self.called_register(place).filter(|_| is_named);
        let name = register.and_then(|register| self.describe(Operand::register(register)));
        let (kind, name) = name.unwrap_or(("", "?".into()));
        if kind != "method" {
            return format!(
                "bad argument #{} to '{name}' ({reason})",
                argument.wrapping_add(1)
            );
        }
        // The object of a method is not counted.
        if argument == 0 {
            return format!("calling '{name}' on bad self ({reason})");
        }
        format!("bad argument #{argument} to '{name}' ({reason})")
    }

    /// Whether a built-in function runs that no function in Lua was called from since.
    pub(super) fn native_runs(&self) -> bool {
        let registers = self.thread.frames.last().map_or(0, |frame| frame.base);
        self.arguments_end > registers
    }
}
