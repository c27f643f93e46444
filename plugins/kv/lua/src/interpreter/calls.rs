//! Begins and ends calls, and passes an error to the `pcall` that catches it.
//!
//! A function is in the stack, and its arguments are behind it. Its results take the place of both.

use std::rc::Rc;

use super::{ALL, Arguments, Lua};
use crate::heap::{Closure, Function, Metamethod};
use crate::library::{Error, Native, Result};
use crate::value::{NativeId, Value};

/// How many calls can be nested.
const FRAMES_MAX: usize = 20_000;

/// Size of the stack, in values.
const STACK_MAX: usize = 1 << 20;

/// A call of a function that was written in Lua.
pub(super) struct Frame {
    pub(super) closure: Rc<Closure>,
    /// The function's place in the stack, where its results go.
    pub(super) function: usize,
    /// Its first register.
    pub(super) base: usize,
    /// The next instruction.
    pub(super) next: usize,
    /// How many results the caller wants.
    pub(super) wanted: usize,
    /// How many arguments there are besides the parameters. They are before the registers.
    pub(super) varargs: usize,
    pub(super) guard: Guard,
}

/// Whether a call catches errors. The results of such a call have `true` in front, or `false` and the error.
#[derive(Clone, Copy)]
pub(super) enum Guard {
    None,
    Plain,
    /// This function gets the error first.
    Handler(Value),
}

impl Lua<'_> {
    /// The first place in the stack that is not in use.
    pub(super) fn free_place(&self) -> usize {
        let registers = self.thread.frames.last().map_or(0, |frame| {
            frame.base + usize::from(frame.closure.prototype.registers)
        });
        registers.max(self.arguments_end)
    }

    /// Makes the stack so long.
    #[inline]
    pub(super) fn need(&mut self, length: usize) {
        if self.thread.stack.len() < length {
            self.grow(length);
        }
    }

    #[cold]
    fn grow(&mut self, length: usize) {
        let length = length.max(self.thread.stack.len() * 2).max(16);
        self.thread.stack.resize(length, Value::Nil);
    }

    /// Calls the function at a place with the arguments behind it. Returns whether it has instructions that have to run;
    /// otherwise it has ended.
    pub(super) fn begin(&mut self, place: usize, count: usize, wanted: usize) -> Result<bool> {
        match self.thread.stack[place] {
            Value::Function(id) => match self.heap.functions.at(id.0) {
                Function::Lua(closure) => {
                    let closure = Rc::clone(closure);
                    self.push_frame(closure, place, count, wanted, Guard::None)?;
                    Ok(true)
                }
                Function::Bound(native, _) => self.begin_native(*native, place, count, wanted),
                Function::Freed => unreachable!("a function in use is not freed"),
            },
            Value::Native(native) => self.begin_native(native, place, count, wanted),
            value => {
                let handler = self.heap.metamethod(value, Metamethod::Call);
                // Another table with such a method is not called, so there is no endless chain of them.
                if !matches!(handler, Value::Function(_) | Value::Native(_)) {
                    return Err(self.cannot_call(place));
                }
                // The value becomes the first argument.
                self.need(place + count + 2);
                self.thread
                    .stack
                    .copy_within(place..=place + count, place + 1);
                self.thread.stack[place] = handler;
                self.begin(place, count + 1, wanted)
            }
        }
    }

    /// As [`Lua::begin`]. Most calls are of built-in functions with one result, which need none of its preparations.
    #[inline(always)]
    pub(super) fn begin_inline(
        &mut self,
        place: usize,
        count: usize,
        wanted: usize,
    ) -> Result<bool> {
        if let Value::Native(id) = self.thread.stack[place]
            && let native @ (Native::One(_) | Native::Host(_)) = self.heap.native(id)
        {
            self.call_native(native, place, count, wanted, true)?;
            return Ok(false);
        }
        self.begin(place, count, wanted)
    }

    fn push_frame(
        &mut self,
        closure: Rc<Closure>,
        function: usize,
        count: usize,
        wanted: usize,
        guard: Guard,
    ) -> Result<()> {
        let prototype = &closure.prototype;
        let parameters = usize::from(prototype.parameters);
        let registers = usize::from(prototype.registers);
        let first = function + 1;
        let end = first + count;
        let (base, varargs) = if prototype.takes_varargs {
            (end, count.saturating_sub(parameters))
        } else {
            (first, 0)
        };
        if self.thread.frames.len() >= FRAMES_MAX || base + registers > STACK_MAX {
            return Err(self.located("stack overflow"));
        }
        self.need(base + registers);
        let stack = &mut self.thread.stack;
        let given = count.min(parameters);
        if prototype.takes_varargs {
            // The other arguments stay in front of the registers.
            stack.copy_within(first..first + given, base);
        }
        stack[base + given..base + parameters].fill(Value::Nil);
        self.thread.frames.push(Frame {
            closure,
            function,
            base,
            next: 0,
            wanted,
            varargs,
            guard,
        });
        Ok(())
    }

    fn begin_native(
        &mut self,
        id: NativeId,
        place: usize,
        count: usize,
        wanted: usize,
    ) -> Result<bool> {
        let guard = match self.heap.native(id) {
            Native::Protected => Guard::Plain,
            Native::ProtectedWithHandler if count >= 2 => {
                Guard::Handler(self.thread.stack[place + 2])
            }
            Native::ProtectedWithHandler => Guard::None,
            native => {
                self.call_native(native, place, count, wanted, true)?;
                return Ok(false);
            }
        };
        if count == 0 || matches!(guard, Guard::None) {
            let error = Error::Argument(count, "value expected".into());
            return Err(self.raise(error, place, true));
        }
        let count = if let Guard::Plain = guard {
            count - 1
        } else {
            0
        };
        self.begin_protected(place, count, wanted, guard)
    }

    /// Calls the function behind `place` so that errors end there.
    fn begin_protected(
        &mut self,
        place: usize,
        count: usize,
        wanted: usize,
        guard: Guard,
    ) -> Result<bool> {
        let function = self.thread.stack[place + 1];
        if let Value::Function(id) = function
            && let Function::Lua(closure) = self.heap.functions.at(id.0)
        {
            let closure = Rc::clone(closure);
            match self.push_frame(closure, place + 1, count, wanted, guard) {
                Ok(()) => return Ok(true),
                Err(error) => self.end_with_error(error, place, wanted, guard)?,
            }
            return Ok(false);
        }
        let native = match function {
            Value::Native(id) => Some(self.heap.native(id)),
            _ => None,
        };
        let outcome =
            if let Some(native @ (Native::One(_) | Native::Many(_) | Native::Host(_))) = native {
                self.call_native(native, place + 1, count, ALL, false)
            } else {
                let arguments = self.thread.stack[place + 2..place + 2 + count].to_vec();
                let end = std::mem::replace(&mut self.arguments_end, place + 2 + count);
                let outcome = self.call(function, &arguments);
                self.arguments_end = end;
                outcome.map(|from| {
                    self.thread
                        .stack
                        .copy_within(from..self.thread.top, place + 1);
                    self.thread.top = place + 1 + self.thread.top - from;
                })
            };
        match outcome {
            Ok(()) => {
                self.thread.stack[place] = Value::Boolean(true);
                self.finish(place, self.thread.top - place, wanted);
            }
            Err(error) => self.end_with_error(error, place, wanted, guard)?,
        }
        Ok(false)
    }

    /// Makes an error the results of a protected call.
    fn end_with_error(
        &mut self,
        error: Error,
        place: usize,
        wanted: usize,
        guard: Guard,
    ) -> Result<()> {
        let Error::Thrown(error) = error else {
            return Err(error);
        };
        let end = std::mem::replace(&mut self.arguments_end, place + 2);
        let error = match guard {
            Guard::Handler(handler) => match self.call_for_one(handler, &[error]) {
                Ok(value) => value,
                Err(Error::Thrown(value)) => value,
                Err(other) => return Err(other),
            },
            _ => self.host.caught(&mut self.heap, error),
        };
        self.arguments_end = end;
        self.need(place + 2);
        self.thread.stack[place] = Value::Boolean(false);
        self.thread.stack[place + 1] = error;
        self.finish(place, 2, wanted);
        Ok(())
    }

    /// Runs a built-in function. `is_named` says whether the script has called it itself, so that messages can name it.
    #[inline(always)]
    fn call_native(
        &mut self,
        native: &Native,
        place: usize,
        count: usize,
        wanted: usize,
        is_named: bool,
    ) -> Result<()> {
        let arguments = &self.thread.stack[place + 1..place + 1 + count];
        let outcome = match *native {
            Native::One(function) => function(&mut self.heap, arguments).map(Some),
            Native::Host(function) => self.host.call(function, &mut self.heap, arguments),
            _ => return self.call_for_many(native, place, count, wanted, is_named),
        };
        match outcome {
            Ok(Some(result)) => {
                self.thread.stack[place] = result;
                self.finish(place, 1, wanted);
            }
            Ok(None) => self.finish(place, 0, wanted),
            Err(error) => return Err(self.raise(error, place, is_named)),
        }
        Ok(())
    }

    /// Runs a built-in function that can have several results.
    fn call_for_many(
        &mut self,
        native: &Native,
        place: usize,
        count: usize,
        wanted: usize,
        is_named: bool,
    ) -> Result<()> {
        let mut results = std::mem::take(&mut self.results);
        results.clear();
        let first = place + 1;
        let outcome = match *native {
            Native::Many(function) => {
                let arguments = &self.thread.stack[first..first + count];
                function(&mut self.heap, arguments, &mut results)
            }
            Native::Calling(function) => {
                let end = std::mem::replace(&mut self.arguments_end, first + count);
                let arguments = Arguments { first, count };
                let outcome = function(self, arguments, &mut results);
                self.arguments_end = end;
                outcome
            }
            _ => unreachable!("others have one result, or are no calls"),
        };
        if let Err(error) = outcome {
            self.results = results;
            if let Error::Yield = error {
                self.thread.waiting = Some((place, wanted));
            }
            return Err(self.raise(error, place, is_named));
        }
        self.put_results(place, &results, wanted);
        self.results = results;
        Ok(())
    }

    pub(super) fn put_results(&mut self, place: usize, results: &[Value], wanted: usize) {
        // Most functions have one result, and copying a slice takes a call to the engine.
        if let [result] = results {
            self.thread.stack[place] = *result;
            return self.finish(place, 1, wanted);
        }
        self.need(place + results.len());
        self.thread.stack[place..place + results.len()].copy_from_slice(results);
        self.finish(place, results.len(), wanted);
    }

    /// Makes as many results as the caller wants of those at a place.
    #[inline(always)]
    fn finish(&mut self, place: usize, count: usize, wanted: usize) {
        if wanted == ALL {
            self.thread.top = place + count;
        } else if wanted > count {
            self.fill_with_nil(place + count, place + wanted);
        }
    }

    #[inline(never)]
    fn fill_with_nil(&mut self, start: usize, end: usize) {
        self.need(end);
        self.thread.stack[start..end].fill(Value::Nil);
    }

    /// Ends the last frame with the results at a place.
    pub(super) fn end(&mut self, from: usize, count: usize) {
        let frame = self.thread.frames.pop().expect("a function returns");
        self.close(frame.base);
        let place = frame.function;
        let stack = &mut self.thread.stack;
        for offset in 0..count {
            stack[place + offset] = stack[from + offset];
        }
        if let Guard::None = frame.guard {
            self.finish(place, count, frame.wanted);
        } else {
            self.thread.stack[place - 1] = Value::Boolean(true);
            self.finish(place - 1, count + 1, frame.wanted);
        }
    }

    /// Ends frames above `floor` until one catches the error.
    pub(super) fn catch(&mut self, mut error: Error, floor: usize) -> Result<()> {
        if let Error::Yield = error {
            return Err(error);
        }
        while self.thread.frames.len() > floor {
            let frame = self.thread.frames.pop().expect("there is a frame");
            self.close(frame.base);
            if let Guard::None = frame.guard {
                continue;
            }
            match self.end_with_error(error, frame.function - 1, frame.wanted, frame.guard) {
                Ok(()) => return Ok(()),
                Err(other) => error = other,
            }
        }
        Err(error)
    }

    /// Makes an error of a built-in function a value, with the place of its call.
    #[cold]
    fn raise(&mut self, error: Error, place: usize, is_named: bool) -> Error {
        let text = match error {
            Error::Thrown(_) => {
                self.error_line = self.line();
                return error;
            }
            Error::Raised(value, level) => return self.with_place(value, level, is_named),
            Error::Yield => return error,
            Error::Plain(text) => return self.thrown(text),
            Error::Located(text) => text,
            Error::Argument(argument, reason) => {
                self.wrong_argument(argument, &reason, place, is_named)
            }
        };
        if is_named {
            self.located(&text)
        } else {
            self.thrown(text)
        }
    }

    /// Puts the place of a call in front of an error: of the one that has raised it, or of the one around that.
    fn with_place(&mut self, error: Value, level: usize, is_named: bool) -> Error {
        self.error_line = self.line();
        let frames = self.thread.frames.iter().rev();
        let is_caught = frames
            .take(level - 1)
            .any(|frame| !matches!(frame.guard, Guard::None));
        if !is_named || is_caught {
            return Error::Thrown(error);
        }
        let mut text = self.location(level - 1).into_bytes();
        self.heap.write(error, &mut text);
        Error::Thrown(self.heap.string_owned(text))
    }

    /// An error with the present place in the script.
    pub(super) fn located(&mut self, text: &str) -> Error {
        let place = self.location(0);
        self.thrown(place + text)
    }

    fn thrown(&mut self, text: String) -> Error {
        self.error_line = self.line();
        Error::Thrown(self.heap.string_owned(text.into_bytes()))
    }

    /// Gives upvalues from a place in the stack on their own values.
    pub(super) fn close(&mut self, from: usize) {
        while let Some((place, id)) = self.thread.open.last()
            && *place >= from
        {
            let value = self.thread.stack[*place];
            *self.heap.upvalues.at_mut(*id) = crate::heap::Upvalue::Closed(value);
            self.thread.open.pop();
        }
    }
}
