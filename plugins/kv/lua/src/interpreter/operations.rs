//! Operators and indexing, for values that are not of the usual types: other types, metamethods, errors.

use super::Lua;
use crate::compile::Operand;
use crate::heap::Metamethod;
use crate::library::{Error, Result};
use crate::value::Value;

/// How many `__index` tables are followed.
const CHAIN_MAX: usize = 100;

impl Lua<'_> {
    /// `object[key]`. `register` is where the object is, for messages.
    pub(super) fn index(
        &mut self,
        object: Value,
        key: Value,
        register: Option<u8>,
    ) -> Result<Value> {
        let mut object = object;
        for _ in 0..CHAIN_MAX {
            let handler = match object {
                Value::Table(table) => {
                    let value = self.heap.get(table, key);
                    if !value.is_nil() {
                        return Ok(value);
                    }
                    let handler = self.heap.metamethod(object, Metamethod::Index);
                    if handler.is_nil() {
                        return Ok(Value::Nil);
                    }
                    handler
                }
                Value::String(_) => self.heap.string_methods,
                _ => return Err(self.type_error("index", object, register.map(Operand::register))),
            };
            if let Value::Function(_) | Value::Native(_) = handler {
                return self.call_for_one(handler, &[object, key]);
            }
            object = handler;
        }
        Err(self.located("loop in gettable"))
    }

    /// `object[key] = value`.
    pub(super) fn set_index(
        &mut self,
        object: Value,
        key: Value,
        value: Value,
        register: Option<u8>,
    ) -> Result<()> {
        let mut object = object;
        for _ in 0..CHAIN_MAX {
            let Value::Table(table) = object else {
                return Err(self.type_error("index", object, register.map(Operand::register)));
            };
            let handler = self.heap.metamethod(object, Metamethod::NewIndex);
            if handler.is_nil() || !self.heap.get(table, key).is_nil() {
                return self
                    .heap
                    .set(table, key, value)
                    .map_err(|error| match error {
                        Error::Plain(text) => self.located(&text),
                        other => other,
                    });
            }
            if let Value::Function(_) | Value::Native(_) = handler {
                return self.call(handler, &[object, key, value]).map(drop);
            }
            object = handler;
        }
        Err(self.located("loop in settable"))
    }

    /// An operator with two numbers as its result, for texts of numbers and for tables with metamethods.
    #[cold]
    pub(super) fn arithmetic(
        &mut self,
        which: Metamethod,
        left: Value,
        right: Value,
        operands: [Operand; 2],
        compute: fn(f64, f64) -> f64,
    ) -> Result<Value> {
        let numbers = (self.heap.number(left), self.heap.number(right));
        if let (Some(left), Some(right)) = numbers {
            return Ok(Value::Number(compute(left, right)));
        }
        if let Some(handler) = self.handler(which, left, right) {
            return self.call_for_one(handler, &[left, right]);
        }
        let (culprit, operand) = match numbers {
            (None, _) => (left, operands[0]),
            _ => (right, operands[1]),
        };
        Err(self.type_error("perform arithmetic on", culprit, Some(operand)))
    }

    /// The metamethod of one of two values.
    fn handler(&self, which: Metamethod, left: Value, right: Value) -> Option<Value> {
        let handlers = [left, right].map(|value| self.heap.metamethod(value, which));
        handlers.into_iter().find(|handler| !handler.is_nil())
    }

    pub(super) fn length(&mut self, value: Value, register: u8) -> Result<Value> {
        let length = match value {
            Value::Table(table) => self.heap.length(table),
            Value::String(text) => self.heap.bytes(text).len(),
            _ => {
                let handler = self.heap.metamethod(value, Metamethod::Length);
                if handler.is_nil() {
                    let register = Operand::register(register);
                    return Err(self.type_error("get length of", value, Some(register)));
                }
                return self.call_for_one(handler, &[value]);
            }
        };
        Ok(Value::Number(length as f64))
    }

    /// Joins the values in registers, from the last to the first.
    pub(super) fn concatenate(&mut self, base: usize, first: u8, last: u8) -> Result<Value> {
        let values = base + usize::from(first)..=base + usize::from(last);
        let length = |value: &Value| match value {
            Value::String(id) => self.heap.bytes(*id).len(),
            _ => 8,
        };
        let lengths = self.thread.stack[values.clone()].iter().map(length);
        let mut text = Vec::with_capacity(lengths.sum());
        let mut all = self.thread.stack[values.clone()].iter();
        if all.all(|value| self.heap.write(*value, &mut text)) {
            return Ok(self.heap.string_owned(text));
        }
        let mut right = self.thread.stack[*values.end()];
        for place in values.rev().skip(1) {
            let left = self.thread.stack[place];
            let mut text = Vec::new();
            if self.heap.write(left, &mut text) && self.heap.write(right, &mut text) {
                right = self.heap.string_owned(text);
            } else if let Some(handler) = self.handler(Metamethod::Concatenate, left, right) {
                right = self.call_for_one(handler, &[left, right])?;
            } else {
                let is_left = !matches!(left, Value::String(_) | Value::Number(_));
                let (culprit, place) = if is_left {
                    (left, place)
                } else {
                    (right, place + 1)
                };
                let register = Operand::register((place - base) as u8);
                return Err(self.type_error("concatenate", culprit, Some(register)));
            }
        }
        Ok(right)
    }

    /// Whether two tables are equal.
    pub(super) fn equal(&mut self, left: Value, right: Value) -> Result<bool> {
        if left == right {
            return Ok(true);
        }
        let [one, other] =
            [left, right].map(|value| self.heap.metamethod(value, Metamethod::Equal));
        if one.is_nil() || one != other {
            return Ok(false);
        }
        Ok(self.call_for_one(one, &[left, right])?.is_true())
    }

    pub(crate) fn less(&mut self, left: Value, right: Value) -> Result<bool> {
        match (left, right) {
            (Value::Number(left), Value::Number(right)) => Ok(left < right),
            (Value::String(left), Value::String(right)) => {
                Ok(self.heap.bytes(left) < self.heap.bytes(right))
            }
            _ => match self.comparison(Metamethod::Less, left, right)? {
                Some(is_less) => Ok(is_less),
                None => Err(self.cannot_compare(left, right)),
            },
        }
    }

    pub(super) fn less_or_equal(&mut self, left: Value, right: Value) -> Result<bool> {
        if let (Value::String(left), Value::String(right)) = (left, right) {
            return Ok(self.heap.bytes(left) <= self.heap.bytes(right));
        }
        if let Some(holds) = self.comparison(Metamethod::LessOrEqual, left, right)? {
            return Ok(holds);
        }
        match self.comparison(Metamethod::Less, right, left)? {
            Some(is_less) => Ok(!is_less),
            None => Err(self.cannot_compare(left, right)),
        }
    }

    /// Compares values of one type that have the same metamethod.
    fn comparison(&mut self, which: Metamethod, left: Value, right: Value) -> Result<Option<bool>> {
        let [one, other] = [left, right].map(|value| self.heap.metamethod(value, which));
        if one.is_nil() || one != other {
            return Ok(None);
        }
        Ok(Some(self.call_for_one(one, &[left, right])?.is_true()))
    }

    #[cold]
    fn cannot_compare(&mut self, left: Value, right: Value) -> Error {
        let (left, right) = (left.type_name(), right.type_name());
        let text = if left == right {
            format!("attempt to compare two {left} values")
        } else {
            format!("attempt to compare {left} with {right}")
        };
        // A built-in function that compares, such as `table.sort`, has no line.
        if self.native_runs() {
            return Error::Plain(text);
        }
        self.located(&text)
    }
}
